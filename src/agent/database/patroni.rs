//! Servers that Patroni runs, with a cluster of its own in each region (`standby_cluster`).
//!
//! Which server of a region counts is Patroni's decision: the one that holds its leader key. All others follow it, so
//! that this agent looks at the leaders alone. To promote a region is to tell its Patroni that it follows no other
//! cluster any more; the leader key, kept by the region's own store, sees to it that only one server takes over.
//!
//! A region whose Patroni has no leader can get a writer at any time. It counts as one that cannot be reached: an
//! operator is asked, or the configuration accepts that, and its fence is owed.

use std::sync::Arc;
use std::time::Duration;

use hyper::header::{AUTHORIZATION, CONTENT_TYPE, HeaderMap, HeaderValue};
use hyper::{Method, StatusCode};
use reqwest::Url;
use serde::Deserialize;
use tokio::task::JoinSet;

use super::node::{Missing, Node};
use super::{Task, not_applied};
use crate::agent::{Step, unknown};
use crate::config::{HostPort, PatroniRest};
use crate::io::http::{Answer, Request, exchange};
use crate::io::{Contact, Failure, TrustFiles, read_secret};
use crate::wire::write_base64;
use crate::workflow::{DatabaseNode, Outcome, Retry};

/// Time limit of one request. Patroni asks its store before it answers some of them.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(5);
/// The longest configuration that is read.
const CONFIGURATION_BYTES_MAX: usize = 256 * 1024;
/// How soon to look again at a region that is about to be promoted.
const PROMOTES_WITHIN: Duration = Duration::from_secs(3);

/// The servers to look at, and the regions in which none leads.
pub(super) struct Leaders {
    /// The leader of each region; where none is known, all of its servers.
    pub nodes: Vec<DatabaseNode>,
    /// One entry for each region whose Patroni answers and has no leader.
    pub missing: Vec<Missing>,
}

/// Finds the leader of each region.
pub(super) async fn leaders(task: &Arc<Task>, rest: &PatroniRest, specs: Vec<DatabaseNode>) -> Leaders {
    let mut asking = JoinSet::new();
    for (n, spec) in specs.iter().cloned().enumerate() {
        let (task, rest) = (Arc::clone(task), rest.clone());
        asking.spawn(async move { (n, leads(&task, &rest, &spec).await) });
    }
    let mut says: Vec<Option<bool>> = vec![None; specs.len()];
    while let Some(done) = asking.join_next().await {
        if let Ok((n, Ok(leads))) = done {
            says[n] = Some(leads);
        }
    }
    among(specs, &says)
}

/// Picks the servers to look at; `says`: whether each one leads, if its Patroni answers.
fn among(specs: Vec<DatabaseNode>, says: &[Option<bool>]) -> Leaders {
    let told = |region: &str, wanted: bool| {
        specs.iter().zip(says).any(|(spec, says)| spec.region == region && *says == Some(wanted))
    };
    let mut missing: Vec<Missing> = Vec::new();
    for spec in &specs {
        let leaderless = !told(&spec.region, true) && told(&spec.region, false);
        if leaderless && missing.iter().all(|missing| missing.spec.region != spec.region) {
            let words = format!("Patroni has no leader in {}, and may choose one at any time", spec.region);
            missing.push(Missing { spec: spec.clone(), failure: Failure::refused(words) });
        }
    }
    let wanted =
        specs.iter().zip(says).filter(|(spec, says)| **says == Some(true) || !told(&spec.region, true));
    let nodes = wanted.map(|(spec, _)| spec.clone()).collect();
    Leaders { nodes, missing }
}

/// Whether a region has a leader now.
pub(super) async fn has_leader(task: &Arc<Task>, rest: &PatroniRest, region: &str) -> bool {
    let of_region = task.op.nodes.iter().filter(|node| node.region == region).cloned().collect();
    let Leaders { nodes, missing } = leaders(task, rest, of_region).await;
    missing.is_empty() && nodes.len() == 1 && leads(task, rest, &nodes[0]).await == Ok(true)
}

