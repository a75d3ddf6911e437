//! The hazards of changed and removed zones.

use std::cell::LazyCell;
use std::collections::HashMap;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceSpan, listed};
use pointsman_config::{Config, ReloadGuard, ZoneFile};
use pointsman_table::{Found, Image};
use pointsman_transfer::TransferRecords;
use pointsman_wire::{RecordType, ShowName};
use pointsman_zone::{Zone, ZoneView};

use super::names::{Effects, Group, still_answers, types_in, types_of};
use super::{ChangeHazard, ConfigChange, HazardKind};

/// A change of one zone's files.
#[derive(Clone, Copy)]
pub struct ZoneChange<'a> {
    /// The new configuration.
    pub config: &'a Config,
    /// Its entry for the zone.
    pub file: &'a ZoneFile,
    /// What was served last.
    pub old: &'a OldZone<'a>,
    /// What the files have.
    pub new: &'a Zone,
    /// Finds the warnings about `new`.
    pub warnings: &'a dyn Fn() -> Diagnostics,
}

/// The version of a zone that was served last.
pub enum OldZone<'a> {
    /// The zone with this number in an image. A copy of a large zone would take too long.
    Compiled(&'a Image, u16),
    /// A zone that was read from its saved file.
    Parsed(Arc<Zone>),
}

impl OldZone<'_> {
    /// Visits the name, type and data of each record except the SOA record. Returns the number of
    /// names.
    fn each_record(&self, mut visit: impl FnMut(&[u8], RecordType, &[u8])) -> usize {
        match *self {
            Self::Parsed(ref zone) => {
                for owner in zone.owners() {
                    for set in owner.sets().filter(|set| set.rtype() != RecordType::SOA) {
                        set.rdatas()
                            .for_each(|rdata| visit(owner.name(), set.rtype(), rdata));
                    }
                }
                zone.owners().len()
            }
            Self::Compiled(image, zone) => {
                let mut records = image.alias_records(zone);
                let mut names = TransferRecords(&records)
                    .filter(|it| image.file_sets(zone, it.owner()).len() == 1)
                    .count();
                let mut walk = image.contents(zone);
                loop {
                    TransferRecords(&records)
                        .for_each(|record| visit(record.owner(), record.rtype(), record.rdata()));
                    records.clear();
                    let Some(node) = walk.next(image) else {
                        return names;
                    };
                    node.push_records(&mut records);
                    names += 1;
                }
            }
        }
    }

    fn has(&self, name: &[u8], rtype: RecordType, rdata: &[u8]) -> bool {
        match self {
            Self::Parsed(zone) => has(zone, name, rtype, rdata),
            Self::Compiled(image, zone) => image
                .file_sets(*zone, name)
                .iter()
                .any(|set| set.rtype == rtype && set.records.iter().any(|it| it == rdata)),
        }
    }

    fn views(&self) -> Vec<ZoneView> {
        match self {
            Self::Parsed(zone) => zone.views().to_vec(),
            Self::Compiled(image, zone) => image.views(*zone).cloned().collect(),
        }
    }
}

fn has(zone: &Zone, name: &[u8], rtype: RecordType, rdata: &[u8]) -> bool {
    zone.set(name, rtype)
        .is_some_and(|set| set.rdatas().any(|it| it == rdata))
}

pub(super) fn hazards(change: ZoneChange<'_>, limits: ReloadGuard) -> Vec<ChangeHazard> {
    let ZoneChange {
        config,
        file,
        old,
        new,
        ..
    } = change;
    let cause = file.describe_source();
    let group = Group {
        cause: &cause,
        whose: "the zone's",
        place: &file.place,
    };
    let (effects, kept) = compare(old, new, config);

    // The SOA record is not compared.
    let has_new_records = new.len() > kept + 1;
    let found = [
        effects
            .hazard(HazardKind::RemovedNames, limits, &group)
            .or_else(|| effects.emptied(new.empty_file()?, group.place)),
        effects.lost_wildcard(&group),
        replaced_name_servers(change, &group),
        has_new_records
            .then(|| new_warnings(change, limits, &group))
            .flatten(),
    ];
    let views = old
        .views()
        .into_iter()
        .filter_map(|ZoneView { label, records }| {
            let now = new.views().iter().find(|view| view.label == label)?;
            let (effects, _) = compare(&OldZone::Parsed(records), &now.records, config);
            let view = file.views.iter().find(|view| *view.label == *label)?;
            let group = Group {
                cause: &view.file.display().to_string(),
                whose: "the view's",
                place: &view.place,
            };
            let limits = limits.for_emptied(now.records.is_empty());
            effects
                .hazard(HazardKind::OwnerLosesNames, limits, &group)
                .or_else(|| effects.lost_wildcard(&group))
        });
    found.into_iter().flatten().chain(views).collect()
}

