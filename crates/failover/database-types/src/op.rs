//! The operation that gives the writer role to a region, or takes it away.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_base::{SecretRef, Timestamp, Token};
use pointsman_cluster::{Attachments, Branches, SemiSync, WriterLog};
use pointsman_config::{
    CloudService, DatabaseProvider, DatabaseTarget, HostPort, LagUnit, MONITOR_USER, MaximumLag,
    PatroniRest, ProductProperties, Reached, RedisSentinels, UnreachableWriter,
};
use serde::{Deserialize, Serialize};

use crate::product::{DatabaseProduct, MysqlOp};
use crate::replication::ManagedReplication;
use crate::request::{PromotionRequest, RequestState};

/// Gives the writer role to one region's node, or takes it from one.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DatabaseOp {
    /// The cluster's name.
    pub cluster: String,
    /// The role that the region's node gets.
    pub role: DatabaseRole,
    /// The region whose node changes its role.
    pub region: String,
    /// Every node of the cluster. If a region has several, the first is promoted, unless Patroni
    /// manages them.
    pub nodes: Vec<DatabaseNode>,
    /// Password of the database role that the agent logs in as.
    pub password: Option<SecretRef>,
    /// Certificate authorities to trust, as a PEM file.
    pub ca: Option<Box<Path>>,
    /// The client certificate and its key, as PEM files.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub identity: Option<Box<(PathBuf, PathBuf)>>,
    /// The kind of servers.
    #[serde(flatten)]
    pub product: DatabaseProduct,
    /// Roles are changed by SQL even on servers that a Kubernetes operator seems to manage.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub ignore_operator: bool,
    /// The applications' roles, which a fence shuts out.
    pub application: ApplicationOp,
    /// What to do when the old writer cannot be reached to be fenced.
    pub unreachable_writer: UnreachableWriter,
    /// How much of the old writer's log may be lost without asking.
    #[serde(default)]
    pub maximum_lag: MaximumLag,
    /// PostgreSQL: a new writer without a synchronous standby may commit without one, even if
    /// nobody approves.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_commit_alone: bool,
    /// The region to leave was serving when the execution began; see [`Self::is_planned_move`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub began_as_planned: bool,
    /// PostgreSQL: an operator allows a planned move to leave logical slots behind.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_lose_slots: bool,
    /// The writer's last known log position at the time of admission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer_log: Option<Box<WriterLog>>,
    /// Further facts that the daemon knows about the database. The daemon sets this for each call.
    #[serde(default, skip_serializing_if = "DatabaseContext::is_empty")]
    pub context: Box<DatabaseContext>,
    /// The servers that have refused or ignored every check for longer than a restart may take. The
    /// daemon sets this for each call; no plan or obligation has it.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refusing: Vec<HostPort>,
    /// The regions in which other sites see a writer that the leader site cannot reach, each with
    /// those sites. The daemon sets this for each call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub sighted_writers: Vec<(String, Vec<String>)>,
    /// The region whose writer a trigger assumes to be lost. If that writer works, the attempt
    /// yields before its first change. The daemon sets this for each call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lost_writer: Option<String>,
    /// The health of a writer that still answers the checks. The daemon sets this for each call.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub writer_health: Option<WriterHealth>,
    /// The rejoins that will follow a promotion. The daemon sets this for each call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub rejoins: Vec<PlannedRejoin>,
    /// The agents that pause PgBouncer before the writer is fenced. The daemon sets this for each
    /// call.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub poolers: Vec<PlannedAgent>,
    /// The token of the last promotion that the daemon has completed in this cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub promoted: Option<Token>,
    /// Set if this is an obligation, not a stage.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owed: Option<Box<OwedFence>>,
}

