//! Finds problems with the load of regions, and with steering.

use pointsman_decide::load::LoadState;
use pointsman_decide::view::RegionView;

use super::entry::Severity;
use super::problem::{Problem, ProblemKind, Subject};

pub(super) fn stale(region: &RegionView) -> Option<Problem> {
    let name = &region.name;
    let load = region
        .load
        .as_ref()
        .filter(|load| load.state == LoadState::Stale)?;
    let summary = format!("the load of {name} is stale, so spill is frozen for this region");
    let problem = Problem::new(
        ProblemKind::StaleLoad,
        Severity::Warning,
        Subject::Region(name.clone()),
        summary,
    );
    Some(problem.because(load.describe()))
}

pub(super) fn steered(region: &RegionView) -> Option<Problem> {
    let name = &region.name;
    let steering = region.steering.as_ref()?;
    let parts = steering.describe();

    // A ramp is part of a normal return.
    let severity = if steering.readmissions > 0 || steering.keep < 1.0 {
        Severity::Warning
    } else {
        Severity::Notice
    };
    let summary = format!("{name}: {}", parts.join("; "));
    let problem = Problem::new(
        ProblemKind::Steered,
        severity,
        Subject::Region(name.clone()),
        summary,
    );
    let load = if steering.keep < 1.0 {
        region
            .load
            .as_ref()
            .map(|load| format!("its load is {}", load.describe()))
    } else {
        None
    };

    (!parts.is_empty()).then(|| problem.because(load.unwrap_or_default()))
}

pub(super) fn shortfall(region: &RegionView) -> Option<Problem> {
    let name = &region.name;
    let forecast = region.forecast.as_ref().filter(|it| it.overloads())?;
    let summary = format!("the loss of {name} could overload another region");
    let problem = Problem::new(
        ProblemKind::Shortfall,
        Severity::Warning,
        Subject::Region(name.clone()),
        summary,
    );
    Some(problem.because(format!(
        "it would leave {}: {}",
        forecast.describe_destinations(),
        forecast.verdict()
    )))
}
