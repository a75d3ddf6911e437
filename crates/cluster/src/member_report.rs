//! What each voter reported, kept beside the verdict. An operator who looks into a verdict, now or from the
//! journal, sees whose reports it rests on, and how old each is. Most verdicts are never looked into, so the
//! reports are put together only on request.

use pointsman_base::{Mono, legible};

use super::case::Case;
use super::{MemberReport, NodeView};

/// Most characters kept of one voter's text: it goes into the journal with each verdict.
const WORDS_MAX: usize = 300;

/// What is remembered of one voter between rounds: when it last answered, and its place in the log as far as
/// its system tells.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct MemberHistory {
    answered: Option<Mono>,
    leader: Option<String>,
    term: Option<u64>,
    position: Option<u64>,
    grew: Option<Mono>,
}

/// Updates what is remembered of each voter by the answers of a round.
pub(super) fn listen(case: &Case<'_>, members: &mut Vec<MemberHistory>) {
    let known = |value: u64| Some(value).filter(|value| *value > 0);
    members.resize_with(case.group.members.len(), MemberHistory::default);
    for (voice, view) in members.iter_mut().zip(&case.round.views) {
        let NodeView::Answered(facts) = view else { continue };
        let log = facts.log();
        let (leader, position) = (log.leader.filter(|leader| !leader.is_empty()), known(log.position));
        if voice.position.is_some() && position > voice.position {
            voice.grew = Some(case.now);
        }
        if voice.leader.as_deref() != leader {
            voice.leader = leader.map(str::to_owned);
        }
        (voice.answered, voice.term, voice.position) = (Some(case.now), known(log.term), position);
    }
}

/// The report of each voter. [`listen`] must have taken in this round before.
pub(super) fn tell(case: &Case<'_>, members: &[MemberHistory]) -> Vec<MemberReport> {
    let end = members.iter().filter_map(|voice| voice.position).max();
    let ago = |then: Option<Mono>| then.map(|then| case.now.since(then).as_secs());
    let tell = |((voice, view), position): ((&MemberHistory, &NodeView), usize)| MemberReport {
        voter: case.place(position).to_string(),
        says: view.word().to_owned(),
        words: view.words().chars().take(WORDS_MAX).collect(),
        answered_ago: ago(voice.answered),
        leader: voice.leader.as_deref().map(|leader| legible(leader).into_owned()),
        term: voice.term,
        position: voice.position,
        behind: end.zip(voice.position).map(|(end, own)| end - own),
        grew_ago: ago(voice.grew),
    };
    members.iter().zip(&case.round.views).zip(0..).map(tell).collect()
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
    fn a_word_ages_and_a_log_is_held_against_the_longest() {
        let members = (0..2).map(|n| Member {
            region: RegionId(0),
            endpoint: Endpoint::Http(format!("http://m{n}:2379").parse().unwrap()),
        });
        let cluster = bench::cluster(ClusterKind::Etcd(EtcdOptions::default()));
        let group = bench::group(members, true);
        let mut members = Vec::new();
        let mut tell = |second: u32, views: [NodeView; 2]| {
            let (group_id, took) = (GroupId(0), Duration::ZERO);
            let round = Round { group: group_id, views: views.into(), linearizable: None, took };
            let now = Mono(SECOND * (100 + second));
            let case =
                Case { cluster: &cluster, group: &group, round: &round, now, decides_at: &Cell::new(None) };
            listen(&case, &mut members);
            super::tell(&case, &members)
        };
        let at = |index| {
            let (leader, term) = (Some("a\u{1b}[2J".to_owned()), 7);
            NodeView::Answered(Facts::Raft(RaftFacts { leader, term, index, ..RaftFacts::default() }))
        };
        let told = tell(0, [at(50), NodeView::Silent("no answer".into())]);
        assert_eq!((told[0].answered_ago, told[0].behind, told[0].grew_ago), (Some(0), Some(0), None));
        assert!(told[0].leader.as_ref().is_some_and(|leader| !leader.contains('\u{1b}')));
        assert_eq!((told[1].says.as_str(), told[1].answered_ago, told[1].position), ("silent", None, None));
        tell(5, [at(60), at(55)]);
        let told = tell(12, [at(60), NodeView::Refused("refused".into())]);
        assert_eq!((told[0].answered_ago, told[0].grew_ago), (Some(0), Some(7)));
        assert_eq!(
            (told[1].says.as_str(), told[1].answered_ago, told[1].term),
            ("refused", Some(7), Some(7))
        );
        assert_eq!((told[1].position, told[1].behind), (Some(55), Some(5)));
    }
}
