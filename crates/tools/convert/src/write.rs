//! Writes `pointsman.yaml` and the lists of networks.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use pointsman_base::Diagnostics;
use pointsman_wire::Name;

use super::geo::GeoMap;
use super::monitors::ServiceTypes;
use super::options::Options;
use super::plan::{AllDown, Place, Plan, Quorum, RECORDS_MAX};
use super::pool::Pool;
use super::services::Service;
use super::target::Target;
use super::yaml::{NAME_MAX, list, name, scalar};

/// The input of the writer.
pub struct Config<'c> {
    pub home: &'c Path,
    pub site: &'c str,
    pub options: &'c Options,
    pub types: &'c ServiceTypes,
    /// Notes on settings of plugins.
    pub plugins: &'c Diagnostics,
    /// Notes on the entries of `admin_state`.
    pub admin_state: &'c Diagnostics,
    pub maps: &'c [GeoMap],
    pub services: &'c [Service],
    /// The apex and the file of each zone.
    pub zones: &'c [(Name, PathBuf)],
}

/// The names of regions, by their places.
type Regions<'c> = BTreeMap<&'c Place, String>;

impl Config<'_> {
    /// The new files, by their relative paths.
    pub fn files(&self) -> BTreeMap<PathBuf, Vec<u8>> {
        let mut files = BTreeMap::new();
        let mut lists = Vec::new();
        for map in self.maps.iter().filter(|map| !map.networks.is_empty()) {
            let path = format!("networks/{}.txt", name(&map.name));
            files.insert(PathBuf::from(&path), map.networks.clone().into_bytes());
            lists.push(scalar(&path));
        }

        files.insert(
            PathBuf::from("pointsman.yaml"),
            self.yaml(&lists).into_bytes(),
        );
        files
    }

    fn yaml(&self, lists: &[String]) -> String {
        let Options {
            listen, dns, notes, ..
        } = self.options;
        let mut out = format!(
            "# Converted from gdnsd's configuration in {}. docs/how-to/migrate-from-gdnsd.md \
             explains the regions.\n\
             version: 1\nmode: answer\nsite: {{name: {}}}\n{}listen:\n  dns: {}\n  \
             # http: \"127.0.0.1:8053\"      # status, metrics and health of the daemon\n",
            self.home.display(),
            scalar(&name(self.site)),
            comments(notes, ""),
            list(listen),
        );
        if !dns.is_empty() {
            let _ = writeln!(out, "dns: {{{}}}", dns.join(", "));
        }

        out.push_str("zones:\n");
        for (apex, path) in self.zones {
            let file = format!(
                "zones/{}",
                path.file_name().unwrap_or_default().to_string_lossy()
            );
            let _ = writeln!(
                out,
                "  - {{name: {}, file: {}}}",
                scalar(&plain(apex)),
                scalar(&file)
            );
        }

        self.geo(lists, &mut out);
        out.push_str(&comments(self.admin_state, ""));
        let regions = regions(self.services);
        if !regions.is_empty() {
            let _ = write!(
                out,
                "\n{}{}regions:\n",
                comments(self.plugins, ""),
                comments(&self.types.notes, "")
            );
            let by_name: BTreeMap<_, _> =
                regions.iter().map(|(place, name)| (name, *place)).collect();
            by_name
                .iter()
                .for_each(|(name, place)| region(name, place, &mut out));
            let pools = by_name
                .iter()
                .filter_map(|(name, place)| Some(pool(name, place.pool.as_ref()?)));
            let pools: String = pools.collect();
            if !pools.is_empty() {
                let _ = write!(out, "\npools:\n{pools}");
            }

            out.push_str("\nservices:\n");
        }

        let mut taken = BTreeSet::new();
        for service in self.services {
            let (_, resource) = service.resource.split_once('!').unwrap_or_default();
            let name = free(&name(resource), &mut taken);
            self.service(&name, service, &regions, &mut out);
        }

        out
    }

    fn geo(&self, lists: &[String], out: &mut String) {
        let databases: BTreeSet<_> = self
            .maps
            .iter()
            .filter_map(|map| map.database.as_ref())
            .collect();
        let databases: Vec<_> = databases
            .iter()
            .map(|path| scalar(&path.display().to_string()))
            .collect();
        if databases.is_empty() && lists.is_empty() {
            return;
        }

        self.maps
            .iter()
            .for_each(|map| out.push_str(&comments(&map.notes, "")));
        let _ = writeln!(
            out,
            "geo:\n  databases: {}\n  networks: {}",
            list(databases),
            list(lists)
        );
    }

    fn service(&self, name: &str, service: &Service, regions: &Regions<'_>, out: &mut String) {
        let names = service.names.iter().map(|name| scalar(&plain(name)));
        let Service {
            resource,
            policy,
            ttl: (min, max),
            by_alias,
            ..
        } = service;
        let _ = write!(
            out,
            "  {}:  # {resource}\n{}    names: {}\n    policy:{}\n    answers:\n",
            scalar(name),
            comments(&service.notes, "    "),
            list(names),
            self::policy(policy, regions),
        );
        let mut written = BTreeSet::new();
        for place in policy.places() {
            let region = &regions[place];
            if written.insert(region) {
                let answers = match place.pool {
                    Some(_) => format!("pool: {}", scalar(region)),
                    None => answers(&place.answers, *by_alias),
                };
                let _ = writeln!(out, "      {}: {{{answers}}}", scalar(region));
            }
        }

        let all_down = match service.all_down {
            AllDown::ServeFirst => "serve_first",
            AllDown::ServeAll => "serve_all",
        };
        let _ = writeln!(
            out,
            "    ttl: {{min: {min}s, max: {max}s}}\n    all_down: {all_down}"
        );

        // gdnsd sends clients back as soon as an address is up.
        out.push_str("    failback: {auto: {after: 0s}}\n");
        if !(service.ecs && self.options.ecs) {
            out.push_str("    ecs: false\n");
        }
    }
}

