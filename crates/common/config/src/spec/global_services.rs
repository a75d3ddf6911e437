//! `global_services`, and the keys of a `GlobalService` object that are read like those of a
//! service.

use pointsman_wire::Name;
use serde::Deserialize;

use super::{Span, Ttl};
use crate::read::{Entries, Placed};
use crate::yaml::Node;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct GlobalServices {
    pub regions: Option<Vec<Placed<String>>>,
    pub claims: Vec<Claim>,
    pub per_namespace_max: Option<Placed<usize>>,
    #[serde(default)]
    pub gateways: Entries<SharedGateway>,
    #[serde(default)]
    pub public_addresses: Entries<Entries<Vec<Placed<String>>>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct SharedGateway {
    pub service: Placed<String>,
    pub namespaces: Vec<Placed<String>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Claim {
    pub namespaces: Vec<Placed<String>>,
    pub names: Vec<Placed<Name>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields, rename_all = "camelCase")]
pub struct DeclaredRouting {
    pub policy: Node,
    pub ttl: Option<Placed<Ttl>>,
    pub failback_after: Option<Span>,
}
