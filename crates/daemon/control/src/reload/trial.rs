//! Reloads that are rolled back unless they are confirmed.
//!
//! A trial is written before its change is served, and a confirmation before it is acknowledged, so
//! a restart or an upgrade continues the trial. A rollback is served first and saved afterwards,
//! because it must work on a full disk.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, listed, rounded_span};
use pointsman_decide::Setup;
use pointsman_decide::view::Unconfirmed;
use pointsman_diff::{Diff, dial_changes, irreversible};
use pointsman_io::Clock;
use pointsman_log::{info, warn};
use pointsman_sys::{self as sys, Kept, Origin, Saved, Start, Trial};
use pointsman_workflow::By;
use tokio::time::sleep;

use super::{ReloadRequest, Reloaded, Reloader, blocking, load_blocking};
use crate::handle::{DaemonStopped, ReloadRefused};

/// The longest time to confirm a reload in.
pub const TRIAL_MAX: Duration = Duration::from_secs(24 * 3600);
const POLL_EVERY: Duration = Duration::from_millis(500);
/// How long to wait after a rollback, or saving it, has failed.
const RETRY_AFTER: Duration = Duration::from_secs(5);

/// The last trial, unless it was confirmed or the files were applied since.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrialState {
    record: Option<Trial>,
    /// The deadline by the monotonic clock, so that setting the clock back does not prolong the
    /// trial.
    due: Option<Mono>,
    /// What to roll back to, if this process has served it. It is used even if the state directory
    /// is lost.
    previous: Option<Arc<Setup>>,
    /// The state directory is behind `record`.
    is_unsaved: bool,
}

impl TrialState {
    fn new(record: Option<Trial>, previous: Option<Arc<Setup>>, now: Now) -> Self {
        let due = record
            .as_ref()
            .map(|trial| now.mono + time_left(trial, now).min(TRIAL_MAX));
        Self {
            record,
            due,
            previous,
            is_unsaved: false,
        }
    }

    fn pending(&self) -> Result<&Trial, String> {
        match &self.record {
            Some(trial) if trial.rolled_back.is_none() => Ok(trial),
            Some(trial) => Err(describe_rollback(trial)),
            None => Err("no reload is waiting for confirmation".to_owned()),
        }
    }

    fn overdue(&self, now: Now) -> Option<&Trial> {
        self.pending()
            .ok()
            .filter(|trial| now.wall >= trial.until || self.due.is_some_and(|due| now.mono >= due))
    }

    /// The state after a reload; `None` if the reload leaves it as it is. Every reload during a
    /// trial becomes part of the trial, so that a signal from a script confirms nothing.
    pub(super) fn after(
        &self,
        request: &ReloadRequest,
        [old, new]: [&Arc<Setup>; 2],
        changes: &Diff,
        now: Now,
    ) -> Result<Option<Self>, String> {
        let zone = request.zone_in(&old.config)?;
        if let Some(zone) = zone.filter(|zone| zone.follow) {
            let refusal = format!(
                "{} has `follow: true`, so its file cannot be rolled back",
                zone.name
            );
            return request.confirm_within.map_or(Ok(None), |_| Err(refusal));
        }

        let pending = self.pending().ok();
        let next = match (request.confirm_within, pending) {
            // Confirming the zone would also end the rollback, and a restart would apply the other
            // files.
            (Some(_), None) if zone.is_some() && self.record.is_some() => {
                return Err(
                    "after a rollback, reload all files before you try a single zone".to_owned(),
                );
            }
            (None, None) => return Ok(zone.is_none().then(Self::default)),
            (None, Some(_)) => self.clone(),
            (Some(span), _) => {
                let trial = Trial {
                    owner: request.by.who.clone(),
                    until: now.after(span).wall,
                    rolled_back: None,
                };
                let previous = if pending.is_some() {
                    self.previous.clone()
                } else {
                    Some(Arc::clone(old))
                };
                Self::new(Some(trial), previous, now)
            }
        };

        let changed_zones: Vec<_> = changes
            .records
            .iter()
            .map(|change| change.zone.clone())
            .collect();
        let reasons = irreversible(old, new, &changed_zones);
        let fix = match pending {
            _ if reasons.is_empty() => return Ok(Some(next)),
            Some(_) => "first run `pointsman reload --confirm` or `pointsman reload --roll-back`",
            None => "apply that part first, without --confirm-within",
        };
        Err(format!(
            "this change cannot be tried: {}; {fix}",
            listed(&reasons)
        ))
    }

    pub(super) fn is_pending(&self) -> bool {
        self.pending().is_ok()
    }

    /// Whether the files were rolled back, and no operator has reloaded them since.
    pub(super) fn is_rolled_back(&self) -> bool {
        self.record.is_some() && !self.is_pending()
    }

