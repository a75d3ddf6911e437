//! The only thread that writes to the store.
//!
//! ```text
//!            batch: durable             batch: failed, for certain
//!           ┌────────────┐           ┌─────────────────────────┐
//!           ▼            │           │                         ▼   each batch fails
//!        Writing ────────┴───────────┤                     Refusing
//!           ▲  ▲                     │                         │
//!           │  └─────────────────────┼───────── resume ────────┘
//!           │                        │
//!           └──── opens again ─── Trouble   the file does not open: keeps retrying
//! ```
//! After the database has panicked over damaged pages, the writer stays in `Refusing` until the
//! process ends.
//!
//! A commit that fails may still have reached the file. So the file is repaired and opened again,
//! and its content decides: the answer is always certain.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{Receiver, TryRecvError};
use std::sync::{Arc, PoisonError};
use std::time::Duration;

use redb::{Database, Durability, ReadableDatabase};

use super::batch::Batch;
use super::careful::RecoverableFile;
use super::database;
use super::event::{BatchTicket, WriterEvent};
use super::fault::Fault;
use super::frames;
use super::reader::Shared;
use super::tables::{Limits, RECORD_BYTES_MAX, Tables, View};

/// Maximum number of records that share one sync: enough for thousands of executions at once.
const GROUP_RECORDS_MAX: usize = 8192;
/// Wait between two tries to open the file again: at first, and at most.
const TROUBLE_WAIT: Duration = Duration::from_millis(10);
const TROUBLE_WAIT_MAX: Duration = Duration::from_secs(5);
/// Number of tries after the owner is gone. Then the batch is left to the next process, which finds
/// out whether it was stored.
const LAST_TRIES: u32 = 3;

/// A request of the owner.
#[derive(Debug)]
pub(super) enum Job {
    Batch(BatchTicket, Batch),
    Resume,
}

pub(super) struct Writer {
    shared: Shared,
    careful: RecoverableFile,
    limits: Limits,
    notify: Box<dyn FnMut(WriterEvent) + Send>,
    /// Whether the owner is about to drop the store.
    closing: Arc<AtomicBool>,
    /// Why batches are refused; `None` while they are accepted.
    refusing: Option<String>,
    /// Whether the database has panicked over damaged pages, so that nothing is written any more.
    dead: bool,
}

/// The result of a transaction.
enum Written {
    /// It is durable. Holds the first index of each batch.
    Yes(Vec<u64>),
    /// It failed. If it got as far as the commit, `aim` holds the number of transactions that there
    /// would have been with it, and the first index of each batch.
    No {
        why: String,
        aim: Option<(u64, Vec<u64>)>,
    },
}

impl Writer {
    pub fn new(
        shared: Shared,
        careful: RecoverableFile,
        limits: Limits,
        notify: Box<dyn FnMut(WriterEvent) + Send>,
        closing: Arc<AtomicBool>,
    ) -> Self {
        Self {
            shared,
            careful,
            limits,
            notify,
            closing,
            refusing: None,
            dead: false,
        }
    }

    /// Takes a new epoch for this process, before anything else is written.
    pub fn take_epoch(&mut self) -> Result<Result<u64, Fault>, String> {
        self.with(|database| {
            let mut transaction = database.begin_write()?;
            transaction.set_durability(Durability::Immediate)?;
            let epoch;
            {
                let mut tables = Tables::open(&transaction, self.limits)?;
                tables.meta.epoch += 1;
                epoch = tables.meta.epoch;
                tables.finish(0)?;
            }

            transaction.commit()?;
            Ok(epoch)
        })
    }

    fn with<T>(&self, work: impl FnOnce(&Database) -> T) -> Result<T, String> {
        let guard = self.shared.read().unwrap_or_else(PoisonError::into_inner);
        guard
            .as_ref()
            .ok_or_else(|| "it is not open".to_owned())?
            .with(work)
    }

    /// Runs until the owner is gone and everything that it submitted is answered.
    pub fn run(mut self, queue: &Receiver<Job>) {
        let mut next = None;
        while let Some(job) = next.take().or_else(|| queue.recv().ok()) {
            let Job::Batch(ticket, batch) = job else {
                if !self.dead {
                    self.refusing = None;
                }
                continue;
            };

            // All batches that have arrived meanwhile share one sync.
            let mut records = batch.entries.len();
            let mut group = vec![(ticket, batch)];
            while records < GROUP_RECORDS_MAX && next.is_none() {
                match queue.try_recv() {
                    Ok(Job::Batch(ticket, batch)) => {
                        records += batch.entries.len();
                        group.push((ticket, batch));
                    }
                    Ok(Job::Resume) => next = Some(Job::Resume),
                    Err(TryRecvError::Empty | TryRecvError::Disconnected) => break,
                }
            }

            self.group(group);
        }

        *self.shared.write().unwrap_or_else(PoisonError::into_inner) = None;
    }

