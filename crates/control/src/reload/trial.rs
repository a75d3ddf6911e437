//! Reloads that are rolled back unless they are confirmed.
//!
//! The files of [`Kept`] are the only state, so a restart or an upgrade continues a trial. A trial is written before its
//! change is served, and is marked as rolled back only after the previous configuration is served and kept.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use pointsman_base::{Mono, Timestamp, listed, rounded_span};
use pointsman_decide::Setup;
use pointsman_decide::view::Unconfirmed;
use pointsman_diff::{Diff, dial_changes, irreversible};
use pointsman_io::Clock;
use pointsman_log::{info, warn};
use pointsman_sys::{self as sys, Kept, Origin, Trial};
use pointsman_workflow::By;
use tokio::time::sleep;

use super::{ReloadRequest, Reloaded, Reloader, blocking, load_blocking};
use crate::handle::{DaemonStopped, ReloadRefused};

/// The longest time to confirm a reload in.
pub const TRIAL_MAX: Duration = Duration::from_secs(24 * 3600);
const POLL_EVERY: Duration = Duration::from_millis(500);
/// How long to wait after a rollback has failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// What a reload does to the trial.
pub(super) enum TrialStep {
    /// Nothing.
    Leave,
    /// The files are applied, so an earlier rollback no longer matters.
    Forget,
    /// The change is on trial.
    Try {
        /// The record before the reload.
        earlier: Option<Trial>,
        trial: Trial,
    },
}

fn is_pending(trial: &Trial) -> bool {
    trial.rolled_back.is_none()
}

fn describe_rollback(trial: &Trial) -> String {
    format!(
        "the reload by {} was rolled back because it was not confirmed; correct the files and run `pointsman reload`",
        trial.owner
    )
}

impl Reloader {
    async fn kept(&self) -> Result<Kept, DaemonStopped> {
        self.handle.query(|daemon, _| Kept::of(&daemon.setup().config)).await
    }

    async fn trial(&self) -> Result<Option<Trial>, ReloadRefused> {
        let kept = self.kept().await?;
        Ok(blocking(move || kept.trial()).await??)
    }

    async fn set_trial(&self, trial: Option<Trial>) -> Result<(), ReloadRefused> {
        let (kept, shown) = (self.kept().await?, trial.clone());
        blocking(move || kept.set_trial(trial.as_ref())).await??;
        Ok(self.show_trial(shown).await?)
    }

    async fn show_trial(&self, trial: Option<Trial>) -> Result<(), DaemonStopped> {
        let unconfirmed =
            trial.filter(is_pending).map(|Trial { owner, until, .. }| Unconfirmed { owner, until });
        self.handle.unconfirmed(unconfirmed).await
    }

    /// Reports why the daemon has not started with its files, or forgets a trial that those have replaced.
    pub async fn started(&self, origin: Origin) {
        let refusal: Option<ReloadRefused> = match origin {
            Origin::Files => self.set_trial(None).await.err(),
            Origin::Refused(diagnostics) => {
                let message =
                    format!("{}the configuration that was served last stays", diagnostics.render(false));
                Some(ReloadRefused { message, brief: diagnostics.brief(), diagnostics })
            }
            Origin::Trial { trial, .. } if !is_pending(&trial) => Some(describe_rollback(&trial).into()),
            Origin::Trial { trial, is_edited } => {
                let why = format!(
                    "the reload by {} is not confirmed yet, and the files have changed since",
                    trial.owner
                );
                is_edited.then(|| why.into())
            }
        };
        // Read again, because a predecessor may have taken a confirmation. An error shows when the trial is polled.
        let _ = self.show_trial(self.trial().await.ok().flatten()).await;
        if let Some(refusal) = refusal {
            // An error means that the daemon has ended.
            let _ = self.handle.reloaded(None, Err(refusal), None).await;
        }
    }

