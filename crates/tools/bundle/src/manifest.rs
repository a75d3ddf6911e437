//! What a bundle says about its host, and about the others.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;
use pointsman_config::HostPort;
use serde::{Deserialize, Serialize};

use crate::revision::Revision;

/// The table of contents of a bundle.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Manifest {
    /// Tells the bundles of this installation from those of others.
    pub installation: String,
    /// When `pointsman bundle` has written it.
    pub written_at: Timestamp,
    /// The state of the directory. Bundles of 0.3.1 and earlier have none.
    #[serde(default)]
    pub revision: Option<Revision>,
    /// It is for one step of a change of the CAs, in which the hosts trust the old and the new ones.
    #[serde(default)]
    pub is_transitional: bool,
    /// The host that it is for.
    pub host: HostPlan,
    /// All other hosts.
    pub others: Vec<HostPlan>,
    /// The files, by their paths below /etc/pointsman.
    pub files: BTreeMap<String, PackedFile>,
    /// The directories that the configuration includes, which may be empty.
    pub directories: Vec<String>,
    /// The secrets of the installation that this host does not need.
    pub withheld: Vec<String>,
}

impl Manifest {
    /// This host, and then the others.
    pub fn hosts(&self) -> impl Iterator<Item = &HostPlan> + Clone {
        [&self.host].into_iter().chain(&self.others)
    }

    /// The site as which this host reads the configuration.
    pub fn reads_as(&self) -> Option<&str> {
        self.hosts().find_map(|host| host.site.as_deref())
    }
}

/// What runs on a host.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct HostPlan {
    /// The name of its bundle, without the extension.
    pub name: String,
    /// Its names and addresses. The other hosts use the first.
    pub addresses: Vec<String>,
    /// The site that runs there.
    pub site: Option<String>,
    /// That site only votes.
    pub is_witness: bool,
    /// The port of that site's API.
    pub api_port: Option<u16>,
    /// A member of Pointsman's own etcd.
    pub etcd: Option<EtcdPart>,
    /// The database servers.
    pub servers: Vec<ServerPart>,
    /// The Sentinels of Redis.
    pub sentinels: Vec<SentinelPart>,
}

impl HostPlan {
    /// Where the other hosts reach it.
    pub fn address(&self) -> &str {
        self.addresses.first().unwrap_or(&self.name)
    }

    /// Whether an agent or a guard runs there.
    pub fn has_database_services(&self) -> bool {
        let has_service = |server: &ServerPart| server.agent.is_some() || server.guard.is_some();
        self.servers.iter().any(has_service)
    }

    /// What the bundle sets up, such as "the site fra1 and an etcd member".
    pub fn describe(&self) -> String {
        let kind = if self.is_witness { "witness" } else { "site" };
        let mut parts = Vec::from_iter(self.site.iter().map(|it| format!("the {kind} {it}")));
        parts.extend(self.etcd.iter().map(|_| "its etcd member".to_owned()));
        for server in &self.servers {
            let services = match (&server.agent, &server.guard) {
                (Some(_), Some(_)) => "settings, agent and guard",
                (Some(_), None) => "settings and agent",
                (None, Some(_)) => "settings and guard",
                (None, None) => "settings",
            };
            parts.push(format!("the {services} of {}", server.address));
        }
        for sentinel in &self.sentinels {
            parts.push(format!("the logins of the Sentinel {}", sentinel.address));
        }
        parts.join(" and ")
    }
}

/// The user as which the witness of this name logs in to Pointsman's own etcd.
pub fn witness_user(site: &str) -> String {
    format!("witness/{site}")
}

/// A member of Pointsman's own etcd.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct EtcdPart {
    /// Where clients reach it.
    pub client: HostPort,
    /// Where the other members reach it.
    pub peer: HostPort,
    /// The members are still those that `init` has planned, so a new cluster may be created.
    pub may_found: bool,
    /// The name of the cluster and of its data directory. Members of another cluster cannot join.
    pub cluster: String,
    /// Its host lacks the login `root`, so another site adds, promotes and removes it.
    #[serde(default)]
    pub is_delegated: bool,
    /// Witnesses and `guard --forget` have logins of their own, so the guards' logins can be limited
    /// to the keys that they write. Bundles of 0.3.1 and earlier have no such logins.
    #[serde(default)]
    pub has_divided_logins: bool,
}

impl EtcdPart {
    /// The URL for clients.
    pub fn client_url(&self) -> String {
        format!("https://{}", self.client)
    }

    /// The URL for the other members.
    pub fn peer_url(&self) -> String {
        format!("https://{}", self.peer)
    }
}

/// A database server.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ServerPart {
    /// Its database in the configuration.
    pub cluster: String,
    /// Its region.
    pub region: String,
    /// Its address in the configuration.
    pub address: HostPort,
    /// The agent that rejoins it.
    pub agent: Option<String>,
    /// Its guard.
    pub guard: Option<GuardPart>,
}

impl ServerPart {
    /// The user as which its guard logs in to etcd.
    pub fn guard_user(&self) -> String {
        format!("guard/{}/{}", self.cluster, self.region)
    }

    /// The files with the certificate of that user, and with its key.
    pub fn guard_identity(&self) -> [String; 2] {
        guard_identity(&self.cluster, &self.region)
    }

    /// The user as which `guard --forget` logs in to etcd on its host.
    pub fn forget_user(&self) -> String {
        format!("forget/{}/{}", self.cluster, self.region)
    }
}

/// The files with the certificate of `guard --forget` for etcd, and with its key.
pub fn forget_identity(cluster: &str, region: &str) -> [String; 2] {
    ["pem", "key"].map(|kind| format!("forget-{cluster}-{region}.{kind}"))
}

/// The files with the certificate of a region's guards for etcd, and with its key.
pub fn guard_identity(cluster: &str, region: &str) -> [String; 2] {
    ["pem", "key"].map(|kind| format!("guard-{cluster}-{region}.{kind}"))
}

/// The options of a guard.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct GuardPart {
    /// Its name within its region.
    pub name: String,
    /// The URLs of all sites.
    pub asks: Vec<String>,
    /// The file of the CA that verifies them; `None`: the system's CAs, or no TLS.
    pub ask_ca: Option<String>,
}

/// A Sentinel of Redis.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SentinelPart {
    /// Its database in the configuration.
    pub cluster: String,
    /// Its region.
    pub region: String,
    /// Its address in the configuration.
    pub address: HostPort,
}

/// A file in a bundle.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PackedFile {
    /// The checksum of its content.
    pub sha256: String,
    /// Who may read it.
    pub reader: FileReader,
    /// It is a program.
    pub is_executable: bool,
}

/// Who may read an installed file, besides root.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum FileReader {
    /// All users.
    Everyone,
    /// The site's daemon.
    Daemon,
    /// The agent and the guard, which run as the database's user.
    Database,
    /// The daemon and the database's user.
    DaemonAndDatabase,
    /// The etcd member.
    Etcd,
    /// Nobody else.
    Root,
    /// Only `install` itself, so the file is not installed.
    Installer,
}
