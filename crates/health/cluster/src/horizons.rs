//! MongoDB members that report different names to different networks.
//!
//! MongoDB tells a client the names that lead to the members from the client's own network: its
//! horizon, chosen by the host name that the client asked for over TLS. If the members of a group
//! are asked from several horizons, each reports another name for the same primary. All members
//! list one another in the same order, so a name is identified by its position in that list.

use super::{Facts, NodeView, RaftFacts, Round};

/// The round with one name for each member; `None` if all members were asked from one horizon.
pub(super) fn unified(round: &Round) -> Option<Round> {
    let elsewhere =
        |facts: &RaftFacts| common(round, facts).filter(|common| differs(common, &facts.electable));
    if !reported(round).any(|facts| elsewhere(facts).is_some()) {
        return None;
    }

    let mut unified = round.clone();
    for view in &mut unified.views {
        let NodeView::Answered(Facts::Raft(facts)) = view else {
            continue;
        };
        let Some(common) = elsewhere(facts) else {
            continue;
        };

        let names = std::mem::replace(&mut facts.electable, common.to_vec());
        for name in std::iter::once(&mut facts.member).chain(&mut facts.leader) {
            if let Some(place) = names.iter().position(|known| known == name) {
                name.clone_from(&common[place]);
            }
        }
    }

    Some(unified)
}

/// The list of names that is used for this whole cluster: the alphabetically first one, which stays
/// the same for as long as any member reports it.
fn common<'a>(round: &'a Round, of: &RaftFacts) -> Option<&'a [String]> {
    let lists = reported(round)
        .filter(|facts| facts.cluster == of.cluster)
        .map(|facts| &*facts.electable);
    lists.filter(|list| !list.is_empty()).min()
}

/// Whether `names` are other names for the same members. Two horizons have no name in common; if
/// some names match, the configuration is being changed.
fn differs(common: &[String], names: &[String]) -> bool {
    names.len() == common.len() && !names.iter().any(|name| common.contains(name))
}

fn reported(round: &Round) -> impl Iterator<Item = &RaftFacts> {
    round.views.iter().filter_map(|view| match view {
        NodeView::Answered(Facts::Raft(facts)) => Some(facts),
        _ => None,
    })
}

#[cfg(test)]
mod tests {
    use pointsman_base::{GroupId, Mono, RegionId};
    use pointsman_config::{ClusterKind, Endpoint, EtcdOptions, HostPort, Member};

    use super::*;
    use crate::bench::{self, SECOND};
    use crate::{Judgement, Memory, Standing, judge};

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
        assert!(!differs(&names(["a", "b", "c"]), &names(["a", "b", "d"])));
        assert!(!differs(&names(["a", "b", "c"]), &["d".to_owned()]));
        assert!(differs(&names(["a", "b", "c"]), &names(["d", "e", "f"])));
    }
}
