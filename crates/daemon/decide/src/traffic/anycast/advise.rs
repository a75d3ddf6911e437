//! Collects the facts for the advice to a BGP speaker, and keeps that advice current.

use pointsman_base::Now;
use pointsman_routing::Setup;
use pointsman_sites::Sites;

use super::advice::{Announcement, Facts, ProcessState};
use super::state::{ANNOUNCED, Stability};
use super::{Advice, AdviceCause, Anycast};
use crate::Knowledge;
use crate::situation::Situation;
use crate::storage::Storage;

impl Anycast {
    /// The advice for a BGP speaker, as of the last conclusion.
    pub fn announcement(&self) -> &Announcement {
        &self.current
    }

    pub(crate) fn note_process(&mut self, process: ProcessState) {
        self.process = process;
    }

    /// Stores whether the site is announced normally, for the next process.
    pub(crate) fn store_anycast_state(&self, storage: &mut Storage) {
        storage.put_local(ANNOUNCED, &(self.current.state == Advice::Announce));
    }

    /// Notes that the site was already answering queries when this process started. If the site was
    /// announced then, it does not wait for `announce_after` again.
    pub(crate) fn continues_to_serve(&mut self) {
        self.has_serving_predecessor = true;
        if self.was_announced {
            self.stability = Stability::Settled;
        }
    }

    /// Updates the advice. After a blocker has ended, the site is announced normally only once
    /// `announce_after` has passed.
    pub(crate) fn advise(&mut self, situation: Situation<'_>, now: Now) {
        if let Some(blocker) = self.find_blocker(situation) {
            self.stability = Stability::Blocked;
            self.current = blocker;
            return;
        }

        let announce_after = situation.setup.config.dns_options.announce_after;
        self.stability = self.stability.without_blocker(now.mono, announce_after);
        self.current = Announcement::of(match self.stability {
            Stability::Settled => AdviceCause::Serving,
            Stability::Blocked | Stability::UnblockedSince(_) => AdviceCause::Settling,
        });
    }

    /// The advice that replaces a normal announcement; `None` if nothing prevents one.
    fn find_blocker(&self, situation: Situation<'_>) -> Option<Announcement> {
        let drain = self.own_drain(situation.setup);
        let blindness = situation.health_tracker.self_check.blind();

        // The previous process has just used the shared store. That this process has not connected
        // yet is therefore no sign that the store or the other sites are lost.
        let is_resuming =
            self.has_serving_predecessor && situation.sites.is_some_and(Sites::is_connecting);
        let alone = if is_resuming {
            None
        } else {
            situation.sites.and_then(Sites::cut_off)
        };

        let facts = Facts {
            process: &self.process,
            is_serving: self.is_serving || self.has_serving_predecessor,
            drain: drain.as_ref(),
            is_covered: is_resuming || self.other_site_takes_queries(situation),
            blind: blindness.map(|blind| blind.description.as_str()),
            gap: situation.storage.knowledge().and_then(Knowledge::gap),
            alone,
        };
        facts.blocker()
    }

    fn other_site_takes_queries(&self, situation: Situation<'_>) -> bool {
        let config = &situation.setup.config;
        let mut other_sites = config
            .sites
            .iter()
            .filter(|site| **site != config.site.name);

        other_sites.any(|site| {
            self.cause_at(situation.setup, situation.storage, site)
                .is_ok_and(AdviceCause::takes_queries)
        })
    }

    /// The cause of the advice at a site.
    ///
    /// # Errors
    /// Why the cause is unknown, as a phrase that follows the site's name in a message.
    pub(super) fn cause_at(
        &self,
        setup: &Setup,
        storage: &Storage,
        site: &str,
    ) -> Result<AdviceCause, &'static str> {
        if site == setup.config.site.name {
            return Ok(self.current.cause);
        }

        let sites = storage.sites().ok_or("shares no store with this site")?;
        let report = sites.report_of(site).ok_or("is disconnected")?;
        report
            .anycast
            .ok_or("runs a release that does not report its state")
    }
}
