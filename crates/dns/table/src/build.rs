//! Compiles zones into an image, and checks everything that depends on several zones.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use pointsman_base::{Diagnostics, Index, Named, ServiceId, SourceSpan};
use pointsman_config::{Config, Service, ZoneFile};
use pointsman_update::Updates;
use pointsman_wire::{Name, NameIndex, RecordType, ShowName, hash_name, parent};
use pointsman_zone::Zone;

use super::build_zone::{ServiceName, apex_place, compile, given_types};
use super::found::Found;
use super::image::{AliasIndex, Image, Layout, ServiceRules, ZoneRules};
use super::node::{Flags, SERVICE_NAMES_MAX, SERVICES_MAX};
use super::zone::ZoneImage;

/// Zones are numbered with 16 bits.
const ZONES_MAX: usize = u16::MAX as usize;

type Services = Named<ServiceId, Service>;
type Built = Result<(Arc<Image>, Diagnostics), Diagnostics>;

impl Image {
    /// Compiles zones and the names of services. The zones are not needed afterwards.
    ///
    /// # Errors
    /// All diagnostics. Errors are: a zone that is loaded twice or lies below another's DNAME;
    /// names of services that lie outside the zones or below a delegation, or have addresses of
    /// their own.
    pub fn build(zones: &[Zone], config: &Config) -> Built {
        build(zones, &config.services, &config.zones)
    }

    /// [`Image::build`] for zones that are unsigned and take no updates.
    pub fn with_services(zones: &[Zone], services: &Services) -> Built {
        build(zones, services, &[])
    }

    /// Replaces one zone of an image without updates, and shares all others. `services`: those that
    /// the image was built with.
    ///
    /// # Errors
    /// As for [`Image::build`].
    pub fn with_zone(&self, zone: &Zone, services: &Services) -> Built {
        debug_assert!(self.updates.is_empty());
        let mut diagnostics = Diagnostics::default();
        let mut zones = self.zones.clone();
        if let Some(number) = self.zone(zone.apex().as_wire()) {
            let names = service_names(&self.layout, services, &mut diagnostics);
            let compiled = compile(
                zone,
                number,
                &names[usize::from(number)],
                &self.layout,
                &mut diagnostics,
            );
            zones[usize::from(number)] = Arc::new(compiled);
        }

        assemble(
            zones,
            Arc::clone(&self.layout),
            std::slice::from_ref(zone),
            services,
            diagnostics,
        )
    }

    /// An image without updates, for a configuration with the same zones and other services. The
    /// zones with the numbers in `changed` are compiled again. In all others, the services must
    /// have the same names and IDs as before.
    ///
    /// # Errors
    /// As for [`Image::build`].
    pub fn with_other_services(&self, changed: &BTreeSet<u16>, config: &Config) -> Built {
        debug_assert!(self.updates.is_empty());
        let mut diagnostics = Diagnostics::default();
        let Layout {
            index,
            lengths,
            zones: rules,
            ..
        } = &*self.layout;
        let services = service_rules(&config.services);
        let layout = Layout {
            index: index.clone(),
            lengths: *lengths,
            zones: rules.clone(),
            services,
        };
        let names = service_names(&layout, &config.services, &mut diagnostics);
        let mut zones = self.zones.clone();
        let mut read = Vec::new();
        for &number in changed {
            let nth = usize::from(number);
            let zone = self.restored(&rules[nth].apex);
            zones[nth] = Arc::new(compile(
                &zone,
                number,
                &names[nth],
                &layout,
                &mut diagnostics,
            ));
            read.push(zone);
        }

        assemble(
            zones,
            Arc::new(layout),
            &read,
            &config.services,
            diagnostics,
        )
    }

    /// The number of the lowest zone that a name lies in.
    pub fn zone_number_of(&self, name: &Name) -> Option<u16> {
        self.layout.zone_of(name.as_wire())
    }

