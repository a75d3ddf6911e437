//! The engine: folds the journal into executions and obligations, and computes the next actions.
//!
//! ```text
//!   flips, orders ─► start, order ─┐                        ┌─► Append ─► store ─► stored ─┐
//!   agents ────────► outcome ──────┼─► advance(now, gate) ──┤                              │
//!   timers ────────────────────────┘           ▲            └─► Perform ─► agents          │
//!                                              └────────── fold of what is durable ◄───────┘
//! ```
//!
//! Invariants:
//!
//! - No state depends on a record that is not durable: state changes only in [`Engine::stored`].
//! - No call is dispatched before its intent is durable, and each intent is dispatched once.
//! - The store has at most one batch at a time, so every batch builds on all earlier batches.
//! - The next actions are computed from the state, so a restart computes the same actions.

mod advance;
mod approach;
mod databases;
mod disarm;
mod fold;
mod late_outcomes;
mod observe;
mod orders;
mod poolers;
mod provisional;
mod queries;
mod returns;
mod sharing;
mod terms;
mod waits;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use pointsman_base::{Mono, Timestamp};
use terms::clipped;

use super::call::ObligationId;
use super::cause::{Cause, OrderVerb};
use super::execution::{Execution, Inheritance};
use super::obligation::Obligation;
use super::seen::Seen;
use super::view::ExecutionView;
use super::{
    Call, DatabaseUsers, ExecutionId, Outcome, Plan, Promotion, QuestionId, Return, Token,
};
use crate::record::{ExecutionOrder, Owes, Record, Replayed, Started};
use crate::subject::Subject;
use crate::trigger_mark::Mark;

pub use self::late_outcomes::LateOutcome;
pub use self::terms::{
    Claimed, Done, EXECUTIONS_MAX, EngineAction, Entry, Gate, Implausible, OutcomeReceipt, Receipt,
    Refusal,
};
pub use approach::Approach;
pub use databases::Holder;
pub use waits::{DialStep, WaitId};

/// The maximum number of records in a batch: large enough to share one sync among many records, and
/// small enough that the first record is not delayed for long.
const BATCH_MAX: usize = 1024;
/// The number of finished executions that the engine and the store keep.
pub const SETTLED_MAX: usize = 10_000;

/// All executions and obligations.
#[derive(Debug)]
pub struct Engine {
    epoch: u64,
    executions: BTreeMap<u64, Execution>,
    settled: BTreeMap<u64, ExecutionView>,
    /// For each of those, the record that ended it.
    settled_by: BTreeMap<u64, crate::Stamp>,
    obligations: BTreeMap<ObligationId, Obligation>,
    ran: BTreeMap<(String, String), u64>,
    /// The number of the last execution that has ended, for each workflow and each cluster.
    last_ended: BTreeMap<Claimed, u64>,
    users: Arc<DatabaseUsers>,
    /// The workflows and clusters that are in use, each with the execution that holds it.
    claims: BTreeMap<Claimed, Claim>,
    /// The last completed promotion of each cluster.
    promotions: BTreeMap<String, Promotion>,
    /// For each cluster, the promotion whose undone fences may be restored; see
    /// [`Engine::allow_restoring`].
    restorable: BTreeMap<String, Option<Token>>,
    /// A workflow may run for the returns of several regions at once.
    parallel_returns: bool,
    /// Numbers of the executions that are compared with observations.
    watched: BTreeSet<u64>,
    seen: Seen,
    /// Why no database role may be changed, if the engine's own state is the reason.
    disarmed: Option<String>,
    disarmed_since: Option<Mono>,
    /// Obligations from late answers or from the daemon that are not in the journal yet.
    late: Vec<Owes>,
    /// Starts and orders that have not been sent to the store yet, in order of arrival.
    asked: VecDeque<(Receipt, Record)>,
    /// The questions that those orders answer.
    questions: BTreeMap<Receipt, QuestionId>,
    receipts: u64,
    /// Number of accepted executions that are not durable yet.
    starting: usize,
    /// The batch that the store is writing.
    batch: Option<Vec<(Option<Receipt>, Timestamp, Record)>>,
    store: StoreHealth,
    /// Why new work is not allowed, and since when.
    held: Option<(String, Mono)>,
    /// The owner has reported that the store is failing, so nothing can be recorded.
    store_unavailable: bool,
    /// When [`Engine::advance`] was last called.
    advanced: Mono,
    /// Set if the journal contradicts the state. The engine then does nothing more.
    fault: Option<Implausible>,
    /// When this process took over from one that may still be alive; `None` if the previous process
    /// has certainly ended.
    inherited: Option<Inheritance>,
    /// Name of the site that runs this engine, if there are several.
    owner: Option<String>,
    /// The maximum size of a batch, in records and in octets.
    batch_max: (usize, usize),
}

