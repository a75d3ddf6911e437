//! Patroni's REST API.
//!
//! With a cluster in each region (`standby_cluster`), the server that holds the region's leader key
//! represents the region. Pointsman promotes that server by removing `standby_cluster` from
//! Patroni's configuration. A region without a leader can get a writer at any time, so it counts as
//! unreachable.

use std::time::Duration;

use futures_util::future::join_all;
use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use pointsman_base::base64;
use pointsman_config::{HostPort, PatroniRest};
use pointsman_io::http::{Answer, Request, exchange};
use pointsman_io::{Contact, Failure, TrustFiles, read_secret};
use pointsman_promotion::{Concern, Defect, Members, ReportedState, Server, Snapshot};
use pointsman_workflow::{DatabaseNode, Outcome, RetryAdvice};
use reqwest::Url;
use serde::Deserialize;

use super::task::Task;
use crate::{CallResult, not_applied, unknown};
use pointsman_attempt::{Depth, RegionLeaders};

/// Time limit of one request. Patroni asks its store before it answers some of them.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// The longest configuration that is read.
const CONFIGURATION_BYTES_MAX: usize = 256 * 1024;
/// The key in Patroni's dynamic configuration that holds the phase of an unfinished rejoin.
pub(super) const REJOIN_KEY: &str = "pointsman_rejoin";

/// Finds the leader of each region, if each has a Patroni cluster of its own.
pub(super) async fn leadership(task: Task<'_>) -> RegionLeaders {
    let nodes = &task.op.nodes;
    let mut says = vec![None; nodes.len()];
    if let Some(rest) = task.op.patroni().filter(|rest| !rest.spans_regions) {
        let answers = join_all(nodes.iter().map(|node| leads(task, rest, node))).await;
        says = answers.into_iter().map(Result::ok).collect();
    }

    among(nodes, &says)
}

/// `says`: whether each server leads, if its Patroni answers.
fn among(nodes: &[DatabaseNode], says: &[Option<bool>]) -> RegionLeaders {
    let first = |region: &str, wanted: bool| {
        nodes
            .iter()
            .zip(says)
            .position(|(node, says)| node.region == region && *says == Some(wanted))
    };
    let passive = nodes
        .iter()
        .zip(says)
        .map(|(node, says)| *says != Some(true) && first(&node.region, true).is_some());
    let leaderless = nodes.iter().enumerate().filter(|(id, node)| {
        first(&node.region, true).is_none() && first(&node.region, false) == Some(*id)
    });
    let failure = |region| {
        Failure::refused(format!(
            "Patroni has no leader in {region} among the configured servers, and may choose one at \
             any time"
        ))
    };
    RegionLeaders {
        passive: passive.collect(),
        leaderless: leaderless
            .map(|(id, node)| (id, failure(&node.region)))
            .collect(),
    }
}

/// Adds to a snapshot what Patroni has decided, and what would keep it from promoting a server.
pub(super) async fn complete(task: Task<'_>, snapshot: &mut Snapshot, depth: Depth) {
    let Some(rest) = task.op.patroni() else {
        return;
    };

    let answering = snapshot
        .servers
        .iter_mut()
        .zip(&task.op.nodes)
        .filter_map(|(server, node)| match server {
            Server::Answers(state) => Some(inspect(task, rest, node, state, depth)),
            Server::Absent(_) | Server::Passive => None,
        });
    join_all(answering).await;
    if rest.spans_regions {
        // The region's own servers first: the others may be cut off from Patroni's store.
        let mut nodes: Vec<&DatabaseNode> = snapshot
            .reachable()
            .map(|(id, _)| &task.op.nodes[id])
            .collect();
        nodes.sort_by_key(|node| node.region != task.op.region);
        snapshot.members = Some(members(task, rest, &nodes).await);
    }
}

