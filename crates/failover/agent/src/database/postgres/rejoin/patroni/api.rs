//! What a rejoin reads from Patroni's REST API, and asks of it.

use std::time::Duration;

use hyper::{Method, StatusCode};
use pointsman_config::{HostPort, PatroniRest};
use pointsman_io::FailureClass;
use pointsman_promotion::patroni_rejoin::{Patroni, Phase};
use pointsman_promotion::{ServerId, is_true_in_python};
use pointsman_workflow::RetryAdvice;
use serde::Deserialize;
use serde_json::{Map, Value, json};

use crate::database::patroni::{self, REJOIN_KEY};
use crate::database::task::Task;
use crate::patronictl::is_standby_cluster;
use crate::{CallResult, not_applied};

/// A `restore_command` that finds no file. With it alone, `standby_cluster` has no source, and
/// Patroni rewinds nothing.
const NO_ARCHIVE: &str = "false";

#[derive(Clone, Copy)]
pub(super) struct Api<'a> {
    pub task: Task<'a>,
    pub rest: &'a PatroniRest,
    /// The agent's server, whose Patroni is asked about the cluster.
    pub local: ServerId,
}

/// The configuration and the members of a cluster.
#[derive(Clone, Debug, Default)]
pub(super) struct Cluster {
    configuration: Value,
    phase: Option<Phase>,
    members: Vec<(ServerId, Member)>,
}

#[derive(Clone, Deserialize, Debug, Default)]
#[serde(default)]
struct Member {
    name: String,
    role: String,
    host: String,
    port: u16,
    tags: Value,
}

#[derive(Deserialize)]
struct Listing {
    members: Vec<Member>,
}

impl Cluster {
    /// A cluster with this dynamic configuration, whose members are not known.
    pub fn stored(configuration: Value) -> CallResult<Self> {
        let phase = Option::<Phase>::deserialize(&configuration[REJOIN_KEY]).map_err(|why| {
            not_applied(
                format!("`{REJOIN_KEY}` in Patroni's configuration is invalid: {why}"),
                RetryAdvice::Backoff,
            )
        })?;
        Ok(Self {
            configuration,
            phase,
            members: Vec::new(),
        })
    }

    pub fn report(&self, writer: &HostPort) -> Patroni {
        let source = &self.configuration["standby_cluster"];
        let leads = |member: &Member| matches!(member.role.as_str(), "leader" | "standby_leader");
        Patroni {
            leader: self
                .members
                .iter()
                .find(|(_, member)| leads(member))
                .map(|(id, _)| *id),
            is_paused: is_true_in_python(&self.configuration["pause"]),
            is_standby_cluster: is_standby_cluster(&self.configuration),
            names_writer: source["host"]
                .as_str()
                .and_then(|hosts| hosts.split(',').next())
                == Some(&writer.host),
            phase: self.phase,
        }
    }

    /// A setting in a member's own file is not visible here, and leads to a copy.
    pub fn uses_rewind(&self) -> bool {
        is_true_in_python(&self.configuration["postgresql"]["use_pg_rewind"])
    }

