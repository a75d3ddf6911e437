//! Capacity in a region's Kubernetes cluster: against a real API server with its controllers (long
//! tests), and against a mock that gives responses that are rare in a real cluster.
#![allow(clippy::unwrap_used, reason = "a test may")]

mod extensions;
mod failback;
mod plain;
mod transient;

use std::path::Path;
use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::{SecretRef, Token};
use pointsman_io::Net;
use pointsman_workflow::{Act, Call, CapacityOp, ExecutionId, Op, Outcome, Provider, Workloads};

/// With 0 %, it restores the previous capacity.
fn op(kubeconfig: &Path, percent: u32, replicas: &[(&str, u32)]) -> Op {
    let kubernetes = Workloads {
        kubeconfig: Some(SecretRef::File(kubeconfig.to_owned())),
        replicas: replicas
            .iter()
            .map(|(name, pods)| ((*name).to_owned(), *pods))
            .collect(),
        restore: percent == 0,
        ..Workloads::default()
    };
    Op::Capacity(CapacityOp::new(
        "eu".into(),
        percent,
        Provider::Kubernetes { kubernetes },
    ))
}

fn perform(op: Op, act: Act, seconds: u64) -> Outcome {
    let call = Call {
        execution: ExecutionId("failover-7".to_owned()),
        stage: "prescale".to_owned(),
        attempt: 1,
        act,
        token: Token {
            epoch: 3,
            index: 412,
        },
        op,
        timeout: Duration::from_secs(seconds),
        began: None,
        approved: false,
        asked: String::new(),
        hazards: None,
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    runtime.block_on(Agents::new(Net::new()).perform(&call))
}

/// What would stop the stage.
fn ready(op: &Op) -> String {
    findings(op, true)
}

fn findings(op: &Op, stops: bool) -> String {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    let found = runtime.block_on(Agents::new(Net::new()).ready(op));
    found
        .into_iter()
        .filter(|it| it.stops == stops)
        .map(|finding| finding.what)
        .collect::<Vec<_>>()
        .join("; ")
}

#[track_caller]
fn is_applied(outcome: &Outcome, description: &str) {
    assert!(
        matches!(outcome, Outcome::Applied { detail, .. } if detail.contains(description)),
        "{outcome:?}"
    );
}
