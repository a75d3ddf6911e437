//! Finds the problems of a database whose writer works: standbys with other data, lowered
//! durability, and replication slots that a move has left behind.

use pointsman_database::{DatabaseModel, Topology};

use super::Problem;

/// The standbys that a recorded rewind separates from the writer. `is_reported`: the last round
/// had this problem too.
pub(super) fn diverged_standbys(
    topology: Topology<'_>,
    model: &DatabaseModel,
    writer: usize,
    is_reported: bool,
) -> Option<Problem> {
    let mut diverged = Vec::new();
    for server in topology.servers() {
        let counts = match topology.facts(server) {
            Some(facts) => facts.standby,
            // A diverged standby that stops answering has not been repaired.
            None => is_reported,
        };
        if counts && topology.are_on_different_branches(model.branches(), server, writer) {
            diverged.push(server);
        }
    }

    (!diverged.is_empty()).then_some(Problem::DivergedStandbys(diverged))
}

/// A MySQL writer that lacks the semi-synchronous replication that it is meant to have.
pub(super) fn asynchronous_writer(
    topology: Topology<'_>,
    model: &DatabaseModel,
    writer: usize,
) -> Option<Problem> {
    let actual = topology.facts(writer)?.semi_sync.as_ref()?;
    if actual.is_active() {
        return None;
    }

    let wanted = model.semi_sync()?;
    Some(Problem::Asynchronous(writer, actual.as_writer(wanted)))
}

/// The replication slots on standbys that have no consumer.
pub(super) fn idle_slots(topology: Topology<'_>) -> Option<Problem> {
    // A manager keeps slots on its standbys, and advances them.
    if topology.op.is_managed() {
        return None;
    }

    let mut idle = Vec::new();
    for server in topology.servers() {
        if let Some(facts) = topology.facts(server)
            && facts.standby
            && !facts.idle_slots.is_empty()
        {
            idle.push((server, facts.idle_slots.clone()));
        }
    }

    (!idle.is_empty()).then_some(Problem::IdleSlots(idle))
}