    /// Decides whether a reload is on trial. Every reload during a trial becomes part of it, so that a signal from a
    /// script confirms nothing.
    pub(super) async fn trial_step(
        &self,
        request: &ReloadRequest,
        [old, new]: [&Setup; 2],
        changes: &Diff,
    ) -> Result<TrialStep, ReloadRefused> {
        let zone = request.zone_in(&old.config)?;
        match (zone.filter(|zone| zone.follow), request.confirm_within) {
            (Some(zone), Some(_)) => {
                return Err(
                    format!("{} has `follow: true`, so its file cannot be rolled back", zone.name).into()
                );
            }
            (Some(_), None) => return Ok(TrialStep::Leave),
            (None, _) => {}
        }
        // A damaged record cannot be rolled back to, and must not block the reload that replaces it.
        let earlier = self.trial().await.ok().flatten();
        let pending = earlier.as_ref().filter(|trial| is_pending(trial));
        let asked = request.confirm_within.map(|span| (request.by.who.clone(), Clock.now().after(span).wall));
        let Some((owner, until)) = asked.or_else(|| pending.map(|trial| (trial.owner.clone(), trial.until)))
        else {
            return Ok(if zone.is_some() { TrialStep::Leave } else { TrialStep::Forget });
        };
        let changed_zones: Vec<_> = changes.records.iter().map(|change| change.zone.clone()).collect();
        let reasons = irreversible(old, new, &changed_zones);
        if !reasons.is_empty() {
            let fix = match pending {
                Some(_) => "first run `pointsman reload --confirm` or `pointsman reload --roll-back`",
                None => "apply that part first, without --confirm-within",
            };
            return Err(format!("this change cannot be tried: {}; {fix}", listed(&reasons)).into());
        }
        let path = self.path.clone();
        let trial = Trial {
            owner,
            until,
            files: blocking(move || sys::fingerprint(&path)).await?,
            rolled_back: None,
        };
        Ok(TrialStep::Try { earlier, trial })
    }

    /// Writes what a rollback needs, before the change is served.
    pub(super) async fn begin_trial(
        &self,
        step: &TrialStep,
        before: &Arc<Setup>,
    ) -> Result<(), ReloadRefused> {
        let TrialStep::Try { earlier, trial } = step else { return Ok(()) };
        if !earlier.as_ref().is_some_and(is_pending) {
            let before = Arc::clone(before);
            let kept = blocking(move || Kept::of(&before.config).keep_previous(&before)).await?;
            kept.map_err(|why| {
                format!("the change was not applied, because it could not be rolled back: {why}")
            })?;
        }
        self.set_trial(Some(trial.clone())).await
    }

    /// Completes [`Self::begin_trial`]. `served`: the new setup, if it was applied. Returns what the operator must know.
    pub(super) async fn end_trial_step(&self, step: TrialStep, served: Option<&Setup>) -> Vec<String> {
        let written = match (step, served) {
            (TrialStep::Try { trial, .. }, Some(served)) => {
                self.is_rollback_unsaved.store(false, Relaxed);
                return instructions(&trial, served);
            }
            (TrialStep::Try { earlier, .. }, None) => self.set_trial(earlier).await,
            (TrialStep::Forget, Some(_)) => self.set_trial(None).await,
            (TrialStep::Forget, None) | (TrialStep::Leave, _) => Ok(()),
        };
        written.err().map(|why| format!("warning: {}", why.message)).into_iter().collect()
    }

    async fn pending_trial(&self) -> Result<Trial, ReloadRefused> {
        match self.trial().await? {
            Some(trial) if is_pending(&trial) && !self.is_rollback_unsaved.load(Relaxed) => Ok(trial),
            Some(trial) => Err(describe_rollback(&trial).into()),
            None => Err("no reload is waiting for confirmation".to_owned().into()),
        }
    }

    /// Makes the change that is on trial permanent.
    ///
    /// # Errors
    /// There is none, or the confirmation cannot be written.
    pub async fn confirm(&self, by: By) -> Result<String, ReloadRefused> {
        let _turn = self.turn.lock().await;
        let trial = self.pending_trial().await?;
        self.set_trial(None).await?;
        if Clock.now().wall >= trial.until {
            // Clears the report of a rollback that has failed.
            self.handle.reloaded(None, Ok(()), None).await?;
        }
        let said = format!("the reload by {} is confirmed", trial.owner);
        info!(event = "config.confirmed", owner = by.who, "{said}");
        self.handle.confirmed(by).await?;
        Ok(said)
    }

    /// Returns to the previous configuration before the deadline.
    ///
    /// # Errors
    /// No change is on trial, or the previous configuration cannot be applied.
    pub async fn roll_back(&self, by: By) -> Result<Reloaded, ReloadRefused> {
        let _turn = self.turn.lock().await;
        let trial = self.pending_trial().await?;
        self.restore_previous(trial, by).await
    }

    async fn restore_previous(&self, trial: Trial, by: By) -> Result<Reloaded, ReloadRefused> {
        let mut reloaded = self.serve_previous(by).await?;
        self.is_rollback_unsaved.store(true, Relaxed);
        self.show_trial(None).await?;
        self.handle.reloaded(None, Err(describe_rollback(&trial).into()), None).await?;
        self.save_rollback(trial).await?;
        if self.is_rollback_unsaved.load(Relaxed) {
            reloaded.said +=
                "\nwarning: the rollback is not saved yet, so a restart would undo it; the log says why";
        }
        Ok(reloaded)
    }

