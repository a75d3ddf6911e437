//! `services` and their policies.

use pointsman_wire::Name;
use serde::Deserialize;

use super::{Layers, Span};
use crate::model::{AllDown, Publish, SwitchedBy};
use crate::read::{Entries, Placed};
use crate::yaml::Node;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Service {
    pub names: Vec<Placed<Name>>,
    #[serde(default)]
    pub publish: Publish,
    pub policy: Node,
    #[serde(default)]
    pub switched_by: SwitchedBy,
    pub answers: Placed<Entries<Records>>,
    #[serde(default)]
    pub disabled: Vec<Placed<String>>,
    #[serde(default)]
    pub layers: Entries<Layers>,
    pub ecs: Option<bool>,
    pub ttl: Option<Placed<Ttl>>,
    #[serde(default)]
    pub all_down: AllDown,
    pub failback: Option<Failback>,
    pub serve_at_least: Option<Placed<String>>,
    pub spill: Option<Placed<bool>>,
    #[serde(default)]
    pub objectives: Objectives,
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
pub enum Policy {
    Failover(Vec<Node>),
    Weighted(Node),
    All(Vec<Node>),
    Several(Several),
    Geo(GeoPolicy),
    Nearest(Vec<Placed<String>>),
    Fastest(Vec<Placed<String>>),
    Sticky(Sticky),
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Share {
    pub weight: Placed<u32>,
    pub to: Node,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Several {
    pub count: Placed<u8>,
    pub of: Node,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct GeoPolicy {
    pub rules: Placed<Vec<Placed<GeoRule>>>,
    pub default: Node,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct GeoRule {
    pub networks: Option<Vec<Placed<String>>>,
    pub asns: Option<Vec<Placed<u32>>>,
    pub countries: Option<Vec<Placed<String>>>,
    pub continents: Option<Vec<Placed<String>>>,
    pub to: Node,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Sticky {
    pub among: Node,
    pub prefix: Option<StickyPrefix>,
    pub salt: Option<String>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct StickyPrefix {
    pub ipv4: Option<Placed<u8>>,
    pub ipv6: Option<Placed<u8>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Records {
    #[serde(default)]
    pub a: Vec<Placed<String>>,
    #[serde(default)]
    pub aaaa: Vec<Placed<String>>,
    pub alias: Option<Placed<Name>>,
    pub kubernetes: Option<Placed<Exposed>>,
    pub cname: Option<Placed<String>>,
    pub pool: Option<Placed<String>>,
    #[serde(default)]
    pub srv: Vec<Placed<String>>,
    #[serde(default)]
    pub https: Vec<Placed<String>>,
    #[serde(default)]
    pub svcb: Vec<Placed<String>>,
    #[serde(default)]
    pub txt: Vec<Placed<String>>,
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
pub enum Exposed {
    Gateway(String),
    Ingress(String),
    Service(String),
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Ttl {
    pub min: Option<Span>,
    pub max: Span,
}

#[derive(Deserialize, Debug)]
#[serde(rename_all = "snake_case")]
pub enum Failback {
    Manual,
    Auto(AutoFailback),
}

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub struct AutoFailback {
    pub after: Option<Span>,
    pub after_max: Option<Placed<Span>>,
    pub over: Option<Placed<Span>>,
    pub forgive: Option<Placed<Span>>,
}

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub struct Objectives {
    pub rto: Option<Span>,
}
