//! The model as the database of simulated daemons: a server in each of two regions, their guards,
//! and the agent.
//!
//! The caller advances the time. An attempt takes one step each second, so faults and the daemons'
//! decisions fall between its steps.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use pointsman_cluster::{LinearizableResult, Round};
use pointsman_promotion::{
    self as promotion, AttemptPlan, AttemptVerdict, Awaited, RegionGuards, RequestTerms, Step,
};
use pointsman_workflow::{
    Act, Call, DatabaseOp, Effect, NodeFenceRecord, Outcome, PROMOTION, RequestState, RetryAdvice,
    Shut, Takeovers,
};

use super::World;
use super::attempt::{Attempt, End};
use super::cloud::Cloud;
use super::cluster::Cluster;
use super::log::Change;
use super::observe::wall;
use super::server::Power;

/// The seconds from a guard's last renewal until it stops its writer, until its lease ends, and
/// until a promotion relies on that.
const GUARD_STOPS_AFTER: u64 = 15;
const GUARD_LEASE: u64 = 20;
const GUARD_PROVEN_AFTER: u64 = 23;
/// The seconds after which a heartbeat that waits counts as hanging.
const HANGS_AFTER: u64 = 15;

/// For each region, whether a site cannot reach its server.
pub type Unreached = [bool; 2];

/// What is wrong with a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    /// The process has ended.
    Crashed,
    /// The host is dead.
    PoweredOff,
    /// Nothing reaches the host.
    CutOff,
    /// Its commits hang.
    Stuck,
}

/// The servers. The first one begins as the writer.
pub struct Database {
    world: World,
    /// Each with the second in which it began.
    faults: [Option<(Fault, u64)>; 2],
    renewed_at: [u64; 2],
}

/// A call in progress.
pub struct Agent {
    attempt: Attempt,
    deadline: u64,
    plan: Box<AttemptPlan>,
    steps: VecDeque<Step>,
    has_acted: bool,
}

impl Agent {
    /// Whether it has begun to fence or to promote.
    pub fn has_acted(&self) -> bool {
        self.has_acted
    }

    fn failure(&self, reason: String, retry: RetryAdvice) -> Outcome {
        let effect = if self.has_acted || self.attempt.has_shut_out {
            Effect::Possible
        } else {
            Effect::None
        };
        Outcome::NotApplied {
            reason,
            retry,
            shut: None,
            effect,
        }
    }
}

impl Database {
    /// A healthy database.
    pub fn new(has_guards: bool) -> Self {
        let mut world = World {
            is_joined: true,
            ..World::new(0, false, Cluster::pair)
        };
        world.cluster.has_guards = has_guards;
        Self {
            world,
            faults: [None; 2],
            renewed_at: [0; 2],
        }
    }

    /// Begins or ends a fault. A server without one starts as soon as its guard allows.
    pub fn set_fault(&mut self, at: usize, fault: Option<Fault>) {
        let cluster = &mut self.world.cluster;
        self.faults[at] = fault.map(|fault| (fault, cluster.now));
        cluster.regions[at].is_isolated = fault == Some(Fault::CutOff);
        cluster.servers[at].is_stuck = fault == Some(Fault::Stuck);
        match fault {
            Some(Fault::Crashed) => cluster.servers[at].stop(Power::Stopped),
            Some(Fault::PoweredOff) => cluster.servers[at].stop(Power::Dead),
            _ => {}
        }
    }

    /// Lets this second begin.
    pub fn tick(&mut self, now: u64) {
        for at in self.world.cluster.all() {
            if self.commits(at) {
                self.world.cluster.write(at, Change::Proof);
            }

            let cluster = &mut self.world.cluster;
            let is_barred = cluster.regions[at].is_barred;
            if !is_barred
                && !matches!(
                    self.faults[at],
                    Some((Fault::PoweredOff | Fault::CutOff, _))
                )
            {
                self.renewed_at[at] = now;
            }

            let server = &mut cluster.servers[at];
            let may_run = !cluster.has_guards
                || !server.is_primary()
                || (!is_barred && now < self.renewed_at[at] + GUARD_STOPS_AFTER);
            match (may_run, self.faults[at]) {
                (true, None) => cluster.start(at),
                (true, _) | (false, Some((Fault::PoweredOff, _))) => {}
                (false, _) => server.stop(Power::Stopped),
            }
        }

        self.world.cluster.now = now - 1;
        self.world.cluster.tick();
        self.world.cloud.work(&mut self.world.cluster);
    }

