//! The hazards of changed services.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::path::Path;

use pointsman_base::{Index as _, RegionId, listed};
use pointsman_config::{ReloadGuard, Service};
use pointsman_decide::{Setup, TrafficConditions};
use pointsman_wire::Name;

use super::names::{Effects, Group, still_answers, types_in, types_of};
use super::{ChangeHazard, ConfigChange, HazardKind, disabled};
use crate::routing::{Dials, Situation};

/// Who provides a service.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Owner<'a> {
    /// By its key in `Sources::texts`.
    File(&'a Path),
    Namespace(&'a str),
}

pub(super) fn hazards(
    ConfigChange {
        old,
        new,
        conditions,
        ..
    }: ConfigChange<'_>,
    limits: ReloadGuard,
) -> Vec<ChangeHazard> {
    let place = &new.sources.main_file();
    let group = |whose| Group {
        cause: "the configuration",
        whose,
        place,
    };
    let names = new
        .config
        .services
        .values()
        .flat_map(|it| it.names.iter().map(move |(name, _)| (name, it)));
    let comparison = Comparison {
        old,
        new,
        services: names.collect(),
    };
    let all = comparison.effects(old.config.services.values());
    let of_files = comparison.effects(old.file_config().services.values());
    let together = [
        (&all, &new.config, "the services'"),
        // Thousands of Kubernetes objects must not hide the loss of the files' own services.
        (&of_files, new.file_config(), "its own services'"),
    ];
    let together = together.into_iter().filter_map(|(effects, config, whose)| {
        effects.hazard(
            HazardKind::RemovedNames,
            limits.for_emptied(config.services.is_empty()),
            &group(whose),
        )
    });
    let mut found = match together.min_by_key(|hazard| hazard.kind) {
        Some(hazard) if hazard.kind == HazardKind::RemovedNames => vec![hazard],
        other => other
            .into_iter()
            .chain(comparison.by_owner(limits))
            .collect(),
    };

    let mut seen = HashSet::new();
    found.retain(|hazard| seen.insert(hazard.hash.clone()));
    found.extend(all.lost_wildcard(&group("")));
    found.extend(stranded(old, new, conditions));
    found.extend(disabled::hazard(&old.config, &new.config, conditions));
    found
}

struct Comparison<'a> {
    old: &'a Setup,
    new: &'a Setup,
    /// The new services, by DNS name.
    services: HashMap<&'a Name, &'a Service>,
}

impl<'a> Comparison<'a> {
    fn by_owner(&self, limits: ReloadGuard) -> Vec<ChangeHazard> {
        let place = &self.new.sources.main_file();
        let remaining = owners(self.new);
        let hazards = owners(self.old)
            .into_iter()
            .filter_map(|(owner, services)| {
                let effects = self.effects(services.iter().copied());
                let (whose, is_left_empty) = match owner {
                    Owner::File(path) if path.as_os_str().is_empty() => {
                        ("the main file's".to_owned(), true)
                    }
                    Owner::File(path) => (
                        format!("{}'s", path.display()),
                        self.new.sources.texts.contains_key(path),
                    ),
                    Owner::Namespace(name) => (format!("the namespace {name}'s"), false),
                };

                // Deleting the file of a single service is the usual way to remove that service.
                let is_emptied =
                    !remaining.contains_key(&owner) && (is_left_empty || services.len() > 1);
                let group = Group {
                    cause: "the configuration",
                    whose: &whose,
                    place,
                };
                effects.hazard(
                    HazardKind::OwnerLosesNames,
                    limits.for_emptied(is_emptied && effects.removes_all()),
                    &group,
                )
            });
        hazards.collect()
    }

