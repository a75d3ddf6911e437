//! The last hours of a region or a service, as periods of health and answers.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use pointsman_base::{Health, Index as _, Timestamp};
use pointsman_store_protocol::frame::{Body, Decision, Frame, FrameHead, FrameKind, Region, Site};
use serde::Serialize;

use crate::problems::{Severity, health_severity};

const SPAN: Duration = Duration::from_secs(6 * 3600);
/// Limits what one request reads. Each whole frame can have megabytes, and so can the changes after
/// it.
const WHOLE_FRAMES_MAX: usize = 16;
/// The newest periods that a lane keeps.
const PERIODS_MAX: usize = 200;
const ANSWERS: &str = "Answers";

/// What a strip shows.
#[derive(Clone, Debug)]
pub enum StripOf {
    /// The health of this region, and how many services answered with it.
    Region(String),
    /// The answers of this service, and the health of its regions.
    Service(String),
}

/// Lanes over one span of time. Where a lane has no period, nothing is recorded.
#[derive(Debug, Serialize)]
pub struct Strip {
    /// Like all times here, in milliseconds since the epoch.
    from: i64,
    until: i64,
    lanes: Vec<Lane>,
}

#[derive(Debug, Serialize)]
struct Lane {
    name: String,
    periods: VecDeque<Period>,
}

#[derive(Debug, Serialize)]
struct Period {
    from: i64,
    until: i64,
    #[serde(flatten)]
    state: State,
}

#[derive(PartialEq, Debug, Serialize)]
struct State {
    caption: String,
    severity: Option<Severity>,
}

impl Strip {
    /// The positions of the frames to read.
    pub fn frames(heads: &[FrameHead], now: Timestamp) -> Option<RangeInclusive<u64>> {
        let whole = || {
            heads
                .iter()
                .rev()
                .filter(|head| head.kind.is_whole())
                .take(WHOLE_FRAMES_MAX)
        };

        let first = whole()
            .find(|head| head.at <= now - SPAN)
            .or_else(|| whole().last())?;
        Some(first.position..=heads.last()?.position)
    }

    /// Reads those frames. `is_current`: the last one still applies.
    ///
    /// # Errors
    /// Why a frame cannot be read.
    pub fn read(
        frames: &[Frame],
        of: &StripOf,
        is_current: bool,
        now: Timestamp,
    ) -> Result<Self, String> {
        let from = frames.first().map_or(now, |first| first.at).max(now - SPAN);
        let mut strip = Self {
            from: from.as_millisecond(),
            until: now.as_millisecond(),
            lanes: Vec::new(),
        };
        let mut replay = Replay::default();
        for (position, frame) in frames.iter().enumerate() {
            if frame.kind.is_whole() {
                replay = Replay::default();
            }

            if !frame.body.is_empty() {
                let body = serde_json::from_str(&frame.body)
                    .map_err(|why| format!("the answers of {} cannot be read: {why}", frame.at))?;
                replay.apply(body, of);
            }

            let until = match frames.get(position + 1) {
                Some(next) if next.kind != FrameKind::Start => next.at,
                None if is_current => now,
                _ => continue,
            };
            if until >= from {
                for (lane, state) in replay.states(of) {
                    strip.extend(
                        lane,
                        Period {
                            from: frame.at.max(from).as_millisecond(),
                            until: until.as_millisecond(),
                            state,
                        },
                    );
                }
            }
        }

        Ok(strip)
    }

    fn extend(&mut self, name: &str, period: Period) {
        let Some(lane) = self.lanes.iter_mut().find(|lane| lane.name == name) else {
            return self.lanes.push(Lane {
                name: name.to_owned(),
                periods: [period].into(),
            });
        };

        match lane.periods.back_mut() {
            Some(last) if last.state == period.state && last.until == period.from => {
                last.until = period.until;
            }
            _ => lane.periods.push_back(period),
        }

        if lane.periods.len() > PERIODS_MAX
            && let Some(dropped) = lane.periods.pop_front()
        {
            self.from = self.from.max(dropped.until);
        }
    }
}

/// What the frames so far say about one region or service.
#[derive(Default)]
struct Replay {
    site: Site,
    /// For a region: the numbers of the services that answer with it.
    answering: BTreeSet<u32>,
    /// For a service: its number, and the positions of its regions.
    service: Option<(u32, Vec<usize>)>,
    decision: Option<Decision>,
}

