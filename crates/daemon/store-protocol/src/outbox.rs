//! Queues what must be written to the store, in order: events ("facts") for the journal, and values
//! for the state.
//!
//! One write is under way at a time. While the store fails, facts and values wait here, and nothing
//! that moves traffic waits for them. If the store fails for too long, the oldest facts are dropped
//! and counted. Values are never dropped, because a newer one replaces the older.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use crate::frame::Frame;
use crate::{CEILING, ZONES};
use pointsman_base::{Mono, Timestamp};
use pointsman_workflow::{Entry, ExecutionView, Record};
use serde_json::Value;

/// Maximum number of facts that wait; the workflow engine's records are not counted.
const WAITING_MAX: usize = 20_000;
/// Maximum size of the frames that wait for a write, without the largest one, in octets.
const FRAMES_OCTETS_MAX: usize = 32 << 20;
/// The memory that a waiting frame takes in addition to its content, in octets.
const FRAME_OCTETS: usize = 128;
/// How long after a failed write the next one is tried.
const RETRY_AFTER: Duration = Duration::from_secs(1);

/// After this time without a result, a write counts as hanging.
const HANGS_AFTER: Duration = Duration::from_secs(15);
const HANGS: &str = "a write to the state directory hangs; check its disk";

/// Whether a state key holds the highest table generation or zone serial that may have been
/// published.
fn is_bound(key: &str) -> bool {
    key == CEILING || key.starts_with(ZONES)
}

/// State keys and their new values; `None` removes a key.
pub type Values = Vec<(String, Option<Value>)>;

/// One write: all or nothing.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct Write {
    /// Records for the journal, in order; the engine's come first.
    pub entries: Vec<Entry>,
    /// State keys and their new values; `None` removes a key.
    pub state: Vec<(String, Option<Value>)>,
    /// Frames for the recording of answers, in order.
    pub frames: Vec<Frame>,
}

/// Facts and values on their way to the store.
#[derive(Debug, Default)]
pub struct Outbox {
    facts: VecDeque<Entry>,
    /// Frames that are not durable, including those of the write under way, and their size.
    frames: Vec<Frame>,
    frames_octets: usize,
    state: BTreeMap<String, Option<Value>>,
    /// The engine's records that wait for the next write.
    engine: Option<Vec<Entry>>,
    /// Values that are written with those records or not at all.
    engine_values: Values,
    /// Waiting keys that a limit must not split among writes.
    ties: Vec<BTreeSet<String>>,
    under_way: Option<UnderWay>,
    failing: Option<(String, Mono)>,
    trouble: Option<String>,
    given_up: u64,
    /// Counts the calls of [`Self::next`]. What is queued between two of them is one round.
    round: u64,
    /// The round in which each waiting value was first queued, and that of the engine's records.
    rounds: BTreeMap<String, u64>,
    engine_round: u64,
    /// All rounds before this one are durable.
    durable: u64,
    /// Only reserved numbers are written, because another process may still have to resume from the
    /// store.
    held: bool,
    limit: Option<Limit>,
    /// See [`Self::lending`].
    lent_values: usize,
}

/// The most that one write takes of the values. A single value that is larger is written alone.
#[derive(Clone, Copy, Debug)]
pub struct Limit {
    /// Number of values.
    pub values: usize,
    /// Their size, with their keys.
    pub octets: usize,
}

/// The write that the store is working on.
#[derive(Debug, Default)]
struct UnderWay {
    facts: Vec<Entry>,
    /// How many of the oldest frames it has.
    frames: usize,
    state: Vec<(String, Option<Value>)>,
    engine: bool,
    entries: u64,
    settled: Vec<ExecutionView>,
    /// The first round that it does not complete.
    until: u64,
    began: Mono,
    hangs: bool,
}

/// A write that has ended.
#[derive(Clone, PartialEq, Debug)]
pub struct Written {
    /// It contained records of the engine.
    pub engine: bool,
    /// How many journal records it held.
    pub entries: u64,
    /// Executions whose end it records.
    pub settled: Vec<ExecutionView>,
}

impl Outbox {
    /// An outbox that splits what waits into writes of limited size, oldest first.
    pub fn limited(limit: Limit) -> Self {
        Self {
            limit: Some(limit),
            ..Self::default()
        }
    }

