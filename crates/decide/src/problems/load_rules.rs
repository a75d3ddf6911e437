//! Finds problems with the load that regions report.

use super::entry::Severity;
use super::problem::{Problem, ProblemKind, Subject};
use crate::load::LoadState;
use crate::view::RegionView;

pub(super) fn stale(region: &RegionView) -> Option<Problem> {
    let (name, load) = (&region.name, region.load.as_ref().filter(|load| load.state == LoadState::Stale)?);
    let summary = format!("the load of {name} is stale, so spill is frozen for this region");
    let problem =
        Problem::new(ProblemKind::StaleLoad, Severity::Warning, Subject::Region(name.clone()), summary);
    Some(problem.because(load.describe()))
}