impl Replay {
    fn apply(&mut self, body: Body, of: &StripOf) {
        if let Some(site) = body.site {
            self.site = site;
        }
        match of {
            StripOf::Region(name) => {
                let position = self
                    .site
                    .regions
                    .iter()
                    .position(|region| region.name == *name);
                for number in &body.removed {
                    self.answering.remove(number);
                }

                for (decision, numbers) in &body.decisions {
                    let answers =
                        position.is_some_and(|position| answered(decision).contains(&position));
                    for number in numbers.iter() {
                        if answers {
                            self.answering.insert(number);
                        } else {
                            self.answering.remove(&number);
                        }
                    }
                }
            }
            StripOf::Service(name) => {
                self.service
                    .take_if(|(number, _)| body.removed.contains(number));
                if let Some((number, definition)) =
                    body.defined.iter().find(|(_, it)| it.service == *name)
                {
                    self.service = Some((
                        *number,
                        definition
                            .records
                            .iter()
                            .map(|(position, _)| *position)
                            .collect(),
                    ));
                }

                if let Some((number, _)) = self.service
                    && let Some((decision, _)) = body
                        .decisions
                        .into_iter()
                        .rfind(|(_, it)| it.contains(number))
                {
                    self.decision = Some(decision);
                }
            }
        }
    }

    fn states(&self, of: &StripOf) -> Vec<(&str, State)> {
        match of {
            StripOf::Region(name) => self.of_region(name),
            StripOf::Service(_) => self.of_service(),
        }
        .unwrap_or_default()
    }

    fn of_region(&self, name: &str) -> Option<Vec<(&str, State)>> {
        let health = health(
            self.site
                .regions
                .iter()
                .find(|region| region.name == name)?,
            None,
        );
        let answers = match self.answering.len() {
            0 => State {
                caption: "no clients".to_owned(),
                severity: Some(Severity::Notice),
            },
            1 => State {
                caption: "1 service".to_owned(),
                severity: health.severity,
            },
            count => State {
                caption: format!("{count} services"),
                severity: health.severity,
            },
        };

        Some(vec![(ANSWERS, answers), ("Health", health)])
    }

    fn of_service(&self) -> Option<Vec<(&str, State)>> {
        let ((_, positions), decision) = self.service.as_ref().zip(self.decision.as_ref())?;
        let lanes: BTreeMap<usize, (&str, State)> = positions
            .iter()
            .filter_map(|position| {
                let region = self.site.regions.get(*position)?;
                let own = decision
                    .own
                    .iter()
                    .find(|(other, _)| other == position)
                    .map(|(_, it)| it.health);
                Some((*position, (region.name.as_str(), health(region, own))))
            })
            .collect();
        let used: Vec<_> = answered(decision)
            .iter()
            .filter_map(|position| lanes.get(position))
            .collect();
        let answers = if used.is_empty() {
            State {
                caption: "no answer".to_owned(),
                severity: Some(Severity::Critical),
            }
        } else {
            State {
                caption: Vec::from_iter(used.iter().map(|(name, _)| *name)).join(" + "),
                severity: used.iter().filter_map(|(_, state)| state.severity).min(),
            }
        };

        Some(
            std::iter::once((ANSWERS, answers))
                .chain(lanes.into_values())
                .collect(),
        )
    }
}

/// The positions of the regions that some client got.
fn answered(decision: &Decision) -> BTreeSet<usize> {
    decision
        .outcomes
        .iter()
        .flat_map(|(pick, _)| pick.read(0).regions())
        .map(|id| id.position())
        .collect()
}

/// `own`: what a service's own checks found, if they did not pass.
fn health(region: &Region, own: Option<Health>) -> State {
    let measured = match &region.condition {
        Some(condition) if !region.unmeasured => condition.health,
        _ => Health::Unknown,
    };
    let health = if measured.is_bad() {
        measured
    } else {
        own.unwrap_or(measured)
    };
    let order = region
        .order
        .as_ref()
        .map(|it| it.kind.as_str())
        .or(region.quarantined.then_some("quarantine"));
    let caption = health.as_str().replace('_', " ")
        + &order.map(|order| format!(", {order}")).unwrap_or_default();
    State {
        caption,
        severity: health_severity(health).or(order.map(|_| Severity::Warning)),
    }
}