    /// Lets a write take this many further values instead of the engine's records, if more values
    /// wait than fit beside the records.
    #[must_use]
    pub fn lending(self, values: usize) -> Self {
        Self {
            lent_values: values,
            ..self
        }
    }

    /// Writes only reserved numbers from now on, so that none is published twice. The previous
    /// process may still have to resume from the store, and its older version may not understand
    /// anything else.
    pub fn hold(&mut self) {
        self.held = true;
    }

    /// Ends [`Self::hold`]: this process owns the store, and everything that was queued is written.
    pub fn release(&mut self) {
        self.held = false;
    }

    /// Whether another process may still have to resume from the store.
    pub fn is_held(&self) -> bool {
        self.held
    }

    /// Queues a journal record that is not the workflow engine's.
    pub fn fact(&mut self, fact: Entry) {
        if self.facts.len() >= WAITING_MAX {
            self.facts.pop_front();
            self.given_up += 1;
        }
        self.facts.push_back(fact);
    }

    /// Queues a frame for the recording of answers.
    pub fn frame(&mut self, frame: Frame) {
        self.frames_octets += octets(&frame);
        self.frames.push(frame);
    }

    /// Drops the waiting frames if the store has failed for too long. Returns whether it did: the
    /// next frame must then start a new recording.
    pub fn drop_excess_frames(&mut self) -> bool {
        if self.frames_octets <= FRAMES_OCTETS_MAX {
            return false;
        }

        // The oldest frame stays, because it shows since when nothing is stored.
        let kept = self
            .under_way
            .as_ref()
            .map_or(0, |write| write.frames)
            .max(1);
        let waiting = self.frames[kept..].iter().map(octets);

        // The frame that starts the new recording may be of any size, and must not be dropped at
        // once.
        let all = waiting.clone().sum::<usize>();
        let largest = waiting.max().unwrap_or(0);
        let is_excess = all - largest > FRAMES_OCTETS_MAX;
        if is_excess {
            self.frames.truncate(kept);
            self.frames_octets -= all;
        }

        is_excess
    }

    /// The time of the oldest frame that is not durable.
    pub fn oldest_frame(&self) -> Option<Timestamp> {
        self.frames.first().map(|frame| frame.at)
    }

    /// Queues a value for the state, in place of an older one.
    pub fn put(&mut self, key: impl ToString, value: &impl serde::Serialize) {
        let value = serde_json::to_value(value).expect("keys are strings and numbers are finite");
        self.queue(key.to_string(), Some(value));
    }

    /// Queues the removal of a value from the state.
    pub fn remove(&mut self, key: impl ToString) {
        self.queue(key.to_string(), None);
    }

    /// Queues a value, or with `None` its removal.
    pub fn set(&mut self, key: impl ToString, value: Option<&impl serde::Serialize>) {
        match value {
            Some(value) => self.put(key, value),
            None => self.remove(key),
        }
    }

    /// Queues values and removals.
    pub fn extend(&mut self, values: impl IntoIterator<Item = (String, Option<Value>)>) {
        values
            .into_iter()
            .for_each(|(key, value)| self.queue(key, value));
    }

    fn queue(&mut self, key: String, value: Option<Value>) {
        if self.limit.is_some() {
            self.rounds.entry(key.clone()).or_insert(self.round);
        }
        self.state.insert(key, value);
    }

    /// Ends the current round, so that everything queued so far is written no later than what
    /// follows.
    pub fn end_round(&mut self) {
        self.round += 1;
    }

    /// Queues the engine's records for the next write, with values that must be stored only if the
    /// records are.
    pub fn engine(&mut self, entries: Vec<Entry>, values: Values) {
        self.engine = Some(entries);
        self.engine_values = values;
        self.engine_round = self.round;
    }

    /// Keeps those of these keys that wait in one write, even if that exceeds the limit.
    pub fn tie(&mut self, keys: impl Iterator<Item = String>) {
        let mut tie: BTreeSet<String> = keys.filter(|key| self.rounds.contains_key(key)).collect();
        let joined: Vec<_> = self
            .ties
            .extract_if(.., |other| !other.is_disjoint(&tie))
            .collect();
        tie.extend(joined.into_iter().flatten());
        self.ties.extend(Some(tie).filter(|tie| tie.len() > 1));
    }

