//! Reloads that are rolled back unless they are confirmed.
//!
//! A trial is written before its change is served, and a confirmation before it is acknowledged, so
//! a restart or an upgrade continues the trial. A rollback is served first and saved afterwards,
//! because it must work on a full disk.

mod state;

use std::sync::Arc;
use std::time::Duration;

use pointsman_decide::Setup;
use pointsman_decide::view::Unconfirmed;
use pointsman_diff::dial_changes;
use pointsman_io::Clock;
use pointsman_log::{info, warn};
use pointsman_sys::{self as sys, Kept, Origin, Saved, Start, Trial};
use pointsman_workflow::By;
use tokio::time::sleep;

use self::state::describe_rollback;
use super::errors::setup_or_refusal;
use super::{Reloaded, Reloader, blocking};
use crate::handle::{DaemonStopped, ReloadRefused};

pub(super) use self::state::TrialState;

/// The longest deadline for the confirmation of a reload.
pub const TRIAL_MAX: Duration = Duration::from_secs(24 * 3600);
const POLL_EVERY: Duration = Duration::from_millis(500);
/// How long to wait after a rollback, or saving it, has failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);

impl Reloader {
    /// The files in the state directory that hold the trial and the saved configurations.
    async fn saved_files(&self) -> Result<Kept, DaemonStopped> {
        self.handle
            .query(|daemon, _| Kept::of(&daemon.setup().config))
            .await
    }

    async fn write_trial(&self, record: Option<Trial>) -> Result<(), ReloadRefused> {
        let files = self.saved_files().await?;
        Ok(blocking(move || files.set_trial(record.as_ref())).await??)
    }

    /// Makes `next` the current state, and tries to save it. A later poll retries a failure.
    pub(super) async fn set_trial(
        &self,
        state: &mut TrialState,
        next: TrialState,
    ) -> Result<(), DaemonStopped> {
        *state = next;

        // An unsaved rollback must be saved together with its configuration, by `save_trial`.
        if !state.is_unsaved {
            state.is_unsaved = self.write_trial(state.record.clone()).await.is_err();
        }
        self.show_trial(state).await
    }

    /// Passes the pending trial to the control loop, for `pointsman status`.
    async fn show_trial(&self, state: &TrialState) -> Result<(), DaemonStopped> {
        let unconfirmed = state.pending().ok().map(|trial| Unconfirmed {
            owner: trial.owner.clone(),
            until: trial.until,
        });
        self.handle.unconfirmed(unconfirmed).await
    }

    /// Reports a rollback as a refused reload, because the files are not what is served.
    async fn report_rollback(&self, trial: &Trial) -> Result<(), DaemonStopped> {
        let refusal = describe_rollback(trial).into();
        self.handle.reloaded(None, Err(refusal), None).await
    }

    /// Continues a trial, or reports why the daemon has not started with its files.
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn started(&self, start: Start) -> Result<(), DaemonStopped> {
        let Start {
            origin,
            change,
            refusal,
        } = start;
        let mut state = self.reload_lock.lock().await;

        if let Some(change) = change {
            let reason = match &origin {
                Origin::Previous(trial) => format!("start; not confirmed by {}", trial.owner),
                _ => "start".to_owned(),
            };
            info!(event = "config.changed_at_start", "{change}");
            self.handle
                .changed_at_start(change, By::daemon(&reason))
                .await?;
        }

        self.resume_trial(&mut state, origin).await?;

        let Some(diagnostics) = refusal else {
            return Ok(());
        };

        let message = format!("{}what was served last stays", diagnostics.render(false));
        let refusal = ReloadRefused::in_files(message, diagnostics);
        self.handle
            .reloaded(None, Err(refusal), Some(By::daemon("start")))
            .await
    }

    /// Restores the state of the trial that the previous process left.
    async fn resume_trial(
        &self,
        state: &mut TrialState,
        origin: Origin,
    ) -> Result<(), DaemonStopped> {
        match origin {
            Origin::Files => return self.set_trial(state, TrialState::default()).await,
            Origin::Trial(trial) => {
                // Read the trial again. In an upgrade, the predecessor may have accepted a
                // confirmation after this process read the file.
                let files = self.saved_files().await?;
                let reread = blocking(move || files.trial()).await.flatten();
                let record = reread.unwrap_or(Some(trial));
                *state = TrialState::new(record, None, Clock.now());
            }
            Origin::Previous(trial) => {
                warn!(
                    event = "config.rolled_back",
                    "rolled back at the start: not confirmed by {}", trial.owner
                );
                *state = TrialState::new(Some(trial), None, Clock.now());
                state.is_unsaved = true;
            }
        }

        self.show_trial(state).await?;
        if let Some(trial) = &state.record
            && state.is_rolled_back()
        {
            self.report_rollback(trial).await?;
        }
        Ok(())
    }

    /// Writes what a rollback needs, before the change is served.
    pub(super) async fn begin_trial(
        &self,
        state: &TrialState,
        next: &TrialState,
    ) -> Result<(), ReloadRefused> {
        // A trial that is already pending has saved the configuration to roll back to.
        if let Some(previous) = next.previous.clone()
            && !state.is_pending()
        {
            let saved =
                blocking(move || Kept::of(&previous.config).keep_previous(&previous)).await?;
            saved.map_err(|why| {
                format!("the change was not applied, because it could not be rolled back: {why}")
            })?;
        }

        self.write_trial(next.record.clone()).await
    }

