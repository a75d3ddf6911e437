//! Tracks the checks that are new or changed until they have passed. Before that, a failure may be
//! caused by a typing error in the configuration.
//!
//! Changes are found by comparing two configurations within one process. An upgrade therefore puts
//! no check on probation, although fingerprints may differ between releases.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pointsman_base::{CheckId, stable_hash};
use pointsman_check::Verdict;
use pointsman_config::{CheckKind, Config};
use pointsman_region::CheckState;
use serde::{Deserialize, Serialize};

use super::HealthTracker;

/// How many first passes a site reports to the others.
const FIRST_PASSES_MAX: usize = 200;

/// Identifies a check by its region, its target and its expectation.
pub type CheckFingerprint = u64;

/// The checks that have yet to pass, as they are stored.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Probation {
    /// The checks on probation, by name.
    unproven: BTreeMap<String, CheckFingerprint>,
    /// The checks whose probation has ended, the newest first.
    first_passes: VecDeque<CheckFingerprint>,
    /// The state has changed since it was last stored.
    #[serde(skip)]
    is_unsaved: bool,
}

impl Probation {
    /// The key of this state in the site's own store.
    pub const KEY: &str = "probation";

    /// Forgets the first passes of checks that are no longer configured. If such a check returns
    /// later, it must pass again, because its target may be gone by then.
    fn forget_removed_checks(&mut self, config: &Config) {
        if self.first_passes.is_empty() {
            return;
        }

        let configured = deciding_fingerprints(config);
        let count_before = self.first_passes.len();
        self.first_passes
            .retain(|fingerprint| configured.contains(fingerprint));
        self.is_unsaved |= self.first_passes.len() != count_before;
    }
}

/// The checks that decide the health of a region or a scope, and that `old` lacks or has in another
/// form.
pub fn changed_checks(old: &Config, new: &Config) -> BTreeSet<CheckId> {
    // Probation only keeps triggers from acting on a mistyped check.
    let has_triggers = new
        .workflows
        .iter()
        .any(|workflow| !workflow.when.is_empty());
    if !has_triggers {
        return BTreeSet::new();
    }

    let old_fingerprints = deciding_fingerprints(old);
    let mut changed = deciding_checks(new);
    changed.retain(|id| !old_fingerprints.contains(&fingerprint(new, *id)));
    changed
}

/// The checks that decide the health of a region or a scope.
fn deciding_checks(config: &Config) -> BTreeSet<CheckId> {
    let mut checks = BTreeSet::new();
    for scope in config.scopes.all.ids().map(Some).chain([None]) {
        for region in config.regions.ids() {
            for (_, layer) in config.layers_in(scope, region) {
                checks.extend(layer.deciding());
            }
        }
    }

    checks
}

fn deciding_fingerprints(config: &Config) -> BTreeSet<CheckFingerprint> {
    deciding_checks(config)
        .into_iter()
        .map(|id| fingerprint(config, id))
        .collect()
}

/// Identifies a check across configurations, processes and sites.
///
/// Fingerprints are stored in [`Probation`] and sent to the other sites, so the hashed text is a
/// stored format, including the `Debug` output of [`CheckKind`]. If that text changes, a site no
/// longer recognizes the first passes that an older release reports.
pub fn fingerprint(config: &Config, id: CheckId) -> CheckFingerprint {
    let check = &config.checks[id];
    let target: String = match &check.kind {
        // A cluster's check is identified by the members in the check's own region.
        CheckKind::Cluster(cluster) => config.clusters[*cluster]
            .groups
            .iter()
            .flat_map(|group| &config.groups[*group].members)
            .filter(|member| Some(member.region) == check.region)
            .map(|member| member.endpoint.to_string())
            .collect(),
        kind => format!("{kind:?}"),
    };

    let region = check.region.map(|region| config.regions.name(region));
    stable_hash(format!("{region:?} {target}").as_bytes())
}

impl HealthTracker {
    /// Puts the `changed` checks on probation, and those that have not passed since an earlier
    /// change.
    pub fn begin_probation(
        &mut self,
        config: &Config,
        earlier: &Probation,
        changed: &BTreeSet<CheckId>,
    ) {
        self.probation = Probation {
            unproven: BTreeMap::new(),
            ..earlier.clone()
        };
        self.probation.forget_removed_checks(config);

        if earlier.unproven.is_empty() && changed.is_empty() {
            return;
        }

        let earlier_fingerprints: BTreeSet<_> = earlier.unproven.values().collect();
        for id in deciding_checks(config) {
            let name = config.checks.name(id).to_string();
            let fingerprint = fingerprint(config, id);

            // A check's name changes with its position in the layer, and its fingerprint may change
            // with the release. Either of them is therefore enough to recognize the check.
            let was_unproven =
                earlier.unproven.contains_key(&name) || earlier_fingerprints.contains(&fingerprint);
            if !was_unproven && !changed.contains(&id) {
                self.checks[id].set_unproven(false);
                continue;
            }

            // A cluster's check keeps its state when its servers change. A pass is then about the
            // old servers, and must not end the probation.
            if self.checks[id].verdict() == Verdict::Pass {
                self.checks[id] = CheckState::new(&config.checks[id]);
            }

            self.checks[id].set_unproven(true);
            self.probation.unproven.insert(name, fingerprint);
        }

        self.probation.is_unsaved = true;
    }

    /// Ends the probation of the checks that have passed at this site or at another. Returns the
    /// state if it must be stored.
    pub fn review_probation(
        &mut self,
        has_passed_elsewhere: &dyn Fn(CheckFingerprint) -> bool,
    ) -> Option<&Probation> {
        let mut unproven = std::mem::take(&mut self.probation.unproven);
        unproven.retain(|name, &mut fingerprint| {
            let Some(id) = self.checks.id(name) else {
                return false;
            };

            let has_passed =
                self.checks[id].verdict() == Verdict::Pass || has_passed_elsewhere(fingerprint);
            if has_passed {
                self.end_probation(id, fingerprint);
            }
            !has_passed
        });
        self.probation.unproven = unproven;
        self.probation.first_passes.truncate(FIRST_PASSES_MAX);

        let must_be_stored = std::mem::take(&mut self.probation.is_unsaved);
        must_be_stored.then_some(&self.probation)
    }

    fn end_probation(&mut self, id: CheckId, fingerprint: CheckFingerprint) {
        // If the check fails at this site, that failure no longer needs an operator's confirmation,
        // so its region must be assessed again.
        self.checks[id].set_unproven(false);
        self.mark_stale(id);
        self.note_changed_check(id);

        self.probation.first_passes.push_front(fingerprint);
        self.probation.is_unsaved = true;
    }

    /// The checks whose probation has ended most recently.
    pub fn first_passes(&self) -> Vec<CheckFingerprint> {
        self.probation.first_passes.iter().copied().collect()
    }
}
