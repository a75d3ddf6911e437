//! Which sites serve the newest DNSSEC keys. The waits of a rollover begin only when all of them
//! do, because a resolver validates the answers of one site with the keys from another.

use pointsman_config::Mode;
use pointsman_order::{Refused, RefusedKind};
use pointsman_routing::Setup;
use pointsman_store_protocol::StateKey;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use super::Sites;
use super::content::text;
use crate::ServedKeys;

/// Why rollovers do not wait for a site. It is stored under [`StateKey::Exempt`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Exemption {
    /// The site was in mode `observe` when it last reported.
    Observes,
    /// By an operator's order, until the site has caught up.
    Ordered,
}

impl Sites {
    /// Publishes which keys this site serves.
    pub fn serves_keys(&mut self, keys: ServedKeys) {
        if self.served_keys != keys {
            self.own
                .push((format!("signing/{}", self.name), Some(text(&keys))));
            self.served_keys = keys;
        }
    }

    /// The other sites that may answer for a zone with other keys than those with this digest.
    pub fn sites_without_keys(&self, setup: &Setup, zone: &Name, digest: u64) -> Vec<String> {
        let config = &setup.config;
        let is_exempt = |site: &String| {
            self.exemption(site).is_some()
                || (config.observers.contains(site) && !self.peers.reports.contains_key(site))
        };
        let lagging = config
            .sites
            .iter()
            .filter(|site| !self.serves(site, zone, digest) && !is_exempt(site));
        lagging.cloned().collect()
    }

    /// Lets rollovers continue without a site.
    ///
    /// # Errors
    /// No rollover waits for it.
    pub fn roll_without(&mut self, site: &str) -> Result<(), Refused> {
        if self.has_caught_up(site) {
            return Err(RefusedKind::Conflict.because(format!(
                "no rollover waits for {site}: it has the newest keys"
            )));
        }
        self.share(StateKey::Exempt(site), Some(&Exemption::Ordered));
        Ok(())
    }

    fn exemption(&self, site: &str) -> Option<Exemption> {
        self.current().get(StateKey::Exempt(site))
    }

    fn serves(&self, site: &str, zone: &Name, digest: u64) -> bool {
        let served = || {
            self.peers
                .served_keys
                .get(site)
                .and_then(|zones| zones.get(zone))
        };
        match self.peers.reports.get(site) {
            _ if site == self.name => true,
            // An earlier release loads the keys within seconds, and does not report them.
            Some(report) => !report.reports_keys || served() == Some(&digest),
            None => false,
        }
    }

    fn has_caught_up(&self, site: &str) -> bool {
        self.peers.reports.contains_key(site)
            && self
                .served_keys
                .iter()
                .all(|(zone, digest)| self.serves(site, zone, *digest))
    }

    /// At the leader: keeps the exemptions of the connected sites current.
    pub(super) fn review_exemptions(&mut self, sites: &[String]) {
        for site in sites {
            let Some(report) = self.peers.reports.get(site) else {
                continue;
            };
            if self.served_keys.is_empty() {
                continue;
            }

            let exemption = match report.mode {
                Mode::Observe => Some(Exemption::Observes),
                _ => self
                    .exemption(site)
                    .filter(|it| *it == Exemption::Ordered && !self.has_caught_up(site)),
            };
            self.share(StateKey::Exempt(site), exemption.as_ref());
        }
    }
}
