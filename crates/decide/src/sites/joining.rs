//! Keeps this site's [`Knowledge`] current.

use pointsman_base::Now;
use pointsman_order::{Order, Refused, RefusedKind};
use pointsman_routing::Setup;

use super::knowledge::{Facts, Knowledge, START};
use crate::arming::Arming;
use crate::publisher::Publisher;
use crate::remark::Remark;
use crate::storage::Storage;
use crate::updates::Ledger;
use crate::{Event, SitesEvent};

impl Storage {
    /// How much of the shared state this site had at the last conclusion; `None` if it shares no store.
    pub fn knowledge(&self) -> Option<&Knowledge> {
        Some(self.sites.as_ref()?.assessment.knowledge())
    }

    pub(crate) fn starts_without_state(&mut self) {
        if let Some(sites) = &mut self.sites {
            sites.assessment.note_empty_start();
            self.outbox.set(START, sites.assessment.start().as_ref());
        }
    }

    pub(crate) fn is_catching_up(&self, setup: &Setup, publisher: &Publisher, updates: &Ledger) -> bool {
        self.sites
            .as_ref()
            .is_some_and(|sites| sites.is_reading || updates.amendment(setup, publisher, self).is_some())
    }

    pub(crate) fn lacks_orders(&self) -> bool {
        self.knowledge().is_some_and(Knowledge::lacks_orders)
    }

    pub(crate) fn assess_knowledge(&mut self, setup: &Setup, publisher: &Publisher, updates: &Ledger) {
        let is_recovering = self.is_recovering();
        let Some(sites) = &mut self.sites else { return };
        let cut_off = sites.cut_off().map(str::to_owned);
        let facts = Facts {
            copy: &sites.copy,
            cut_off: cut_off.as_deref(),
            is_recovering,
            has_foreign_copy: is_recovering && sites.has_foreign_copy(&setup.config),
            served: updates.served.head,
            keyless: publisher.keyless(setup).find(|zone| sites.keys_of(zone).is_some()).cloned(),
        };
        let start = sites.assessment.start();
        sites.assessment.update(facts);
        if start != sites.assessment.start() {
            self.outbox.remove(START);
        }
    }

    /// Lets this site answer from its files until it gets the shared state. Returns the reply.
    pub(crate) fn start_empty(
        &mut self,
        arming: &mut Arming,
        events: &mut Vec<Event>,
        order: Order,
        now: Now,
    ) -> Result<String, Refused> {
        let unshared = || RefusedKind::Invalid.because("nothing was done: this site has no `store.etcd`");
        let sites = self.sites.as_mut().ok_or_else(unshared)?;
        sites.assessment.accept_empty()?;
        self.outbox.set(START, sites.assessment.start().as_ref());
        arming.forgot_dials = true;
        let what =
            format!("{} answers without earlier dials and dynamic updates until it reaches etcd", sites.name);
        Ok(self.record_waiver(events, what, order, now))
    }

    /// Logs and journals that an operator has lifted a safeguard of the sites. Returns `what`.
    pub(super) fn record_waiver(
        &mut self,
        events: &mut Vec<Event>,
        what: String,
        order: Order,
        now: Now,
    ) -> String {
        let Order { owner, reason, .. } = order;
        let description = format!("{what}, by order of {owner}: {reason}");
        events.push(Event::Sites { what: SitesEvent::Waived, description });
        self.outbox.remark(now.wall, Remark::Waiver { what: what.clone(), owner, reason });
        what
    }
}
