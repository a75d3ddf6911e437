//! Runs one check once, with the probe for its kind.

use std::borrow::Cow;
use std::time::Duration;

use pointsman_base::{CheckId, legible};
use pointsman_check::{Finding, Sample};
use pointsman_config::CheckKind;
use pointsman_io::{Contact, ContactNote, Net};

use super::holding::Outcome;
use super::{dns, exec, grpc, http, icmp, kubernetes, prometheus, tcp, tls};

/// Probes the target of one check once. `None` for clusters, which are probed as a group, and for
/// checks that receive reports ([`Inbox`](crate::Inbox)).
pub async fn check(net: &Net, id: CheckId, kind: &CheckKind, timeout: Duration) -> Option<Sample> {
    let mut contact = Contact::new(timeout);
    let finding = probe(net, kind, &mut contact).await?;
    Some(sample(id, finding, &contact))
}

impl Outcome for Option<Sample> {
    fn passed(&self) -> bool {
        matches!(
            self,
            Some(Sample {
                finding: Finding::Pass(_),
                ..
            })
        )
    }
}

fn sample(check: CheckId, finding: Finding, contact: &Contact) -> Sample {
    let responded =
        matches!(finding, Finding::Pass(_) | Finding::Hold(_)) || contact.phases.is_answered();
    Sample {
        check,
        finding,
        responded,
        depends_on_date: contact.depends_on_date,
        replied: contact.replied,
        took: contact.took(),
    }
}

/// Does the same as [`check`], and also returns notes on each phase, for an operator who examines a
/// check.
pub async fn check_with_notes(
    net: &Net,
    id: CheckId,
    kind: &CheckKind,
    timeout: Duration,
) -> Option<(Sample, Vec<ContactNote>)> {
    let mut contact = Contact::noting(timeout);
    let finding = probe(net, kind, &mut contact).await?;
    Some((sample(id, finding, &contact), contact.notes()))
}

async fn probe(net: &Net, kind: &CheckKind, contact: &mut Contact) -> Option<Finding> {
    let finding = match kind {
        CheckKind::Tcp(check) => tcp::probe(net, check, contact).await,
        // Boxed, so that the futures of thousands of TCP checks do not reserve the space that these
        // need.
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
    // The description may quote the target, so make it safe to print.
    Some(match legible(finding.describe()) {
        Cow::Borrowed(_) => finding,
        Cow::Owned(description) => finding.with(description),
    })
}
