//! Watches the certificates with which the hosts of an installation log in at each other.

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::join_all;
use metrics::gauge;
use pointsman_agent::registered_guards;
use pointsman_base::Timestamp;
use pointsman_config::{Config, HostPort, Reached};
use pointsman_io::{Contact, Net, long_lived_file_ends, long_lived_server_ends};

use super::handle::Handle;

const CHECK_EVERY: Duration = Duration::from_secs(300);
const AGENT_WAIT: Duration = Duration::from_secs(5);

/// When each certificate that is valid for a year or more expires, by its holder, such as
/// `agent db-eu`. Holders that do not answer are missing.
pub async fn certificate_expiries(config: &Config) -> BTreeMap<String, Timestamp> {
    let (own, agents, guards) = tokio::join!(of_site(config), of_agents(config), of_guards(config));
    own.into_iter().chain(agents).chain(guards).collect()
}

async fn of_site(config: &Config) -> Option<(String, Timestamp)> {
    let etcd = config.store.etcd.as_ref();
    let identity = etcd.and_then(|etcd| etcd.access.identity.as_ref());
    let mut files = Vec::from_iter(identity.map(|(certificate, _)| certificate.clone()));
    files.extend(config.api.tls.iter().map(|tls| tls.certificate.clone()));

    let earliest = move || files.iter().filter_map(|it| long_lived_file_ends(it)).min();
    let ends = tokio::task::spawn_blocking(earliest).await.ok()??;
    Some((format!("site {}", config.site.name), ends))
}

async fn of_agents(config: &Config) -> Vec<(String, Timestamp)> {
    let net = Net::new();
    let each = config.agents.iter().map(async |(name, agent)| {
        let server = match &agent.reached {
            Reached::Http { url, .. } if url.starts_with("https:") => HostPort::of_url(url)?,
            Reached::Http { .. } | Reached::Bus { .. } => return None,
        };
        let ends = long_lived_server_ends(&mut Contact::new(AGENT_WAIT), &net, &server).await?;
        Some((format!("agent {name}"), ends))
    });
    join_all(each).await.into_iter().flatten().collect()
}

/// Only a guard that logs in with a certificate reports an expiry, so other stores are not read.
async fn of_guards(config: &Config) -> Vec<(String, Timestamp)> {
    let etcd = config.store.etcd.as_ref();
    let Some(etcd) = etcd.filter(|etcd| etcd.access.identity.is_some()) else {
        return Vec::new();
    };

    let guards = registered_guards(etcd).await.unwrap_or_default();
    let each = guards.into_iter().filter_map(|guard| {
        let holder = format!("guard {}/{}/{}", guard.cluster, guard.region, guard.name);
        Some((holder, guard.setup.certificate_ends?))
    });
    each.collect()
}

/// Exports the expiries for as long as the daemon runs.
pub async fn watch_expiries(handle: Handle) {
    let export = |holder: &str, seconds: f64| {
        gauge!("pointsman_certificate_expiry_timestamp_seconds", "holder" => holder.to_owned())
            .set(seconds);
    };

    let mut before = BTreeMap::new();
    loop {
        let now = certificate_expiries(&handle.config()).await;

        // A series cannot be removed, and a holder that is gone must not raise the alert.
        for holder in before
            .into_keys()
            .filter(|it: &String| !now.contains_key(it))
        {
            export(&holder, f64::NAN);
        }
        for (holder, ends) in &now {
            export(holder, ends.as_second() as f64);
        }
        before = now;

        tokio::time::sleep(CHECK_EVERY).await;
    }
}
