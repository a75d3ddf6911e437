//! What this site remembers of one group of voters from round to round.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Mono, Now, RegionId};
use pointsman_cluster::{Judgement, Linearizable, LinearizableResult, Memory, Round, Standing};
use pointsman_config::{Group, Lag};

/// The message if the members of a group respond, but the quorum probe gives no result.
const NO_PROOF: &str = "its members respond, but the quorum probe is inconclusive";

/// The state of a group of voters.
#[derive(Debug, Default, Clone)]
pub struct GroupState {
    pub(crate) memory: Memory,
    /// The endpoints with which the group was seen to work are stored, or queued for the store.
    endpoints_are_stored: bool,
    /// The newest judgement, and when it was made.
    pub judgement: Option<(Judgement, Now)>,
    /// The round behind that judgement, with each member's response.
    pub round: Option<Round>,
    /// Since when the group cannot be measured; `None` if it can.
    pub unknown_since: Option<Mono>,
    /// The newest result of the quorum probe; `None` if the system has no such probe.
    pub proof: Option<Linearizable>,
    /// Since when the quorum probe has been inconclusive although the group has its quorum.
    unproven_since: Option<Mono>,
    /// Since when most members are silent or refuse connections, while others answer.
    pub(crate) outnumbered_since: Option<Mono>,
    /// Since when a database with `restarted_writer: reopen` has had a writer that may be
    /// restarting.
    pub(crate) restarting_since: Option<Mono>,
    /// How far each region's replica is behind, if the system reports it.
    pub lags: BTreeMap<RegionId, Lag>,
}

impl GroupState {
    /// Starts from the endpoints under which an earlier process has seen the group work. If they
    /// have changed, the new ones may be mistyped, so the group starts without history.
    pub(crate) fn restored(group: &Group, working_endpoints: Option<Vec<String>>) -> Self {
        let has_worked = working_endpoints.is_some_and(|stored| stored == endpoints(group));
        if !has_worked {
            return Self::default();
        }

        Self {
            memory: Memory::well(),
            endpoints_are_stored: true,
            ..Self::default()
        }
    }

    /// Whether this or an earlier process has seen the group work under its present endpoints.
    pub fn has_worked(&self) -> bool {
        self.memory.was_seen_working()
    }

    /// Whether the group is a database whose writer could not commit, and has not been seen to
    /// commit since.
    pub fn has_stuck_writer(&self) -> bool {
        self.memory.has_stuck_writer()
    }

    /// Whether the group is a database whose writer is in a crash loop.
    pub fn has_crashing_writer(&self) -> bool {
        self.memory.has_crashing_writer()
    }

    /// Since when the last writer of a database has been silent, or has not accepted writes.
    pub fn writer_absent_since(&self) -> Option<Mono> {
        self.memory.writer_absent_since()
    }

    /// The endpoints under which the group was seen to work, if the store does not have them yet.
    /// The caller must store them.
    pub fn take_working_endpoints(&mut self, group: &Group) -> Option<Vec<String>> {
        if !self.has_worked() || self.endpoints_are_stored {
            return None;
        }

        self.endpoints_are_stored = true;
        Some(endpoints(group))
    }

    /// The standing in the newest judgement; `None` before the first round.
    pub(crate) fn standing(&self) -> Option<Standing> {
        self.judgement
            .as_ref()
            .map(|(judgement, _)| judgement.verdict)
    }

    /// How many more voters the group could lose, as of the newest judgement; zero before the first
    /// round.
    pub(crate) fn margin(&self) -> i64 {
        self.judgement
            .as_ref()
            .map_or(0, |(judgement, _)| judgement.evidence.margin)
    }

    /// Records the newest quorum probe.
    ///
    /// Members are probed in rotation, and not all of them can prove a quorum. An inconclusive
    /// result therefore replaces a conclusive one only when that is older than a whole `rotation`.
    pub(crate) fn record_quorum_probe(
        &mut self,
        newest: Option<&Linearizable>,
        rotation: Duration,
        now: Mono,
    ) {
        if newest.is_some_and(is_inconclusive)
            && let Some(earlier) = &self.proof
            && !is_inconclusive(earlier)
            && now.since(earlier.at) <= rotation
        {
            return;
        }

        self.proof = newest.cloned();
    }

    /// Updates since when the group, or its quorum probe, could not be measured. `standing` is the
    /// result of the round that has just ended.
    pub(crate) fn track_unmeasured(&mut self, standing: Standing, now: Mono) {
        // While the group is lost, its members are expected to refuse the quorum probe.
        if standing <= Standing::Degraded
            && let Some(proof) = &self.proof
            && is_inconclusive(proof)
        {
            self.unproven_since.get_or_insert(proof.at);
        } else {
            self.unproven_since = None;
        }

        if standing.is_measured() {
            self.unknown_since = None;
        } else {
            self.unknown_since.get_or_insert(now);
        }
    }

    /// How long the quorum probe has been inconclusive although the group has its quorum, and why.
    pub(crate) fn quorum_unproven_for(&self, now: Mono) -> Option<(Duration, String)> {
        let since = self.unproven_since?;
        let LinearizableResult::Unmeasured(why) = &self.proof.as_ref()?.result else {
            return None;
        };

        Some((now.since(since), format!("{NO_PROOF}: {why}")))
    }

    /// A copy of the state under another configuration, in which regions may have other ids.
    /// `new_id` gives `None` for a region that was removed.
    pub(crate) fn renumbered(&self, new_id: impl Fn(RegionId) -> Option<RegionId>) -> Self {
        let mut state = self.clone();
        if let Some((judgement, _)) = &mut state.judgement {
            renumber_keys(&mut judgement.regions, &new_id);
        }
        renumber_keys(&mut state.lags, &new_id);
        state.memory = self.memory.renumbered(new_id);

        state
    }
}

fn renumber_keys<T>(
    map: &mut BTreeMap<RegionId, T>,
    new_id: impl Fn(RegionId) -> Option<RegionId>,
) {
    *map = std::mem::take(map)
        .into_iter()
        .filter_map(|(region, value)| Some((new_id(region)?, value)))
        .collect();
}

fn is_inconclusive(probe: &Linearizable) -> bool {
    matches!(probe.result, LinearizableResult::Unmeasured(_))
}

/// The endpoints of a group's members, in the form in which they are stored.
pub(crate) fn endpoints(group: &Group) -> Vec<String> {
    group
        .members
        .iter()
        .map(|member| member.endpoint.to_string())
        .collect()
}
