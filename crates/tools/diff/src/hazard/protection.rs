//! The hazards that change no answer now, but take away what protects clients in the next failure.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::listed;
use pointsman_config::{BlankKey, Config, Layers, SwitchedBy, yaml};

use super::{ChangeHazard, ConfigChange, HazardKind};

pub(super) fn hazards(change: ConfigChange<'_>) -> Vec<ChangeHazard> {
    let [old, new] = [&*change.old.config, &*change.new.config];
    let place = change.new.sources.main_file();
    let rules = [
        (
            HazardKind::WithdrawnSigning,
            "stops signing",
            unsigned_zones(old, new),
        ),
        (
            HazardKind::LostTriggers,
            "removes all triggers for the loss of",
            untriggered_regions(old, new),
        ),
        (
            HazardKind::LostChecks,
            "removes all deciding checks of",
            unchecked_layers(old, new),
        ),
        (
            HazardKind::FollowsHealth,
            "removes `switched_by: workflow` from",
            unswitched_services(change),
        ),
        (
            HazardKind::Unpublished,
            "fails all external health checks of",
            unpublished(change),
        ),
        (
            HazardKind::LowerMode,
            "lowers `mode`",
            Vec::from_iter(lower_mode(old, new)),
        ),
        (
            HazardKind::WeakerGuard,
            "weakens `reload_guard`:",
            weaker_settings(old, new),
        ),
    ];
    let found = rules
        .into_iter()
        .filter(|(_, _, things)| !things.is_empty())
        .map(|(kind, verb, things)| {
            ChangeHazard::new(
                kind,
                format!("the configuration {verb} {}", listed(&things)),
                things.join(" ").as_bytes(),
                &place,
            )
        });
    found.chain(blanked_keys(change)).collect()
}

fn unsigned_zones(old: &Config, new: &Config) -> Vec<String> {
    let signed: BTreeSet<_> = old
        .zones
        .iter()
        .filter(|zone| zone.dnssec.is_some())
        .map(|zone| &zone.name)
        .collect();
    let unsigned = new
        .zones
        .iter()
        .filter(|zone| zone.dnssec.is_none() && signed.contains(&zone.name));
    unsigned.map(|zone| zone.name.to_string()).collect()
}

fn untriggered_regions(old: &Config, new: &Config) -> Vec<String> {
    let triggered = |config: &Config| -> BTreeSet<String> {
        let triggers = config
            .workflows
            .iter()
            .flat_map(|it| &it.when)
            .filter(|trigger| trigger.leaves());
        triggers
            .map(|trigger| config.regions.name(trigger.region).to_string())
            .collect()
    };
    (&triggered(old) - &triggered(new))
        .into_iter()
        .filter(|region| new.regions.id(region).is_some())
        .collect()
}

/// The layers of the regions and services that stay.
fn unchecked_layers(old: &Config, new: &Config) -> Vec<String> {
    let mut lost = Vec::new();
    let mut compare = |owner: &str, before: &Layers, after: Option<&Layers>| {
        for (layer, _) in before.iter().filter(|(_, checks)| !checks.votes.is_empty()) {
            if after
                .and_then(|layers| layers.get(layer))
                .is_none_or(|checks| checks.votes.is_empty())
            {
                lost.push(format!("{owner}/{}", layer.as_str()));
            }
        }
    };

    for (name, region) in old.regions.names().zip(old.regions.values()) {
        if let Some(now) = new.regions.get(name) {
            // Scopes may have taken over the checks of databases.
            let is_kept = |check| match old.checks[check].kind {
                pointsman_config::CheckKind::Cluster(id) => new
                    .clusters
                    .id(old.clusters.name(id))
                    .zip(new.regions.id(name))
                    .is_some_and(|(id, at)| new.database_check(id, at).is_some()),
                _ => false,
            };

            let mut before = region.layers.clone();
            before.retain(|layer, checks| {
                *layer != pointsman_config::Layer::Quorum || !checks.deciding().all(is_kept)
            });
            compare(name, &before, Some(&now.layers));
        }
    }

    for (name, service) in old.services.names().zip(old.services.values()) {
        let Some(now) = new.services.get(name) else {
            continue;
        };
        for (region, layers) in &service.layers {
            let region = old.regions.name(*region);
            if let Some(id) = new.regions.id(region).filter(|id| now.regions.contains(id)) {
                compare(&format!("{name}/{region}"), layers, now.layers.get(&id));
            }
        }
    }

    for (name, service) in old.services.names().zip(old.services.values()) {
        let Some(now) = new.services.get(name) else {
            continue;
        };

        let is_unchecked = |id| now.regions.contains(&id) && !now.pools.contains_key(&id);
        let regions = service.pools.keys().map(|region| old.regions.name(*region));
        lost.extend(
            regions
                .filter(|it| new.regions.id(it).is_some_and(is_unchecked))
                .map(|it| format!("the addresses of {name}/{it}")),
        );
    }

    lost.extend(
        (old.self_check.is_some() && new.self_check.is_none()).then(|| "self_check".to_owned()),
    );
    lost
}

