//! Takes in what others send unasked: reports of targets about themselves, and alerts. Both become samples
//! like those of probes.
//!
//! A report becomes a sample when it arrives, so `rise` and `fall` count reports. The timetable also looks at
//! each reporter at the check's interval, which yields a sample only if the last report has expired:
//!
//! ```text
//!            report                         no report within the ttl
//!  waiting ─────────► valid: one sample ────────────────────────────► silent: a sample at each look
//!     │                  ▲                                               │
//!     └──── ttl ─────────┼───────────────────────────────────────────────┤
//!                        └────────────────── report ─────────────────────┘
//! ```
//!
//! Alerts describe a state, not an event: the state that [`alerts`] knows is read at the check's interval,
//! and each look yields a sample.
//!
//! The age of a report is measured on our monotonic clock from its arrival, whatever clock the target has.
//! Reports do not survive a restart of the daemon.

mod alerts;
mod refused;
mod reporter;
mod word;

pub use alerts::Notification;
pub use reporter::Refusal;
pub use word::{Said, Says};

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use metrics::{counter, gauge};
use pointsman_base::{CheckId, Mono, RegionId, SecretRef};
use pointsman_config::{Alertmanager, CheckKind, Config, LabelMatcher};
use pointsman_health::{Finding, Sample};
use tokio::sync::mpsc;

use self::alerts::Alerts;
use self::reporter::{Memory, Reporter, Stand};
use super::Report;

/// Receives reports and alerts. Clones share their state, which is kept from one configuration to the next.
#[derive(Clone, Default, Debug)]
pub struct Inbox(Arc<Mutex<Room>>);

#[derive(Default, Debug)]
struct Room {
    /// Where samples are sent. Weak, so that the channel closes with the probes of the configuration.
    reports: Option<mpsc::WeakSender<Report>>,
    /// By the name that a report carries.
    reporters: BTreeMap<String, Reporter>,
    /// By the name that a notification carries.
    alertmanagers: BTreeMap<String, AlertmanagerFeed>,
    /// The source of each check.
    checks: BTreeMap<CheckId, Whose>,
    /// When the last report from each region arrived.
    arrived: BTreeMap<RegionId, Mono>,
    /// When this process last resumed after it had stood still; zero if it never did.
    awake: Mono,
}

/// Where a check's results come from, by name.
#[derive(Clone, Debug)]
enum Whose {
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
        listeners.any(|listener| listener.matchers.iter().all(|matcher| matcher.holds(labels)))
    }
}

impl Inbox {
    /// Expects the reporters and Alertmanagers of this configuration. From now on samples carry its ids.
    pub(super) fn open(&self, config: &Config, reports: &mpsc::Sender<Report>, now: Mono) {
        let mut room = self.room();
        room.reports = Some(reports.downgrade());
        room.open_alerts(config, now);
        let before = std::mem::take(&mut room.reporters);
        let mut before: BTreeMap<_, _> =
            before.into_iter().map(|(name, reporter)| (name, reporter.known)).collect();
        for (check, spec) in config.checks.iter() {
            let (CheckKind::Push(push), Some(region)) = (&spec.kind, spec.region) else { continue };
            let (shown, rule) = (config.checks.name(check).to_string(), push.clone());
            let known = before.remove(&push.name).unwrap_or_else(|| Memory::new(now));
            room.checks.insert(check, Whose::Reporter(push.name.clone()));
            room.reporters.insert(push.name.clone(), Reporter { check, shown, region, rule, known });
        }
        // The new configuration may number the regions differently.
        let arrivals = room.reporters.values().filter_map(|one| Some((one.region, one.known.newest_at()?)));
        let mut arrived = BTreeMap::new();
        for (region, at) in arrivals {
            let newest = arrived.entry(region).or_insert(at);
            *newest = at.max(*newest);
        }
        room.arrived = arrived;
    }

    /// Records that this process stood still until now: nobody could report, so silence is counted from now.
    pub(super) fn wake(&self, now: Mono) {
        self.room().awake = now;
    }

    /// The token that a report under this name must present; `None` if none is expected.
    pub fn token_of(&self, name: &str) -> Option<SecretRef> {
        self.room().reporters.get(name).map(|reporter| reporter.rule.token.clone())
    }

    /// Accepts a report that presented this token.
    ///
    /// # Errors
    /// The report is not accepted.
    pub fn report(&self, name: &str, token: &SecretRef, said: Said, now: Mono) -> Result<(), Refusal> {
        let mut room = self.room();
        let reports = room.reports.as_ref().and_then(mpsc::WeakSender::upgrade).ok_or(Refusal::Closed)?;
        let reporter = room.reporters.get_mut(name).filter(|reporter| reporter.rule.token == *token);
        let reporter = reporter.ok_or(Refusal::Unexpected)?;
        reporter.may_report(&said, now)?;
        let place = reports.try_reserve().map_err(|why| match why {
            mpsc::error::TrySendError::Full(()) => Refusal::Busy,
            mpsc::error::TrySendError::Closed(()) => Refusal::Closed,
        })?;
        let shown = reporter.shown.clone();
        counter!("pointsman_push_reports_total", "check" => shown, "says" => said.says.word()).increment(1);
        let (check, region, finding) = (reporter.check, reporter.region, reporter.take(&said, now));
        room.arrived.insert(region, now);
        place.send(Report::Sample(sample(check, finding, true, Duration::ZERO)));
        Ok(())
    }

