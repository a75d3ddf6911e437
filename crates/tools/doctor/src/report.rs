//! The findings of all areas.

use std::collections::BTreeMap;

use crate::{Area, Diagnosis, Urgency};

/// The findings of the areas that were examined.
#[derive(Debug)]
pub struct Examination {
    skipped: Vec<Area>,
    examined: BTreeMap<Area, Vec<Diagnosis>>,
}

impl Examination {
    /// An empty report that ignores these areas.
    pub fn skipping(skipped: Vec<Area>) -> Self {
        Self {
            skipped,
            examined: BTreeMap::new(),
        }
    }

    /// Whether an area is to be examined.
    pub fn wants(&self, area: Area) -> bool {
        // Whoever skips the name servers does not want this host to act as a client.
        !(self.skipped.contains(&area)
            || (area == Area::Addresses && self.skipped.contains(&Area::Servers)))
    }

    /// Adds what `examine` finds, without repetitions. For a skipped area it is not called.
    pub fn examine(&mut self, area: Area, examine: impl FnOnce() -> Vec<Diagnosis>) {
        if !self.wants(area) {
            return;
        }

        let known = self.examined.entry(area).or_default();
        for finding in examine() {
            if !known.contains(&finding) {
                known.push(finding);
            }
        }

        known.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    }

    /// The findings of an area, the most serious first. `None`: it was skipped, or does not apply.
    pub fn findings(&self, area: Area) -> Option<&[Diagnosis]> {
        self.examined.get(&area).map(Vec::as_slice)
    }

    /// The number of findings with this severity. Incidents are not counted, but their symptoms are.
    pub fn count(&self, severity: Urgency) -> usize {
        let all = self.examined.values().flatten();
        all.filter(|finding| finding.severity == severity && !finding.is_incident())
            .count()
    }

    /// The same number for the text, which shows incidents in place of their symptoms.
    pub fn count_shown(&self, severity: Urgency) -> usize {
        let all = self.examined.values().flatten();
        all.filter(|finding| finding.severity == severity && !finding.is_symptom)
            .count()
    }
}