    /// The provider that a cluster with `promote_with` asks.
    pub fn cloud(&mut self) -> &mut Cloud {
        &mut self.world.cloud
    }

    /// Whether applications commit at a server.
    pub fn commits(&self, at: usize) -> bool {
        self.is_open(at) && self.faults[at].is_none()
    }

    /// Whether a server would accept a commit from a client on its own host.
    pub fn is_open(&self, at: usize) -> bool {
        self.world.cluster.servers[at].accepts_writes()
    }

    /// Whether a server's guard has a lease; `None` without guards.
    pub fn has_lease(&self, at: usize) -> Option<bool> {
        self.world
            .cluster
            .has_guards
            .then(|| self.world.cluster.now < self.renewed_at[at] + GUARD_LEASE)
    }

    /// Makes a server a new copy of the other.
    pub fn rebuild(&mut self, at: usize) {
        let cluster = &mut self.world.cluster;
        cluster.servers[at].log = cluster.servers[1 - at].log.clone();
        cluster.servers[at].replayed = cluster.servers[at].log.len();
        cluster.servers[at].stop(Power::Stopped);
        cluster.repoint(at, 1 - at);
    }

    /// One round of a site's probes.
    pub fn round(&mut self, unreached: Unreached) -> Round {
        self.seen_from(unreached).cluster.round()
    }

    /// The result of a heartbeat at a server that has just answered as the writer.
    pub fn heartbeat(&self, at: usize) -> LinearizableResult {
        match self.faults[at] {
            None => LinearizableResult::Passed,
            Some((Fault::Stuck, since)) if self.world.cluster.now >= since + HANGS_AFTER => {
                LinearizableResult::Hung
            }
            Some(_) => LinearizableResult::Unmeasured("no answer".to_owned()),
        }
    }

    /// What a site's readiness test reports.
    pub fn takeovers(&mut self, op: &DatabaseOp, unreached: Unreached) -> Takeovers {
        let world = self.seen_from(unreached);
        let mut attempt = Attempt::new(world, op.clone(), Act::Observe, String::new(), Vec::new());
        attempt.observe(world, true);
        let guards = RegionGuards {
            lease: world
                .cluster
                .has_guards
                .then_some(Duration::from_secs(GUARD_LEASE)),
            would_stop_writer: false,
        };
        promotion::takeovers(
            &attempt.snapshot,
            op,
            &op.nodes
                .iter()
                .map(|node| (node.region.clone(), guards))
                .collect(),
        )
    }

    /// The fence records that a site can read.
    pub fn memories(&mut self, op: &DatabaseOp, unreached: Unreached) -> Vec<NodeFenceRecord> {
        let world = self.seen_from(unreached);
        let mut attempt = Attempt::new(world, op.clone(), Act::Observe, String::new(), Vec::new());
        attempt.observe(world, true);
        let each = attempt
            .snapshot
            .reachable()
            .map(|(id, state)| NodeFenceRecord {
                cluster: op.cluster.clone(),
                region: op.nodes[id].region.clone(),
                last_move: Ok(state.record.clone().map(Into::into)),
            });
        each.collect()
    }

    /// Begins a site's call.
    pub fn call(&mut self, call: &Call, op: &DatabaseOp, unreached: Unreached) -> Agent {
        let world = self.seen_from(unreached);
        let approved = if call.approved {
            call.hazards.clone().unwrap_or_default()
        } else {
            Default::default()
        };
        let mut attempt = Attempt::new(
            world,
            op.clone(),
            call.act,
            call.idempotency_key(),
            approved,
        );
        attempt.token = call.token;
        attempt.took_over = RequestTerms::of(op).map(|terms| terms.took_over);
        attempt.begin(world);
        let deadline = attempt.began + call.timeout.as_secs() * 2 / 3;
        Agent {
            attempt,
            deadline,
            plan: Box::default(),
            steps: VecDeque::new(),
            has_acted: false,
        }
    }

    /// Lets a call work for a second. Returns its outcome once it has ended.
    pub fn advance(
        &mut self,
        agent: &mut Agent,
        unreached: Unreached,
        is_withdrawn: bool,
    ) -> Option<Outcome> {
        self.seen_from(unreached);
        let outcome = self.step(agent, is_withdrawn).err()?;
        if matches!(outcome, Outcome::NotApplied { .. } | Outcome::Ask { .. })
            && outcome.request().is_none()
        {
            agent.attempt.clean_up(&mut self.world, &End::NotApplied);
        }
        Some(outcome)
    }