pub(super) async fn leads(task: &Task, rest: &PatroniRest, node: &DatabaseNode) -> Result<bool, Failure> {
    let answer = ask(task, rest, node, Method::GET, "/leader", "").await?;
    Ok(answer.status == StatusCode::OK)
}

/// Patroni's dynamic configuration, as far as it says what becomes of a region.
#[derive(Deserialize, Debug)]
pub(super) struct Configuration {
    #[serde(default)]
    standby_cluster: Option<serde_json::Map<String, serde_json::Value>>,
    #[serde(default)]
    pause: bool,
}

impl Configuration {
    /// Whether Patroni is paused, and promotes nobody.
    pub(super) fn paused(&self) -> bool {
        self.pause
    }

    /// Whether the region follows another cluster. Patroni itself looks for these keys.
    pub(super) fn follows(&self) -> bool {
        let keys = ["host", "port", "restore_command"];
        self.standby_cluster.as_ref().is_some_and(|cluster| keys.iter().any(|key| cluster.contains_key(*key)))
    }
}

/// Reads the configuration by a change that changes nothing: so the right to change it is tested as well.
pub(super) async fn configuration(
    task: &Task,
    rest: &PatroniRest,
    node: &DatabaseNode,
) -> Step<Configuration> {
    let region = &node.region;
    let answer = change(task, rest, node, r#"{"pointsman": null}"#).await;
    let answer = answer.map_err(|outcome| match outcome {
        // Nothing could have been changed.
        Outcome::Unknown { reason, .. } => not_applied(reason, Retry::Backoff),
        other => other,
    })?;
    serde_json::from_slice(&answer.body).map_err(|error| {
        not_applied(format!("{region}: cannot read Patroni's configuration: {error}"), Retry::Backoff)
    })
}

/// Whether Patroni could promote this standby, which leads its region.
pub(super) async fn may_promote(task: &Task, rest: &PatroniRest, target: &Node) -> Step<()> {
    let (configuration, region) = (configuration(task, rest, &target.spec).await?, target.region());
    if configuration.paused() {
        return Err(not_applied(paused(region), Retry::Backoff));
    }
    if !configuration.follows() {
        let why =
            format!("{region} was told to become the writer already, and Patroni has yet to promote it");
        return Err(not_applied(why, Retry::After(PROMOTES_WITHIN)));
    }
    Ok(())
}

/// Why a region under a paused Patroni cannot become the writer.
pub(super) fn paused(region: &str) -> String {
    format!("Patroni is paused in {region}, and promotes nobody there: patronictl resume")
}

/// Tells a region's Patroni that it follows no other cluster any more.
pub(super) async fn promote(task: &Task, rest: &PatroniRest, target: &Node) -> Step<()> {
    change(task, rest, &target.spec, r#"{"standby_cluster": null}"#).await.map(|_| ())
}

/// Changes the dynamic configuration of a region.
async fn change(task: &Task, rest: &PatroniRest, node: &DatabaseNode, what: &str) -> Step<Answer> {
    let region = &node.region;
    let answer = ask(task, rest, node, Method::PATCH, "/config", what).await;
    let answer = answer.map_err(|failure| unknown(format!("{region}: {}", failure.words)))?;
    let refused = |why: &str, retry: Retry| {
        let status = answer.status.as_u16();
        Err(not_applied(format!("{region}: Patroni at {} answers {status}: {why}", place(rest, node)), retry))
    };
    match answer.status {
        StatusCode::OK => Ok(answer),
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => refused(
            "give `patroni` in the configuration the `user` and `password` of its `restapi.authentication`, or the client certificate that it asks for",
            Retry::Never,
        ),
        StatusCode::CONFLICT => {
            refused("somebody else changed its configuration at the same time", Retry::Backoff)
        }
        StatusCode::SERVICE_UNAVAILABLE => refused("it cannot reach its own store", Retry::Backoff),
        _ => Err(unknown(format!("{region}: Patroni answers {}", answer.status.as_u16()))),
    }
}

fn place(rest: &PatroniRest, node: &DatabaseNode) -> HostPort {
    HostPort { host: node.target.address.host.clone(), port: rest.port }
}

pub(super) async fn ask(
    task: &Task,
    rest: &PatroniRest,
    node: &DatabaseNode,
    method: Method,
    path: &str,
    body: &str,
) -> Result<Answer, Failure> {
    let (scheme, place) = (if rest.tls { "https" } else { "http" }, place(rest, node));
    let url = Url::parse(&format!("{scheme}://{place}{path}"))
        .map_err(|why| Failure::unmeasured(format!("{place} is no place for a URL: {why}")))?;
    let mut contact = Contact::new(task.deadline.left().min(ANSWER_TIME_MAX));
    let mut headers = HeaderMap::new();
    if !body.is_empty() {
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/json"));
    }
    if let Some((user, password)) = &rest.login {
        let secret = read_secret(password, contact.deadline()).await?;
        let mut text = "Basic ".to_owned();
        write_base64(format!("{user}:{}", secret.reveal()).as_bytes(), &mut text)
            .expect("a string takes any text");
        let mut value = HeaderValue::from_str(&text).map_err(|_| {
            Failure::unmeasured(format!("the secret in {password} cannot be sent in a header"))
        })?;
        value.set_sensitive(true);
        headers.insert(AUTHORIZATION, value);
    }
    let trust = TrustFiles { ca: rest.ca.clone(), identity: rest.identity.clone() };
    let request = Request {
        headers,
        body: body.to_owned().into(),
        body_bytes_max: CONFIGURATION_BYTES_MAX,
        ..Request::new(method, &url, &trust)
    };
    exchange(&mut contact, &task.net, request).await
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::{DatabaseTarget, PostgresTls};

    fn nodes(regions: &[&str]) -> Vec<DatabaseNode> {
        let node = |(n, region): (usize, &&str)| DatabaseNode {
            region: (*region).to_owned(),
            target: DatabaseTarget {
                address: HostPort { host: format!("db{n}"), port: 5432 },
                user: String::new(),
                database: String::new(),
                tls: PostgresTls::Disable,
            },
        };
        regions.iter().enumerate().map(node).collect()
    }

    /// Hosts that are looked at, and regions without a leader.
    fn picked(says: &[Option<bool>]) -> (Vec<String>, Vec<String>) {
        let Leaders { nodes, missing } = among(nodes(&["east", "east", "west", "west"]), says);
        let hosts = nodes.into_iter().map(|node| node.target.address.host).collect();
        (hosts, missing.into_iter().map(|missing| missing.spec.region).collect())
    }

    #[test]
    fn a_region_is_its_leader() {
        let (yes, no) = (Some(true), Some(false));
        let strings = |texts: &[&str]| texts.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>();
        assert_eq!(picked(&[yes, no, no, yes]), (strings(&["db0", "db3"]), vec![]));
        // A leader that answers counts, whoever else is silent.
        assert_eq!(picked(&[None, yes, no, yes]), (strings(&["db1", "db3"]), vec![]));
        // Without a leader every server is looked at: one may still be a primary.
        assert_eq!(picked(&[no, None, yes, no]), (strings(&["db0", "db1", "db2"]), strings(&["east"])));
        // Where no Patroni answers, the servers themselves tell whether they do.
        assert_eq!(picked(&[None, None, yes, no]), (strings(&["db0", "db1", "db2"]), vec![]));
    }

    #[test]
    fn follows_another_cluster_as_patroni_sees_it() {
        let follows = |text: &str| serde_json::from_str::<Configuration>(text).unwrap().follows();
        assert!(follows(r#"{"ttl": 30, "standby_cluster": {"host": "db1", "port": 5432}}"#));
        assert!(follows(r#"{"standby_cluster": {"restore_command": "cp"}}"#));
        assert!(!follows(r#"{"standby_cluster": null}"#));
        assert!(!follows(r#"{"standby_cluster": {}}"#));
        assert!(!follows(r#"{"ttl": 30}"#));
    }
}