/// What an agent cannot read from the servers.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct DatabaseContext {
    /// The servers whose logs cannot be compared, because one of them went backwards.
    pub branches: Branches,
    /// By address, the server of its own region that a standby has followed before the last move.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub local_upstreams: BTreeMap<String, String>,
    /// MySQL: the semi-synchronous replication that the writer is meant to have.
    pub semi_sync: Option<SemiSync>,
    /// The `timeout` of the cluster's checks, which suffices for a login at its most distant
    /// server.
    pub timeout: Duration,
    /// The database's `failover_after`, if it has that setting.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub failover_after: Option<Duration>,
    /// PostgreSQL: set if Pointsman manages the synchronous replication.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub replication: Option<ManagedReplication>,
    /// The regions whose guards do not protect the server that has committed there.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unguarded_regions: BTreeSet<String>,
    /// For how long the writer is known to have lived after the last position that the daemon has.
    #[serde(skip_serializing_if = "Duration::is_zero")]
    pub unseen_life: Duration,
    /// The writer's region, if its application passes its checks, and its guard reports that the
    /// writer serves. The guard may have died since.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub working_region: Option<String>,
    /// The series in which the leader keeps the record of the writer; `None` if it keeps none.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub record_series: Option<u64>,
    /// The region that this record has named when the call began.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub recorded_region: Option<String>,
    /// The regions in which an operator has allowed a primary with `guard --forget`.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub forgotten_regions: BTreeSet<String>,
    /// The regions that the sites agree to be unreachable.
    #[serde(skip_serializing_if = "BTreeSet::is_empty")]
    pub unreachable_regions: BTreeSet<String>,
    /// The regions to which an operator could not run the workflow instead.
    pub closed_regions: Vec<String>,
    /// Asks a readiness test to report its `Takeovers`. An agent sends them only on
    /// request, because a daemon of an earlier release would show them as advice.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub wants_takeovers: bool,
    /// The request to a cloud provider that an earlier call of the stage has left.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub request: Option<PromotionRequest>,
    /// An earlier attempt of the stage may have changed something. The attempt must rule that out
    /// before it yields.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub has_unconfirmed_changes: bool,
    /// PostgreSQL: what the checks last saw attached to each server that they last saw as a primary.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub attached: Vec<PrimaryAttachments>,
}

/// The attachments of a primary, which may be lost by now.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PrimaryAttachments {
    /// The server.
    pub server: HostPort,
    /// Its timeline.
    pub timeline: u32,
    /// Here `replicas` has only those that the configuration does not list, of all servers.
    pub attachments: Attachments,
}

impl DatabaseContext {
    fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// The obligation to fence servers that a promotion has replaced.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct OwedFence {
    /// The server; `None`: all servers of the region.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub server: Option<HostPort>,
    /// The region of the server if that is the new writer's region; see `Owed::fence_of`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub within: Option<String>,
    /// The token of the promotion.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub promotion: Option<Token>,
    /// Where the new writer took over, so that the loss can be counted without it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub took_over: Option<TookOver>,
    /// The fence had been set, and was undone later. It is restored only if the promoted server
    /// accepts writes.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub undone: bool,
    /// If set, the obligation fences nothing. It restores this setting on this server instead; see
    /// `Owed::restoration`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub restores: Option<(HostPort, Lowered)>,
    /// If set, the obligation fences nothing. It lets a restarted writer accept writes again; see
    /// `Owed::reopening`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub reopens: Option<Reopening>,
}

/// One attempt to let a MySQL or MariaDB writer accept writes again after its restart.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Reopening {
    /// The server.
    pub server: HostPort,
    /// The transactions that it had when it was last seen as the writer, as GTIDs in the server's
    /// own notation.
    pub position: String,
    /// When the observations behind this attempt are too old to act on.
    pub expires: Timestamp,
}

impl Reopening {
    /// The output that the outcome has if the server accepts writes.
    pub const REOPENED: &'static str = "reopened";
}

