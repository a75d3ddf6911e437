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
    shape: || shape_of::<Dial>(node_shape),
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

fn node_shape(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("Dial", "steps") => Some(shape_of::<Steps>(node_shape)),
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

impl Shares {
    /// The percentage of each region in a move.
    fn resolve(&self, direction: Direction) -> BTreeMap<RegionId, u32> {
        let source = direction.deactivate;
        match self {
            Self::Part(side, percent) if side.of(direction) != source => {
                BTreeMap::from([(side.of(direction), *percent), (source, 100 - percent)])
            }
            // If the source region gets the part, it also keeps the rest.
            Self::All(side) | Self::Part(side, _) => BTreeMap::from([(side.of(direction), 100)]),
            Self::Percent(shares) => shares.clone(),
        }
    }
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Dial = read(node, reader.diagnostics)?;

    // Both parts are read before either can fail, so that the errors of both are reported.
    let services = bind_services(reader, &spec, node);
    let shares = bind_shares(reader, &spec);
    Some(Spec::Dial {
        services: services?,
        shares: shares?,
    })
}

/// Reads `service`, `endpoint` or `services`. A stage must have exactly one of them.
fn bind_services(reader: &mut Reader<'_>, spec: &Dial, node: &Node) -> Option<Vec<ServiceId>> {
    match (&spec.service, &spec.endpoint, &spec.services) {
        (Some(name), None, None) | (None, Some(name), None) => Some(vec![reader.service(name)?]),
        (None, None, Some(names)) => bind_service_list(reader, names),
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
            let keys = ["service", "endpoint", "services"];
            if keys.iter().all(|key| node.get(key).is_none()) {
                reader
                    .diagnostics
                    .error(&node.place, "`service` is missing")
                    .help("name the service to dial, or those that move together under `services`");
            }
            None
        }
    }
}

/// Reads `region` or `shares`. Without either, the target region gets all clients.
fn bind_shares(reader: &mut Reader<'_>, spec: &Dial) -> Option<Shares> {
    match (&spec.region, &spec.shares) {
        (None, None) => Some(Shares::All(Side::Activated)),
        (Some(name), None) => Some(Shares::All(Side::Region(reader.region(name)?))),
        (None, Some(shares)) => bind_percentages(reader, shares),
        (Some(name), Some(_)) => {
            reader
                .diagnostics
                .error(&name.place, "`region` and `shares` cannot be used together");
            None
        }
    }
}

/// Reads the services that are dialled together.
fn bind_service_list(
    reader: &mut Reader<'_>,
    names: &Placed<Vec<Placed<String>>>,
) -> Option<Vec<ServiceId>> {
    if names.is_empty() {
        reader
            .diagnostics
            .error(&names.place, "there is no service to dial")
            .help("name at least one");
    }

    let mut services = Vec::new();
    for name in names.iter() {
        match reader.service(name) {
            Some(id) if services.contains(&id) => {
                reader
                    .diagnostics
                    .error(&name.place, format!("`{}` is named twice", name.value));
            }
            Some(id) => services.push(id),
            None => {}
        }
    }

    (!services.is_empty()).then_some(services)
}

fn bind_percentages(
    reader: &mut Reader<'_>,
    shares: &Placed<Entries<Placed<u32>>>,
) -> Option<Shares> {
    let mut percentages = BTreeMap::new();
    let mut all_regions_exist = true;
    for (name, percent) in shares.iter() {
        let Some(region) = reader.region(name) else {
            all_regions_exist = false;
            continue;
        };

        if percentages.insert(region, percent.value).is_some() {
            reader.diagnostics.error(
                &name.place,
                format!("region `{}` is named twice", name.value),
            );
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

    all_regions_exist.then_some(Shares::Percent(percentages))
}

fn by_region_name(config: &Config, shares: &BTreeMap<RegionId, u32>) -> BTreeMap<String, u32> {
    shares
        .iter()
        .map(|(region, share)| (config.regions.name(*region).to_string(), *share))
        .collect()
}

pub(super) fn hashed(
    config: &Config,
    services: &[ServiceId],
    shares: &Shares,
) -> serde_json::Value {
    let shares: BTreeMap<String, u32> = match shares {
        Shares::All(side) => [(side.hashed(config), 100)].into(),
        Shares::Part(side, percent) => [(side.hashed(config), *percent)].into(),
        Shares::Percent(shares) => by_region_name(config, shares),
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
    let shares = shares.resolve(direction);
    for id in services {
        let serving_regions = &config.services[*id].regions;
        if let Some(region) = shares
            .keys()
            .find(|region| !serving_regions.contains(region))
        {
            let name = config.services.name(*id);
            let region = config.regions.name(*region);
            let message = format!("service `{name}` is not served by region `{region}`");
            return Err(
                Unplannable::new(message).help("its policy and its answers must name the region")
            );
        }
    }

    let mut names = services
        .iter()
        .map(|id| config.services.name(*id).to_string());
    let Some(first) = names.next() else {
        return Err(Unplannable::new("there is no service to dial"));
    };

    Ok(Op::Dial(DialOp {
        with: names.collect(),
        ..DialOp::of(&first, by_region_name(config, &shares))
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
    /// The dial is part of a [routine move](crate::Occasion::Routine).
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

/// The state of a service's dial at one time, from which a rollback restores it.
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
    /// The regions that the service had been dialled away from, and when.
    #[serde(flatten)]
    pub left: crate::Departures,
}

impl DialOp {
    /// Sets the shares of one service alone.
    pub fn of(service: &str, shares: BTreeMap<String, u32>) -> Self {
        Self {
            service: service.to_owned(),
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

    /// Whether `later` dials the same services, and so replaces the shares of this dial.
    pub(crate) fn is_replaced_by(&self, later: &Op) -> bool {
        matches!(later, Op::Dial(later) if later.services().eq(self.services()))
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

        let regions: Vec<String> = self
            .shares
            .iter()
            .filter(|(_, share)| **share > 0)
            .map(|(region, share)| match share {
                100 => region.clone(),
                share => format!("{region} ({share} percent)"),
            })
            .collect();
        format!(
            "sends the clients of {} to {}",
            listed(&services),
            listed(&regions)
        )
    }

    fn visit_texts(&mut self, _visit: &mut dyn FnMut(&mut String)) {}

    fn check_filled(&self) -> Result<(), Unplannable> {
        Ok(())
    }

    fn recovery(&self) -> Recovery {
        // The daemon can always read its own table. Repeating the dial without a check could
        // overwrite a dial that an operator has set in between.
        Recovery::CheckThenAsk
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

    fn built_in_rollback(&self, stage: &str, _from: &str) -> Option<Op> {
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
        let gets_clients = |region: &str| self.shares.get(region).is_some_and(|share| *share > 0);
        let goes_backwards = gets_clients(from) && !gets_clients(to);

        // Only the last dial of the services decides where their clients end up.
        if !goes_backwards || later.iter().any(|op| self.is_replaced_by(op)) {
            return None;
        }

        let harms = self
            .services()
            .filter_map(|service| config.services.id(service))
            .any(|id| config.services[id].switched_by == SwitchedBy::Workflow);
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
