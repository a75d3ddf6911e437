//! One compiled zone, and the lookup of a name in it.
//!
//! A zone has two layers. The [`FileImage`] holds the zone's file, its views and the names of
//! services in one piece of memory. Names that updates have changed have nodes of their own, which
//! are found first (`amend`). A new version of a zone shares both layers with the old one, apart
//! from the names that changed.

use std::collections::HashMap;
use std::sync::Arc;

use pointsman_update::ZoneUpdates;
use pointsman_wire::{NAME_OCTETS_MAX, Name, NameIndex, NameMap, RecordType, hash_name, suffixes};
use pointsman_zone::ZoneView;

use super::conflict::Conflict;
use super::found::{AliasRecord, Apex, Found};
use super::node::{Flags, Node};
use super::set::Set;

/// Most labels that a name can have, with the root.
const LABELS_MAX: usize = 128;

/// A zone as its files and the configuration describe it.
pub(super) struct FileImage {
    pub(super) apex: Name,
    /// The nodes, one after the other: those of the file's names, then those of services and views.
    pub(super) octets: Vec<u8>,
    /// Where the nodes of the file's names end.
    pub(super) end: u32,
    pub(super) index: NameIndex,
    /// For each node below the apex that has names directly below it, their number.
    pub(super) children: HashMap<u32, u32>,
    /// The nodes of services' names.
    pub(super) services: Vec<u32>,
    /// The file's ALIAS records, ordered by name in wire form.
    pub(super) aliases: Arc<Vec<AliasRecord>>,
    /// The views, in the order in which they are matched against a client.
    pub(super) views: Vec<ViewNames>,
    /// The zone could not be loaded, and has no names.
    pub(super) is_vacant: bool,
}

/// The nodes of a name that updates have changed.
pub(super) struct Changed {
    /// The common node, followed by those of views.
    pub(super) octets: Box<[u8]>,
    /// Whether the name exists for clients without a view.
    pub(super) exists: bool,
    /// The position of each view that has records at the name, and the offset of its node.
    pub(super) views: Box<[(usize, u32)]>,
}

/// A zone with its updates.
#[derive(Clone)]
pub(super) struct ZoneImage {
    pub(super) number: u16,
    pub(super) apex_len: usize,
    pub(super) file: Arc<FileImage>,
    pub(super) changed: NameMap<Changed>,
    /// What `changed` was compiled from; `None` if the zone has never accepted an update.
    pub(super) updates: Option<ZoneUpdates>,
    /// How many more names than in the file lie directly below a name.
    pub(super) more_children: NameMap<i32>,
    /// Updated sets that are not served as they are stored.
    pub(super) conflicts: NameMap<Vec<Conflict>>,
    /// The SOA record for negative answers: its records and tail, see `set`.
    pub(super) negative: (Vec<u8>, Vec<u8>),
    /// The ALIAS records, ordered by name in wire form.
    pub(super) aliases: Arc<Vec<AliasRecord>>,
    /// Number of delegations and DNAME records. Without any, a name that has a node needs no
    /// further lookup.
    pub(super) covers: usize,
    /// Whether the zone or one of its views may have a wildcard.
    pub(super) has_wildcards: bool,
    /// The site does not know all of the zone, which is answered like a vacant one.
    pub(super) is_withheld: bool,
    pub(super) records: usize,
    /// What updates add to the digest of the file's records.
    pub(super) digest_offset: u64,
    /// A digest of `conflicts`.
    pub(super) conflicts_digest: u64,
}

impl FileImage {
    /// The node of exactly this name.
    #[inline]
    pub(super) fn find(&self, name: &[u8], zone: u16) -> Option<Node<'_>> {
        self.find_by(&self.index, name, zone)
    }

    #[inline]
    pub(super) fn find_by(&self, index: &NameIndex, name: &[u8], zone: u16) -> Option<Node<'_>> {
        let node = |at: u32| Node::new(&self.octets, at, zone, false);
        index
            .find(hash_name(name), |at| node(at).name() == name)
            .map(node)
    }
}

