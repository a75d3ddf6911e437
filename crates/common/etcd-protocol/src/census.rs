//! Compares etcd's own list of members with the configured endpoints, and with those that serve.
//!
//! The endpoints alone do not show whether etcd survives a failure. A lost member that was never
//! removed still counts towards the size of the quorum, and a learner does not count.

use std::collections::BTreeSet;
use std::fmt;

use crate::messages::EtcdMember;
use crate::{EtcdError, EtcdErrorKind};

/// What a test of all members has found.
#[derive(Clone, Debug)]
pub struct EtcdCensus {
    /// The configured endpoints.
    pub endpoints: Vec<TestedEndpoint>,
    /// etcd's list of members. `None` if no endpoint serves, and so none could be asked.
    pub members: Option<Result<Vec<EtcdMember>, EtcdError>>,
    /// The IDs of the members that serve at an address which is no configured endpoint.
    pub serving_elsewhere: BTreeSet<u64>,
}

/// The result of a linearizable read at a configured endpoint.
#[derive(Clone, Debug)]
pub struct TestedEndpoint {
    /// Its URL, without a slash at the end.
    pub url: String,
    /// The ID of the member that has served the read.
    pub served_by: Result<u64, EtcdError>,
}

/// A reason why etcd survives fewer failures than its endpoints suggest.
#[derive(Clone, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the variants describe their fields")]
pub enum MembershipFault {
    /// The member at a configured endpoint does not serve.
    Down { url: String, why: EtcdError },
    /// A configured endpoint does not serve, and etcd has no member that could be there.
    NoMember { url: String, why: EtcdError },
    /// A member has no vote.
    Learner(EtcdMember),
    /// A voter does not serve, and a member at another address has its name.
    Superseded(EtcdMember),
    /// A voter does not serve, and is at none of the configured endpoints.
    Unlisted(EtcdMember),
    /// All members serve, but there are fewer than three.
    FewVoters(usize),
}

impl EtcdCensus {
    /// The voters that are not known to serve.
    pub fn silent_voters(&self) -> impl Iterator<Item = &EtcdMember> {
        let serves = |id: u64| {
            let mut endpoints = self.endpoints.iter();
            self.serving_elsewhere.contains(&id) || endpoints.any(|it| it.served_by == Ok(id))
        };
        self.voters().filter(move |it| !serves(it.id))
    }

    /// Whether the member advertises one of the configured endpoints.
    pub fn is_configured(&self, member: &EtcdMember) -> bool {
        self.endpoints.iter().any(|it| member.is_at(&it.url))
    }

    /// Whether etcd keeps its quorum, and this site an endpoint, if one more member fails.
    pub fn has_member_to_spare(&self) -> bool {
        let serving_endpoints = self.endpoints.len() - self.failed_endpoints().count();
        if self.listed().is_empty() {
            // Without etcd's list, each endpoint is assumed to be a voter.
            return survives_failure(serving_endpoints, self.endpoints.len());
        }

        let voters = self.voters().count();
        let serving = voters - self.silent_voters().count();
        serving_endpoints > 1 && survives_failure(serving, voters)
    }

    /// All faults. There is at least one if several endpoints have no member to spare.
    pub fn faults(&self) -> Vec<MembershipFault> {
        let mut faults = Vec::new();
        let mut unplaced = Vec::new();
        for voter in self.silent_voters() {
            if self.is_superseded(voter) {
                faults.push(MembershipFault::Superseded(voter.clone()));
            } else if !self.is_configured(voter) {
                unplaced.push(voter);
            }
        }

        let learners = self.listed().iter().filter(|it| it.is_learner);
        faults.extend(learners.cloned().map(MembershipFault::Learner));

        // An endpoint may name its member differently than the member names itself. So a silent
        // voter may be the one behind any failed endpoint that matches no member.
        let mut unmatched_endpoints = 0;
        for (url, why) in self.failed_endpoints() {
            let member = self.listed().iter().find(|it| it.is_at(url));
            let is_listed_learner =
                why.kind() == EtcdErrorKind::Learner && !self.listed().is_empty();
            if is_listed_learner || member.is_some_and(|it| self.is_superseded(it)) {
                continue;
            }
            if member.is_none() {
                unmatched_endpoints += 1;
            }

            let url = url.to_owned();
            let why = why.clone();
            if member.is_none() && unplaced.is_empty() && !self.listed().is_empty() {
                faults.push(MembershipFault::NoMember { url, why });
            } else {
                faults.push(MembershipFault::Down { url, why });
            }
        }

        // A single endpoint may be a proxy for members that this site cannot reach.
        if self.endpoints.len() == 1 {
            return faults;
        }
        if unplaced.len() > unmatched_endpoints {
            faults.extend(unplaced.into_iter().cloned().map(MembershipFault::Unlisted));
        }
        if faults.is_empty() && !self.has_member_to_spare() {
            let voters = match self.voters().count() {
                0 => self.endpoints.len(),
                listed => listed,
            };
            faults.push(MembershipFault::FewVoters(voters));
        }
        faults
    }

    /// Empty if the list is unknown.
    fn listed(&self) -> &[EtcdMember] {
        match &self.members {
            Some(Ok(members)) => members,
            Some(Err(_)) | None => &[],
        }
    }

    fn voters(&self) -> impl Iterator<Item = &EtcdMember> {
        self.listed().iter().filter(|it| !it.is_learner)
    }

    fn failed_endpoints(&self) -> impl Iterator<Item = (&str, &EtcdError)> {
        let endpoints = self.endpoints.iter();
        endpoints.filter_map(|it| Some((it.url.as_str(), it.served_by.as_ref().err()?)))
    }

