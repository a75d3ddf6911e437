//! Resources that list addresses or names: `simplefo`, `multifo`, `weighted` and `static`.

use std::net::IpAddr;

use pointsman_base::Diagnostics;

use super::admin_state::{AdminState, Override};
use super::error::{Read, invalid, no_counterpart};
use super::monitors::ServiceTypes;
use super::plan::{Checks, Place, Plan, Quorum, WEIGHT_MAX, as_one};
use super::pool::{self, Pool, PoolMember};
use super::target::Target;
use super::vscf::{Kind, Value, VscfMap};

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
    /// The minimum total weight of the members that are up. Below it, gdnsd answers as if all
    /// members were up.
    needed: u64,
    /// `up_thresh`, from which `needed` follows.
    share: f64,
    /// The check that a pool of these members would have.
    pool_check: Option<String>,
    ignore_health: bool,
}

struct Member {
    label: String,
    target: Target,
    weight: u64,
    checks: Vec<String>,
    /// The label of its group, in a `weighted` resource with groups.
    group: Option<String>,
    /// For each service type, the state that `admin_state` forces, and whether the type probes
    /// anything.
    forced: Vec<(Option<Override>, bool)>,
}

/// Where a resource is used, which determines the names of its regions.
#[derive(Clone, Copy)]
pub struct Use<'n> {
    /// The datacenter, or else the resource.
    pub name: &'n str,
    /// The resource whose datacenter it is; `None` if a zone refers to it directly. A datacenter
    /// fails as a whole if too few addresses of either family are up.
    pub resource: Option<&'n str>,
}

impl<'c> Settings<'c> {
    /// Returns these settings, overridden by those in a hash.
    pub fn within(self, map: &'c VscfMap) -> Read<Self> {
        Ok(Self {
            service_types: map.get("service_types").or(self.service_types),
            up_thresh: map.get("up_thresh").or(self.up_thresh),
            ignore_health: map.flag("ignore_health", self.ignore_health)?,
            multi: map.flag("multi", self.multi)?,
        })
    }

    /// The smallest share of the weights with which a resource counts as up.
    fn share(&self) -> Read<f64> {
        Ok(match self.up_thresh {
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
        })
    }
}

/// The plan of a resource of `simplefo`, `multifo`, `weighted` or `static`.
pub fn plan<'c>(
    plugin: &str,
    value: &'c Value,
    settings: Settings<'c>,
    types: &ServiceTypes,
    admin_state: &AdminState,
    used: Use<'_>,
    notes: &mut Diagnostics,
) -> Read<Plan> {
    let mut one = |value: &'c Value, settings: Settings<'c>| {
        family(plugin, value, settings, types, admin_state, notes)
    };
    let families = match &value.kind {
        Kind::Map(map) if map.get("addrs_v4").is_some() || map.get("addrs_v6").is_some() => {
            let settings = settings.within(map)?;
            map.only(
                &[&SETTINGS[..], &["addrs_v4", "addrs_v6"]].concat(),
                "a resource with `addrs_v4` or `addrs_v6`",
            )?;
            let both = [map.get("addrs_v4"), map.get("addrs_v6")]
                .into_iter()
                .flatten();
            both.map(|value| one(value, settings))
                .collect::<Read<Vec<_>>>()?
        }
        _ => vec![one(value, settings)?],
    };

    if families.iter().any(Family::needs_pool) {
        match as_pool(&families, admin_state) {
            Ok(pool) => {
                return Ok(Plan::Place(Place {
                    name: used.name.to_owned(),
                    group: used.name.to_owned(),
                    resource: used.resource.unwrap_or_default().to_owned(),
                    checks: Checks::default(),
                    location: None,
                    answers: pool
                        .members
                        .iter()
                        .map(|member| Target::Address(member.address))
                        .collect(),
                    pool: Some(Box::new(pool)),
                    forced: None,
                }));
            }
            Err(why) => {
                notes
                    .warn(
                        &value.place,
                        format!("each address becomes a region, because {why}"),
                    )
                    .help(
                        "a pool needs fewer checks: if possible, change this in a copy and convert \
                         again",
                    );
            }
        }
    }

    if families.len() > 1
        && families
            .iter()
            .any(|family| family.pick == Pick::Weighted && family.members.len() > 1)
    {
        return no_counterpart(
            &value.place,
            "gdnsd makes separate weighted choices for IPv4 and IPv6, but Pointsman chooses one \
             region for both",
            "write the service by hand: `weighted` over regions, each with `a` and `aaaa`",
        );
    }

    Ok(together(&families, value, admin_state, used, notes))
}

