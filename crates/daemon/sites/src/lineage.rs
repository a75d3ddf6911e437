//! Determines whether one version of the shared state includes another.
//!
//! A [`Head`] orders the writes of one history. After a restore there can be two histories, in
//! which the same heads stand for different content. Each leader therefore records which head it
//! has continued from.

use pointsman_store_protocol::Head;
use serde::{Deserialize, Serialize};

/// Maximum number of terms that are recorded. A copy that is older than all of them counts as
/// included.
const TERMS_MAX: usize = 32;

/// The history of leaders that a version of the shared state comes from.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lineage {
    /// A random number that is chosen once for a store.
    origin: u64,
    /// How often a site has written its copy back.
    restores: u64,
    /// Origins of other histories that were given up in favour of this one.
    replaced: Vec<u64>,
    /// The newest terms. Those of leaders that run release 0.1 are missing.
    terms: Vec<Term>,
}

impl Lineage {
    fn new(origin: u64) -> Self {
        Self {
            origin,
            restores: 0,
            replaced: Vec::new(),
            terms: Vec::new(),
        }
    }

    /// Whether this lineage can be a continuation of `earlier`.
    fn may_descend_from(&self, earlier: &Self) -> bool {
        earlier.origin == self.origin
            && earlier.restores <= self.restores
            && !earlier.terms.iter().any(|term| self.conflicts_with(term))
    }

    /// Whether this lineage has a different term with the same epoch.
    fn conflicts_with(&self, other: &Term) -> bool {
        self.terms
            .iter()
            .any(|term| term.epoch == other.epoch && term.id != other.id)
    }
}

/// The term of one leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Term {
    /// The head that the leader continued from.
    from: Head,
    epoch: u64,
    /// A random number, because a restored store can issue an epoch again.
    id: u64,
}

impl Term {
    /// Whether this term began without a write that an earlier leader had made.
    fn skips(&self, write: Head) -> bool {
        self.from < write && write.epoch < self.epoch
    }
}

/// Identifies the content of the shared store, or of a copy of it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Version {
    pub head: Head,
    /// `None` if only leaders of release 0.1 have written the content.
    pub lineage: Option<Lineage>,
}

impl Version {
    /// Whether this version has every write of `other`.
    pub(super) fn includes(&self, other: &Self) -> bool {
        if other.head > self.head {
            return false;
        }
        let Some(lineage) = &self.lineage else {
            return other.lineage.is_none();
        };

        if let Some(other_lineage) = &other.lineage
            && !lineage.may_descend_from(other_lineage)
        {
            return false;
        }
        !lineage.terms.iter().any(|term| term.skips(other.head))
    }

    /// Whether `other` comes from a separately seeded store, and this version has neither included
    /// nor replaced it.
    pub(super) fn is_foreign_to(&self, other: &Self) -> bool {
        self.origin() != other.origin() && !self.includes(other) && !self.supersedes(other)
    }

    fn origin(&self) -> Option<u64> {
        self.lineage.as_ref().map(|lineage| lineage.origin)
    }

    /// Whether this version comes from a copy that was written back after `other` was current. That
    /// decision is final: either all sites were present, or an operator made it.
    pub(super) fn supersedes(&self, other: &Self) -> bool {
        let Some(lineage) = &self.lineage else {
            return false;
        };
        let Some(other_lineage) = &other.lineage else {
            return lineage.restores > 0;
        };

        let knew_other_history = lineage.origin == other_lineage.origin
            || lineage.replaced.contains(&other_lineage.origin);
        knew_other_history && lineage.restores > other_lineage.restores
    }

    /// The lineage of a leader that continues from this version. `id` is a random number.
    pub(super) fn continued(&self, epoch: u64, id: u64) -> Lineage {
        let mut lineage = self.lineage.clone().unwrap_or_else(|| Lineage::new(id));
        lineage.terms.push(Term {
            from: self.head,
            epoch,
            id,
        });

        let excess = lineage.terms.len().saturating_sub(TERMS_MAX);
        lineage.terms.drain(..excess);
        lineage
    }

    /// The lineage of a site that writes this version back in place of `others`.
    pub(super) fn restored(&self, others: &[&Self], epoch: u64, id: u64) -> Lineage {
        let mut lineage = self.continued(epoch, id);
        for other in others.iter().filter_map(|other| other.lineage.as_ref()) {
            lineage.restores = lineage.restores.max(other.restores);
            if other.origin != lineage.origin && !lineage.replaced.contains(&other.origin) {
                lineage.replaced.push(other.origin);
            }
        }

        lineage.restores += 1;
        lineage
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    /// Grows a random tree of histories, as restores do, and compares each pair of versions with
    /// the writes in them.
    #[test]
    fn a_version_includes_exactly_its_ancestors() {
        for seed in 0..300 {
            let mut rng = fastrand::Rng::with_seed(seed);

            // Each version, the writes that led to it, and whether its leader can write again.
            let mut all = vec![(Version::default(), BTreeSet::new(), false)];
            for write in 0..20 {
                let parent = if rng.bool() {
                    all.len() - 1
                } else {
                    rng.usize(..all.len())
                };
                let (mut version, mut writes, leads) = all[parent].clone();
                if leads && rng.bool() {
                    all[parent].2 = false;
                    version.head.write += 1;
                } else {
                    let epoch = version.head.epoch + rng.u64(1..3);
                    version.lineage = Some(version.continued(epoch, rng.u64(..)));
                    version.head = Head {
                        epoch,
                        write: 1,
                        next: 1,
                    };
                }

                writes.insert(write);
                all.push((version, writes, true));
            }

            for (one, ours, _) in &all {
                for (other, theirs, _) in &all {
                    assert_eq!(
                        one.includes(other),
                        ours.is_superset(theirs),
                        "seed {seed}: {one:?} {other:?}"
                    );
                }
            }
        }
    }

    #[test]
    fn a_restore_supersedes_only_the_histories_that_were_known() {
        let begun = |id| Version {
            head: Head {
                epoch: 5,
                write: 1,
                next: 1,
            },
            lineage: Some(Version::default().continued(5, id)),
        };

        let chosen = begun(1);
        let rejected = begun(2);
        let foreign = begun(3);
        let lineage = Some(chosen.restored(&[&rejected], 6, 4));
        let store = Version {
            head: Head {
                epoch: 6,
                write: 2,
                next: 1,
            },
            lineage,
        };
        assert!(store.supersedes(&chosen) && store.supersedes(&rejected));
        assert!(
            !store.supersedes(&foreign) && !store.supersedes(&store) && !chosen.supersedes(&store)
        );
    }
}
