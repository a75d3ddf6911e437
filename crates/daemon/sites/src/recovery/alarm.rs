//! The operator's side of a recovery: the alarm, its notifications, and the choice of a copy.

use std::time::Duration;

use pointsman_base::{Mono, Now, listed};
use pointsman_config::Config;
use pointsman_order::{Accepted, Order, Refused, RefusedKind};
use pointsman_routing::Setup;
use pointsman_store_protocol::StateKey;

use super::{Alarm, Recovery, Verdict};
use crate::Sites;
use crate::change::{ChosenBy, SitesChange};
use crate::copy_report::{Choice, CopyReport, summarize};

/// How long a recovery may last before the channels are asked for a decision. Sites reconnect
/// within seconds.
const NOTIFY_AFTER: Duration = Duration::from_secs(10);

/// How long an operator's choice waits for the chosen site to begin writing.
const CHOICE_TIMEOUT: Duration = Duration::from_secs(20);

/// The incident under which the channels hear of a recovery.
pub const RECOVERY_INCIDENT: &str = "shared-store";

/// The key under which the reply to `store adopt --from` is returned.
const ADOPT_REPLY_KEY: &str = "adopt";

impl Sites {
    pub(super) fn alarm(&self) -> Option<&Alarm> {
        self.recovery.as_ref()?.alarm.as_ref()
    }

    fn alarm_mut(&mut self) -> Option<&mut Alarm> {
        self.recovery.as_mut()?.alarm.as_mut()
    }

    /// Whether the shared store is behind some site's copy, so that the sites wait for one to be
    /// written back.
    pub fn is_recovering(&self) -> bool {
        self.alarm().is_some()
    }

    /// A summary of the store's content; `None` unless the sites are recovering.
    pub fn store_summary(&self, now: Now) -> Option<String> {
        if !self.is_recovering() {
            return None;
        }
        Some(summarize(&self.recovery.as_ref()?.store, now))
    }

    /// Raises or updates the alarm, and returns whether it is new. `has_new_copy`: this site's copy
    /// has changed, so it must be reported again.
    pub fn raise_alarm(&mut self, setup: &Setup, has_new_copy: bool, now: Now) -> bool {
        let Some(recovery) = &mut self.recovery else {
            return false;
        };

        let is_new = recovery.alarm.is_none();
        if is_new || has_new_copy {
            let previous = recovery.alarm.take();
            let is_overdue = previous.as_ref().is_some_and(|alarm| alarm.is_overdue);
            let choice = previous.and_then(|alarm| alarm.report.choice);
            recovery.alarm = Some(Alarm {
                report: CopyReport::new(&self.copy, choice, now),
                description: String::new(),
                choice_timer: now.mono,
                is_overdue,
            });
        }

        self.update_alarm_description(&setup.config);
        is_new
    }

    fn update_alarm_description(&mut self, config: &Config) {
        let description = self.describe_recovery(config);
        if let Some(alarm) = self.alarm_mut() {
            alarm.description = description;
        }
    }

    fn describe_recovery(&self, config: &Config) -> String {
        let choose = "compare the copies in `pointsman status`, then run `pointsman store adopt \
                      --from SITE --reason \"…\"`";
        let state = match self.recovery_verdict(config) {
            Verdict::From(site) => format!("{site} is writing its copy back"),
            Verdict::Missing(sites) => format!(
                "the newest copy is written back once all sites have reported theirs (missing: \
                 {}); to continue without them, {choose}",
                listed(&sites)
            ),
            Verdict::Diverged => format!("the copies have diverged; {choose}"),
        };

        format!(
            "etcd has lost shared state (it was restored, wiped or replaced), so each site answers \
             from its own copy; {state}"
        )
    }

    /// Notices a recovery that waits for an operator, and cancels a choice that has had no effect.
    pub fn advance_recovery(&mut self, setup: &Setup, now: Now) -> Vec<SitesChange> {
        let mut changes = Vec::new();
        if !self.is_recovering() {
            return changes;
        }

        self.note_overdue_recovery(&setup.config, now.mono);
        if let Some(choice) = self.take_expired_choice(now.mono) {
            let reply = Err(self.choice_refusal(&choice.site));
            changes.push(SitesChange::Reply(ADOPT_REPLY_KEY.to_owned(), reply));
        }

        self.update_alarm_description(&setup.config);
        changes
    }

    /// Of the recovering sites, only the one whose name sorts first notifies the channels.
    fn note_overdue_recovery(&mut self, config: &Config, now: Mono) {
        let first_site = self.reported_copies(config).into_keys().next();
        if first_site == Some(self.name.as_str())
            && let Some(recovery) = &mut self.recovery
            && let Some(alarm) = &mut recovery.alarm
            && now.since(recovery.since) >= NOTIFY_AFTER
        {
            alarm.is_overdue = true;
        }
    }

