//! The standing of each region of a group under Sentinels.

use pointsman_base::RegionId;

use super::master::{NamedMaster, Server, is_sentinel};
use crate::absent::{Absent, standing_without_reports};
use crate::case::Case;
use crate::past::{CatchUp, Past};
use crate::standing::RegionStandings;
use crate::{Facts, Judgement, NodeView, Standing};

/// Judges each region. `agreed` is the master that a majority of the Sentinels names, and `group`
/// is the judgement of the group.
pub(super) fn judge(
    case: &Case<'_>,
    past: &mut Past,
    agreed: Option<&NamedMaster<'_>>,
    group: &Judgement,
) -> RegionStandings {
    let mut regions = RegionStandings::new();
    for (region, local) in case.group.by_region() {
        if let Some(master) = agreed
            && group.verdict.is_measured()
        {
            let standing = standing_with_master(case, past, region, &local, master, group);
            regions.insert(region, standing);
            continue;
        }

        // Without a master to compare with, a region shares the group's standing. The exception is
        // a region of which nothing is known, because no member answers and not all refuse.
        let absent = Absent::count(case.views_of(&local));
        let has_answer = case.views_of(&local).any(NodeView::is_answered);
        if !has_answer && absent.refused < local.len() && group.verdict != Standing::Unreachable {
            let reason = format!("its members: {}", absent.describe());
            regions.insert(region, (Standing::Unknown, reason));
        }
    }

    regions
}

/// The standing of one region, while a majority of the Sentinels names `master`.
fn standing_with_master(
    case: &Case<'_>,
    past: &mut Past,
    region: RegionId,
    local: &[usize],
    master: &NamedMaster<'_>,
    group: &Judgement,
) -> (Standing, String) {
    // Everything that a stale master accepts will be lost, so this does not wait for
    // `time_to_truth`.
    let servers = || case.answers_of(local, Facts::as_redis);
    if let Some(stale) = servers().find(|server| is_stale_master(case, server, master)) {
        past.mark_cut_off(region, case.now);
        let reason = format!(
            "{} still takes writes as a master, but the master is {}",
            case.endpoint(stale.position),
            master.address
        );
        return (Standing::SplitBrain, reason);
    }

    let has_answering_sentinel = case.answers_of(local, Facts::as_sentinel).next().is_some();
    let has_supporter = local
        .iter()
        .any(|position| master.supporters.contains(position));
    if has_answering_sentinel && !has_supporter {
        let sentinels: Vec<usize> = local
            .iter()
            .copied()
            .filter(|position| is_sentinel(case.endpoint(*position)))
            .collect();
        let description = "its Sentinels are cut off from the majority";
        return past.standing_out_of_group(case, region, &sentinels, description);
    }

    if !case.views_of(local).any(NodeView::is_answered) {
        return standing_without_reports(case, local);
    }

    // A region that was cut off has recovered once its replicas follow the master again.
    if past.cut_off.remove(&region).is_some() {
        past.rejoining.insert(region, CatchUp::Undetermined);
    }
    if past.rejoining.contains_key(&region)
        && let Some(replica) = servers().find(|server| !server.facts.master && !server.facts.linked)
    {
        let endpoint = case.endpoint(replica.position);
        let reason = format!("back; {endpoint} does not follow the master yet");
        return (Standing::Recovering, reason);
    }

    past.rejoining.remove(&region);
    group.group_standing()
}

/// Whether a server takes writes as a master although the Sentinels name another `master`.
fn is_stale_master(case: &Case<'_>, server: &Server<'_>, master: &NamedMaster<'_>) -> bool {
    let is_named =
        server.facts.run_id == master.run_id || master.position(case) == Some(server.position);
    server.facts.master && !server.facts.refuses_writes && !is_named
}
