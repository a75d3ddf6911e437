//! What sites do when the store is behind a copy, because it was restored, wiped or replaced.
//!
//! ```text
//!  the store lacks writes of this site's copy ─┐                  ┌─ all sites present, one copy includes all ─┐
//!                                              ├─► recovering ────┤                                            ├─► fill
//!  another site reports that of its copy ──────┘                  └─ `store adopt --from SITE` ────────────────┘
//! ```
//! A recovering site answers from its copy, runs no workflow, and describes the copy in its report.
//! It continues to do so if the site with the newer copy leaves. Recovery ends when some site has
//! written its copy back (`seed_store`).
//!
//! A site that has never shared a store passes through the same state, without an alarm, to seed an
//! empty one.

mod steps;

use std::collections::BTreeMap;

use pointsman_base::Mono;

use super::content::Content;
use super::copy_report::CopyReport;
use super::lineage::Version;
use crate::seed_store::Fill;
pub use steps::StoreReview;

#[derive(Debug)]
pub(super) struct Recovery {
    /// What the store has.
    pub store: Content,
    pub fill: Option<Fill>,
    since: Mono,
    /// `None` while nothing is wrong: the store is new, and waits to be seeded.
    alarm: Option<Alarm>,
}

#[derive(Debug)]
struct Alarm {
    report: CopyReport,
    /// The state of the recovery, for operators.
    text: String,
    chosen_at: Mono,
    notified: bool,
}

impl Recovery {
    pub(super) fn alarm(&self) -> Option<&str> {
        self.alarm.as_ref().map(|alarm| alarm.text.as_str())
    }

    pub(super) fn report(&self) -> Option<&CopyReport> {
        self.alarm.as_ref().map(|alarm| &alarm.report)
    }
}

/// Whose copy is written back.
#[derive(PartialEq, Eq, Debug)]
enum Verdict<'a> {
    From(&'a str),
    /// These sites have not reported a copy.
    Missing(Vec<&'a str>),
    /// No copy includes all the others and the store.
    Diverged,
}

/// Decides whose copy is written back. `copies`: those of the configured `sites` that have reported
/// one.
fn verdict<'a>(
    sites: &'a [String],
    copies: &BTreeMap<&'a str, &'a CopyReport>,
    store: Option<&Version>,
) -> Verdict<'a> {
    if let Some(choice) = copies.values().find_map(|copy| copy.choice.as_ref()) {
        return Verdict::From(&choice.site);
    }

    let missing: Vec<&str> = sites
        .iter()
        .map(String::as_str)
        .filter(|site| !copies.contains_key(site))
        .collect();
    if !missing.is_empty() {
        return Verdict::Missing(missing);
    }

    let versions = || {
        copies
            .values()
            .filter_map(|copy| copy.version.as_ref())
            .chain(store)
    };
    let is_newest = |copy: &CopyReport| {
        copy.version
            .as_ref()
            .is_some_and(|own| versions().all(|it| own.includes(it)))
    };
    copies
        .iter()
        .find(|(_, copy)| is_newest(copy))
        .map_or(Verdict::Diverged, |(site, _)| Verdict::From(site))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy_report::{Choice, Counters};
    use pointsman_store_protocol::Head;

    fn after(before: &Version, epoch: u64) -> Version {
        Version {
            head: Head {
                epoch,
                write: 1,
                next: 1,
            },
            lineage: Some(before.continued(epoch, epoch)),
        }
    }

    fn copy(version: Option<&Version>) -> CopyReport {
        CopyReport {
            version: version.cloned(),
            summary: String::new(),
            is_unused: false,
            counters: Counters::default(),
            choice: None,
        }
    }

    #[test]
    fn a_copy_is_written_back_unasked_only_if_it_includes_all_others() {
        let sites = ["a", "b"].map(str::to_owned);
        let first = after(&Version::default(), 1);
        let second = after(&first, 2);
        let rival = after(&first, 3);
        let old = copy(Some(&first));
        let new = copy(Some(&second));
        let other = copy(Some(&rival));
        let none = copy(None);
        let both = |a, b, store| verdict(&sites, &BTreeMap::from([("a", a), ("b", b)]), store);
        assert_eq!(both(&old, &new, Some(&first)), Verdict::From("b"));
        assert_eq!(both(&none, &old, None), Verdict::From("b"));
        assert_eq!(
            both(&other, &new, None),
            Verdict::Diverged,
            "a higher head is not enough"
        );
        assert_eq!(both(&new, &new, Some(&rival)), Verdict::Diverged);
        assert_eq!(
            verdict(&sites, &BTreeMap::from([("b", &new)]), None),
            Verdict::Missing(vec!["a"])
        );
        let choice = Some(Choice {
            site: "a".to_owned(),
            owner: String::new(),
            reason: String::new(),
        });
        let chose = CopyReport {
            choice,
            ..new.clone()
        };
        assert_eq!(both(&old, &chose, None), Verdict::From("a"));
    }
}
