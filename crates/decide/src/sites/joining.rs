//! Keeps this site's [`Knowledge`] current.

use pointsman_base::Now;

use super::knowledge::{Facts, Knowledge, START};
use crate::remark::Remark;
use crate::{Daemon, Event, Order, Refused, RefusedKind, SitesEvent};

impl Daemon {
    /// How much of the shared state this site had at the last conclusion; `None` if it shares no store.
    pub fn knowledge(&self) -> Option<&Knowledge> {
        Some(self.sites.as_ref()?.assessment.knowledge())
    }

    /// Records that the state directory is new or unreadable. Call it before the first conclusion.
    pub fn starts_without_state(&mut self) {
        if let Some(sites) = &mut self.sites {
            sites.assessment.note_empty_start();
            self.outbox.set(START, sites.assessment.start().as_ref());
        }
    }

    /// Whether the store responds, and this site has not finished loading its content.
    pub fn is_catching_up(&self) -> bool {
        self.sites.as_ref().is_some_and(|sites| sites.is_reading || self.amendment().is_some())
    }

    pub(crate) fn lacks_orders(&self) -> bool {
        self.knowledge().is_some_and(Knowledge::lacks_orders)
    }

    pub(crate) fn assess_knowledge(&mut self) {
        let is_recovering = self.is_recovering();
        let Some(sites) = &mut self.sites else { return };
        let cut_off = sites.cut_off().map(str::to_owned);
        let facts = Facts {
            copy: &sites.copy,
            cut_off: cut_off.as_deref(),
            is_recovering,
            has_foreign_copy: is_recovering && sites.has_foreign_copy(&self.setup.config),
            served: self.updates.served.head,
            keyless: self.publisher.keyless(&self.setup).find(|zone| sites.keys_of(zone).is_some()).cloned(),
        };
        let start = sites.assessment.start();
        sites.assessment.update(facts);
        if start != sites.assessment.start() {
            self.outbox.remove(START);
        }
    }

    /// Lets this site answer from its files until it gets the shared state. Returns the reply.
    pub(crate) fn start_empty(&mut self, order: Order, now: Now) -> Result<String, Refused> {
        let unshared = || RefusedKind::Invalid.because("nothing was done: this site has no `store.etcd`");
        let sites = self.sites.as_mut().ok_or_else(unshared)?;
        sites.assessment.accept_empty()?;
        self.outbox.set(START, sites.assessment.start().as_ref());
        self.arming.forgot_dials = true;
        let what =
            format!("{} answers without earlier dials and dynamic updates until it reaches etcd", sites.name);
        Ok(self.record_waiver(what, order, now))
    }

    /// Logs and journals that an operator has lifted a safeguard of the sites. Returns `what`.
    pub(super) fn record_waiver(&mut self, what: String, order: Order, now: Now) -> String {
        let Order { owner, reason, .. } = order;
        let words = format!("{what}, by order of {owner}: {reason}");
        self.events.push(Event::Sites { what: SitesEvent::Waived, words });
        self.outbox.remark(now.wall, Remark::Waiver { what: what.clone(), owner, reason });
        what
    }
}
