//! The operation that bootstraps a Galera cluster.

use pointsman_base::SecretRef;
use pointsman_config::{Access, HostPort};
use serde::{Deserialize, Serialize};

/// Forms a new primary component from the most advanced member of a Galera cluster that has none.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct BootstrapOp {
    /// The cluster's name.
    pub cluster: String,
    /// All members with data: the region of each, and its address.
    pub members: Vec<(String, HostPort)>,
    /// The user to log in as.
    pub user: String,
    /// Where the password is kept.
    pub password: Option<SecretRef>,
    /// TLS; clear text without it.
    pub tls: Option<Access>,
}