/// What holds a workflow or a cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
enum Claim {
    /// An execution of this workflow that is not durable yet.
    Starting(String),
    /// An open execution.
    Execution(ExecutionId),
}

#[derive(Clone, PartialEq, Eq, Debug)]
enum StoreHealth {
    Fine,
    Failing {
        why: String,
        failures: u32,
        until: Mono,
    },
}

impl Engine {
    /// An engine without history. `epoch` grows with each process that owns the store.
    pub fn new(epoch: u64) -> Self {
        Self {
            epoch,
            executions: BTreeMap::new(),
            settled: BTreeMap::new(),
            settled_by: BTreeMap::new(),
            obligations: BTreeMap::new(),
            ran: BTreeMap::new(),
            last_ended: BTreeMap::new(),
            users: Arc::default(),
            late: Vec::new(),
            asked: VecDeque::new(),
            questions: BTreeMap::new(),
            receipts: 0,
            starting: 0,
            batch: None,
            store: StoreHealth::Fine,
            held: None,
            store_unavailable: false,
            advanced: Mono::default(),
            claims: BTreeMap::new(),
            promotions: BTreeMap::new(),
            restorable: BTreeMap::new(),
            parallel_returns: false,
            watched: BTreeSet::new(),
            seen: Seen::default(),
            disarmed: None,
            disarmed_since: None,
            fault: None,
            inherited: None,
            owner: None,
            batch_max: (BATCH_MAX, usize::MAX),
        }
    }

    /// Rebuilds an engine from the store: the marks and, in order, all records of open threads and
    /// the last record of each closed thread. Backoffs and timeouts restart, so that nothing
    /// happens too early.
    ///
    /// # Errors
    /// The records contradict each other.
    pub fn restore(
        epoch: u64,
        marks: impl IntoIterator<Item = Mark>,
        records: impl IntoIterator<Item = Replayed>,
        now: Mono,
    ) -> Result<Self, Implausible> {
        let mut engine = Self::new(epoch);
        for mark in marks {
            engine.mark(mark);
        }

        for Replayed {
            stamp,
            record,
            open,
        } in records
        {
            let index = stamp.token.index;
            if stamp.token.epoch >= epoch {
                let why = format!(
                    "it is of epoch {}, and this process is {epoch}",
                    stamp.token.epoch
                );
                return Err(Implausible { index, why });
            }

            engine
                .fold(stamp, record, open, now)
                .map_err(|why| Implausible { index, why })?;
        }

        Ok(engine)
    }

    /// Limits the size of each batch. A batch of a single record may exceed `octets`.
    pub fn limit_batches(&mut self, records: usize, octets: usize) {
        self.batch_max = (records, octets);
    }

    /// Sets the name of the site that runs this engine, which views of executions show.
    pub fn run_by(&mut self, site: &str) {
        self.owner = Some(site.to_owned());
    }

    /// Records that the previous process may still be alive, with calls in flight. Unless the
    /// target itself refuses old tokens, such a call counts as lost only after its timeout.
    /// `ended`: an epoch whose process has certainly ended.
    pub fn inherits(&mut self, now: Mono, ended: Option<u64>) {
        self.inherited = Some(Inheritance { since: now, ended });
    }

    // ── inputs ──

    /// Admits an execution. The execution exists once its record is durable.
    ///
    /// For a flip, the owner should repeat this call for as long as the flip holds: the engine
    /// refuses it once the execution exists, and forgets a request that a failing store has lost.
    ///
    /// # Errors
    /// The reason why the execution may not start.
    pub fn start(
        &mut self,
        plan: Plan,
        cause: Cause,
        gate: &Gate,
        rng: &mut fastrand::Rng,
    ) -> Result<Receipt, Refusal> {
        if let Some(why) = self.closed(gate) {
            return Err(Refusal::Closed(why));
        }

        if let Cause::Flip {
            region, generation, ..
        } = &cause
            && let Some(ran) = self
                .ran(&plan.workflow, &plan.health_key(region))
                .filter(|ran| ran >= generation)
        {
            let workflow = plan.workflow;
            let region = region.clone();
            return Err(Refusal::AlreadyRan {
                workflow,
                region,
                generation: ran,
            });
        }

        if let Err(refusal) = self.admits(&plan, gate) {
            if let (Refusal::Busy { .. }, Cause::Flip { region, health, .. }) = (&refusal, &cause) {
                self.mark_blocking(&plan, region);
                if health.is_bad() {
                    self.make_way_for(&plan, region);
                }
            }
            return Err(refusal);
        }

        self.accept(plan, cause, None, rng)
    }

