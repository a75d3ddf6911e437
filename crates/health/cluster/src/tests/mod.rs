//! One truth table for all families: every voter in every state, over one, two and three regions,
//! with the voters that are out of sight doing one thing or another.
//!
//! A model of the world knows whether a majority can commit (`world.rs`). Each system reports what
//! it would in that world, lies included (`systems.rs`), and the judge is given these reports for
//! long enough. Then:
//! * a group that can commit was never called lost, not even for a moment, nor was a region whose
//!   voters take part,
//! * a group that cannot commit is called lost, unless all that is seen leaves open that it can,
//! * a group that is seen to have a quorum can spare as many voters as is true.
//!
//! Worlds that differ only in what is out of sight may lead to the same reports. These are judged
//! once, and the verdict is held against the truth of each such world.
//!
//! Databases with one writer have a table of their own (`database/tests.rs`): their servers have no
//! votes, so that an old writer that is cut off keeps committing, whichever server a majority sees.

mod allowed;
mod recovery;
mod systems;
mod world;

use Standing::NoQuorum;
use pointsman_base::{GroupId, Mono, RegionId};
use pointsman_config::{Cluster, Group, Member};
use pointsman_test_support::every;

use self::allowed::{of_group, of_learners, of_region};
use self::systems::System;
use self::world::{LEARNERS, Unheard, Voter, World};
use super::bench::{self, SECOND};
use super::{
    Judgement, Linearizable, LinearizableResult, Memory, NodeView, Round, Standing, judge,
};

/// How many voters each region has; the order of the regions does not matter. Of an even number of
/// voters a majority is one more than half.
const SIZES: [&[usize]; 14] = [
    &[2],
    &[1, 1],
    &[3],
    &[2, 1],
    &[1, 1, 1],
    &[4],
    &[3, 1],
    &[2, 2],
    &[2, 1, 1],
    &[5],
    &[4, 1],
    &[3, 2],
    &[3, 1, 1],
    &[2, 2, 1],
];

/// There are tens of thousands of worlds with five voters. A run tries one in this many of them,
/// and the runs of all systems together cover most.
const LARGE_WORLDS: u32 = 288;

/// Time between rounds; the time to truth is five seconds.
const PACE: std::time::Duration = std::time::Duration::from_secs(2);

/// One system that is asked round by round, what is remembered of it, and a clock.
struct Watch<'a> {
    system: &'a System,
    cluster: &'a Cluster,
    group: &'a Group,
    memory: Memory,
    now: Mono,
    turn: usize,
}

impl Watch<'_> {
    /// The answers of the next round, and when it ends.
    fn ask(&mut self, world: &World) -> (Mono, Round) {
        self.now = self.now + PACE;
        let voters = world.voters.len();
        let machines = voters + world.learners.len();
        let view = |member: usize| match (member % machines, world.state(member % machines)) {
            (_, Voter::Refused) => NodeView::Refused("refused".to_owned()),
            (n, Voter::Denied) => match n % 3 {
                0 => NodeView::Denied("who are you?".to_owned()),
                1 => NodeView::Malformed("no healthy upstream".to_owned()),
                _ => NodeView::Unmeasured("no such name".to_owned()),
            },
            (_, Voter::Silent) => NodeView::Silent("silent".to_owned()),
            _ => NodeView::Answered((self.system.facts)(world, member)),
        };

        let views: Vec<NodeView> = (0..machines * self.system.members).map(view).collect();
        let answering: Vec<usize> = (0..voters).filter(|n| world.answers(*n)).collect();
        let linearizable = (self.system.proofs && !answering.is_empty()).then(|| {
            self.turn += 1;
            let member = answering[self.turn % answering.len()];
            let result = match world.voters[member] {
                Voter::Up if world.takes_part(member) => LinearizableResult::Passed,
                Voter::Up | Voter::Electing => LinearizableResult::NoQuorum("no leader".to_owned()),
                _ => LinearizableResult::Hung,
            };
            Linearizable {
                at: self.now,
                member,
                result,
            }
        });
        (
            self.now,
            Round {
                linearizable,
                took: SECOND,
                ..Round::of(GroupId(0), views)
            },
        )
    }

    fn hear(&mut self, (now, round): &(Mono, Round)) -> Judgement {
        judge(self.cluster, self.group, round, &mut self.memory, *now)
    }
}

