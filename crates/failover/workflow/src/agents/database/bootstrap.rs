//! `role: bootstrap`: bootstraps a Galera cluster.

use pointsman_base::{ClusterId, SecretRef};
use pointsman_config::{Access, ClusterKind, Config, Endpoint, HostPort};
use serde::{Deserialize, Serialize};

use crate::agents::Op;
use crate::agents::definition::{Conflict, Directed, Operation, PlanContext, Recovery};
use crate::unplannable::Unplannable;

pub(in crate::agents) fn hashed(config: &Config, cluster: ClusterId) -> serde_json::Value {
    serde_json::json!({ "bootstrap": **config.clusters.name(cluster) })
}

pub(in crate::agents) fn plan(config: &Config, id: ClusterId) -> Result<Op, Unplannable> {
    let name = config.clusters.name(id);
    let cluster = &config.clusters[id];
    let ClusterKind::Galera(galera) = &cluster.kind else {
        return Err(Unplannable::new(format!(
            "cluster `{name}` is {}, not Galera",
            cluster.kind.as_str()
        )));
    };

    let [group] = cluster.groups.as_slice() else {
        return Err(
            Unplannable::new(format!("cluster `{name}` consists of several groups"))
                .help("only one group can be bootstrapped: give each group a cluster of its own"),
        );
    };

    let mut members = Vec::new();
    for member in &config.groups[*group].members {
        if let Endpoint::Port(address) = &member.endpoint {
            let region = config.regions.name(member.region).to_string();
            members.push((region, address.clone()));
        }
    }

    let login = &galera.login;
    Ok(Op::Bootstrap(Box::new(BootstrapOp {
        cluster: name.to_string(),
        members,
        user: login.user.clone(),
        password: login.password.clone(),
        tls: login.tls.clone(),
    })))
}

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
    /// The TLS settings; `None` for unencrypted connections.
    pub tls: Option<Access>,
}

impl Operation for BootstrapOp {
    fn agent(&self) -> &'static str {
        "database"
    }

    fn describe(&self) -> String {
        format!(
            "bootstraps `{}` from its most advanced member, if it has no quorum",
            self.cluster
        )
    }

    fn visit_texts(&mut self, _visit: &mut dyn FnMut(&mut String)) {}

    fn check_filled(&self) -> Result<(), Unplannable> {
        Ok(())
    }

    fn recovery(&self) -> Recovery {
        // A bootstrapped cluster has a quorum, so a second bootstrap does nothing.
        Recovery::CheckThenRedo
    }

    fn refuses_old_tokens(&self) -> bool {
        false
    }

    fn is_harmless(&self) -> bool {
        false
    }

    fn resource(&self) -> Option<&str> {
        Some(&self.cluster)
    }

    fn built_in_rollback(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        Some(self)
    }
}

impl Directed for BootstrapOp {
    fn moves(&self, _target: &str) -> bool {
        true
    }

    fn uses(&self) -> Vec<&str> {
        Vec::new()
    }

    fn conflict(&self, _plan: &PlanContext<'_>) -> Option<Conflict> {
        None
    }
}
