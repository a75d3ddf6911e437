//! Probes every voter of a group, with one file per system. A probe returns facts, never a verdict;
//! the crate `pointsman_cluster` judges them.

mod api;

pub(super) use api::credential_header;

mod canary;
mod cassandra;
mod cockroachdb;
mod consul;
mod etcd;
mod galera;
mod hashicorp;
pub(super) mod heartbeat;
mod kafka;
mod mongodb;
mod mysql;
mod mysql_gr;
mod mysql_session;
mod nats;
mod nomad;
mod patroni;
mod postgres;
mod rabbitmq;
mod raft_http;
mod redis;
mod redis_cluster;
mod redis_replication;
mod search;
mod tikv;
mod unanswered;
mod vault;
mod yugabytedb;
mod zookeeper;

use std::pin::Pin;
use std::time::Duration;

use pointsman_cluster::{Facts, LinearizableResult, NodeView};
use pointsman_config::{Cluster, ClusterKind, Group, Member};
use pointsman_io::{Failure, FailureClass, Net};

use crate::holding::StreamEnd;

/// Probes all voters of a group concurrently, and returns one view per member, in order. Each
/// member is probed once and for at most `timeout`, so that a member that hangs never has two open
/// requests.
pub async fn views(
    net: &Net,
    cluster: &Cluster,
    group: &Group,
    timeout: Duration,
) -> Vec<NodeView> {
    let mut asking = tokio::task::JoinSet::new();
    for position in 0..group.members.len() {
        let net = net.clone();
        let kind = cluster.kind.clone();
        let members = group.members.clone();
        asking.spawn(async move {
            (
                position,
                view(&net, &kind, &members, position, timeout).await,
            )
        });
    }

    let mut views = vec![crashed(); group.members.len()];
    while let Some(asked) = asking.join_next().await {
        match asked {
            Ok((position, view)) => views[position] = view,
            Err(why) => log_crash(&why),
        }
    }

    views
}

/// The view of a member whose probe has panicked.
pub(super) fn crashed() -> NodeView {
    NodeView::Unmeasured("the probe crashed".to_owned())
}

pub(super) fn log_crash(why: &tokio::task::JoinError) {
    pointsman_log::error!(%why, "a probe of a voter crashed: this is a bug in Pointsman");
}

/// A stream that ends when a member loses the leader that it has just named; `None` if the system
/// offers none.
pub(super) fn leader_stream(
    net: Net,
    kind: &ClusterKind,
    member: &Member,
    view: &NodeView,
) -> Option<Probe<'static, StreamEnd>> {
    let (ClusterKind::Etcd(options), NodeView::Answered(Facts::Raft(facts))) = (kind, view) else {
        return None;
    };

    let url = member.endpoint.url()?;
    if facts.leader.is_none() || facts.learner {
        return None;
    }

    Some(Box::pin(etcd::watch::until_leader_lost(
        net,
        options.access.clone(),
        url.clone(),
    )))
}

pub(super) async fn view(
    net: &Net,
    kind: &ClusterKind,
    group: &[Member],
    position: usize,
    timeout: Duration,
) -> NodeView {
    let member = &group[position];
    let asked = match probes(net, kind, group, member, timeout) {
        Some(probes) => probes.status.await,
        None => Err(Failure::unmeasured(format!(
            "{} is not a {} server",
            member.endpoint,
            kind.as_str()
        ))),
    };

    match asked {
        Ok(facts) => NodeView::Answered(facts),
        Err(Failure {
            class,
            description: detail,
        }) => match class {
            FailureClass::Refused => NodeView::Refused(detail),
            FailureClass::Silent => NodeView::Silent(detail),
            FailureClass::Denied => NodeView::Denied(detail),
            FailureClass::Malformed => NodeView::Malformed(detail),
            FailureClass::Unmeasured => NodeView::Unmeasured(detail),
        },
    }
}

/// Time allowed for the linearizable probe, which only a member with a quorum can answer; `None`
/// for systems that have no such probe.
pub fn linearizable_budget(kind: &ClusterKind) -> Option<Duration> {
    kind.profile().linearizable_timeout
}

/// Sends the linearizable probe to one voter.
pub async fn linearizable(net: &Net, kind: &ClusterKind, member: &Member) -> LinearizableResult {
    // The status probe is not sent, and needs no time.
    match probes(net, kind, &[], member, Duration::ZERO).and_then(|probes| probes.linearizable) {
        Some(probe) => probe.await,
        None => LinearizableResult::Unmeasured(format!("{} has no such probe", kind.as_str())),
    }
}

pub(super) type Probe<'a, Answer> = Pin<Box<dyn Future<Output = Answer> + Send + 'a>>;

/// The probes of one member. Each is sent when it is awaited, not before.
struct Probes<'a> {
    status: Probe<'a, Result<Facts, Failure>>,
    linearizable: Option<Probe<'a, LinearizableResult>>,
}

impl<'a> Probes<'a> {
    fn status(status: impl Future<Output = Result<Facts, Failure>> + Send + 'a) -> Self {
        Self {
            status: Box::pin(status),
            linearizable: None,
        }
    }

    fn and_linearizable(self, probe: impl Future<Output = LinearizableResult> + Send + 'a) -> Self {
        Self {
            linearizable: Some(Box::pin(probe)),
            ..self
        }
    }
}

