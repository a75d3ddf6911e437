//! MongoDB members that report different names to different networks.
//!
//! MongoDB tells a client the names that lead to the members from the client's own network. Such a
//! set of names is a horizon, and the host name that the client asks for over TLS selects it. If
//! the members of a group are asked from several horizons, each reports another name for the same
//! primary. All members list one another in the same order, so a name is identified by its position
//! in that list.

use super::{RaftFacts, Round};

/// A copy of the round in which all members use the same names; `None` if they already do.
pub(super) fn unify_names(round: &Round) -> Option<Round> {
    if round
        .raft_facts()
        .all(|facts| replacement_names(round, facts).is_none())
    {
        return None;
    }

    let mut unified = round.clone();
    for facts in unified.raft_facts_mut() {
        let Some(new_names) = replacement_names(round, facts) else {
            continue;
        };

        let old_names = std::mem::replace(&mut facts.electable, new_names.to_vec());
        for name in std::iter::once(&mut facts.member).chain(&mut facts.leader) {
            if let Some(index) = old_names.iter().position(|old_name| old_name == name) {
                name.clone_from(&new_names[index]);
            }
        }
    }

    Some(unified)
}

/// The names that replace those in the report of `member`; `None` if the report needs no change.
///
/// The whole cluster uses the alphabetically first list of names, because that choice stays the
/// same for as long as any member reports the list.
fn replacement_names<'a>(round: &'a Round, member: &RaftFacts) -> Option<&'a [String]> {
    let common = round
        .raft_facts()
        .filter(|facts| facts.cluster == member.cluster && !facts.electable.is_empty())
        .map(|facts| facts.electable.as_slice())
        .min()?;
    is_other_horizon(common, &member.electable).then_some(common)
}

/// Whether `names` are other names for the members in `common`. Two horizons share no name. If some
/// names match, the lists differ because the configuration is being changed.
fn is_other_horizon(common: &[String], names: &[String]) -> bool {
    names.len() == common.len() && !names.iter().any(|name| common.contains(name))
}

#[cfg(test)]
mod tests {
    use pointsman_base::{GroupId, Mono, RegionId};
    use pointsman_config::{ClusterKind, Endpoint, EtcdOptions, HostPort, Member};

    use super::*;
    use crate::bench::{self, SECOND};
    use crate::{Facts, Judgement, Memory, NodeView, Standing, judge};

    /// Judges members, given by the horizon that they are asked from and their number there; number
    /// 0 leads.
    fn judged(members: &[(&str, usize)]) -> Judgement {
        let name = |horizon: &str, n: usize| format!("db{n}.{horizon}:27017");
        let view = |(horizon, n): &(&str, usize)| {
            NodeView::Answered(Facts::Raft(RaftFacts {
                cluster: "rs0".to_owned(),
                member: name(horizon, *n),
                leader: Some(name(horizon, 0)),
                term: 5,
                electable: (0..3).map(|n| name(horizon, n)).collect(),
                ..RaftFacts::default()
            }))
        };

        let views: Vec<NodeView> = members.iter().map(view).collect();
        let place = |n: usize| {
            Endpoint::Port(HostPort {
                host: format!("m{n}"),
                port: 27017,
            })
        };
        let members = (0..views.len()).map(|n| Member {
            region: RegionId(n as u16),
            endpoint: place(n),
        });
        let group = bench::group(members, false);
        let cluster = bench::cluster(ClusterKind::Etcd(EtcdOptions::default()));
        let round = Round {
            took: SECOND,
            ..Round::of(GroupId(0), views)
        };
        judge(
            &cluster,
            &group,
            &round,
            &mut Memory::default(),
            Mono(100 * SECOND),
        )
    }

    #[test]
    fn one_primary_by_whatever_names() {
        for members in [
            [("inside", 0), ("inside", 1), ("inside", 2)],
            [("inside", 0), ("outside", 1), ("outside", 2)],
            [("outside", 0), ("inside", 1), ("outside", 2)],
            [("inside", 1), ("outside", 0), ("third", 2)],
        ] {
            let judged = judged(&members);
            assert_eq!(
                (judged.verdict, judged.evidence.agreeing),
                (Standing::Quorum, 3),
                "{judged:?}"
            );
        }

        // One member is configured twice, by two of its names.
        let judged = judged(&[("inside", 0), ("outside", 0), ("outside", 1), ("inside", 2)]);
        assert_eq!(
            (judged.verdict, judged.evidence.voters),
            (Standing::Quorum, 3),
            "{judged:?}"
        );
        assert!(
            judged.reason.ends_with("are the same server: list it once"),
            "{}",
            judged.reason
        );
    }

    #[test]
    fn a_list_that_is_being_changed_is_no_other_horizon() {
        let names = |names: [&str; 3]| names.map(str::to_owned);
        assert!(!is_other_horizon(
            &names(["a", "b", "c"]),
            &names(["a", "b", "d"])
        ));
        assert!(!is_other_horizon(
            &names(["a", "b", "c"]),
            &["d".to_owned()]
        ));
        assert!(is_other_horizon(
            &names(["a", "b", "c"]),
            &names(["d", "e", "f"])
        ));
    }
}
