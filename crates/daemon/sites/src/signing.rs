//! Shares DNSSEC keys, and tracks which sites serve the newest ones.
//!
//! The waits of a rollover begin only when all sites serve the new keys, because a resolver may
//! validate the answers of one site with the keys from another.

use pointsman_config::{Config, Mode};
use pointsman_order::{Refused, RefusedKind};
use pointsman_routing::Setup;
use pointsman_sign::SharedKeys;
use pointsman_store_protocol::StateKey;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use crate::content::to_json;
use crate::{ServedKeys, Sites};

/// Why rollovers do not wait for a site. It is stored under [`StateKey::Exempt`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Exemption {
    /// The site was in mode `observe` when it last reported.
    Observes,
    /// An operator has exempted the site. The exemption ends when the site has caught up.
    Ordered,
}

impl Sites {
    /// The keys with which the sites sign a zone, encrypted.
    pub fn keys_of(&self, zone: &Name) -> Option<SharedKeys> {
        self.copy.get(StateKey::Keys(&zone.to_string()))
    }

    /// Shares the keys of a zone with all sites. `before` is the digest of the keys that they
    /// replace.
    ///
    /// # Errors
    /// Another site has changed the keys meanwhile.
    pub fn share_keys(
        &mut self,
        zone: &str,
        before: Option<&str>,
        keys: &SharedKeys,
    ) -> Result<(), String> {
        let stored: Option<SharedKeys> = self.leader_state.get(StateKey::Keys(zone));
        let stored_digest = stored.as_ref().map(|stored| stored.mark.digest.as_str());
        if stored_digest != before {
            return Err(format!(
                "the keys of {zone} were changed at another site meanwhile"
            ));
        }

        self.share(StateKey::Keys(zone), Some(keys));
        Ok(())
    }

    /// Publishes which keys this site serves.
    pub fn serves_keys(&mut self, keys: ServedKeys) {
        if self.served_keys != keys {
            self.publish_site_key("signing", to_json(&keys));
            self.served_keys = keys;
        }
    }

    /// The other sites that a rollover must wait for, because they may not serve the zone's keys
    /// with this digest.
    pub fn sites_without_keys(&self, setup: &Setup, zone: &Name, digest: u64) -> Vec<String> {
        let config = &setup.config;
        config
            .sites
            .iter()
            .filter(|site| !self.has_keys(site, zone, digest) && !self.is_exempt(config, site))
            .cloned()
            .collect()
    }

    /// Lets rollovers continue without a site.
    ///
    /// # Errors
    /// No rollover waits for that site.
    pub fn roll_without(&mut self, site: &str) -> Result<(), Refused> {
        if self.has_caught_up(site) {
            return Err(RefusedKind::Conflict.because(format!(
                "no rollover waits for {site}: it has the newest keys"
            )));
        }

        self.share(StateKey::Exempt(site), Some(&Exemption::Ordered));
        Ok(())
    }

    /// At the leader: adds and removes the exemptions of the connected sites.
    pub(super) fn review_exemptions(&mut self, sites: &[String]) {
        if self.served_keys.is_empty() {
            return;
        }

        for site in sites {
            let Some(report) = self.report_of(site) else {
                continue;
            };

            let exemption = if report.mode == Mode::Observe {
                Some(Exemption::Observes)
            } else if self.exemption(site) == Some(Exemption::Ordered) && !self.has_caught_up(site)
            {
                Some(Exemption::Ordered)
            } else {
                None
            };
            self.share(StateKey::Exempt(site), exemption.as_ref());
        }
    }

    fn exemption(&self, site: &str) -> Option<Exemption> {
        self.value(StateKey::Exempt(site))
    }

    /// Whether rollovers continue without a site: it has a stored exemption, or it is a
    /// disconnected witness.
    fn is_exempt(&self, config: &Config, site: &String) -> bool {
        self.exemption(site).is_some()
            || (config.observers.contains(site) && !self.is_connected(site))
    }

    /// Whether a site is known to serve the zone's keys with this digest.
    fn has_keys(&self, site: &str, zone: &Name, digest: u64) -> bool {
        if site == self.name {
            return true;
        }
        let Some(report) = self.report_of(site) else {
            return false;
        };

        // An earlier release does not report its keys, but loads them within seconds.
        if !report.reports_keys {
            return true;
        }

        let served = self.peers.served_keys.get(site);
        served.and_then(|zones| zones.get(zone)) == Some(&digest)
    }

    /// Whether a site is connected, and serves the same keys as this site for all zones.
    fn has_caught_up(&self, site: &str) -> bool {
        self.is_connected(site)
            && self
                .served_keys
                .iter()
                .all(|(zone, digest)| self.has_keys(site, zone, *digest))
    }
}
