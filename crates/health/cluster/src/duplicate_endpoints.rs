//! Members that are one server under several names.
//!
//! This happens if a virtual address is listed next to the member that holds it, with an alias, or
//! with a name that was pointed at the new writer. One server then answers for two members, which
//! looks like two leaders or two votes. The server is judged once, under a name that answers, and
//! its other names do not count as voters.
//!
//! Names that once led to the same server stay grouped until one of them answers for another
//! server, because all of them fall silent together when the server dies. A silent name still
//! decides the standing of its own region, since it may have been pointed elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_config::Group;

use super::absent::standing_without_reports;
use super::case::Case;
use super::{Judgement, Linearizable, Round};

/// The servers that have answered for more than one member.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DuplicateEndpoints {
    /// The positions of each server's members. Only the first of them is judged.
    members_by_server: BTreeMap<String, Vec<usize>>,
}

impl DuplicateEndpoints {
    /// Records a round, and returns whether the set of judged members has changed.
    pub(super) fn record(&mut self, round: &Round) -> bool {
        let skipped_before = self.skipped_members();
        let servers: Vec<Option<String>> = round
            .views
            .iter()
            .map(|view| view.facts()?.server())
            .collect();

        // A member leaves its server only by answering for another one.
        for (server, members) in &mut self.members_by_server {
            members.retain(|member| {
                servers[*member]
                    .as_ref()
                    .is_none_or(|current| current == server)
            });
        }

        for (member, server) in servers.into_iter().enumerate() {
            let Some(server) = server else { continue };
            let members = self.members_by_server.entry(server).or_default();
            if !members.contains(&member) {
                members.push(member);
            }
        }
        self.members_by_server
            .retain(|_, members| members.len() > 1);

        // Members that answer come first. The sort is stable, so the judged member stays the same
        // for as long as it answers.
        for members in self.members_by_server.values_mut() {
            members.sort_by_key(|member| !round.views[*member].is_answered());
        }

        self.skipped_members() != skipped_before
    }

    /// The group and the round with every server listed once; `None` if there are no duplicates.
    pub(super) fn deduplicate(&self, group: &Group, round: &Round) -> Option<(Group, Round)> {
        if self.members_by_server.is_empty() {
            return None;
        }

        let skipped = self.skipped_members();
        let judged: Vec<usize> = (0..group.members.len())
            .filter(|member| !skipped.contains(member))
            .collect();

        let members = judged
            .iter()
            .map(|member| group.members[*member].clone())
            .collect();
        let views = judged
            .iter()
            .map(|member| round.views[*member].clone())
            .collect();
        let linearizable = round
            .linearizable
            .as_ref()
            .and_then(|probe| self.reassign_probe(probe, &judged));

        Some((
            Group { members, ..*group },
            Round {
                views,
                linearizable,
                ..*round
            },
        ))
    }

    /// Attributes a quorum probe to the judged member of its server, by its position in `judged`.
    fn reassign_probe(&self, probe: &Linearizable, judged: &[usize]) -> Option<Linearizable> {
        let judged_member = self
            .members_by_server
            .values()
            .find(|members| members.contains(&probe.member))
            .map_or(probe.member, |members| members[0]);
        let member = judged.iter().position(|member| *member == judged_member)?;

        Some(Linearizable {
            member,
            ..probe.clone()
        })
    }

    /// Completes the judgement of the deduplicated group `judged`, so that it covers the configured
    /// group in `case`.
    pub(super) fn complete_judgement(
        &self,
        judgement: &mut Judgement,
        case: &Case<'_>,
        judged: &Group,
    ) {
        for members in self.members_by_server.values() {
            add_skipped_regions(judgement, case, judged, members);
        }

        for members in self.members_by_server.values() {
            add_duplicate_hint(judgement, case, members);
        }
    }

    /// The positions of the members whose server is judged under another name.
    fn skipped_members(&self) -> BTreeSet<usize> {
        self.members_by_server
            .values()
            .flat_map(|members| members.iter().skip(1).copied())
            .collect()
    }
}

