//! Decides whether a name without an address is its region's fault or the resolver's.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use pointsman_base::{Mono, RegionId};

use crate::resolve::FRESH;

/// A name that was not used for this long says nothing, for example the target of an earlier
/// redirect.
const FORGET_AFTER: Duration = Duration::from_secs(300);
/// A summary reads all names, so it is not repeated for each lookup.
const SUMMARY_LIFETIME: Duration = Duration::from_secs(1);

/// The last lookups of the names that each region's checks use.
#[derive(Default, Debug)]
pub(crate) struct RegionNames {
    names: BTreeMap<RegionId, HashMap<String, Lookup>>,
    /// For the regions whose names all resolve, the oldest of those lookups.
    complete: Vec<(RegionId, Mono)>,
    next_summary: Mono,
}

#[derive(Clone, Copy, Debug)]
struct Lookup {
    at: Mono,
    missing_since: Option<Mono>,
}

impl RegionNames {
    /// Records a lookup. Returns whether the name is missing although all names of another region
    /// have resolved since.
    pub(crate) fn record(
        &mut self,
        region: RegionId,
        host: &str,
        is_missing: bool,
        now: Mono,
    ) -> bool {
        let names = self.names.entry(region).or_default();
        let missing_since = is_missing.then(|| {
            names
                .get(host)
                .and_then(|last| last.missing_since)
                .unwrap_or(now)
        });
        names.insert(
            host.to_owned(),
            Lookup {
                at: now,
                missing_since,
            },
        );
        if now >= self.next_summary {
            self.summarize(now);
        }

        // An earlier result may have come from our own cache.
        missing_since.is_some_and(|since| {
            self.complete
                .iter()
                .any(|(other, at)| *other != region && *at > since + FRESH)
        })
    }

    fn summarize(&mut self, now: Mono) {
        self.next_summary = now + SUMMARY_LIFETIME;
        let complete = self.names.iter_mut().filter_map(|(region, names)| {
            names.retain(|_, last| now.since(last.at) < FORGET_AFTER);
            Some((
                *region,
                names
                    .values()
                    .map(|last| last.missing_since.is_none().then_some(last.at))
                    .min()??,
            ))
        });
        self.complete = complete.collect();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One lookup every 3 s. `a` is in one region, `x` and `y` in another; a capital letter is
    /// missing.
    fn is_failure(lookups: &str) -> bool {
        let mut names = RegionNames::default();
        (0..).zip(lookups.chars()).fold(false, |_, (nth, name)| {
            let host = name.to_lowercase().to_string();
            let now = Mono(Duration::from_secs(3 * nth));
            names.record(
                RegionId((host != "a").into()),
                &host,
                name.is_uppercase(),
                now,
            )
        })
    }

    #[test]
    fn a_name_counts_as_missing_once_all_names_of_another_region_have_resolved_again() {
        assert!(is_failure("axyAAxyA"));
        for lookups in [
            "aAAAA", "axAxA", "axyAAxA", "axyAAxYA", "axAAxAXA", "axAAxaA", "axAAxa",
        ] {
            assert!(!is_failure(lookups), "{lookups}");
        }
    }
}