    /// What the operator must know after a reload.
    pub(super) fn instructions(&self, served: &Setup) -> Vec<String> {
        let Ok(trial) = self.pending() else {
            return Vec::new();
        };

        let zones = served
            .config
            .zones
            .iter()
            .filter(|zone| zone.follow)
            .map(|zone| &zone.file);
        let followed = zones.chain(served.config.geo.files().map(|file| &file.path));
        let followed: Vec<_> = followed.map(|path| path.display().to_string()).collect();
        let exception = format!(
            "these files are loaded automatically and are not rolled back: {}",
            listed(&followed)
        );
        let left = rounded_span(time_left(trial, Clock.now()));
        let rule = format!(
            "the change is rolled back in {left} unless you run `pointsman reload --confirm`"
        );
        let applied = "changes that `follow: true` has applied before the trial began are not \
                       rolled back; changes until the deadline are";
        let applied = served.config.follow.then(|| applied.to_owned());
        (!followed.is_empty())
            .then_some(exception)
            .into_iter()
            .chain(applied)
            .chain([rule])
            .collect()
    }
}

fn time_left(trial: &Trial, now: Now) -> Duration {
    Duration::try_from(trial.until.duration_since(now.wall)).unwrap_or_default()
}

fn describe_rollback(trial: &Trial) -> String {
    format!(
        "the reload by {} was rolled back; correct the files and run `pointsman reload`",
        trial.owner
    )
}

impl Reloader {
    async fn kept(&self) -> Result<Kept, DaemonStopped> {
        self.handle
            .query(|daemon, _| Kept::of(&daemon.setup().config))
            .await
    }

    async fn write_trial(&self, record: Option<Trial>) -> Result<(), ReloadRefused> {
        let kept = self.kept().await?;
        Ok(blocking(move || kept.set_trial(record.as_ref())).await??)
    }

    /// Makes a state the current one, and tries to save it.
    pub(super) async fn enter(
        &self,
        state: &mut TrialState,
        next: TrialState,
    ) -> Result<(), DaemonStopped> {
        *state = next;
        // A rollback that is not saved yet has to be saved together with its configuration.
        state.is_unsaved =
            state.is_unsaved || self.write_trial(state.record.clone()).await.is_err();
        self.show_trial(state).await
    }

    async fn show_trial(&self, state: &TrialState) -> Result<(), DaemonStopped> {
        let pending = state.pending().ok();
        self.handle
            .unconfirmed(pending.map(|it| Unconfirmed {
                owner: it.owner.clone(),
                until: it.until,
            }))
            .await
    }

    /// Continues a trial, or reports why the daemon has not started with its files.
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn started(
        &self,
        Start {
            origin,
            change,
            refusal,
        }: Start,
    ) -> Result<(), DaemonStopped> {
        let mut state = self.turn.lock().await;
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

        self.resume(&mut state, origin).await?;
        let Some(diagnostics) = refusal else {
            return Ok(());
        };

        let message = format!("{}what was served last stays", diagnostics.render(false));
        let refusal = ReloadRefused::in_files(message, diagnostics);
        self.handle
            .reloaded(None, Err(refusal), Some(By::daemon("start")))
            .await
    }

    async fn resume(&self, state: &mut TrialState, origin: Origin) -> Result<(), DaemonStopped> {
        let (record, is_new_rollback) = match origin {
            Origin::Files => return self.enter(state, TrialState::default()).await,
            Origin::Trial(trial) => {
                // Read again, because a predecessor may have taken a confirmation since.
                let kept = self.kept().await?;
                (
                    blocking(move || kept.trial())
                        .await
                        .flatten()
                        .unwrap_or(Some(trial)),
                    false,
                )
            }
            Origin::Previous(trial) => {
                warn!(
                    event = "config.rolled_back",
                    "rolled back at the start: not confirmed by {}", trial.owner
                );
                (Some(trial), true)
            }
        };

        *state = TrialState {
            is_unsaved: is_new_rollback,
            ..TrialState::new(record, None, Clock.now())
        };
        self.show_trial(state).await?;
        match &state.record {
            Some(trial) if !state.is_pending() => {
                self.handle
                    .reloaded(None, Err(describe_rollback(trial).into()), None)
                    .await
            }
            _ => Ok(()),
        }
    }

    /// Writes what a rollback needs, before the change is served.
    pub(super) async fn begin_trial(
        &self,
        state: &TrialState,
        next: &TrialState,
    ) -> Result<(), ReloadRefused> {
        if let Some(previous) = next.previous.clone()
            && !state.is_pending()
        {
            let kept =
                blocking(move || Kept::of(&previous.config).keep_previous(&previous)).await?;
            kept.map_err(|why| {
                format!("the change was not applied, because it could not be rolled back: {why}")
            })?;
        }
        self.write_trial(next.record.clone()).await
    }

