//! A map from names to values whose copies share their memory.
//!
//! It is a trie over the hashes of the names. A change copies only the path to its entry, so
//! readers of older copies need no lock, and two copies can be compared in time that depends on
//! their difference.

use std::fmt;
use std::sync::Arc;

use super::hash_name;

/// Bits of the hash that each level of the trie uses.
const BITS: u32 = 4;
const FANOUT: usize = 1 << BITS;
/// A leaf with more entries is split, unless the hash is used up.
const LEAF_MAX: usize = 8;

/// A map from names, in wire form and lower case, to values. Cloning it takes constant time.
pub struct NameMap<V> {
    root: Trie<V>,
    len: usize,
}

enum Trie<V> {
    Empty,
    /// Ordered by hash.
    Leaf(Arc<[Slot<V>]>),
    Fork(Arc<[Trie<V>; FANOUT]>),
}

type Slot<V> = (u64, Arc<Entry<V>>);

struct Entry<V> {
    name: Box<[u8]>,
    value: V,
}

/// A position in a [`NameMap`] that does not borrow the map. The default is the start.
#[derive(Clone, Copy, Debug, Default)]
pub struct Cursor {
    hash: u64,
    /// How many entries with that hash have been returned.
    passed: usize,
}

impl<V> NameMap<V> {
    /// Number of names.
    pub fn len(&self) -> usize {
        self.len
    }

    /// Whether there are no names.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// The value of a name. This does not allocate.
    #[inline]
    pub fn get(&self, name: &[u8]) -> Option<&V> {
        if self.is_empty() {
            return None;
        }

        let hash = hash_name(name);
        let mut trie = &self.root;
        let mut depth = 0;
        while let Trie::Fork(children) = trie {
            trie = children.get(branch(hash, depth))?;
            depth += 1;
        }

        let slot = trie
            .slots()
            .iter()
            .find(|(other, entry)| *other == hash && *entry.name == *name)?;
        Some(&slot.1.value)
    }

    /// Sets the value of a name; `None` removes the name.
    pub fn set(&mut self, name: &[u8], value: Option<V>) {
        let existed = self.get(name).is_some();
        if existed || value.is_some() {
            self.len = self.len + usize::from(value.is_some()) - usize::from(existed);
            let entry = value.map(|value| {
                Arc::new(Entry {
                    name: name.into(),
                    value,
                })
            });
            self.root.set(hash_name(name), name, entry, 0);
        }
    }

    /// All entries, in an order that depends only on the names.
    pub fn iter(&self) -> impl Iterator<Item = (&[u8], &V)> {
        let mut cursor = Cursor::default();
        std::iter::from_fn(move || self.next(&mut cursor))
    }

    /// The entry at a cursor, which then moves past it.
    pub fn next(&self, cursor: &mut Cursor) -> Option<(&[u8], &V)> {
        let slots = self.root.from(cursor.hash, 0);
        let passed = slots
            .iter()
            .take(cursor.passed)
            .take_while(|(hash, _)| *hash == cursor.hash)
            .count();
        let (hash, entry) = match slots.get(passed) {
            Some(slot) => slot,
            None => self.root.from(cursor.hash.checked_add(1)?, 0).first()?,
        };
        *cursor = Cursor {
            hash: *hash,
            passed: if *hash == cursor.hash { passed + 1 } else { 1 },
        };
        Some((&entry.name, &entry.value))
    }

    /// Whether this is an unchanged copy of `other`.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        self.root.is(&other.root)
    }

    /// Up to `most` names that were set in one of the maps since they were copies of each other.
    pub fn changed_names<'m>(&'m self, other: &'m Self, most: usize) -> Vec<&'m [u8]> {
        let mut names = Vec::new();
        self.root.compare(&other.root, most, &mut names);
        names.truncate(most);
        names
    }
}

/// The child of a fork at this depth that a hash belongs to.
#[inline]
fn branch(hash: u64, depth: u32) -> usize {
    (hash.rotate_left(BITS * (depth + 1)) as usize) & (FANOUT - 1)
}

impl<V> Trie<V> {
    #[inline]
    fn slots(&self) -> &[Slot<V>] {
        match self {
            Self::Leaf(slots) => slots,
            Self::Empty | Self::Fork(_) => &[],
        }
    }

    fn of(slots: Vec<Slot<V>>, depth: u32) -> Self {
        match slots.len() {
            0 => Self::Empty,
            len if len <= LEAF_MAX || depth == u64::BITS / BITS => Self::Leaf(slots.into()),
            _ => Self::Fork(Arc::new(std::array::from_fn(|nth| {
                let below = slots.iter().filter(|(hash, _)| branch(*hash, depth) == nth);
                Self::of(below.cloned().collect(), depth + 1)
            }))),
        }
    }

    fn set(&mut self, hash: u64, name: &[u8], entry: Option<Arc<Entry<V>>>, depth: u32) {
        if let Self::Fork(children) = self {
            let children = Arc::make_mut(children);
            children[branch(hash, depth)].set(hash, name, entry, depth + 1);
            if children.iter().all(|child| matches!(child, Self::Empty)) {
                *self = Self::Empty;
            }
            return;
        }

        let others = self
            .slots()
            .iter()
            .filter(|(other, old)| *other != hash || *old.name != *name);
        let mut slots: Vec<Slot<V>> = others.cloned().collect();
        if let Some(entry) = entry {
            let at = slots.partition_point(|(other, old)| (*other, &*old.name) < (hash, name));
            slots.insert(at, (hash, entry));
        }

        *self = Self::of(slots, depth);
    }