    fn is_superseded(&self, member: &EtcdMember) -> bool {
        let is_silent = |member: &EtcdMember| self.silent_voters().any(|it| it.id == member.id);
        let is_successor = |it: &EtcdMember| it.name == member.name && !is_silent(it);
        !member.name.is_empty() && is_silent(member) && self.listed().iter().any(is_successor)
    }
}

fn survives_failure(serving: usize, voters: usize) -> bool {
    serving.saturating_sub(1) > voters / 2
}

impl fmt::Display for MembershipFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Down { url, why } => write!(f, "an etcd member does not serve: {url}: {why}"),
            Self::NoMember { url, why } => write!(
                f,
                "etcd has no member at the endpoint {url}, which does not serve: {why}"
            ),
            Self::Learner(member) => {
                write!(f, "the etcd member {member} is a learner, and has no vote")
            }
            Self::Superseded(member) => write!(
                f,
                "the etcd member {member} has a successor at another address and does not serve, \
                 but still counts towards the size of the quorum"
            ),
            Self::Unlisted(member) => write!(
                f,
                "the etcd member {member} is not in `store.etcd.endpoints` and does not serve, but \
                 counts towards the size of the quorum"
            ),
            Self::FewVoters(1) => write!(f, "etcd has only one member that votes"),
            Self::FewVoters(count) => write!(f, "etcd has only {count} members that vote"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `members`: a name, the digit of an address, and `+` if it serves there, `-` if it does not,
    /// or `l` for a learner. `endpoints`: the digits of the configured addresses.
    fn census(members: &str, endpoints: &str) -> EtcdCensus {
        let url = |digit: &str| format!("https://192.0.2.{digit}:2479");
        let id = |text: &str| text[1..2].parse::<u64>().unwrap();
        let members = Vec::from_iter(members.split(' '));

        let listed = members.iter().map(|text| EtcdMember {
            id: id(text),
            name: text[..1].to_owned(),
            peer_urls: Vec::new(),
            client_urls: vec![url(&text[1..2])],
            is_learner: text.ends_with('l'),
        });
        let test = |digit: char| TestedEndpoint {
            url: url(&digit.to_string()),
            served_by: match members.iter().find(|it| it.contains(digit)) {
                Some(text) if text.ends_with('+') => Ok(id(text)),
                Some(text) if text.ends_with('l') => Err(EtcdError::reported(
                    "etcdserver: rpc not supported for learner".to_owned(),
                )),
                _ => Err(EtcdError::other("Connection refused")),
            },
        };
        let elsewhere = members
            .iter()
            .filter(|it| it.ends_with('+') && !endpoints.contains(&it[1..2]));

        EtcdCensus {
            endpoints: endpoints.chars().map(test).collect(),
            members: Some(Ok(listed.collect())),
            serving_elsewhere: elsewhere.map(|it| id(it)).collect(),
        }
    }

    fn kinds(census: &EtcdCensus) -> String {
        let kind = |fault| match fault {
            MembershipFault::Down { .. } => "down",
            MembershipFault::NoMember { .. } => "no member",
            MembershipFault::Learner(_) => "learner",
            MembershipFault::Superseded(_) => "superseded",
            MembershipFault::Unlisted(_) => "unlisted",
            MembershipFault::FewVoters(_) => "few",
        };
        Vec::from_iter(census.faults().into_iter().map(kind)).join(", ")
    }

    #[test]
    fn the_real_voters_decide_whether_a_member_can_be_spared() {
        for (members, endpoints, has_spare, faults) in [
            ("a1+ b2+ c3+", "123", true, ""),
            ("a1+ b2+ c3-", "123", false, "down"),
            ("a1+ b2+ c3l", "123", false, "learner"),
            ("a1+ b2+ c3+ d4l", "123", true, "learner"),
            ("a1+ b2+", "123", false, "no member"),
            ("a1+ b2+", "12", false, "few"),
            ("a1+ b2+ c3- c4+", "124", false, "superseded"),
            ("a1+ b2+ c3- c4+", "123", false, "superseded"),
            ("a1+ b2+ c3- d4+", "124", false, "unlisted"),
            ("a1+ b2+ c3- d4-", "123", false, "down, unlisted"),
            ("a1+ b2+ c3+ d4+ e5+", "123", true, ""),
            ("a1+ b2+ c3+ d4+ e5-", "123", true, "unlisted"),
            ("a1+ b2- c3+ d4+ e5+", "12", false, "down"),
            // The third endpoint may be another name of the silent member.
            ("a1+ b2+ c3-", "129", false, "down"),
            // The only endpoint may be a proxy.
            ("a1+ b2- c3-", "1", false, ""),
        ] {
            let census = census(members, endpoints);
            let found = (census.has_member_to_spare(), kinds(&census));
            assert_eq!(
                found,
                (has_spare, faults.to_owned()),
                "{members} at {endpoints}"
            );
        }
    }

    #[test]
    fn without_the_list_each_endpoint_counts_as_a_voter() {
        for (members, has_spare, faults) in
            [("a1+ b2+ c3+", true, ""), ("a1+ b2+ c3l", false, "down")]
        {
            let census = EtcdCensus {
                members: Some(Err(EtcdError::other("no answer in time"))),
                ..census(members, "123")
            };
            let found = (census.has_member_to_spare(), kinds(&census));
            assert_eq!(found, (has_spare, faults.to_owned()), "{members}");
        }
    }
}