/// The part of the old writer's log that a new writer had when it was promoted.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct TookOver {
    /// The position in the log.
    pub position: u64,
    /// The transactions that had ended: PostgreSQL's `txid_snapshot`, a set of GTIDs, or Redis's
    /// offsets.
    pub snapshot: String,
    /// PostgreSQL: the transactions within the snapshot's range that were not committed. `None` in
    /// release 0.1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub open: Option<Vec<i64>>,
    /// PostgreSQL: the prepared transactions that the new writer has inherited, each as the time at
    /// which it was prepared, in microseconds. `None` if they were not read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub prepared: Option<Vec<i64>>,
    /// PostgreSQL: the timeline of that log. `None` in release 0.1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeline: Option<u32>,
    /// No commit within the cut is later than this, in microseconds since 1970. `None` for Redis,
    /// and before release 0.3.1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub written_until: Option<i64>,
    /// The last promotion in the history of that log. Servers without it were replaced earlier.
    #[serde(default)]
    pub after: Token,
    /// The snapshot was taken later than the promotion, so that a count against it is a lower
    /// bound.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub late: bool,
    /// The new writer was the synchronous standby, so no commit beyond the cut was acknowledged.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_synchronous: bool,
}

/// The health of a writer that still answers the checks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum WriterHealth {
    /// The writer's region serves, so a move of the writer is a planned one.
    Serves,
    /// The writer's heartbeat fails or hangs.
    CannotCommit,
}

impl DatabaseOp {
    /// The server to promote. The plan fixes it, because two attempts that each chose a server
    /// could promote two different ones.
    pub fn candidate(&self) -> Option<&DatabaseNode> {
        self.nodes.iter().find(|node| node.region == self.region)
    }

    /// The operation without the facts that the daemon adds at admission or for each call.
    #[must_use]
    pub fn planned(&self) -> Self {
        Self {
            writer_log: None,
            context: Box::default(),
            refusing: Vec::new(),
            sighted_writers: Vec::new(),
            lost_writer: None,
            writer_health: None,
            rejoins: Vec::new(),
            poolers: Vec::new(),
            ..self.clone()
        }
    }

    /// The configured addresses of the servers.
    pub fn addresses(&self) -> Vec<String> {
        self.nodes
            .iter()
            .map(|node| node.target.address.to_string())
            .collect()
    }

    /// The position of the server that the one at this position is meant to follow within its
    /// region; see [`DatabaseContext::local_upstreams`].
    pub fn local_upstream(&self, server: usize) -> Option<usize> {
        let addresses = self.addresses();
        let upstream = self.context.local_upstreams.get(&addresses[server])?;
        addresses.iter().position(|address| address == upstream)
    }

    /// Whether a recorded rewind separates the servers at these positions.
    pub fn have_diverged(&self, first: usize, second: usize) -> bool {
        let branches = &self.context.branches;
        let address = |position: usize| self.nodes[position].target.address.to_string();
        !branches.is_empty() && branches.differ(&address(first), &address(second))
    }

    /// Whether the operation replaces a healthy writer in a cluster for which a rewind is recorded.
    pub fn hands_over_after_rewind(&self) -> bool {
        self.role == DatabaseRole::Writer
            && self.writer_health == Some(WriterHealth::Serves)
            && !self.context.branches.is_empty()
    }

    /// Whether the writer's region works, so that a move has time and may be refused. Any other move
    /// is a failover, even if the writer itself answers.
    ///
    /// The move's own fence makes the region unhealthy for a moment. That must not turn the next
    /// attempt into a failover, which would give up what the first one has refused to lose.
    pub fn is_planned_move(&self) -> bool {
        self.began_as_planned || self.writer_health == Some(WriterHealth::Serves)
    }

    /// What the checks last saw attached to this primary.
    pub fn attachments_of(&self, node: &DatabaseNode) -> Option<&Attachments> {
        let mut primaries = self.context.attached.iter();
        let primary = primaries.find(|it| it.server == node.target.address)?;
        Some(&primary.attachments)
    }

    /// The request that a cloud provider may be performing.
    pub fn sent_request(&self) -> Option<&PromotionRequest> {
        self.context
            .request
            .as_ref()
            .filter(|request| request.state != RequestState::Announced)
    }

    /// What the operation reopens, if it is such an obligation.
    pub fn reopening(&self) -> Option<&Reopening> {
        self.owed.as_ref()?.reopens.as_ref()
    }

