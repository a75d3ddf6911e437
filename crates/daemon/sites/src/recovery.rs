//! What sites do when the store is behind a copy, because it was restored, wiped or replaced.
//!
//! A site begins to recover when the store lacks writes that its copy has, or when another site
//! reports that about its own copy. A recovering site answers from its copy, runs no workflow, and
//! describes the copy in its report. It continues to do so if the site with the newer copy leaves.
//!
//! Recovery ends when one site has written its copy back (`seed_store`). That happens:
//!
//! - automatically, if all sites are present and one copy includes all others, or
//! - when an operator runs `store adopt --from SITE`.
//!
//! A site that has never shared a store passes through the same state, without an alarm, to seed an
//! empty store.

mod alarm;
mod compare;

use std::collections::BTreeMap;

use pointsman_base::Mono;

use crate::content::Content;
use crate::copy_report::CopyReport;
use crate::lineage::Version;
use crate::seed_store::Fill;

pub use self::alarm::RECOVERY_INCIDENT;
pub use self::compare::StoreReview;

/// The state of a site that keeps the store's content apart from its copy.
#[derive(Debug)]
pub(super) struct Recovery {
    /// The store's content.
    pub store: Content,
    /// Set while this site writes its copy to the store.
    pub fill: Option<Fill>,
    since: Mono,
    /// Set once the store is known to have lost state. A new store that waits to be seeded raises
    /// no alarm.
    alarm: Option<Alarm>,
}

/// The store has lost state.
#[derive(Debug)]
struct Alarm {
    /// What this site reports about its copy.
    report: CopyReport,
    /// The state of the recovery, for operators.
    description: String,
    /// When the timeout of an operator's choice was last started.
    choice_timer: Mono,
    /// The recovery has lasted so long that this site must notify the channels.
    is_overdue: bool,
}

impl Recovery {
    /// The state of the recovery, for operators; `None` if there is no alarm.
    pub(super) fn alarm_description(&self) -> Option<&str> {
        self.alarm.as_ref().map(|alarm| alarm.description.as_str())
    }
}

/// Whose copy is written back.
#[derive(PartialEq, Eq, Debug)]
enum Verdict<'a> {
    /// The copy of the named site.
    From(&'a str),
    /// None yet, because these sites have not reported a copy.
    Missing(Vec<&'a str>),
    /// None, because no copy includes all the others and the store.
    Diverged,
}

/// Decides whose copy is written back. `copies` has the reported copies of the configured `sites`.
fn verdict<'a>(
    sites: &'a [String],
    copies: &BTreeMap<&'a str, &'a CopyReport>,
    store: Option<&Version>,
) -> Verdict<'a> {
    if let Some(choice) = copies.values().find_map(|copy| copy.choice.as_ref()) {
        return Verdict::From(&choice.site);
    }

    // Any site that has not reported may have the newest copy.
    let missing: Vec<&str> = sites
        .iter()
        .map(String::as_str)
        .filter(|site| !copies.contains_key(site))
        .collect();
    if !missing.is_empty() {
        return Verdict::Missing(missing);
    }

    for (site, candidate) in copies {
        let Some(version) = &candidate.version else {
            continue;
        };
        let copy_versions = copies.values().filter_map(|copy| copy.version.as_ref());
        let includes_all = copy_versions
            .chain(store)
            .all(|other| version.includes(other));
        if includes_all {
            return Verdict::From(site);
        }
    }
    Verdict::Diverged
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
