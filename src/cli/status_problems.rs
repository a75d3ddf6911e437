//! The summary of problems at the top of `status`.

use pointsman_base::listed;
use pointsman_decide::view::Status;
use pointsman_report::problems::{Problem, ProblemKind, Regions, Routing, Tally, merged, problems};
use pointsman_workflow::{ExecutionView, ObligationView};

use super::status_tables::severity_paint;
use super::text::{self, paint};

/// One line for each problem, or for each kind of which there can be many. Empty if there is no
/// problem.
pub(super) fn summary(
    status: &Status,
    executions: &[ExecutionView],
    obligations: &[ObligationView],
) -> String {
    let regions = Regions::new(&status.regions);
    let services: Vec<_> = status
        .services
        .iter()
        .map(|service| Routing::of(service, &regions))
        .collect();
    let problems = merged(problems(status, &services, executions, obligations));
    let kinds = problems.chunk_by(|one, other| one.kind == other.kind);
    let tally = Some(Tally::of(&problems)).filter(|tally| *tally != Tally::default());
    kinds
        .map(|of_a_kind| lines(of_a_kind[0].kind, of_a_kind))
        .chain(tally.map(|tally| format!("in total: {tally}\n")))
        .collect()
}

fn lines(kind: ProblemKind, problems: &[Problem]) -> String {
    let severity = problems.iter().map(|problem| problem.severity).min();
    let line = |text: &str, severity| {
        format!(
            "{}\n",
            paint(text, severity_paint(severity), text::colour(false))
        )
    };
    let mut names: Vec<_> = problems
        .iter()
        .flat_map(|problem| problem.members.iter().chain([problem]))
        .filter_map(|problem| problem.about.name())
        .collect();
    names.dedup();
    match (label(kind), severity) {
        (Some(label), Some(severity)) => line(&format!("{label}: {}", listed(&names)), severity),
        // The question can be long, and `workflow show` has what is needed to answer it.
        (None, Some(severity)) if kind == ProblemKind::Decision => {
            let waits =
                |id: &&str| format!("{id} waits for an operator: pointsman workflow show {id}");
            names.iter().map(|id| line(&waits(id), severity)).collect()
        }
        _ => {
            let with_commands = |problem: &Problem| {
                let shows_commands = problem.needs_operator || kind == ProblemKind::PartDrain;
                let commands: &[_] = if shows_commands {
                    &problem.commands
                } else {
                    &[]
                };
                let commands: String = commands
                    .iter()
                    .map(|command| format!("  {command}\n"))
                    .collect();
                let rest = match problem.members.len().saturating_sub(problem.commands.len()) {
                    more if more > 0 && !commands.is_empty() => {
                        format!("  … and likewise for {more} more\n")
                    }
                    _ => String::new(),
                };
                line(&problem.to_string(), problem.severity) + &commands + &rest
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