    /// The most values that must be written together.
    pub fn longest_tie(&self) -> usize {
        self.ties.iter().map(BTreeSet::len).max().unwrap_or(0)
    }

    /// Takes the values of the next write, and the engine's records if they belong to it.
    fn take_batch(&mut self) -> (Values, Option<Vec<Entry>>) {
        let Some(limit) = self.limit else {
            return (
                std::mem::take(&mut self.state).into_iter().collect(),
                self.engine.take(),
            );
        };

        // A record can say that a dial was set, so it must not be written before the dial. Later
        // values wait for it.
        let last = if self.engine.is_some() {
            self.engine_round
        } else {
            u64::MAX
        };
        let due = self.rounds.iter().filter(|(_, round)| **round <= last);
        let mut due: Vec<(u64, String)> = due.map(|(key, round)| (*round, key.clone())).collect();
        due.sort_unstable();
        let values_max = limit.values + self.lent_values;
        let mut values = Vec::new();
        let mut octets = 0;
        for (_, key) in &due {
            if !self.rounds.contains_key(key) {
                continue;
            }

            let tie = self.ties.iter().position(|tie| tie.contains(key));
            let keys: Vec<String> = tie.map_or_else(
                || vec![key.clone()],
                |at| self.ties[at].iter().cloned().collect(),
            );
            let size = |key: &String| {
                key.len()
                    + self.state[key]
                        .as_ref()
                        .map_or(0, |value| value.to_string().len())
            };
            octets += keys.iter().map(size).sum::<usize>();
            if (octets > limit.octets || values.len() + keys.len() > values_max)
                && !values.is_empty()
            {
                return (values, None);
            }

            if let Some(at) = tie {
                self.ties.swap_remove(at);
            }

            for key in keys {
                self.rounds.remove(&key);
                values.extend(self.state.remove_entry(&key));
            }
        }

        let has_room = values.len() <= limit.values && octets <= limit.octets;
        (values, self.engine.take_if(|_| has_room))
    }

    /// The next write; `None` if there is nothing to write, one is under way, or the store has just
    /// failed. Later after a failure there is always a write, even an empty one, to find out
    /// whether the store works again. `has_more`: the caller has values to add, so it needs a write
    /// even if nothing waits here.
    pub fn next(&mut self, now: Mono, has_more: bool) -> Option<Write> {
        self.end_round();
        if self.under_way.is_some() || self.failing.as_ref().is_some_and(|(_, until)| now < *until)
        {
            return None;
        }
        if self.held {
            return self.next_bounds(now);
        }
        if self.is_settled() && !has_more && self.failing.is_none() {
            return None;
        }

        let (mut state, engine) = self.take_batch();
        let facts: Vec<_> = self.facts.drain(..).collect();
        let mut entries = engine.clone().unwrap_or_default();
        let ended = entries
            .iter()
            .filter(|entry| entry.kind == "workflow.settled");
        let settled =
            ended.filter_map(|entry| match Record::read(entry.kind, &entry.body)?.ok()? {
                Record::Settled(view) => Some(*view),
                _ => None,
            });
        let settled = settled.collect();
        entries.extend(facts.iter().cloned());
        let waiting = self
            .rounds
            .values()
            .copied()
            .chain(self.engine.as_ref().map(|_| self.engine_round));
        self.under_way = Some(UnderWay {
            facts,
            frames: self.frames.len(),
            state: state.clone(),
            engine: engine.is_some(),
            entries: entries.len() as u64,
            settled,
            until: waiting.min().unwrap_or(self.round),
            began: now,
            hangs: false,
        });
        if engine.is_some() {
            state.append(&mut self.engine_values);
        }

        Some(Write {
            entries,
            state,
            frames: self.frames.clone(),
        })
    }

    /// The next write of reserved numbers, while everything else is held back.
    fn next_bounds(&mut self, now: Mono) -> Option<Write> {
        let (bounds, rest) = std::mem::take(&mut self.state)
            .into_iter()
            .partition(|(key, _)| is_bound(key));
        self.state = rest;
        let state: Vec<_> = BTreeMap::into_iter(bounds).collect();
        if state.is_empty() && self.failing.is_none() {
            return None;
        }

        // It completes no round, because it holds none of the orders that wait for a write.
        self.under_way = Some(UnderWay {
            state: state.clone(),
            began: now,
            ..UnderWay::default()
        });
        Some(Write {
            state,
            ..Write::default()
        })
    }

