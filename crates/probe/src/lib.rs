//! Probes targets and returns samples, or for a group the answer of each voter. There is one file per kind of
//! check, and one per clustered system under `cluster`.
//!
//! A probe takes no longer than its timeout, keeps a bounded part of what the target sends, and explains its
//! finding for people. [`Probes`] schedules and runs all of them.

pub mod cluster;
mod dns;
mod exec;
mod grpc;
mod http;
mod icmp;
mod inbox;
mod kubernetes;
mod prometheus;
mod schedule;
mod tcp;
mod timetable;
mod tls;

pub use inbox::{Inbox, Notification, Refusal, Said, Says};
pub use schedule::{Probes, Report};

use std::borrow::Cow;
use std::time::Duration;

use pointsman_base::{CheckId, legible};
use pointsman_config::CheckKind;
use pointsman_health::{Finding, Sample};
use pointsman_io::{Class, Contact, Failure, Net, Note};

/// Probes the target of one check once. `None` for clusters, which are probed as a group, and for targets
/// that report by themselves ([`Inbox`]).
pub async fn check(net: &Net, id: CheckId, kind: &CheckKind, timeout: Duration) -> Option<Sample> {
    let mut contact = Contact::new(timeout);
    let finding = probe(net, kind, &mut contact).await?;
    Some(sample(id, finding, &contact))
}

fn sample(check: CheckId, finding: Finding, contact: &Contact) -> Sample {
    let heard = matches!(finding, Finding::Pass(_) | Finding::Hold(_)) || contact.phases.is_answered();
    Sample { check, finding, heard, dated: contact.dated, took: contact.took() }
}

/// Does the same as [`check`], and also returns notes on each phase, for an operator who examines a check.
pub async fn look(
    net: &Net,
    id: CheckId,
    kind: &CheckKind,
    timeout: Duration,
) -> Option<(Sample, Vec<Note>)> {
    let mut contact = Contact::noting(timeout);
    let finding = probe(net, kind, &mut contact).await?;
    Some((sample(id, finding, &contact), contact.notes()))
}

async fn probe(net: &Net, kind: &CheckKind, contact: &mut Contact) -> Option<Finding> {
    let finding = match kind {
        CheckKind::Tcp(check) => tcp::probe(net, check, contact).await,
        // Boxed, so that the futures of thousands of TCP checks do not reserve the space that these need.
        CheckKind::Tls(check) => Box::pin(tls::probe(net, check, contact)).await,
        CheckKind::Http(check) => Box::pin(http::probe(net, check, contact)).await,
        CheckKind::Grpc(check) => Box::pin(grpc::probe(net, check, contact)).await,
        CheckKind::Dns(check) => Box::pin(dns::probe(net, check, contact)).await,
        CheckKind::Icmp(check) => Box::pin(icmp::probe(net, check, contact)).await,
        CheckKind::Prometheus(check) => Box::pin(prometheus::probe(net, check, contact)).await,
        CheckKind::Kubernetes(check) => Box::pin(kubernetes::probe(net, check, contact)).await,
        CheckKind::Exec(check) => Box::pin(exec::probe(net, check, contact)).await,
        CheckKind::Push(_) | CheckKind::Alertmanager(_) | CheckKind::Cluster(_) => return None,
    };
    // The words may quote the target: make them safe to print.
    Some(match legible(finding.words()) {
        Cow::Borrowed(_) => finding,
        Cow::Owned(words) => finding.with(words),
    })
}

/// What a failure to get an answer means for a check. An answer that makes no sense counts as a failure,
/// because clients of the service see the same. (Voters of a cluster are judged more cautiously.)
fn finding(failure: Failure) -> Finding {
    match failure.class {
        Class::Refused | Class::Silent | Class::Rubbish => Finding::Fail(failure.words),
        Class::Denied | Class::Unmeasured => Finding::Unknown(failure.words),
    }
}
