//! A timeline of what the current state remembers: each region's last flip, the orders in force,
//! and executions.

use pointsman_base::{Health, Timestamp};
use pointsman_decide::view::RegionView;
use pointsman_workflow::{Cause, State};
use serde::{Deserialize, Serialize};

use super::capture::Capture;
use super::rows::ExecutionRow;
use crate::problems::{Entry as _, Severity, Subject, health_severity};

/// An entry of the timeline.
#[derive(Clone, Debug, Serialize)]
pub struct Happening {
    at: Timestamp,
    /// What kind of entry it is.
    pub kind: HappeningKind,
    severity: Option<Severity>,
    /// What it happened to.
    pub about: Subject,
    /// What happened.
    pub summary: String,
    /// The reason; may be empty.
    pub detail: String,
    /// The regions that it concerns.
    #[serde(skip)]
    pub regions: Vec<String>,
}

/// The kinds of entries in the timeline.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HappeningKind {
    /// A region's health changed.
    Flip,
    /// A region was drained, forced or held, or a service was dialled.
    Order,
    /// An execution started or ended.
    Execution,
}

/// The timeline, newest first.
pub(super) fn timeline(capture: &Capture) -> Vec<Happening> {
    let mut timeline: Vec<_> = capture.status.regions.iter().filter_map(flip).collect();
    timeline.extend(capture.overrides.iter().map(|(region, order)| Happening {
        at: order.since,
        kind: HappeningKind::Order,
        severity: Some(Severity::Warning),
        about: Subject::Region(region.clone()),
        summary: format!(
            "{} of {region} was ordered by {}",
            order.kind.as_str(),
            order.owner
        ),
        detail: order.reason.clone(),
        regions: vec![region.clone()],
    }));
    timeline.extend(capture.status.part_drains.iter().map(|drain| {
        Happening {
            at: drain.since,
            kind: HappeningKind::Order,
            severity: Some(Severity::Warning),
            about: drain
                .regions
                .first()
                .cloned()
                .map_or(Subject::Daemon, Subject::Region),
            summary: format!("drain of {} was ordered by {}", drain.target, drain.owner),
            detail: drain.reason.clone(),
            regions: drain.regions.clone(),
        }
    }));
    for (id, service) in capture.services.iter() {
        let name = capture.config.services.name(id);
        timeline.extend(service.left.iter().map(|(region, at)| Happening {
            at: *at,
            kind: HappeningKind::Order,
            severity: Some(Severity::Notice),
            about: Subject::Service(name.to_string()),
            summary: format!("{name} was dialled away from {region}"),
            detail: String::new(),
            regions: vec![region.clone()],
        }));
    }

    timeline.extend(capture.executions.iter().flat_map(start_and_end));

    // Of entries with the same time, the one that was added last comes first: an end before its
    // start.
    timeline.sort_by_key(|entry| entry.at);
    timeline.reverse();
    timeline
}

fn flip(region: &RegionView) -> Option<Happening> {
    let name = &region.name;
    let summary = match region.health {
        // The first measurement of a healthy region is no change.
        Health::Healthy if region.generation == 0 => return None,
        Health::NoQuorum => format!("{name} lost its quorum"),
        Health::Unknown => format!("the health of {name} became unknown"),
        health => format!("{name} became {health}"),
    };

    Some(Happening {
        at: region.since?,
        kind: HappeningKind::Flip,
        severity: health_severity(region.health),
        about: Subject::Region(name.clone()),
        summary,
        detail: region.why.clone(),
        regions: vec![name.clone()],
    })
}

fn start_and_end(row: &ExecutionRow) -> impl Iterator<Item = Happening> {
    let entry = |at, severity, summary, detail| Happening {
        at,
        kind: HappeningKind::Execution,
        severity,
        about: Subject::Execution(row.id.clone()),
        summary,
        detail,
        regions: vec![row.from.clone(), row.to.clone()],
    };

    let cause = match &row.cause {
        Cause::Flip { region, health, .. } => match health {
            Health::NoQuorum => format!("{region} lost its quorum"),
            health => format!("{region} became {health}"),
        },
        Cause::Person(by) => by.to_string(),
    };
    let started = format!("{} started from {} to {}", row.id, row.from, row.to);
    let end = row.ended.map(|ended| {
        let is_cancelled = row.state == State::Cancelled;
        let severity = row.severity().or(is_cancelled.then_some(Severity::Notice));
        let was = if is_cancelled { "was " } else { "" };
        entry(
            ended,
            severity,
            format!("{} {was}{}", row.id, row.state.describe()),
            String::new(),
        )
    });
    std::iter::once(entry(row.started, Some(Severity::Notice), started, cause)).chain(end)
}
