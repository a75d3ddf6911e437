//! Receives what others push: reports of targets about themselves, alerts, and the load of regions.
//! All become samples like those of probes.
//!
//! A report becomes a sample when it arrives, so `rise` and `fall` count reports. The timetable
//! also checks each reporter at the check's interval, which yields a sample only if the last report
//! has expired:
//!
//! ```text
//!            report                         no report within the ttl
//!  waiting ─────────► valid: one sample ────────────────────────────► silent: a sample at each check
//!     │                  ▲                                               │
//!     └──── ttl ─────────┼───────────────────────────────────────────────┤
//!                        └────────────────── report ─────────────────────┘
//! ```
//!
//! Alerts describe a state, not an event: the state that [`alerts`] knows is read at the check's
//! interval, and each read yields a sample.
//!
//! The age of a report is measured on our monotonic clock from its arrival, whatever clock the
//! target has. Reports do not survive a restart of the daemon.

mod alerts;
mod load;
mod push;
mod refused;
mod reporter;

pub use alerts::Notification;
pub use load::LoadReport;
pub use push::{PushReport, PushStatus};
pub use reporter::InboxRefusal;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metrics::{counter, gauge};
use pointsman_base::{CheckId, Mono, RegionId, SecretRef};
use pointsman_check::{Finding, Sample};
use pointsman_config::{Alertmanager, CheckKind, Config, LabelMatcher};
use tokio::sync::mpsc;

use self::alerts::Alerts;
use self::load::LoadReporters;
use self::reporter::{Memory, Reporter, Validity};
use super::ProbeReport;

/// Receives reports and alerts. Clones share their state, which is kept from one configuration to
/// the next.
#[derive(Clone, Default, Debug)]
pub struct Inbox(Arc<Mutex<InboxState>>);

#[derive(Default, Debug)]
struct InboxState {
    /// Where samples are sent. Weak, so that the channel closes with the probes of the
    /// configuration.
    reports: Option<mpsc::WeakSender<ProbeReport>>,
    /// By the name in a report's URL.
    reporters: BTreeMap<String, Reporter>,
    /// By the name in a notification's URL.
    alertmanagers: BTreeMap<String, AlertmanagerFeed>,
    loads: LoadReporters,
    /// The source of each check.
    checks: BTreeMap<CheckId, CheckSource>,
    /// When the last report from each region arrived.
    arrived: BTreeMap<RegionId, Mono>,
    /// When this process last resumed after a pause; zero if it never paused.
    awake: Mono,
}

/// Where a check's results come from, by name.
#[derive(Clone, Debug)]
enum CheckSource {
    Reporter(String),
    Alertmanager(String),
}

/// An Alertmanager and the checks that use it.
#[derive(Debug)]
struct AlertmanagerFeed {
    rule: Alertmanager,
    known: Alerts,
    listeners: BTreeMap<CheckId, Listener>,
}

#[derive(Debug)]
struct Listener {
    matchers: Vec<LabelMatcher>,
    /// Since when the check uses these matchers.
    since: Mono,
}

impl AlertmanagerFeed {
    fn wants(&self, labels: &BTreeMap<String, String>) -> bool {
        let mut listeners = self.listeners.values();
        listeners.any(|listener| {
            listener
                .matchers
                .iter()
                .all(|matcher| matcher.holds(labels))
        })
    }
}

impl Inbox {
    /// Expects the reporters and Alertmanagers of this configuration. From now on samples carry its
    /// ids.
    pub(super) fn open(&self, config: &Config, reports: &mpsc::Sender<ProbeReport>, now: Mono) {
        let mut state = self.state();
        state.reports = Some(reports.downgrade());
        state.open_alerts(config, now);
        state.loads = LoadReporters::of(config);
        let before = std::mem::take(&mut state.reporters);
        let mut before: BTreeMap<_, _> = before
            .into_iter()
            .map(|(name, reporter)| (name, reporter.known))
            .collect();
        for (check, spec) in config.checks.iter() {
            let (CheckKind::Push(push), Some(region)) = (&spec.kind, spec.region) else {
                continue;
            };

            let shown = config.checks.name(check).to_string();
            let rule = push.clone();
            let known = before
                .remove(&push.name)
                .unwrap_or_else(|| Memory::new(now));
            state
                .checks
                .insert(check, CheckSource::Reporter(push.name.clone()));
            state.reporters.insert(
                push.name.clone(),
                Reporter {
                    check,
                    shown,
                    region,
                    rule,
                    known,
                },
            );
        }

        // The new configuration may number the regions differently.
        let arrivals = state
            .reporters
            .values()
            .filter_map(|one| Some((one.region, one.known.newest_at()?)));
        let mut arrived = BTreeMap::new();
        for (region, at) in arrivals {
            let newest = arrived.entry(region).or_insert(at);
            *newest = at.max(*newest);
        }

        state.arrived = arrived;
    }