    fn step(&mut self, agent: &mut Agent, is_withdrawn: bool) -> Result<(), Outcome> {
        let attempt = &agent.attempt;

        // This comes a second after the request, so that a site can fail in between.
        if let Some(request) = attempt.cloud_request.clone() {
            let state = request.state;
            let reason = format!("{:?}", request.state);
            let mut regions = attempt.op.nodes.iter().map(|node| &node.region);
            let region = regions
                .find(|it| attempt.has_shut_out && **it != attempt.op.region)
                .cloned();
            let shut = Some(Box::new(Shut {
                request: Some(request),
                region,
                ..Shut::since(wall(attempt.began))
            }));
            return Err(match state {
                RequestState::Announced => Outcome::NotApplied {
                    reason,
                    retry: RetryAdvice::Backoff,
                    shut,
                    effect: Effect::Possible,
                },
                RequestState::Unconfirmed | RequestState::Accepted => {
                    Outcome::Unknown { reason, shut }
                }
            });
        }

        if is_withdrawn && attempt.op.sent_request().is_some() {
            return Err(Outcome::Unknown {
                reason: "resolved".to_owned(),
                shut: None,
            });
        }

        let is_back = promotion::reason_to_yield(&attempt.snapshot, &attempt.request()).is_some();
        if (is_withdrawn || is_back)
            && attempt.promotes()
            && !agent.has_acted
            && !attempt.has_shut_out
        {
            return Err(Outcome::yielded("the outage may be over".to_owned()));
        }

        if agent.steps.is_empty() && !self.assess(agent)? {
            return Ok(());
        }

        if let Some(step) = agent.steps.pop_front() {
            if step.bars_region() && agent.attempt.find_returned(&mut self.world) {
                agent.steps.clear();
                return Ok(());
            }

            agent.has_acted |= !step.is_preparation();
            if agent
                .attempt
                .perform(&mut self.world, &agent.plan, &step)
                .is_err()
            {
                return Err(agent.failure(format!("{step:?} has failed"), RetryAdvice::Backoff));
            }

            match step {
                Step::StopByGuard(at)
                    if self.world.cluster.now < self.renewed_at[at] + GUARD_PROVEN_AFTER =>
                {
                    agent.steps.push_front(step);
                }
                step => agent.attempt.done.push(step),
            }
        }

        if !agent.steps.is_empty()
            || agent.plan.steps.last() == Some(&Step::Recheck)
            || agent.attempt.cloud_request.is_some()
        {
            return Ok(());
        }

        Err(match agent.attempt.finish(&mut self.world, &agent.plan) {
            End::Applied { promotion, owed } => {
                let token = promotion.map(|(_, token)| (PROMOTION.to_owned(), token.to_string()));
                Outcome::applied_owing("done".to_owned(), BTreeMap::from_iter(token), owed)
            }
            _ => Outcome::Unreachable {
                reason: "no answer".to_owned(),
                shut: None,
            },
        })
    }

    /// Asks the rules. Returns whether there is a plan.
    fn assess(&mut self, agent: &mut Agent) -> Result<bool, Outcome> {
        let has_time = self.world.cluster.now < agent.deadline;
        match promotion::assess(&agent.attempt.snapshot, &agent.attempt.request()) {
            AttemptVerdict::Go(plan) | AttemptVerdict::Already(plan) => {
                agent.steps = plan.steps.clone().into();
                agent.plan = plan;
                Ok(true)
            }
            AttemptVerdict::Wait { awaited, .. } if has_time || agent.attempt.patient => {
                agent.attempt.patient = has_time && awaited != Awaited::EarlierAttempt;
                agent.attempt.observe(
                    &mut self.world,
                    !matches!(awaited, Awaited::Stream(_) | Awaited::EarlierAttempt),
                );
                Ok(false)
            }
            AttemptVerdict::Wait { why, .. } => Err(agent.failure(why, RetryAdvice::Backoff)),
            AttemptVerdict::Refuse(refusals) => {
                Err(agent.failure(refusals[0].to_string(), refusals[0].retry))
            }
            AttemptVerdict::Ask { question, hazards } => Err(Outcome::Ask {
                question,
                hazards,
                shut: None,
            }),
            AttemptVerdict::Unreachable(reason) => Err(Outcome::Unreachable { reason, shut: None }),
            AttemptVerdict::Stale(reason) => Err(Outcome::Stale { reason }),
        }
    }

    fn seen_from(&mut self, unreached: Unreached) -> &mut World {
        for (region, is_unreached) in self.world.cluster.regions.iter_mut().zip(unreached) {
            region.is_hidden = is_unreached || region.is_isolated;
        }
        &mut self.world
    }
}
