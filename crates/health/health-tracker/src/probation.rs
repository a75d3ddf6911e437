//! Tracks the checks that are new or changed until they have passed. Before that, a failure may be
//! a typing error.
//!
//! Only changes are recorded, and they are found by comparing two configurations in one process. So
//! an upgrade changes no check, although fingerprints may differ between releases.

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
    /// By the name of the check.
    unproven: BTreeMap<String, CheckFingerprint>,
    /// The newest first.
    first_passes: VecDeque<CheckFingerprint>,
    #[serde(skip)]
    is_unsaved: bool,
}

impl Probation {
    /// Its key in the site's own store.
    pub const KEY: &str = "probation";
}

/// The checks that decide the health of a region or a scope, and that `old` lacks or has in another
/// form.
pub fn changed_checks(old: &Config, new: &Config) -> BTreeSet<CheckId> {
    if new
        .workflows
        .iter()
        .all(|workflow| workflow.when.is_empty())
    {
        return BTreeSet::new();
    }

    let before: BTreeSet<_> = deciding(old).map(|id| fingerprint(old, id)).collect();
    deciding(new)
        .filter(|id| !before.contains(&fingerprint(new, *id)))
        .collect()
}

fn deciding(config: &Config) -> impl Iterator<Item = CheckId> {
    let scopes = config.scopes.all.ids().map(Some).chain([None]);
    let layers = scopes.flat_map(|scope| {
        config
            .regions
            .ids()
            .flat_map(move |id| config.layers_in(scope, id))
    });
    BTreeSet::from_iter(layers.flat_map(|(_, it)| it.deciding())).into_iter()
}

/// Identifies a check across configurations.
pub fn fingerprint(config: &Config, id: CheckId) -> CheckFingerprint {
    let check = &config.checks[id];
    let target: String = match &check.kind {
        CheckKind::Cluster(cluster) => {
            let members = config.clusters[*cluster]
                .groups
                .iter()
                .flat_map(|id| &config.groups[*id].members);
            let own = members.filter(|member| Some(member.region) == check.region);
            own.map(|member| member.endpoint.to_string()).collect()
        }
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
        if !earlier.first_passes.is_empty() {
            // A check that returns to the configuration later must pass again, because its target
            // may be gone by then.
            let present: BTreeSet<_> = deciding(config).map(|id| fingerprint(config, id)).collect();
            self.probation
                .first_passes
                .retain(|it| present.contains(it));
            self.probation.is_unsaved |= self.probation.first_passes != earlier.first_passes;
        }

        if earlier.unproven.is_empty() && changed.is_empty() {
            return;
        }

        // A name changes with the check's position, and a fingerprint with the release.
        let fingerprints: BTreeSet<_> = earlier.unproven.values().collect();
        for id in deciding(config) {
            let name = config.checks.name(id).to_string();
            let fingerprint = fingerprint(config, id);
            let is_unproven = changed.contains(&id)
                || earlier.unproven.contains_key(&name)
                || fingerprints.contains(&fingerprint);
            if is_unproven && self.checks[id].verdict() == Verdict::Pass {
                // A cluster's check keeps its state when its servers change, and that verdict is
                // about the old servers.
                self.checks[id] = CheckState::new(&config.checks[id]);
            }

            self.checks[id].set_unproven(is_unproven);
            if is_unproven {
                self.probation.unproven.insert(name, fingerprint);
            }
        }

        self.probation.is_unsaved = true;
    }

    /// Ends the probation of the checks that have passed here or elsewhere. Returns the state if it
    /// must be stored.
    pub fn review_probation(
        &mut self,
        has_passed_elsewhere: &dyn Fn(CheckFingerprint) -> bool,
    ) -> Option<&Probation> {
        let Probation {
            unproven,
            first_passes,
            is_unsaved,
        } = &mut self.probation;
        unproven.retain(|name, fingerprint| {
            let Some(id) = self.checks.id(name) else {
                return false;
            };
            if self.checks[id].verdict() != Verdict::Pass && !has_passed_elsewhere(*fingerprint) {
                return true;
            }

            self.checks[id].set_unproven(false);
            self.sampled.insert(id);
            self.revision += 1;
            if let Some(region) = self.owners[id] {
                self.stale.insert(region);
            }

            first_passes.push_front(*fingerprint);
            *is_unsaved = true;
            false
        });
        first_passes.truncate(FIRST_PASSES_MAX);
        std::mem::take(is_unsaved).then_some(&self.probation)
    }

    /// The checks whose probation has ended most recently.
    pub fn first_passes(&self) -> Vec<CheckFingerprint> {
        self.probation.first_passes.iter().copied().collect()
    }
}
