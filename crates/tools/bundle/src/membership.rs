//! Decides how a host becomes a member of Pointsman's own etcd, and when it may stop.

/// A member, as the cluster lists it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListedEtcdMember {
    /// It is the member of this host.
    pub is_here: bool,
    /// It has once been part of a quorum.
    pub has_served: bool,
    /// It counts towards the quorum.
    pub votes: bool,
    /// It serves requests now.
    pub is_healthy: bool,
    /// It has the name of this host, but another address.
    pub predecessor: Option<Predecessor>,
}

/// The member that a site had before its address changed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Predecessor {
    /// It answers on another host.
    Answers,
    /// No other host answers for it. It is lost, or it runs on this host.
    Abandoned,
}

/// Why a predecessor must stay for now.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum RemovalBlocker {
    /// It answers on another host, which may be the one that the operator wants to keep.
    StillAnswers,
    /// The remaining members would have no quorum.
    Quorum,
}

/// What is known on a host.
#[derive(Clone, Copy, Debug)]
pub struct JoinFacts<'a> {
    /// The host has a member's data directory.
    pub has_data: bool,
    /// The member has been seen to serve with that data.
    pub has_served_here: bool,
    /// The host has had a data directory before.
    pub has_had_data: bool,
    /// See [`crate::EtcdPart::may_found`].
    pub may_found: bool,
    /// The members; `None` if no other member answers.
    pub members: Option<&'a [ListedEtcdMember]>,
    /// A quorum has confirmed that list.
    pub has_quorum: bool,
}

/// How a host becomes a member.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Joining {
    /// It is one, and starts with its data.
    Resume,
    /// It creates the cluster, together with the other founders.
    Found,
    /// The cluster expects it.
    Start,
    /// It is added as a learner. Data from an earlier membership is set aside.
    Add,
    /// It has lost its data, and so may have forgotten its votes. It is removed, and added again.
    Replace,
    /// Its address has changed. It is added once its predecessor has been removed, because two
    /// members of one site would be lost together.
    Succeed,
    /// The cluster must first be reachable, with a quorum.
    Wait,
}

impl Joining {
    /// A cluster is created only by a host that has never had a member, and knows of no cluster.
    pub fn decide(facts: &JoinFacts<'_>) -> Self {
        let Some(members) = facts.members else {
            return match facts {
                JoinFacts { has_data: true, .. } => Self::Resume,
                JoinFacts {
                    has_had_data: false,
                    may_found: true,
                    ..
                } => Self::Found,
                _ => Self::Wait,
            };
        };

        match members.iter().find(|member| member.is_here) {
            // A new host took itself for a founder while it reached no member. The cluster knows
            // its ID from the lost host, and its empty log does not fit.
            Some(own)
                if own.has_served
                    && !own.is_healthy
                    && !facts.has_served_here
                    && facts.has_quorum =>
            {
                Self::Replace
            }
            Some(_) if facts.has_data => Self::Resume,
            Some(own) if !own.has_served && !facts.has_had_data => Self::Start,
            // A member that is cut off may not have heard that this one was added.
            None if facts.has_data && !facts.has_quorum => Self::Resume,
            _ if !facts.has_quorum => Self::Wait,
            Some(_) => Self::Replace,
            // The only member has all the data, and no peer needs its address.
            None if facts.has_data && facts.has_served_here && is_only_predecessor(members) => {
                Self::Resume
            }
            None if members.iter().any(|it| it.predecessor.is_some()) => Self::Succeed,
            None => Self::Add,
        }
    }
}

fn is_only_predecessor(members: &[ListedEtcdMember]) -> bool {
    matches!(members, [only] if only.predecessor == Some(Predecessor::Abandoned))
}

/// Why `predecessor`, which is one of `members`, must not be removed now.
pub fn removal_blocker(
    members: &[ListedEtcdMember],
    predecessor: &ListedEtcdMember,
) -> Option<RemovalBlocker> {
    if predecessor.predecessor == Some(Predecessor::Answers) {
        return Some(RemovalBlocker::StillAnswers);
    }

    // A predecessor that still runs on this host may be what gives the cluster its quorum now.
    let voters = members.iter().filter(|it| it.votes);
    let remaining = voters.clone().count() - usize::from(predecessor.votes);
    let healthy = voters.filter(|it| it.is_healthy && it.predecessor.is_none());
    (healthy.count() <= remaining / 2).then_some(RemovalBlocker::Quorum)
}

/// Whether the others have a quorum while this host's member restarts.
pub fn can_restart(members: &[ListedEtcdMember]) -> bool {
    let voters = members.iter().filter(|it| it.votes).count();
    healthy_others(members) > voters / 2
}

