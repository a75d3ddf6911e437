//! How much of the shared state this site has, and the orders that waive what is missing.

use pointsman_base::Now;
use pointsman_order::{Order, Refused, RefusedKind};
use pointsman_routing::Setup;
use pointsman_sites::{Knowledge, Sites};
use pointsman_store_protocol::{Head, StoreUsage};
use pointsman_wire::Name;

use crate::storage::update_log::UpdateLog;
use crate::{Event, Remark, SitesEvent, Storage};

impl Storage {
    /// How much of the shared state this site had at the last conclusion; `None` if it shares no
    /// store.
    pub fn knowledge(&self) -> Option<&Knowledge> {
        self.sites().map(Sites::knowledge)
    }

    /// Whether the shared store has been read. Also true if there is no shared store.
    pub fn has_joined(&self) -> bool {
        self.sites().is_none_or(Sites::has_joined) && !self.lacks_orders()
    }

    /// Whether this site is cut off from the shared store, and so performs no promotions.
    pub fn is_alone(&self) -> bool {
        self.sites().and_then(Sites::alone).is_some()
    }

    /// The newest write in this site's copy of the shared state; `None` if it has no copy.
    pub fn shared_head(&self) -> Option<Head> {
        self.sites()?.head()
    }

    /// How much space etcd uses; `None` if that is not known.
    pub fn store_usage(&self) -> Option<StoreUsage> {
        self.sites()?.store_usage()
    }

    /// Whether the shared store is behind some site's copy, so that the sites wait for one to be
    /// written back.
    pub fn is_recovering(&self) -> bool {
        self.sites().is_some_and(Sites::is_recovering)
    }

    /// What the shared store has while the sites are recovering.
    pub fn store_summary(&self, now: Now) -> Option<String> {
        self.sites()?.store_summary(now)
    }

    /// The other sites that may answer for a zone with other keys than those with this digest.
    pub fn sites_without_keys(&self, setup: &Setup, zone: &Name, digest: u64) -> Vec<String> {
        self.sites()
            .map(|sites| sites.sites_without_keys(setup, zone, digest))
            .unwrap_or_default()
    }

    pub(crate) fn starts_without_state(&mut self) {
        self.outbox
            .extend(self.sites.as_mut().map(Sites::start_without_state));
    }

    pub(crate) fn assess_knowledge<'a>(
        &mut self,
        setup: &Setup,
        keyless: impl Iterator<Item = &'a Name>,
        updates: &UpdateLog,
    ) {
        if let Some(sites) = &mut self.sites {
            self.outbox
                .extend(sites.assess_knowledge(&setup.config, updates.served.head, keyless));
        }
    }

    /// Lets this site answer from its files until it gets the shared state. Returns the reply.
    pub(crate) fn start_empty(
        &mut self,
        site: &str,
        order: Order,
        now: Now,
    ) -> Result<(String, Event), Refused> {
        let unshared =
            || RefusedKind::Invalid.because("nothing was done: this site has no `store.etcd`");
        self.outbox
            .extend([self.sites.as_mut().ok_or_else(unshared)?.start_empty()?]);
        let what = format!(
            "{site} answers without earlier dials and dynamic updates until it reaches etcd"
        );
        Ok(self.record_waiver(what, order, now))
    }

    /// Lets rollovers continue without a site. Returns the reply.
    pub(crate) fn roll_without(
        &mut self,
        setup: &Setup,
        site: &str,
        order: Order,
        now: Now,
    ) -> Result<(String, Event), Refused> {
        let unshared = || {
            RefusedKind::Invalid.because("the sites share no keys, so no rollover waits for a site")
        };
        self.check_site_name(setup, site)?;
        if !setup.config.store.shares_keys() {
            return Err(unshared());
        }

        self.sites_mut().ok_or_else(unshared)?.roll_without(site)?;
        let what = format!("key rollovers continue without {site} until it has the newest keys");
        let (what, event) = self.record_waiver(what, order, now);
        Ok((
            format!(
                "{what}\n\
                 make sure that no queries reach {site} until then, or validation will fail"
            ),
            event,
        ))
    }

    /// Logs and journals that an operator has lifted a safeguard. Returns `what`.
    #[must_use]
    pub(crate) fn record_waiver(
        &mut self,
        what: String,
        order: Order,
        now: Now,
    ) -> (String, Event) {
        let Order { owner, reason, .. } = order;
        let description = format!("{what}, by order of {owner}: {reason}");

        self.remark(
            now.wall,
            Remark::Waiver {
                what: what.clone(),
                owner,
                reason,
            },
        );
        (
            what,
            Event::Sites {
                what: SitesEvent::Waived,
                description,
            },
        )
    }

    pub(crate) fn lacks_orders(&self) -> bool {
        self.knowledge().is_some_and(Knowledge::lacks_orders)
    }
}