    /// A setting with which Patroni discards the commits of a former leader.
    pub fn destructive_setting(&self) -> Option<&'static str> {
        let settings = [
            "use_pg_rewind",
            "remove_data_directory_on_diverged_timelines",
        ];
        settings
            .into_iter()
            .find(|name| is_true_in_python(&self.configuration["postgresql"][name]))
    }

    /// The time that Patroni gets to act: a change takes several runs of its loop, and a restart.
    pub fn patience(&self) -> Duration {
        let loop_wait = self.configuration["loop_wait"]
            .as_u64()
            .unwrap_or(10)
            .min(60);
        Duration::from_secs(5 * loop_wait + 15)
    }

    /// A member that Patroni prefers to the leader as the source of a reinitialisation.
    pub fn clone_source(&self, except: ServerId) -> Option<&str> {
        let mut others = self.members.iter().filter(|(id, _)| *id != except);
        others
            .find(|(_, member)| is_true_in_python(&member.tags["clonefrom"]))
            .map(|(_, member)| &*member.name)
    }

    /// The change that makes the cluster a standby cluster of no server.
    pub fn detaching(&self, may_rewind: bool) -> Value {
        let mut change = self.entering(Phase::Detached { may_rewind });
        let archive = &self.configuration["standby_cluster"]["restore_command"];
        if is_true_in_python(archive) && *archive != NO_ARCHIVE {
            change[REJOIN_KEY]["restore_command"] = archive.clone();
        }
        change["standby_cluster"] =
            self.source(json!({"host": null, "port": null, "restore_command": NO_ARCHIVE}));
        change
    }

    /// The change that makes the cluster follow the first of these hosts that answers.
    pub fn attaching(&self, hosts: &[&str], port: u16, slot: Option<&str>) -> Value {
        let archive = &self.configuration[REJOIN_KEY]["restore_command"];
        let mut source = json!({"host": hosts.join(","), "port": port, "restore_command": archive});
        if let Some(slot) = self.slot(slot) {
            source["primary_slot_name"] = slot.into();
        }
        let mut change = self.entering(Phase::Attached);
        change["standby_cluster"] = self.source(source);
        change
    }

    /// The slot that the cluster uses at the writer.
    pub fn slot<'a>(&'a self, default: Option<&'a str>) -> Option<&'a str> {
        self.configuration["standby_cluster"]["primary_slot_name"]
            .as_str()
            .or(default)
    }

    pub fn entering(&self, phase: Phase) -> Value {
        let mut change = json!({REJOIN_KEY: phase});
        if matches!(phase, Phase::Copying { .. }) {
            change["pause"] = true.into();
        } else if matches!(self.phase, Some(Phase::Copying { .. })) {
            change["pause"] = Value::Null;
        }
        change
    }

    /// Leaves out the removal of keys that are not set. In a new section Patroni would store the
    /// null, and then connect to libpq's default host.
    fn source(&self, wanted: Value) -> Value {
        let Value::Object(wanted) = wanted else {
            return wanted;
        };

        let is_set = |key: &str| self.configuration["standby_cluster"].get(key).is_some();
        wanted
            .into_iter()
            .filter(|(key, value)| !value.is_null() || is_set(key))
            .collect::<Map<_, _>>()
            .into()
    }
}