async fn inspect(
    task: Task<'_>,
    rest: &PatroniRest,
    node: &DatabaseNode,
    state: &mut ReportedState,
    depth: Depth,
) {
    let region = &node.region;
    if rest.spans_regions {
        state.chosen = state.is_primary() && leads(task, rest, node).await == Ok(true);
    }

    if if rest.spans_regions {
        depth < Depth::Notes
    } else {
        state.is_primary()
    } {
        return;
    }

    let concern = if rest.spans_regions {
        Concern::Access
    } else {
        Concern::Promotion
    };
    let defect = match configuration(task, rest, node).await {
        Err(outcome) => {
            let retry = if let Outcome::NotApplied { retry, .. } = outcome {
                retry
            } else {
                RetryAdvice::Backoff
            };

            // Unless Patroni says otherwise, it may have been asked to promote this server.
            state.chosen |= !rest.spans_regions && retry != RetryAdvice::Never;
            Defect {
                retry,
                ..Defect::new(concern, outcome.kind_and_text().1.to_owned())
            }
        }
        Ok(_) if rest.spans_regions => return,
        Ok(configuration) if !configuration.follows() => {
            state.chosen = true;
            let what = format!(
                "Patroni in {region} follows no other cluster (`standby_cluster` is not set), and \
                 has yet to promote its leader"
            );
            Defect::new(concern, what)
        }
        Ok(Configuration {
            pointsman_rejoin: Some(_),
            ..
        }) => Defect::new(
            concern,
            format!(
                "{region} is rejoining, and may have old or incomplete data: let a stage with \
                 `role: standby` finish, or accept that with `patronictl edit-config --set \
                 {REJOIN_KEY}=null`"
            ),
        ),
        Ok(configuration) if configuration.pause => Defect::new(
            concern,
            format!("Patroni is paused in {region}, and promotes nobody there: patronictl resume"),
        ),
        Ok(_) => return,
    };

    state.defects.push(defect);
}

/// The members, as reported by the first of these servers whose Patroni responds.
async fn members(
    task: Task<'_>,
    rest: &PatroniRest,
    nodes: &[&DatabaseNode],
) -> Result<Members, String> {
    let mut why = "no server answers".to_owned();
    for node in nodes {
        why = match ask(task, rest, node, Method::GET, "/cluster", "").await {
            Ok(answer) => match serde_json::from_slice(&answer.body) {
                Ok(members) => return Ok(members),
                Err(_) => format!(
                    "{} answers {}",
                    task.op.name_of(node),
                    answer.status.as_u16()
                ),
            },
            Err(failure) => failure.description,
        };
    }

    Err(why)
}

/// Asks the leader to hand over. The request names it, so that Patroni refuses once the role has
/// moved. `requested` is set if Patroni may do so.
pub(super) async fn switch_over(
    task: Task<'_>,
    at: &DatabaseNode,
    (leader, candidate): &(String, String),
    requested: &mut bool,
) -> CallResult<()> {
    let Some(rest) = task.op.patroni() else {
        return Ok(());
    };

    configuration(task, rest, at).await?;
    let body = serde_json::json!({"leader": leader, "candidate": candidate}).to_string();
    *requested = true;
    match ask(task, rest, at, Method::POST, "/switchover", &body).await {
        Ok(answer)
            if matches!(
                answer.status,
                StatusCode::BAD_REQUEST | StatusCode::PRECONDITION_FAILED
            ) =>
        {
            *requested = false;
            let why = String::from_utf8_lossy(&answer.body);
            Err(not_applied(
                format!("Patroni refuses the switchover: {}", why.trim()),
                RetryAdvice::Backoff,
            ))
        }
        // The request may have reached Patroni's store even so, which is why `requested` stays set.
        Ok(answer) => match switchover_failure(answer.status, &answer.body) {
            Some(why) => Err(unknown(format!(
                "Patroni reports: {why}; see the log of {leader}"
            ))),
            None => Ok(()),
        },
        Err(_) => Ok(()),
    }
}

/// Patroni's reason if it has given up on a switchover. It uses status 503 for that, and also for a
/// switchover that is still in progress; only the text differs.
fn switchover_failure(status: StatusCode, body: &[u8]) -> Option<String> {
    let text = String::from_utf8_lossy(body);
    (status == StatusCode::SERVICE_UNAVAILABLE && text.contains("failed"))
        .then(|| text.trim().to_owned())
}

async fn leads(task: Task<'_>, rest: &PatroniRest, node: &DatabaseNode) -> Result<bool, Failure> {
    let answer = ask(task, rest, node, Method::GET, "/leader", "").await?;
    Ok(answer.status == StatusCode::OK)
}