/// Also returns how many records stay.
fn compare(old: &OldZone<'_>, new: &Zone, config: &Config) -> (Effects, usize) {
    let services = LazyCell::new(|| {
        let names = config
            .services
            .values()
            .flat_map(|it| it.names.iter().map(move |(name, _)| (name.as_wire(), it)));
        names.collect::<HashMap<_, _>>()
    });
    let mut effects = Effects::default();
    let mut kept = 0;
    effects.before = old.each_record(|name, rtype, rdata| {
        if has(new, name, rtype, rdata) {
            kept += 1;
            return;
        }

        let sets = || new.find(name).into_iter().flat_map(|owner| owner.sets());
        let of_service = services
            .get(name)
            .map(|service| types_of(service))
            .unwrap_or_default();
        let of_zone: Vec<_> = sets().map(|set| set.rtype()).collect();
        if still_answers(rtype, &of_zone) {
            effects.change(name, rdata, sets().flat_map(|set| set.rdatas()));
        } else if of_zone.is_empty() && !services.contains_key(name) {
            effects.remove(name);
        } else if !still_answers(rtype, &of_service) {
            effects.lose_type(name);
        }
    });
    (effects, kept)
}

/// Resolvers prefer the zone's own NS records to those of the parent, and keep them for their whole
/// TTL.
fn replaced_name_servers(
    ZoneChange { old, new, .. }: ZoneChange<'_>,
    group: &Group<'_>,
) -> Option<ChangeHazard> {
    let apex = new.apex().as_wire();
    let servers = new.set(apex, RecordType::NS)?;
    if servers
        .rdatas()
        .any(|server| old.has(apex, RecordType::NS, server))
    {
        return None;
    }

    let names: Vec<_> = servers
        .rdatas()
        .map(|server| ShowName(server).to_string())
        .collect();
    let description = format!(
        "{} replaces all name servers of the zone by {}",
        group.cause,
        listed(&names)
    );
    let identity = [apex, names.concat().as_bytes()].concat();
    Some(ChangeHazard::new(
        HazardKind::ReplacedNameServers,
        description,
        &identity,
        group.place,
    ))
}

/// A warning is new if its record is. So the old version's warnings need not be known.
fn new_warnings(
    change: ZoneChange<'_>,
    limits: ReloadGuard,
    group: &Group<'_>,
) -> Option<ChangeHazard> {
    let warnings = Some((change.warnings)()).filter(|all| all.iter().len() >= limits.min_names)?;
    let key = |place: &SourceSpan| (Arc::as_ptr(place.source()), place.span().start);
    let mut by_place: HashMap<_, _> = warnings
        .iter()
        .map(|it| (key(&it.place), &it.message))
        .collect();
    let mut new = Vec::new();
    for (owner, set) in change
        .new
        .owners()
        .flat_map(|owner| owner.sets().map(move |set| (owner, set)))
    {
        for (nth, rdata) in set.rdatas().enumerate() {
            let place = key(&set.place(nth));
            if by_place.contains_key(&place) && !change.old.has(owner.name(), set.rtype(), rdata) {
                new.extend(by_place.remove(&place).map(String::as_str));
            }
        }
    }

    let first = new.first()?;
    if new.len() < limits.min_names {
        return None;
    }

    let description = format!(
        "{} has at least {} new warnings, such as: {first}",
        group.cause,
        new.len()
    );
    Some(ChangeHazard::new(
        HazardKind::NewWarnings,
        description,
        new.concat().as_bytes(),
        group.place,
    ))
}

/// The hazards of the zones that a configuration no longer has.
pub(super) fn removed(
    ConfigChange {
        old, new, old_zone, ..
    }: ConfigChange<'_>,
    limits: ReloadGuard,
) -> Vec<ChangeHazard> {
    let place = &new.sources.main_file();
    let gone = old
        .config
        .zones
        .iter()
        .filter(|zone| new.image.zone(zone.name.as_wire()).is_none());
    let is_answered = |name: &[u8]| match new.image.locate(name, false) {
        Found::Node(node) if node.name() == name && new.image.service_at(&node).is_some() => true,
        _ => !types_in(&new.image, name).is_empty(),
    };
    let hazards = gone.filter_map(|zone| {
        let mut effects = Effects::default();
        effects.before = old_zone(&zone.name)?.each_record(|name, _, _| {
            if !is_answered(name) {
                effects.remove(name);
            }
        });
        let whose = format!("the zone {}'s", zone.name.to_string().trim_end_matches('.'));
        let group = Group {
            cause: "the configuration",
            whose: &whose,
            place,
        };
        effects
            .hazard(
                HazardKind::RemovedNames,
                limits.for_emptied(new.config.zones.is_empty()),
                &group,
            )
            .or_else(|| {
                effects.hazard(
                    HazardKind::OwnerLosesNames,
                    limits.for_emptied(effects.removes_all()),
                    &group,
                )
            })
    });
    hazards.collect()
}