    /// Records that this process was paused until now. No report could arrive, so each ttl restarts
    /// now.
    pub(super) fn wake(&self, now: Mono) {
        self.state().awake = now;
    }

    /// The token that a report under this name must present; `None` if none is expected.
    pub fn token_of(&self, name: &str) -> Option<SecretRef> {
        self.state()
            .reporters
            .get(name)
            .map(|reporter| reporter.rule.token.clone())
    }

    /// Accepts a report that presented this token.
    ///
    /// # Errors
    /// The report is not accepted.
    pub fn report(
        &self,
        name: &str,
        token: &SecretRef,
        message: PushReport,
        now: Mono,
    ) -> Result<(), InboxRefusal> {
        let mut state = self.state();
        let reports = state.sender()?;
        let reporter = state
            .reporters
            .get_mut(name)
            .filter(|reporter| reporter.rule.token == *token);
        let reporter = reporter.ok_or(InboxRefusal::Unexpected)?;
        reporter.may_report(&message, now)?;
        let place = reserve(&reports)?;
        let shown = reporter.shown.clone();
        counter!("pointsman_push_reports_total", "check" => shown, "says" => message.says.as_str())
            .increment(1);
        let check = reporter.check;
        let region = reporter.region;
        let finding = reporter.take(&message, now);
        state.arrived.insert(region, now);
        place.send(ProbeReport::Sample(sample(
            check,
            finding,
            true,
            Duration::ZERO,
        )));
        Ok(())
    }

    /// Records that a report under this name was refused, so that the check's status can show why
    /// reports are missing.
    pub fn refused(&self, name: &str, description: &str, now: Mono) {
        if let Some(reporter) = self.state().reporters.get_mut(name) {
            reporter.known.refused.note(description, now);
        }
    }

    /// The token that a report of this region's load must present; `None` if none is expected.
    pub fn token_of_load(&self, region: &str) -> Option<SecretRef> {
        self.state().loads.token_of(region)
    }

    /// Accepts a report of a region's load that presented this token.
    ///
    /// # Errors
    /// The report is not accepted.
    pub fn report_load(
        &self,
        region: &str,
        token: &SecretRef,
        report: LoadReport,
        now: Mono,
    ) -> Result<(), InboxRefusal> {
        // One lock covers the region's id and the channel, so both belong to the same
        // configuration.
        let mut state = self.state();
        let reports = state.sender()?;
        let place = reserve(&reports)?;
        place.send(ProbeReport::Load(
            state.loads.accept(region, token, report, now)?,
        ));
        Ok(())
    }

    /// Records that a report of a region's load was refused, so that its status can show why load
    /// is missing.
    pub fn load_refused(&self, region: &str, why: &str, now: Mono) {
        let mut state = self.state();
        if let (Ok(reports), Some(sample)) = (state.sender(), state.loads.refuse(region, why, now))
        {
            // If the queue is full, the next refusal is shown instead.
            let _ = reports.try_send(ProbeReport::Load(sample));
        }
    }

    /// The token that a notification under this name must present; `None` if none is expected.
    pub fn token_of_alertmanager(&self, name: &str) -> Option<SecretRef> {
        self.state()
            .alertmanagers
            .get(name)
            .map(|feed| feed.rule.token.clone())
    }

    /// Accepts a notification that presented this token.
    ///
    /// # Errors
    /// No notification is expected under that name any more.
    pub fn notify(
        &self,
        name: &str,
        token: &SecretRef,
        notification: Notification,
        now: Mono,
    ) -> Result<(), InboxRefusal> {
        let mut state = self.state();
        let feed = state
            .alertmanagers
            .get_mut(name)
            .filter(|feed| feed.rule.token == *token);
        let feed = feed.ok_or(InboxRefusal::Unexpected)?;
        counter!("pointsman_alertmanager_notifications_total", "alertmanager" => name.to_owned())
            .increment(1);
        let mut known = std::mem::take(&mut feed.known);
        known.take(&feed.rule, notification, |labels| feed.wants(labels), now);
        feed.known = known;
        Ok(())
    }

    /// Records that a notification was refused. `missed`: it presented the right token, so alerts
    /// may have been lost.
    pub fn not_notified(&self, name: &str, description: &str, missed: bool, now: Mono) {
        if let Some(feed) = self.state().alertmanagers.get_mut(name) {
            if missed {
                feed.known.miss(description.to_owned(), now);
            } else {
                feed.known.refused.note(description, now);
            }
        }
    }

