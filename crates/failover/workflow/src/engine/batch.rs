//! Collects records into batches for the store, and handles the store's result for a batch.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use pointsman_base::{Mono, Timestamp};

use super::{Claim, Done, Engine, EngineAction, Entry, JournalContradiction, Receipt, Refusal};
use crate::record::{ExecutionOrder, Owes, Record, Stamp};
use crate::subject::Subject;
use crate::{ExecutionId, QuestionId, RetryJitter, RetryPolicy, Thread, Token};

/// How long to wait before a failed store is tried again.
const STORE_RETRY: RetryPolicy = RetryPolicy {
    max_attempts: u32::MAX,
    initial_interval: Duration::from_millis(100),
    multiplier: 2.0,
    max_interval: Duration::from_secs(5),
    jitter: RetryJitter::None,
};

/// Whether the store has accepted the last batch.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum StoreHealth {
    Fine,
    Failing {
        why: String,
        /// The number of consecutive failures.
        failures: u32,
        retry_at: Mono,
    },
}

/// The maximum size of a batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct BatchLimit {
    pub records: usize,
    pub octets: usize,
    /// See [`Engine::limit_changed_keys`].
    pub keys: usize,
}

impl BatchLimit {
    /// Large enough to share one sync among many records, and small enough that the first record is
    /// not delayed for long.
    pub const DEFAULT: Self = Self {
        records: 1024,
        octets: usize::MAX,
        keys: usize::MAX,
    };

    /// The size of a record in octets. Without a limit on octets it is 0, which avoids serialising
    /// the record.
    fn size_of(self, record: &Record) -> usize {
        if self.octets == usize::MAX {
            0
        } else {
            record.body().len()
        }
    }
}

/// The most keys that one record changes.
const KEYS_PER_RECORD_MAX: usize = 4;

/// How many keys a record changes in a store that has a key for each record of each open thread.
/// `is_requested`: the reply to its start or order may be written with it.
fn changed_keys(record: &Record, is_requested: bool) -> usize {
    let in_threads = record.threads().into_iter().map(|thread| match thread {
        // The record, and the mark of a start.
        Thread::Opens => 2,
        Thread::Continues(_) | Thread::Ends(_) => 1,
        // The record, the removal of its thread, and that of the oldest ended execution.
        Thread::Closes(_) => 3,
        Thread::Replaces(_) => KEYS_PER_RECORD_MAX,
    });
    in_threads.sum::<usize>() + usize::from(is_requested)
}

/// A record in a batch.
#[derive(Debug)]
pub(super) struct BatchedRecord {
    /// The receipt of a start or an order; `None` for a record that the engine has computed.
    pub receipt: Option<Receipt>,
    pub at: Timestamp,
    pub record: Record,
}

/// The batch that one call of [`Engine::advance`] fills.
pub(super) struct BatchBuilder {
    records: Vec<BatchedRecord>,
    /// The size of all records that were offered so far, including those that did not fit.
    octets: usize,
    /// The keys that the records change.
    keys: usize,
    limit: BatchLimit,
    /// The time of all records.
    at: Timestamp,
    /// Whether the store takes a batch now. If not, the batch stays empty.
    may_append: bool,
    /// The executions and obligations that have a requested order in this batch.
    ordered: BTreeSet<Subject>,
}

impl BatchBuilder {
    pub fn new(limit: BatchLimit, at: Timestamp, may_append: bool) -> Self {
        Self {
            records: Vec::new(),
            octets: 0,
            keys: 0,
            limit,
            at,
            may_append,
            ordered: BTreeSet::new(),
        }
    }

    /// Whether the batch has a requested order for this execution or obligation.
    pub fn has_order_for(&self, target: &Subject) -> bool {
        self.ordered.contains(target)
    }

    /// Whether the batch takes another start or order. These may fill only half of its octets.
    fn has_room_for_request(&self) -> bool {
        self.has_room() && self.octets < self.limit.octets / 2
    }