/// Compares the judgements of a system with the truth in every world; returns the number of worlds.
fn holds(system: &System, name: &str) -> usize {
    let cluster = bench::cluster(system.kind.clone());
    let large = every(LARGE_WORLDS, name);
    let learners: &[&[Voter]] = if system.learners { &LEARNERS } else { &[&[]] };
    let mut worlds = 0;
    let learners = || learners.iter().enumerate();
    for (sizes, (turn, learners)) in SIZES
        .iter()
        .flat_map(|sizes| learners().map(move |them| (*sizes, them)))
    {
        let n: usize = sizes.iter().sum();
        let across = sizes.len() > 1;

        // Members without a vote are in the first region, or in one that has no other members.
        let apart = (across && !learners.is_empty() && turn.is_multiple_of(2))
            .then_some(sizes.len() as u16);
        let regions = (0u16..)
            .zip(sizes)
            .flat_map(|(region, size)| vec![region; *size]);
        let with_learners = regions
            .clone()
            .chain(learners.iter().map(|_| apart.unwrap_or(0)));
        let all = (0..system.members)
            .flat_map(|_| with_learners.clone())
            .enumerate();
        let members = all.map(|(at, region)| Member {
            region: RegionId(region),
            endpoint: (system.endpoint)(at, n),
        });
        let group = bench::group(members, !across);
        let mut well = Watch {
            system,
            cluster: &cluster,
            group: &group,
            memory: Memory::default(),
            now: Mono(100 * SECOND),
            turn: 0,
        };
        let mut healthy = World {
            voters: vec![Voter::Up; n],
            regions: regions.collect(),
            learners: vec![Voter::Up; learners.len()],
            unheard: Unheard::Down,
            round: 0,
        };
        for _ in 0..n + 5 {
            healthy.round += 1;
            let asked = well.ask(&healthy);
            let judged = well.hear(&asked);
            assert!(
                judged.verdict <= Standing::Degraded || healthy.round == 1,
                "{judged:#?}"
            );
        }

        let mut told = Vec::new();
        let mut judgements = Vec::new();
        for mut world in World::all(sizes, system.states, |number| n < 5 || large(number)) {
            if !system.lasting() && world.count(Voter::Old) > 0 && !world.commits() {
                continue;
            }

            worlds += 1;
            world.learners = learners.to_vec();
            let mut watch = Watch {
                memory: well.memory.clone(),
                ..well
            };

            // Long enough to ask every voter twice for what takes a quorum, and to outlast the time
            // to truth.
            let rounds = 1..=(2 * n).max(8) + system.patience + 1;
            let asked: Vec<_> = rounds
                .map(|round| {
                    world.round = healthy.round + round as u64;
                    watch.ask(&world)
                })
                .collect();
            if asked != told {
                judgements = asked.iter().map(|round| watch.hear(round)).collect();
                told = asked;
            }

            let (judged, on_the_way) = judgements.split_last().expect("there are rounds");
            for judged in on_the_way {
                let story = || format!("{world:?}: {judged:#?}");
                let lost = |standing: Standing| matches!(standing, NoQuorum | Standing::SplitBrain);
                assert!(
                    !(world.commits() && lost(judged.verdict)),
                    "a lie on the way: {}",
                    story()
                );
                for n in (0..n).filter(|n| world.voters[*n] == Voter::Up && world.takes_part(*n)) {
                    let standing = judged.regions[&RegionId(world.regions[n])].0;
                    assert!(
                        !lost(standing),
                        "a lie of region {} on the way: {}",
                        world.regions[n],
                        story()
                    );
                }

                if let Some(region) = apart
                    && learners.contains(&Voter::Up)
                    && world.commits()
                    && world.unheard != Unheard::Elsewhere
                {
                    let standing = judged.regions[&RegionId(region)].0;
                    assert!(
                        !lost(standing),
                        "a lie of those without a vote on the way: {}",
                        story()
                    );
                }
            }

            let allowed = of_group(system, &world, across);
            assert!(
                allowed.contains(&judged.verdict),
                "not {allowed:?}: {world:?}: {judged:#?}"
            );
            if let Some(region) = apart {
                let allowed = of_learners(&world, judged.verdict);
                let standing = judged.regions[&RegionId(region)].0;
                assert!(
                    allowed.contains(&standing),
                    "learners not {allowed:?}: {world:?}: {judged:#?}"
                );
            }

            if across {
                for region in 0..sizes.len() as u16 {
                    let allowed = of_region(system, &world, region, judged.verdict);
                    let standing = judged.regions[&RegionId(region)].0;
                    assert!(
                        allowed.contains(&standing),
                        "region {region} not {allowed:?}: {world:?}: {judged:#?}"
                    );
                }
            }
        }
    }

    worlds
}

macro_rules! truth {
    ($($name:ident),*) => {$(
        #[test]
        fn $name() {
            let worlds = holds(&systems::$name(), stringify!($name));
            assert!(worlds > 1_000, "only {worlds} worlds");
        }
    )*};
}

truth!(
    etcd,
    without_terms,
    some_terms,
    anonymous,
    listed,
    leased,
    mongodb,
    component,
    peers,
    live,
    patroni,
    sentinel,
    learners,
    observers,
    cassandra,
    canary
);
