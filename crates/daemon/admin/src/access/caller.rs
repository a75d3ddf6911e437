//! Who has sent a request, and the checks that depend on the request's content.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::Json;
use axum::extract::{Extension, State};
use axum::response::{IntoResponse as _, Response};
use pointsman_base::Timestamp;
use pointsman_config::{Action, Api, ApiCredential, ApiRole, Oidc};
use pointsman_control::Handle;
use pointsman_decide::{AccessKey, RequestReach};
use pointsman_workflow::Identity;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::denied::{Denied, Reason};
use super::provider::User;
use crate::problem::Problem;

/// The sender of a request.
#[derive(Clone, Debug)]
pub(crate) enum Caller {
    /// A user of the control socket, who may do everything. `None`: the kernel has not reported the
    /// user.
    Local { uid: Option<u32> },
    /// The holder of a credential.
    Remote(Arc<Whoami>),
}

/// The holder of a credential, and the holder's permissions.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Whoami {
    /// The name of the person or program.
    pub name: String,
    /// Whether the holder is a program.
    pub is_program: bool,
    /// The name of the credential.
    pub credential: String,
    /// What the journal records.
    pub owner: String,
    /// The configured expiry of the credential.
    pub expires: Option<Timestamp>,
    /// The roles of the credential, by name.
    pub roles: BTreeMap<String, ApiRole>,
    /// What revocations are compared with.
    #[serde(skip)]
    pub(super) keys: Vec<AccessKey>,
}

impl Whoami {
    pub(super) fn of(api: &Api, name: &str, credential: &ApiCredential) -> Self {
        let ApiCredential {
            holder,
            is_program,
            expires,
            roles,
            proof: _,
        } = credential;
        let identity = if *is_program {
            Identity::Program {
                name: holder.clone(),
                credential: name.to_owned(),
            }
        } else {
            Identity::Person {
                name: holder.clone(),
                credential: name.to_owned(),
            }
        };

        Self {
            name: holder.clone(),
            is_program: *is_program,
            credential: name.to_owned(),
            owner: identity.to_string(),
            expires: *expires,
            roles: named_roles(api, roles),
            keys: AccessKey::of_credential(name, credential).into(),
        }
    }

    pub(super) fn of_user(api: &Api, oidc: &Oidc, user: &User) -> Self {
        let credential = Identity::sso_credential(&user.subject);
        let person = oidc.persons.get(&user.subject);
        let identity = match person {
            Some(name) => Identity::Person {
                name: name.clone(),
                credential: credential.clone(),
            },
            None => Identity::Unlinked {
                name: user.name.clone(),
                credential: credential.clone(),
            },
        };

        Self {
            name: identity.name().to_owned(),
            is_program: false,
            owner: identity.to_string(),
            expires: None,
            roles: named_roles(
                api,
                user.groups
                    .iter()
                    .flatten()
                    .filter_map(|group| oidc.groups.get(group))
                    .flatten(),
            ),
            keys: person
                .map(|name| AccessKey::person(name))
                .into_iter()
                .chain([AccessKey::Credential(credential.clone())])
                .collect(),
            credential,
        }
    }
}

fn named_roles<'a>(
    api: &Api,
    names: impl IntoIterator<Item = &'a String>,
) -> BTreeMap<String, ApiRole> {
    names
        .into_iter()
        .filter_map(|name| Some((name.clone(), api.roles.get(name)?.clone())))
        .collect()
}

impl Caller {
    /// The owner for the journal. `claimed`: the name in the request.
    pub(crate) fn owner(&self, claimed: Option<&str>) -> Result<String, Denied> {
        match self {
            Self::Local { uid } => Ok(local_owner(claimed.unwrap_or("unknown"), *uid)),
            Self::Remote(holder) => {
                match claimed.filter(|name| !name.is_empty() && *name != holder.name) {
                    Some(other) => Err(Reason::Forbidden.because(format!(
                        "{} cannot act as `{other}`: leave the owner out",
                        holder.owner
                    ))),
                    None => Ok(holder.owner.clone()),
                }
            }
        }
    }

    /// Checks that a role allows the action for at least some things.
    pub(crate) fn has(&self, action: Action) -> Result<(), Denied> {
        match self {
            Self::Remote(holder) if !holder.roles.values().any(|role| role.has(action)) => {
                Err(Reason::Forbidden.because(format!(
                    "{} has no role that allows `{}`",
                    holder.owner,
                    action.as_str()
                )))
            }
            Self::Remote(_) | Self::Local { .. } => Ok(()),
        }
    }

    /// Checks that one role allows the action for everything that the request can affect.
    pub(crate) fn may(&self, action: Action, reach: &RequestReach) -> Result<(), Denied> {
        self.has(action)?;
        match self {
            Self::Remote(holder) if !reach.is_allowed(action, holder.roles.values()) => {
                Err(Reason::Forbidden.because(format!(
                    "{} has no role that allows `{}` for everything that this request can affect: \
                     {reach}",
                    holder.owner,
                    action.as_str()
                )))
            }
            Self::Remote(_) | Self::Local { .. } => Ok(()),
        }
    }

    /// The denial of an order that no role can allow.
    pub(crate) fn internal_order() -> Denied {
        Reason::Forbidden.because("only the daemon itself gives this order")
    }
}

/// A name that looks like the holder of a credential gets square brackets, so that it misleads no
/// reader either.
fn local_owner(claimed: &str, uid: Option<u32>) -> String {
    let name = if claimed.contains("credential ") || claimed.contains("unlinked, ") {
        claimed.replace('(', "[").replace(')', "]")
    } else {
        claimed.to_owned()
    };
    match uid {
        Some(uid) => Identity::Local { name, uid }.to_string(),
        None => name,
    }
}

pub(crate) async fn whoami(Extension(caller): Extension<Caller>) -> Response {
    match caller {
        Caller::Remote(holder) => Json(&*holder).into_response(),
        Caller::Local { .. } => Problem::NotFound(
            "the control socket has no credentials, and allows everything: add `--server`"
                .to_owned(),
        )
        .into_response(),
    }
}

pub(crate) async fn revocations(State(handle): State<Handle>) -> Json<Value> {
    let revocations = handle.revocations();
    let mut records: Vec<_> = revocations.in_force().map(|(_, record)| record).collect();
    records.sort_by_key(|record| record.at);
    Json(
        records
            .iter()
            .map(|it| json!({"target": it.target, "owner": it.owner, "reason": it.reason, "at": it.at}))
            .collect(),
    )
}