    /// Claims what an admitted plan needs, and queues its first record.
    fn accept(
        &mut self,
        plan: Plan,
        cause: Cause,
        returned: Option<Return>,
        rng: &mut fastrand::Rng,
    ) -> Result<Receipt, Refusal> {
        if self.executions.len() + self.starting >= EXECUTIONS_MAX {
            return Err(Refusal::Full);
        }

        for what in claimed(&plan, returned.as_ref()) {
            self.claims
                .insert(what, Claim::Starting(plan.workflow.clone()));
        }

        self.starting += 1;
        let tag = (0..4)
            .map(|_| char::from(TAG_LETTERS[rng.usize(..TAG_LETTERS.len())]))
            .collect();
        Ok(self.ask(Record::Started(Box::new(Started {
            cause,
            plan,
            tag,
            returned,
        }))))
    }

    /// Whether an execution of a plan could start now.
    ///
    /// # Errors
    /// The refusal that a start of this plan would get.
    pub fn admits(&self, plan: &Plan, gate: &Gate) -> Result<(), Refusal> {
        let disarmed = || {
            if plan.clusters().next().is_some() {
                self.disarmed.clone()
            } else {
                None
            }
        };
        match self.closed(gate).or_else(disarmed) {
            Some(why) => Err(Refusal::Closed(why)),
            None => self.free(plan),
        }
    }

    /// Accepts the outcome of a call. The outcome takes effect once it is durable.
    pub fn outcome(&mut self, call: &Call, outcome: Outcome) -> OutcomeReceipt {
        let outcome = clipped(outcome);
        let intent = call.token.index;
        if call.token.epoch != self.epoch {
            return OutcomeReceipt::Late;
        }

        let paying = self
            .obligations
            .values_mut()
            .find(|obligation| obligation.awaits(intent));
        if let Some(obligation) = paying {
            obligation.evaluate_at = Mono::default();
            return if obligation.in_flight.accept_answer(intent, &outcome) {
                OutcomeReceipt::Taken
            } else {
                OutcomeReceipt::Late
            };
        }

        let execution = call
            .execution
            .number()
            .and_then(|number| self.executions.get_mut(&number));
        let Some(execution) = execution.filter(|execution| execution.id == call.execution) else {
            return OutcomeReceipt::Late;
        };

        let stage = execution
            .stages
            .iter_mut()
            .find(|stage| stage.plan.name == call.stage);
        let Some(stage) = stage else {
            return OutcomeReceipt::Late;
        };
        if stage.awaits(intent).is_some() && stage.in_flight.accept_answer(intent, &outcome) {
            execution.evaluate_at = Mono::default();
            return OutcomeReceipt::Taken;
        }

        // The answer is too late for the stage, but its obligations must still be met.
        if let Outcome::Applied {
            owed: Some(owed),
            also_owed,
            ..
        } = outcome
            && stage.awaits(intent).is_none()
            && stage.in_flight.take_given_up(intent)
        {
            let execution = call.execution.clone();
            let stage = call.stage.clone();
            let of = Subject::Stage { execution, stage };
            let all = std::iter::once(*owed).chain(also_owed);
            self.late.extend(all.map(|owed| Owes {
                of: of.clone(),
                owed,
            }));
        }

        OutcomeReceipt::Late
    }

    // ── internals ──

    fn ask(&mut self, record: Record) -> Receipt {
        self.receipts += 1;
        let receipt = Receipt(self.receipts);
        self.asked.push_back((receipt, record));
        receipt
    }

    /// Why new work is not allowed; `None` if it is.
    fn closed(&self, gate: &Gate) -> Option<String> {
        if let Some(fault) = &self.fault {
            return Some(fault.to_string());
        }
        match &self.store {
            StoreHealth::Failing { why, .. } => Gate::StoreFailing(why.clone()).reason(),
            StoreHealth::Fine => gate.reason(),
        }
    }

    /// Resolves an order that names only the execution to the single stage that it can apply to.
    fn meant(&self, of: Subject, what: OrderVerb) -> Result<Subject, Refusal> {
        let Subject::Execution(id) = &of else {
            return Ok(of);
        };

        let execution = id.number().and_then(|number| self.executions.get(&number));
        match execution.filter(|execution| execution.id == *id) {
            Some(execution) if what.is_for_a_stage() => {
                execution.meant(what).map_err(Refusal::Unfit)
            }
            _ => Ok(of),
        }
    }

