//! Which sites serve the newest DNSSEC keys. The waits of a rollover begin only when all of them do, because a resolver
//! validates the answers of one site with the keys from another.

use pointsman_base::Now;
use pointsman_config::Mode;
use pointsman_order::{Order, Refused, RefusedKind};
use pointsman_routing::Setup;
use pointsman_stored::StateKey;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use super::Sites;
use super::content::text;
use crate::event::Event;
use crate::sites::ServedKeys;
use crate::storage::Storage;

/// Why rollovers do not wait for a site. It is stored under [`StateKey::Exempt`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Exemption {
    /// The site was in mode `observe` when it last reported.
    Observes,
    /// By an operator's order, until the site has caught up.
    Ordered,
}

impl Storage {
    pub(crate) fn serves_keys(&mut self, keys: ServedKeys) {
        if let Some(sites) = self.sites.as_mut().filter(|sites| sites.served_keys != keys) {
            sites.own.push((format!("signing/{}", sites.name), Some(text(&keys))));
            sites.served_keys = keys;
        }
    }

    /// The other sites that may answer for a zone with other keys than those with this digest.
    pub fn sites_without_keys(&self, setup: &Setup, zone: &Name, digest: u64) -> Vec<String> {
        let config = &setup.config;
        let Some(sites) = &self.sites else { return Vec::new() };
        let is_exempt = |site: &String| {
            sites.exemption(site).is_some()
                || (config.observers.contains(site) && !sites.peers.reports.contains_key(site))
        };
        let lagging =
            config.sites.iter().filter(|site| !sites.serves(site, zone, digest) && !is_exempt(site));
        lagging.cloned().collect()
    }

    /// Lets rollovers continue without a site. Returns the reply.
    pub(crate) fn roll_without(
        &mut self,
        setup: &Setup,
        events: &mut Vec<Event>,
        site: &str,
        order: Order,
        now: Now,
    ) -> Result<String, Refused> {
        let unshared =
            || RefusedKind::Invalid.because("the sites share no keys, so no rollover waits for a site");
        self.check_site_name(setup, site)?;
        let sites = self.sites.as_mut().filter(|_| setup.config.store.shares_keys()).ok_or_else(unshared)?;
        if sites.has_caught_up(site) {
            return Err(RefusedKind::Conflict
                .because(format!("no rollover waits for {site}: it has the newest keys")));
        }
        sites.share(StateKey::Exempt(site), Some(&Exemption::Ordered));
        let what = format!("key rollovers continue without {site} until it has the newest keys");
        let what = self.record_waiver(events, what, order, now);
        Ok(format!("{what}\nmake sure that no queries reach {site} until then, or validation will fail"))
    }
}

impl Sites {
    fn exemption(&self, site: &str) -> Option<Exemption> {
        self.current().get(StateKey::Exempt(site))
    }

    fn serves(&self, site: &str, zone: &Name, digest: u64) -> bool {
        let served = || self.peers.served_keys.get(site).and_then(|zones| zones.get(zone));
        match self.peers.reports.get(site) {
            _ if site == self.name => true,
            // An earlier release loads the keys within seconds, and does not report them.
            Some(report) => !report.reports_keys || served() == Some(&digest),
            None => false,
        }
    }

    fn has_caught_up(&self, site: &str) -> bool {
        self.peers.reports.contains_key(site)
            && self.served_keys.iter().all(|(zone, digest)| self.serves(site, zone, *digest))
    }

    /// At the leader: keeps the exemptions of the connected sites current.
    pub(super) fn review_exemptions(&mut self, sites: &[String]) {
        for site in sites {
            let Some(report) = self.peers.reports.get(site).filter(|_| !self.served_keys.is_empty()) else {
                continue;
            };
            let exemption = match report.mode {
                Mode::Observe => Some(Exemption::Observes),
                _ => self.exemption(site).filter(|it| *it == Exemption::Ordered && !self.has_caught_up(site)),
            };
            self.share(StateKey::Exempt(site), exemption.as_ref());
        }
    }
}