    /// The write under way is durable. Returns `None` if none was.
    pub fn stored(&mut self) -> Option<Written> {
        self.failing = None;
        let done = self.under_way.take()?;
        self.frames_octets -= self
            .frames
            .drain(..done.frames)
            .map(|frame| octets(&frame))
            .sum::<usize>();
        self.durable = self.durable.max(done.until);
        Some(Written {
            engine: done.engine,
            entries: done.entries,
            settled: done.settled,
        })
    }

    /// The write under way has failed. Its content is queued again, apart from the engine's
    /// records, which the engine computes again.
    pub fn failed(&mut self, why: &str, now: Mono) -> Option<Written> {
        self.failing = Some((why.to_owned(), now + RETRY_AFTER));
        let lost = self.under_way.take()?;
        for (key, value) in lost.state {
            if !self.state.contains_key(&key) {
                self.queue(key, value);
            }
        }

        for fact in lost.facts.into_iter().rev() {
            self.facts.push_front(fact);
        }

        while self.facts.len() > WAITING_MAX {
            self.facts.pop_front();
            self.given_up += 1;
        }

        Some(Written {
            engine: lost.engine,
            entries: lost.entries,
            settled: Vec::new(),
        })
    }

    /// Why it is unknown whether the write under way is durable; `None` clears the error.
    pub fn trouble(&mut self, why: Option<String>) {
        self.trouble = why;
    }

    /// Counts the store as failing while a write hangs. A disk has no timeout of its own.
    pub fn watch_disk(&mut self, now: Mono) {
        if let Some(write) = &mut self.under_way {
            write.hangs = now.since(write.began) >= HANGS_AFTER;
        }
    }

    /// Why the store fails; `None` if it works.
    pub fn failing(&self) -> Option<&str> {
        let hang = self
            .under_way
            .as_ref()
            .filter(|write| write.hangs)
            .map(|_| HANGS);
        self.trouble
            .as_deref()
            .or(self.failing.as_ref().map(|(why, _)| why.as_str()))
            .or(hang)
    }

    /// When the store is tried again after a failure.
    pub fn retry_at(&self) -> Option<Mono> {
        if self.under_way.is_some() {
            return None;
        }
        self.failing.as_ref().map(|(_, until)| *until)
    }

    /// Values that wait to be written; `None` removes a key.
    pub fn state(&self) -> &BTreeMap<String, Option<Value>> {
        &self.state
    }

    /// How many facts were dropped because the store failed for too long.
    pub fn given_up(&self) -> u64 {
        self.given_up
    }

    /// The first round that the write under way does not complete.
    pub fn writes_until(&self) -> u64 {
        self.under_way.as_ref().map_or(0, |write| write.until)
    }

    /// The round of what is queued now.
    pub fn ticket(&self) -> u64 {
        self.round
    }

    /// Whether this round is durable, or nothing is left to write.
    pub fn has_written(&self, ticket: u64) -> bool {
        self.durable > ticket || self.is_settled()
    }

    /// Whether nothing waits and no write is under way.
    pub fn is_settled(&self) -> bool {
        let is_empty = self.facts.is_empty() && self.state.is_empty() && self.frames.is_empty();
        is_empty && self.under_way.is_none() && self.engine.is_none()
    }
}