/// The pool that answers as these families do, or the reason why there is none.
fn as_pool(families: &[Family], admin_state: &AdminState) -> Result<Pool, &'static str> {
    const FAMILIES_DIFFER: &str = "a pool has the same settings for IPv4 and IPv6";
    let all = || families.iter().flat_map(|family| &family.members);

    // `multi` and `up_thresh` have no effect on a family with one address.
    let mut larger = families.iter().filter(|family| family.members.len() > 1);
    let first = larger.next().unwrap_or(&families[0]);
    let is_weighted = first.pick == Pick::Weighted;
    if all().any(|member| member.checks.len() > 1) {
        return Err("a pool has only one service type");
    }
    if families.iter().any(|family| family.ignore_health) {
        return Err("a pool has no `ignore_health`");
    }
    if is_weighted && all().any(|member| member.group.is_some()) {
        return Err("a pool has no groups");
    }
    if all().count() > pool::MEMBERS_MAX {
        return Err("a pool has at most 128 addresses");
    }

    if larger.any(|family| family.pick != first.pick)
        || families
            .iter()
            .any(|family| family.pool_check != first.pool_check)
    {
        return Err(FAMILIES_DIFFER);
    }

    let check = first
        .pool_check
        .clone()
        .ok_or("a pool cannot pass its addresses to this service type")?;
    let thresholds = families.iter().map(|family| {
        if is_weighted {
            (
                family.needed,
                family.members.iter().map(|member| member.weight).sum(),
            )
        } else {
            // The weights are equal, and the pool has none.
            (
                family.needed.div_ceil(family.members[0].weight),
                family.members.len() as u64,
            )
        }
    });
    let at_least =
        pool::percentage(first.share, &thresholds.collect::<Vec<_>>()).ok_or(FAMILIES_DIFFER)?;
    let mut members: Vec<PoolMember> = Vec::new();
    for member in all() {
        let Target::Address(address) = member.target else {
            return Err("a pool has no names");
        };
        if members.iter().any(|other| other.address == address) {
            return Err("a pool has each address only once");
        }

        let drained = admin_state
            .combine(&member.forced)
            .filter(|forced| forced.is_down);
        members.push(PoolMember {
            address,
            weight: member.weight,
            drained,
        });
    }

    let forced = all().filter_map(|member| admin_state.combine(&member.forced));
    forced
        .filter(|forced| !forced.is_down)
        .for_each(|up| admin_state.ignore(up));
    Ok(Pool {
        members,
        is_weighted,
        check,
        at_least,
    })
}

/// Reads the members of one family.
fn family<'c>(
    plugin: &str,
    value: &'c Value,
    outer: Settings<'c>,
    types: &ServiceTypes,
    admin_state: &AdminState,
    notes: &mut Diagnostics,
) -> Read<Family> {
    let settings = if let Kind::Map(map) = &value.kind {
        outer.within(map)?
    } else {
        outer
    };
    let labelled: Vec<(String, &Value)> = match &value.kind {
        Kind::Map(map) => {
            let members = map
                .entries
                .iter()
                .filter(|entry| !SETTINGS.contains(&entry.key.as_str()));
            members
                .map(|entry| (entry.key.clone(), &entry.value))
                .collect()
        }
        _ => value
            .list()
            .iter()
            .enumerate()
            .map(|(n, value)| ((n + 1).to_string(), value))
            .collect(),
    };

    let mut flattened = Vec::new();
    for (label, value) in labelled {
        match (plugin, &value.kind) {
            ("weighted", Kind::Map(group)) if !group.entries.is_empty() => {
                let entries = group.entries.iter();
                flattened.extend(entries.map(|entry| {
                    (
                        format!("{label}.{}", entry.key),
                        Some(label.clone()),
                        &entry.value,
                    )
                }));
            }
            _ => flattened.push((label, None, value)),
        }
    }

    let mut members = Vec::new();
    for (label, group, value) in flattened {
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
            ("weighted", _) => {
                return invalid(
                    &value.place,
                    "a weight is missing",
                    "write `label => [ address, weight ]`",
                );
            }
            _ => (value, 1),
        };

        let target = Target::parse(target)?;
        let checks = match settings.service_types {
            Some(names) => types.checks(names, &target)?,
            None => Vec::new(),
        };
        if group.is_some() && matches!(target, Target::Name(_)) {
            return invalid(
                &value.place,
                "a group can contain only addresses",
                "list the names without groups",
            );
        }

        let state = |service_type: &str| admin_state.get(&format!("{target}/{service_type}"));
        let forced = match settings.service_types {
            _ if settings.ignore_health => Vec::new(),
            None => vec![(state("up"), false)],
            Some(names) => {
                let part = |name: &Value| {
                    Ok((
                        state(name.text()?),
                        !types.checks(name, &target)?.is_empty(),
                    ))
                };
                names.list().iter().map(part).collect::<Read<_>>()?
            }
        };

        members.push(Member {
            label,
            target,
            weight,
            checks,
            group,
            forced,
        });
    }

    let total: u64 = members.iter().map(|member| member.weight).sum();
    let Some(first) = members.first() else {
        return invalid(
            &value.place,
            "this resource lists no addresses",
            "add some, or remove it",
        );
    };

    let is_name = matches!(first.target, Target::Name(_));
    let (pick, share) = match plugin {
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
            (Pick::First, 0.0)
        }
        "weighted" => (
            pick_weighted(&mut members, settings.multi && !is_name, value, notes),
            settings.share()?,
        ),
        _ => (Pick::All, settings.share()?),
    };

    let needed = ((share * total as f64).ceil() as u64).max(1);
    let has_ipv6 = members
        .iter()
        .any(|member| matches!(member.target, Target::Address(IpAddr::V6(_))));
    let pool_check = settings
        .service_types
        .and_then(|names| types.pool_check(names, has_ipv6));
    Ok(Family {
        pick,
        members,
        needed,
        share,
        pool_check,
        ignore_health: settings.ignore_health,
    })
}

