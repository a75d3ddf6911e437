//! Watches the certificates with which the hosts of an installation log in at each other.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use futures_util::future::join_all;
use metrics::gauge;
use pointsman_agent::registered_guards;
use pointsman_base::Timestamp;
use pointsman_config::{Config, HostPort, Reached};
use pointsman_decide::view::CertificateReadings;
use pointsman_io::{
    Clock, Contact, Net, TrustFiles, watched_ca_ends, watched_file_ends, watched_server_ends,
};
use tokio::time::{sleep, timeout};

use super::handle::{ControlMessage, Handle};
use super::listeners::Listeners;

const CHECK_EVERY: Duration = Duration::from_secs(300);
/// The same while a certificate expires soon, or a holder does not answer.
const RECHECK_EVERY: Duration = Duration::from_secs(60);
/// Kubernetes objects can change the configuration every second.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const SERVER_WAIT: Duration = Duration::from_secs(5);

/// When certificates expire, by their holders.
type Expiries = BTreeMap<String, Timestamp>;

/// Reads when the certificates of this site, the members of etcd, the agents and the guards expire.
pub async fn certificate_expiries(config: &Config) -> CertificateReadings {
    let (own, (mut others, have_all_answered), guards) =
        tokio::join!(of_site(config), of_servers(config), of_guards(config));

    let is_complete = have_all_answered && guards.is_some();
    others.extend(guards.unwrap_or_default());
    CertificateReadings {
        own,
        others,
        is_complete,
    }
}

/// The site's own certificates, and the CAs by which it trusts etcd and the agents.
async fn of_site(config: &Config) -> Expiries {
    let access = config.store.etcd.as_ref().map(|etcd| &etcd.access);
    let identity = access.and_then(|access| access.identity.as_ref());
    let identity = identity.map(|(certificate, _)| certificate.clone());
    let api = config.api.tls.as_ref().map(|tls| tls.certificate.clone());

    // Each CA file, with this site's certificate that it has probably issued.
    let mut authorities: BTreeMap<PathBuf, Option<PathBuf>> = BTreeMap::new();
    for agent in config.agents.values() {
        if let Reached::Http { ca: Some(ca), .. } = &agent.reached {
            authorities.insert(ca.clone(), api.clone());
        }
    }
    if let Some(ca) = access.and_then(|access| access.ca.clone()) {
        authorities.insert(ca, identity.clone());
    }

    let site = config.site.name.clone();
    let holder = own_holder(config);
    let read = move || {
        let mut found = Expiries::new();
        for (ca, issued) in &authorities {
            if let Some(ends) = watched_ca_ends(ca, issued.as_deref()) {
                found.insert(format!("CA in {} at {site}", absolute(ca).display()), ends);
            }
        }

        let files = identity.iter().chain(&api);
        if let Some(ends) = files.filter_map(|it| watched_file_ends(it)).min() {
            found.insert(holder, ends);
        }
        found
    };
    tokio::task::spawn_blocking(read).await.unwrap_or_default()
}

fn own_holder(config: &Config) -> String {
    format!("site {}", config.site.name)
}

fn absolute(path: &Path) -> PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

/// The agents and the members of etcd, and whether all of them have answered.
async fn of_servers(config: &Config) -> (Expiries, bool) {
    let tls_server = |url: &str| url.starts_with("https:").then(|| HostPort::of_url(url))?;

    let mut servers = Vec::new();
    for (name, agent) in config.agents.iter() {
        if let Reached::Http { url, .. } = &agent.reached
            && let Some(server) = tls_server(url)
        {
            servers.push((format!("agent {name}"), server, TrustFiles::default()));
        }
    }
    if let Some(etcd) = &config.store.etcd {
        for server in etcd
            .endpoints
            .iter()
            .filter_map(|it| tls_server(it.as_str()))
        {
            // A member may refuse a handshake without a client certificate, and logs that.
            let login = TrustFiles {
                ca: None,
                identity: etcd.access.identity.clone(),
            };
            servers.push((format!("etcd member {server}"), server, login));
        }
    }

    let net = Net::new();
    let each = servers.iter().map(async |(holder, server, login)| {
        let mut contact = Contact::new(SERVER_WAIT);
        let answer = watched_server_ends(&mut contact, &net, server, login).await;
        (holder.clone(), answer)
    });

    let mut found = Expiries::new();
    let mut have_all_answered = true;
    for (holder, answer) in join_all(each).await {
        match answer {
            Ok(ends) => found.extend(ends.map(|ends| (holder, ends))),
            Err(_) => have_all_answered = false,
        }
    }
    (found, have_all_answered)
}

/// `None` if etcd does not answer. Only a guard that logs in with a certificate reports an expiry,
/// so other stores are not read.
async fn of_guards(config: &Config) -> Option<Expiries> {
    let etcd = config.store.etcd.as_ref();
    let Some(etcd) = etcd.filter(|etcd| etcd.access.identity.is_some()) else {
        return Some(Expiries::new());
    };

    let guards = registered_guards(etcd).await.ok()?;
    let each = guards.into_iter().filter_map(|guard| {
        let holder = format!("guard {}/{}/{}", guard.cluster, guard.region, guard.name);
        Some((holder, guard.setup.certificate_ends?))
    });
    Some(each.collect())
}

/// Exports the expiries, and reports them to the control loop, for as long as the daemon runs.
pub async fn watch_expiries(listeners: Listeners, handle: Handle) {
    let mut reloads = handle.config.subscribe();
    let mut exported = BTreeSet::new();
    loop {
        reloads.mark_unchanged();
        let config = handle.config();
        let mut readings = certificate_expiries(&config).await;
        if let Some(in_use) = listeners.api_certificate()
            && let Some(ends) = in_use.watched_ends(Clock.now().wall)
        {
            let of_files = readings.own.entry(own_holder(&config)).or_insert(ends);
            *of_files = ends.min(*of_files);
        }
        exported = export(&readings, &exported);

        let is_quiet = readings.is_complete && !readings.expire_soon(Clock.now().wall);
        let message = ControlMessage::Certificates(readings);
        if handle.send(message).await.is_err() {
            return;
        }

        if is_quiet {
            sleep(CHECK_EVERY).await;
        } else {
            // `install` reloads the site, and the operator then expects to see the renewal.
            sleep(PAUSE_MIN).await;
            let _ = timeout(RECHECK_EVERY, reloads.changed()).await;
        }
    }
}

/// Sets the metric, and returns the holders that it now has.
fn export(readings: &CertificateReadings, before: &BTreeSet<String>) -> BTreeSet<String> {
    let set = |holder: &str, seconds: f64| {
        gauge!("pointsman_certificate_expiry_timestamp_seconds", "holder" => holder.to_owned())
            .set(seconds);
    };

    let mut holders = BTreeSet::new();
    for (holder, ends) in readings.all() {
        set(holder, ends.as_second() as f64);
        holders.insert(holder.to_owned());
    }

    // A series cannot be removed, and a holder that is gone must not raise the alert.
    for holder in before.difference(&holders) {
        set(holder, f64::NAN);
    }
    holders
}
