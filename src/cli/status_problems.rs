//! The summary of problems at the top of `status`.

use pointsman_base::listed;
use pointsman_decide::view::Status;
use pointsman_report::problems::{Problem, ProblemKind, Regions, Routing, problems};
use pointsman_workflow::{ExecutionView, ObligationView};

use super::status_tables::severity_paint;
use super::text::{self, paint};

/// Most drains of addresses and services that are shown one by one. Their table has all.
const DRAINS_MAX: usize = 5;

/// One line for each problem, or for each kind of which there can be many. Empty if there is no problem.
pub(super) fn summary(
    status: &Status,
    executions: &[ExecutionView],
    obligations: &[ObligationView],
) -> String {
    let regions = Regions::new(&status.regions);
    let services: Vec<_> = status.services.iter().map(|service| Routing::of(service, &regions)).collect();
    let problems = problems(status, &services, executions, obligations);
    let kinds = problems.chunk_by(|one, other| one.kind == other.kind);
    kinds.map(|of_a_kind| lines(of_a_kind[0].kind, of_a_kind)).collect()
}

fn lines(kind: ProblemKind, problems: &[Problem]) -> String {
    let severity = problems.iter().map(|problem| problem.severity).min();
    let line =
        |text: &str, severity| format!("{}\n", paint(text, severity_paint(severity), text::colour(false)));
    let mut names: Vec<_> = problems.iter().filter_map(|problem| problem.about.name()).collect();
    names.dedup();
    match (label(kind), severity) {
        (Some(label), Some(severity)) => line(&format!("{label}: {}", listed(&names)), severity),
        // The question can be long, and `workflow show` has what is needed to answer it.
        (None, Some(severity)) if kind == ProblemKind::Decision => {
            let waits = |id: &&str| format!("{id} waits for an operator: pointsman workflow show {id}");
            names.iter().map(|id| line(&waits(id), severity)).collect()
        }
        (None, Some(severity)) if kind == ProblemKind::PartDrain && problems.len() > DRAINS_MAX => {
            line(&format!("{} drains of addresses or single services are in force", problems.len()), severity)
                + "  pointsman address release ADDRESS --reason REASON\n"
                + "  pointsman region release REGION --service SERVICE --reason REASON\n"
        }
        _ => {
            let with_commands = |problem: &Problem| {
                let commands = problem
                    .commands
                    .iter()
                    .filter(|_| problem.needs_operator || kind == ProblemKind::PartDrain);
                let commands: String = commands.map(|command| format!("  {command}\n")).collect();
                line(&problem.to_string(), problem.severity) + &commands
            };
            problems.iter().map(with_commands).collect()
        }
    }
}

/// The label of a kind whose problems are only named, because their table has the reasons.
fn label(kind: ProblemKind) -> Option<&'static str> {
    match kind {
        ProblemKind::Site => Some("sites with a problem"),
        ProblemKind::Cluster => Some("clusters with a problem"),
        ProblemKind::Alias => Some("alias targets with a problem"),
        ProblemKind::Trigger => Some("workflows that wait to start"),
        ProblemKind::TransfersWithheld => Some("zones whose transfers are withheld"),
        ProblemKind::Dnssec => Some("zones with a DNSSEC problem"),
        _ => None,
    }
}
