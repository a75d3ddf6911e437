//! The embedded store and the shared store (etcd).

use std::path::PathBuf;
use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_wire::Name;
use url::Url;

use super::{Access, EtcdUser};

/// Where state is kept.
#[derive(Clone, Debug)]
pub struct Store {
    /// The directory of the embedded store, which lets this site start without etcd.
    pub path: PathBuf,
    /// The shared store; `None` if this site decides alone.
    pub etcd: Option<EtcdStore>,
}

/// The etcd cluster that the sites share.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct EtcdStore {
    /// Base URLs of its members.
    #[serde(with = "urls")]
    pub endpoints: Vec<Url>,
    /// What all keys begin with; it ends with a slash.
    pub prefix: String,
    /// Trust, and a client certificate.
    pub access: Access,
    /// The user to log in as.
    pub user: Option<EtcdUser>,
    /// The leader site loses leadership if it is unresponsive for this long.
    pub lease: Duration,
    /// Encrypts the keys of signed zones, so that the sites can share them; `None`: an operator
    /// copies them.
    pub secret: Option<SecretRef>,
    /// How much history the leader keeps when it compacts the whole cluster; `None`: Pointsman does
    /// not compact.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub retain_history: Option<Duration>,
}

impl Store {
    /// Whether sites take the keys of signed zones from one another.
    pub fn shares_keys(&self) -> bool {
        self.etcd.as_ref().is_some_and(|etcd| etcd.secret.is_some())
    }

    /// The default directory of a zone's keys. It has the zone's name, written as one path
    /// component.
    pub fn key_directory(&self, zone: &Name) -> PathBuf {
        self.path.join("keys").join(component(zone))
    }

    /// Where signatures are kept for the next start of the daemon.
    pub fn kept_signatures(&self) -> PathBuf {
        self.path.join("signatures")
    }

    /// Where the last served version of each zone is kept.
    pub fn kept_zones(&self) -> PathBuf {
        self.path.join("zones")
    }

    /// The file in which the last served version of one zone is kept.
    pub fn kept_zone(&self, zone: &Name) -> PathBuf {
        self.kept_zones().join(component(zone))
    }

    /// The file in which the last served version of a view is kept.
    pub fn kept_view(&self, zone: &Name, label: &str) -> PathBuf {
        // No name of a zone has an `@`: a master file reads it as the origin.
        self.kept_zones()
            .join(format!("{}@{}", component(zone), label.replace('/', "%2f")))
    }
}

/// A zone's name as one component of a path.
fn component(zone: &Name) -> String {
    let text = zone.to_string();
    match text.trim_end_matches('.') {
        "" => "root".to_owned(),
        name => name.replace('/', "%2f"),
    }
}

/// URLs as texts.
mod urls {
    use serde::de::{Deserialize, Deserializer, Error};
    use serde::ser::Serializer;
    use url::Url;

    pub fn serialize<S: Serializer>(urls: &[Url], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(urls.iter().map(Url::as_str))
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<Url>, D::Error> {
        let texts = Vec::<String>::deserialize(from)?;
        texts
            .iter()
            .map(|text| text.parse().map_err(D::Error::custom))
            .collect()
    }
}
