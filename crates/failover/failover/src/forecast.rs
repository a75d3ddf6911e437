//! What a waiting trigger remembers of its last decision, and how that decision changes its state.

use pointsman_base::{Mono, Timestamp};

use crate::{FailoverQuestion, MoveDecision, Stay, TriggerState, Wait};

/// The last decision for a trigger that has not started its workflow.
#[derive(Clone, Debug, Default)]
pub struct TriggerForecast {
    asks: bool,
    /// The hold-down has begun again, because the workflow has just moved things into the failing
    /// region.
    has_arrived: bool,
    awaited: Option<String>,
    cooldown_ends: Option<Timestamp>,
    /// The turn whose hold-down has begun again because the target recovered, and when.
    target_recovered: Option<(u64, Mono)>,
}

impl TriggerForecast {
    /// Whether the trigger is blocked only because an operator must decide.
    pub fn asks(&self) -> bool {
        self.asks
    }

    /// The workflow or the restart that the trigger waits for, as text.
    pub fn awaited(&self) -> Option<&str> {
        self.awaited.as_deref()
    }

    /// When the cooldown of the target region ends; `None` if the trigger does not wait for that.
    pub fn cooldown_ends(&self) -> Option<Timestamp> {
        self.cooldown_ends
    }

    /// When the target first recovered during the trigger's present turn. Later recoveries do not
    /// count, or a flapping target would delay the failover for ever.
    pub fn target_recovered(&self, state: &TriggerState) -> Option<Mono> {
        let (turn, at) = self.target_recovered?;
        (state.turn() == Some(turn)).then_some(at)
    }

    /// The trigger no longer waits.
    pub fn clear(&mut self) {
        *self = Self {
            target_recovered: self.target_recovered,
            ..Self::default()
        };
    }

    /// Applies a decision to the trigger's state, and returns whether a start should be tried once
    /// the trigger is due. `advice` completes a question.
    pub fn record(
        &mut self,
        state: &mut TriggerState,
        action: &MoveDecision<'_>,
        advice: impl FnOnce() -> String,
        now: Mono,
    ) -> bool {
        let had_asked = self.asks;
        let had_arrived = self.has_arrived;
        self.clear();

        match action {
            // A blocker is reported when the start fails, because it may end within the hold-down.
            MoveDecision::Move
            | MoveDecision::Ask(FailoverQuestion::Confirm { .. })
            | MoveDecision::Wait(Wait::HoldDown(_) | Wait::Uncertain | Wait::Blocked(_)) => {
                if had_asked || matches!(state, TriggerState::Left { .. }) {
                    state.hold(now);
                }
                return true;
            }
            MoveDecision::Stay(Stay::NothingToMove { source }) => state.leave(source),
            MoveDecision::Stay(Stay::AlreadyRan) => {
                if let Some(turn) = state.turn() {
                    state.ran(turn);
                }
            }
            MoveDecision::Wait(why @ (Wait::Behind(_) | Wait::WriterRecovers(_))) => {
                state.hold(now);
                self.awaited = Some(why.to_string());
            }
            MoveDecision::Wait(Wait::Arrived) => {
                self.has_arrived = true;
                if !had_arrived {
                    state.hold_from(now);
                }
            }
            MoveDecision::Wait(Wait::TargetRecovered(at)) => {
                self.target_recovered = state.turn().map(|turn| (turn, *at));
                state.hold_from(*at);
            }
            MoveDecision::Wait(Wait::Cooldown(until)) => {
                state.hold(now);
                self.cooldown_ends = Some(*until);
            }
            MoveDecision::Ask(question) => {
                self.asks = true;
                state.hold(now);
                state.block(format!("{question}{}", advice()));
            }
        }

        false
    }
}