    /// Makes the change that is on trial permanent.
    ///
    /// # Errors
    /// No change is on trial, or the confirmation cannot be written.
    pub async fn confirm(&self, by: By) -> Result<String, ReloadRefused> {
        let mut state = self.reload_lock.lock().await;
        let message = format!("the reload by {} is confirmed", state.pending()?.owner);
        self.write_trial(None).await?;
        if state.overdue(Clock.now()).is_some() {
            // An overdue trial may have a failed rollback, whose alert no longer applies.
            self.handle.reloaded(None, Ok(()), None).await?;
        }

        self.set_trial(&mut state, TrialState::default()).await?;
        info!(event = "config.confirmed", owner = by.who, "{message}");
        self.handle.confirmed(by).await?;
        Ok(message)
    }

    /// Returns to the previous configuration before the deadline.
    ///
    /// # Errors
    /// No change is on trial, or the previous configuration cannot be applied.
    pub async fn roll_back(&self, by: By) -> Result<Reloaded, ReloadRefused> {
        let mut state = self.reload_lock.lock().await;
        self.roll_back_trial(&mut state, by).await
    }

    /// Serves the previous configuration, and then saves the rollback.
    async fn roll_back_trial(
        &self,
        state: &mut TrialState,
        by: By,
    ) -> Result<Reloaded, ReloadRefused> {
        let trial = Trial {
            rolled_back: Some(Clock.now().wall),
            ..state.pending()?.clone()
        };
        let mut reloaded = self.serve_previous(state.previous.clone(), by).await?;
        self.report_rollback(&trial).await?;

        *state = TrialState::rolled_back(trial);
        self.show_trial(state).await?;
        self.save_trial(state).await?;
        if state.is_unsaved {
            reloaded.message += "\nwarning: the rollback is not saved yet, so a restart would undo \
                 it; the log says why";
        }

        Ok(reloaded)
    }

    /// Saves what is served, and then the trial. A failure is logged, and retried at a later poll.
    async fn save_trial(&self, state: &mut TrialState) -> Result<(), DaemonStopped> {
        // The trial is written only if the configuration that it describes was saved.
        let is_saved = self.save_served(None).await?.result.is_ok()
            && self.write_trial(state.record.clone()).await.is_ok();
        state.is_unsaved = !is_saved;
        self.handle.saved().await
    }

    /// Serves the configuration from before the trial: `previous`, or else the saved copy.
    async fn serve_previous(
        &self,
        previous: Option<Arc<Setup>>,
        by: By,
    ) -> Result<Reloaded, ReloadRefused> {
        const CONSEQUENCE: &str = "the unconfirmed configuration stays";

        let (before, conditions) = self.setup_and_conditions().await?;
        let files = Kept::of(&before.config);
        let previous = blocking(move || match previous {
            Some(setup) => Ok(Saved::of(&setup)),
            None => files.previous(),
        })
        .await??;

        let served = Arc::clone(&before);
        let loaded = blocking(move || sys::load_to_roll_back(&previous, &served)).await?;
        let setup = setup_or_refusal(loaded, CONSEQUENCE)?;
        if let Some(dial) = dial_changes(&before.config, &setup.config, &conditions).first() {
            return Err(format!("the rollback would undo a dial: {dial}").into());
        }
        self.ensure_applicable(&setup).await?;

        let old = Arc::clone(&before);
        let new = Arc::clone(&setup);
        let changes = blocking(move || pointsman_diff::compare(&old, &new, &conditions)).await?;
        let headline = format!("rolled back: {}", changes.headline());

        let notes = self
            .replace_setup(&before, setup, headline.clone(), by, CONSEQUENCE)
            .await?;
        warn!(event = "config.rolled_back", "{headline}");
        Ok(Reloaded::new(headline, changes, Vec::new(), notes))
    }

    /// Rolls a trial back at its deadline. The future is dropped with the runtime.
    pub async fn watch_trial(&self) {
        let mut last_failure = None;
        while let Ok(wait) = self.poll_trial(&mut last_failure).await {
            sleep(wait).await;
        }
    }

    /// Saves an unsaved trial, and rolls back an overdue trial. Returns the time until the next
    /// poll. `last_failure` is the reason why the last rollback has failed.
    async fn poll_trial(
        &self,
        last_failure: &mut Option<String>,
    ) -> Result<Duration, DaemonStopped> {
        let mut state = self.reload_lock.lock().await;
        if state.is_unsaved {
            self.save_trial(&mut state).await?;
        }

        let Some(overdue) = state.overdue(Clock.now()) else {
            return Ok(if state.is_unsaved {
                RETRY_AFTER
            } else {
                POLL_EVERY
            });
        };

        let by = By::daemon(&format!("not confirmed by {}", overdue.owner));
        match self.roll_back_trial(&mut state, by).await {
            Ok(_) => Ok(POLL_EVERY),
            Err(refused) => {
                self.report_failed_rollback(refused, last_failure).await?;
                Ok(RETRY_AFTER)
            }
        }
    }

    /// Raises the alert for a rollback that has failed, unless it is raised for this reason
    /// already.
    async fn report_failed_rollback(
        &self,
        refused: ReloadRefused,
        last_failure: &mut Option<String>,
    ) -> Result<(), DaemonStopped> {
        // A reload that has succeeded since the last attempt has cleared the alert.
        let query = self.handle.query(|daemon, _| {
            let mut refusals = daemon.reported().refused_reloads();
            refusals.any(|refusal| refusal.zone.is_none())
        });
        let is_alerting = query.await?;

        let is_repeated = last_failure.as_ref() == Some(&refused.brief);
        *last_failure = Some(refused.brief.clone());
        if is_repeated && is_alerting {
            return Ok(());
        }

        let explain = |why: String| {
            format!(
                "an unconfirmed reload cannot be rolled back, and stays until that is fixed or \
                 `pointsman reload --confirm` is run: {why}"
            )
        };
        let refused = ReloadRefused {
            message: explain(refused.message),
            brief: explain(refused.brief),
            ..refused
        };
        self.handle.reloaded(None, Err(refused), None).await
    }
}