    /// Why a name cannot be an alias target, with a hint; `None` if it can. A target in our own
    /// zones needs static addresses, because a service's answer depends on the client, and another
    /// alias could form a loop.
    pub fn alias_problem(&self, target: &Name) -> Option<AliasProblem> {
        let problem = |message: String, help: String| {
            Some(AliasProblem {
                message,
                help,
                lacks_address: false,
            })
        };

        let node = match self.locate(target.as_wire(), false) {
            Found::Elsewhere | Found::Cut(_) | Found::Vacant => return None,
            Found::Node(node) => Some(node),
            Found::Dname(_) | Found::Missing(_) => None,
        };
        if let Some(service) = node.and_then(|node| node.service()) {
            let name = &self.layout.services[service.position()].name;
            return problem(
                format!("{target} belongs to service `{name}`, whose answers differ by client"),
                "to get the same answers, list the alias's own name under the `names` of that \
                 service"
                    .to_owned(),
            );
        }

        if let Some(next) = node.and_then(|node| self.aliases().get(self.alias_position(&node)?)) {
            let help = format!("name its target, {}", next.target);
            return problem(format!("{target} has an ALIAS record itself"), help);
        }

        if node.is_some_and(|node| node.has_cname()) {
            let help = "name the target of that record".to_owned();
            return problem(
                format!("{target} has a CNAME record in a zone served here"),
                help,
            );
        }

        self.addresses(target).is_none().then(|| AliasProblem {
            message: format!("{target} lies in a zone served here, and has no address there"),
            help: "add an A or AAAA record for it, or name another target".to_owned(),
            lacks_address: true,
        })
    }
}

/// Why a name cannot be the target of an alias.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AliasProblem {
    /// What is wrong.
    pub message: String,
    help: String,
    lacks_address: bool,
}

fn build(zones: &[Zone], services: &Services, files: &[ZoneFile]) -> Built {
    let mut diagnostics = Diagnostics::default();
    let layout = layout(zones, services, files, &mut diagnostics);
    if diagnostics.fatal() {
        return Err(diagnostics);
    }

    let names = service_names(&layout, services, &mut diagnostics);
    let compiled = zones.iter().zip(&names).enumerate();
    let compiled = compiled.map(|(number, (zone, names))| {
        Arc::new(compile(
            zone,
            number as u16,
            names,
            &layout,
            &mut diagnostics,
        ))
    });
    let compiled = compiled.collect();
    assemble(compiled, Arc::new(layout), zones, services, diagnostics)
}

fn service_rules(services: &Services) -> Vec<ServiceRules> {
    let services = services.iter().map(|(id, service)| ServiceRules {
        name: services.name(id).to_string(),
        types: given_types(service),
        targets: service
            .aliases
            .values()
            .map(|(target, _)| target.clone())
            .collect(),
    });
    services.collect()
}

fn layout(
    zones: &[Zone],
    services: &Services,
    files: &[ZoneFile],
    diagnostics: &mut Diagnostics,
) -> Layout {
    let index = NameIndex::with_capacity(zones.len());
    let mut layout = Layout {
        index,
        lengths: [0; 4],
        zones: Vec::new(),
        services: service_rules(services),
    };
    for zone in zones {
        let apex = zone.apex().as_wire();
        if layout.zone(apex).is_some() {
            diagnostics.error(
                &apex_place(zone),
                format!("the zone {} is loaded twice", zone.apex()),
            );
            continue;
        }

        if layout.zones.len() == ZONES_MAX {
            diagnostics.error(&apex_place(zone), format!("more than {ZONES_MAX} zones"));
            break;
        }

        let Layout {
            index,
            lengths,
            zones,
            ..
        } = &mut layout;
        index.insert(hash_name(apex), zones.len() as u32, |nth| {
            hash_name(zones[nth as usize].apex.as_wire())
        });
        lengths[apex.len() / 64] |= 1 << (apex.len() % 64);
        zones.push(ZoneRules {
            apex: zone.apex().clone(),
            max_ttl: None,
            takes_updates: false,
        });
    }

    for file in files {
        let Some(number) = layout.zone(file.name.as_wire()) else {
            continue;
        };

        let rules = &mut layout.zones[usize::from(number)];
        let max_ttl = file
            .dnssec
            .as_ref()
            .map(|dnssec| dnssec.policy.timing.max_ttl.as_secs());
        rules.max_ttl = max_ttl.map(|seconds| u32::try_from(seconds).unwrap_or(u32::MAX));
        rules.takes_updates = !file.updates.is_empty();
    }

    layout
}

