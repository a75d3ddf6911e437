//! Shows an evacuation while it is open, and for an hour after it has failed.

use pointsman_decide::EvacuationState;
use pointsman_decide::view::Status;

use super::entry::Severity::{Notice, Warning};
use super::problem::{Problem, ProblemKind, Subject};

pub(super) fn evacuations(status: &Status) -> impl Iterator<Item = Problem> {
    status.evacuations.iter().filter_map(|it| {
        let severity = match it.state {
            EvacuationState::Running => Notice,
            EvacuationState::Waiting => Warning,
            EvacuationState::Failed if status.at.duration_since(it.ended?).as_hours() < 1 => {
                Warning
            }
            _ => return None,
        };

        let problem = Problem::new(
            ProblemKind::Evacuation,
            severity,
            Subject::Region(it.region.clone()),
            &it.progress,
        );
        Some(Problem {
            commands: vec![format!("pointsman evacuation show {}", it.region)],
            ..problem.because(&it.why)
        })
    })
}
