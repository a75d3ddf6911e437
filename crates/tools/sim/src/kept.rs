//! The embedded store of a simulated daemon.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::Now;
use pointsman_decide::{Ahead, Daemon, Restored, Setup, Write};
use pointsman_workflow::{Engine, Entry, Mark, Record, Replayed, Stamp, Thread, Token};
use serde_json::Value;

/// What the store of one daemon has kept over its processes.
#[derive(Clone, Debug, Default)]
pub struct SimulatedStore {
    /// The journal's records that belong to threads; the others are never read back.
    entries: Vec<(Token, Entry)>,
    /// How many records were written.
    written: u64,
    state: BTreeMap<String, Value>,
    epoch: u64,
}

impl SimulatedStore {
    /// A store with this state and an empty journal.
    pub fn with_state(state: BTreeMap<String, Value>) -> Self {
        Self {
            state,
            ..Self::default()
        }
    }

    /// Processes a write as a whole. Returns the index of its first record.
    pub fn write(&mut self, write: Write) -> u64 {
        let first = self.written + 1;
        for entry in write.entries {
            self.written += 1;
            if let Some(mark) = &entry.mark {
                self.state.insert(mark.key(), mark.generation.into());
            }

            if !entry.threads.is_empty() {
                self.entries.push((
                    Token {
                        epoch: self.epoch,
                        index: self.written,
                    },
                    entry,
                ));
            }
        }

        for (key, value) in write.state {
            match value {
                Some(value) => drop(self.state.insert(key, value)),
                None => drop(self.state.remove(&key)),
            }
        }

        first
    }

    /// The stored state: keys and their values.
    pub fn state(&self) -> &BTreeMap<String, Value> {
        &self.state
    }

    /// Whether no process has used the store yet.
    pub fn is_new(&self) -> bool {
        self.epoch == 0
    }

    /// Starts a process that continues from the store. `seed`: for its random numbers, which differ
    /// in each process.
    pub fn begin(&mut self, setup: &Arc<Setup>, seed: u64, now: Now) -> Daemon {
        self.epoch += 1;
        let closed: BTreeSet<u64> = self
            .entries
            .iter()
            .flat_map(|(_, entry)| &entry.threads)
            .filter_map(|thread| match thread {
                Thread::Closes(thread) | Thread::Ends(thread) => Some(*thread),
                _ => None,
            })
            .collect();
        let marks = self
            .state
            .iter()
            .filter_map(|(key, value)| Mark::read(key, value.as_u64()?));
        let replayed = self.entries.iter().filter_map(|(token, entry)| {
            let record = Record::read(entry.kind, &entry.body)?.expect("we wrote it ourselves");
            let threads: Vec<u64> = entry
                .threads
                .iter()
                .filter_map(|thread| match thread {
                    Thread::Continues(thread) | Thread::Replaces(thread) | Thread::Ends(thread) => {
                        Some(*thread)
                    }
                    Thread::Opens | Thread::Closes(_) => None,
                })
                .collect();

            // Of a closed thread, only the last record is read back.
            let open = !closed.contains(&token.index);
            let opens = entry.threads.contains(&Thread::Opens);
            let closes = entry
                .threads
                .iter()
                .any(|thread| matches!(thread, Thread::Closes(_)));
            let needed =
                closes || (opens && open) || threads.iter().any(|thread| !closed.contains(thread));
            needed.then_some(Replayed {
                stamp: Stamp {
                    token: *token,
                    at: entry.at,
                },
                record,
                open,
            })
        });
        let replayed: Vec<Replayed> = replayed.collect();

        // Tokens continue above those that an operator has adopted from the databases.
        let epoch = self.epoch + Ahead::read(&self.state).by;
        let engine = Engine::restore(epoch, marks, replayed.clone(), now.mono);
        let engine = engine.expect("what we wrote makes sense");
        let restored = Restored {
            epoch,
            head: self.written,
            state: self.state.clone(),
            engine,
            replayed,
        };
        Daemon::new(
            Arc::clone(setup),
            restored,
            None,
            fastrand::Rng::with_seed(seed.wrapping_add(self.epoch)),
        )
    }
}
