//! Begins and ends this site's terms as the leader, and does the regular work between the sites.

use pointsman_base::Now;
use pointsman_order::Refused;
use pointsman_store_protocol::StateKey;
use pointsman_workflow::Refusal;

use crate::daemon::Daemon;
use crate::events::Event;
use crate::situation::arming::Arming;
use crate::workflows::evacuations::Evacuations;

impl Daemon {
    /// Does the work that is due between the sites, before the daemon decides on traffic and
    /// workflows.
    pub(super) fn step_sites(&mut self, is_survey: bool, now: Now) {
        self.storage.watch_clock(now);
        edit_traffic!(
            self,
            resync_after_reload(&mut self.oversight, &mut self.publisher, now)
        );
        self.withdraw_unanswered(now);

        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        let changes = sites.advance_recovery(&self.setup, now);
        self.apply_sites_changes(changes, now);

        self.review_leadership(now);
        if is_survey && self.storage.decides() {
            self.count_votes(now);
        }
        self.storage.settle_outcomes(&self.setup, &mut self.engine);
    }

    /// Stops leading if this site cannot use the store, and begins to lead once it can.
    fn review_leadership(&mut self, now: Now) {
        let Some(sites) = self.storage.sites() else {
            return;
        };

        if let Some(why) = sites.cut_off() {
            if sites.leads() {
                let why = why.to_owned();
                self.cease_to_lead(&why, now);
            }
        } else if sites.has_term() && !sites.leads() && self.site_reporter().is_eligible() {
            // This site took the key `leader` during a recovery, to write its copy back. It could
            // not lead until the recovery was over.
            self.begin_to_lead(false, now);
        }
    }

    /// Derives the agreed health of regions and scopes from the votes of all sites.
    fn count_votes(&mut self, now: Now) {
        let Some(report) = self.site_reporter().report() else {
            return;
        };
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let flips = sites.judge_regions(&self.setup, report, now);
        sites.judge_scopes(&self.setup.config, &self.health_tracker, now);
        for flip in flips {
            self.pass_flip_to_engine(&flip);
        }
    }

    /// Starts to lead, if this process holds the key `leader` and can use the store. `resumed` says
    /// that the previous leader was an earlier process of this site.
    pub(super) fn begin_to_lead(&mut self, resumed: bool, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };
        let Some(owed) = sites.prepare_to_lead() else {
            return;
        };

        // The shared state lacks the orders that this site has applied alone, so the resync undoes
        // them. No operator has released them, so the events of the resync are dropped. The orders
        // are carried out again or reported below, before any answer changes.
        let events_before = self.events.len();
        edit_traffic!(self, resync(&mut self.oversight, &mut self.publisher, now));
        if !owed.is_empty() {
            self.events.truncate(events_before);
        }

        let Some(term) = self
            .storage
            .begin_term(&mut self.engine, &mut self.rng, resumed, now)
        else {
            return;
        };
        self.surveys.hasten();
        self.events.extend(term.replay_failure);
        self.events.push(Event::Leader {
            leads: true,
            site: self.setup.config.site.name.clone(),
            epoch: self.storage.epoch(),
            reason: String::new(),
        });

        self.arming = Arming::new(&term.state, self.storage.head());
        self.notices.reread(&term.state);
        self.incidents.reread(&term.state);
        self.databases.reread(&term.state);
        self.oversight.reread(&term.state);
        self.evacuations = Evacuations::read(&term.state);

        self.oversight.retry_fences(&mut self.engine);
        if self.arming.is_unverified() {
            self.begin_reading_fences(false, now);
        }

        self.traffic.mark_orders_changed();
        self.carry_out_backlog(owed, now);
    }

    /// Records that this process no longer holds the key `leader`, and stops leading.
    pub(super) fn lose_leader_key(&mut self, why: &str, now: Now) {
        if let Some(sites) = self.storage.sites_mut() {
            sites.lose_term();
        }
        self.cease_to_lead(why, now);
    }

    /// Stops leading, and returns to the state in the shared store. The next leader knows only what
    /// this one has written.
    pub(super) fn cease_to_lead(&mut self, why: &str, now: Now) {
        if !self.storage.is_leader() {
            return;
        }

        self.surveys.hasten();
        self.abandon_unwritten_requests(why, now);
        let Some(state) = self.storage.end_term(why, now) else {
            return;
        };

        self.updates.abandon();
        self.events.push(Event::Leader {
            leads: false,
            site: self.setup.config.site.name.clone(),
            epoch: self.storage.epoch(),
            reason: why.to_owned(),
        });
        self.notices.stale = true;

        self.databases.reread(&state);
        self.oversight.reread(&state);
        self.incidents.keep_at_site();
        self.evacuations = Evacuations::read(&state);
        self.resync_with_copy(now);
    }

    /// Ends the wait of all triggers and orders whose records this leader has not seen written.
    fn abandon_unwritten_requests(&mut self, why: &str, now: Now) {
        let refusal = Refusal::NotStored(format!("this site is no longer the leader: {why}"));
        for receipt in self.engine.store_failed(why, now.mono, &mut self.rng) {
            self.triggers.settle(receipt, Err(&refusal));

            // The last write may have reached the store, so the order may still take effect.
            let unknown =
                Refused::outcome_unknown(&format!("this site has lost leadership ({why})"));
            self.reply_cache
                .reply(&mut self.replies, receipt, &Err(unknown));
        }

        self.replies.drop_replies_to_sites();
        self.reply_cache.forget_waiting();
        self.triggers.abandon_starts();
    }

    /// At the leader, queues for the shared store what operators and workflows have ordered since
    /// the last call.
    pub(super) fn share_state(&mut self, now: Now) {
        let Some(sites) = self.storage.leader_mut() else {
            return;
        };

        sites.share(StateKey::Automation, self.automation_off.as_ref());
        self.publisher
            .zones
            .count_versions(sites, self.updates.newest(), now);
        self.assignments.share(&mut self.storage);

        if let Some(sites) = self.storage.leader_mut()
            && self.traffic.take_orders_changed()
        {
            sites.share_traffic(&self.setup, &self.traffic, now);
        }
    }
}