    /// Whether the batch may take another record.
    pub fn has_room(&self) -> bool {
        self.may_append
            && self.records.len() < self.limit.records
            && self.keys + KEYS_PER_RECORD_MAX <= self.limit.keys
    }

    /// Adds a record regardless of the limit.
    fn add(&mut self, receipt: Option<Receipt>, record: Record) {
        self.octets += self.limit.size_of(&record);
        self.ordered.extend(order_target(&record));
        self.push(receipt, record);
    }

    /// Adds computed records for as long as they fit. The others are computed again for the next
    /// batch. The first record of a batch may have any size.
    pub fn add_computed(&mut self, records: Vec<Record>) {
        for record in records {
            if !self.has_room() {
                return;
            }

            self.octets = self.octets.saturating_add(self.limit.size_of(&record));
            if self.octets > self.limit.octets && !self.records.is_empty() {
                return;
            }

            self.push(None, record);
        }
    }

    fn push(&mut self, receipt: Option<Receipt>, record: Record) {
        self.keys += changed_keys(&record, receipt.is_some());
        self.records.push(BatchedRecord {
            receipt,
            at: self.at,
            record,
        });
    }
}

impl Engine {
    /// Whether a batch may be sent to the store now.
    pub(super) fn may_append(&self, now: Mono) -> bool {
        let is_backing_off = match &self.store {
            StoreHealth::Fine => false,
            StoreHealth::Failing { retry_at, .. } => now < *retry_at,
        };
        self.batch.is_none() && !is_backing_off && self.fault.is_none() && !self.store_unavailable
    }

    /// Moves queued requests into the batch, or refuses them.
    ///
    /// A batch takes only one order for each execution or obligation. Each order is thus validated
    /// against the state that earlier orders have produced.
    pub(super) fn take_requests(
        &mut self,
        batch: &mut BatchBuilder,
        actions: &mut Vec<EngineAction>,
    ) {
        let mut remaining = VecDeque::new();

        while batch.has_room_for_request()
            && let Some((receipt, record)) = self.requests.pop_front()
        {
            let follows_order =
                order_target(&record).is_some_and(|target| batch.has_order_for(&target));
            if follows_order || self.is_postponed(receipt, &record) {
                remaining.push_back((receipt, record));
                continue;
            }

            let question = self.answered_questions.remove(&receipt);
            if let Record::Order(order) = &record
                && let Err(refusal) = self.recheck_order(order, question.as_ref())
            {
                actions.push(EngineAction::Refuse(receipt, refusal));
                continue;
            }

            batch.add(Some(receipt), record);
        }

        remaining.append(&mut self.requests);
        self.requests = remaining;
    }

    /// Checks a queued order again, because the state may have changed since it was accepted.
    fn recheck_order(
        &self,
        order: &ExecutionOrder,
        question: Option<&QuestionId>,
    ) -> Result<(), Refusal> {
        self.subject_of_question(&order.of, order.what, question)?;
        self.check_against_state(order)
    }

    /// Moves all obligations that have no record yet into the batch.
    pub(super) fn take_pending_obligations(&mut self, batch: &mut BatchBuilder) {
        for owes in self.pending_obligations.drain(..) {
            batch.add(None, Record::Owes(Box::new(owes)));
        }
    }

    /// The action that writes a batch; `None` if there is nothing to write.
    pub(super) fn submit_batch(&mut self, batch: BatchBuilder) -> Option<EngineAction> {
        // With nothing to write, a failed store is tested with an empty batch.
        let tests_store = batch.may_append && self.store != StoreHealth::Fine;
        let mut records = batch.records;
        if records.is_empty() && !tests_store {
            return None;
        }

        // The last record of an execution names the site that has finished it.
        for batched in &mut records {
            if let Record::Settled(view) = &mut batched.record {
                view.owner.clone_from(&self.site);
            }
        }

        let entries = records
            .iter()
            .map(|batched| Entry::new(batched.at, &batched.record))
            .collect();
        self.batch = Some(records);
        Some(EngineAction::Append(entries))
    }

