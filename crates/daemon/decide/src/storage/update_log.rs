//! Keeps the updates that are stored and those that wait for a write, and puts the waiting ones
//! into transactions.
//!
//! Each accepted message is one commit. A transaction takes as many whole commits as fit, in order,
//! so the store always holds the state after some message.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, VecDeque};
use std::sync::Arc;

use pointsman_store_protocol::{Head, SETS, StateKey};
use pointsman_update::{Format, UpdatedSet, Updates, ZoneUpdates};
use pointsman_wire::{Name, RecordType};
use serde_json::Value;

use pointsman_store_protocol::Limit;
use pointsman_store_protocol::updates::{SetKey, ZoneHead, read_set, set_entry, set_key};

/// With a limit on transactions, a commit that exceeds this is listed in its zone's head. It leaves
/// room in every transaction for what else the leader writes.
const COMMIT_MAX: Limit = Limit {
    values: 64,
    octets: 256 << 10,
};

/// State keys and their new values; `None` removes a key.
type Values = BTreeMap<String, Option<Value>>;

/// The updates of all zones.
#[derive(Debug, Default)]
pub(crate) struct UpdateLog {
    stored: Updates,
    /// With the commits that are not stored yet.
    newest: Updates,
    /// By apex: the sets that the stored head lists.
    listed: HashMap<Vec<u8>, Listed>,
    queue: VecDeque<Commit>,
    writing: Option<Writing>,
    /// Number of commits that have left the queue.
    durable: u64,
    /// How much of what is stored is served.
    pub served: Progress,
}

/// The sets that a head lists.
#[derive(Clone, Debug, Default)]
struct Listed {
    /// In order.
    keys: Arc<[SetKey]>,
    /// How many of them have been written to their own keys since.
    moved: usize,
}

#[derive(Debug)]
struct Commit {
    apex: Vec<u8>,
    after: ZoneUpdates,
    sets: Vec<SetKey>,
    /// The round of the outbox in which it was accepted.
    round: u64,
}

/// What the write under way does.
#[derive(Debug, Default)]
struct Writing {
    commits: usize,
    listed: HashMap<Vec<u8>, Listed>,
}

/// The values of a transaction that is being filled.
struct Transaction {
    values: Values,
    octets: usize,
    room: Option<Limit>,
}

impl Transaction {
    /// Adds all of these values, or none if they do not fit.
    fn add(&mut self, values: Vec<(String, Option<Value>)>) -> bool {
        if let Some(room) = self.room {
            let more = values
                .iter()
                .filter(|(key, _)| !self.values.contains_key(key))
                .count();
            let octets = self.octets + octets(&values);
            if self.values.len() + more > room.values || octets > room.octets {
                return false;
            }

            self.octets = octets;
        }

        self.values.extend(values);
        true
    }
}

fn octets(values: &[(String, Option<Value>)]) -> usize {
    values
        .iter()
        .map(|(key, value)| key.len() + value.as_ref().map_or(0, |value| value.to_string().len()))
        .sum()
}