/// Whether the others have a quorum after this host's member has been removed.
pub fn can_leave(members: &[ListedEtcdMember]) -> bool {
    let others = members.iter().filter(|it| it.votes && !it.is_here).count();
    healthy_others(members) > others / 2
}

fn healthy_others(members: &[ListedEtcdMember]) -> usize {
    let counts = |it: &&ListedEtcdMember| {
        it.votes && it.is_healthy && !it.is_here && it.predecessor.is_none()
    };
    members.iter().filter(counts).count()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// This host's member comes first. `+` is a healthy voter, `-` a failed one, and `l` a learner.
    fn members(states: &str) -> Vec<ListedEtcdMember> {
        let member = |(at, state)| ListedEtcdMember {
            is_here: at == 0,
            has_served: true,
            votes: state != 'l',
            is_healthy: state != '-',
            predecessor: None,
        };
        states.chars().enumerate().map(member).collect()
    }

    /// The same, but the first member is a predecessor.
    fn after_move(predecessor: Predecessor, states: &str) -> Vec<ListedEtcdMember> {
        let mut members = members(states);
        members[0].is_here = false;
        members[0].predecessor = Some(predecessor);
        members
    }

    #[test]
    fn a_predecessor_is_removed_unless_it_answers_or_the_quorum_needs_it() {
        use Predecessor::{Abandoned, Answers};
        use RemovalBlocker::{Quorum, StillAnswers};

        for (predecessor, states, expected) in [
            (Abandoned, "-++", None),
            (Abandoned, "-+++", None),
            (Abandoned, "-++l", None),
            (Abandoned, "l++", None),
            (Abandoned, "+++", None),
            (Abandoned, "++-", Some(Quorum)),
            (Abandoned, "-+-", Some(Quorum)),
            (Abandoned, "-+-l", Some(Quorum)),
            (Abandoned, "+", Some(Quorum)),
            (Answers, "+++", Some(StillAnswers)),
            (Answers, "-++", Some(StillAnswers)),
        ] {
            let members = after_move(predecessor, states);
            let found = removal_blocker(&members, &members[0]);
            assert_eq!(found, expected, "{predecessor:?} {states}");
        }
    }

    #[test]
    fn a_site_with_a_new_address_is_never_added_beside_its_predecessor() {
        // The members, and whether the host has its earlier data.
        for (predecessor, states, has_data, expected) in [
            (Predecessor::Abandoned, "-++", false, Joining::Succeed),
            (Predecessor::Abandoned, "-++", true, Joining::Succeed),
            (Predecessor::Answers, "+++", false, Joining::Succeed),
            (Predecessor::Abandoned, "-", true, Joining::Resume),
        ] {
            let members = after_move(predecessor, states);
            let facts = JoinFacts {
                has_data,
                has_served_here: has_data,
                has_had_data: has_data,
                may_found: true,
                members: Some(&members),
                has_quorum: true,
            };
            assert_eq!(Joining::decide(&facts), expected, "{states} {has_data}");
        }
    }

    #[test]
    fn no_member_stops_while_the_quorum_needs_it() {
        // The members → whether the first may restart, and whether it may leave.
        for (states, expected) in [
            ("+++", (true, true)),
            ("-++", (true, true)),
            ("++-", (false, false)),
            ("++-l", (false, false)),
            ("++", (false, true)),
            ("+++-", (false, true)),
            ("++++-", (true, true)),
            ("+", (false, false)),
        ] {
            let members = members(states);
            let found = (can_restart(&members), can_leave(&members));
            assert_eq!(found, expected, "{states}");
        }
    }

    proptest! {
        #[test]
        fn a_cluster_is_created_once_and_a_member_never_returns_without_its_votes(
            flags in any::<[bool; 8]>(),
        ) {
            let [has_data, has_had_data, may_found, has_quorum, answers, is_here, has_served, has_served_here] = flags;
            let listed = [ListedEtcdMember { is_here, has_served, votes: true, is_healthy: false, predecessor: None }];
            let facts = JoinFacts {
                has_data,
                has_served_here,
                has_had_data,
                may_found,
                members: answers.then_some(&listed[..]),
                has_quorum: has_quorum && answers,
            };

            match Joining::decide(&facts) {
                Joining::Found => prop_assert!(may_found && !(has_data || has_had_data || answers)),
                Joining::Start => prop_assert!(is_here && !has_served && !has_had_data),
                Joining::Resume => prop_assert!(has_data),
                Joining::Add => prop_assert!(facts.has_quorum && !is_here),
                Joining::Replace => prop_assert!(facts.has_quorum && !(has_data && has_served_here)),
                Joining::Succeed => prop_assert!(false, "there is no predecessor"),
                Joining::Wait => prop_assert!(!facts.has_quorum && !has_data),
            }
        }
    }
}