    fn effects(&self, services: impl Iterator<Item = &'a Service>) -> Effects {
        let mut effects = Effects::default();
        for service in services {
            let before = types_of(service);
            effects.before += service.names.len();
            for (name, _) in &service.names {
                let successor = self.services.get(name);
                if successor.is_some_and(|it| it.is_unchanged_from(service)) {
                    continue;
                }

                let mut now = successor.map(|it| types_of(it)).unwrap_or_default();
                if now != before {
                    now.extend(types_in(&self.new.image, name.as_wire()));
                }

                match (
                    successor,
                    before
                        .iter()
                        .filter(|rtype| still_answers(**rtype, &now))
                        .count(),
                ) {
                    (None, 0) => effects.remove(name.as_wire()),
                    (_, kept) if kept < before.len() => effects.lose_type(name.as_wire()),
                    (Some(successor), _) => {
                        self.compare_values(name, [service, successor], &mut effects);
                    }
                    (None, _) => {}
                }
            }
        }

        effects
    }

    /// Compares the records of the regions that stay in a service.
    fn compare_values(&self, name: &Name, [old, new]: [&Service; 2], effects: &mut Effects) {
        for region in &old.regions {
            let now = self
                .new
                .config
                .regions
                .id(self.old.config.regions.name(*region));
            let Some(now) = now.filter(|it| new.regions.contains(it)) else {
                continue;
            };

            for gone in values(old, *region).filter(|value| values(new, now).all(|it| it != *value))
            {
                effects.change(name.as_wire(), gone, values(new, now));
            }
        }
    }
}

fn values(service: &Service, region: RegionId) -> impl Iterator<Item = &[u8]> {
    let sets = service
        .answers
        .get(&region)
        .into_iter()
        .flat_map(|records| records.sets());
    let records = sets.flat_map(|(_, rdatas)| rdatas).map(|rdata| &**rdata);
    records.chain(
        service
            .aliases
            .get(&region)
            .map(|(target, _)| target.as_wire()),
    )
}

fn owners(setup: &Setup) -> BTreeMap<Owner<'_>, Vec<&Service>> {
    let files: HashMap<_, _> = setup
        .sources
        .texts
        .iter()
        .map(|(path, text)| (text.name(), path.as_path()))
        .collect();
    let mut owners: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for (id, service) in setup.config.services.iter() {
        let owner = match setup.config.services.name(id).rsplit_once('.') {
            Some((_, namespace)) if id.position() >= setup.file_config().services.len() => {
                Owner::Namespace(namespace)
            }
            _ => Owner::File(
                files
                    .get(service.place.source().name())
                    .copied()
                    .unwrap_or(Path::new("")),
            ),
        };
        owners.entry(owner).or_default().push(service);
    }

    owners
}

/// Services whose clients have a usable region under the old configuration and none under the new
/// one.
fn stranded(old: &Setup, new: &Setup, conditions: &TrafficConditions) -> Option<ChangeHazard> {
    let dials = Dials::new(&old.config, conditions);
    let [before, after] = [old, new].map(|setup| Situation::new(setup, &dials, None));
    let changed = old
        .config
        .services
        .iter()
        .filter(|(id, _)| !old.has_service_like(*id, new));
    let served = changed.filter(|(id, _)| !before.is_stranded(*id));
    let served: HashSet<_> = served
        .flat_map(|(_, service)| &service.names)
        .map(|(name, _)| name)
        .collect();
    let services = &new.config.services;
    let mut stranded: Vec<_> = services
        .iter()
        .filter(|(id, it)| {
            it.names.iter().any(|(name, _)| served.contains(name)) && after.is_stranded(*id)
        })
        .map(|(id, service)| {
            let regions: Vec<_> = service
                .regions
                .iter()
                .map(|id| &**new.config.regions.name(*id))
                .collect();
            (&**services.name(id), regions, &service.place)
        })
        .collect();
    stranded.sort_by_key(|(name, ..)| *name);
    let (_, _, place) = stranded.first()?;
    let each: Vec<_> = stranded
        .iter()
        .map(|(name, regions, _)| format!("{name} ({})", regions.join(", ")))
        .collect();
    let description = format!(
        "the configuration leaves clients of {} with only unhealthy, drained or quarantined \
         regions",
        listed(&each)
    );
    Some(ChangeHazard::new(
        HazardKind::NoUsableRegion,
        description,
        each.concat().as_bytes(),
        place,
    ))
}