    /// The state of the recovery, if this site must notify the channels of it.
    pub fn overdue_recovery(&self) -> Option<&str> {
        let alarm = self.alarm().filter(|alarm| alarm.is_overdue)?;
        Some(&alarm.description)
    }

    /// The message about a recovery that has ended.
    pub fn describe_restored_state(&self) -> String {
        // Only the holder of the key `leader` can have written its copy.
        let writer = self.leader.as_deref().unwrap_or("another site");
        format!(
            "The shared state is restored from the copy of {writer}, and workflows can run again."
        )
    }

    /// Takes the operator's choice, if no site has been writing its copy for [`CHOICE_TIMEOUT`].
    fn take_expired_choice(&mut self, now: Mono) -> Option<Choice> {
        let recovery = self.recovery.as_mut()?;
        let alarm = recovery.alarm.as_mut()?;

        let filling_site: Option<String> = recovery.store.get(StateKey::Filling);
        let is_fill_running = filling_site.is_some() && filling_site == self.leader;
        if is_fill_running {
            alarm.choice_timer = now;
        }

        if now.since(alarm.choice_timer) < CHOICE_TIMEOUT {
            return None;
        }
        alarm.report.choice.take()
    }

    /// The reply to an operator whose chosen `site` has not begun to write its copy.
    fn choice_refusal(&self, site: &str) -> Refused {
        let blocker = match &self.leader {
            Some(leader) if leader != site => {
                format!("{leader} does not give up leadership: stop or upgrade it")
            }
            _ => format!(
                "its `sites` may not list {}, so give the order at {site}",
                self.name
            ),
        };
        RefusedKind::Unavailable.because(format!("{site} has not written its copy back; {blocker}"))
    }

    /// Orders a site to write its copy back. Returns the key under which the reply arrives.
    ///
    /// # Errors
    /// The store is not behind, or the site cannot write its copy.
    pub fn choose_copy(
        &mut self,
        setup: &Setup,
        site: &str,
        order: &Order,
        now: Now,
    ) -> Result<String, Refused> {
        if let Some(why) = self.alone() {
            return Err(RefusedKind::Unavailable
                .because(format!("the shared store cannot be reached: {why}")));
        }

        let candidates: Vec<String> = self
            .reported_copies(&setup.config)
            .into_keys()
            .map(str::to_owned)
            .collect();
        let Some(alarm) = self.alarm_mut() else {
            let why = "the store has the newest shared state, so there is no copy to choose";
            return Err(Refused::conflict(why.to_owned()));
        };
        if !candidates.iter().any(|candidate| candidate == site) {
            return Err(RefusedKind::NotFound.because(format!(
                "`{site}` has not reported a copy; start it, or choose one of {}",
                listed(&candidates)
            )));
        }
        if let Some(choice) = &alarm.report.choice {
            return Err(RefusedKind::Conflict.because(format!(
                "{} has just chosen the copy of {}",
                choice.owner, choice.site
            )));
        }

        // The choice reaches the other sites in this site's report.
        alarm.report.choice = Some(Choice {
            site: site.to_owned(),
            owner: order.owner.clone(),
            reason: order.reason.clone(),
        });
        alarm.choice_timer = now.mono;
        Ok(ADOPT_REPLY_KEY.to_owned())
    }

    /// Ends a recovery, because the store has the newest copy.
    pub fn end_recovery(&mut self, now: Now) -> Vec<SitesChange> {
        let Some(recovery) = self.recovery.take() else {
            return Vec::new();
        };

        let changes = self.report_restored(recovery);
        self.forward_owed_orders(now);
        changes
    }

    /// Replies to the operator who chose a copy at this site, and announces the end of the alarm.
    fn report_restored(&self, recovery: Recovery) -> Vec<SitesChange> {
        let mut changes = Vec::new();
        let Some(alarm) = recovery.alarm else {
            return changes;
        };

        let writer = self.leader.as_deref().unwrap_or("another site");
        let description = self.describe_restored_state();

        if let Some(choice) = &alarm.report.choice {
            let reply = if choice.site == writer || self.leader.is_none() {
                Ok(Accepted::stored(&description))
            } else {
                Err(RefusedKind::Conflict
                    .because(format!("the copy of {writer} was written back instead")))
            };
            changes.push(SitesChange::Reply(ADOPT_REPLY_KEY.to_owned(), reply));
        }

        // The site that wrote its copy says so even if the recovery was too short for an alarm.
        if recovery.fill.is_some() {
            changes.push(SitesChange::Notice {
                incident: RECOVERY_INCIDENT.to_owned(),
                state: "restored",
                message: description.clone(),
                is_settled: true,
            });
        }

        if alarm.is_overdue || recovery.fill.is_some() {
            let choice = recovery.fill.and_then(|fill| fill.choice);
            changes.push(SitesChange::Restored {
                description,
                chosen_by: choice.map(|Choice { owner, reason, .. }| ChosenBy { owner, reason }),
            });
        }

        changes
    }
}
