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

mod admission;
mod advance;
mod apply;
mod approach;
mod batch;
mod claims;
mod databases;
mod disarm;
mod due;
mod follow;
mod late_outcomes;
mod observe;
mod orders;
mod outcomes;
mod poolers;
mod queries;
mod returns;
mod running_failovers;
mod sharing;
mod terms;
mod waits;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use pointsman_base::Mono;

use self::batch::{BatchLimit, BatchedRecord, StoreHealth};
use self::claims::Claim;
use crate::call::ObligationId;
use crate::execution::{Execution, Inheritance};
use crate::obligation::Obligation;
use crate::record::{Owes, Record, Replayed, Stamp};
use crate::seen::Seen;
use crate::trigger_mark::Mark;
use crate::view::ExecutionView;
use crate::{DatabaseUsers, ExecutionId, Promotion, QuestionId, Token};

pub use self::late_outcomes::LateOutcome;
pub use self::terms::{
    Claimed, Done, EXECUTIONS_MAX, EngineAction, Entry, Gate, JournalContradiction, OutcomeReceipt,
    Receipt, Refusal,
};
pub use approach::Approach;
pub use databases::Holder;
pub use disarm::QuarantiningFence;
pub use running_failovers::RunningFailover;
pub use sharing::OpenExecution;
pub use waits::{DialStep, WaitId};

/// The number of finished executions that the engine and the store keep.
pub const SETTLED_MAX: usize = 10_000;

/// All executions and obligations.
///
/// An execution's *number* is the journal index of its first record.
#[derive(Debug)]
pub struct Engine {
    /// The epoch in the fencing tokens of this process.
    epoch: u64,

    // ── what the journal says ──
    /// The open executions, by number.
    executions: BTreeMap<u64, Execution>,
    /// The ended executions, by number.
    settled: BTreeMap<u64, ExecutionView>,
    /// For each ended execution, the stamp of its last record.
    settled_stamps: BTreeMap<u64, Stamp>,
    /// The number of the last execution that has ended, for each workflow and each cluster.
    last_ended: BTreeMap<Claimed, u64>,
    obligations: BTreeMap<ObligationId, Obligation>,
    /// The generation of the newest [`Mark`], by workflow and region.
    marks: BTreeMap<(String, String), u64>,
    /// The workflows and clusters that are in use, each with the execution that holds it.
    claims: BTreeMap<Claimed, Claim>,
    /// The last completed promotion of each cluster.
    promotions: BTreeMap<String, Promotion>,
    /// The numbers of the executions that are compared with observations.
    watched: BTreeSet<u64>,
    /// Set if the journal contradicts the state. The engine then does nothing more.
    fault: Option<JournalContradiction>,
    /// At a site that does not lead: the index of the next record; see [`Engine::follow`].
    next_followed: Option<u64>,

    // ── what is not durable yet ──
    /// Starts and orders that have not been sent to the store yet, in order of arrival.
    requests: VecDeque<(Receipt, Record)>,
    /// The questions that those orders answer.
    answered_questions: BTreeMap<Receipt, QuestionId>,
    /// The number of the last receipt that was issued.
    last_receipt: u64,
    /// The number of admitted executions that are not durable yet.
    pending_starts: usize,
    /// Obligations from late answers or from the daemon that are not in the journal yet.
    pending_obligations: Vec<Owes>,
    /// The batch that the store is writing.
    batch: Option<Vec<BatchedRecord>>,
    batch_limit: BatchLimit,
    store: StoreHealth,

    // ── what the engine's owner has reported ──
    /// When [`Engine::advance`] was last called.
    advanced_at: Mono,
    /// Why new work was not allowed at that time.
    blocker: Option<WorkBlocker>,
    /// The store is failing, so nothing can be recorded.
    store_unavailable: bool,
    /// Why no role of a database may be changed; see [`Engine::disarm`].
    disarmed: Option<String>,
    disarmed_since: Option<Mono>,
    /// The latest observations.
    seen: Seen,
    database_users: Arc<DatabaseUsers>,
    /// For each cluster, the promotion whose undone fences may be restored; see
    /// [`Engine::allow_restoring`].
    restorable: BTreeMap<String, Option<Token>>,
    /// A workflow may run for the returns of several regions at once.
    parallel_returns: bool,
    /// Set if this process took over from one that may still be alive.
    inherited: Option<Inheritance>,
    /// The name of the site that runs this engine, if there are several sites.
    site: Option<String>,
}

/// A period in which no new work is allowed.
#[derive(Debug)]
struct WorkBlocker {
    why: String,
    since: Mono,
}

