//! The standing of a group in which no majority of the Sentinels names one master.

use super::master::{NamedMaster, Server, is_sentinel};
use super::reports::Reports;
use crate::Standing;
use crate::absent::{Absent, standing_without_answers};
use crate::case::Case;
use crate::past::Past;

/// The standing of a group in which only `agreeing` Sentinels, less than a majority, name the same
/// master.
pub(super) fn standing_without_agreement(
    case: &Case<'_>,
    past: &mut Past,
    reports: &Reports<'_>,
    agreeing: usize,
) -> (Standing, String) {
    // Sentinels that are only silent may still have a majority.
    let voters = reports.voters();
    if reports.sentinels.is_empty()
        && !reports
            .absent
            .rules_out_majority(reports.majority(), voters)
    {
        past.leaderless_since = None;
        return standing_without_answers("voter", &reports.absent, &reports.sentinel_views);
    }

    // No other server would replace this master, but nothing is lost yet.
    if let Some(master) = find_followed_master(reports) {
        past.leaderless_since = None;
        let reason = format!(
            "{} is the master and is followed; {agreeing} of {voters} Sentinels could replace it",
            case.endpoint(master.position)
        );
        return (Standing::Degraded, reason);
    }

    let (standing, reason) = standing_by_sentinels(case, past, reports, agreeing);
    if standing == Standing::NoQuorum
        && reports.masters.is_empty()
        && let Some(doubt) = describe_unseen_master(case, reports)
    {
        return (Standing::Unknown, format!("{reason}; {doubt}"));
    }

    (standing, reason)
}

/// The only master, if it takes writes and most servers follow it.
fn find_followed_master<'a>(reports: &Reports<'a>) -> Option<Server<'a>> {
    let [master] = reports.masters[..] else {
        return None;
    };

    // The master itself counts as one of the servers.
    let replicas = master.facts.good_replicas;
    let has_most_servers = replicas + 1 > reports.server_count / 2;
    let has_enough_replicas = reports.server_count == 1 || replicas > 0;
    (has_most_servers && has_enough_replicas && !master.facts.refuses_writes).then_some(master)
}

/// The standing that the Sentinels' own reports suggest, when there is no usable master.
fn standing_by_sentinels(
    case: &Case<'_>,
    past: &mut Past,
    reports: &Reports<'_>,
    agreeing: usize,
) -> (Standing, String) {
    let Reports {
        sentinels, absent, ..
    } = reports;
    let voters = reports.voters();
    let answering = sentinels.len();
    let mut cut_off = sentinels.iter().filter(|sentinel| !sentinel.facts.reaches);

    let cut_off_count = cut_off.clone().count();
    let spare_sentinels = voters - reports.majority();
    let may_have_majority =
        cut_off_count + absent.refused <= spare_sentinels && cut_off_count < answering;
    if may_have_majority {
        return standing_with_connected_sentinels(case, past, reports, agreeing);
    }

    let description = match cut_off.next() {
        Some(sentinel) => {
            let first_sentence = sentinel
                .facts
                .description
                .split('.')
                .next()
                .unwrap_or_default();
            format!(
                "{answering} of {voters} Sentinels answer: {first_sentence}{}",
                absent.bracketed()
            )
        }
        None => format!(
            "{} of {voters} Sentinels refuse connections",
            absent.refused
        ),
    };

    if answering == 0 && !past.was_seen_working {
        past.standing_with_refusals(description)
    } else {
        past.standing_without_leader(case, description, Standing::NoQuorum)
    }
}

/// The standing of a group whose Sentinels may have a majority, but agree on no master. The group
/// is lost only if most Sentinels consider the master down, and no server acts as a master.
fn standing_with_connected_sentinels(
    case: &Case<'_>,
    past: &mut Past,
    reports: &Reports<'_>,
    agreeing: usize,
) -> (Standing, String) {
    let voters = reports.voters();
    let others = reports.absent.bracketed();
    let reporting_down = reports
        .sentinels
        .iter()
        .filter(|sentinel| sentinel.facts.reaches && sentinel.facts.down)
        .count();

    if reports.masters.is_empty() && reporting_down >= reports.majority() {
        let description =
            format!("{reporting_down} of {voters} Sentinels consider the master down{others}");
        return past.standing_without_leader(case, description, Standing::NoQuorum);
    }

    let description = format!("only {agreeing} of {voters} Sentinels name one master{others}");
    past.standing_without_leader(case, description, Standing::Unknown)
}

/// Why a server that does not answer us may be the master; `None` if no such server can be.
fn describe_unseen_master(case: &Case<'_>, reports: &Reports<'_>) -> Option<String> {
    // A Sentinel may still reach its master although it reaches no majority.
    for sentinel in reports
        .sentinels
        .iter()
        .filter(|sentinel| !sentinel.facts.down)
    {
        let master = NamedMaster::in_report(sentinel.facts);
        if master.is_out_of_sight(case, &reports.servers) {
            return Some(format!(
                "a Sentinel hears {}, which does not answer us",
                master.address
            ));
        }
    }

    let server_views = case
        .group
        .members
        .iter()
        .zip(&case.round.views)
        .filter(|(member, _)| !is_sentinel(&member.endpoint))
        .map(|(_, view)| view);
    if Absent::count(server_views).unobservable() > 0 {
        return Some("a server that does not report its state may be the master".to_owned());
    }

    None
}
