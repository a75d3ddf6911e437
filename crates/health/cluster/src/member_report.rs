//! The report of each voter, kept with the verdict, so that an operator can see which reports a
//! verdict is based on and how old they are. Most verdicts are never inspected, so the reports are
//! built only on request.

use pointsman_base::{Mono, legible};

use super::case::Case;
use super::{MemberReport, NodeView};

/// The maximum length of one voter's description, which goes into the journal with each verdict.
const DESCRIPTION_CHARS_MAX: usize = 300;

/// What is remembered of one voter between rounds: when it last answered, and its position in the
/// log as far as its system reports it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct MemberHistory {
    answered_at: Option<Mono>,
    leader: Option<String>,
    term: Option<u64>,
    position: Option<u64>,
    /// When `position` was last seen to grow.
    grew_at: Option<Mono>,
}

/// Updates the history of each voter that answered in this round.
pub(super) fn record_round(case: &Case<'_>, members: &mut Vec<MemberHistory>) {
    members.resize_with(case.group.members.len(), MemberHistory::default);

    for (history, view) in members.iter_mut().zip(&case.round.views) {
        let NodeView::Answered(facts) = view else {
            continue;
        };
        let log = facts.log();

        let position = if_reported(log.received);
        if history.position.is_some() && position > history.position {
            history.grew_at = Some(case.now);
        }

        let leader = log.leader.filter(|leader| !leader.is_empty());
        if history.leader.as_deref() != leader {
            history.leader = leader.map(str::to_owned);
        }

        history.answered_at = Some(case.now);
        history.term = if_reported(log.term);
        history.position = position;
    }
}

/// A number that a system does not report is 0 in its facts.
fn if_reported(value: u64) -> Option<u64> {
    (value > 0).then_some(value)
}

/// Builds the report of each voter. [`record_round`] must have recorded this round first.
pub(super) fn reports(case: &Case<'_>, members: &[MemberHistory]) -> Vec<MemberReport> {
    let log_end = members.iter().filter_map(|history| history.position).max();
    let seconds_since = |moment: Mono| case.now.since(moment).as_secs();

    let mut reports = Vec::with_capacity(members.len());
    for (member, (history, view)) in members.iter().zip(&case.round.views).enumerate() {
        let description = view
            .describe()
            .chars()
            .take(DESCRIPTION_CHARS_MAX)
            .collect();
        let leader = history
            .leader
            .as_deref()
            .map(|leader| legible(leader).into_owned());
        let behind = log_end
            .zip(history.position)
            .map(|(end, position)| end - position);

        reports.push(MemberReport {
            voter: case.endpoint(member).to_string(),
            says: view.as_str().to_owned(),
            description,
            answered_ago: history.answered_at.map(seconds_since),
            leader,
            term: history.term,
            position: history.position,
            behind,
            grew_ago: history.grew_at.map(seconds_since),
        });
    }

    reports
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::time::Duration;

    use pointsman_base::{GroupId, RegionId};
    use pointsman_config::{ClusterKind, Endpoint, EtcdOptions, Member};

    use super::*;
    use crate::bench::{self, SECOND};
    use crate::{Facts, RaftFacts, Round};

    #[test]
    fn reports_show_their_age_and_lag() {
        let members = (0..2).map(|n| Member {
            region: RegionId(0),
            endpoint: Endpoint::Http(format!("http://m{n}:2379").parse().unwrap()),
        });
        let cluster = bench::cluster(ClusterKind::Etcd(EtcdOptions::default()));
        let group = bench::group(members, true);
        let mut members = Vec::new();
        let mut report = |second: u32, views: [NodeView; 2]| {
            let group_id = GroupId(0);
            let took = Duration::ZERO;
            let round = Round {
                took,
                ..Round::of(group_id, views.into())
            };
            let now = Mono(SECOND * (100 + second));
            let case = Case {
                cluster: &cluster,
                group: &group,
                round: &round,
                now,
                decides_at: &Cell::new(None),
            };
            record_round(&case, &mut members);
            super::reports(&case, &members)
        };

        let at = |index| {
            let leader = Some("a\u{1b}[2J".to_owned());
            let term = 7;
            NodeView::Answered(Facts::Raft(RaftFacts {
                leader,
                term,
                index,
                ..RaftFacts::default()
            }))
        };

        let reports = report(0, [at(50), NodeView::Silent("no answer".into())]);
        assert_eq!(
            (
                reports[0].answered_ago,
                reports[0].behind,
                reports[0].grew_ago
            ),
            (Some(0), Some(0), None)
        );
        assert!(
            reports[0]
                .leader
                .as_ref()
                .is_some_and(|leader| !leader.contains('\u{1b}'))
        );
        assert_eq!(
            (
                reports[1].says.as_str(),
                reports[1].answered_ago,
                reports[1].position
            ),
            ("silent", None, None)
        );
        report(5, [at(60), at(55)]);
        let reports = report(12, [at(60), NodeView::Refused("refused".into())]);
        assert_eq!(
            (reports[0].answered_ago, reports[0].grew_ago),
            (Some(0), Some(7))
        );
        assert_eq!(
            (
                reports[1].says.as_str(),
                reports[1].answered_ago,
                reports[1].term
            ),
            ("refused", Some(7), Some(7))
        );
        assert_eq!(
            (reports[1].position, reports[1].behind),
            (Some(55), Some(5))
        );
    }
}
