//! The manual's workflow, there and back, with a restart of the daemon in between.

use pointsman_workflow::State;
use serde_json::json;

use crate::common::daemon::{Daemon, ZONE, complete};
use crate::common::kubernetes::Kubernetes;
use crate::common::{PATIENCE, until};

const MANUAL: &str = include_str!("../../../docs/reference/workflows.md");

#[test]
#[ignore = "long: part of `make test-long`"]
fn a_failback_takes_back_the_capacity_of_the_failover() {
    let cluster = Kubernetes::start();
    cluster.ask(
        "POST",
        "/api/v1/namespaces",
        &json!({"metadata": {"name": "shop"}}),
    );
    let kubeconfig = cluster.admin().display().to_string();
    let port = cluster.port;
    let regions = [("eu", 2), ("us", 0)].map(|(name, pods)| {
        cluster.workload("Deployment", name, pods);
        format!(
            "  {name}:
    kubernetes: {{kubeconfig: {{file: {kubeconfig}}}, replicas: {{deployment/{name}: 2}}}}
    layers: {{reach: [{{tcp: {{address: '127.0.0.1:{port}'}}}}]}}\n"
        )
    });
    let rest = "mode: act
zones: [{name: gtm.example.com, file: zone}]
services:
  shop: {names: [store.gtm.example.com], policy: {failover: [eu, us]}, switched_by: workflow,
         answers: {eu: 192.0.2.1, us: 192.0.2.2}}
workflows: [{file: move.yaml}]
";
    let stages = MANUAL
        .split("\n\n")
        .find(|it| it.starts_with("    version: 1"))
        .unwrap();
    let mut daemon = Daemon::prepare("capacity-failback");
    daemon.write(
        "pointsman.yaml",
        &complete(&format!("{rest}regions:\n{}", regions.concat())),
    );
    daemon.write("zone", ZONE);
    daemon.write("move.yaml", &format!("{}\n", stages.replace("5m", "1s")));
    for (from, to, pods) in [("eu", "us", [2, 2]), ("us", "eu", [2, 0])] {
        daemon.start();
        until("health", PATIENCE, || daemon.health(to) == "healthy");
        daemon.order(&["workflow", "run", "move", "--from", from, "--to", to]);
        until("the move", PATIENCE * 2, || {
            cluster.run_pods();
            daemon
                .executions()
                .iter()
                .all(|it| it.state == State::Succeeded)
        });
        assert_eq!(
            ["deployments/eu", "deployments/us"].map(|it| cluster.pods(it)),
            pods
        );
        daemon.kill();
    }
}
