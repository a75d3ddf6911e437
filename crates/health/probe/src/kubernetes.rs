//! Counts the ready nodes of a Kubernetes cluster in each zone, by their topology labels.
//!
//! The API is not the target: pods keep serving without it. So if it cannot answer, the check is
//! unknown, never failed.

use std::collections::BTreeMap;

use pointsman_check::Finding;
use pointsman_config::KubernetesCheck;
use pointsman_io::kubernetes::{self, ApiError};
use pointsman_io::{Contact, Net};
use reqwest::StatusCode;
use serde_json::Value;

use super::prometheus::form_encoded;

const ZONE_LABEL: &str = "topology.kubernetes.io/zone";
/// Nodes in one page of a list. Each takes some 10 kB.
const PAGE: usize = 500;

/// The zone of a node, and whether it is ready.
type Node = (String, bool);

pub(super) async fn probe(net: &Net, check: &KubernetesCheck, contact: &mut Contact) -> Finding {
    match list(net, check, contact).await {
        Ok(nodes) => judge(check, &nodes),
        Err(trouble) => Finding::Unknown(trouble.to_string()),
    }
}

async fn list(
    net: &Net,
    check: &KubernetesCheck,
    contact: &mut Contact,
) -> Result<Vec<Node>, ApiError> {
    let path = format!(
        "/api/v1/nodes?labelSelector={}",
        form_encoded(&check.selector)
    );

    // From the API server's cache, so that frequent checks put no load on its etcd. The cache gives
    // no pages.
    match kubernetes::read(
        net,
        &check.cluster,
        &format!("{path}&resourceVersion=0"),
        contact,
    )
    .await
    {
        Err(trouble) if trouble.is(StatusCode::PAYLOAD_TOO_LARGE) => {}
        whole => return Ok(nodes(&whole?)),
    }

    // The probe's deadline ends this loop if the server never does.
    let mut all = Vec::new();
    let mut next = String::new();
    loop {
        let path = format!("{path}&limit={PAGE}&continue={}", form_encoded(&next));
        let page = kubernetes::read(net, &check.cluster, &path, contact).await?;
        all.extend(nodes(&page));
        match page["metadata"]["continue"].as_str() {
            None | Some("") => return Ok(all),
            Some(token) => token.clone_into(&mut next),
        }
    }
}

fn nodes(list: &Value) -> Vec<Node> {
    let zone = |node: &Value| {
        node["metadata"]["labels"][ZONE_LABEL]
            .as_str()
            .unwrap_or("no zone")
            .to_owned()
    };
    list["items"]
        .as_array()
        .into_iter()
        .flatten()
        .map(|node| (zone(node), is_ready(node)))
        .collect()
}

fn judge(check: &KubernetesCheck, nodes: &[Node]) -> Finding {
    if nodes.is_empty() {
        // A mistyped label looks the same as nodes that are gone.
        return Finding::Unknown(match check.selector.as_str() {
            "" => "the cluster has no nodes".to_owned(),
            selector => format!("no node has the labels `{selector}`"),
        });
    }

    // For each zone: the nodes that are ready, and all.
    let mut zones: BTreeMap<&str, (usize, usize)> = BTreeMap::new();
    for (zone, is_ready) in nodes {
        let zone = zones.entry(zone).or_default();
        *zone = (zone.0 + usize::from(*is_ready), zone.1 + 1);
    }

    let ready: usize = zones.values().map(|(ready, _)| ready).sum();
    let each: Vec<String> = zones
        .iter()
        .map(|(zone, (ready, all))| format!("{zone}: {ready} of {all}"))
        .collect();
    let description = format!(
        "{ready} of {} nodes are ready ({})",
        nodes.len(),
        each.join(", ")
    );
    if ready * 100 < nodes.len() * usize::from(check.ready_percent) {
        Finding::Fail(format!(
            "{description}; {} % are needed",
            check.ready_percent
        ))
    } else if zones.values().filter(|(ready, _)| *ready > 0).count() < usize::from(check.zones) {
        Finding::Fail(format!("{description}; {} zones are needed", check.zones))
    } else {
        Finding::Pass(description)
    }
}

/// A cordoned node counts: its pods keep serving, and upgrades cordon whole pools.
fn is_ready(node: &Value) -> bool {
    let mut conditions = node["status"]["conditions"]
        .as_array()
        .into_iter()
        .flatten();
    conditions.any(|condition| condition["type"] == "Ready" && condition["status"] == "True")
}

#[cfg(test)]
mod tests {
    use pointsman_config::Kubernetes;
    use serde_json::json;

    use super::*;

    /// One letter for each node: its zone, in upper case if it is ready.
    fn found(nodes: &str, ready_percent: u8, zones: u8) -> Finding {
        let node = |letter: char| {
            let ready = if letter.is_uppercase() {
                "True"
            } else {
                "Unknown"
            };
            json!({"metadata": {"labels": {ZONE_LABEL: letter.to_ascii_lowercase()}}, "status": {"conditions": [
                {"type": "DiskPressure", "status": "True"}, {"type": "Ready", "status": ready}]}})
        };

        let cluster = Kubernetes {
            kubeconfig: None,
            context: None,
            namespace: None,
            replicas: [].into(),
        };
        let check = KubernetesCheck {
            cluster,
            selector: String::new(),
            ready_percent,
            zones,
        };
        judge(
            &check,
            &super::nodes(&json!({"items": nodes.chars().map(node).collect::<Vec<_>>()})),
        )
    }

    #[test]
    fn enough_nodes_in_enough_zones() {
        assert_eq!(
            found("AAbb", 50, 1),
            Finding::Pass("2 of 4 nodes are ready (a: 2 of 2, b: 0 of 2)".to_owned())
        );
        let description = [
            found("AAbb", 51, 1),
            found("AAbb", 50, 2),
            found("AaBb", 50, 2),
            found("", 50, 1),
        ];
        assert_eq!(
            description.map(|found| found.as_str()),
            ["fail", "fail", "pass", "unknown"]
        );
    }
}