impl ZoneImage {
    /// The common node of exactly this name.
    #[inline]
    pub(super) fn find(&self, name: &[u8]) -> Option<Node<'_>> {
        match self.changed.get(name) {
            None => self.file.find(name, self.number),
            Some(changed) => changed
                .exists
                .then(|| Node::new(&changed.octets, 0, self.number, true)),
        }
    }

    /// The node of exactly this name for the clients of a view.
    #[inline]
    pub(super) fn find_in(&self, view: Option<usize>, name: &[u8]) -> Option<Node<'_>> {
        match view.and_then(|view| self.find_own(view, name)) {
            Some(own) if own.has_sets() => Some(own),
            // A view has an empty node for each name above its own, in case the zone has none.
            empty => self.find(name).or(empty),
        }
    }

    /// The node that a view has of its own for a name.
    pub(super) fn find_own(&self, view: usize, name: &[u8]) -> Option<Node<'_>> {
        let own = self
            .file
            .find_by(&self.file.views.get(view)?.index, name, self.number)?;
        let updated = self.changed.get(name).and_then(|changed| {
            let (_, at) = changed.views.iter().find(|(other, _)| *other == view)?;
            Some(Node::new(&changed.octets, *at, self.number, true))
        });
        Some(updated.unwrap_or(own))
    }

    /// The zone's apex, with what negative answers need.
    #[inline]
    pub(super) fn apex(&self) -> Apex<'_> {
        let (records, tail) = &self.negative;
        let negative = Set::new(RecordType::SOA, 1, records, tail, self.apex_len);
        Apex {
            zone: self.number,
            len: self.apex_len,
            negative,
        }
    }

    /// Looks up a name at or below the apex. With `above_cuts` the parent's side of a delegation
    /// answers.
    #[inline]
    pub(super) fn locate(&self, view: Option<usize>, name: &[u8], above_cuts: bool) -> Found<'_> {
        if self.covers == 0
            && !self.is_withheld
            && view.is_none()
            && let Some(node) = self.find(name)
        {
            return Found::Node(node);
        }
        self.descend(view, name, above_cuts)
    }

    /// Looks up a name from the apex down, which finds the highest delegation and the closest
    /// encloser (RFC 4592 §3.3.1).
    #[inline(never)]
    fn descend(&self, view: Option<usize>, name: &[u8], above_cuts: bool) -> Found<'_> {
        if self.file.is_vacant || self.is_withheld {
            return Found::Vacant;
        }

        let may_be_covered = self.covers > 0 || view.is_some();
        if !may_be_covered && !self.has_wildcards {
            return Found::Missing(self.apex());
        }

        let mut lengths = [0u8; LABELS_MAX];
        let within = suffixes(name).take_while(|suffix| suffix.len() >= self.apex_len);
        let count = lengths
            .iter_mut()
            .zip(within)
            .map(|(slot, suffix)| *slot = suffix.len() as u8)
            .count();
        let mut encloser: &[u8] = &[];
        for len in lengths.iter().take(count).rev() {
            let Some(suffix) = name.get(name.len() - usize::from(*len)..) else {
                break;
            };
            let Some(node) = self.find_in(view, suffix) else {
                break;
            };

            let is_name = suffix.len() == name.len();
            match node.flags() {
                flags if flags.has(Flags::CUT) && !(is_name && above_cuts) => {
                    return Found::Cut(node);
                }
                _ if is_name => return Found::Node(node),
                flags if flags.has(Flags::DNAME) => return Found::Dname(node),
                _ => encloser = suffix,
            }
        }

        let mut buffer = [0; NAME_OCTETS_MAX];
        let wildcard = if self.has_wildcards {
            wildcard_below(encloser, &mut buffer)
        } else {
            None
        };
        match wildcard.and_then(|wildcard| self.find_in(view, wildcard)) {
            Some(node) => Found::Node(node),
            None => Found::Missing(self.apex()),
        }
    }

    /// The node of exactly this name. It is marked as glue if it lies at or below a delegation, or
    /// below a DNAME.
    #[inline]
    pub(super) fn target(&self, view: Option<usize>, name: &[u8]) -> Option<Node<'_>> {
        let mut node = self.find_in(view, name)?;
        if self.covers > 0 || view.is_some() {
            let mut above = suffixes(name)
                .skip(1)
                .take_while(|above| above.len() >= self.apex_len);
            let covers = |above: Node<'_>| above.flags().has(Flags::CUT | Flags::DNAME);
            node.is_glue =
                node.is_cut() || above.any(|above| self.find_in(view, above).is_some_and(covers));
        }

        Some(node)
    }

    /// The position of a name's ALIAS record among those of the zone.
    pub(super) fn alias_position(&self, name: &[u8]) -> Option<usize> {
        self.aliases
            .binary_search_by(|alias| alias.name.as_wire().cmp(name))
            .ok()
    }
}

/// The nodes of a view.
pub(super) struct ViewNames {
    /// The view as parsed from its file.
    pub(super) view: ZoneView,
    /// The names with a node of their own.
    pub(super) index: NameIndex,
}

/// The name of the wildcard below a name, written to `out`; `None` if it would be too long.
fn wildcard_below<'o>(encloser: &[u8], out: &'o mut [u8; NAME_OCTETS_MAX]) -> Option<&'o [u8]> {
    let name = out.get_mut(..encloser.len() + 2)?;
    let (star, rest) = name.split_first_chunk_mut()?;
    *star = *b"\x01*";
    rest.copy_from_slice(encloser);
    Some(name)
}
