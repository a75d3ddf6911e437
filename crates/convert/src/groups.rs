//! Resources that list addresses or names: `simplefo`, `multifo`, `weighted` and `static`.

use pointsman_base::Diagnostics;

use super::error::{Read, invalid, no_counterpart};
use super::monitors::ServiceTypes;
use super::plan::{Checks, Place, Plan, Quorum, as_one};
use super::target::Target;
use super::vscf::{Kind, Map, Value};

/// Settings that inner hashes inherit from outer ones.
#[derive(Clone, Copy, Default)]
pub struct Settings<'c> {
    service_types: Option<&'c Value>,
    up_thresh: Option<&'c Value>,
    ignore_health: bool,
    multi: bool,
}

/// The keys of [`Settings`]. All others are labels.
const SETTINGS: [&str; 4] = ["service_types", "up_thresh", "ignore_health", "multi"];
/// The share of addresses, or of their weights, that must be up by default.
const UP_THRESH: f64 = 0.5;

/// The highest weight in a policy of Pointsman.
const WEIGHT_MAX: u64 = 1_000_000;

/// How a resource chooses among its members.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Pick {
    First,
    All,
    Weighted,
}

/// The addresses of one family, or a set of names. gdnsd decides on each family separately.
struct Family {
    pick: Pick,
    members: Vec<Member>,
    /// The minimum total weight of the members that are up. Below it, gdnsd answers as if all members were up.
    needed: u64,
    ignore_health: bool,
}

struct Member {
    label: String,
    target: Target,
    weight: u64,
    checks: Vec<String>,
}

/// Where a resource is used, which determines the names of its regions.
#[derive(Clone, Copy)]
pub struct Use<'n> {
    /// The datacenter, or else the resource.
    pub name: &'n str,
    /// The resource whose datacenter it is; `None` if a zone refers to it directly. A datacenter fails as a whole if
    /// too few addresses of either family are up.
    pub resource: Option<&'n str>,
}

impl<'c> Settings<'c> {
    /// Returns these settings, overridden by those in a hash.
    pub fn within(self, map: &'c Map) -> Read<Self> {
        Ok(Self {
            service_types: map.get("service_types").or(self.service_types),
            up_thresh: map.get("up_thresh").or(self.up_thresh),
            ignore_health: map.flag("ignore_health", self.ignore_health)?,
            multi: map.flag("multi", self.multi)?,
        })
    }

    /// The smallest sum of weights with which a resource counts as up.
    fn needed(&self, total: u64) -> Read<u64> {
        let share = match self.up_thresh {
            None => UP_THRESH,
            Some(value) => match value.text()?.parse::<f64>() {
                Ok(share) if share > 0.0 && share <= 1.0 => share,
                _ => {
                    return invalid(
                        &value.place,
                        "`up_thresh` must be above 0.0 and at most 1.0",
                        "correct it first",
                    );
                }
            },
        };
        Ok((share * total as f64).ceil() as u64)
    }
}

/// The plan of a resource of `simplefo`, `multifo`, `weighted` or `static`.
pub fn plan<'c>(
    plugin: &str,
    value: &'c Value,
    settings: Settings<'c>,
    types: &ServiceTypes,
    used: Use<'_>,
    notes: &mut Diagnostics,
) -> Read<Plan> {
    let one = |value: &'c Value, settings: Settings<'c>| family(plugin, value, settings, types);
    let families = match &value.kind {
        Kind::Map(map) if map.get("addrs_v4").is_some() || map.get("addrs_v6").is_some() => {
            let settings = settings.within(map)?;
            map.only(
                &[&SETTINGS[..], &["addrs_v4", "addrs_v6"]].concat(),
                "a resource with `addrs_v4` or `addrs_v6`",
            )?;
            let both = [map.get("addrs_v4"), map.get("addrs_v6")].into_iter().flatten();
            both.map(|value| one(value, settings)).collect::<Read<Vec<_>>>()?
        }
        _ => vec![one(value, settings)?],
    };
    if families.len() > 1
        && families.iter().any(|family| family.pick == Pick::Weighted && family.members.len() > 1)
    {
        return no_counterpart(
            &value.place,
            "gdnsd makes separate weighted choices for IPv4 and IPv6, but Pointsman chooses one region for both",
            "write the service by hand: `weighted` over regions, each with `a` and `aaaa`",
        );
    }
    Ok(together(&families, value, used, notes))
}

