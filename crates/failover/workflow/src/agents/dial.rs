//! The `dial` agent: sets the shares of traffic in the daemon's own table. `file::steps` turns
//! `steps` into stages.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{RegionId, ServiceId, Timestamp, listed};
use pointsman_config::read::{Entries, Placed, read};
use pointsman_config::schema::{Shape, shape_of};
use pointsman_config::yaml::Node;
use pointsman_config::{Config, SwitchedBy};
use serde::de::IgnoredAny;
use serde::{Deserialize, Serialize};

use super::definition::{Conflict, Definition, Directed, Operation, PlanContext, Recovery};
use super::reader::Reader;
use super::{Op, Spec};
use crate::direction::{Direction, Side};
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Dial>(forms),
    unquoted_keys: &[],
    remote: None,
    may_clean_up: false,
};

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Dial {
    service: Option<Placed<String>>,
    endpoint: Option<Placed<String>>,
    services: Option<Placed<Vec<Placed<String>>>>,
    region: Option<Placed<String>>,
    shares: Option<Placed<Entries<Placed<u32>>>>,
    /// Parsed separately, because it generates further stages.
    #[serde(rename = "steps", default)]
    _steps: IgnoredAny,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub(crate) struct Steps {
    pub percent: Placed<Vec<Placed<u32>>>,
    /// As the `spec` of a `wait` stage.
    pub wait: Node,
}

fn forms(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("Dial", "steps") => Some(shape_of::<Steps>(forms)),
        ("Steps", "wait") => Some(Shape::Named("wait")),
        _ => None,
    }
}

/// How a service's traffic is divided among regions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Shares {
    /// One region gets all of it.
    All(Side),
    /// One region gets this percentage, and the source region keeps the rest.
    Part(Side, u32),
    /// Percentages that add up to 100.
    Percent(BTreeMap<RegionId, u32>),
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Dial = read(node, reader.diagnostics)?;
    let services = match (&spec.service, &spec.endpoint, &spec.services) {
        (Some(name), None, None) | (None, Some(name), None) => {
            reader.service(name).map(|id| vec![id])
        }
        (None, None, Some(names)) => group(reader, names),
        (Some(_), Some(endpoint), _) => {
            reader.diagnostics.error(
                &endpoint.place,
                "`service` and `endpoint` cannot be used together",
            );
            None
        }
        (_, _, Some(names)) => {
            reader.diagnostics.error(
                &names.place,
                "`services` cannot be used together with `service` or `endpoint`",
            );
            None
        }
        (None, None, None) => {
            // A key that is present but invalid was reported already.
            if ["service", "endpoint", "services"]
                .iter()
                .all(|key| node.get(key).is_none())
            {
                reader
                    .diagnostics
                    .error(&node.place, "`service` is missing")
                    .help("name the service to dial, or those that move together under `services`");
            }
            None
        }
    };

    let shares = match (spec.region, spec.shares) {
        (None, None) => Some(Shares::All(Side::Activated)),
        (Some(name), None) => reader
            .region(&name)
            .map(|region| Shares::All(Side::Region(region))),
        (None, Some(shares)) => bind_shares(reader, &shares),
        (Some(name), Some(_)) => {
            reader
                .diagnostics
                .error(&name.place, "`region` and `shares` cannot be used together");
            None
        }
    };

    let services = services?;
    let shares = shares?;
    Some(Spec::Dial { services, shares })
}

/// Services that are dialled together.
fn group(reader: &mut Reader<'_>, names: &Placed<Vec<Placed<String>>>) -> Option<Vec<ServiceId>> {
    if names.is_empty() {
        reader
            .diagnostics
            .error(&names.place, "there is no service to dial")
            .help("name at least one");
    }

    let mut group = Vec::new();
    for name in names.iter() {
        match reader.service(name) {
            Some(id) if group.contains(&id) => {
                reader
                    .diagnostics
                    .error(&name.place, format!("`{}` is named twice", name.value));
            }
            Some(id) => group.push(id),
            None => {}
        }
    }

    (!group.is_empty()).then_some(group)
}