/// Gives each place a name. Where places of several resources share one, the resource comes first.
pub fn regions(services: &[Service]) -> Regions<'_> {
    let places: BTreeSet<&Place> = services
        .iter()
        .flat_map(|service| service.policy.places())
        .collect();
    let mut count: BTreeMap<&str, usize> = BTreeMap::new();
    places
        .iter()
        .for_each(|place| *count.entry(&place.name).or_default() += 1);
    let mut taken = BTreeSet::new();
    let named = places.iter().map(|place| {
        let is_shared = count[place.name.as_str()] > 1 && !place.resource.is_empty();
        let wanted = if is_shared {
            format!("{}.{}", place.resource, place.name)
        } else {
            place.name.clone()
        };
        (*place, free(&name(&wanted), &mut taken))
    });
    named.collect()
}

/// A name that is not taken yet.
fn free(wanted: &str, taken: &mut BTreeSet<String>) -> String {
    let numbered =
        (2..).map(|number| format!("{}-{number}", &wanted[..wanted.len().min(NAME_MAX - 6)]));
    let free = std::iter::once(wanted.to_owned())
        .chain(numbered)
        .find(|name| !taken.contains(name));
    let free = free.expect("the numbers are unlimited");
    taken.insert(free.clone());
    free
}

fn region(name: &str, place: &Place, out: &mut String) {
    if place.location.is_none() && place.checks.own.is_empty() && place.checks.shared.is_empty() {
        let _ = writeln!(out, "  {}: {{}}", scalar(name));
        return;
    }

    let _ = writeln!(out, "  {}:", scalar(name));
    if let Some((latitude, longitude)) = &place.location {
        let _ = writeln!(
            out,
            "    location: {{latitude: {latitude}, longitude: {longitude}}}"
        );
    }

    if place.checks.own.is_empty() && place.checks.shared.is_empty() {
        return;
    }

    out.push_str("    layers:\n");
    if !place.checks.own.is_empty() {
        out.push_str("      service:\n");
        out.extend(
            place
                .checks
                .own
                .iter()
                .map(|check| format!("        - {check}\n")),
        );
    }

    // There are two at most: one for each address family.
    for (layer, Quorum { checks, needed }) in ["quorum", "reach"].iter().zip(&place.checks.shared) {
        let _ = writeln!(
            out,
            "      {layer}:\n        at_least: {needed}\n        weights:"
        );
        for (weight, check) in checks {
            let open = check.trim_end_matches("}}");
            let _ = writeln!(out, "          - {open}, weight: {weight}}}}}");
        }
    }
}

