//! The input of a judgement: a group, one round of answers, and the time.

use std::cell::Cell;
use std::time::Duration;

use pointsman_base::{Mono, RegionId, rounded_span};
use pointsman_config::{Cluster, Endpoint, Group};

use super::view::Answer;
use super::{Facts, LinearizableResult, NodeView, Round, Standing};

/// One group, and the answers of one round. Members are identified by their position in the group.
#[derive(Clone, Copy)]
pub(super) struct Case<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) group: &'a Group,
    pub(super) round: &'a Round,
    /// When the members gave their answers.
    pub(super) now: Mono,
    /// The earliest time at which the verdict would change without new facts. The judges set it
    /// through [`Self::recheck_at`].
    pub(super) decides_at: &'a Cell<Option<Mono>>,
}

impl<'a> Case<'a> {
    /// The answers with one kind of facts, such as [`Facts::as_raft`], ordered by position.
    pub(super) fn answers<T>(&self, select: fn(&Facts) -> Option<&T>) -> Vec<Answer<'a, T>> {
        self.round.answers(select).collect()
    }

    /// The answers of `members` with one kind of facts.
    pub(super) fn answers_of<T: 'a>(
        &self,
        members: &[usize],
        select: fn(&Facts) -> Option<&T>,
    ) -> impl Iterator<Item = Answer<'a, T>> + Clone {
        members.iter().filter_map(move |&position| {
            let facts = select(self.view(position).facts()?)?;
            Some(Answer { position, facts })
        })
    }

    pub(super) fn view(&self, position: usize) -> &'a NodeView {
        &self.round.views[position]
    }

    pub(super) fn views_of(&self, members: &[usize]) -> impl Iterator<Item = &'a NodeView> {
        members.iter().map(|position| self.view(*position))
    }

    pub(super) fn endpoint(&self, position: usize) -> &'a Endpoint {
        &self.group.members[position].endpoint
    }

    /// The endpoints of these members, joined by "and".
    pub(super) fn list_endpoints(&self, members: impl IntoIterator<Item = usize>) -> String {
        let endpoints: Vec<String> = members
            .into_iter()
            .map(|position| self.endpoint(position).to_string())
            .collect();
        endpoints.join(" and ")
    }

    pub(super) fn region_of(&self, position: usize) -> RegionId {
        self.group.members[position].region
    }

    /// Whether the group is configured across regions, so that each region has its own standing.
    pub(super) fn spans_regions(&self) -> bool {
        self.group.inside.is_none()
    }

    /// When the round ended. The round has the newest result of the quorum probe at that time.
    pub(super) fn round_end(&self) -> Mono {
        self.now + self.round.waited
    }

    /// The member through which the newest quorum probe has passed; `None` if the probe did not
    /// pass, or is more than `intervals` probe intervals old.
    pub(super) fn probe_passed_through(&self, intervals: u32) -> Option<usize> {
        let probe = self.round.linearizable.as_ref()?;
        let is_recent =
            self.round_end().since(probe.at) <= self.cluster.schedule.interval * intervals;
        (is_recent && probe.result == LinearizableResult::Passed).then_some(probe.member)
    }

    /// Whether a state that began at `since` has outlasted `time_to_truth`, so that an election
    /// cannot explain it. If it has not, a recheck is requested for the time when it will have.
    pub(super) fn has_lasted(&self, since: Mono) -> bool {
        let has_lasted = self.now.since(since) > self.cluster.time_to_truth;
        if !has_lasted {
            self.recheck_at(since + self.cluster.time_to_truth);
        }

        has_lasted
    }

    /// Records that the same facts would be judged differently from `moment` on.
    pub(super) fn recheck_at(&self, moment: Mono) {
        let earliest = self
            .decides_at
            .get()
            .map_or(moment, |known| known.min(moment));
        self.decides_at.set(Some(earliest));
    }

    /// The standing for a problem that has lasted for `lasting`. It is `electing` until
    /// `time_to_truth` has passed, and `afterwards` from then on.
    pub(super) fn electing_then(
        &self,
        lasting: Duration,
        description: String,
        afterwards: Standing,
    ) -> (Standing, String) {
        if lasting > self.cluster.time_to_truth {
            return (afterwards, description);
        }

        self.recheck_at(self.now + (self.cluster.time_to_truth - lasting));
        (
            Standing::Electing,
            format!("{description}, for {}", rounded_span(lasting)),
        )
    }
}
