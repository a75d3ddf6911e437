//! Begins, reports and ends a recovery.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now, listed};
use pointsman_config::Config;
use pointsman_order::{Accepted, Order, Refused, RefusedKind};
use pointsman_routing::Setup;
use pointsman_store_protocol::StateKey;

use super::{Alarm, Recovery, Verdict, verdict};
use crate::change::{SitesChange, local_write};
use crate::content::Content;
use crate::copy_report::{Choice, CopyReport, Counters};
use crate::lineage::Version;
use crate::seed_store::summary;
use crate::{COPY, Changes, Sites};

/// How long recovery may last before the channels are asked for a decision. Sites reconnect within
/// seconds.
const NOTIFY_AFTER: Duration = Duration::from_secs(10);

/// How long an operator's choice waits for the chosen site to begin.
const CHOICE_LASTS: Duration = Duration::from_secs(20);

/// How long a running site may take to notice that the store is back.
const RECONNECT_WAIT: Duration = Duration::from_secs(5);

/// The subject of the notifications.
const INCIDENT: &str = "shared-store";

/// The key under which the answer to `store adopt --from` is returned.
const ANSWER: &str = "adopt";

impl Sites {
    /// Sets the store's content aside until [`Self::judge_store`] has compared it with the copy.
    pub(crate) fn compare_with(&mut self, store: Content, now: Mono) {
        match &mut self.recovery {
            Some(recovery) => recovery.store = store,
            None => {
                self.recovery = Some(Recovery {
                    store,
                    fill: None,
                    since: now,
                    alarm: None,
                })
            }
        }
    }

