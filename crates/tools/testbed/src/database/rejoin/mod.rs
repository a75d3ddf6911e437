//! `role: standby` stages for PostgreSQL and Valkey. They run the agent's loop one action at a
//! time, so that faults and whole moves can happen between two steps, and steps between those of a
//! move.
//!
//! PostgreSQL's agent runs on the server's host. It sees the servers that its region is linked to,
//! and it continues when the daemon dies. `resync` has Valkey's stage.

mod checks;
mod disturbances;
mod lineage;
mod resync;
mod run;

use pointsman_workflow::{DatabaseOp, Hazard, LostCommits};

use self::run::{Ended, Run};
use super::World;
use super::log::Product;
use super::server::{Holder, Power};

/// How many steps an attempt without faults may need.
const STEPS_MAX: u32 = 60;

/// A stage that is not done.
#[derive(Clone)]
pub(super) struct Rejoin {
    policy: LostCommits,
    approved: Vec<Hazard>,
    /// The hazards of the question that waits for an approval.
    asked: Option<Vec<Hazard>>,
    /// The attempt that the agent is working on.
    run: Option<Box<Run>>,
}

impl Rejoin {
    fn new(policy: LostCommits) -> Self {
        Self {
            policy,
            approved: Vec::new(),
            asked: None,
            run: None,
        }
    }
}

impl World {
    /// Starts, approves or retries the stage for some server, which may be the writer.
    pub fn begin_rejoin(&mut self) {
        let cluster = &self.cluster;
        let is_sensible = self.rng.u32(..5) > 0;
        let is_apart = |at: &usize| {
            cluster.servers[*at].connection.is_none() && !cluster.servers[*at].accepts_writes()
        };
        let servers: Vec<usize> = cluster
            .all()
            .filter(|at| !is_sensible || is_apart(at))
            .collect();
        let Some(at) = self.rng.choice(servers) else {
            return;
        };
        if cluster.product.has_gtids() {
            return;
        }
        if self.cluster.has_operator() {
            self.rejoin_by_operator(at);
            return;
        }

        let at = self.rejoined_with(at)[0];
        let policy = if self.rng.u32(..3) == 0 {
            LostCommits::Save
        } else {
            LostCommits::Ask
        };
        self.rejoins.entry(at).or_insert(Rejoin::new(policy));
        self.call_agent(at);
    }

    /// The servers that one stage changes together with this one.
    fn rejoined_with(&self, at: usize) -> Vec<usize> {
        let cluster = &self.cluster;
        let is_regional = self.cluster.product == Product::Valkey;
        let is_near = |other: &usize| cluster.servers[*other].region == cluster.servers[at].region;
        cluster
            .all()
            .filter(|other| *other == at || (is_regional && is_near(other)))
            .collect()
    }

    /// Approves the open question, and starts an attempt unless one is running.
    fn call_agent(&mut self, at: usize) {
        let server = &self.cluster.servers[at];
        let can_call = self.daemon.is_running
            && server.power != Power::Dead
            && !self.cluster.regions[server.region].is_hidden;
        let promoted = self.daemon.promotion.map(|(_, token)| token);
        let region = format!("r{}", server.region);
        let op = DatabaseOp {
            promoted,
            region,
            context: self.daemon.context(),
            ..self.daemon.op.clone()
        };
        let token = self.daemon.next_token();
        let Some(rejoin) = self
            .rejoins
            .get_mut(&at)
            .filter(|it| can_call && it.run.is_none())
        else {
            return;
        };

        rejoin.approved = rejoin.asked.take().unwrap_or(rejoin.approved.clone());
        let policy = rejoin.policy;
        let approved = rejoin.approved.clone();
        rejoin.run = Some(Box::new(Run::new(at, op, token, policy, approved.clone())));
        trace!(
            self,
            "rejoin of s{at}: an attempt begins, {policy:?}, approved: {approved:?}"
        );
    }

    /// Whether some agent is working.
    pub fn is_rejoining(&self) -> bool {
        self.rejoins.values().any(|rejoin| rejoin.run.is_some())
    }

    /// Lets each agent perform its next step, or die.
    pub fn advance_rejoins(&mut self) {
        for at in self.cluster.all() {
            let Some(mut run) = self
                .rejoins
                .get_mut(&at)
                .and_then(|rejoin| rejoin.run.take())
            else {
                continue;
            };

            let is_on_host = self.cluster.product == Product::Postgres;
            let dies = (is_on_host && self.cluster.servers[at].power == Power::Dead)
                || self.rng.u32(..200) < self.interference;
            let result = if dies {
                Err(Ended::Killed)
            } else {
                run.step(self)
            };
            if result.is_err() {
                for locked in self.rejoined_with(at) {
                    self.cluster.servers[locked]
                        .lock
                        .take_if(|holder| *holder == Holder::Rejoin);
                }
            }

            let Some(rejoin) = self.rejoins.get_mut(&at) else {
                continue;
            };
            let Err(ended) = result else {
                rejoin.run = Some(run);
                continue;
            };

            match &ended {
                Ended::Done => drop(self.rejoins.remove(&at)),
                Ended::Asked(hazards) => rejoin.asked = Some(hazards.clone()),
                Ended::Killed if !self.cluster.servers[at].is_running() => {
                    self.reach("rejoin: killed while the server is stopped");
                }
                Ended::Killed | Ended::Refused => {}
            }

            trace!(self, "rejoin of s{at}: {ended:?}");
        }
    }

    /// Kills all agents, and cancels their stages.
    pub fn cancel_rejoins(&mut self) {
        self.rejoins.clear();
        self.cluster
            .servers
            .iter_mut()
            .for_each(|server| server.lock = None);
    }

    /// Runs a stage without faults. Returns whether the server follows the writer then.
    pub fn rejoin(&mut self, at: usize, writer: usize, approves: bool) -> bool {
        if self.cluster.has_operator() {
            return self.rejoin_by_operator(at)
                == Some(pointsman_promotion::provider::Rejoin::Done)
                && self.cluster.has_prefix_of(at, writer);
        }

        self.rejoins.insert(at, Rejoin::new(LostCommits::Ask));

        // The count after the server is detached may raise a second question.
        for _ in 0..if approves { 3 } else { 1 } {
            self.call_agent(at);
            self.finish_rejoins();
        }

        !self.rejoins.contains_key(&at) && self.cluster.has_prefix_of(at, writer)
    }
}