    /// The rest of the first leaf that has an entry with at least this hash, from that entry on.
    fn from(&self, hash: u64, depth: u32) -> &[Slot<V>] {
        let Self::Fork(children) = self else {
            let slots = self.slots();
            return &slots[slots.partition_point(|(other, _)| *other < hash)..];
        };
        let first = branch(hash, depth);
        let mut rests = (first..FANOUT)
            .map(|nth| children[nth].from(if nth == first { hash } else { 0 }, depth + 1));
        rests.find(|rest| !rest.is_empty()).unwrap_or_default()
    }

    fn is(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Empty, Self::Empty) => true,
            (Self::Leaf(one), Self::Leaf(other)) => Arc::ptr_eq(one, other),
            (Self::Fork(one), Self::Fork(other)) => Arc::ptr_eq(one, other),
            _ => false,
        }
    }

    fn compare<'m>(&'m self, other: &'m Self, most: usize, names: &mut Vec<&'m [u8]>) {
        match (self, other) {
            _ if self.is(other) || names.len() >= most => {}
            (Self::Fork(mine), Self::Fork(theirs)) => {
                mine.iter()
                    .zip(theirs.iter())
                    .for_each(|(mine, theirs)| mine.compare(theirs, most, names));
            }
            (Self::Fork(_), _) => other.compare(self, most, names),
            _ => {
                let mut unmatched: Vec<&Slot<V>> = self.slots().iter().collect();
                other.visit(&mut |(hash, entry)| {
                    let at = unmatched
                        .iter()
                        .position(|(other, old)| other == hash && old.name == entry.name);
                    if !at.is_some_and(|at| Arc::ptr_eq(&unmatched.swap_remove(at).1, entry)) {
                        names.push(&entry.name);
                    }
                    names.len() < most
                });
                names.extend(unmatched.into_iter().map(|(_, entry)| &*entry.name));
            }
        }
    }

    /// Calls `each` for all entries until it returns `false`.
    fn visit<'m>(&'m self, each: &mut dyn FnMut(&'m Slot<V>) -> bool) -> bool {
        match self {
            Self::Fork(children) => children.iter().all(|child| child.visit(each)),
            _ => self.slots().iter().all(each),
        }
    }
}

impl<V> Clone for Trie<V> {
    fn clone(&self) -> Self {
        match self {
            Self::Empty => Self::Empty,
            Self::Leaf(slots) => Self::Leaf(Arc::clone(slots)),
            Self::Fork(children) => Self::Fork(Arc::clone(children)),
        }
    }
}

impl<V> Clone for NameMap<V> {
    fn clone(&self) -> Self {
        Self {
            root: self.root.clone(),
            len: self.len,
        }
    }
}

impl<V> Default for NameMap<V> {
    fn default() -> Self {
        Self {
            root: Trie::Empty,
            len: 0,
        }
    }
}

impl<V> fmt::Debug for NameMap<V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "NameMap({} names)", self.len)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[test]
    fn copies_keep_their_entries_and_know_their_differences() {
        for seed in 0..30 {
            let mut rng = fastrand::Rng::with_seed(seed);
            let mut map = NameMap::default();
            let mut model = BTreeMap::new();
            for _ in 0..20 {
                let copy = map.clone();
                let copied = model.clone();
                let deletions = rng.f32();
                for _ in 0..rng.usize(..200) {
                    let name = format!("\x03{:03}\0", rng.u16(..400)).into_bytes();
                    let value = (rng.f32() > deletions).then(|| rng.u64(..));
                    map.set(&name, value);
                    model.remove(&name);
                    model.extend(value.map(|value| (name, value)));
                }

                for (map, model) in [(&map, &model), (&copy, &copied)] {
                    let mut entries: Vec<_> = map
                        .iter()
                        .map(|(name, value)| (name.to_vec(), *value))
                        .collect();
                    entries.sort();
                    assert_eq!(entries, Vec::from_iter(model.clone()), "seed {seed}");
                    assert!(
                        map.len() == model.len()
                            && model
                                .iter()
                                .all(|(name, value)| map.get(name) == Some(value))
                    );
                }

                let names = model
                    .keys()
                    .chain(copied.keys())
                    .filter(|name| model.get(*name) != copied.get(*name));
                let names: BTreeSet<&[u8]> = names.map(Vec::as_slice).collect();
                let mut changed = map.changed_names(&copy, usize::MAX);
                changed.sort_unstable();
                assert_eq!(changed, Vec::from_iter(names), "seed {seed}");
                assert_eq!(map.changed_names(&copy, 5).len(), changed.len().min(5));
            }
        }
    }

    #[test]
    fn names_with_the_same_hash_are_all_kept() {
        let mut root = Trie::Empty;
        for number in 0..20u8 {
            root.set(
                u64::MAX,
                &[number],
                Some(Arc::new(Entry {
                    name: [number].into(),
                    value: number,
                })),
                0,
            );
        }

        let map = NameMap { root, len: 20 };
        assert!(map.iter().map(|(_, number)| *number).eq(0..20));
    }
}