    /// A failure is logged, and retried at the next poll. Until then a restart serves the change again, and rolls it
    /// back at its deadline.
    async fn save_rollback(&self, trial: Trial) -> Result<(), DaemonStopped> {
        let trial = Trial { rolled_back: Some(Clock.now().wall), ..trial };
        if self.keep(None).await?.1.is_ok() && self.set_trial(Some(trial)).await.is_ok() {
            self.is_rollback_unsaved.store(false, Relaxed);
        }
        self.handle.saved().await
    }

    async fn serve_previous(&self, by: By) -> Result<Reloaded, ReloadRefused> {
        const UNCHANGED: &str = "the unconfirmed configuration stays";
        let (before, conditions) = self.served().await?;
        let kept = Kept::of(&before.config);
        let previous = blocking(move || kept.previous()).await??;
        let served = Arc::clone(&before);
        let setup = load_blocking(move || sys::load_to_roll_back(&previous, &served), UNCHANGED).await?;
        if let Some(dial) = dial_changes(&before.config, &setup.config, &conditions).first() {
            return Err(format!("the rollback would undo a dial: {dial}").into());
        }
        self.ensure_applicable(&setup).await?;
        let changes = super::compare([&before, &setup], conditions).await?;
        let headline = format!("rolled back: {}", changes.headline());
        let notes = self.replace(&before, setup, (headline.clone(), by), UNCHANGED).await?;
        warn!(event = "config.rolled_back", "{headline}");
        Ok(Reloaded::new(headline, changes, notes))
    }

    /// Rolls back at the deadline, until the daemon ends.
    pub async fn watch_trial(&self) {
        let (mut deadline, mut reported) = (None, None);
        let is_alerting =
            || self.handle.query(|daemon, _| daemon.refused_reloads().any(|it| it.zone.is_none()));
        while let Ok(is_alerting) = is_alerting().await {
            // Without a trial, a state directory that cannot be read is the store's trouble.
            let failure = self.poll_trial(&mut deadline).await.err().filter(|_| deadline.is_some());
            // A reload that has succeeded since has cleared the alert.
            let is_new = !is_alerting || failure.as_ref().map(|why| &why.brief) != reported.as_ref();
            reported = failure.as_ref().map(|why| why.brief.clone());
            if let Some(why) = failure.filter(|_| is_new) {
                let explain = |why: String| {
                    format!(
                        "an unconfirmed reload cannot be rolled back, and stays until that is fixed or \
                         `pointsman reload --confirm` is run: {why}"
                    )
                };
                let why = ReloadRefused { message: explain(why.message), brief: explain(why.brief), ..why };
                let _ = self.handle.reloaded(None, Err(why), None).await;
            }
            let has_failed = reported.is_some() || self.is_rollback_unsaved.load(Relaxed);
            sleep(if has_failed { RETRY_AFTER } else { POLL_EVERY }).await;
        }
    }

    /// `deadline`: that of the trial by both clocks, so that setting the clock back does not prolong it.
    async fn poll_trial(&self, deadline: &mut Option<(Timestamp, Mono)>) -> Result<(), ReloadRefused> {
        let Some(trial) = self.trial().await?.filter(is_pending) else {
            *deadline = None;
            return Ok(());
        };
        let now = Clock.now();
        let left = Duration::try_from(trial.until.duration_since(now.wall)).unwrap_or_default();
        let known = deadline.filter(|(until, _)| *until == trial.until);
        let (_, due) = *deadline.insert(known.unwrap_or((trial.until, now.mono + left.min(TRIAL_MAX))));
        if !left.is_zero() && now.mono < due && !self.is_rollback_unsaved.load(Relaxed) {
            return Ok(());
        }
        let _turn = self.turn.lock().await;
        if self.trial().await?.as_ref() != Some(&trial) {
            return Ok(());
        }
        if self.is_rollback_unsaved.load(Relaxed) {
            return Ok(self.save_rollback(trial).await?);
        }
        if left.is_zero() || now.mono >= due {
            let by = By::daemon(&format!("not confirmed by {}", trial.owner));
            self.restore_previous(trial, by).await?;
        }
        Ok(())
    }
}

fn instructions(trial: &Trial, served: &Setup) -> Vec<String> {
    let left = Duration::try_from(trial.until.duration_since(Clock.now().wall)).unwrap_or_default();
    let config = &served.config;
    let zones = config.zones.iter().filter(|zone| zone.follow).map(|zone| zone.file.display().to_string());
    let followed: Vec<_> =
        zones.chain(config.geo.files().map(|file| file.path.display().to_string())).collect();
    let exception =
        format!("these files are loaded automatically and are not rolled back: {}", listed(&followed));
    let rule = format!(
        "the change is rolled back in {} unless you run `pointsman reload --confirm`",
        rounded_span(left)
    );
    (!followed.is_empty()).then_some(exception).into_iter().chain([rule]).collect()
}