    /// Makes the change that is on trial permanent.
    ///
    /// # Errors
    /// There is none, or the confirmation cannot be written.
    pub async fn confirm(&self, by: By) -> Result<String, ReloadRefused> {
        let mut state = self.turn.lock().await;
        let message = format!("the reload by {} is confirmed", state.pending()?.owner);
        self.write_trial(None).await?;
        if state.overdue(Clock.now()).is_some() {
            // Clears the report of a rollback that has failed.
            self.handle.reloaded(None, Ok(()), None).await?;
        }

        self.enter(&mut state, TrialState::default()).await?;
        info!(event = "config.confirmed", owner = by.who, "{message}");
        self.handle.confirmed(by).await?;
        Ok(message)
    }

    /// Returns to the previous configuration before the deadline.
    ///
    /// # Errors
    /// No change is on trial, or the previous configuration cannot be applied.
    pub async fn roll_back(&self, by: By) -> Result<Reloaded, ReloadRefused> {
        self.restore_previous(&mut *self.turn.lock().await, by)
            .await
    }

    async fn restore_previous(
        &self,
        state: &mut TrialState,
        by: By,
    ) -> Result<Reloaded, ReloadRefused> {
        let trial = Trial {
            rolled_back: Some(Clock.now().wall),
            ..state.pending()?.clone()
        };
        let mut reloaded = self.serve_previous(state.previous.clone(), by).await?;
        self.handle
            .reloaded(None, Err(describe_rollback(&trial).into()), None)
            .await?;
        *state = TrialState {
            record: Some(trial),
            is_unsaved: true,
            ..TrialState::default()
        };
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
        state.is_unsaved = self.keep(None).await?.1.is_err()
            || self.write_trial(state.record.clone()).await.is_err();
        self.handle.saved().await
    }

    async fn serve_previous(
        &self,
        previous: Option<Arc<Setup>>,
        by: By,
    ) -> Result<Reloaded, ReloadRefused> {
        const UNCHANGED: &str = "the unconfirmed configuration stays";
        let (before, conditions) = self.served().await?;
        let kept = Kept::of(&before.config);
        let previous =
            blocking(move || previous.map_or_else(|| kept.previous(), |it| Ok(Saved::of(&it))))
                .await??;
        let served = Arc::clone(&before);
        let setup = load_blocking(
            move || sys::load_to_roll_back(&previous, &served),
            UNCHANGED,
        )
        .await?;
        if let Some(dial) = dial_changes(&before.config, &setup.config, &conditions).first() {
            return Err(format!("the rollback would undo a dial: {dial}").into());
        }

        self.ensure_applicable(&setup).await?;
        let changes = super::compare([&before, &setup], conditions).await?;
        let headline = format!("rolled back: {}", changes.headline());
        let notes = self
            .replace(&before, setup, (headline.clone(), by), UNCHANGED)
            .await?;
        warn!(event = "config.rolled_back", "{headline}");
        Ok(Reloaded::new(headline, changes, Vec::new(), notes))
    }

    /// Rolls back at the deadline. The future is dropped with the runtime.
    pub async fn watch_trial(&self) {
        let mut reported = None;
        while let Ok(wait) = self.poll_trial(&mut reported).await {
            sleep(wait).await;
        }
    }

    /// Returns when to poll again. `reported`: why the last rollback has failed.
    async fn poll_trial(&self, reported: &mut Option<String>) -> Result<Duration, DaemonStopped> {
        let mut state = self.turn.lock().await;
        if state.is_unsaved {
            self.save_trial(&mut state).await?;
        }

        let by = state
            .overdue(Clock.now())
            .map(|it| By::daemon(&format!("not confirmed by {}", it.owner)));
        let Some(by) = by else {
            return Ok(if state.is_unsaved {
                RETRY_AFTER
            } else {
                POLL_EVERY
            });
        };

        let Err(why) = self.restore_previous(&mut state, by).await else {
            return Ok(POLL_EVERY);
        };

        // A reload that has succeeded since the last attempt has cleared the alert.
        let is_alerting = self
            .handle
            .query(|daemon, _| {
                daemon
                    .reported()
                    .refused_reloads()
                    .any(|it| it.zone.is_none())
            })
            .await?;
        if reported.replace(why.brief.clone()).as_ref() != Some(&why.brief) || !is_alerting {
            let explain = |why: String| {
                format!(
                    "an unconfirmed reload cannot be rolled back, and stays until that is fixed or \
                     `pointsman reload --confirm` is run: {why}"
                )
            };
            let why = ReloadRefused {
                message: explain(why.message),
                brief: explain(why.brief),
                ..why
            };
            self.handle.reloaded(None, Err(why), None).await?;
        }

        Ok(RETRY_AFTER)
    }
}