/// Combines the families of a resource into one plan.
fn together(
    families: &[Family],
    value: &Value,
    admin_state: &AdminState,
    used: Use<'_>,
    notes: &mut Diagnostics,
) -> Plan {
    let is_datacenter = used.resource.is_some();
    let place = |group: &str,
                 name: String,
                 checks: Checks,
                 answers: Vec<Target>,
                 forced: Option<Override>| {
        let resource = used.resource.unwrap_or_default().to_owned();
        Plan::Place(Place {
            name,
            group: group.to_owned(),
            resource,
            checks,
            location: None,
            answers,
            pool: None,
            forced,
        })
    };

    let singles = || families.iter().map(|family| &family.members[0]);
    let is_one = families.iter().all(|family| family.members.len() == 1);

    // One address of each family: the datacenter is up if both are.
    if is_one
        && (is_datacenter
            || families.len() == 1
            || singles().all(|member| member.checks.is_empty()))
    {
        let mut own: Vec<String> = Vec::new();
        singles().for_each(|member| own.extend(member.checks.clone()));
        let answers = singles().map(|member| member.target.clone()).collect();
        let forced: Vec<_> = singles().flat_map(|member| member.forced.clone()).collect();
        return place(
            used.name,
            used.name.to_owned(),
            Checks {
                own,
                shared: Vec::new(),
            },
            answers,
            admin_state.combine(&forced),
        );
    }

    let quorums: Vec<Option<Quorum>> = families
        .iter()
        .map(|family| family.quorum(is_datacenter && families.len() > 1, value, notes))
        .collect();
    let plans = families.iter().enumerate().map(|(n, family)| {
        // The families of a datacenter are up or down together.
        let group = format!(
            "{}{}",
            used.name,
            if n > 0 && !is_datacenter { ".v6" } else { "" }
        );
        let members = family.members.iter().map(|member| {
            let name = format!(
                "{}.{}{}",
                used.name,
                member.label,
                if n > 0 { ".v6" } else { "" }
            );
            let own = if family.ignore_health {
                Vec::new()
            } else {
                member.checks.clone()
            };
            let shared = quorums.iter().enumerate().filter_map(|(other, quorum)| {
                let quorum = quorum.as_ref()?;

                // A member whose weight alone reaches the threshold needs no quorum check.
                let is_implied =
                    other == n && !family.ignore_health && member.weight >= quorum.needed;
                let counts = if is_datacenter {
                    !is_implied
                } else {
                    other == n && !is_implied && !family.ignore_health
                };
                counts.then(|| quorum.clone())
            });

            // The addresses of a weighted group are merged only with each other.
            let group = match (&member.group, family.pick) {
                (Some(own), Pick::Weighted) => format!("{group}.{own}"),
                _ => group.clone(),
            };
            let checks = Checks {
                own,
                shared: shared.collect(),
            };
            place(
                &group,
                name,
                checks,
                vec![member.target.clone()],
                admin_state.combine(&member.forced),
            )
        });
        match family.pick {
            // `all` cannot contain `weighted`, not even with a single part.
            Pick::Weighted if family.members.len() > 1 => weighted(&family.members, members),
            Pick::First => Plan::First(members.collect()),
            Pick::All | Pick::Weighted => as_one(members.collect()),
        }
    });
    let mut plans: Vec<Plan> = plans.collect();
    match (plans.len(), is_datacenter) {
        (1, _) => plans.remove(0),
        (_, true) => Plan::All(plans),
        (_, false) => Plan::All(plans.into_iter().map(Plan::with_last_resort).collect()),
    }
}

