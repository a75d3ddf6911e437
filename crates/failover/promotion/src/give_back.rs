//! Decides whether applications may write at the old writer again, after a promotion that did not
//! happen.

use super::provider;
use super::request::{Case, Request};
use super::snapshot::{Reachable, ServerId, Snapshot, WriteRole};
use crate::compare_histories::{Surplus, compare_by_history, compare_by_promotion, surplus};

/// The servers whose applications this execution has shut out, and that no promotion has replaced.
pub fn shut_out(snapshot: &Snapshot, request: &Request<'_>) -> Vec<ServerId> {
    let case = Case { snapshot, request };
    let fenced = snapshot.reachable().filter(|(id, state)| {
        let is_own = state
            .record
            .as_ref()
            .is_some_and(|fence| fence.region == case.region(*id));
        let is_replaced = case
            .others(*id)
            .any(|(_, other)| compare_by_promotion(other, state).is_gt());
        case.has_fenced_writer(state)
            && is_own
            && !is_replaced
            && (state.role == WriteRole::Fenced || !state.shut_out.is_empty())
    });
    fenced.map(|(id, _)| id).collect()
}

/// The server that becomes the writer again. No other server may be the writer, or become the
/// writer through an earlier attempt. The caller must hold the locks of all servers, and must have
/// waited until a promotion that was requested earlier would be visible.
///
/// # Errors
/// The reason why the fence must stay.
pub fn give_back(snapshot: &Snapshot, request: &Request<'_>) -> Result<ServerId, String> {
    let case = Case { snapshot, request };
    if let Some((id, _)) = snapshot.absent().next() {
        return Err(format!(
            "{} does not answer, and may be the writer",
            case.name(id)
        ));
    }

    let fenced = snapshot
        .reachable()
        .filter(|(_, state)| case.has_fenced_writer(state));
    let mut fenced = fenced.filter(|(id, state)| {
        state
            .record
            .as_ref()
            .is_some_and(|fence| fence.region == case.region(*id))
    });
    let (id, writer) = fenced
        .next()
        .ok_or("this execution has not fenced the current writer")?;
    if case.declaration(id).is_some_and(|own| !own.is_primary()) {
        return Err(format!("{} is being demoted", case.name(id)));
    }

    for (other, state) in case.others(id) {
        let name = case.name(other);
        if state.role == WriteRole::Writer
            || compare_by_history(state, writer).is_gt()
            || (case.is_in_requested_region(other) && state.is_primary())
        {
            return Err(format!("{name} was promoted"));
        }

        if (state.chosen || provider::may_be_promoted(case, other)) && !state.is_primary() {
            return Err(format!("{name} was asked to become the writer"));
        }

        let is_beyond =
            compare_by_promotion(state, writer).is_eq() && surplus(state, writer) != Surplus::None;
        if is_beyond && case.is_in_requested_region(other) {
            return Err(format!("{name} has commits that {} lacks", case.name(id)));
        }
    }

    Ok(id)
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
) -> Result<(), String> {
    let case = Case { snapshot, request };
    if let Some((id, _)) = snapshot.absent().find(|(id, _)| *id != retired) {
        return Err(format!(
            "{} does not answer, and may be the writer",
            case.name(id)
        ));
    }

    let may_lead = |(id, state): &Reachable<'_>| {
        state.role == WriteRole::Writer || (case.is_in_requested_region(*id) && state.is_primary())
    };
    if let Some((id, _)) = case.others(retired).find(may_lead) {
        return Err(format!("{} was promoted", case.name(id)));
    }

    let fence = case
        .candidate()
        .ok()
        .and_then(|(_, state)| state.record.as_ref());
    if fence.is_some_and(|fence| {
        fence.is_fence()
            && case.is_from_this_execution(fence)
            && fence.region == case.region(retired)
    }) {
        Ok(())
    } else {
        Err("another execution has acted since the fence".to_owned())
    }
}