    /// Applies the batch, which is now durable. `first` is the journal index of its first record.
    ///
    /// # Errors
    /// A record contradicts the state. The engine then stops permanently.
    pub fn stored(&mut self, first: u64, now: Mono) -> Result<Vec<Done>, JournalContradiction> {
        self.store = StoreHealth::Fine;
        let batch = self.batch.take().unwrap_or_default();

        let mut done = Vec::new();
        for (offset, batched) in (0..).zip(batch) {
            let index = first + offset;
            let stamp = Stamp {
                token: Token {
                    epoch: self.epoch,
                    index,
                },
                at: batched.at,
            };
            let execution = requested_execution(&batched.record, index);

            if let Err(why) = self.apply_record(stamp, batched.record, true, now) {
                let fault = JournalContradiction { index, why };
                self.fault = Some(fault.clone());
                return Err(fault);
            }

            if let Some(receipt) = batched.receipt {
                done.push(Done { receipt, execution });
            }
        }

        Ok(done)
    }

    /// Handles a batch that was not written and never will be. Computed records are computed again
    /// after a backoff. Starts and orders are dropped, and their receipts are returned so that the
    /// caller can refuse them.
    pub fn store_failed(&mut self, why: &str, now: Mono, rng: &mut fastrand::Rng) -> Vec<Receipt> {
        let failures = match &self.store {
            StoreHealth::Fine => 1,
            StoreHealth::Failing { failures, .. } => failures.saturating_add(1),
        };
        self.store = StoreHealth::Failing {
            why: why.to_owned(),
            failures,
            retry_at: now + STORE_RETRY.wait(failures, rng),
        };

        let mut receipts = Vec::new();
        for batched in self.batch.take().unwrap_or_default() {
            receipts.extend(batched.receipt);

            // The obligations of a vouched promotion are computed again from its stage. A late
            // answer arrives only once, so its obligations must be kept.
            if let Record::Owes(owes) = batched.record
                && !self.is_kept_by_stage(&owes)
            {
                self.pending_obligations.push(*owes);
            }
        }

        // Drop the queued requests too, and release the claims of all starts that are not durable.
        receipts.extend(self.requests.drain(..).map(|(receipt, _)| receipt));
        self.answered_questions.clear();
        self.claims
            .retain(|_, claim| matches!(claim, Claim::Execution(_)));
        self.pending_starts = 0;

        self.request_full_evaluation();
        receipts
    }

    /// Whether the stage of an obligation still lists it as unrecorded, and so will record it
    /// again.
    fn is_kept_by_stage(&self, owes: &Owes) -> bool {
        if let Subject::Stage { execution, stage } = &owes.of
            && let Some(execution) = self.execution_with_number_of(execution)
            && let Some(stage) = execution.stage(stage)
        {
            return stage.unrecorded_obligations.contains(&owes.owed);
        }

        false
    }
}

/// The whole execution or the obligation that an order is for; `None` for other records.
fn order_target(record: &Record) -> Option<Subject> {
    let Record::Order(order) = record else {
        return None;
    };

    match &order.of {
        Subject::Stage { execution, .. } => Some(Subject::Execution(execution.clone())),
        target => Some(target.clone()),
    }
}

/// The execution that a start or an order is about. `index` is the record's journal index.
fn requested_execution(record: &Record, index: u64) -> Option<ExecutionId> {
    match record {
        Record::Started(started) => Some(ExecutionId::new(
            &started.plan.workflow,
            index,
            &started.tag,
        )),
        Record::Order(order) => match &order.of {
            Subject::Execution(id) | Subject::Stage { execution: id, .. } => Some(id.clone()),
            Subject::Obligation(_) => None,
        },
        _ => None,
    }
}