    /// The current sample of a `push` or `alertmanager` check. For `push` it is `None` while the
    /// last report is valid.
    pub(super) fn current_sample(&self, check: CheckId, now: Mono) -> Option<Sample> {
        let state = self.state();
        let name = match state.checks.get(&check)? {
            CheckSource::Reporter(name) => name,
            CheckSource::Alertmanager(name) => {
                let AlertmanagerFeed {
                    rule,
                    known,
                    listeners,
                } = state.alertmanagers.get(name)?;
                let Listener { matchers, since } = listeners.get(&check)?;
                let finding = known.level(rule, name, matchers, *since, now);
                return Some(sample(check, finding, true, Duration::ZERO));
            }
        };

        let reporter = state.reporters.get(name)?;
        let Validity::Silent { description, fails } = reporter.validity(state.awake, now) else {
            return None;
        };

        let finding = match (fails, state.hears_others(reporter, now)) {
            (false, _) => Finding::Unknown(description),
            (true, Some(false)) => Finding::Unknown(format!(
                "{description}; no reports from other regions arrive either, so our own listener \
                 may be cut off"
            )),
            (true, _) => Finding::Fail(description),
        };

        // The target was silent for its ttl, so other targets must have answered for that long to
        // prove that our site is not cut off.
        Some(sample(check, finding, false, reporter.rule.ttl))
    }

    /// Updates the metrics on the age of reports and notifications.
    pub fn measure(&self, now: Mono) {
        let state = self.state();
        for (name, feed) in &state.alertmanagers {
            if let Some(age) = feed.known.age(now) {
                let name = name.clone();
                gauge!("pointsman_alertmanager_age_seconds", "alertmanager" => name)
                    .set(age.as_secs_f64());
            }
        }

        for reporter in state.reporters.values() {
            if let Some(age) = reporter.age(now) {
                let shown = reporter.shown.clone();
                gauge!("pointsman_push_age_seconds", "check" => shown).set(age.as_secs_f64());
            }
        }
    }

    fn state(&self) -> MutexGuard<'_, InboxState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl InboxState {
    fn sender(&self) -> Result<mpsc::Sender<ProbeReport>, InboxRefusal> {
        self.reports
            .as_ref()
            .and_then(mpsc::WeakSender::upgrade)
            .ok_or(InboxRefusal::Closed)
    }

    fn open_alerts(&mut self, config: &Config, now: Mono) {
        self.checks.clear();
        let mut before = std::mem::take(&mut self.alertmanagers);
        for (name, rule) in &config.alertmanagers {
            let before = before.remove(name);
            let (known, responded) =
                before.map_or_else(Default::default, |feed| (feed.known, feed.listeners));
            let mut feed = AlertmanagerFeed {
                rule: rule.clone(),
                known,
                listeners: BTreeMap::new(),
            };
            for (check, spec) in config.checks.iter() {
                let CheckKind::Alertmanager(own) = &spec.kind else {
                    continue;
                };
                if own.from != *name {
                    continue;
                }

                // With other matchers than before the check has not seen any alerts yet.
                let same = |other: &&Listener| {
                    format!("{:?}", other.matchers) == format!("{:?}", own.matchers)
                };
                let since = responded
                    .values()
                    .find(same)
                    .map_or(now, |other| other.since);
                feed.listeners.insert(
                    check,
                    Listener {
                        matchers: own.matchers.clone(),
                        since,
                    },
                );
                self.checks
                    .insert(check, CheckSource::Alertmanager(name.clone()));
            }

            let mut known = std::mem::take(&mut feed.known);
            known.prune(|labels| feed.wants(labels));
            feed.known = known;
            self.alertmanagers.insert(name.clone(), feed);
        }
    }

    /// Whether reports from other regions arrived while this one was silent. `None` if none ever
    /// arrived, so that there is nothing to compare with.
    fn hears_others(&self, silent: &Reporter, now: Mono) -> Option<bool> {
        let others = self
            .arrived
            .iter()
            .filter(|(region, _)| **region != silent.region);
        let newest = others.map(|(_, at)| now.since(*at)).min()?;
        Some(newest <= silent.rule.ttl)
    }
}

fn reserve(
    reports: &mpsc::Sender<ProbeReport>,
) -> Result<mpsc::Permit<'_, ProbeReport>, InboxRefusal> {
    reports.try_reserve().map_err(|why| match why {
        mpsc::error::TrySendError::Full(()) => InboxRefusal::Busy,
        mpsc::error::TrySendError::Closed(()) => InboxRefusal::Closed,
    })
}

fn sample(check: CheckId, finding: Finding, responded: bool, took: Duration) -> Sample {
    Sample {
        check,
        finding,
        responded,
        depends_on_date: false,
        replied: false,
        took,
    }
}

#[cfg(test)]
mod tests;
