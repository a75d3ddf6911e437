//! The settings of a guard, and the questions that need no running guard.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_config::{EtcdStore, HostPort};
use pointsman_guard::{
    ALLOWED_FOR, ASK_MAX, GuardRecord, GuardSetup, GuardTerms, StoredGuards, forgetting,
    unregistering,
};
use pointsman_io::etcd::{Client, below as beginning_with};
use pointsman_io::web::{Request, send_trusting};
use pointsman_io::{Clock, Net};
use pointsman_store_protocol::guards::{RECORDS, of_region};
use reqwest::{Method, Url};
use tokio::task::JoinSet;

use super::server::GuardedServer;

/// The settings of a guard.
#[derive(Clone, Debug)]
pub struct GuardSettings {
    /// The shared store of the sites.
    pub store: EtcdStore,
    /// The cluster that the server belongs to.
    pub cluster: String,
    /// The server's region.
    pub region: String,
    /// This guard's name, if the region has several servers.
    pub name: String,
    /// The server, and how its role is found.
    pub server: GuardedServer,
    /// Where the sites reach the server; `None` if it may be any of several in its region.
    pub address: Option<HostPort>,
    /// Length of the lease.
    pub lease: Duration,
    /// How long systemd may take to stop the server.
    pub stops_within: Duration,
    /// The HTTP APIs of all sites.
    pub sites: Vec<Url>,
    /// The CA certificates for `https` URLs in `sites`; `None`: those of the system.
    pub sites_ca: Option<PathBuf>,
    /// The names of the sites in the configuration.
    pub site_names: Vec<String>,
}

impl GuardSettings {
    pub(super) fn terms(
        &self,
        watchdog: Duration,
        can_withdraw: bool,
        is_under_patroni: bool,
    ) -> GuardTerms {
        GuardTerms {
            store_prefix: self.store.prefix.clone(),
            region_prefix: self.below(),
            cluster: self.cluster.clone(),
            region: self.region.clone(),
            address: self.own_address(),
            starts_read_only: matches!(self.server, GuardedServer::Mysql(..)),
            name: self.name.clone(),
            members: self.store.endpoints.len(),
            lease: self.lease,
            site_lease: self.store.lease,
            stops_within: self.stops_within,
            watchdog,
            asks_sites: !self.sites.is_empty(),
            can_withdraw,
            is_under_patroni,
            setup: GuardSetup {
                sites: self.site_names.clone(),
                certificate_ends: None,
            },
        }
    }

    /// Where the sites reach the server; `None` if it may be any of several in its region.
    pub fn own_address(&self) -> Option<String> {
        match &self.server {
            GuardedServer::Postgres(_) => self.address.as_ref().map(ToString::to_string),
            GuardedServer::Mysql(address, _) => Some(address.to_string()),
        }
    }

    /// What etcd knows of this guard.
    ///
    /// # Errors
    /// etcd does not answer.
    pub async fn registration(&self) -> Result<Registration, String> {
        let found = Client::connect(&self.store)
            .await?
            .all(beginning_with(&self.below()))
            .await?;
        let mut stored = StoredGuards::read(&found.pairs, &self.below());
        Ok(if stored.guards.contains_key(&self.name) {
            Registration::Vouches
        } else if let Some(why) = stored.stood_down.remove(&self.name) {
            Registration::StoodDown(why)
        } else {
            stored
                .unverified
                .remove(&self.name)
                .map_or(Registration::Absent, Registration::Unverified)
        })
    }

    /// Deletes the record of a guard that cannot withdraw, so that no promotion relies on it.
    ///
    /// # Errors
    /// etcd cannot be reached.
    pub async fn delete_record(&self) -> Result<(), String> {
        let client = Client::connect(&self.store).await?;
        client
            .transact(unregistering(&self.below(), &self.name))
            .await?;
        Ok(())
    }

    /// The prefix of the region's keys.
    fn below(&self) -> String {
        of_region(&self.store.prefix, &self.cluster, &self.region)
    }

    /// Asks each site whether it has lost etcd. An error names a site that does not answer.
    pub async fn sites_are_alone(&self) -> Vec<Result<bool, String>> {
        let mut asking = JoinSet::new();
        for site in self.sites.clone() {
            let mut url = site.clone();
            url.set_path("/v1/alone");
            let ca = self.sites_ca.clone();
            asking.spawn(async move {
                let request = Request {
                    method: Method::GET,
                    url,
                    headers: Default::default(),
                    body: None,
                };
                let answer =
                    send_trusting(&Net::new(), request, ca.as_deref(), Clock.deadline(ASK_MAX))
                        .await;
                answer
                    .map(|answer| answer.status.is_success())
                    .map_err(|why| format!("{site}: {why}"))
            });
        }

        asking.join_all().await
    }
}

/// What etcd knows of a guard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Registration {
    /// Nothing.
    Absent,
    /// Promotions rely on it.
    Vouches,
    /// It watches its server, but has stood down for this reason.
    StoodDown(String),
    /// It does not vouch for its server, for this reason.
    Unverified(String),
}

/// A guard that vouches for its server.
#[derive(Clone, Debug)]
pub struct RegisteredGuard {
    /// The cluster of its server.
    pub cluster: String,
    /// The region of its server.
    pub region: String,
    /// Its name within that region.
    pub name: String,
    /// What it has stored about itself.
    pub setup: GuardSetup,
}

/// The guards of all clusters.
///
/// # Errors
/// etcd does not answer.
pub async fn registered_guards(store: &EtcdStore) -> Result<Vec<RegisteredGuard>, String> {
    let prefix = format!("{}guards/", store.prefix);
    let client = Client::connect(store).await?;
    let found = client.all(beginning_with(&prefix)).await?;

    let guard = |(key, text): (&str, &str)| {
        let (cluster, rest) = key.strip_prefix(&prefix)?.split_once('/')?;
        let (region, rest) = rest.split_once('/')?;
        Some(RegisteredGuard {
            cluster: cluster.to_owned(),
            region: region.to_owned(),
            name: rest.strip_prefix(RECORDS)?.to_owned(),
            setup: serde_json::from_str::<GuardRecord>(text).ok()?.setup,
        })
    };
    let texts = found.pairs.iter().filter_map(|pair| pair.texts());
    Ok(texts.filter_map(guard).collect())
}

/// Removes what is stored about the guards of a cluster in a region. Returns what it was. Leases
/// stay until they end: a promotion may be waiting for that. For a short time the region's writer
/// may start even if etcd went backwards.
///
/// # Errors
/// etcd does not answer.
pub async fn forget(store: &EtcdStore, cluster: &str, region: &str) -> Result<String, String> {
    let below = of_region(&store.prefix, cluster, region);
    let client = Client::connect(store).await?;
    let stored = StoredGuards::read(&client.all(beginning_with(&below)).await?.pairs, &below);

    let lease = client.grant(ALLOWED_FOR).await?;
    client.transact(forgetting(&below, lease)).await?;
    let guards: Vec<&str> = stored.guards.keys().map(String::as_str).collect();
    let were = if guards.is_empty() {
        String::new()
    } else {
        format!(" (there was `{}`)", guards.join("`, `"))
    };
    let barred = stored.barred.map_or_else(String::new, |bar| {
        format!(
            "; its server may be the primary again, which {} had forbidden",
            bar.by
        )
    });
    Ok(format!(
        "etcd knows of no guard of {cluster} in {region} any more{were}{barred}. During the next {} s, \
         a server there may start as the primary",
        ALLOWED_FOR.as_secs()
    ))
}
