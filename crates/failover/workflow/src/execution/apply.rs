//! Applies durable records to an execution.

use pointsman_base::{Mono, Timestamp};

use super::{Ending, Execution, Hold};
use crate::record::{Expired, Intent, Record, Stamp, Then};
use crate::stage::{IllegalRecord, Stage};
use crate::subject::Subject;
use crate::view::Turn;
use crate::{Act, OnFailure, Token};

/// The conditions under which timeouts of an execution do not run.
#[derive(Clone, Copy)]
struct Suspensions {
    waits_for_operator: bool,
    is_on_hold: bool,
    awaits_provider: bool,
}

impl Suspensions {
    fn any_has_ended_since(self, earlier: Self) -> bool {
        (earlier.waits_for_operator && !self.waits_for_operator)
            || (earlier.is_on_hold && !self.is_on_hold)
            || (earlier.awaits_provider && !self.awaits_provider)
    }
}

impl Execution {
    /// Applies a durable record about this execution.
    pub fn apply_record(
        &mut self,
        stamp: Stamp,
        record: &Record,
        now: Mono,
    ) -> Result<(), IllegalRecord> {
        let suspensions_before = self.suspensions();
        self.change_state(stamp, record, now)?;
        Turn::note(&mut self.turns, record, stamp.at);

        // Timeouts are suspended while the execution waits for an operator or a provider. The
        // length of that wait is unknown after a restart, so the timeouts start again from zero.
        if self.suspensions().any_has_ended_since(suspensions_before) {
            self.restart_timeouts(now);
        }

        self.note_waiting_stages(stamp.at);
        self.forget_observations();
        self.request_evaluation();
        Ok(())
    }

    fn change_state(
        &mut self,
        stamp: Stamp,
        record: &Record,
        now: Mono,
    ) -> Result<(), IllegalRecord> {
        match record {
            Record::Intent(intent) => {
                self.check_intent(intent, stamp.token)?;
                let stage = self.stage_mut(&intent.of)?;
                stage.apply_intent(intent, stamp, now)?;
            }
            Record::Answer(answer) => {
                let stage = self.stage_mut(&answer.of)?;
                stage.apply_answer(answer, stamp.at, now)?;
                if matches!(answer.then, Then::Fail { .. }) {
                    self.apply_failure_policy(&answer.of);
                }
            }
            Record::Order(order) => self.apply_order(order, stamp.at, now)?,
            Record::Expired(Expired {
                of: Subject::Execution(_),
            }) => {
                if self.hold.is_some() || self.ending.is_some() {
                    let why = format!("the time of `{}` cannot be up", self.id);
                    return Err(IllegalRecord(why));
                }
                self.hold = Some(Hold::Timeout);
            }
            Record::Expired(expired) => {
                self.stage_mut(&expired.of)?.apply_timeout(stamp.at)?;
                self.apply_failure_policy(&expired.of);
            }
            Record::Owes(owes) => {
                let stage = self.stage_mut(&owes.of)?;
                stage
                    .unrecorded_obligations
                    .retain(|owed| !owed.is_met_by(&owes.owed));
            }
            Record::Started(_) | Record::Settled(_) => {
                return Err(IllegalRecord(format!("`{}` is under way", self.id)));
            }
        }

        Ok(())
    }

    /// Checks that an attempt respects the order of the stages. Every call passes this point, so no
    /// error elsewhere can start a stage too early.
    fn check_intent(&self, intent: &Intent, token: Token) -> Result<(), IllegalRecord> {
        let Subject::Stage { stage: name, .. } = &intent.of else {
            return Err(IllegalRecord(format!("intent {token} names no stage")));
        };
        let Some(stage) = self.stage(name) else {
            return Err(self.no_such_stage(name));
        };
        if intent.act == Act::Observe {
            return Ok(());
        }

        for &position in &stage.plan.needs {
            let predecessor = &self.stages[position];
            if !predecessor.is_settled() {
                let need = &predecessor.plan.name;
                let why = format!("`{name}` cannot begin before `{need}` is settled");
                return Err(IllegalRecord(why));
            }
        }

        if !self.is_in_active_part(stage) {
            let why = format!("`{name}` cannot begin: `{}` is not at it", self.id);
            return Err(IllegalRecord(why));
        }

        Ok(())
    }

    /// Begins to end the execution, if the `on_failure` of a stage that has just failed says so.
    fn apply_failure_policy(&mut self, subject: &Subject) {
        let Subject::Stage { stage: name, .. } = subject else {
            return;
        };
        let Some(position) = self.position(name) else {
            return;
        };
        if self.ending.is_some() {
            return;
        }

        let rolls_back = match self.stages[position].plan.policy.on_failure {
            OnFailure::Abort => false,
            OnFailure::Rollback => true,
            OnFailure::Continue | OnFailure::Pause => return,
        };

        // If a database may have a new writer, a rollback would send clients to a server that
        // accepts no writes. An operator must decide instead.
        if rolls_back && let Some(irreversible) = self.irreversible_stage() {
            let why = format!(
                "nothing is undone, because `{}` may have moved a primary",
                irreversible.plan.name
            );
            self.stages[position].pause_after_failure(&why);
            return;
        }

        self.ending = Some(Ending::Failed {
            stage: name.clone(),
            why: self.stages[position].description.clone(),
            rolls_back,
        });
    }

    /// The stage that a record is about.
    pub fn stage_mut(&mut self, subject: &Subject) -> Result<&mut Stage, IllegalRecord> {
        let Subject::Stage { stage: name, .. } = subject else {
            return Err(IllegalRecord(format!("{subject} is not a stage")));
        };

        match self.position(name) {
            Some(position) => Ok(&mut self.stages[position]),
            None => Err(self.no_such_stage(name)),
        }
    }

    fn no_such_stage(&self, name: &str) -> IllegalRecord {
        IllegalRecord(format!("`{}` has no stage `{name}`", self.id))
    }

    fn suspensions(&self) -> Suspensions {
        Suspensions {
            waits_for_operator: self.waits_for_operator(),
            is_on_hold: self.is_on_hold(),
            awaits_provider: self.awaits_provider(),
        }
    }

    /// Gives the execution and its stages their whole timeouts again.
    pub fn restart_timeouts(&mut self, now: Mono) {
        self.timeout_start = now;
        for stage in &mut self.stages {
            stage.restart_timeout(now);
        }
    }

    /// Tracks since when each stage has waited for an operator.
    fn note_waiting_stages(&mut self, at: Timestamp) {
        for stage in &mut self.stages {
            if stage.waits_for_operator() {
                stage.waits_since.get_or_insert(at);
            } else {
                stage.waits_since = None;
            }
        }
    }

    /// Discards what was concluded from observations of the previous state. The next call of
    /// [`Execution::observe`] computes it again.
    fn forget_observations(&mut self) {
        self.automatic_order = None;
        self.idle_since = None;
        self.stays_because = None;
        for stage in &mut self.stages {
            stage.obsolete_question = None;
        }
    }
}
