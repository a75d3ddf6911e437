//! The rules of the reload guard.

use std::collections::{BTreeSet, HashSet};

use pointsman_base::{SourceSpan, listed, stable_hash};
use pointsman_config::{Config, ReloadGuard, Who};
use pointsman_decide::Conditions;
use pointsman_geo::World;
use pointsman_wire::ShowName;

use super::routing::{Dials, Routing, Situation};

/// How many of the removed names a message lists.
const NAMES_SHOWN: usize = 3;

/// A change that is likely to hurt clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Hazard {
    /// What the change does.
    pub description: String,
    /// Identifies exactly this change, equally at all sites and after a restart. It protects against errors, not
    /// against attackers, who could edit the files.
    pub hash: String,
    /// Where the new configuration causes it.
    pub place: SourceSpan,
}

impl Hazard {
    /// The configuration with this digest cannot be compared with the earlier one.
    pub fn unknown(digest: u64, why: &str, place: &SourceSpan) -> Self {
        let description =
            format!("the files have changed, and cannot be compared with those that were served ({why})");
        Self::new(description, &digest.to_be_bytes(), place)
    }

    fn new(description: String, identity: &[u8], place: &SourceSpan) -> Self {
        Self { description, hash: format!("{:012x}", stable_hash(identity) >> 16), place: place.clone() }
    }
}

/// The names that a new version lacks.
#[derive(Debug)]
pub struct Removal {
    /// The number of names in the earlier version.
    pub before: usize,
    /// In wire form.
    pub names: BTreeSet<Vec<u8>>,
}

impl Removal {
    /// The hazard, if too many names are removed. `cause` begins its description, and `whose` says whose names they are.
    pub fn hazard(
        &self,
        limits: ReloadGuard,
        cause: &str,
        whose: &str,
        place: &SourceSpan,
    ) -> Option<Hazard> {
        if self.before < limits.min_names
            || self.names.len() * 100 <= self.before * limits.max_removed_percent
        {
            return None;
        }
        let shown: Vec<_> =
            self.names.iter().take(NAMES_SHOWN).map(|name| ShowName(name).to_string()).collect();
        let (count, before) = (self.names.len(), self.before);
        let description =
            format!("{cause} removes {count} of {whose} {before} names, such as {}", shown.join(", "));
        Some(Hazard::new(description, &self.names.iter().flatten().copied().collect::<Vec<_>>(), place))
    }
}