/// Reads the members of one family.
fn family<'c>(plugin: &str, value: &'c Value, outer: Settings<'c>, types: &ServiceTypes) -> Read<Family> {
    let settings = if let Kind::Map(map) = &value.kind { outer.within(map)? } else { outer };
    let labelled: Vec<(String, &Value)> = match &value.kind {
        Kind::Map(map) => {
            let members = map.entries.iter().filter(|entry| !SETTINGS.contains(&entry.key.as_str()));
            members.map(|entry| (entry.key.clone(), &entry.value)).collect()
        }
        _ => value.list().iter().enumerate().map(|(n, value)| ((n + 1).to_string(), value)).collect(),
    };
    let mut members = Vec::new();
    for (label, value) in labelled {
        let (target, weight) = match (plugin, &value.kind) {
            ("weighted", Kind::List(pair)) if pair.len() == 2 => match pair[1].text()?.parse() {
                Ok(weight) if (1..=WEIGHT_MAX).contains(&weight) => (&pair[0], weight),
                Ok(weight) if (WEIGHT_MAX..1 << 20).contains(&weight) => {
                    return no_counterpart(
                        &pair[1].place,
                        format!("the maximum weight in Pointsman is {WEIGHT_MAX}"),
                        "divide all weights of this resource by two, and convert again",
                    );
                }
                _ => {
                    return invalid(
                        &pair[1].place,
                        "a weight must be a whole number from 1 to 1048575",
                        "correct it first",
                    );
                }
            },
            ("weighted", Kind::Map(_)) => {
                return no_counterpart(
                    &value.place,
                    "a group's weight is that of its members that are up, which no policy of Pointsman does",
                    "write the service by hand: `weighted` with `all` inside, each with a fixed weight",
                );
            }
            ("weighted", _) => {
                return invalid(&value.place, "a weight is missing", "write `label => [ address, weight ]`");
            }
            _ => (value, 1),
        };
        let target = Target::parse(target)?;
        let checks = match settings.service_types {
            Some(names) => types.checks(names, &target)?,
            None => Vec::new(),
        };
        members.push(Member { label, target, weight, checks });
    }
    let total = members.iter().map(|member| member.weight).sum();
    let Some(first) = members.first() else {
        return invalid(&value.place, "this resource lists no addresses", "add some, or remove it");
    };
    let even = members.iter().all(|member| member.weight == first.weight);
    let is_name = matches!(first.target, Target::Name(_));
    let (pick, needed) = match plugin {
        "simplefo" => {
            if !["primary", "secondary"]
                .iter()
                .all(|label| members.iter().any(|member| member.label == *label))
            {
                return invalid(
                    &value.place,
                    "`simplefo` takes a `primary` and a `secondary`",
                    "add what is missing",
                );
            }
            members.sort_by(|one, other| one.label.cmp(&other.label));
            (Pick::First, 1)
        }
        "weighted" if !settings.multi || is_name => (Pick::Weighted, settings.needed(total)?),
        "weighted" if !even => {
            return no_counterpart(
                &value.place,
                "`multi` answers each address as often as its weight says, which no policy of Pointsman does",
                "write the service by hand: `all` for all that are up, or `weighted` for one of them",
            );
        }
        _ => (Pick::All, settings.needed(total)?),
    };
    Ok(Family { pick, members, needed, ignore_health: settings.ignore_health })
}

