//! Decides what a site does for the etcd member of a witness, which may not change etcd's members.
//!
//! The witness stores a [`MemberRequest`] in etcd, and `pointsman install` at another site carries
//! it out. A request can be old, and the witness is trusted least. So a request never affects
//! another host's member, nor a member that serves.

use serde::{Deserialize, Serialize};

/// What a witness asks of the other sites. It is stored, so the names must not change.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct MemberRequest {
    /// The IDs of the witness's members that have stopped for good.
    pub remove: Vec<u64>,
    /// The URL for peers at which it wants a member; `None` if it leaves.
    pub join_at: Option<String>,
}

/// A member of the witness, as the cluster lists it.
#[derive(Clone, Copy, Debug)]
pub struct WitnessMember {
    /// Its ID.
    pub id: u64,
    /// It has the URL that this site's bundle plans for the witness.
    pub is_planned: bool,
    /// It counts towards the quorum.
    pub votes: bool,
    /// It serves requests now.
    pub is_healthy: bool,
}

/// What a site does next for a witness.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DelegatedStep {
    /// Remove the member with this ID.
    Remove(u64),
    /// Add a learner at the planned URL.
    Add,
    /// Let the learner with this ID vote.
    Promote(u64),
    /// The witness has no member, and has not asked for one. A learner that never starts would keep
    /// etcd from accepting any other.
    AwaitRequest,
    /// The witness and this site have bundles with different addresses.
    AwaitSameBundle,
    /// Nothing is left to do, and a request can be deleted.
    Done,
}

impl DelegatedStep {
    /// `planned_url`: the witness's URL for peers in this site's bundle. `members`: those that have
    /// the witness's name or that URL, and are not planned for another host.
    pub fn decide(
        request: Option<&MemberRequest>,
        planned_url: Option<&str>,
        members: &[WitnessMember],
    ) -> Self {
        let planned = members.iter().find(|it| it.is_planned);
        let Some(request) = request else {
            return match planned {
                Some(member) if !member.votes => Self::Promote(member.id),
                None if planned_url.is_some() => Self::AwaitRequest,
                _ => Self::Done,
            };
        };

        let joins = request.join_at.is_some();
        if joins && request.join_at.as_deref() != planned_url {
            return Self::AwaitSameBundle;
        }

        // A member that serves has returned since the request was made.
        let mut unwanted = members.iter().filter(|it| request.remove.contains(&it.id));
        if unwanted.clone().any(|it| it.is_healthy) {
            return Self::Done;
        }
        if let Some(member) = unwanted.next() {
            return Self::Remove(member.id);
        }

        match planned {
            None if joins => Self::Add,
            Some(member) if !member.votes => Self::Promote(member.id),
            _ => Self::Done,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::DelegatedStep::{Add, AwaitRequest, AwaitSameBundle, Done, Promote, Remove};
    use super::*;

    const URL: &str = "https://192.0.2.3:2480";
    const LOST: WitnessMember = WitnessMember {
        id: 1,
        is_planned: true,
        votes: true,
        is_healthy: false,
    };
    const SERVING: WitnessMember = WitnessMember {
        is_healthy: true,
        ..LOST
    };
    const LEARNER: WitnessMember = WitnessMember {
        id: 2,
        votes: false,
        ..LOST
    };
    const ELSEWHERE: WitnessMember = WitnessMember {
        is_planned: false,
        ..LOST
    };

    fn request(remove: &[u64], join_at: Option<&str>) -> MemberRequest {
        MemberRequest {
            remove: remove.to_vec(),
            join_at: join_at.map(str::to_owned),
        }
    }

    #[test]
    fn one_request_replaces_a_member_once() {
        let replace = request(&[1], Some(URL));
        let promoted = WitnessMember { id: 2, ..LOST };

        for (members, expected) in [
            (&[LOST][..], Remove(1)),
            (&[ELSEWHERE], Remove(1)),
            (&[], Add),
            (&[LEARNER], Promote(2)),
            (&[promoted], Done),
        ] {
            let step = DelegatedStep::decide(Some(&replace), Some(URL), members);
            assert_eq!(step, expected, "{members:?}");
        }
    }

    #[test]
    fn a_request_affects_no_member_that_serves_or_is_of_another_host() {
        for (request, member) in [
            (request(&[1], Some(URL)), SERVING),
            (request(&[1], None), SERVING),
            (request(&[7], Some(URL)), LOST),
            (request(&[7], None), LOST),
        ] {
            let step = DelegatedStep::decide(Some(&request), Some(URL), &[member]);
            assert_eq!(step, Done, "{request:?}");
        }
    }

    #[test]
    fn a_member_is_added_only_at_the_planned_address() {
        let foreign = request(&[1], Some("https://203.0.113.9:2480"));
        for planned in [Some(URL), None] {
            let step = DelegatedStep::decide(Some(&foreign), planned, &[LOST]);
            assert_eq!(step, AwaitSameBundle);
        }
    }

    #[test]
    fn a_witness_that_leaves_is_not_added_again() {
        let leave = request(&[1], None);
        for planned in [Some(URL), None] {
            let decide = |members| DelegatedStep::decide(Some(&leave), planned, members);
            assert_eq!(decide(&[ELSEWHERE]), Remove(1));
            assert_eq!(decide(&[]), Done);
        }
    }

    #[test]
    fn without_a_request_no_member_is_added_or_removed() {
        for (members, expected) in [
            (&[LOST][..], Done),
            (&[ELSEWHERE], AwaitRequest),
            (&[], AwaitRequest),
            (&[LEARNER], Promote(2)),
        ] {
            let step = DelegatedStep::decide(None, Some(URL), members);
            assert_eq!(step, expected, "{members:?}");
        }
    }
}