fn octets(frame: &Frame) -> usize {
    frame.body.len() + FRAME_OCTETS
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Mono = Mono(Duration::from_secs(100));

    /// An order is answered once the write that holds it is durable, not the one before.
    #[test]
    fn a_ticket_is_written_with_its_own_write() {
        let mut outbox = Outbox::default();
        outbox.put("first".to_owned(), &1);
        assert!(outbox.next(NOW, false).is_some());
        let ticket = outbox.ticket();
        outbox.put("second".to_owned(), &2);
        assert_eq!(outbox.next(NOW, false), None, "one at a time");
        outbox.stored();
        assert!(!outbox.has_written(ticket), "that was the one before");
        assert!(outbox.next(NOW, false).is_some());

        // The write fails, and its values go out with the next one.
        outbox.failed("disk full", NOW);
        assert!(!outbox.has_written(ticket));
        assert!(outbox.next(NOW + RETRY_AFTER, false).is_some());
        assert!(!outbox.has_written(ticket));
        outbox.stored();
        assert!(outbox.has_written(ticket));
    }

    #[test]
    fn frames_survive_a_failed_write_until_there_are_too_many() {
        let kind = crate::frame::FrameKind::Change;
        let frame = Frame {
            at: Timestamp::UNIX_EPOCH,
            kind,
            body: "x".repeat(1 << 20),
        };
        let mut outbox = Outbox::default();
        outbox.frame(frame.clone());
        outbox.next(NOW, false).unwrap();
        outbox.frame(frame.clone());
        outbox.failed("disk full", NOW);
        assert_eq!(
            outbox.next(NOW + RETRY_AFTER, false).unwrap().frames.len(),
            2
        );
        assert!(!outbox.drop_excess_frames());
        (0..40).for_each(|_| outbox.frame(frame.clone()));
        assert!(outbox.drop_excess_frames());
        outbox.stored();
        assert!(outbox.is_settled() && outbox.frames_octets == 0);
    }

    #[test]
    fn only_bounds_are_written_while_another_process_may_resume() {
        let mut outbox = Outbox::default();
        outbox.hold();
        outbox.put("override/eu".to_owned(), &1);
        let ticket = outbox.ticket();
        assert_eq!(outbox.next(NOW, false), None);
        outbox.put(CEILING.to_owned(), &2);
        let bounds = outbox.next(NOW, false).unwrap();
        assert_eq!(bounds.state, [(CEILING.to_owned(), Some(2.into()))]);
        outbox.stored();
        assert!(
            !outbox.has_written(ticket),
            "an order is not written by that"
        );
        assert_eq!(outbox.next(NOW, false), None);
        outbox.release();
        let rest = outbox.next(NOW, false).unwrap();
        assert_eq!(rest.state, [("override/eu".to_owned(), Some(1.into()))]);
        outbox.stored();
        assert!(outbox.has_written(ticket));
    }

    /// Whatever is queued meanwhile, writes keep their limit, and a ticket is written only with all
    /// of its values.
    #[test]
    fn limited_writes_complete_rounds_in_order() {
        let limit = Limit {
            values: 3,
            octets: 100,
        };
        for seed in 0..200 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut outbox = Outbox::limited(limit);
            let mut tickets = Vec::new();
            let mut stored = Vec::new();
            for round in 0..40 {
                let keys: Vec<String> = (0..rng.usize(..5))
                    .map(|_| format!("{}-{round}", rng.u64(..)))
                    .collect();
                keys.iter()
                    .for_each(|key| outbox.put(key, &"x".repeat(rng.usize(..120))));
                tickets.push((outbox.ticket(), keys));
                if let Some(Write { state, .. }) = outbox.next(NOW, false) {
                    let octets = state
                        .iter()
                        .map(|(key, value)| key.len() + value.clone().unwrap().to_string().len());
                    assert!(
                        state.len() == 1 || (state.len() <= 3 && octets.sum::<usize>() <= 100),
                        "{state:?}"
                    );
                    stored.extend(state.into_iter().map(|(key, _)| key));
                    outbox.stored();
                }

                for (ticket, keys) in tickets
                    .iter()
                    .filter(|(ticket, _)| outbox.has_written(*ticket))
                {
                    assert!(
                        keys.iter().all(|key| stored.contains(key)),
                        "seed {seed}, ticket {ticket}"
                    );
                }
            }

            assert!(outbox.has_written(tickets[0].0));
        }
    }

    #[test]
    fn the_engines_records_wait_for_the_values_before_them() {
        let mut outbox = Outbox::limited(Limit {
            values: 1,
            octets: 100,
        });
        outbox.engine(Vec::new(), Vec::new());
        ["dial/a", "dial/b"]
            .into_iter()
            .for_each(|key| outbox.put(key, &1));
        let with_engine = |outbox: &mut Outbox| {
            outbox
                .next(NOW, false)
                .and_then(|_| outbox.stored())
                .unwrap()
                .engine
        };

        assert!(!with_engine(&mut outbox));
        outbox.put("a later one", &1);
        assert!(with_engine(&mut outbox));
    }
}