/// The next failure would send their clients to a standby that nobody has promoted.
fn unswitched_services(ConfigChange { old, new, .. }: ConfigChange<'_>) -> Vec<String> {
    let switched = old
        .config
        .services
        .values()
        .filter(|service| service.switched_by == SwitchedBy::Workflow);
    let now: BTreeSet<_> = switched
        .flat_map(|it| &it.names)
        .filter_map(|(name, _)| new.service_of(name))
        .collect();
    let following = now
        .into_iter()
        .filter(|id| new.config.services[*id].switched_by == SwitchedBy::Health);
    following
        .map(|id| new.config.services.name(id).to_string())
        .collect()
}

/// Pollers ask by the names of the service and the region, so a rename counts too. The checks of a
/// drained region fail already.
fn unpublished(change: ConfigChange<'_>) -> Vec<String> {
    let [old, new] = [&*change.old.config, &*change.new.config];
    let mut lost = Vec::new();
    for (id, before) in old
        .services
        .iter()
        .filter(|(_, it)| it.publish.has_serving())
    {
        let name = old.services.name(id);
        let Some(after) = new.services.get(name).filter(|it| it.publish.has_serving()) else {
            lost.push(name.to_string());
            continue;
        };

        let stays = |region: &str| {
            new.regions
                .id(region)
                .is_some_and(|id| after.regions.contains(&id))
        };
        let is_drained = |region: &str| {
            change
                .conditions
                .regions
                .get(region)
                .is_some_and(|it| it.drained)
        };

        let regions = before
            .regions
            .iter()
            .map(|region| &**old.regions.name(*region));
        lost.extend(
            regions
                .filter(|it| !stays(it) && !is_drained(it))
                .map(|it| format!("{name}/{it}")),
        );
    }

    lost
}

fn lower_mode(old: &Config, new: &Config) -> Option<String> {
    (new.mode < old.mode).then(|| format!("from {:?} to {:?}", old.mode, new.mode).to_lowercase())
}

fn weaker_settings(old: &Config, new: &Config) -> Vec<String> {
    let [old, new] = [old.reload_guard, new.reload_guard];
    let settings = [
        (old.enforce && !new.enforce).then(|| "`enforce` is off".to_owned()),
        (old.strict && !new.strict).then(|| "`strict` is off".to_owned()),
        (new.max_removed_percent > old.max_removed_percent)
            .then(|| format!("`max_removed_percent` is {}", new.max_removed_percent)),
        (new.min_names > old.min_names).then(|| format!("`min_names` is {}", new.min_names)),
    ];
    settings.into_iter().flatten().collect()
}

/// The keys that have lost their values, unless the change has no effect.
fn blanked_keys(ConfigChange { old, new, diff, .. }: ConfigChange<'_>) -> Option<ChangeHazard> {
    if diff.answers.is_empty() && diff.settings.is_empty() {
        return None;
    }

    let changed = new.sources.texts.iter().filter_map(|(path, now)| {
        Some((
            now.name(),
            old.sources
                .texts
                .get(path)
                .filter(|before| before.text() != now.text())?,
        ))
    });
    let changed: BTreeMap<_, _> = changed.collect();
    let workflows = new
        .workflows
        .iter()
        .map(|it| it.place.source())
        .filter(|it| changed.contains_key(it.name()));
    let of_workflows = workflows
        .filter_map(|source| yaml::parse(source).ok())
        .flat_map(|tree| BlankKey::all(&tree));
    let mut earlier = BTreeMap::new();
    let blanked = new
        .config
        .blank_keys
        .iter()
        .cloned()
        .chain(of_workflows)
        .filter(|key| {
            let Some((name, before)) = changed.get_key_value(key.place.source().name()) else {
                return false;
            };
            let tree = earlier.entry(name).or_insert_with(|| yaml::parse(before));
            tree.as_ref().is_ok_and(|tree| key.replaces_value_in(tree))
        });
    let blanked: Vec<_> = blanked.collect();
    let keys: Vec<_> = blanked
        .iter()
        .map(|key| format!("`{}`", key.path.join(".")))
        .collect();
    let description = format!("the configuration leaves {} without a value", listed(&keys));
    Some(ChangeHazard::new(
        HazardKind::BlankKey,
        description,
        keys.concat().as_bytes(),
        &blanked.first()?.place,
    ))
}