/// A pool has the name of its region.
fn pool(name: &str, pool: &Pool) -> String {
    let Pool {
        members,
        is_weighted,
        check,
        at_least,
    } = pool;
    let mut out = format!("  {}:\n    addresses:\n", scalar(name));
    for member in members {
        let address = scalar(&member.address.to_string());
        let _ = if *is_weighted {
            writeln!(out, "      {address}: {}", member.weight)
        } else {
            writeln!(out, "      - {address}")
        };
    }

    let _ = writeln!(out, "    check: {check}\n    at_least: {at_least}");
    if !is_weighted && pool.largest_family() > RECORDS_MAX {
        let _ = writeln!(out, "    answer_at_most: {}", pool.largest_family());
    }

    out
}

/// The policy of a service, with a line for each of its rules.
fn policy(plan: &Plan, regions: &Regions<'_>) -> String {
    let Plan::Geo(rules, default) = plan else {
        return format!(" {}", in_yaml(plan, regions));
    };

    let rules = rules
        .iter()
        .map(|(who, plan)| format!("          - {{{who}, to: {}}}\n", in_yaml(plan, regions)));
    let default = in_yaml(default, regions);
    format!(
        "\n      geo:\n        rules:\n{}        default: {default}",
        rules.collect::<String>()
    )
}

fn in_yaml(plan: &Plan, regions: &Regions<'_>) -> String {
    let parts = |parts: Vec<String>| {
        let mut seen = BTreeSet::new();
        list(parts.into_iter().filter(|part| seen.insert(part.clone())))
    };
    match plan {
        Plan::Place(place) => scalar(&regions[place]),
        Plan::First(all) => {
            let all = all.iter().flat_map(|part| {
                if let Plan::First(inner) = part {
                    inner
                } else {
                    std::slice::from_ref(part)
                }
            });
            format!(
                "{{failover: {}}}",
                parts(all.map(|part| in_yaml(part, regions)).collect())
            )
        }
        Plan::All(all) => {
            let all = all.iter().flat_map(|part| {
                if let Plan::All(inner) = part {
                    inner
                } else {
                    std::slice::from_ref(part)
                }
            });
            format!(
                "{{all: {}}}",
                parts(all.map(|part| in_yaml(part, regions)).collect())
            )
        }
        Plan::Weighted(all) => {
            let all = all.iter().map(|(weight, part)| {
                format!("{{weight: {weight}, to: {}}}", in_yaml(part, regions))
            });
            format!("{{weighted: {}}}", list(all))
        }
        Plan::Nearest(places) => {
            format!(
                "{{nearest: {}}}",
                list(places.iter().map(|place| scalar(&regions[place])))
            )
        }
        Plan::Geo(rules, default) => {
            let rules = rules
                .iter()
                .map(|(who, plan)| format!("{{{who}, to: {}}}", in_yaml(plan, regions)));
            format!(
                "{{geo: {{rules: {}, default: {}}}}}",
                list(rules),
                in_yaml(default, regions)
            )
        }
    }
}

/// With `by_alias`, a name is written as `alias` instead of `cname`.
fn answers(targets: &[Target], by_alias: bool) -> String {
    let mut sets: BTreeMap<&str, Vec<String>> = BTreeMap::new();
    for target in targets {
        match target {
            Target::Address(address) => {
                let rtype = if address.is_ipv4() { "a" } else { "aaaa" };
                sets.entry(rtype)
                    .or_default()
                    .push(scalar(&address.to_string()));
            }
            Target::Name(name) => {
                let key = if by_alias { "alias" } else { "cname" };
                return format!("{key}: {}", scalar(name));
            }
        }
    }

    let sets: Vec<_> = sets
        .iter()
        .map(|(rtype, all)| format!("{rtype}: {}", list(all)))
        .collect();
    sets.join(", ")
}

/// Formats warnings as comments, one per line.
fn comments(notes: &Diagnostics, indent: &str) -> String {
    notes
        .iter()
        .map(|note| format!("{indent}# {note}\n"))
        .collect()
}

/// A name without its final dot.
fn plain(name: &Name) -> String {
    let text = name.to_string();
    if name.is_root() {
        text
    } else {
        text.trim_end_matches('.').to_owned()
    }
}
