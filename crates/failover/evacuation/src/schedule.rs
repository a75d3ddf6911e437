//! Decides which steps start next.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use crate::{Evacuation, EvacuationStep, StepState};

impl EvacuationStep {
    /// Puts the steps with the longest chains of dependants first, which also puts each after its
    /// dependencies. The dependencies must have no cycle.
    pub fn sorted(steps: Vec<Self>) -> Vec<Self> {
        let mut heights = vec![0_usize; steps.len()];
        let mut ahead = Vec::from_iter(0..steps.len());
        while let Some(at) = ahead.pop() {
            for &before in &steps[at].after {
                if heights[before] <= heights[at] {
                    heights[before] = heights[at] + 1;
                    ahead.push(before);
                }
            }
        }

        let mut sorted = Vec::from_iter(steps.into_iter().enumerate());
        sorted.sort_by_key(|(at, _)| Reverse(heights[*at]));
        let positions =
            BTreeMap::from_iter(sorted.iter().enumerate().map(|(new, (old, _))| (*old, new)));
        let renumbered = |(_, step): (usize, Self)| Self {
            after: step.after.iter().map(|old| positions[old]).collect(),
            ..step
        };
        sorted.into_iter().map(renumbered).collect()
    }
}

impl StepState {
    /// Whether the evacuation may still start the step.
    pub fn is_unstarted(&self) -> bool {
        matches!(self, Self::Pending | Self::Stranded | Self::Refused(_))
    }

    /// Whether nothing more will happen to the step.
    pub fn is_final(&self) -> bool {
        matches!(self, Self::Moved | Self::Failed(_) | Self::Held(_))
    }

    fn is_open(&self) -> bool {
        matches!(self, Self::Running | Self::Waiting(_) | Self::Refused(_))
    }
}

impl Evacuation {
    /// The state of each step. `observe` says what the journal shows; this adds the steps that
    /// failures hold.
    pub fn states(&self, observe: impl Fn(usize, &EvacuationStep) -> StepState) -> Vec<StepState> {
        if let Some(end) = &self.end {
            return (0..self.steps.len())
                .map(|at| end.unfinished.get(&at).cloned().unwrap_or(StepState::Moved))
                .collect();
        }

        let mut states = Vec::from_iter(
            self.steps
                .iter()
                .enumerate()
                .map(|(at, step)| observe(at, step)),
        );
        let mut broken_groups: BTreeMap<&String, String> = BTreeMap::new();
        loop {
            let known = broken_groups.len();
            for (at, step) in self.steps.iter().enumerate() {
                let of_group = || {
                    if states[at] != StepState::Pending {
                        return None;
                    }
                    broken_groups.get(step.group.as_ref()?).cloned()
                };
                let culprit = step
                    .after
                    .iter()
                    .find_map(|it| self.culprit(&states, *it))
                    .or_else(of_group);
                if let Some(culprit) = culprit
                    && states[at].is_unstarted()
                {
                    states[at] = StepState::Held(culprit);
                }

                if let Some((group, culprit)) = step.group.as_ref().zip(self.culprit(&states, at)) {
                    broken_groups.entry(group).or_insert(culprit);
                }
            }

            if broken_groups.len() == known {
                return states;
            }
        }
    }

    fn culprit(&self, states: &[StepState], at: usize) -> Option<String> {
        match &states[at] {
            StepState::Failed(_) => Some(self.steps[at].name.clone()),
            StepState::Held(culprit) => Some(culprit.clone()),
            _ => None,
        }
    }

    /// The steps to start now. One that waits for an operator leaves its place to another.
    pub fn next(&self, states: &[StepState]) -> Vec<usize> {
        if self.is_paused || self.end.is_some() {
            return Vec::new();
        }

        let has_moved = |at: &usize| states[*at] == StepState::Moved;
        let ready = |state: StepState| {
            (0..states.len()).filter(move |at| {
                states[*at] == state && self.steps[*at].after.iter().all(has_moved)
            })
        };

        // A group's services cannot write from its promotion until their turn, so it waits for the
        // dependencies of all.
        let not_due = self.steps.iter().zip(states).filter(|(step, state)| {
            state.is_open()
                || step
                    .after
                    .iter()
                    .any(|it| !has_moved(it) && self.steps[*it].group != step.group)
        });
        let mut not_due = BTreeSet::from_iter(not_due.filter_map(|(step, _)| step.group.as_ref()));

        // For the same reason, no further database moves while services wait for a place.
        let due = ready(StepState::Pending).filter(|at| {
            self.steps[*at]
                .group
                .as_ref()
                .is_none_or(|it| not_due.insert(it))
        });
        let running = states
            .iter()
            .filter(|it| **it == StepState::Running)
            .count();
        let next = Vec::from_iter(
            ready(StepState::Stranded)
                .chain(due)
                .take((self.parallel as usize).saturating_sub(running)),
        );
        if next.is_empty() && !states.iter().any(StepState::is_open) {
            // Groups wait for each other, although no single steps do.
            ready(StepState::Pending).take(1).collect()
        } else {
            next
        }
    }
}
