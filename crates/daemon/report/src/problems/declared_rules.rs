//! The problems of `global_services`.

use pointsman_base::{Timestamp, listed, rounded_span};
use pointsman_kube_services::{ClusterView, DeclaredView};

use super::entry::Severity::{Notice, Warning};
use super::problem::{Problem, ProblemKind, Subject};

pub(super) fn problems(view: &DeclaredView, now: Timestamp) -> Vec<Problem> {
    let problem = |severity, summary| {
        Problem::new(ProblemKind::Kubernetes, severity, Subject::Daemon, summary)
    };
    let mut found: Vec<_> = view
        .clusters
        .iter()
        .flat_map(|cluster| of_cluster(cluster, now))
        .collect();
    if let Some(why) = &view.trouble {
        found.push(
            problem(Warning, "GlobalService objects cannot be applied or saved").because(why),
        );
    }

    if !view.rejected.is_empty() {
        let detail = format!(
            "{}; `kubectl get globalservices -A` says why",
            listed(&view.rejected)
        );
        found.push(problem(Notice, "GlobalService objects are rejected").because(detail));
    }

    if !view.disagreeing.is_empty() {
        let detail = format!(
            "{}; the previous spec is served until they agree",
            listed(&view.disagreeing)
        );
        found
            .push(problem(Notice, "GlobalService objects differ between clusters").because(detail));
    }

    found
}

fn of_cluster(cluster: &ClusterView, now: Timestamp) -> impl Iterator<Item = Problem> {
    let region = &cluster.region;
    let problem =
        |summary: String| Problem::new(ProblemKind::Kubernetes, Warning, Subject::Daemon, summary);
    let failing = cluster.failing.as_ref().map(|(since, why)| {
        let span = rounded_span(now.duration_since(*since).unsigned_abs());
        problem(format!(
            "the watch of the Kubernetes cluster in {region} has failed for {span}"
        ))
        .because(format!(
            "{why}; its last known objects, addresses and readiness are served"
        ))
    });
    let unlisted = (cluster.objects.is_none() && failing.is_none()).then(|| {
        problem(format!(
            "the Kubernetes cluster in {region} is not listed yet"
        ))
        .because("only the objects that this site knew before are served for it")
    });
    let held = cluster.held.as_ref().map(|held| {
        let examples = held.examples.join(", ");
        problem(format!(
            "GlobalService objects have disappeared in {region}, and are still served"
        ))
        .because(format!(
            "{} missing, such as {examples}. Restore them, or accept the deletion:",
            held.objects
        ))
        .waiting_for([format!("pointsman reload --accept {}", held.hash)])
    });
    let unwritten = cluster.status_error.as_ref().map(|why| {
        problem(format!(
            "the status of GlobalService objects in {region} cannot be written"
        ))
        .because(why)
    });
    let unreadable = cluster.unreadable.iter().map(move |(kind, why)| {
        problem(format!("{kind} objects in {region} cannot be read")).because(format!(
            "{why}; names that use them keep their last known addresses and readiness"
        ))
    });
    [failing, unlisted, held, unwritten]
        .into_iter()
        .flatten()
        .chain(unreadable)
}