fn bind_shares(reader: &mut Reader<'_>, shares: &Placed<Entries<Placed<u32>>>) -> Option<Shares> {
    let mut bound = BTreeMap::new();
    let mut whole = true;
    for (name, percent) in shares.iter() {
        match reader.region(name) {
            Some(region) if bound.insert(region, percent.value).is_some() => {
                reader.diagnostics.error(
                    &name.place,
                    format!("region `{}` is named twice", name.value),
                );
            }
            Some(_) => {}
            None => whole = false,
        }
    }

    let sum: u64 = shares
        .iter()
        .map(|(_, percent)| u64::from(percent.value))
        .sum();
    if sum != 100 {
        reader.diagnostics.error(
            &shares.place,
            format!("the shares add up to {sum} percent, not to 100"),
        );
        return None;
    }

    whole.then_some(Shares::Percent(bound))
}

pub(super) fn hashed(
    config: &Config,
    services: &[ServiceId],
    shares: &Shares,
) -> serde_json::Value {
    let shares: BTreeMap<String, u32> = match shares {
        Shares::All(side) => [(side.hashed(config), 100)].into(),
        Shares::Part(side, percent) => [(side.hashed(config), *percent)].into(),
        Shares::Percent(shares) => shares
            .iter()
            .map(|(region, share)| (config.regions.name(*region).to_string(), *share))
            .collect(),
    };

    let names: Vec<&str> = services
        .iter()
        .map(|id| &**config.services.name(*id))
        .collect();
    match names.as_slice() {
        [service] => serde_json::json!({ "service": service, "shares": shares }),
        services => serde_json::json!({ "services": services, "shares": shares }),
    }
}

pub(super) fn plan(
    config: &Config,
    services: &[ServiceId],
    shares: &Shares,
    direction: Direction,
) -> Result<Op, Unplannable> {
    let shares = match shares {
        Shares::All(side) => BTreeMap::from([(side.of(direction), 100)]),
        Shares::Part(side, percent) if side.of(direction) != direction.deactivate => {
            BTreeMap::from([
                (side.of(direction), *percent),
                (direction.deactivate, 100 - percent),
            ])
        }
        Shares::Part(side, _) => BTreeMap::from([(side.of(direction), 100)]),
        Shares::Percent(shares) => shares.clone(),
    };

    for id in services {
        let name = config.services.name(*id);
        let policy = &config.services[*id].regions;
        if let Some(stranger) = shares.keys().find(|region| !policy.contains(region)) {
            let stranger = config.regions.name(*stranger);
            return Err(Unplannable::new(format!(
                "service `{name}` is not served by region `{stranger}`"
            ))
            .help("its policy and its answers must name the region"));
        }
    }

    let shares = shares
        .iter()
        .map(|(region, share)| (config.regions.name(*region).to_string(), *share));
    let shares = shares.collect();
    let mut names = services
        .iter()
        .map(|id| config.services.name(*id).to_string());
    let service = names
        .next()
        .ok_or_else(|| Unplannable::new("there is no service to dial"))?;
    Ok(Op::Dial(DialOp {
        with: names.collect(),
        ..DialOp::of(&service, shares)
    }))
}

/// Sets what share of the traffic of one or more services each region gets, all at once or not at
/// all.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DialOp {
    /// The service's name.
    pub service: String,
    /// Names of the services that move together with it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub with: Vec<String>,
    /// Regions and their shares; a region that is left out gets none.
    pub shares: BTreeMap<String, u32>,
    /// After this long the services' policies apply again; `None`: the dial has no expiry.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lasts: Option<Duration>,
    /// Undoes another dial, and then sets no `shares` of its own.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undoes: Option<Box<UndoneDial>>,
    /// An operator has started the execution although a region that gets clients is not fit.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub even_if_unfit: bool,
    /// It is part of a [routine move](crate::Occasion::Routine).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_routine: bool,
}

/// A dial that is undone.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UndoneDial {
    /// The stage of the same execution that has dialled.
    pub stage: String,
    /// The previous dial of each service.
    pub before: BTreeMap<String, Dialled>,
}

/// How a service was dialled.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Dialled {
    /// Regions and their shares; empty if the service's policy applied.
    pub shares: BTreeMap<String, u32>,
    /// When the dial would have expired.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Timestamp>,
    /// Regions that had lost their place in the service, and waited for failback.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub out: Vec<String>,
    /// Regions that it had been dialled away from, and when.
    #[serde(flatten)]
    pub left: crate::Departures,
}

