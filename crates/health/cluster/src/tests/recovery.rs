//! A proven loss lasts while our view of it decays, and ends when the system really recovers.
//!
//! Each seed takes a system and a world in which a group or a region is lost. The world then stays
//! as it is, while members stop answering us, probes become inconclusive, reports lose their
//! details, and the daemon restarts. Nothing that was lost may serve meanwhile. Once the world is
//! healthy, everything must serve again.

use std::collections::BTreeSet;

use fastrand::Rng;
use pointsman_base::{Mono, RegionId};
use pointsman_config::{Cluster, Group, Member};
use pointsman_test_support::seeds;

use super::Watch;
use super::systems::{self, Notion, System};
use super::world::{Unheard, Voter, World};
use crate::bench::{self, SECOND};
use crate::{
    Facts, Judgement, LinearizableResult, LossProof, Memory, NodeView, Round, ShardScope, Shards,
};

const SYSTEMS: [fn() -> System; 11] = [
    systems::etcd,
    systems::without_terms,
    systems::anonymous,
    systems::leased,
    systems::component,
    systems::peers,
    systems::live,
    systems::patroni,
    systems::sentinel,
    systems::cassandra,
    systems::canary,
];
/// The region of each voter.
const LAYOUTS: [&[u16]; 4] = [&[0, 0, 0], &[0, 1, 2], &[0, 0, 1], &[0, 0, 1, 1, 2]];
/// Enough rounds for every verdict to become final.
const SETTLING_ROUNDS: usize = 20;

/// A fault that the members of a healthy world report, apart from their quorum.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum ReportedFault {
    None,
    /// Each member counts its own parts, and those of the first member are lost.
    LostParts,
    ReadOnly,
}

struct Trial<'a> {
    watch: Watch<'a>,
    world: World,
    fault: ReportedFault,
    story: Vec<String>,
}

impl Trial<'_> {
    /// Judges one round, of which `obscure` may hide something.
    fn round(&mut self, obscure: impl FnOnce(&mut Round)) -> Judgement {
        self.world.round += 1;
        let (now, mut round) = self.watch.ask(&self.world);
        for (position, view) in round.views.iter_mut().enumerate() {
            report_fault(view, position, self.fault);
        }

        obscure(&mut round);

        let views: Vec<&str> = round.views.iter().map(NodeView::as_str).collect();
        let seen = format!("{views:?} {:?}", round.linearizable);
        let judgement = self.watch.hear(&(now, round));
        self.story
            .push(format!("{seen} => {:?}", judgement.regions));
        judgement
    }

    fn settle(&mut self, obscure: impl Fn(&mut Round)) -> Judgement {
        (0..SETTLING_ROUNDS)
            .map(|_| self.round(&obscure))
            .last()
            .expect("there are rounds")
    }

    /// Keeps only what the store keeps.
    fn restart(&mut self, lost: &[RegionId]) {
        let before = std::mem::replace(&mut self.watch.memory, Memory::well());
        for region in lost {
            self.watch
                .memory
                .resume_loss(*region, &before.loss_proofs(*region));
        }
        self.story.push("restart".to_owned());
    }
}

fn report_fault(view: &mut NodeView, position: usize, fault: ReportedFault) {
    match view {
        NodeView::Answered(Facts::Peer(facts)) => {
            let lost = if fault == ReportedFault::LostParts && position == 0 {
                90
            } else {
                0
            };
            facts.shards = Some(Shards {
                scope: ShardScope::Own,
                total: 100,
                lost,
                ..Shards::default()
            });
        }
        NodeView::Answered(Facts::Raft(facts)) => {
            facts.refuses_writes = fault == ReportedFault::ReadOnly;
        }
        NodeView::Answered(Facts::Component(facts)) => {
            facts.read_only = fault == ReportedFault::ReadOnly;
        }
        _ => {}
    }
}

fn make_probe_inconclusive(round: &mut Round) {
    if let Some(probe) = &mut round.linearizable {
        probe.result = LinearizableResult::Unmeasured("permission denied".to_owned());
    }
}

/// Takes information from a round at random, without adding any that is false.
fn obscure(rng: &mut Rng, round: &mut Round, may_crash: impl Fn(usize) -> bool) {
    for (position, view) in round.views.iter_mut().enumerate() {
        match (rng.u8(0..20), &mut *view) {
            (0, _) => *view = NodeView::Denied("denied".to_owned()),
            (1, _) => *view = NodeView::Malformed("bad gateway".to_owned()),
            (2, _) => *view = NodeView::Unmeasured("no such name".to_owned()),
            (3, _) => *view = NodeView::Silent("silent".to_owned()),
            (4 | 5, _) if may_crash(position) => *view = NodeView::Refused("refused".to_owned()),
            (6 | 7, NodeView::Answered(Facts::Peer(facts))) => facts.shards = None,
            (6 | 7, NodeView::Answered(Facts::Patroni(facts))) => facts.members.clear(),
            _ => {}
        }
    }
    match rng.u8(0..4) {
        0 => make_probe_inconclusive(round),
        1 => round.linearizable = None,
        _ => {}
    }
}