    /// Records that a report under this name was refused, so that an operator who looks into its silence
    /// finds the reason.
    pub fn refused(&self, name: &str, words: &str, now: Mono) {
        if let Some(reporter) = self.room().reporters.get_mut(name) {
            reporter.known.refused.note(words, now);
        }
    }

    /// The token that a notification under this name must present; `None` if none is expected.
    pub fn token_of_alertmanager(&self, name: &str) -> Option<SecretRef> {
        self.room().alertmanagers.get(name).map(|feed| feed.rule.token.clone())
    }

    /// Accepts a notification that presented this token.
    ///
    /// # Errors
    /// No notification is expected under that name any more.
    pub fn notify(
        &self,
        name: &str,
        token: &SecretRef,
        told: Notification,
        now: Mono,
    ) -> Result<(), Refusal> {
        let mut room = self.room();
        let feed = room.alertmanagers.get_mut(name).filter(|feed| feed.rule.token == *token);
        let feed = feed.ok_or(Refusal::Unexpected)?;
        counter!("pointsman_alertmanager_notifications_total", "alertmanager" => name.to_owned())
            .increment(1);
        let mut known = std::mem::take(&mut feed.known);
        known.take(&feed.rule, told, |labels| feed.wants(labels), now);
        feed.known = known;
        Ok(())
    }

    /// Records that a notification was refused. `missed`: it presented the right token, so alerts may have been lost.
    pub fn not_notified(&self, name: &str, words: &str, missed: bool, now: Mono) {
        if let Some(feed) = self.room().alertmanagers.get_mut(name) {
            match missed {
                true => feed.known.miss(words.to_owned(), now),
                false => feed.known.refused.note(words, now),
            }
        }
    }

    /// The present sample of a check that takes no probes. For a target that reports by itself it is `None`
    /// while its last report is valid.
    pub(super) fn look(&self, check: CheckId, now: Mono) -> Option<Sample> {
        let room = self.room();
        let name = match room.checks.get(&check)? {
            Whose::Reporter(name) => name,
            Whose::Alertmanager(name) => {
                let AlertmanagerFeed { rule, known, listeners } = room.alertmanagers.get(name)?;
                let Listener { matchers, since } = listeners.get(&check)?;
                let finding = known.level(rule, name, matchers, *since, now);
                return Some(sample(check, finding, true, Duration::ZERO));
            }
        };
        let reporter = room.reporters.get(name)?;
        let Stand::Silent { words, fails } = reporter.stand(room.awake, now) else { return None };
        let finding = match (fails, room.hears_others(reporter, now)) {
            (false, _) => Finding::Unknown(words),
            (true, Some(false)) => Finding::Unknown(format!(
                "{words}; no reports from other regions arrive either, so that our own listener may be cut off"
            )),
            (true, _) => Finding::Fail(words),
        };
        // The target was silent for its ttl, so other targets must have answered for that long to prove that
        // our site is not cut off.
        Some(sample(check, finding, false, reporter.rule.ttl))
    }

    /// Updates the metrics on the age of reports and notifications.
    pub fn measure(&self, now: Mono) {
        let room = self.room();
        for (name, feed) in &room.alertmanagers {
            if let Some(age) = feed.known.age(now) {
                let name = name.clone();
                gauge!("pointsman_alertmanager_age_seconds", "alertmanager" => name).set(age.as_secs_f64());
            }
        }
        for reporter in room.reporters.values() {
            if let Some(age) = reporter.age(now) {
                let shown = reporter.shown.clone();
                gauge!("pointsman_push_age_seconds", "check" => shown).set(age.as_secs_f64());
            }
        }
    }

    fn room(&self) -> MutexGuard<'_, Room> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Room {
    fn open_alerts(&mut self, config: &Config, now: Mono) {
        self.checks.clear();
        let mut before = std::mem::take(&mut self.alertmanagers);
        for (name, rule) in &config.alertmanagers {
            let before = before.remove(name);
            let (known, heard) = before.map_or_else(Default::default, |feed| (feed.known, feed.listeners));
            let mut feed = AlertmanagerFeed { rule: rule.clone(), known, listeners: BTreeMap::new() };
            for (check, spec) in config.checks.iter() {
                let CheckKind::Alertmanager(own) = &spec.kind else { continue };
                if own.from != *name {
                    continue;
                }
                // With other matchers than before the check has not seen any alerts yet.
                let same =
                    |other: &&Listener| format!("{:?}", other.matchers) == format!("{:?}", own.matchers);
                let since = heard.values().find(same).map_or(now, |other| other.since);
                feed.listeners.insert(check, Listener { matchers: own.matchers.clone(), since });
                self.checks.insert(check, Whose::Alertmanager(name.clone()));
            }
            let mut known = std::mem::take(&mut feed.known);
            known.prune(|labels| feed.wants(labels));
            feed.known = known;
            self.alertmanagers.insert(name.clone(), feed);
        }
    }

    /// Whether reports from other regions arrived while this one was silent. `None` if none ever arrived, so
    /// that there is nothing to compare with.
    fn hears_others(&self, silent: &Reporter, now: Mono) -> Option<bool> {
        let others = self.arrived.iter().filter(|(region, _)| **region != silent.region);
        let newest = others.map(|(_, at)| now.since(*at)).min()?;
        Some(newest <= silent.rule.ttl)
    }
}

fn sample(check: CheckId, finding: Finding, heard: bool, took: Duration) -> Sample {
    Sample { check, finding, heard, dated: false, took }
}

#[cfg(test)]
mod tests;