impl DialOp {
    /// Sets the shares of one service alone.
    pub fn of(service: &str, shares: BTreeMap<String, u32>) -> Self {
        let service = service.to_owned();
        Self {
            service,
            with: Vec::new(),
            shares,
            lasts: None,
            undoes: None,
            even_if_unfit: false,
            is_routine: false,
        }
    }

    /// The names of all services.
    pub fn services(&self) -> impl Iterator<Item = &str> {
        std::iter::once(&self.service)
            .chain(&self.with)
            .map(String::as_str)
    }
}

impl Operation for DialOp {
    fn agent(&self) -> &'static str {
        "dial"
    }

    fn describe(&self) -> String {
        let services: Vec<&str> = self.services().collect();
        if let Some(undone) = &self.undoes {
            return format!(
                "reverts for {} what `{}` has changed",
                listed(&services),
                undone.stage
            );
        }

        let shares = self.shares.iter().filter(|(_, share)| **share > 0);
        let to: Vec<String> = shares
            .map(|(region, share)| match share {
                100 => region.clone(),
                share => format!("{region} ({share} percent)"),
            })
            .collect();
        let to: Vec<&str> = to.iter().map(String::as_str).collect();
        format!(
            "sends the clients of {} to {}",
            listed(&services),
            listed(&to)
        )
    }

    fn each_text(&mut self, _visit: &mut dyn FnMut(&mut String)) {}

    fn check_filled(&self) -> Result<(), Unplannable> {
        Ok(())
    }

    fn recovery(&self) -> Recovery {
        // The daemon can always read its own table. Repeating the dial without a check could
        // overwrite a dial that an operator has set in between.
        Recovery::LookThenAsk
    }

    fn refuses_old_tokens(&self) -> bool {
        true
    }

    fn is_harmless(&self) -> bool {
        false
    }

    fn resource(&self) -> Option<&str> {
        None
    }

    fn undone(&self, stage: &str, _from: &str) -> Option<Op> {
        let undoes = UndoneDial {
            stage: stage.to_owned(),
            before: BTreeMap::new(),
        };
        Some(Op::Dial(Self {
            shares: BTreeMap::new(),
            undoes: Some(Box::new(undoes)),
            ..self.clone()
        }))
    }

    fn directed(&self) -> Option<&dyn Directed> {
        Some(self)
    }
}

impl Directed for DialOp {
    fn moves(&self, _target: &str) -> bool {
        true
    }

    fn uses(&self) -> Vec<&str> {
        self.shares
            .iter()
            .filter(|(_, share)| **share > 0)
            .map(|(region, _)| region.as_str())
            .collect()
    }

    fn conflict(&self, plan: &PlanContext<'_>) -> Option<Conflict> {
        let PlanContext {
            config,
            from,
            to,
            later,
            ..
        } = *plan;
        let share = |region: &str| self.shares.get(region).copied().unwrap_or_default();
        let is_last = !later
            .iter()
            .any(|op| matches!(op, Op::Dial(op) if op.services().eq(self.services())));
        if share(from) == 0 || share(to) > 0 || !is_last {
            return None;
        }

        let mut services = self
            .services()
            .filter_map(|service| config.services.id(service));
        let harms = services.any(|id| config.services[id].switched_by == SwitchedBy::Workflow);
        let names = self.services().collect::<Vec<_>>().join("`, `");
        let what =
            format!("sends the clients of `{names}` to {from}, but {from} is the source region");
        Some(Conflict { what, harms })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dial_names_its_services_and_regions() {
        let shares = |shares: &[(&str, u32)]| -> BTreeMap<String, u32> {
            shares
                .iter()
                .map(|(region, share)| ((*region).to_owned(), *share))
                .collect()
        };
        let one = Op::Dial(DialOp::of("shop", shares(&[("eu", 0), ("us", 100)])));
        assert_eq!(one.describe(), "sends the clients of shop to us");
        let with = vec!["cart".to_owned()];
        let both = DialOp {
            with,
            ..DialOp::of("shop", shares(&[("eu", 30), ("us", 70)]))
        };
        let describe = Op::Dial(both).describe();
        assert_eq!(
            describe,
            "sends the clients of shop, cart to eu (30 percent), us (70 percent)"
        );
    }
}