impl Api<'_> {
    fn name(self, id: ServerId) -> String {
        self.task.op.name_of(&self.task.op.nodes[id])
    }

    pub async fn cluster(self) -> CallResult<Cluster> {
        let op = self.task.op;
        let name = self.name(self.local);
        let refuse =
            |why: String| not_applied(format!("Patroni at {name}: {why}"), RetryAdvice::Backoff);

        // `GET /config` may answer from a cache.
        let stored = Cluster::stored(self.change(&json!({"pointsman": null})).await?)?;
        let listing = patroni::ask(
            self.task,
            self.rest,
            &op.nodes[self.local],
            Method::GET,
            "/cluster",
            "",
        )
        .await;
        let listing = listing.map_err(|failure| refuse(failure.description))?;
        let listing: Listing = serde_json::from_slice(&listing.body)
            .map_err(|why| refuse(format!("cannot read its members: {why}")))?;
        let mut members = Vec::new();
        for member in listing.members {
            let place = HostPort {
                host: member.host.clone(),
                port: member.port,
            };
            match op
                .nodes
                .iter()
                .position(|node| node.target.address == place)
            {
                Some(id) => members.push((id, member)),
                None if self.rest.spans_regions => {}
                // Patroni would rewind it too, uncounted.
                None => {
                    return Err(refuse(format!(
                        "its member {} ({place}) is not a server of `{}`: list all members, with \
                         hosts and ports as `patronictl list` shows them",
                        member.name, op.cluster
                    )));
                }
            }
        }

        Ok(Cluster { members, ..stored })
    }

    /// Whether the agent's Patroni refuses connections.
    pub async fn is_stopped(self) -> bool {
        let node = &self.task.op.nodes[self.local];
        patroni::ask(self.task, self.rest, node, Method::GET, "/patroni", "")
            .await
            .is_err_and(|failure| failure.class == FailureClass::Refused)
    }

    /// Changes the dynamic configuration, and returns it. The next attempt finds out whether a
    /// failed change was made.
    pub async fn change(self, change: &Value) -> CallResult<Value> {
        let node = &self.task.op.nodes[self.local];
        let answer = patroni::change(self.task, self.rest, node, &change.to_string()).await;
        let answer = answer
            .map_err(|outcome| not_applied(outcome.kind_and_text().1, RetryAdvice::Backoff))?;
        serde_json::from_slice(&answer.body).map_err(|why| {
            not_applied(
                format!("cannot read Patroni's configuration: {why}"),
                RetryAdvice::Backoff,
            )
        })
    }

    /// Whether a member's Patroni has noticed the pause.
    pub async fn is_paused(self, id: ServerId) -> bool {
        let answer = patroni::ask(
            self.task,
            self.rest,
            &self.task.op.nodes[id],
            Method::GET,
            "/patroni",
            "",
        )
        .await;
        let status = answer
            .ok()
            .and_then(|answer| serde_json::from_slice::<Value>(&answer.body).ok());
        status.is_some_and(|status| status["pause"] == true)
    }

    /// Starts the agent's server. Patroni answers only when it runs, so the caller observes the
    /// result instead.
    pub async fn start(self) {
        let _ = self.post(self.local, "/restart", &json!({})).await;
    }

    /// Gives a member the leader key. As for [`Self::start`], an error does not prove a failure.
    pub async fn lead(self, candidate: ServerId, cluster: &Cluster) -> Result<(), String> {
        let listed = cluster.members.iter().find(|(id, _)| *id == candidate);
        let (_, member) = listed.ok_or("Patroni does not list it")?;
        self.post(self.local, "/failover", &json!({"candidate": member.name}))
            .await
    }

    /// Has a member discard its data and copy the leader's. Patroni refuses that for a leader.
    pub async fn reinitialize(self, id: ServerId, force: bool) -> CallResult<()> {
        pointsman_log::info!(
            server = self.name(id),
            "asking Patroni to reinitialize a member"
        );
        let refused = |why| {
            not_applied(
                format!("{} was not reinitialized: {why}", self.name(id)),
                RetryAdvice::Backoff,
            )
        };
        self.post(id, "/reinitialize", &json!({"force": force}))
            .await
            .map_err(refused)
    }

    async fn post(self, id: ServerId, path: &str, body: &Value) -> Result<(), String> {
        let node = &self.task.op.nodes[id];
        match patroni::ask(
            self.task,
            self.rest,
            node,
            Method::POST,
            path,
            &body.to_string(),
        )
        .await
        {
            Ok(answer) if answer.status == StatusCode::OK => Ok(()),
            Ok(answer) => Err(format!(
                "Patroni answers: {}",
                String::from_utf8_lossy(&answer.body).trim()
            )),
            Err(failure) => Err(failure.description),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cluster(configuration: Value) -> Cluster {
        Cluster::stored(configuration).unwrap()
    }

    #[test]
    fn a_detached_cluster_has_no_host_and_gets_its_archive_back() {
        assert_eq!(
            cluster(json!({})).detaching(true)["standby_cluster"],
            json!({"restore_command": "false"})
        );

        let change = cluster(json!({"standby_cluster": {"host": "old", "restore_command": "get"}}))
            .detaching(true);
        assert_eq!(
            change["standby_cluster"],
            json!({"host": null, "restore_command": "false"})
        );
        assert_eq!(
            cluster(change).attaching(&["a", "b"], 5432, Some("east"))["standby_cluster"],
            json!({"host": "a,b", "port": 5432, "restore_command": "get", "primary_slot_name": "east"})
        );
    }

    #[test]
    fn only_the_pause_of_a_copy_is_ended() {
        let pause = |phase| {
            cluster(json!({REJOIN_KEY: phase}))
                .entering(Phase::Attached)
                .get("pause")
                .cloned()
        };
        assert_eq!(pause(Phase::Copying { copy: 1 }), Some(Value::Null));
        assert_eq!(pause(Phase::Detached { may_rewind: true }), None);
    }
}
