//! Members that are one server under several names.
//!
//! Causes are a virtual address beside the member that holds it, an alias, or a name that was
//! pointed at the new writer. One server then answers for two members, which looks like two leaders
//! or two votes. The server is judged once, by a name that answers, and the group has that many
//! voters fewer.
//!
//! Names that once led to the same server stay grouped until one of them answers for another
//! server, because all of them fall silent together when the server dies. A silent name still
//! decides the standing of its own region, since it may have been pointed elsewhere.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_config::Group;

use super::absent::standing_without_reports;
use super::case::Case;
use super::{Judgement, NodeView, Round, Standing};

/// By server: the positions of the members that it answered for, first the one that is judged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct DuplicateEndpoints(BTreeMap<String, Vec<usize>>);

impl DuplicateEndpoints {
    /// Records a round; returns whether the set of judged members has changed.
    pub(super) fn note(&mut self, round: &Round) -> bool {
        let answers = |position: usize| matches!(round.views[position], NodeView::Answered(_));
        let servers: Vec<Option<String>> = round
            .views
            .iter()
            .map(|view| match view {
                NodeView::Answered(facts) => facts.server(),
                _ => None,
            })
            .collect();
        let mut names = std::mem::take(&mut self.0);
        let before: BTreeSet<usize> = extra(&names).collect();
        for (server, places) in &mut names {
            places.retain(|place| servers[*place].as_ref().is_none_or(|other| other == server));
        }

        for (place, server) in servers.into_iter().enumerate() {
            let Some(server) = server else { continue };
            let places = names.entry(server).or_default();
            if !places.contains(&place) {
                places.push(place);
            }
        }

        names.retain(|_, places| places.len() > 1);
        names
            .values_mut()
            .for_each(|places| places.sort_by_key(|place| !answers(*place)));
        self.0 = names;
        before != extra(&self.0).collect()
    }

    /// The group and the round with every server listed once; `None` if there are no duplicates.
    pub(super) fn once(&self, group: &Group, round: &Round) -> Option<(Group, Round)> {
        if self.0.is_empty() {
            return None;
        }

        let extra: BTreeSet<usize> = extra(&self.0).collect();
        let kept: Vec<usize> = (0..group.members.len())
            .filter(|place| !extra.contains(place))
            .collect();
        let linearizable = round.linearizable.clone().and_then(|mut proof| {
            let named = self
                .0
                .values()
                .find(|places| places.contains(&proof.member));
            let counts = named.map_or(proof.member, |places| places[0]);
            proof.member = kept.iter().position(|place| *place == counts)?;
            Some(proof)
        });
        let members = kept
            .iter()
            .map(|place| group.members[*place].clone())
            .collect();
        let views = kept
            .iter()
            .map(|place| round.views[*place].clone())
            .collect();
        Some((
            Group { members, ..*group },
            Round {
                views,
                linearizable,
                ..*round
            },
        ))
    }

    /// Adds the regions that only have duplicates of servers elsewhere, and a hint to list each
    /// server once.
    pub(super) fn add_to(&self, judgement: &mut Judgement, case: &Case<'_>, once: &Group) {
        let commits = matches!(
            judgement.verdict,
            Standing::Quorum | Standing::Degraded | Standing::Recovering
        );
        for places in self.0.values() {
            let region = |place: usize| case.group.members[place].region;
            let whole = (judgement.verdict, judgement.reason.clone());
            let server = judgement
                .regions
                .get(&region(places[0]))
                .cloned()
                .unwrap_or(whole);
            for place in places.iter().copied() {
                if once
                    .members
                    .iter()
                    .any(|member| member.region == region(place))
                {
                    continue;
                }

                let view = &case.round.views[place];
                let standing = match view {
                    NodeView::Answered(_) => server.clone(),
                    _ if commits => standing_without_reports([view]),
                    _ => (judgement.verdict, judgement.reason.clone()),
                };
                judgement.regions.insert(region(place), standing);
            }
        }

        for places in self.0.values() {
            let names: Vec<String> = places
                .iter()
                .map(|place| case.place(*place).to_string())
                .collect();
            let description = format!(
                "; {} are the same server: list it once",
                names.join(" and ")
            );
            judgement.reason.push_str(&description);
            let regions: BTreeSet<_> = places
                .iter()
                .map(|place| case.group.members[*place].region)
                .collect();
            for region in regions {
                if let Some((_, reason)) = judgement.regions.get_mut(&region) {
                    reason.push_str(&description);
                }
            }
        }
    }
}

/// Positions of members whose server is already judged under another name.
fn extra(names: &BTreeMap<String, Vec<usize>>) -> impl Iterator<Item = usize> {
    names
        .values()
        .flat_map(|places| places.iter().skip(1).copied())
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
    use crate::{DatabaseFacts, Facts, Memory, PatroniFacts, RaftFacts, RedisFacts, judge};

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
            heartbeat: None,
            maximum_lag: MaximumLag::default(),
            application: Application::default(),
        };
        let mut bench = Bench::new(ClusterKind::Postgres(options), 3);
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