/// The hazards of changed services: too many of their names are removed, or one is left without a usable region.
/// `is_in_zone`: whether a zone file of the new configuration has a name. `file`: the new configuration file.
pub fn service_hazards(
    [old, new]: [Routing<'_>; 2],
    conditions: &Conditions,
    is_in_zone: impl Fn(&[u8]) -> bool,
    file: &SourceSpan,
) -> Vec<Hazard> {
    let after = service_names(new.config, usize::MAX);
    let hazard = |[old_services, new_services]: [usize; 2], whose: &str| {
        let before = service_names(old.config, old_services);
        let removed = before.difference(&after).filter(|name| !is_in_zone(name)).map(|name| name.to_vec());
        let mut limits = new.config.reload_guard.and(old.config.reload_guard);
        if new_services == 0 {
            // A small file that is cut off loses its services too.
            limits.min_names = 1;
        }
        Removal { before: before.len(), names: removed.collect() }.hazard(
            limits,
            "the configuration",
            whose,
            file,
        )
    };
    // Thousands of Kubernetes objects must not hide the loss of the files' own services.
    let removal = hazard([old, new].map(|it| it.config.services.len()), "the services'")
        .or_else(|| hazard([old.of_files, new.of_files], "its own services'"));
    removal.into_iter().chain(stranded(old, new, conditions)).collect()
}

/// The names of the first `count` services, in wire form.
fn service_names(config: &Config, count: usize) -> HashSet<&[u8]> {
    let names = config.services.values().take(count).flat_map(|service| &service.names);
    names.map(|(name, _)| name.as_wire()).collect()
}

/// Services whose clients have a usable region under the old configuration and none under the new one.
fn stranded(old: Routing<'_>, new: Routing<'_>, conditions: &Conditions) -> Option<Hazard> {
    let dials = Dials::new(old.config, conditions);
    let [before, after] = [old, new].map(|routing| Situation::new(routing, &dials, None));
    let served = old.config.services.iter().filter(|(id, _)| !before.is_stranded(*id));
    let served: HashSet<_> = served.flat_map(|(_, service)| &service.names).map(|(name, _)| name).collect();
    let services = &new.config.services;
    let mut stranded: Vec<_> = services
        .iter()
        .filter(|(id, it)| it.names.iter().any(|(name, _)| served.contains(name)) && after.is_stranded(*id))
        .map(|(id, service)| {
            let regions: Vec<_> = service.regions.iter().map(|id| &**new.config.regions.name(*id)).collect();
            (&**services.name(id), regions, &service.place)
        })
        .collect();
    stranded.sort_by_key(|(name, ..)| *name);
    let (_, _, place) = stranded.first()?;
    let each: Vec<_> =
        stranded.iter().map(|(name, regions, _)| format!("{name} ({})", regions.join(", "))).collect();
    let description = format!(
        "the configuration leaves clients of {} with only unhealthy, drained or quarantined regions",
        listed(&each)
    );
    Some(Hazard::new(description, each.concat().as_bytes(), place))
}

/// The hazard of a latency map that removes or moves too many groups of clients, as it does if logs are missing or
/// regions are mixed up.
pub fn upset_latency_map(config: &Config, limits: ReloadGuard, old: &World, new: &World) -> Option<Hazard> {
    let (file, old, new) = (config.geo.latency.as_ref()?, old.latency_map()?, new.latency_map()?);
    let (before, (removed, moved)) = (old.entries().len(), old.removed_and_moved(new));
    if before < limits.min_names || (removed + moved) * 100 <= before * limits.max_removed_percent {
        return None;
    }
    let description = format!(
        "{} removes {removed} and moves {moved} of the latency map's {before} groups of clients",
        file.path.display()
    );
    let identity = format!("latency {} {before} {removed} {moved}", new.built());
    Some(Hazard::new(description, identity.as_bytes(), &file.place))
}

/// The lists of networks that become empty. If none does: the labels that lose all their networks although a rule or a
/// view uses them.
pub fn emptied_lists(config: &Config, old: &World, new: &World) -> Vec<Hazard> {
    let size = |world: &World, file: &str| {
        // The two configurations may be in different directories.
        let same = |path: &str| path.rsplit('/').next() == file.rsplit('/').next();
        let exact = world.databases().iter().find(|database| database.file == file);
        exact
            .or_else(|| world.databases().iter().find(|database| same(&database.file)))
            .map_or(0, |it| it.networks)
    };
    let emptied = config.geo.networks.iter().filter_map(|list| {
        let path = list.path.display().to_string();
        let before = size(old, &path);
        let identity = format!("list {:?}", list.path.file_name());
        let description = format!("{path} removes all of the list's {before} networks");
        (before > 0 && size(new, &path) == 0)
            .then(|| Hazard::new(description, identity.as_bytes(), &list.place))
    });
    let emptied: Vec<_> = emptied.collect();
    if !emptied.is_empty() {
        return emptied;
    }
    let labels = |world: &World| -> HashSet<String> {
        world.facts().iter().flat_map(|facts| &facts.networks).map(ToString::to_string).collect()
    };
    let mut gone = &labels(old) - &labels(new);
    let of_views = config.zones.iter().flat_map(|zone| &zone.views).map(|view| (&view.label, &view.place));
    let of_rules = config.services.values().flat_map(|service| &service.rules).flat_map(|(who, place)| {
        let labels = if let Who::Networks(labels) = who { labels.as_slice() } else { &[] };
        labels.iter().map(move |label| (label, place))
    });
    let used = of_views.chain(of_rules).filter(|(label, _)| gone.remove(*label));
    used.map(|(label, place)| {
        let description = format!("the lists of networks remove all networks of `{label}`, which is in use");
        Hazard::new(description, format!("label {label}").as_bytes(), place)
    })
    .collect()
}
