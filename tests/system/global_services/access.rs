//! Kinds that fail alone, servers that limit requests, and credential plugins.

use std::fs;
use std::path::PathBuf;
use std::time::Duration;

use serde_json::json;

use super::mock::{Mock, RETRY_AFTER, slice};
use super::{EU, PATIENCE, US, answer, object, start, until_answer, until_status_says};
use crate::common::daemon::Daemon;
use crate::common::{now, until};

fn is_watched(daemon: &Daemon) -> bool {
    daemon.metric("pointsman_kubernetes_watch_up{region=\"eu\"}") == Some(1.0)
}

fn requests(mock: &Mock, text: &str) -> usize {
    mock.state()
        .requests
        .iter()
        .filter(|it| it.contains(text))
        .count()
}

#[test]
fn a_failing_kind_affects_only_the_objects_that_use_it() {
    let [eu, us] = [EU, US].map(Mock::start);
    eu.state().faults = vec![("grpcroutes", 500), ("ingresses?watch", 403)];
    let (daemon, _up) = start("objects-kinds", [&eu.kubeconfig(), &us.kubeconfig()], "");
    until("retries", PATIENCE, || requests(&eu, "ingresses?watch") > 2);
    assert_eq!(answer(&daemon, "n0"), EU);
    eu.put("endpointslices", slice(false));
    until_answer(&daemon, "n0", US);
    assert!(is_watched(&daemon) && daemon.events("kubernetes.watch_failed").is_empty());
    assert_eq!(
        requests(&eu, "endpointslices?limit"),
        1,
        "the other kinds are not listed again"
    );

    eu.state().faults.push(("endpointslices", 500));
    until("the failure", PATIENCE, || !is_watched(&daemon));
    until_status_says(&daemon, "EndpointSlice");
    assert_eq!(
        daemon.event("kubernetes.watch_failed")["kind"],
        "EndpointSlice"
    );
    eu.put("endpointslices", slice(true));
    eu.state().faults.pop();
    until_answer(&daemon, "n0", EU);
    until("the watch", PATIENCE, || is_watched(&daemon));
}

#[test]
fn a_route_in_an_alpha_version_is_answered_with_its_public_address() {
    let [eu, us] = [EU, US].map(Mock::start);
    eu.state().faults = vec![("/v1/tcproutes", 404)];
    let metadata = json!({"namespace": "shop", "name": "web"});
    let parent = json!({"name": "web"});
    let status = json!({"parents": [{"parentRef": parent, "conditions": [{"type": "Accepted", "status": "True"}]}]});
    eu.put(
        "tcproutes",
        json!({"metadata": metadata, "spec": {"parentRefs": [parent]}, "status": status}),
    );
    eu.put(
        "gateways",
        json!({"metadata": metadata, "status": {"addresses": [{"value": "10.0.0.5"}]}}),
    );
    let mut tcp = object("tcp");
    tcp["spec"]["targetRef"]["kind"] = json!("TCPRoute");
    eu.put("globalservices", tcp);
    let (daemon, _up) = start("objects-nat", [&eu.kubeconfig(), &us.kubeconfig()], "");
    until_answer(&daemon, "tcp", "10.0.0.5");

    eu.state().refusal = Some(503);
    until("the failure", PATIENCE, || !is_watched(&daemon));
    let mapped = "public_addresses: {eu: {10.0.0.5: [203.0.113.5]}, us: {0.0.0.0/0: \
                  [203.0.113.6]}}, claims:";
    daemon.write(
        "pointsman.yaml",
        &fs::read_to_string(daemon.config())
            .unwrap()
            .replace("claims:", mapped),
    );
    let output = daemon.cli(&["reload"]);
    assert!(output.succeeded(), "{output}");
    assert_eq!(
        [answer(&daemon, "tcp"), answer(&daemon, "n0")],
        ["203.0.113.5", EU]
    );
}

#[test]
fn no_request_is_repeated_before_retry_after() {
    let [eu, us] = [EU, US].map(Mock::start);
    eu.state().faults = vec![("ingresses", 429), ("PATCH", 429)];
    let began = now();
    let (daemon, _up) = start(
        "objects-throttled",
        [&eu.kubeconfig(), &us.kubeconfig()],
        "",
    );
    assert_eq!(answer(&daemon, "n0"), EU);
    until("a second request", PATIENCE, || {
        requests(&eu, "ingresses") > 1 || requests(&eu, "PATCH") > 1
    });
    assert!(now() - began >= Duration::from_secs(RETRY_AFTER));
}

/// A credential plugin that issues `token-1`, `token-2` and so on.
struct Plugin(PathBuf);

impl Plugin {
    fn install(mock: &Mock, life: &str) -> Self {
        let script = mock.kubeconfig().with_file_name("plugin");
        let text = r#"echo >>"$0.runs"; [ ! -e "$0.fails" ] || exit 1
            printf '{"status": {"token": "token-%s", "expirationTimestamp": "%s"}}' \
                "$(wc -l <"$0.runs")" "$(date -u -d "$1" +%FT%TZ)""#;
        fs::write(&script, text).unwrap();
        let user = json!({"exec": {"apiVersion": "v1", "command": "sh", "args": [script, life]}});
        let config = fs::read_to_string(mock.kubeconfig())
            .unwrap()
            .replace("cluster: k", "cluster: k, user: u");
        fs::write(
            mock.kubeconfig(),
            format!("{config}users: [{{name: u, user: {user}}}]\n"),
        )
        .unwrap();
        Self(script)
    }

    fn runs(&self) -> u64 {
        fs::metadata(self.0.with_extension("runs")).unwrap().len()
    }
}

#[test]
fn all_watches_share_a_token_until_it_is_refused() {
    let [eu, us] = [EU, US].map(Mock::start);
    let plugin = Plugin::install(&eu, "1 hour");
    let (daemon, _up) = start("objects-token", [&eu.kubeconfig(), &us.kubeconfig()], "");
    until("some watches", PATIENCE, || {
        requests(&eu, "ingresses?watch") > 6
    });
    assert_eq!(plugin.runs(), 1);
    eu.state().faults.push(("token-1", 401));
    eu.put("endpointslices", slice(false));
    until_answer(&daemon, "n0", US);
    assert_eq!(
        (
            plugin.runs(),
            daemon.events("kubernetes.watch_failed").len()
        ),
        (2, 0)
    );
}

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_token_outlasts_the_next_reading_of_the_kubeconfig() {
    let [eu, us] = [EU, US].map(Mock::start);
    let plugin = Plugin::install(&eu, "1 hour");
    let _running = start("objects-reread", [&eu.kubeconfig(), &us.kubeconfig()], "");
    until("over a minute of watches", PATIENCE * 3, || {
        requests(&eu, "ingresses?watch") > 130
    });
    assert_eq!(plugin.runs(), 1);
}

#[test]
fn a_token_is_renewed_early_and_used_until_it_expires() {
    let [eu, us] = [EU, US].map(Mock::start);
    let plugin = Plugin::install(&eu, "24 seconds");
    let (daemon, _up) = start("objects-expiry", [&eu.kubeconfig(), &us.kubeconfig()], "");
    let switch = plugin.0.with_extension("fails");
    fs::write(&switch, "").unwrap();
    until("failed renewals", PATIENCE, || plugin.runs() > 2);
    assert!(is_watched(&daemon));
    until("the expiry", PATIENCE, || !is_watched(&daemon));
    fs::remove_file(switch).unwrap();
    until("a new token", PATIENCE, || is_watched(&daemon));
}