impl Engine {
    /// An engine without history. `epoch` grows with each process that owns the store.
    pub fn new(epoch: u64) -> Self {
        Self {
            epoch,

            executions: BTreeMap::new(),
            settled: BTreeMap::new(),
            settled_stamps: BTreeMap::new(),
            last_ended: BTreeMap::new(),
            obligations: BTreeMap::new(),
            marks: BTreeMap::new(),
            claims: BTreeMap::new(),
            promotions: BTreeMap::new(),
            watched: BTreeSet::new(),
            fault: None,
            next_followed: None,

            requests: VecDeque::new(),
            answered_questions: BTreeMap::new(),
            last_receipt: 0,
            pending_starts: 0,
            pending_obligations: Vec::new(),
            batch: None,
            batch_limit: BatchLimit::DEFAULT,
            store: StoreHealth::Fine,

            advanced_at: Mono::default(),
            blocker: None,
            store_unavailable: false,
            disarmed: None,
            disarmed_since: None,
            seen: Seen::default(),
            database_users: Arc::default(),
            restorable: BTreeMap::new(),
            parallel_returns: false,
            inherited: None,
            site: None,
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
    ) -> Result<Self, JournalContradiction> {
        let mut engine = Self::new(epoch);
        for mark in marks {
            engine.add_mark(mark);
        }

        for replayed in records {
            let stamp = replayed.stamp;
            let index = stamp.token.index;
            if stamp.token.epoch >= epoch {
                let why = format!(
                    "it is of epoch {}, and this process is {epoch}",
                    stamp.token.epoch
                );
                return Err(JournalContradiction { index, why });
            }

            engine
                .apply_record(stamp, replayed.record, replayed.open, now)
                .map_err(|why| JournalContradiction { index, why })?;
        }

        Ok(engine)
    }

    /// Limits the size of each batch. A batch of a single record may exceed `octets`.
    pub fn limit_batches(&mut self, records: usize, octets: usize) {
        self.batch_limit = BatchLimit {
            records,
            octets,
            ..self.batch_limit
        };
    }

    /// Limits the number of keys that a batch changes in a store with a key for each record.
    pub fn limit_changed_keys(&mut self, keys: usize) {
        self.batch_limit.keys = keys;
    }

    /// Sets the name of the site that runs this engine, which views of executions show.
    pub fn set_site_name(&mut self, site: &str) {
        self.site = Some(site.to_owned());
    }

    /// Records that the previous process may still be alive, with calls in flight. Unless the
    /// target itself refuses old tokens, such a call counts as lost only after its timeout.
    /// `ended` is an epoch whose process has certainly ended.
    pub fn note_takeover(&mut self, now: Mono, ended: Option<u64>) {
        self.inherited = Some(Inheritance {
            since: now,
            ended_epoch: ended,
        });
    }

    /// Queues a start or an order for one of the next batches.
    fn queue_request(&mut self, record: Record) -> Receipt {
        self.last_receipt += 1;
        let receipt = Receipt(self.last_receipt);
        self.requests.push_back((receipt, record));
        receipt
    }

    /// Why new work is not allowed now; `None` if it is.
    fn current_blocker(&self, gate: &Gate) -> Option<String> {
        if let Some(fault) = &self.fault {
            return Some(fault.to_string());
        }

        match &self.store {
            StoreHealth::Failing { why, .. } => Gate::StoreFailing(why.clone()).reason(),
            StoreHealth::Fine => gate.reason(),
        }
    }

    /// Whether all kinds of new work are allowed, including changes of database roles.
    fn allows_all_work(&self) -> bool {
        self.blocker.is_none() && self.is_armed()
    }

    /// The open execution with this id.
    fn open_execution(&self, id: &ExecutionId) -> Option<&Execution> {
        self.execution_with_number_of(id)
            .filter(|execution| execution.id == *id)
    }

    fn open_execution_mut(&mut self, id: &ExecutionId) -> Option<&mut Execution> {
        self.executions
            .get_mut(&id.number()?)
            .filter(|execution| execution.id == *id)
    }

    /// Like [`Self::open_execution`], but compares only the number in the id.
    fn execution_with_number_of(&self, id: &ExecutionId) -> Option<&Execution> {
        self.executions.get(&id.number()?)
    }

    /// Makes the next [`Engine::advance`] evaluate every execution and every obligation.
    fn request_full_evaluation(&mut self) {
        for execution in self.executions.values_mut() {
            execution.request_evaluation();
        }
        for obligation in self.obligations.values_mut() {
            obligation.request_evaluation();
        }
    }
}