    /// The copies that the configured sites have reported, this site's included.
    pub(crate) fn copies<'a>(&'a self, config: &'a Config) -> BTreeMap<&'a str, &'a CopyReport> {
        let copy = |site: &String| {
            if *site == self.name {
                self.recovery.as_ref()?.report()
            } else {
                self.peers.reports.get(site)?.copy.as_ref()
            }
        };
        config
            .sites
            .iter()
            .filter_map(|site| Some((site.as_str(), copy(site)?)))
            .collect()
    }

    /// Whether another site is recovering, and a store of this version would not end that.
    fn is_disputed(&self, config: &Config, store: impl Fn() -> Option<Version>) -> bool {
        let others = self
            .peers
            .reports
            .iter()
            .filter(|(site, _)| **site != self.name && config.sites.contains(site));
        let mut copies = others.filter_map(|(_, report)| report.copy.as_ref()?.version.as_ref());
        copies.any(|copy| !store().is_some_and(|store| store.supersedes(copy)))
    }

    /// Whether another site has orders from a history that this site's copy is not part of.
    pub(crate) fn has_foreign_copy(&self, config: &Config) -> bool {
        let Some(own) = self.copy.version() else {
            return false;
        };

        let used = self
            .copies(config)
            .into_values()
            .filter(|copy| !copy.is_unused);
        used.filter_map(|copy| copy.version.as_ref())
            .any(|other| own.is_foreign_to(other))
    }

    /// The other site that has begun to write its copy.
    fn filled_by_other(&self) -> Option<String> {
        self.recovery
            .as_ref()?
            .store
            .get(StateKey::Filling)
            .filter(|site: &String| *site != self.name)
    }

    /// Whether this site has no copy yet, and the store has none that it could take.
    pub(crate) fn awaits_first_copy(&self) -> bool {
        let is_alarmed = self
            .recovery
            .as_ref()
            .is_some_and(|recovery| recovery.alarm.is_some());
        (is_alarmed || self.filled_by_other().is_some()) && self.head().is_none()
    }

    /// Whether this site is the one that must write its copy to the store.
    pub(crate) fn should_fill(&self, config: &Config, now: Mono) -> bool {
        self.recovery
            .as_ref()
            .is_some_and(|recovery| match recovery.alarm {
                Some(_) => {
                    verdict(
                        &config.sites,
                        &self.copies(config),
                        recovery.store.version().as_ref(),
                    ) == Verdict::From(&self.name)
                }
                None => {
                    // If etcd has just returned empty, the sites that have a copy may be about to
                    // reconnect.
                    let is_complete = config
                        .sites
                        .iter()
                        .all(|site| self.peers.reports.contains_key(site));
                    let waits =
                        self.was_away && !is_complete && now.since(recovery.since) < RECONNECT_WAIT;
                    self.filled_by_other().is_none() && !waits
                }
            })
    }

    /// A site's copy for `status`: what it has, and whose changes it lacks. A higher epoch alone
    /// does not mean newer.
    pub(crate) fn describe_copy(&self, config: &Config, site: &str) -> Option<String> {
        let copies = self.copies(config);
        let copy = copies.get(site)?;
        let includes =
            |other: &Version| copy.version.as_ref().is_some_and(|own| own.includes(other));
        let newer = copies
            .iter()
            .filter(|(_, other)| other.version.as_ref().is_some_and(|it| !includes(it)));
        Some(match newer.map(|(site, _)| *site).collect::<Vec<_>>() {
            newer if newer.is_empty() => format!("includes all reported copies; {}", copy.summary),
            newer => format!("lacks changes of {}; {}", listed(&newer), copy.summary),
        })
    }

    fn describe_recovery(&self, config: &Config) -> String {
        let copies = self.copies(config);
        let store = self.recovery.as_ref().and_then(|it| it.store.version());
        let choose = "compare the copies in `pointsman status`, then run `pointsman store adopt \
                      --from SITE --reason \"…\"`";
        let state = match verdict(&config.sites, &copies, store.as_ref()) {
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

    /// `None` if the store has the content of the copy, and no site disputes it.
    pub fn judge_store(&mut self, config: &Config, is_new: bool, now: Now) -> Option<StoreReview> {
        if self.recovery.is_none() && self.is_disputed(config, || self.copy.version()) {
            self.compare_with(self.copy.clone(), now.mono);
        }

        let recovery = self.recovery.as_ref()?;
        let store = recovery.store.version();
        let own = self.copy.version();
        let is_disputed = self.is_disputed(config, || store.clone());
        let is_abandoned = self
            .filled_by_other()
            .is_some_and(|site| !self.peers.reports.contains_key(&site));
        let is_alarming = own.is_some() || is_disputed || is_abandoned;
        let (is_taken, is_over) = match (&store, &own) {
            (None, _) => (false, false),
            (Some(_), None) => (!is_disputed, !is_disputed),
            (Some(store), Some(own)) if store.supersedes(own) => (true, !is_disputed),
            (Some(store), Some(own)) => (
                store.includes(own) && (is_new || store != own),
                is_new && !is_disputed,
            ),
        };

        Some(StoreReview {
            is_taken,
            is_over,
            is_alarming,
        })
    }
}

/// The result of comparing the store with this site's copy.
pub struct StoreReview {
    /// The store's content replaces the copy.
    pub is_taken: bool,
    /// No site has a newer copy.
    pub is_over: bool,
    /// Operators must know if the recovery continues.
    pub is_alarming: bool,
}

impl Sites {
    /// Returns whether the alarm is new.
    pub fn raise_alarm(&mut self, setup: &Setup, has_new_copy: bool, now: Now) -> bool {
        let Some(recovery) = &mut self.recovery else {
            return false;
        };

        let is_first = recovery.alarm.is_none();
        if is_first || has_new_copy {
            let choice = recovery
                .alarm
                .as_mut()
                .and_then(|alarm| alarm.report.choice.take());
            let version = self.copy.version();
            let counters = Counters::of(&self.copy);
            let is_unused = self.copy.is_unused();
            let report = CopyReport {
                version,
                summary: summary(&self.copy, now),
                counters,
                is_unused,
                choice,
            };
            let notified = recovery.alarm.as_ref().is_some_and(|alarm| alarm.notified);
            recovery.alarm = Some(Alarm {
                report,
                text: String::new(),
                chosen_at: now.mono,
                notified,
            });
        }

        self.update_alarm(setup);
        is_first
    }

    fn update_alarm(&mut self, setup: &Setup) {
        let text = self.describe_recovery(&setup.config);
        if let Some(alarm) = self
            .recovery
            .as_mut()
            .and_then(|recovery| recovery.alarm.as_mut())
        {
            alarm.text = text;
        }
    }

    /// Ends a recovery, because the store has the newest copy.
    pub fn end_recovery(&mut self, now: Now) -> Vec<SitesChange> {
        let mut changes = Vec::new();
        let Some(Recovery { fill, alarm, .. }) = self.recovery.take() else {
            return changes;
        };

        let writer = self.leader.as_deref().unwrap_or("another site");
        let description = format!(
            "The shared state is restored from the copy of {writer}, and workflows can run again."
        );
        if let Some(choice) = alarm
            .as_ref()
            .and_then(|alarm| alarm.report.choice.as_ref())
        {
            let answer = if choice.site == writer || self.leader.is_none() {
                Ok(Accepted::stored(&description))
            } else {
                Err(RefusedKind::Conflict
                    .because(format!("the copy of {writer} was written back instead")))
            };
            changes.push(SitesChange::Reply(ANSWER.to_owned(), answer));
        }

        if alarm.is_some_and(|alarm| alarm.notified || fill.is_some()) {
            changes.push(SitesChange::Notice {
                incident: INCIDENT.to_owned(),
                state: "restored",
                message: description.clone(),
                is_settled: true,
            });
            let chosen_by = fill
                .and_then(|fill| fill.choice)
                .map(|choice| (choice.owner, choice.reason));
            changes.push(SitesChange::Restored {
                description,
                chosen_by,
            });
        }

        self.ask_for_owed(now);
        changes
    }

    /// Notifies the channels of a recovery that waits for an operator, and ends a choice that has
    /// had no effect.
    pub fn tend_recovery(&mut self, setup: &Setup, now: Now) -> Vec<SitesChange> {
        let mut changes = Vec::new();
        if self.recovery.is_none() {
            return changes;
        }

        let is_first = self.copies(&setup.config).keys().next() == Some(&self.name.as_str());
        let Some(Recovery {
            alarm: Some(alarm),
            since,
            store,
            ..
        }) = &mut self.recovery
        else {
            return changes;
        };

        if is_first && !alarm.notified && now.mono.since(*since) >= NOTIFY_AFTER {
            alarm.notified = true;
            let message = format!("No failover can start: {}.", alarm.text);
            changes.push(SitesChange::Notice {
                incident: INCIDENT.to_owned(),
                state: "behind",
                message,
                is_settled: false,
            });
        }

        if store
            .get::<String>(StateKey::Filling)
            .is_some_and(|site| self.leader == Some(site))
        {
            alarm.chosen_at = now.mono;
        }

        let is_late = now.mono.since(alarm.chosen_at) >= CHOICE_LASTS;
        if let Some(Choice { site, .. }) = alarm.report.choice.take_if(|_| is_late) {
            let blocker = match &self.leader {
                Some(leader) if *leader != site => {
                    format!("{leader} does not give up leadership: stop or upgrade it")
                }
                _ => format!(
                    "its `sites` may not list {}, so give the order at {site}",
                    self.name
                ),
            };

            let why = format!("{site} has not written its copy back; {blocker}");
            changes.push(SitesChange::Reply(
                ANSWER.to_owned(),
                Err(RefusedKind::Unavailable.because(why)),
            ));
        }

        self.update_alarm(setup);
        changes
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

        let copies: Vec<String> = self
            .copies(&setup.config)
            .into_keys()
            .map(str::to_owned)
            .collect();
        let alarm = self
            .recovery
            .as_mut()
            .and_then(|recovery| recovery.alarm.as_mut());
        let alarm = alarm
            .ok_or_else(|| {
                "the store has the newest shared state, so there is no copy to choose".to_owned()
            })
            .map_err(Refused::conflict)?;
        if !copies.iter().any(|known| known == site) {
            return Err(RefusedKind::NotFound.because(format!(
                "`{site}` has not reported a copy; start it, or choose one of {}",
                listed(&copies)
            )));
        }

        if let Some(choice) = &alarm.report.choice {
            return Err(RefusedKind::Conflict.because(format!(
                "{} has just chosen the copy of {}",
                choice.owner, choice.site
            )));
        }

        let choice = Choice {
            site: site.to_owned(),
            owner: order.owner.clone(),
            reason: order.reason.clone(),
        };
        alarm.report.choice = Some(choice);
        alarm.chosen_at = now.mono;
        Ok(ANSWER.to_owned())
    }

    /// Returns the changes that turn this site's copy into the store's content, and reports what
    /// they lose.
    pub fn discard_copy(&mut self, now: Now) -> Option<(Changes, Vec<SitesChange>)> {
        let mut local = Vec::new();
        let Recovery { store, .. } = self.recovery.as_ref()?;
        match self.copy.version().zip(store.version()) {
            Some((own, store)) if !store.includes(&own) => {
                let description = format!(
                    "Site {} has discarded its copy of the shared state, because an operator chose \
                     another one. Repeat any order or update that is now missing. The copy had: {}",
                    self.name,
                    summary(&self.copy, now)
                );
                local.push(SitesChange::Notice {
                    incident: format!("{INCIDENT}-{}", self.name),
                    state: "discarded",
                    message: description.clone(),
                    is_settled: false,
                });
                local.push(SitesChange::CopyDiscarded(description));
            }
            Some(_) => {}
            // What came from the embedded store is not on disk as a copy.
            None => local.extend(store.iter().map(|(key, text)| {
                SitesChange::Store(local_write(format!("{COPY}{key}"), Some(text)))
            })),
        }

        Some((self.copy.changes_to(store), local))
    }
}
