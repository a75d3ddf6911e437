//! The reload guard: refuses or reports changes that are valid but likely to hurt, such as a file that was cut off.
//! The rules are in [`pointsman_diff`].

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan};
use pointsman_config::{Config, ReloadGuard, ZoneFile};
use pointsman_decide::{Conditions, Setup, Unguarded, Warned};
use pointsman_diff::{Hazard, Removal, Routing, emptied_lists, service_hazards, upset_latency_map};
use pointsman_geo::World;
use pointsman_io::Clock;
use pointsman_table::Found;
use pointsman_zone::Zone;

use super::older::Older;

/// Judges the changes of one load.
pub(super) struct Guard<'a> {
    older: Older<'a>,
    /// The settings of the earlier configuration.
    earlier: Option<ReloadGuard>,
    /// The guard only lists hazards.
    is_passive: bool,
    /// The hashes of the hazards that an operator allows.
    accepted: &'a [String],
    found: Vec<Hazard>,
    unguarded: Unguarded,
}

impl<'a> Guard<'a> {
    pub(super) fn new(older: Older<'a>, earlier: Option<ReloadGuard>, accepted: &'a [String]) -> Self {
        Self { earlier, is_passive: false, accepted, ..Self::listing(older) }
    }

    /// For the successor of a setup that is served.
    pub(super) fn after(served: &'a Setup, accepted: &'a [String]) -> Self {
        Self::new(Older::Served(served), Some(served.config.reload_guard), accepted)
    }

    /// A guard that refuses nothing.
    pub(super) fn listing(older: Older<'a>) -> Self {
        let unguarded = older.served().map(|setup| setup.unguarded.clone()).unwrap_or_default();
        let earlier = older.served().map(|setup| setup.config.reload_guard);
        Self { older, earlier, is_passive: true, accepted: &[], found: Vec::new(), unguarded }
    }