    fn group(&mut self, mut group: Vec<(BatchTicket, Batch)>) {
        // A batch that is too large fails on its own, and all later ones with it, as after any
        // failure.
        let large = group
            .iter()
            .position(|(_, batch)| too_large(batch).is_some());
        let rest = group.split_off(large.unwrap_or(group.len()));
        if !group.is_empty() && self.refusing.is_none() {
            let (tickets, batches): (Vec<BatchTicket>, Vec<Batch>) = group.into_iter().unzip();
            let written = self.write(&batches);
            self.answer(&tickets, written);
        } else {
            self.refuse(group.into_iter().map(|(ticket, _)| ticket));
        }

        if let Some((_, batch)) = rest.first() {
            self.refusing = self.refusing.take().or(too_large(batch));
            self.refuse(rest.into_iter().map(|(ticket, _)| ticket));
        }
    }

    fn refuse(&mut self, tickets: impl Iterator<Item = BatchTicket>) {
        let why = self.refusing.clone().unwrap_or_default();
        for ticket in tickets {
            (self.notify)(WriterEvent::Failed {
                ticket,
                why: why.clone(),
            });
        }
    }

    /// Writes all these batches in one transaction.
    fn write(&self, batches: &[Batch]) -> Written {
        let mut aim = None;
        let outcome = self.with(|database| -> Result<Vec<u64>, Fault> {
            let mut transaction = database.begin_write()?;
            transaction.set_durability(Durability::Immediate)?;
            let mut firsts = Vec::with_capacity(batches.len());
            {
                let mut tables = Tables::open(&transaction, self.limits)?;
                let start = tables.meta.next;
                for batch in batches {
                    firsts.push(tables.batch(batch)?);
                    frames::append(
                        &transaction,
                        tables.meta.epoch,
                        &batch.frames,
                        frames::OCTETS_MAX,
                    )?;
                }

                tables.finish(tables.meta.next - start)?;
                aim = Some((tables.meta.commits, firsts.clone()));
            }

            transaction.commit()?;
            Ok(firsts)
        });
        match outcome {
            Ok(Ok(firsts)) => Written::Yes(firsts),
            Ok(Err(fault)) => Written::No {
                why: fault.to_string(),
                aim,
            },
            Err(why) => Written::No { why, aim },
        }
    }

    fn answer(&mut self, tickets: &[BatchTicket], written: Written) {
        let firsts = match written {
            Written::Yes(firsts) => Ok(firsts),
            Written::No { why, .. } if self.panicked() => {
                // Opening the file again would only cause the next panic. The next process finds
                // out what the file holds; this one writes nothing more.
                self.dead = true;
                Err(why)
            }
            Written::No { why, aim } => match (self.reopen(), aim) {
                // The owner is gone. The next process determines whether the commit succeeded.
                (None, _) => return,
                (Some(commits), Some((aim, firsts))) if commits == aim => Ok(firsts),
                (Some(_), _) => Err(why),
            },
        };
        match firsts {
            Ok(firsts) => {
                for (ticket, first) in tickets.iter().zip(firsts) {
                    (self.notify)(WriterEvent::Stored {
                        ticket: *ticket,
                        first,
                    });
                }
            }
            Err(why) => {
                self.refusing = Some(why);
                self.refuse(tickets.iter().copied());
            }
        }
    }

    fn panicked(&self) -> bool {
        let guard = self.shared.read().unwrap_or_else(PoisonError::into_inner);
        guard.as_ref().is_some_and(database::Base::panicked)
    }

    /// Opens the file again, and returns how many transactions it holds. Keeps trying until that
    /// succeeds, or until the owner is gone.
    fn reopen(&mut self) -> Option<u64> {
        let mut wait = TROUBLE_WAIT;
        let mut tries_after_close = 0;
        let mut has_reported_trouble = false;
        loop {
            match self.reopen_now() {
                Ok(commits) => {
                    if has_reported_trouble {
                        (self.notify)(WriterEvent::Recovered);
                    }
                    return Some(commits);
                }
                Err(why) => (self.notify)(WriterEvent::Trouble { why }),
            }

            has_reported_trouble = true;
            if self.closing.load(Ordering::Acquire) {
                tries_after_close += 1;
                if tries_after_close == LAST_TRIES {
                    return None;
                }
            }

            // The owner wakes this thread when it drops the store.
            std::thread::park_timeout(wait);
            wait = (wait * 2).min(TROUBLE_WAIT_MAX);
        }
    }

    /// Closes the file if it is open, repairs it, and opens it again.
    pub fn reopen_now(&self) -> Result<u64, String> {
        let mut guard = self.shared.write().unwrap_or_else(PoisonError::into_inner);
        *guard = None;
        self.careful.repair().map_err(|why| why.to_string())?;
        let base = database::database(self.careful.clone())?;
        let commits = base.with(|database| Ok(View::new(database.begin_read()?)?.meta.commits))?;
        let commits = commits.map_err(|fault: Fault| fault.to_string())?;
        *guard = Some(base);
        Ok(commits)
    }
}

/// Why a batch is too large for the store; `None` if it is not.
fn too_large(batch: &Batch) -> Option<String> {
    let records = batch
        .entries
        .iter()
        .map(|entry| (entry.kind.as_str(), entry.body.len()));
    let values = batch
        .puts
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_ref().map_or(0, String::len)));
    let (name, len) = records
        .chain(values)
        .find(|(_, len)| *len > RECORD_BYTES_MAX)?;
    Some(format!(
        "`{name}` has {len} bytes; at most {RECORD_BYTES_MAX} are stored"
    ))
}
