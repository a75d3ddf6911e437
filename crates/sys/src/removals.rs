//! The reload guard: finds zone files that would remove a large share of the served names. A file that was cut off is
//! often still valid.

use std::collections::{BTreeSet, HashSet};

use pointsman_base::{Diagnostics, hex};
use pointsman_config::{Config, ReloadGuard, ZoneFile};
use pointsman_decide::{Shrinkage, Shrunk};
use pointsman_io::Clock;
use pointsman_wire::ShowName;
use pointsman_zone::Zone;
use ring::digest;

use super::older::Older;

/// How many of the removed names a message lists.
const NAMES_SHOWN: usize = 3;
/// Length of a hash in bytes. It protects against errors, not against attackers, who could edit the files.
const HASH_BYTES: usize = 6;

/// Judges the zones of one load.
pub(super) struct Guard<'a> {
    config: &'a Config,
    older: Older<'a>,
    limits: ReloadGuard,
    accepted: &'a [String],
    /// The removals that were too large but not refused, including earlier ones.
    shrunk: Shrunk,
}

impl<'a> Guard<'a> {
    /// `accepted`: the hashes of the removals that an operator allows.
    pub(super) fn new(config: &'a Config, older: Older<'a>, accepted: &'a [String]) -> Self {
        let served = older.served();
        // A configuration that was cut off has lost the key too.
        let enforce = config.reload_guard.enforce || served.is_some_and(|it| it.config.reload_guard.enforce);
        let mut shrunk = served.map(|setup| setup.shrunk.clone()).unwrap_or_default();
        shrunk.retain(|name, _| config.zones.iter().any(|zone| zone.name == *name));
        Self { config, older, limits: ReloadGuard { enforce, ..config.reload_guard }, accepted, shrunk }
    }

    /// Passes a zone and its warnings on, unless it removes too much and the guard is enforced.
    pub(super) fn admit(
        &mut self,
        file: &ZoneFile,
        (zone, mut warnings): (Zone, Diagnostics),
    ) -> Result<(Zone, Diagnostics), Diagnostics> {
        let removal = self.removal(&zone).filter(|removal| removal.exceeds(self.limits));
        let Some(removal) = removal.filter(|removal| !self.accepted.contains(&removal.hash)) else {
            return Ok((zone, warnings));
        };
        let description = format!("{} {}", file.file.display(), removal.describe());
        if self.limits.enforce {
            let mut errors = Diagnostics::default();
            errors.error(&file.place, description).help(format!(
                "restore the file, or allow exactly this removal with `pointsman reload --accept {}`",
                removal.hash
            ));
            return Err(errors);
        }
        warnings.warn(&file.place, &description).help("`reload_guard: {enforce: true}` refuses such changes");
        self.shrunk.insert(file.name.clone(), Shrinkage { at: Clock.now().wall, description });
        Ok((zone, warnings))
    }

    pub(super) fn into_shrunk(self) -> Shrunk {
        self.shrunk
    }

    /// `None` if the zone keeps all its names.
    fn removal(&self, zone: &Zone) -> Option<Removal> {
        let mut removed = BTreeSet::new();
        self.older.each_name(self.config, zone.apex(), &mut |name| {
            if zone.find(name).is_none() {
                removed.insert(name.to_vec());
            }
        });
        if removed.is_empty() {
            return None;
        }
        let mut kept = HashSet::new();
        self.older.each_name(self.config, zone.apex(), &mut |name| {
            kept.extend(zone.find(name).map(|owner| owner.name()));
        });
        let before = kept.len() + removed.len();
        // A name that has become a service is still answered.
        for (name, _) in self.config.services.values().flat_map(|service| &service.names) {
            removed.remove(name.as_wire());
        }
        Some(Removal::new(before, removed))
    }
}

/// The names that a new version of a zone lacks.
struct Removal {
    /// The number of names in the earlier version.
    before: usize,
    names: BTreeSet<Vec<u8>>,
    /// Depends only on the removed names, so that it is the same at all sites and after a restart.
    hash: String,
}

impl Removal {
    fn new(before: usize, names: BTreeSet<Vec<u8>>) -> Self {
        let mut hasher = digest::Context::new(&digest::SHA256);
        names.iter().for_each(|name| hasher.update(name));
        Self { before, names, hash: hex(&hasher.finish().as_ref()[..HASH_BYTES]) }
    }

    fn exceeds(&self, limits: ReloadGuard) -> bool {
        self.before >= limits.min_names && self.names.len() * 100 > self.before * limits.max_removed_percent
    }

    fn describe(&self) -> String {
        let shown: Vec<String> =
            self.names.iter().take(NAMES_SHOWN).map(|name| ShowName(name).to_string()).collect();
        format!(
            "removes {} of the zone's {} names, such as {}",
            self.names.len(),
            self.before,
            shown.join(", ")
        )
    }
}
