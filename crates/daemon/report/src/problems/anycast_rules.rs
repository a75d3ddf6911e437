//! Finds sites that are withdrawn from anycast. Blindness and the loss of the store have rules of
//! their own.

use pointsman_decide::anycast::AdviceCause;
use pointsman_decide::view::Status;
use pointsman_decide::{OrderKind, suggested};

use super::entry::Severity;
use super::problem::{Problem, ProblemKind, Subject};

pub(super) fn anycast(status: &Status) -> Vec<Problem> {
    let own = status.anycast.iter().filter_map(|own| {
        let severity = match own.cause {
            AdviceCause::SocketFails | AdviceCause::DrainSuspended => Severity::Critical,
            AdviceCause::Stopping => Severity::Warning,
            _ => return None,
        };
        let problem = Problem::new(
            ProblemKind::Anycast,
            severity,
            Subject::Daemon,
            own.reason.as_str(),
        );
        Some(problem.affecting_clients(own.cause == AdviceCause::SocketFails))
    });
    let drains = status.site_drains.iter().map(|drain| {
        let site = drain.site.clone();
        let summary = format!("site {} is drained", drain.site);
        let commands = vec![suggested(
            &OrderKind::ReleaseSite { site: site.clone() },
            status.at,
        )];
        let problem = Problem::new(
            ProblemKind::Anycast,
            Severity::Warning,
            Subject::Site(site),
            summary,
        );
        Problem {
            commands,
            ..problem.because(drain.to_string())
        }
    });
    own.chain(drains).collect()
}