/// The probes that a system has for a member; `None` if the member's endpoint is not of the
/// system's type. `timeout` is that of the status probe: the linearizable one has its own.
fn probes<'a>(
    net: &'a Net,
    kind: &'a ClusterKind,
    group: &'a [Member],
    member: &'a Member,
    timeout: Duration,
) -> Option<Probes<'a>> {
    let at = &member.endpoint;
    Some(match kind {
        ClusterKind::Etcd(of) => Probes::status(etcd::status(net, of, group, at.url()?, timeout))
            .and_linearizable(etcd::linearizable(net, of, at.url()?)),
        ClusterKind::Consul(of) => Probes::status(consul::status(net, of, at.url()?, timeout))
            .and_linearizable(consul::linearizable(net, of, at.url()?)),
        ClusterKind::Nomad(of) => Probes::status(nomad::status(net, of, at.url()?, timeout))
            .and_linearizable(nomad::linearizable(net, of, at.url()?)),
        ClusterKind::ZooKeeper(of) => {
            Probes::status(zookeeper::status(net, of, at.port()?, timeout))
                .and_linearizable(zookeeper::linearizable(net, of, at.port()?))
        }
        ClusterKind::Nats(of) => Probes::status(nats::status(net, of, at.url()?, timeout))
            .and_linearizable(nats::linearizable(net, of, at.url()?)),
        ClusterKind::RaftHttp(of) => Probes::status(raft_http::status(net, of, at.url()?, timeout))
            .and_linearizable(raft_http::linearizable(net, of, at.url()?)),
        ClusterKind::Postgres(of) => {
            Probes::status(postgres::status(net, of, at.postgres()?, timeout))
        }
        ClusterKind::Rabbitmq(of) => Probes::status(rabbitmq::status(net, of, at.url()?, timeout))
            .and_linearizable(rabbitmq::linearizable(net, of, at.url()?)),
        ClusterKind::Kafka(of) => Probes::status(kafka::status(net, of, at.port()?, timeout)),
        ClusterKind::Canary(of) => Probes::status(canary::status(net, of, member, timeout)),
        ClusterKind::Galera(of) => Probes::status(galera::status(net, of, at.port()?, timeout))
            .and_linearizable(galera::linearizable(net, of, at.port()?)),
        ClusterKind::MysqlGr(of) => Probes::status(mysql_gr::status(net, of, at.port()?, timeout))
            .and_linearizable(mysql_gr::linearizable(net, of, at.port()?)),
        ClusterKind::Mysql(of) => Probes::status(mysql::status(net, of, at.port()?, timeout)),
        ClusterKind::Redis(of) => {
            Probes::status(redis_replication::status(net, of, at.port()?, timeout))
        }
        ClusterKind::RedisSentinel(of) => {
            Probes::status(redis::status(net, of, at.redis()?, timeout))
        }
        ClusterKind::RedisCluster(of) => {
            Probes::status(redis_cluster::status(net, of, at.port()?, timeout))
        }
        ClusterKind::Patroni(of) => Probes::status(patroni::status(net, of, at.url()?, timeout)),
        ClusterKind::Cassandra(of) => {
            Probes::status(cassandra::status(net, of, at.port()?, timeout))
                .and_linearizable(cassandra::linearizable(net, of, at.port()?))
        }
        ClusterKind::Search(of) => Probes::status(search::status(net, of, at.url()?, timeout))
            .and_linearizable(search::linearizable(net, of, at.url()?)),
        ClusterKind::Vault(of) => Probes::status(vault::status(net, of, at.url()?, timeout))
            .and_linearizable(vault::linearizable(net, of, at.url()?)),
        ClusterKind::Mongodb(of) => Probes::status(mongodb::status(net, of, at.port()?, timeout))
            .and_linearizable(mongodb::linearizable(net, of, at.port()?)),
        ClusterKind::Cockroachdb(of) => {
            Probes::status(cockroachdb::status(net, of, at.url()?, timeout))
                .and_linearizable(cockroachdb::linearizable(net, of, at.url()?))
        }
        ClusterKind::Yugabytedb(of) => {
            Probes::status(yugabytedb::status(net, of, at.url()?, timeout))
        }
        ClusterKind::Tikv(of) => Probes::status(tikv::status(net, of, at.url()?, timeout))
            .and_linearizable(etcd::linearizable(net, &of.pd, at.url()?)),
    })
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;
    use pointsman_config::{Environment, parse};

    use super::*;

    /// `config/reference.yaml` names every system with all its keys, which another test ensures.
    #[test]
    fn every_system_has_the_probes_that_its_profile_promises() {
        let text = include_str!("../../../../../config/reference.yaml");
        let around = Environment {
            directory: "/etc".into(),
            state: None,
            runtime: None,
            processors: 2,
            site: None,
        };
        let (config, _) = parse(&SourceText::new("reference.yaml", text), &around)
            .unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
        let net = Net::new();
        for group in config.groups.values() {
            let kind = &config.clusters[group.cluster].kind;
            for member in &group.members {
                let probes = probes(&net, kind, &group.members, member, Duration::ZERO);
                let probes =
                    probes.unwrap_or_else(|| panic!("{}: {}", kind.as_str(), member.endpoint));
                let promised = linearizable_budget(kind).is_some();
                assert!(
                    !promised || probes.linearizable.is_some(),
                    "{}",
                    kind.as_str()
                );
            }
        }
    }
}
