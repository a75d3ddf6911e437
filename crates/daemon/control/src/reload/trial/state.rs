//! The state of a trial, and how a reload changes it.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, listed, rounded_span};
use pointsman_decide::Setup;
use pointsman_diff::{Diff, irreversible};
use pointsman_io::Clock;
use pointsman_sys::Trial;

use super::TRIAL_MAX;
use crate::reload::ReloadRequest;

/// The last trial, unless it was confirmed or the files were applied since.
#[derive(Clone, Debug, Default)]
pub(crate) struct TrialState {
    pub(super) record: Option<Trial>,
    /// The deadline by the monotonic clock, so that setting the clock back does not prolong the
    /// trial.
    deadline: Option<Mono>,
    /// What to roll back to, if this process has served it. It is used even if the state directory
    /// is lost.
    pub(super) previous: Option<Arc<Setup>>,
    /// Whether `record` has yet to be written to the state directory.
    pub(super) is_unsaved: bool,
}

impl TrialState {
    pub(super) fn new(record: Option<Trial>, previous: Option<Arc<Setup>>, now: Now) -> Self {
        let deadline = record
            .as_ref()
            .map(|trial| now.mono + time_left(trial, now).min(TRIAL_MAX));
        Self {
            record,
            deadline,
            previous,
            is_unsaved: false,
        }
    }

    /// The state after a rollback that is served, and not yet saved.
    pub(super) fn rolled_back(trial: Trial) -> Self {
        Self {
            record: Some(trial),
            is_unsaved: true,
            ..Self::default()
        }
    }

    /// The trial that waits for confirmation, or why there is none.
    pub(super) fn pending(&self) -> Result<&Trial, String> {
        match &self.record {
            Some(trial) if trial.rolled_back.is_none() => Ok(trial),
            Some(trial) => Err(describe_rollback(trial)),
            None => Err("no reload is waiting for confirmation".to_owned()),
        }
    }

    /// The pending trial, if its deadline has passed by either clock.
    pub(super) fn overdue(&self, now: Now) -> Option<&Trial> {
        let trial = self.pending().ok()?;
        let is_overdue =
            now.wall >= trial.until || self.deadline.is_some_and(|deadline| now.mono >= deadline);
        is_overdue.then_some(trial)
    }

    /// The state after a reload from `old` to `new`; `None` if the state stays as it is.
    ///
    /// Every reload during a trial becomes part of that trial, so that a SIGHUP from a script
    /// cannot confirm a change by accident.
    ///
    /// # Errors
    /// The reload would be on trial, but could not be rolled back.
    pub(crate) fn after_reload(
        &self,
        request: &ReloadRequest,
        old: &Arc<Setup>,
        new: &Arc<Setup>,
        changes: &Diff,
        now: Now,
    ) -> Result<Option<Self>, String> {
        let zone = request.zone_in(&old.config)?;
        if let Some(zone) = zone
            && zone.follow
        {
            if request.confirm_within.is_some() {
                return Err(format!(
                    "{} has `follow: true`, so its file cannot be rolled back",
                    zone.name
                ));
            }
            return Ok(None);
        }

        let next = match request.confirm_within {
            // Confirming the zone would also end the rollback. A restart would then apply the other
            // files, which were rolled back.
            Some(_) if zone.is_some() && self.is_rolled_back() => {
                return Err(
                    "after a rollback, reload all files before you try a single zone".to_owned(),
                );
            }
            Some(span) => {
                let trial = Trial {
                    owner: request.by.who.clone(),
                    until: now.after(span).wall,
                    rolled_back: None,
                };

                // A trial that is extended still rolls back to the last confirmed setup.
                let previous = if self.is_pending() {
                    self.previous.clone()
                } else {
                    Some(Arc::clone(old))
                };
                Self::new(Some(trial), previous, now)
            }
            None if self.is_pending() => self.clone(),
            // Only a reload of all files ends a rollback.
            None if zone.is_some() => return Ok(None),
            None => return Ok(Some(Self::default())),
        };

        self.ensure_reversible(old, new, changes)?;
        Ok(Some(next))
    }

    /// Refuses a change that a rollback could not undo.
    fn ensure_reversible(&self, old: &Setup, new: &Setup, changes: &Diff) -> Result<(), String> {
        let changed_zones: Vec<_> = changes
            .records
            .iter()
            .map(|change| change.zone.clone())
            .collect();
        let reasons = irreversible(old, new, &changed_zones);
        if reasons.is_empty() {
            return Ok(());
        }

        let fix = if self.is_pending() {
            "first run `pointsman reload --confirm` or `pointsman reload --roll-back`"
        } else {
            "apply that part first, without --confirm-within"
        };
        Err(format!(
            "this change cannot be tried: {}; {fix}",
            listed(&reasons)
        ))
    }

    pub(crate) fn is_pending(&self) -> bool {
        self.pending().is_ok()
    }

    /// Whether the files were rolled back, and no operator has reloaded them since.
    pub(crate) fn is_rolled_back(&self) -> bool {
        self.record.is_some() && !self.is_pending()
    }

    /// Explains a pending trial to the operator: what is not rolled back, and how to confirm.
    pub(crate) fn instructions(&self, served: &Setup) -> Vec<String> {
        let Ok(trial) = self.pending() else {
            return Vec::new();
        };

        let mut lines = Vec::new();
        let followed = followed_files(served);
        if !followed.is_empty() {
            lines.push(format!(
                "these files are loaded automatically and are not rolled back: {}",
                listed(&followed)
            ));
        }
        if served.config.follow {
            lines.push(
                "changes that `follow: true` has applied before the trial began are not rolled \
                 back; changes until the deadline are"
                    .to_owned(),
            );
        }

        let left = rounded_span(time_left(trial, Clock.now()));
        lines.push(format!(
            "the change is rolled back in {left} unless you run `pointsman reload --confirm`"
        ));
        lines
    }
}

/// The zone files and geo databases that are loaded whenever they change.
fn followed_files(setup: &Setup) -> Vec<String> {
    let zones = setup.config.zones.iter().filter(|zone| zone.follow);
    let zone_files = zones.filter_map(|zone| zone.file());
    let geo_files = setup.config.geo.files().map(|file| &file.path);
    zone_files
        .chain(geo_files)
        .map(|path| path.display().to_string())
        .collect()
}

fn time_left(trial: &Trial, now: Now) -> Duration {
    Duration::try_from(trial.until.duration_since(now.wall)).unwrap_or_default()
}

pub(super) fn describe_rollback(trial: &Trial) -> String {
    format!(
        "the reload by {} was rolled back; correct the files and run `pointsman reload`",
        trial.owner
    )
}