    /// The properties of the product.
    pub fn properties(&self) -> &'static ProductProperties {
        self.product.kind().properties()
    }

    /// How to reach Patroni, if it runs the servers.
    pub fn patroni(&self) -> Option<&PatroniRest> {
        match &self.product {
            DatabaseProduct::Patroni(rest) => Some(rest),
            _ => None,
        }
    }

    /// The Kubernetes operator that runs the servers.
    pub fn provider(&self) -> Option<&DatabaseProvider> {
        match &self.product {
            DatabaseProduct::Provider(provider) => Some(provider),
            _ => None,
        }
    }

    /// The cloud service that runs the servers.
    pub fn cloud(&self) -> Option<&CloudService> {
        match &self.product {
            DatabaseProduct::Cloud(cloud) => Some(cloud),
            _ => None,
        }
    }

    /// The settings for MySQL and MariaDB; `None` for other products.
    pub fn mysql(&self) -> Option<&MysqlOp> {
        match &self.product {
            DatabaseProduct::Mysql(mysql) => Some(mysql),
            _ => None,
        }
    }

    /// The Sentinels of Redis or Valkey servers.
    pub fn sentinels(&self) -> Option<&RedisSentinels> {
        match &self.product {
            DatabaseProduct::Redis(sentinels) => sentinels.as_deref(),
            _ => None,
        }
    }

    /// The cloud provider's own database roles, which no fence shuts out.
    pub fn provider_roles(&self) -> &[String] {
        self.cloud().map_or(&[], |cloud| &cloud.roles)
    }

    /// The ordinary roles that keep their login if the configuration lists no application roles.
    pub fn unfenced_roles(&self) -> Vec<String> {
        let mut roles = [self.provider_roles(), &self.application.readers].concat();
        roles.extend(self.monitor_roles());
        roles
    }

    /// The roles as which the checks of any site may log in, apart from the workflows' own.
    pub fn monitor_roles(&self) -> impl Iterator<Item = String> {
        let configured = self.application.monitor.as_deref();
        configured
            .into_iter()
            .chain([MONITOR_USER])
            .map(str::to_owned)
    }

    /// Whether Patroni, an operator or Sentinels may promote a listed standby in the writer's
    /// region. A cloud service does not count: its own standby is not listed, and takes over the
    /// writer's address.
    pub fn elects_locally(&self) -> bool {
        match &self.product {
            DatabaseProduct::Patroni(_) | DatabaseProduct::Provider(_) => true,
            DatabaseProduct::Redis(sentinels) => sentinels.is_some(),
            DatabaseProduct::Postgres | DatabaseProduct::Cloud(_) | DatabaseProduct::Mysql(_) => {
                false
            }
        }
    }

    /// Whether Patroni, an operator or a cloud runs the servers. Each replaces a primary within its
    /// region, which begins a timeline, and manages slots and synchronous standbys.
    pub fn is_managed(&self) -> bool {
        match self.product {
            DatabaseProduct::Patroni(_)
            | DatabaseProduct::Provider(_)
            | DatabaseProduct::Cloud(_) => true,
            DatabaseProduct::Postgres | DatabaseProduct::Mysql(_) | DatabaseProduct::Redis(_) => {
                false
            }
        }
    }

    /// Whether the last step of a stage makes the other servers follow the writer, by a command to
    /// each of them.
    pub fn repoints_servers(&self) -> bool {
        match &self.product {
            DatabaseProduct::Mysql(mysql) => mysql.replication.is_some(),
            DatabaseProduct::Redis(_) => true,
            DatabaseProduct::Postgres
            | DatabaseProduct::Patroni(_)
            | DatabaseProduct::Provider(_)
            | DatabaseProduct::Cloud(_) => false,
        }
    }

    /// Whether the servers are PostgreSQL, and not [managed](Self::is_managed).
    pub fn is_plain_postgres(&self) -> bool {
        self.product == DatabaseProduct::Postgres
    }

    /// Whether a record in etcd names the writer. Only guards enforce a record, so the products
    /// without guards have none.
    pub fn has_writer_record(&self) -> bool {
        match &self.product {
            DatabaseProduct::Postgres | DatabaseProduct::Mysql(_) => true,
            DatabaseProduct::Patroni(rest) => !rest.spans_regions,
            DatabaseProduct::Provider(_)
            | DatabaseProduct::Cloud(_)
            | DatabaseProduct::Redis(_) => false,
        }
    }

    /// The address by which that record names a server; `None` if the region is enough. A region
    /// stays the same when its only server gets a new address.
    pub fn recorded_address(&self, node: &DatabaseNode) -> Option<String> {
        let has_neighbour = self
            .nodes
            .iter()
            .any(|it| it.region == node.region && it != node);
        (has_neighbour && !self.elects_locally()).then(|| node.target.address.to_string())
    }

    /// The name of a server in messages: its region, with its address if the region has several.
    pub fn name_of(&self, node: &DatabaseNode) -> String {
        let servers_in_region = self
            .nodes
            .iter()
            .filter(|other| other.region == node.region)
            .count();
        if servers_in_region > 1 {
            format!("{} ({})", node.region, node.target.address)
        } else {
            node.region.clone()
        }
    }

    /// How to reach Patroni, if it runs the servers of all regions as one cluster.
    pub fn spanning_patroni(&self) -> Option<&PatroniRest> {
        self.patroni().filter(|rest| rest.spans_regions)
    }

    /// The unit in which the servers count their log.
    pub fn unit(&self) -> LagUnit {
        self.properties().lag_unit
    }
}