/// The names of services, by zone.
fn service_names<'s>(
    layout: &Layout,
    services: &'s Services,
    diagnostics: &mut Diagnostics,
) -> Vec<Vec<ServiceName<'s>>> {
    let mut by_zone: Vec<Vec<ServiceName<'s>>> = layout.zones.iter().map(|_| Vec::new()).collect();
    for (id, service) in services.iter() {
        if id.position() >= SERVICES_MAX {
            diagnostics.error(&service.place, format!("more than {SERVICES_MAX} services"));
            break;
        }

        if let Some((_, place)) = service.names.get(SERVICE_NAMES_MAX) {
            diagnostics
                .error(
                    place,
                    format!("more than {SERVICE_NAMES_MAX} names of one service"),
                )
                .help("use CNAME records for the other names");
            continue;
        }

        for (nth, (name, place)) in service.names.iter().enumerate() {
            match layout.zone_of(name.as_wire()) {
                Some(zone) => by_zone[usize::from(zone)].push(ServiceName {
                    service: id,
                    nth,
                    name,
                    place,
                }),
                None if !service.publish.has_dns() => {}
                None => drop(
                    diagnostics
                        .error(place, format!("{name} lies in none of the zones"))
                        .help("add its zone under `zones:`"),
                ),
            }
        }
    }

    by_zone
}

/// Combines compiled zones and checks them against each other. Diagnostics are reported in `read`,
/// the zones that were just parsed.
fn assemble(
    zones: Vec<Arc<ZoneImage>>,
    layout: Arc<Layout>,
    read: &[Zone],
    services: &Services,
    mut diagnostics: Diagnostics,
) -> Built {
    let aliases = Arc::new(AliasIndex::of(&zones, &layout));
    let file_targets = aliases
        .local_targets
        .iter()
        .map(|(_, target)| target.as_wire().into());
    let file_targets = Arc::new(file_targets.collect::<HashSet<_>>());
    let image = Image {
        zones,
        layout,
        aliases,
        file_targets,
        updates: Updates::default(),
    };
    let Some(first) = read.first() else {
        return diagnostics.unless_fatal(Some(Arc::new(image)));
    };

    // A zone that was not read again was valid before, so the one that was read is at fault.
    let file_of = |zone: u16| {
        if read.len() == image.zones.len() {
            &read[usize::from(zone)]
        } else {
            first
        }
    };

    for zone in image.zones.iter().filter(|zone| !zone.file.is_vacant) {
        check_above(
            &image,
            &zone.file.apex,
            file_of(zone.number),
            &mut diagnostics,
        );
    }

    for alias in image.aliases() {
        let file = file_of(alias.zone);
        let set = file.set(alias.name.as_wire(), RecordType::ALIAS);
        check_target(
            &image,
            &alias.target,
            || set.map_or_else(|| apex_place(file), |set| set.place(0)),
            &mut diagnostics,
        );
    }

    for (target, place) in services
        .values()
        .flat_map(|service| service.aliases.values())
    {
        check_target(&image, target, || place.clone(), &mut diagnostics);
    }

    diagnostics.unless_fatal(Some(Arc::new(image)))
}

/// Checks that a zone does not lie below a DNAME of another of our zones (RFC 6672 §2.4).
fn check_above(image: &Image, apex: &Name, file: &Zone, diagnostics: &mut Diagnostics) {
    let dname = match parent(apex.as_wire()).map(|above| image.locate(above, false)) {
        Some(Found::Dname(node)) => node,
        Some(Found::Node(node)) if node.flags().has(Flags::DNAME) => node,
        _ => return,
    };
    let message = format!(
        "the zone {apex} lies below the DNAME at {}",
        ShowName(dname.name())
    );
    diagnostics
        .error(&apex_place(file), message)
        .help("its names are redirected: drop one of the two");
}

fn check_target(
    image: &Image,
    target: &Name,
    place: impl FnOnce() -> SourceSpan,
    diagnostics: &mut Diagnostics,
) {
    let Some(AliasProblem {
        message,
        help,
        lacks_address,
    }) = image.alias_problem(target)
    else {
        return;
    };

    let zone = image.layout.zone_of(target.as_wire());
    if lacks_address && zone.is_some_and(|zone| image.layout.zones[usize::from(zone)].takes_updates)
    {
        diagnostics
            .warn(&place(), message)
            .help(format!("unless a dynamic update adds one, {help}"))
    } else {
        diagnostics.error(&place(), message).help(help)
    };
}