/// The parts of Patroni's dynamic configuration that decide the role of a region.
#[derive(Deserialize, Debug)]
struct Configuration {
    #[serde(default)]
    standby_cluster: Option<serde_json::Map<String, serde_json::Value>>,
    #[serde(default)]
    pause: bool,
    /// See [`REJOIN_KEY`].
    #[serde(default)]
    pointsman_rejoin: Option<serde::de::IgnoredAny>,
}

impl Configuration {
    /// Whether the region follows another cluster. Patroni itself looks for a value under one of
    /// these keys.
    fn follows(&self) -> bool {
        let keys = ["host", "port", "restore_command"];
        let values = keys
            .iter()
            .filter_map(|key| self.standby_cluster.as_ref()?.get(*key));
        values
            .into_iter()
            .any(pointsman_promotion::is_true_in_python)
    }
}

/// Reads the configuration with an empty change, which also tests the permission to change it.
async fn configuration(
    task: Task<'_>,
    rest: &PatroniRest,
    node: &DatabaseNode,
) -> CallResult<Configuration> {
    let region = &node.region;
    let answer = change(task, rest, node, r#"{"pointsman": null}"#).await;
    let answer = answer.map_err(|outcome| match outcome {
        // Nothing could have been changed.
        Outcome::Unknown { reason, .. } => not_applied(reason, RetryAdvice::Backoff),
        other => other,
    })?;
    serde_json::from_slice(&answer.body).map_err(|error| {
        not_applied(
            format!("{region}: cannot read Patroni's configuration: {error}"),
            RetryAdvice::Backoff,
        )
    })
}

/// Makes a region's Patroni stop following another cluster.
pub(super) async fn promote(
    task: Task<'_>,
    rest: &PatroniRest,
    node: &DatabaseNode,
) -> CallResult<()> {
    change(task, rest, node, r#"{"standby_cluster": null}"#)
        .await
        .map(|_| ())
}

/// Changes the dynamic configuration of a region.
pub(super) async fn change(
    task: Task<'_>,
    rest: &PatroniRest,
    node: &DatabaseNode,
    what: &str,
) -> CallResult<Answer> {
    let region = &node.region;
    let answer = ask(task, rest, node, Method::PATCH, "/config", what).await;
    let answer = answer.map_err(|failure| unknown(format!("{region}: {}", failure.description)))?;
    let refused = |why: &str, retry: RetryAdvice| {
        let status = answer.status.as_u16();
        Err(not_applied(
            format!(
                "{region}: Patroni at {} answers {status}: {why}",
                place(rest, node)
            ),
            retry,
        ))
    };

    match answer.status {
        StatusCode::OK => Ok(answer),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => refused(
            "give `patroni` in the configuration the `user` and `password` of its \
             `restapi.authentication`, or the client certificate that it asks for",
            RetryAdvice::Never,
        ),
        StatusCode::CONFLICT => refused(
            "somebody else changed its configuration at the same time",
            RetryAdvice::Backoff,
        ),
        StatusCode::SERVICE_UNAVAILABLE => {
            refused("it cannot reach its own store", RetryAdvice::Backoff)
        }
        _ => Err(unknown(format!(
            "{region}: Patroni answers {}",
            answer.status.as_u16()
        ))),
    }
}

fn place(rest: &PatroniRest, node: &DatabaseNode) -> HostPort {
    HostPort {
        host: node.target.address.host.clone(),
        port: rest.port,
    }
}

pub(super) async fn ask(
    task: Task<'_>,
    rest: &PatroniRest,
    node: &DatabaseNode,
    method: Method,
    path: &str,
    body: &str,
) -> Result<Answer, Failure> {
    let scheme = if rest.tls { "https" } else { "http" };
    let place = place(rest, node);
    let url = Url::parse(&format!("{scheme}://{place}{path}")).map_err(|why| {
        Failure::unmeasured(format!(
            "{place} is not a valid host and port for a URL: {why}"
        ))
    })?;
    let mut contact = Contact::new(task.deadline.left().min(ANSWER_TIME_MAX));
    let mut headers = HeaderMap::new();
    if !body.is_empty() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }

    if let Some((user, password)) = &rest.login {
        let secret = read_secret(password, contact.deadline()).await?;
        let text = format!("Basic {}", base64(format!("{user}:{}", secret.reveal())));
        let mut value = HeaderValue::from_bytes(text.as_bytes()).map_err(|_| {
            Failure::unmeasured(format!(
                "the secret in {password} cannot be sent in a header"
            ))
        })?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }

    let trust = TrustFiles {
        ca: rest.ca.clone(),
        identity: rest.identity.clone(),
    };
    let request = Request {
        headers,
        body: body.to_owned().into(),
        body_bytes_max: CONFIGURATION_BYTES_MAX,
        ..Request::new(method, &url, &trust)
    };
    exchange(&mut contact, task.agents.net(), request).await
}

#[cfg(test)]
mod tests {
    use pointsman_config::{DatabaseTarget, PostgresTls};

    use super::*;

    fn nodes(regions: &[&str]) -> Vec<DatabaseNode> {
        let node = |(n, region): (usize, &&str)| DatabaseNode {
            region: (*region).to_owned(),
            target: DatabaseTarget {
                address: HostPort {
                    host: format!("db{n}"),
                    port: 5432,
                },
                user: String::new(),
                database: String::new(),
                tls: PostgresTls::Disable,
            },
        };
        regions.iter().enumerate().map(node).collect()
    }

    /// The hosts that are inspected, and the regions without a leader.
    fn picked(says: &[Option<bool>]) -> (Vec<String>, Vec<String>) {
        let nodes = nodes(&["east", "east", "west", "west"]);
        let RegionLeaders {
            passive,
            leaderless,
        } = among(&nodes, says);
        let active = nodes.iter().zip(passive).filter(|(_, passive)| !passive);
        let hosts = active
            .map(|(node, _)| node.target.address.host.clone())
            .collect();
        (
            hosts,
            leaderless
                .into_iter()
                .map(|(id, _)| nodes[id].region.clone())
                .collect(),
        )
    }

    #[test]
    fn a_region_is_its_leader() {
        let yes = Some(true);
        let no = Some(false);
        let strings = |texts: &[&str]| {
            texts
                .iter()
                .map(|text| (*text).to_owned())
                .collect::<Vec<_>>()
        };
        assert_eq!(
            picked(&[yes, no, no, yes]),
            (strings(&["db0", "db3"]), vec![])
        );

        // A leader that answers counts, even if other servers do not respond.
        assert_eq!(
            picked(&[None, yes, no, yes]),
            (strings(&["db1", "db3"]), vec![])
        );

        // Without a leader every server is inspected, because one may still be a primary.
        assert_eq!(
            picked(&[no, None, yes, no]),
            (strings(&["db0", "db1", "db2"]), strings(&["east"]))
        );

        // Where no Patroni answers, the database servers are asked directly.
        assert_eq!(
            picked(&[None, None, yes, no]),
            (strings(&["db0", "db1", "db2"]), vec![])
        );
    }

    #[test]
    fn a_failed_switchover_is_not_waited_for() {
        let failure =
            |body: &str| switchover_failure(StatusCode::SERVICE_UNAVAILABLE, body.as_bytes());
        for body in [
            "Switchover failed",
            "failed to write switchover key into DCS",
        ] {
            assert_eq!(failure(body).as_deref(), Some(body));
        }

        assert_eq!(failure("Switchover status unknown"), None);
        assert_eq!(
            switchover_failure(StatusCode::OK, b"Successfully failed over to \"b\""),
            None
        );
    }

    #[test]
    fn follows_another_cluster_as_patroni_sees_it() {
        let follows = |text: &str| {
            serde_json::from_str::<Configuration>(text)
                .unwrap()
                .follows()
        };
        assert!(follows(
            r#"{"ttl": 30, "standby_cluster": {"host": "db1", "port": 5432}}"#
        ));
        assert!(follows(r#"{"standby_cluster": {"restore_command": "cp"}}"#));
        assert!(!follows(r#"{"standby_cluster": null}"#));
        assert!(!follows(r#"{"standby_cluster": {}}"#));
        assert!(!follows(
            r#"{"standby_cluster": {"host": "", "port": null}}"#
        ));
        assert!(!follows(r#"{"ttl": 30}"#));
    }
}