impl UpdateLog {
    /// Reads the updates among state keys and their values. Also returns why a value cannot be
    /// read, if one cannot.
    pub fn restore<'s>(
        state: impl Iterator<Item = (&'s str, Cow<'s, str>)>,
    ) -> (Self, Option<String>) {
        let mut ledger = Self::default();
        // No head was read before, so no key has to be looked up.
        let unreadable = ledger.follow(state.map(|(key, text)| (key, Some(text))), &|_| None);
        (ledger, unreadable)
    }

    /// Applies changes of state keys that this process has not written. `lookup` returns the value
    /// of a key after the changes. Values that cannot be read change nothing; the first of them is
    /// returned.
    pub fn follow<'s>(
        &mut self,
        changes: impl Iterator<Item = (&'s str, Option<Cow<'s, str>>)>,
        lookup: &dyn Fn(&str) -> Option<&'s str>,
    ) -> Option<String> {
        debug_assert!(self.queue.is_empty());
        let mut zones = HashMap::<Vec<u8>, ZoneUpdates>::new();
        let mut heads = Vec::new();
        let mut unreadable = None;
        let stored = |apex: &[u8]| self.stored.get(apex).cloned().unwrap_or_default();
        for (key, text) in changes {
            let read = match StateKey::parse(key) {
                StateKey::Update(zone) => {
                    read_head(zone, text.as_deref()).map(|head| heads.push(head))
                }
                StateKey::Records(set) => {
                    read_set(set, text.as_deref()).map(|(apex, key, updated)| {
                        let apex = apex.as_wire();
                        if self
                            .listed
                            .get(apex)
                            .is_none_or(|listed| listed.keys.binary_search(&key).is_err())
                        {
                            zones
                                .entry(apex.to_vec())
                                .or_insert_with(|| stored(apex))
                                .set(&key.0, key.1, updated);
                        }
                    })
                }
                _ => Ok(()),
            };
            unreadable = unreadable.or(read
                .err()
                .map(|why| format!("the stored value `{key}` cannot be read ({why})")));
        }

        let mut headless = Vec::new();
        for (apex, head) in heads {
            let zone = zones.entry(apex.clone()).or_insert_with(|| stored(&apex));
            headless.extend(head.is_none().then(|| apex.clone()));
            let head = head.unwrap_or_default();
            head.describe(zone);
            let listed: BTreeMap<SetKey, Option<UpdatedSet>> = head.listed().collect();
            let keys = listed.keys().cloned().collect();
            let before = self
                .listed
                .insert(apex.clone(), Listed { keys, moved: 0 })
                .unwrap_or_default();
            for key in before.keys.iter().filter(|key| !listed.contains_key(key)) {
                let own = set_key(&apex, key);
                let own = read_set(&own[SETS.len()..], lookup(&own));
                zone.set(&key.0, key.1, own.ok().and_then(|(_, _, updated)| updated));
            }

            listed
                .into_iter()
                .for_each(|((name, rtype), updated)| zone.set(&name, rtype, updated));
        }

        for (apex, zone) in zones {
            let is_gone = zone.size().sets == 0 && headless.contains(&apex);
            self.stored.set(&apex, (!is_gone).then_some(zone));
        }

        self.newest = self.stored.clone();
        unreadable
    }

    /// The updates that are stored.
    pub fn stored(&self) -> &Updates {
        &self.stored
    }

    /// The updates that were accepted.
    pub fn newest(&self) -> &Updates {
        &self.newest
    }

    /// Number of commits that were accepted.
    pub fn accepted(&self) -> u64 {
        self.durable + self.queue.len() as u64
    }

    /// Number of commits that are stored, or were abandoned.
    pub fn durable(&self) -> u64 {
        self.durable
    }

    /// Number of commits that wait for a write.
    pub fn waiting(&self) -> usize {
        self.queue.len()
    }

    /// Whether a commit that waits for a write changes an ALIAS record.
    pub(crate) fn has_unserved_alias(&self) -> bool {
        self.queue
            .iter()
            .flat_map(|commit| &commit.sets)
            .any(|(_, rtype)| *rtype == RecordType::ALIAS)
    }

    /// Size of the one value that would hold a commit in a store with limited transactions.
    pub(crate) fn listed_octets(after: &ZoneUpdates, sets: &[SetKey]) -> usize {
        let head = match after.format {
            Format::OneValue => ZoneHead::of(after, &all_keys(after)),
            Format::KeyPerSet => ZoneHead::of(after, sets),
        };
        octets(&[head.entry(&[0])])
    }

    /// Accepts a new version of a zone, in which these sets have changed.
    pub(crate) fn commit(
        &mut self,
        apex: &Name,
        after: ZoneUpdates,
        sets: Vec<SetKey>,
        round: u64,
    ) {
        self.newest.set(apex.as_wire(), Some(after.clone()));
        self.queue.push_back(Commit {
            apex: apex.as_wire().to_vec(),
            after,
            sets,
            round,
        });
    }

    /// The values for the next transaction. `until`: the first round of the outbox that the
    /// transaction does not complete; later commits wait. `room`: what the transaction can still
    /// take.
    pub fn next_write(&mut self, until: u64, room: Option<Limit>) -> Values {
        let mut transaction = Transaction {
            values: Values::new(),
            octets: 0,
            room,
        };
        let mut writing = Writing::default();
        for commit in self.queue.iter().take_while(|commit| commit.round < until) {
            let Commit {
                apex, after, sets, ..
            } = commit;
            if after.format == Format::KeyPerSet
                && !self.move_listed(apex, &mut writing, &mut transaction)
            {
                break;
            }

            let own_sets: &[_] = if after.format == Format::KeyPerSet {
                sets
            } else {
                &[]
            };
            let own = own_sets.iter().map(|key| set_entry(apex, after, key));
            let own: Vec<_> = own.collect();
            let is_large = room.is_some()
                && (own.len() > COMMIT_MAX.values || octets(&own) > COMMIT_MAX.octets);
            let (mut values, keys) = match after.format {
                Format::OneValue => (Vec::new(), all_keys(after)),
                Format::KeyPerSet if is_large => (Vec::new(), sets.iter().cloned().collect()),
                Format::KeyPerSet => (own, BTreeSet::new()),
            };
            values.push(ZoneHead::of(after, &keys).entry(apex));
            if !transaction.add(values) {
                break;
            }

            let is_listed = !keys.is_empty();
            writing.listed.insert(
                apex.clone(),
                Listed {
                    keys: keys.into_iter().collect(),
                    moved: 0,
                },
            );
            writing.commits += 1;

            // Listed sets are moved from the stored version, which this one must become first.
            if is_listed {
                break;
            }
        }

        self.writing = Some(writing);
        transaction.values
    }

    /// Writes the sets that a zone's head lists to their own keys, as far as they fit. Returns
    /// whether all have one now.
    fn move_listed(
        &self,
        apex: &[u8],
        writing: &mut Writing,
        transaction: &mut Transaction,
    ) -> bool {
        let Some((listed, stored)) = self.listed.get(apex).zip(self.stored.get(apex)) else {
            return true;
        };

        let listed = writing
            .listed
            .entry(apex.to_vec())
            .or_insert_with(|| listed.clone());
        while let Some(key) = listed.keys.get(listed.moved) {
            if !transaction.add(vec![set_entry(apex, stored, key)]) {
                return false;
            }
            listed.moved += 1;
        }

        true
    }

    /// The last write is durable.
    pub fn written(&mut self) {
        let Writing { commits, listed } = self.writing.take().unwrap_or_default();
        self.listed.extend(listed);
        for Commit { apex, after, .. } in self.queue.drain(..commits) {
            self.stored.set(&apex, Some(after));
        }

        self.durable += commits as u64;
        if self.queue.is_empty() {
            self.newest = self.stored.clone();
        }
    }

    /// Drops the commits that are not stored, because this site has lost leadership. If the write
    /// under way has reached the store, it arrives like one of another leader.
    pub fn abandon(&mut self) {
        self.durable = self.accepted();
        self.writing = None;
        self.newest = self.stored.clone();
        self.queue.clear();
        self.listed.values_mut().for_each(|listed| listed.moved = 0);
    }
}

fn all_keys(zone: &ZoneUpdates) -> BTreeSet<SetKey> {
    zone.iter()
        .map(|(name, updated)| (name.to_vec(), updated.set.rtype))
        .collect()
}

fn read_head(zone: &str, text: Option<&str>) -> Result<(Vec<u8>, Option<ZoneHead>), String> {
    let apex = Name::parse(zone).map_err(|why| why.to_string())?;
    let head = text
        .map(serde_json::from_str)
        .transpose()
        .map_err(|why| why.to_string())?;
    Ok((apex.as_wire().to_vec(), head))
}

/// How much of the stored state the served zones have.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Progress {
    /// Number of this process's commits.
    pub commits: u64,
    /// The newest write of a leader.
    pub head: Option<Head>,
}