/// Combines the families of a resource into one plan.
fn together(families: &[Family], value: &Value, used: Use<'_>, notes: &mut Diagnostics) -> Plan {
    let is_datacenter = used.resource.is_some();
    let place = |group: &str, name: String, checks: Checks, answers: Vec<Target>| {
        let resource = used.resource.unwrap_or_default().to_owned();
        Plan::Place(Place { name, group: group.to_owned(), resource, checks, location: None, answers })
    };
    let singles = || families.iter().map(|family| &family.members[0]);
    let is_one = families.iter().all(|family| family.members.len() == 1);
    // One address of each family: the datacenter is up if both are.
    if is_one && (is_datacenter || families.len() == 1 || singles().all(|member| member.checks.is_empty())) {
        let mut own: Vec<String> = Vec::new();
        singles().for_each(|member| own.extend(member.checks.clone()));
        let answers = singles().map(|member| member.target.clone()).collect();
        return place(used.name, used.name.to_owned(), Checks { own, shared: Vec::new() }, answers);
    }
    let quorums: Vec<Option<Quorum>> = families
        .iter()
        .map(|family| family.quorum(is_datacenter && families.len() > 1, value, notes))
        .collect();
    let plans = families.iter().enumerate().map(|(n, family)| {
        // The families of a datacenter are up or down together.
        let group = format!("{}{}", used.name, if n > 0 && !is_datacenter { ".v6" } else { "" });
        let members = family.members.iter().map(|member| {
            let name = format!("{}.{}{}", used.name, member.label, if n > 0 { ".v6" } else { "" });
            let own = if family.ignore_health { Vec::new() } else { member.checks.clone() };
            let shared = quorums.iter().enumerate().filter_map(|(other, quorum)| {
                let quorum = quorum.as_ref()?;
                // A member whose weight alone reaches the threshold needs no quorum check.
                let is_implied = other == n && !family.ignore_health && member.weight >= quorum.needed;
                let counts = if is_datacenter {
                    !is_implied
                } else {
                    other == n && !is_implied && !family.ignore_health
                };
                counts.then(|| quorum.clone())
            });
            (
                member.weight,
                place(&group, name, Checks { own, shared: shared.collect() }, vec![member.target.clone()]),
            )
        });
        match family.pick {
            // `all` cannot contain `weighted`, not even with a single part.
            Pick::Weighted if family.members.len() > 1 => Plan::Weighted(members.collect()),
            Pick::First => Plan::First(members.map(|(_, plan)| plan).collect()),
            Pick::All | Pick::Weighted => as_one(members.map(|(_, plan)| plan).collect()),
        }
    });
    let mut plans: Vec<Plan> = plans.collect();
    match (plans.len(), is_datacenter) {
        (1, _) => plans.remove(0),
        (_, true) => Plan::All(plans),
        (_, false) => Plan::All(plans.into_iter().map(Plan::with_last_resort).collect()),
    }
}

impl Family {
    /// The condition under which the family is up; `None` if it always is. `matters` says whether the other family
    /// depends on it.
    fn quorum(&self, matters: bool, value: &Value, notes: &mut Diagnostics) -> Option<Quorum> {
        let always: u64 =
            self.members.iter().filter(|member| member.checks.is_empty()).map(|member| member.weight).sum();
        let needed = self.needed.saturating_sub(always);
        if needed == 0 {
            return None;
        }
        let implied = self.members.iter().all(|member| member.weight >= needed);
        if self.members.iter().any(|member| member.checks.len() > 1) && (matters || !implied) {
            let message = "`up_thresh` counts addresses by the first of their service types alone";
            notes
                .warn(&value.place, message)
                .help("list first the service type that best shows that an address is down");
        }
        // A vote over checks cannot tell which of them belong to one address.
        let checks =
            self.members.iter().filter_map(|member| Some((member.weight, member.checks.first()?.clone())));
        Some(Quorum { checks: checks.collect(), needed })
    }
}
