//! `api`: who may use the API, and for what.

use std::path::PathBuf;

use pointsman_base::SecretRef;
use serde::{Deserialize, Deserializer};

use super::{Certificate, Span};
use crate::model::Action;
use crate::read::{Entries, Placed};

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub struct Api {
    pub tls: Option<Placed<Certificate>>,
    pub client_ca: Option<Placed<PathBuf>>,
    pub http: ApiHttp,
    pub roles: Entries<ApiRole>,
    pub credentials: Entries<ApiCredential>,
    pub oidc: Option<Oidc>,
    pub sign_in_for: Option<Placed<Span>>,
    pub trusted_proxies: Vec<Placed<String>>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Oidc {
    pub issuer: Placed<String>,
    pub client_id: String,
    pub client_secret: SecretRef,
    pub ca: Option<PathBuf>,
    pub scopes: Option<Vec<String>>,
    pub groups_claim: Option<String>,
    pub groups: Entries<Vec<Placed<String>>>,
    #[serde(default)]
    pub persons: Entries<Placed<String>>,
}

#[derive(Deserialize, Debug, Default)]
#[serde(deny_unknown_fields, default)]
pub struct ApiHttp {
    pub tls: Placed<bool>,
    pub require_login: Placed<bool>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct ApiRole {
    pub allow: Vec<Placed<Action>>,
    #[serde(default, deserialize_with = "limit")]
    pub team: Option<Placed<String>>,
    #[serde(default, deserialize_with = "limit")]
    pub services: Option<Names>,
    #[serde(default, deserialize_with = "limit")]
    pub regions: Option<Names>,
    #[serde(default, deserialize_with = "limit")]
    pub workflows: Option<Names>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct ApiCredential {
    pub person: Option<Placed<String>>,
    pub program: Option<Placed<String>>,
    pub token_sha256: Option<Placed<String>>,
    pub certificate_name: Option<Placed<String>>,
    pub expires: Option<Placed<String>>,
    pub roles: Vec<Placed<String>>,
}

pub type Names = Placed<Vec<Placed<String>>>;

/// A key without a value must not count as left out, because that would remove the limit.
fn limit<'de, D: Deserializer<'de>, T: Deserialize<'de>>(value: D) -> Result<Option<T>, D::Error> {
    T::deserialize(value).map(Some)
}