    /// Whether an operator's order fits the current state.
    fn fits(&self, order: &ExecutionOrder) -> Result<(), Refusal> {
        match &order.of {
            Subject::Obligation(id) => {
                let obligation = self
                    .obligations
                    .get(id)
                    .ok_or(Refusal::NoSuchObligation(*id))?;
                obligation.may(order.what).map_err(Refusal::Unfit)
            }
            Subject::Execution(id) | Subject::Stage { execution: id, .. } => {
                let number = id.number().unwrap_or_default();
                match self
                    .executions
                    .get(&number)
                    .filter(|execution| execution.id == *id)
                {
                    Some(execution) => execution
                        .may(&order.of, order.what)
                        .and_then(|()| execution.check_order_is_current(order))
                        .map_err(Refusal::Unfit),
                    None => Err(
                        match self.settled.get(&number).filter(|view| view.id == *id) {
                            Some(view) => Refusal::Over(view.describe_end()),
                            None => Refusal::NoSuchExecution(id.to_string()),
                        },
                    ),
                }
            }
        }
    }

    /// Marks the executions that block a plan, so that they can give way to the failover of
    /// `region`.
    fn mark_blocking(&mut self, plan: &Plan, region: &str) {
        for number in self.in_the_way_of(plan) {
            if let Some(execution) = self.executions.get_mut(&number) {
                execution.blocks = Some((plan.workflow.clone(), plan.health_key(region)));
            }
        }
    }

    /// Checks that nothing blocks a plan: no execution of the same workflow or on the same cluster,
    /// and no obligation of a region that the plan uses.
    fn free(&self, plan: &Plan) -> Result<(), Refusal> {
        self.unclaimed(claimed(plan, None))?;
        for region in plan.uses() {
            if let Some(open) =
                self.quarantine(region, |cluster, users| plan.uses_database(cluster, users))
            {
                let region = region.to_owned();
                let what = open.owed.what.clone();
                return Err(Refusal::Owes {
                    region,
                    what,
                    obligation: open.id,
                });
            }
        }

        Ok(())
    }

    /// The claims that exclude this one. The returns of different regions share their workflow.
    fn holders<'a>(&'a self, what: &'a Claimed) -> impl Iterator<Item = &'a Claim> {
        let whole = match what {
            Claimed::Return(workflow, _) => self.claims.get(&Claimed::Workflow(workflow.clone())),
            Claimed::Workflow(_) | Claimed::Cluster(_) => None,
        };
        let name = if let Claimed::Workflow(name) = what {
            name.as_str()
        } else {
            ""
        };
        let parts = self
            .claims
            .range(Claimed::Return(name.to_owned(), String::new())..);
        let parts =
            parts.take_while(move |(part, _)| matches!(part, Claimed::Return(of, _) if of == name));
        self.claims
            .get(what)
            .into_iter()
            .chain(whole)
            .chain(parts.map(|(_, claim)| claim))
    }

    /// The numbers of the executions that keep a plan from starting.
    fn in_the_way_of(&self, plan: &Plan) -> Vec<u64> {
        let wanted = claimed(plan, None);
        let numbers = wanted
            .iter()
            .flat_map(|what| self.holders(what))
            .filter_map(|claim| match claim {
                Claim::Execution(id) => id.number(),
                Claim::Starting(_) => None,
            });
        numbers.collect()
    }

    /// Checks that no execution holds any of these workflows and clusters.
    fn unclaimed(&self, wanted: impl IntoIterator<Item = Claimed>) -> Result<(), Refusal> {
        for what in wanted {
            let (execution, number) = match self.holders(&what).next() {
                None => continue,
                Some(Claim::Starting(workflow)) => (workflow.clone(), None),
                Some(Claim::Execution(execution)) => (execution.to_string(), execution.number()),
            };
            let other = number.and_then(|number| self.executions.get(&number));
            let waits = other.is_some_and(Execution::waits_for_operator);
            return Err(Refusal::Busy {
                what,
                execution,
                waits,
            });
        }
        Ok(())
    }
}

/// Letters and digits that are hard to confuse.
const TAG_LETTERS: &[u8] = b"abcdefghjkmnpqrstuvwxyz23456789";

/// The workflow and the clusters that an execution of a plan holds until it ends.
fn claimed(plan: &Plan, returned: Option<&Return>) -> Vec<Claimed> {
    let clusters: BTreeSet<&str> = plan.clusters().collect();
    let clusters = clusters
        .into_iter()
        .map(|cluster| Claimed::Cluster(cluster.to_owned()));
    let workflow = match returned {
        Some(returned) => Claimed::Return(plan.workflow.clone(), returned.region.clone()),
        None => Claimed::Workflow(plan.workflow.clone()),
    };
    std::iter::once(workflow).chain(clusters).collect()
}

/// The execution or obligation that an order is about. Each gets at most one order per batch.
/// `None` for other records.
fn whole(record: &Record) -> Option<Subject> {
    match record {
        Record::Order(order) => Some(match &order.of {
            Subject::Stage { execution, .. } => Subject::Execution(execution.clone()),
            whole => whole.clone(),
        }),
        _ => None,
    }
}
