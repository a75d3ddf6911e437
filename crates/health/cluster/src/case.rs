//! The input of a judgement: a group, one round of answers, and the time.

use std::cell::Cell;
use std::time::Duration;

use pointsman_base::{Mono, rounded_span};
use pointsman_config::{Cluster, Endpoint, Group};

use super::{Facts, Linearizable, NodeView, Round, Standing};

/// One group, and the answers of one round.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) group: &'a Group,
    pub(super) round: &'a Round,
    /// When the members gave their answers.
    pub(super) now: Mono,
    /// Earliest time at which the verdict would change without new facts; set while judging.
    pub(super) decides_at: &'a Cell<Option<Mono>>,
}

impl<'a> Case<'a> {
    /// Members that answered with facts of one family, by position.
    pub(super) fn answers<T>(&self, of: impl Fn(&'a Facts) -> Option<T>) -> Vec<(usize, T)> {
        let views = self.round.views.iter().enumerate();
        let answers = views.filter_map(|(position, view)| match view {
            NodeView::Answered(facts) => Some((position, of(facts)?)),
            _ => None,
        });
        answers.collect()
    }

    /// The views of these members.
    pub(super) fn views_of(&self, members: &[usize]) -> impl Iterator<Item = &'a NodeView> {
        members.iter().map(|position| &self.round.views[*position])
    }

    /// The endpoint of a member.
    pub(super) fn place(&self, position: usize) -> &'a Endpoint {
        &self.group.members[position].endpoint
    }

    /// When the round ended, and took the newest result of the probe that needs a quorum.
    pub(super) fn ended(&self) -> Mono {
        self.now + self.round.waited
    }

    /// The newest result of the probe that needs a quorum, if it is at most `rounds` intervals old.
    pub(super) fn proof(&self, rounds: u32) -> Option<&'a Linearizable> {
        let within = self.cluster.schedule.interval * rounds;
        self.round
            .linearizable
            .as_ref()
            .filter(|proof| self.ended().since(proof.at) <= within)
    }

    /// Whether a state that began at `since` has outlasted the time to truth, so that it is no
    /// election.
    pub(super) fn has_lasted(&self, since: Mono) -> bool {
        let lasted = self.now.since(since) > self.cluster.time_to_truth;
        if !lasted {
            self.waits_for(since + self.cluster.time_to_truth);
        }
        lasted
    }

    /// Records that the same facts would be judged differently from this moment on.
    pub(super) fn waits_for(&self, moment: Mono) {
        let soonest = self
            .decides_at
            .get()
            .map_or(moment, |known| known.min(moment));
        self.decides_at.set(Some(soonest));
    }

    /// Standing of a state that has lasted for `lasting`: `electing` within the time to truth,
    /// `then` afterwards.
    pub(super) fn in_time(
        &self,
        lasting: Duration,
        description: String,
        then: Standing,
    ) -> (Standing, String) {
        if lasting <= self.cluster.time_to_truth {
            self.waits_for(self.now + (self.cluster.time_to_truth - lasting));
            (
                Standing::Electing,
                format!("{description}, for {}", rounded_span(lasting)),
            )
        } else {
            (then, description)
        }
    }
}
