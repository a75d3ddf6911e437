//! The hazards of lists of networks and of latency maps.

use std::collections::HashSet;

use pointsman_config::{Config, ReloadGuard, Who};
use pointsman_geo::GeoWorld;

use super::{ChangeHazard, HazardKind};

pub(super) fn hazards(
    config: &Config,
    limits: ReloadGuard,
    old: &GeoWorld,
    new: &GeoWorld,
) -> Vec<ChangeHazard> {
    emptied_lists(config, old, new)
        .into_iter()
        .chain(upset_latency_map(config, limits, old, new))
        .collect()
}

/// The hazard of a latency map that removes or moves too many groups of clients, as it does if logs
/// are missing or regions are mixed up.
fn upset_latency_map(
    config: &Config,
    limits: ReloadGuard,
    old: &GeoWorld,
    new: &GeoWorld,
) -> Option<ChangeHazard> {
    let file = config.geo.latency.as_ref()?;
    let old = old.latency_map()?;
    let new = new.latency_map()?;
    let before = old.entries().len();
    let (removed, moved) = old.removed_and_moved(new);
    if !limits.is_exceeded(removed + moved, before) {
        return None;
    }

    let description = format!(
        "{} removes {removed} and moves {moved} of the latency map's {before} groups of clients",
        file.path.display()
    );
    let identity = format!("latency {} {before} {removed} {moved}", new.built());
    Some(ChangeHazard::new(
        HazardKind::LatencyMap,
        description,
        identity.as_bytes(),
        &file.place,
    ))
}

/// The lists of networks that become empty. If none does: the labels that lose all their networks
/// although a rule or a view uses them.
fn emptied_lists(config: &Config, old: &GeoWorld, new: &GeoWorld) -> Vec<ChangeHazard> {
    let size = |world: &GeoWorld, file: &str| {
        // The two configurations may be in different directories.
        let same = |path: &str| path.rsplit('/').next() == file.rsplit('/').next();
        let exact = world
            .databases()
            .iter()
            .find(|database| database.file == file);
        exact
            .or_else(|| {
                world
                    .databases()
                    .iter()
                    .find(|database| same(&database.file))
            })
            .map_or(0, |it| it.networks)
    };

    let emptied = config.geo.networks.iter().filter_map(|list| {
        let path = list.path.display().to_string();
        let before = size(old, &path);
        let identity = format!("list {:?}", list.path.file_name());
        let description = format!("{path} removes all of the list's {before} networks");
        (before > 0 && size(new, &path) == 0).then(|| {
            ChangeHazard::new(
                HazardKind::EmptiedNetworks,
                description,
                identity.as_bytes(),
                &list.place,
            )
        })
    });
    let emptied: Vec<_> = emptied.collect();
    if !emptied.is_empty() {
        return emptied;
    }

    let labels = |world: &GeoWorld| -> HashSet<String> {
        world
            .facts()
            .iter()
            .flat_map(|facts| &facts.networks)
            .map(ToString::to_string)
            .collect()
    };

    let mut gone = &labels(old) - &labels(new);
    let of_views = config
        .zones
        .iter()
        .flat_map(|zone| &zone.views)
        .map(|view| (&view.label, &view.place));
    let of_rules = config
        .services
        .values()
        .flat_map(|service| &service.rules)
        .flat_map(|(who, place)| {
            let labels = if let Who::Networks(labels) = who {
                labels.as_slice()
            } else {
                &[]
            };
            labels.iter().map(move |label| (label, place))
        });
    let used = of_views
        .chain(of_rules)
        .filter(|(label, _)| gone.remove(*label));
    used.map(|(label, place)| {
        let description =
            format!("the lists of networks remove all networks of `{label}`, which is in use");
        ChangeHazard::new(
            HazardKind::EmptiedNetworks,
            description,
            format!("label {label}").as_bytes(),
            place,
        )
    })
    .collect()
}