/// The role that a database node gets.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DatabaseRole {
    /// Fence every other node, wait for replay, promote, verify.
    Writer,
    /// Fence this node.
    Reader,
    /// Bootstrap a Galera cluster. This is planned as a `BootstrapOp`.
    Bootstrap,
}

/// One node of a database.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct DatabaseNode {
    /// The node's region.
    pub region: String,
    /// How to reach it.
    pub target: DatabaseTarget,
}

/// The roles that applications write as; see [`pointsman_config::Application`].
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize)]
pub struct ApplicationOp {
    /// The names of the roles. If empty, the agent reads them from the node.
    pub roles: Vec<String>,
    /// PostgreSQL: the roles that only read, which keep their login.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readers: Vec<String>,
    /// PostgreSQL: the role of the checks, which keeps its login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub monitor: Option<Box<str>>,
    /// A role and its password, with which the agent proves that a write is refused.
    pub proof: Option<(String, Option<SecretRef>)>,
    /// The database they write to.
    pub database: Option<Box<str>>,
}

/// An agent on another machine.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlannedAgent {
    /// Its name in the configuration.
    pub name: String,
    /// How it receives calls.
    pub reached: Reached,
}

/// A rejoin that will follow a promotion.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlannedRejoin {
    /// The agent on the server's host.
    pub agent: PlannedAgent,
    /// The region whose trigger starts it; `None` if it is a stage of the promotion's own workflow.
    pub region: Option<String>,
    /// The rejoin starts even while the promotion waits for a synchronous standby.
    pub is_immediate: bool,
}

/// PostgreSQL's `synchronous_standby_names` as it was before a promotion emptied it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Lowered {
    /// Its value.
    pub setting: String,
    /// `ALTER SYSTEM` had set that value. Otherwise it is in a configuration file.
    pub was_altered: bool,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_product_keeps_its_released_keys() {
        let plan = |product: &str| {
            format!(
                r#"{{"cluster":"db","role":"writer","region":"us","nodes":[],"password":null,"ca":null,{product}"application":{{"roles":[],"proof":null,"database":null}},"unreachable_writer":"ask","maximum_lag":{{"bytes":1,"time":{{"secs":10,"nanos":0}}}}}}"#
            )
        };

        for (keys, product) in [
            ("", DatabaseProduct::Postgres),
            (r#""redis":true,"#, DatabaseProduct::Redis(None)),
            (
                r#""mysql":{"replication":null},"#,
                DatabaseProduct::Mysql(Box::default()),
            ),
        ] {
            let op: DatabaseOp = serde_json::from_str(&plan(keys)).unwrap();
            assert_eq!(op.product, product);
            assert_eq!(serde_json::to_string(&op).unwrap(), plan(keys));
        }
    }
}
