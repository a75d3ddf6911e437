//! Decides whether applications may write at the old writer again, after a promotion that did not
//! happen.

use super::provider;
use super::request::{Case, Request};
use super::snapshot::{Reachable, ServerId, Snapshot, WriteRole};
use crate::compare_histories::{Surplus, compare_by_history, compare_by_promotion, surplus};

/// The servers whose applications this execution has shut out, and that no promotion has replaced.
pub fn shut_out(snapshot: &Snapshot, request: &Request<'_>) -> Vec<ServerId> {
    let case = Case { snapshot, request };
    let mut servers = Vec::new();

    for server @ (id, state) in snapshot.reachable() {
        let is_replaced = case
            .others(id)
            .any(|(_, other)| compare_by_promotion(other, state).is_gt());

        // An interrupted fence leaves a writer at which some roles cannot log in.
        let blocks_applications = state.role == WriteRole::Fenced || !state.shut_out.is_empty();

        if is_fenced_old_writer(case, server) && blocks_applications && !is_replaced {
            servers.push(id);
        }
    }

    servers
}

/// Whether a server is the writer that this execution has fenced. A promoted standby has the same
/// record, so the record must also name the server's region.
fn is_fenced_old_writer(case: Case<'_>, (id, state): Reachable<'_>) -> bool {
    let names_own_region = state
        .recorded_fence()
        .is_some_and(|fence| fence.region == case.region(id));
    case.has_fenced_writer(state) && names_own_region
}

/// The server that becomes the writer again. No other server may be the writer, or become the
/// writer through an earlier attempt. The caller must hold the locks of all servers, and must have
/// waited until a promotion that was requested earlier would be visible.
///
/// `closed`: the absent servers that are proven not to have been promoted.
///
/// # Errors
/// The reason why the fence must stay.
pub fn give_back(
    snapshot: &Snapshot,
    request: &Request<'_>,
    closed: &[ServerId],
) -> Result<ServerId, String> {
    let case = Case { snapshot, request };
    if let Some((id, _)) = snapshot.absent().find(|(id, _)| !closed.contains(id)) {
        let name = case.name(id);
        return Err(format!("{name} does not answer, and may be the primary"));
    }

    let old_writer = snapshot
        .reachable()
        .find(|server| is_fenced_old_writer(case, *server));
    let Some(old_writer @ (id, _)) = old_writer else {
        return Err("this execution has not fenced the current primary".to_owned());
    };
    if case.is_declared_replica(id) {
        return Err(format!("{} is being demoted", case.name(id)));
    }

    for other in case.others(id) {
        refuse_possible_successor(case, other, old_writer)?;
    }

    Ok(id)
}

/// Refuses if a server has taken over from the old writer, or may still do so.
fn refuse_possible_successor(
    case: Case<'_>,
    (id, state): Reachable<'_>,
    (old_writer_id, old_writer): Reachable<'_>,
) -> Result<(), String> {
    let name = case.name(id);
    let may_be_candidate = case.is_in_requested_region(id);

    let has_newer_history = compare_by_history(state, old_writer).is_gt();
    if state.is_writer() || has_newer_history || (may_be_candidate && state.is_primary()) {
        return Err(format!("{name} was promoted"));
    }

    // Patroni and providers promote a standby some time after they were asked to.
    if !state.is_primary() && (state.chosen || provider::may_be_promoted(case, id)) {
        return Err(format!("{name} was asked to become the primary"));
    }

    let has_own_commits = compare_by_promotion(state, old_writer).is_eq()
        && surplus(state, old_writer) != Surplus::None;
    if may_be_candidate && has_own_commits {
        let old_writer = case.name(old_writer_id);
        return Err(format!("{name} has commits that {old_writer} lacks"));
    }

    Ok(())
}

/// Whether the writer that this execution has shut down may start as a primary again. It stays
/// fenced. The caller must hold the candidate's lock, and must have waited as for [`give_back`].
///
/// # Errors
/// The reason why it must stay a standby.
pub fn may_resume(
    snapshot: &Snapshot,
    request: &Request<'_>,
    retired: ServerId,
    closed: &[ServerId],
) -> Result<(), String> {
    let case = Case { snapshot, request };
    if let Some((id, _)) = snapshot
        .absent()
        .find(|(id, _)| *id != retired && !closed.contains(id))
    {
        let name = case.name(id);
        return Err(format!("{name} does not answer, and may be the primary"));
    }

    for (id, state) in case.others(retired) {
        let is_promoted_candidate = case.is_in_requested_region(id) && state.is_primary();
        if state.is_writer() || is_promoted_candidate {
            return Err(format!("{} was promoted", case.name(id)));
        }
    }

    // A candidate is closed only while the record of the writer names the retired server.
    if closed
        .iter()
        .any(|id| case.op().candidate() == Some(&case.op().nodes[*id]))
    {
        return Ok(());
    }

    // The retired server cannot show its fence record, but the candidate has replayed it.
    let candidate = case.candidate().ok();
    let fence = candidate.and_then(|(_, state)| state.recorded_fence());
    let is_fence_current = fence.is_some_and(|fence| {
        case.is_from_this_execution(fence) && fence.region == case.region(retired)
    });
    if !is_fence_current {
        return Err("another execution has acted since the fence".to_owned());
    }

    Ok(())
}