/// Adds a standing for each region that has one of a server's `members`, but no judged member.
fn add_skipped_regions(
    judgement: &mut Judgement,
    case: &Case<'_>,
    judged: &Group,
    members: &[usize],
) {
    let server_standing = match judgement.regions.get(&case.region_of(members[0])) {
        Some(standing) => standing.clone(),
        None => judgement.group_standing(),
    };

    for &position in members {
        let region = case.region_of(position);
        if judged.members.iter().any(|member| member.region == region) {
            continue;
        }

        let standing = if case.view(position).is_answered() {
            server_standing.clone()
        } else if judgement.verdict.commits() {
            standing_without_reports(case, &[position])
        } else {
            judgement.group_standing()
        };
        judgement.regions.insert(region, standing);
    }
}

/// Tells the operator that `members` are one server, in the reasons of the group and their regions.
fn add_duplicate_hint(judgement: &mut Judgement, case: &Case<'_>, members: &[usize]) {
    let endpoints = case.list_endpoints(members.iter().copied());
    let hint = format!("; {endpoints} are the same server: list it once");
    judgement.reason.push_str(&hint);

    let regions: BTreeSet<_> = members
        .iter()
        .map(|member| case.region_of(*member))
        .collect();
    for region in regions {
        if let Some((_, reason)) = judgement.regions.get_mut(&region) {
            reason.push_str(&hint);
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::{GroupId, Mono, RegionId};
    use pointsman_config::{
        Application, Cluster, ClusterKind, Endpoint, EtcdOptions, MaximumLag, Member,
        PostgresOptions, UnreachableWriter,
    };

    use super::*;
    use crate::bench::{self, SECOND};
    use crate::{
        DatabaseFacts, Facts, Memory, NodeView, PatroniFacts, RaftFacts, RedisFacts, Standing,
        judge,
    };

    /// Members in regions of their own, what is remembered of them, and a clock.
    struct Bench {
        cluster: Cluster,
        group: Group,
        memory: Memory,
        now: Mono,
    }

    impl Bench {
        fn new(kind: ClusterKind, names: u16) -> Self {
            let members = (0..names).map(|n| Member {
                region: RegionId(n),
                endpoint: Endpoint::Http(format!("http://m{n}:1").parse().unwrap()),
            });
            let cluster = bench::cluster(kind);
            let group = bench::group(members, false);
            Self {
                cluster,
                group,
                memory: Memory::default(),
                now: Mono(100 * SECOND),
            }
        }

        /// One round. A letter per member: the server that answers there, or `x` refused, `-`
        /// silent.
        fn round(&mut self, servers: &str, facts: impl Fn(char) -> Facts) -> Judgement {
            self.now = self.now + SECOND;
            let view = |server| match server {
                'x' => NodeView::Refused("refused".to_owned()),
                '-' => NodeView::Silent("silent".to_owned()),
                _ => NodeView::Answered(facts(server)),
            };
            let views = servers.chars().map(view).collect();
            let round = Round {
                took: SECOND,
                ..Round::of(GroupId(0), views)
            };
            judge(
                &self.cluster,
                &self.group,
                &round,
                &mut self.memory,
                self.now,
            )
        }
    }

    /// The facts of an etcd server that follows `leader` in this term.
    fn etcd(leader: Option<char>, term: u64) -> impl Fn(char) -> Facts {
        move |server| {
            Facts::Raft(RaftFacts {
                cluster: "ours".to_owned(),
                member: server.to_string(),
                leader: leader.map(String::from),
                term,
                index: 50,
                applied: 50,
                ..RaftFacts::default()
            })
        }
    }

    fn standings(judged: &Judgement) -> Vec<Standing> {
        judged
            .regions
            .values()
            .map(|(standing, _)| *standing)
            .collect()
    }

    #[test]
    fn a_doubled_leader_is_one_vote_and_no_split_brain() {
        use Standing::{Degraded, Electing, Quorum, Unknown};
        let mut bench = Bench::new(ClusterKind::Etcd(EtcdOptions::default()), 4);
        for _ in 0..8 {
            let judged = bench.round("aabc", etcd(Some('a'), 3));
            assert_eq!(standings(&judged), [Quorum; 4], "{judged:?}");
            assert_eq!((judged.evidence.voters, judged.evidence.margin), (3, 1));
            let description = "http://m0:1 and http://m1:1 are the same server: list it once";
            assert!(judged.reason.ends_with(description), "{}", judged.reason);
            assert!(judged.regions[&RegionId(1)].1.ends_with(description));
            assert!(!judged.regions[&RegionId(2)].1.ends_with(description));
        }

        // Server `a` is down: half of the names, but only one voter of three.
        assert_eq!(bench.round("xxbc", etcd(None, 4)).verdict, Electing);
        let judged = bench.round("xxbc", etcd(Some('b'), 4));
        assert_eq!(
            (judged.verdict, judged.evidence.voters),
            (Degraded, 3),
            "{judged:?}"
        );

        // A silent name affects its own region alone, whichever of the two it is.
        for (servers, silent) in [("a-bc", 1), ("-abc", 0)] {
            let judged = bench.round(servers, etcd(Some('a'), 5));
            let mut expected = [Quorum; 4];
            expected[silent] = Unknown;
            assert_eq!(
                (judged.verdict, standings(&judged)),
                (Quorum, expected.to_vec()),
                "{servers}"
            );
        }

        // The second name now leads to a server of its own, which is a voter again.
        let judged = bench.round("adbc", etcd(Some('a'), 5));
        assert_eq!((judged.verdict, judged.evidence.voters), (Quorum, 4));
        assert!(!judged.reason.contains("same server"), "{}", judged.reason);

        // A virtual address that moves with the leader.
        assert_eq!(bench.round("abbc", etcd(Some('b'), 6)).evidence.voters, 3);
        assert_eq!(bench.round("acbc", etcd(Some('c'), 7)).evidence.voters, 3);
        assert_eq!(bench.round("acxc", etcd(Some('c'), 7)).evidence.voters, 3);
    }

    #[test]
    fn a_name_that_was_pointed_at_the_new_writer() {
        let options = PostgresOptions {
            local_election: None,
            replication: Default::default(),
            without_synchronous_standby: Default::default(),
            provider: None,
            cloud: None,
            ignore_operator: false,
            password: None,
            ca: None,
            identity: None,
            patroni: None,
            unreachable_writer: UnreachableWriter::Ask,
            crashing_writer: Default::default(),
            monitor: None,
            heartbeat: None,
            maximum_lag: MaximumLag::default(),
            application: Application::default(),
        };
        let mut bench = Bench::new(ClusterKind::Postgres(Box::new(options)), 3);
        let writes = |writer: char| {
            move |server: char| {
                let standby = server != writer;
                let started = u64::from(server);
                let facts = DatabaseFacts {
                    system: 7,
                    started,
                    standby,
                    ..DatabaseFacts::default()
                };
                Facts::Database(DatabaseFacts {
                    streaming: true,
                    timeline: 1,
                    ..facts
                })
            }
        };

        assert_eq!(bench.round("abc", writes('a')).verdict, Standing::Quorum);
        let judged = bench.round("bbc", writes('b'));
        assert_eq!(
            (judged.verdict, judged.evidence.voters),
            (Standing::Quorum, 2),
            "{judged:?}"
        );

        // All names lead to the writer, so that no standby follows it.
        let judged = bench.round("bbb", writes('b'));
        assert_eq!(standings(&judged), [Standing::Degraded; 3], "{judged:?}");

        // Standbys of one writer are servers of their own.
        assert_eq!(bench.round("abc", writes('b')).evidence.voters, 3);
    }

    #[test]
    fn a_server_without_an_identity_is_no_duplicate() {
        let nameless = [
            Facts::Raft(RaftFacts {
                cluster: "dc1".to_owned(),
                ..RaftFacts::default()
            }),
            Facts::Database(DatabaseFacts {
                system: 7,
                ..DatabaseFacts::default()
            }),
            Facts::Patroni(PatroniFacts {
                system: "7".to_owned(),
                ..PatroniFacts::default()
            }),
            Facts::Redis(RedisFacts::default()),
        ];
        assert!(nameless.iter().all(|facts| facts.server().is_none()));
    }
}