    pub(super) fn older(&self) -> Older<'a> {
        self.older
    }

    fn limits(&self, config: &Config) -> ReloadGuard {
        self.earlier.map_or(config.reload_guard, |earlier| earlier.and(config.reload_guard))
    }

    /// Judges a change that cannot be compared with the earlier configuration. Returns the warnings.
    pub(super) fn admit_unknown(&mut self, new: &Setup, why: &str) -> Result<Diagnostics, Diagnostics> {
        let file = new.sources.texts.values().next().map(SourceSpan::whole);
        let hazard = file.map(|file| Hazard::unknown(new.config.digest, why, &file));
        self.admit_all(&new.config, hazard.into_iter().collect())
    }

    /// Passes a zone and its warnings on, unless it removes too much and the guard is enforced.
    pub(super) fn admit_zone(
        &mut self,
        config: &Config,
        file: &ZoneFile,
        (zone, mut warnings): (Zone, Diagnostics),
    ) -> Result<(Zone, Diagnostics), Diagnostics> {
        let cause = file.file.display().to_string();
        let removal = self.removal(config, &zone);
        let hazard = removal.and_then(|it| it.hazard(self.limits(config), &cause, "the zone's", &file.place));
        if let Some(warned) = self.judge(config, hazard.into_iter().collect(), &mut warnings)? {
            self.unguarded.zones.insert(file.name.clone(), warned);
        }
        Ok((zone, warnings))
    }

    /// Judges a whole configuration, after its zones. Returns the warnings.
    pub(super) fn admit_config(
        &mut self,
        (old, old_world): (Routing<'_>, &World),
        new: &Setup,
        conditions: &Conditions,
    ) -> Result<Diagnostics, Diagnostics> {
        let config = &*new.config;
        let Some(file) = new.sources.texts.values().next().map(SourceSpan::whole) else {
            return Ok(Diagnostics::default());
        };
        let is_in_zone =
            |name: &[u8]| matches!(new.image.locate(name, false), Found::Node(node) if node.name() == name);
        let mut hazards = service_hazards([old, new.into()], conditions, is_in_zone, &file);
        let mut limits = self.limits(config);
        if config.zones.is_empty() {
            // A file that is cut off loses small zones too.
            limits.min_names = 1;
        }
        for zone in old.config.zones.iter().filter(|zone| new.image.zone(zone.name.as_wire()).is_none()) {
            let mut names = BTreeSet::new();
            self.older.each_name(config, &zone.name, &mut |name| names.extend([name.to_vec()]));
            let before = names.len();
            names.retain(|name| !is_in_zone(name));
            let whose = format!("the zone {}'s", zone.name.to_string().trim_end_matches('.'));
            hazards.extend(Removal { before, names }.hazard(limits, "the configuration", &whose, &file));
        }
        hazards.extend(emptied_lists(config, old_world, &new.world));
        hazards.extend(upset_latency_map(config, self.limits(config), old_world, &new.world));
        self.admit_all(config, hazards)
    }

    /// Judges new geo files under the same configuration. Returns the warnings.
    pub(super) fn admit_world(&mut self, old: &Setup, new: &World) -> Result<Diagnostics, Diagnostics> {
        let mut hazards = emptied_lists(&old.config, &old.world, new);
        hazards.extend(upset_latency_map(&old.config, self.limits(&old.config), &old.world, new));
        self.admit_all(&old.config, hazards)
    }

    fn admit_all(&mut self, config: &Config, hazards: Vec<Hazard>) -> Result<Diagnostics, Diagnostics> {
        let mut warnings = Diagnostics::default();
        if let Some(warned) = self.judge(config, hazards, &mut warnings)? {
            self.unguarded.config = Some(warned);
        }
        Ok(warnings)
    }

    /// Returns the hazards that pass with a warning, if there are any.
    fn judge(
        &mut self,
        config: &Config,
        mut hazards: Vec<Hazard>,
        warnings: &mut Diagnostics,
    ) -> Result<Option<Warned>, Diagnostics> {
        self.found.extend(hazards.iter().cloned());
        let all: String = hazards.iter().flat_map(|hazard| [" --accept ", &hazard.hash]).collect();
        hazards.retain(|hazard| !self.accepted.contains(&hazard.hash));
        if self.is_passive || hazards.is_empty() {
            return Ok(None);
        }
        if self.limits(config).enforce {
            let mut errors = Diagnostics::default();
            for Hazard { description, place, .. } in hazards {
                // Part of the message, because `status` shows no hints.
                errors.error(&place, format!("{description}; `pointsman reload{all}` allows exactly that"));
            }
            return Err(errors);
        }
        for Hazard { description, place, .. } in &hazards {
            warnings.warn(place, description).help("`reload_guard: {enforce: true}` refuses such changes");
        }
        let descriptions: Vec<_> = hazards.into_iter().map(|hazard| hazard.description).collect();
        Ok(Some(Warned { at: Clock.now().wall, description: descriptions.join("; ") }))
    }

    /// Notes in a setup what has passed with a warning.
    pub(super) fn mark(&self, mut setup: Arc<Setup>) -> Arc<Setup> {
        let mut unguarded = self.unguarded.clone();
        unguarded.zones.retain(|name, _| setup.image.zone(name.as_wire()).is_some());
        Arc::make_mut(&mut setup).unguarded = unguarded;
        setup
    }

    /// All hazards, including accepted ones.
    pub(super) fn into_found(self) -> Vec<Hazard> {
        self.found
    }

    /// `None` if the zone keeps all its names.
    fn removal(&self, config: &Config, zone: &Zone) -> Option<Removal> {
        let mut removed = BTreeSet::new();
        self.older.each_name(config, zone.apex(), &mut |name| {
            if zone.find(name).is_none() {
                removed.insert(name.to_vec());
            }
        });
        if removed.is_empty() {
            return None;
        }
        let mut kept = HashSet::new();
        self.older.each_name(config, zone.apex(), &mut |name| {
            kept.extend(zone.find(name).map(|owner| owner.name()));
        });
        let before = kept.len() + removed.len();
        // A name that has become a service is still answered.
        for (name, _) in config.services.values().flat_map(|service| &service.names) {
            removed.remove(name.as_wire());
        }
        Some(Removal { before, names: removed })
    }
}