/// Plays one seed, and returns the proofs of its losses.
fn play(seed: u64) -> BTreeSet<LossProof> {
    let rng = &mut Rng::with_seed(seed);
    let number = rng.usize(..SYSTEMS.len());
    let system = SYSTEMS[number]();
    let regions = LAYOUTS[rng.usize(..LAYOUTS.len())];
    let (cluster, group) = configure(&system, regions);
    let memory = Memory::default();
    let watch = Watch {
        system: &system,
        cluster: &cluster,
        group: &group,
        memory,
        now: Mono(SECOND),
        turn: 0,
    };
    let healthy = vec![Voter::Up; regions.len()];
    let world = World {
        voters: healthy.clone(),
        regions: regions.to_vec(),
        learners: Vec::new(),
        unheard: Unheard::Down,
        round: 0,
    };
    let mut trial = Trial {
        watch,
        world,
        fault: ReportedFault::None,
        story: Vec::new(),
    };
    trial.settle(|_| {});
    trial.story.clear();

    match rng.u8(0..6) {
        0 => trial.fault = ReportedFault::LostParts,
        1 => trial.fault = ReportedFault::ReadOnly,
        _ => {
            let states = system
                .states
                .iter()
                .filter(|state| !matches!(state, Voter::Old | Voter::Lagging));
            let states: Vec<Voter> = states.copied().collect();
            for voter in &mut trial.world.voters {
                if rng.bool() {
                    *voter = states[rng.usize(..states.len())];
                }
            }
        }
    }

    let broken = trial.settle(|_| {});
    let lost: Vec<RegionId> = broken
        .regions
        .iter()
        .filter(|(_, it)| it.0.is_lost())
        .map(|it| *it.0)
        .collect();
    let proofs: BTreeSet<_> = lost
        .iter()
        .flat_map(|region| trial.watch.memory.loss_proofs(*region))
        .collect();
    let context = format!(
        "seed {seed}, system {number}, {:?}, {:?}",
        trial.world, trial.fault
    );

    for _ in 0..40 {
        if rng.u8(0..20) == 0 {
            trial.restart(&lost);
        }

        // A member that is out of the group may crash without changing the truth.
        let world = trial.world.clone();
        let may_crash = |position: usize| !world.takes_part(position % regions.len());
        let judgement = trial.round(|round| obscure(rng, round, may_crash));
        for region in &lost {
            let serves = judgement.regions[region].0.serves();
            assert!(
                !serves,
                "{region:?} has not recovered: {context}\n{}",
                trial.story.join("\n")
            );
        }
    }

    // Members that have admitted the loss are believed again, even if the quorum probe never works.
    let needs_probe = trial.world.count(Voter::Hung) > 0 || system.notion == Notion::Replicas;
    trial.world.voters = healthy;
    trial.fault = ReportedFault::None;
    let recovered = if needs_probe {
        trial.settle(|_| {})
    } else {
        trial.settle(make_probe_inconclusive)
    };
    let all_serve = recovered
        .regions
        .values()
        .all(|(standing, _)| standing.serves());
    assert!(
        all_serve && recovered.verdict.serves(),
        "no recovery: {context}\n{}",
        trial.story.join("\n")
    );
    proofs
}

fn configure(system: &System, regions: &[u16]) -> (Cluster, Group) {
    let all = (0..system.members).flat_map(|_| regions).enumerate();
    let members = all.map(|(at, region)| Member {
        region: RegionId(*region),
        endpoint: (system.endpoint)(at, regions.len()),
    });
    let is_inside = regions.iter().all(|region| *region == 0);
    (
        bench::cluster(system.kind.clone()),
        bench::group(members, is_inside),
    )
}

#[test]
fn only_a_real_recovery_ends_a_proven_loss() {
    for seed in seeds(300) {
        play(seed);
    }
}

#[test]
fn the_seeds_reach_the_proofs_that_can_become_unavailable() {
    use LossProof::{Isolation, LostParts, MemberList, QuorumProbe, ReadOnly};
    let reached: BTreeSet<LossProof> = (0..300).flat_map(play).collect();
    assert_eq!(
        reached,
        BTreeSet::from([QuorumProbe, LostParts, ReadOnly, Isolation, MemberList])
    );
}
