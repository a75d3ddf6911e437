//! Agents on other machines.

use pointsman_base::SecretRef;
use serde::Deserialize;

use super::{EtcdStore, Tls};
use crate::model::{Carried, KafkaMechanism};
use crate::read::Placed;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct RemoteAgent {
    pub url: Option<Placed<String>>,
    pub token: Option<Placed<SecretRef>>,
    pub ca: Option<Placed<std::path::PathBuf>>,
    pub kafka: Option<KafkaTopic>,
    pub etcd: Option<EtcdAgents>,
    #[serde(default)]
    pub carries: Vec<Placed<Carried>>,
    pub pgbouncer_for: Option<Placed<String>>,
}

/// The file of `pointsman agent run --bus`.
#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct Bus {
    pub kafka: KafkaTopic,
    pub etcd: EtcdAgents,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct KafkaTopic {
    pub brokers: Placed<Vec<Placed<String>>>,
    pub topic: Placed<String>,
    pub user: Option<Placed<String>>,
    pub password: Option<Placed<SecretRef>>,
    pub mechanism: Option<Placed<KafkaMechanism>>,
    pub tls: Option<Tls>,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
pub struct EtcdAgents {
    pub endpoints: Placed<Vec<Placed<String>>>,
    pub prefix: Option<Placed<String>>,
    pub tls: Option<Tls>,
    pub username: Option<Placed<String>>,
    pub password: Option<Placed<SecretRef>>,
}

impl EtcdAgents {
    /// As `store` has it. `prefix`: the default.
    pub fn store(self, prefix: &str) -> EtcdStore {
        let Self {
            endpoints,
            prefix: named,
            tls,
            username,
            password,
        } = self;
        let prefix = named.unwrap_or_else(|| Placed {
            value: prefix.to_owned(),
            place: endpoints.place.clone(),
        });
        EtcdStore {
            endpoints,
            prefix: Some(prefix),
            tls,
            username,
            password,
            lease: None,
            secret: None,
            compaction: None,
        }
    }
}