/// The members of a group, if they have equal weights. gdnsd then always answers them together.
fn even_group<'m>(members: &'m [Member], of: &Member) -> Option<Vec<&'m Member>> {
    let group: Vec<_> = members
        .iter()
        .filter(|member| member.group == of.group)
        .collect();
    (of.group.is_some() && group.iter().all(|member| member.weight == of.weight)).then_some(group)
}

/// A weighted choice among the plans of these members. A group of equal weights is one part with
/// their total weight.
fn weighted(members: &[Member], plans: impl Iterator<Item = Plan>) -> Plan {
    let mut parts: Vec<(u64, Vec<Plan>)> = Vec::new();
    for (n, (member, plan)) in members.iter().zip(plans).enumerate() {
        match parts.last_mut() {
            Some((weight, plans))
                if members[n - 1].group == member.group
                    && even_group(members, member).is_some() =>
            {
                *weight += member.weight;
                plans.push(plan);
            }
            _ => parts.push((member.weight, vec![plan])),
        }
    }

    let parts = parts.into_iter().map(|(weight, mut plans)| {
        (
            weight,
            if plans.len() == 1 {
                plans.remove(0)
            } else {
                as_one(plans)
            },
        )
    });
    Plan::weighted(parts.collect())
}

/// Chooses the policy that is nearest to a `weighted` resource, and warns of the differences. Where
/// no policy is exact, each address keeps its share of the answered addresses while all are up, so
/// that the load does not shift.
fn pick_weighted(
    members: &mut [Member],
    multi: bool,
    value: &Value,
    notes: &mut Diagnostics,
) -> Pick {
    let is_even = members
        .iter()
        .all(|member| member.weight == members[0].weight);
    let is_shared = |member: &Member| {
        member.group.is_some()
            && members
                .iter()
                .filter(|other| other.group == member.group)
                .count()
                > 1
    };

    let is_one_group = members[0].group.is_some()
        && members
            .iter()
            .all(|member| member.group == members[0].group);
    let mut warn = |message: &str, help: &str| {
        notes.warn(&value.place, message).help(help);
    };
    if multi && !is_one_group && is_even {
        if members.iter().any(is_shared) {
            warn(
                "with `multi`, gdnsd answers at most one address of each group; Pointsman answers \
                 all addresses that are up",
                "to limit the size of answers, write `several` with a `count` over a `weighted` \
                 policy",
            );
        }
        return Pick::All;
    }

    if multi {
        if !is_one_group {
            warn(
                "with `multi` and unequal weights, gdnsd answers several addresses at once; \
                 Pointsman answers one, chosen by weight",
                "for several addresses per answer, set `answer_at_most` in the pool, or put the \
                 `weighted` policy inside `several`",
            );
        }

        members.iter_mut().for_each(|member| member.group = None);
        return Pick::Weighted;
    }

    if is_one_group && is_even {
        return Pick::All;
    }

    if members
        .iter()
        .any(|member| member.group.is_some() && even_group(members, member).is_none())
    {
        warn(
            "in a group with unequal weights, gdnsd answers several addresses at once; Pointsman \
             answers one, chosen by weight",
            "to have a group's addresses answered together, give them equal weights and convert \
             again",
        );
    }

    let is_monitored = |member: &Member| {
        !member.checks.is_empty() || member.forced.iter().any(|(forced, _)| forced.is_some())
    };
    if members.iter().any(|member| {
        is_shared(member) && is_monitored(member) && even_group(members, member).is_some()
    }) {
        warn(
            "a group keeps its full weight while any of its addresses is up; gdnsd subtracts the \
             addresses that are down",
            "if the remaining addresses cannot carry the group's share, list the addresses without \
             groups and convert again",
        );
    }

    Pick::Weighted
}

impl Family {
    /// Whether it has several monitored addresses without an order of preference.
    fn needs_pool(&self) -> bool {
        let is_monitored = |member: &Member| {
            matches!(member.target, Target::Address(_)) && !member.checks.is_empty()
        };
        self.pick != Pick::First && self.members.len() > 1 && self.members.iter().all(is_monitored)
    }

    /// The condition under which the family is up; `None` if it always is. `matters` says whether
    /// the other family depends on it.
    fn quorum(&self, matters: bool, value: &Value, notes: &mut Diagnostics) -> Option<Quorum> {
        let always: u64 = self
            .members
            .iter()
            .filter(|member| member.checks.is_empty())
            .map(|member| member.weight)
            .sum();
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
        let checks = self
            .members
            .iter()
            .filter_map(|member| Some((member.weight, member.checks.first()?.clone())));
        Some(Quorum {
            checks: checks.collect(),
            needed,
        })
    }
}
