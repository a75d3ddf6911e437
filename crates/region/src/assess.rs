//! The health of a region, from the checks of its layers, bottom-up. The first layer that does not pass is the
//! reason: a failure in a higher layer is believable only if the lower layers pass.

use std::time::Duration;

use pointsman_base::{CheckId, Health, Mono, Named};
use pointsman_cluster::{LagHistory, Standing};
use pointsman_config::{Check, CheckKind, Lag, LagBound, Layer, Layers, Schedule, SilentMeans};
use pointsman_health::{Finding, Sample, Verdict, Window};

use super::{Fault, Tally};

/// The state of one check: the window of its newest results, and for a cluster also the grade of its standing.
#[derive(Clone, Debug)]
pub struct CheckState {
    window: Window,
    /// Damps changes between `quorum` (pass) and `degraded` (fail), as `window` does for pass and fail. Set only for
    /// clusters.
    grade: Option<Box<Window>>,
    /// What kind of loss the last failure was.
    loss: Loss,
    /// The lag history of a cluster with a `lag` bound.
    lag_history: LagHistory,
    /// How many more replies of the application are needed before a failure counts as one by reply.
    replies_needed: u8,
    /// The newest conclusive result is a failure.
    has_just_failed: bool,
}

/// What a cluster's failure in a region means for a failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// Another region can take over.
    Regional,
    /// The whole group of voters has lost its quorum, not only this region's members.
    WholeGroup,
    /// A silent writer may still serve its own region, so an operator must confirm the loss.
    Presumed,
}

/// After a failure without a reply, this many replies in a row are needed: an application that replies only now and
/// then is overloaded or restarting.
const REPLIES_NEEDED: u8 = 2;

/// The part of a check's state that can change its region's health, excluding descriptions and cluster state.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Bearing {
    verdict: Verdict,
    could_change_in: Duration,
    wavers: bool,
    seen: bool,
    fault: Fault,
}

impl CheckState {
    /// The state before the first result.
    pub fn new(check: &Check) -> Self {
        let window = Window::new(&check.schedule);
        let grade = matches!(check.kind, CheckKind::Cluster(_)).then(|| Box::new(window.clone()));
        Self {
            window,
            grade,
            loss: Loss::Regional,
            lag_history: LagHistory::default(),
            replies_needed: 0,
            has_just_failed: false,
        }
    }

    /// Presumes a verdict that an earlier process knew, until this process has measured the check.
    pub fn presume(&mut self, pass: bool) {
        self.window.presume(pass);
        if !pass {
            self.lag_history = LagHistory::behind();
        }
    }

    /// Records a probe's result; returns whether the verdict changed.
    pub fn sample(&mut self, sample: &Sample, now: Mono) -> bool {
        match sample.finding {
            Finding::Fail(_) if !sample.replied => self.replies_needed = REPLIES_NEEDED,
            Finding::Fail(_) | Finding::Pass(_) => {
                self.replies_needed = self.replies_needed.saturating_sub(1)
            }
            Finding::Unknown(_) | Finding::Hold(_) => return self.window.take(&sample.finding, now),
        }
        self.has_just_failed = matches!(sample.finding, Finding::Fail(_));
        self.window.take(&sample.finding, now)
    }

    /// How the check fails. A dead region that begins to pass must not count as one that replies with errors, or the
    /// floor would give it its clients back before its wait and its ramp.
    pub fn fault(&self) -> Fault {
        match self.verdict() {
            Verdict::Pass => Fault::None,
            Verdict::Fail if self.replies_needed > 0 => Fault::Other,
            Verdict::Fail if self.has_just_failed => Fault::Reply,
            Verdict::Fail | Verdict::Unknown => Fault::Unclear,
        }
    }

    /// Records the region's standing in a group of voters, and its lag if there is a bound; returns whether the
    /// verdict or the grade changed.
    pub fn standing(
        &mut self,
        standing: Standing,
        reason: &str,
        silent_means: SilentMeans,
        loss: Loss,
        lag: Option<(LagBound, Option<Lag>)>,
        now: Mono,
    ) -> bool {
        let description = reason.to_owned();
        let finding = match standing {
            Standing::Quorum | Standing::Degraded => Finding::Pass(description),
            Standing::Recovering => Finding::Hold(description),
            Standing::ReadOnly | Standing::NoQuorum | Standing::SplitBrain => Finding::Fail(description),
            Standing::Unreachable if silent_means == SilentMeans::NoQuorum => Finding::Fail(description),
            Standing::Electing | Standing::Unreachable | Standing::Unknown => Finding::Unknown(description),
        };
        let finding = match lag {
            Some((bound, lag)) => self.lag_history.weigh(finding, bound, lag, now),
            None => finding,
        };
        let before = self.grade.as_deref().map(Window::verdict);
        if let Some(grade) = &mut self.grade {
            match standing {
                Standing::Quorum => drop(grade.take(&Finding::Pass(reason.to_owned()), now)),
                Standing::Degraded => drop(grade.take(&Finding::Fail(reason.to_owned()), now)),
                _ => {}
            }
        }
        // While the region catches up or cannot be measured, the reason of its last failure still holds.
        if matches!(finding, Finding::Fail(_)) {
            (self.loss, self.replies_needed) = (loss, REPLIES_NEEDED);
        }
        self.window.take(&finding, now) || self.grade.as_deref().map(Window::verdict) != before
    }

    /// The verdict on the newest results.
    pub fn verdict(&self) -> Verdict {
        self.window.verdict()
    }

    /// Whether the cluster still has its quorum but cannot afford to lose one more voter.
    pub fn degraded(&self) -> bool {
        self.grade.as_ref().is_some_and(|grade| grade.verdict() == Verdict::Fail)
    }

    /// How soon to probe again, if a few more results would change the verdict; else `None`.
    pub fn again_in(&self) -> Option<Duration> {
        let grade = self.grade.as_deref().and_then(Window::again_in);
        self.window.again_in().into_iter().chain(grade).min()
    }

    /// The window behind the verdict.
    pub fn window(&self) -> &Window {
        &self.window
    }

    /// The part of the state that can change the region's health.
    pub fn bearing(&self) -> Bearing {
        Bearing {
            verdict: self.verdict(),
            could_change_in: self.window.could_change_in(),
            wavers: self.window.may_change_soon(),
            seen: self.window.seen(),
            fault: self.fault(),
        }
    }

    /// Reason for the verdict, or for the grade if the cluster is degraded.
    pub fn reason(&self) -> &str {
        match &self.grade {
            Some(grade) if self.degraded() && self.verdict() == Verdict::Pass => grade.reason(),
            _ => self.window.reason(),
        }
    }

    /// Keeps the verdict under a new schedule.
    pub fn rescheduled(self, schedule: &Schedule) -> Self {
        Self {
            window: self.window.rescheduled(schedule),
            grade: self.grade.map(|grade| Box::new(grade.rescheduled(schedule))),
            ..self
        }
    }
}

/// The reason for a region's health. It is logged, counted, journaled and shown.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Why {
    /// The first layer that does not pass; none if all do.
    pub layer: Option<Layer>,
    /// The check of that layer that caused the result.
    pub check: Option<String>,
    /// What was seen, as text for operators.
    #[serde(rename = "words")]
    pub description: String,
    /// A group of voters that spans regions is lost as a whole. No region's role may change because of it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub cluster_loss: bool,
    /// The region fails only by a [`Loss::Presumed`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub presumed: bool,
}

impl std::fmt::Display for Why {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match &self.check {
            Some(check) => write!(f, "{check}: {}", self.description),
            None => f.write_str(&self.description),
        }
    }
}

/// The health of a region, as assessed from its layers.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assessment {
    /// `Unknown` if a layer could not be measured.
    pub health: Health,
    /// Reason for this health.
    pub why: Why,
}

/// Assesses the layers of a region, or those that a service has of its own in a region.
///
/// `reach` comes before `quorum`: if the region cannot be reached, silent voters say nothing about their quorum, so
/// the region is unreachable. If it is unknown whether it can be reached, its health is unknown, because the failures
/// above may have the same cause.
pub fn assess(layers: &Layers, checks: &Named<CheckId, CheckState>) -> Assessment {
    let mut degraded = None;
    for (layer, spec) in layers {
        let tally = Tally::of(spec, |check| checks[check].verdict());
        let first = |wanted: Verdict| spec.deciding().find(|id| checks[*id].verdict() == wanted);
        let why = |id: CheckId| Why {
            layer: Some(*layer),
            check: Some(checks.name(id).to_string()),
            description: checks[id].reason().to_owned(),
            cluster_loss: false,
            presumed: false,
        };
        // In a vote, the first check that failed is named, with the count.
        let blame = |id: CheckId| match spec.needs_all() {
            true => why(id),
            false => {
                let Tally { passed, unknown, needed } = tally;
                let unknown = if unknown > 0 { format!(", {unknown} unknown") } else { String::new() };
                let why = why(id);
                let description = format!(
                    "{} ({passed} of {} pass{unknown}; {needed} needed)",
                    why.description,
                    spec.total()
                );
                Why { description, ..why }
            }
        };
        match tally.verdict() {
            Verdict::Pass => {
                // Degraded if the layer would fail without the clusters that cannot afford one more loss.
                let firm = Tally::of(spec, |id| match checks[id].degraded() {
                    true => Verdict::Fail,
                    false => checks[id].verdict(),
                });
                if firm.passed < firm.needed {
                    let first = spec.deciding().find(|id| checks[*id].degraded());
                    degraded = degraded.or_else(|| first.map(why));
                }
            }
            Verdict::Unknown => {
                let id = first(Verdict::Unknown).expect("an unknown layer has an unknown check");
                return Assessment { health: Health::Unknown, why: blame(id) };
            }
            Verdict::Fail => {
                let id = first(Verdict::Fail).expect("something has failed");
                let health = match layer {
                    Layer::Reach | Layer::Service => Health::Unreachable,
                    Layer::Quorum => Health::NoQuorum,
                    // The region still serves, but with old data.
                    Layer::Replication => Health::Degraded,
                };
                // If one check is enough to fail the layer, only the first failure counts; in a vote, any group that
                // is lost as a whole may have tipped it.
                let lost = match spec.needs_all() {
                    true => checks[id].loss == Loss::WholeGroup,
                    false => spec.deciding().any(|id| {
                        checks[id].verdict() == Verdict::Fail && checks[id].loss == Loss::WholeGroup
                    }),
                };
                let certain = Tally::of(spec, |id| match (checks[id].verdict(), checks[id].loss) {
                    (Verdict::Fail, Loss::Presumed) => Verdict::Unknown,
                    (verdict, _) => verdict,
                });
                let presumed = certain.verdict() != Verdict::Fail;
                return Assessment { health, why: Why { cluster_loss: lost, presumed, ..blame(id) } };
            }
        }
    }
    match degraded {
        Some(why) => Assessment { health: Health::Degraded, why },
        None if layers.values().all(|layer| layer.votes.is_empty()) => Assessment {
            health: Health::Unknown,
            why: Why { description: "no checks decide".to_owned(), ..Why::default() },
        },
        None => Assessment {
            health: Health::Healthy,
            why: Why { description: "every layer passes".to_owned(), ..Why::default() },
        },
    }
}

#[cfg(test)]
mod tests {
    use pointsman_config::{HostPort, LayerChecks, TcpCheck};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    /// Assesses layers of checks, given as one letter each: `p`asses, `f`ails, `?` unknown.
    fn health(layers: &[(Layer, &str, u64)]) -> (Health, String) {
        let schedule = Schedule { interval: SECOND, timeout: SECOND, rise: 1, fall: 1, ..Schedule::DEFAULT };
        let mut checks = Named::default();
        let mut bound = Layers::new();
        for (layer, letters, needed) in layers {
            let mut votes = Vec::new();
            for letter in letters.chars() {
                let address = HostPort { host: "a".to_owned(), port: 1 };
                let check = Check {
                    pool: None,
                    region: Some(pointsman_base::RegionId(0)),
                    layer: *layer,
                    monitoring_only: false,
                    kind: CheckKind::Tcp(TcpCheck { address, send: Vec::new(), expect: None, tls: None }),
                    schedule,
                };
                let mut state = CheckState::new(&check);
                let description = format!("{letter} seen");
                let finding = match letter {
                    'p' => Finding::Pass(description),
                    'f' => Finding::Fail(description),
                    _ => Finding::Unknown(description),
                };
                let id = CheckId(checks.len() as u32);
                state.sample(
                    &Sample { check: id, finding, heard: true, dated: false, replied: false, took: SECOND },
                    Mono::default(),
                );
                votes.push((checks.push(&format!("{}-{}", layer.as_str(), votes.len()), state).unwrap(), 1));
            }
            let checks = votes.iter().map(|(check, _)| *check).collect();
            bound.insert(*layer, LayerChecks { checks, votes, needed: *needed });
        }
        let Assessment { health, why } = assess(&bound, &checks);
        (health, why.to_string())
    }

    use Layer::{Quorum, Reach, Replication, Service};

    #[test]
    fn the_lowest_layer_that_fails_is_the_reason() {
        let message = |layers: &[(Layer, &str, u64)]| health(layers);
        // If the region is unreachable, silent voters are no lost quorum.
        assert_eq!(
            message(&[(Reach, "f", 1), (Quorum, "f", 1)]),
            (Health::Unreachable, "reach-0: f seen".to_owned())
        );
        assert_eq!(
            message(&[(Reach, "?", 1), (Quorum, "f", 1)]).0,
            Health::Unknown,
            "it may be unreachable: not to be told"
        );
        assert_eq!(message(&[(Reach, "p", 1), (Quorum, "f", 1)]).0, Health::NoQuorum);
        assert_eq!(message(&[(Reach, "p", 1), (Service, "p", 1), (Replication, "f", 1)]).0, Health::Degraded);
        assert_eq!(message(&[(Reach, "", 0)]), (Health::Unknown, "no checks decide".to_owned()));
    }

    #[test]
    fn the_reason_of_a_vote_includes_the_count() {
        assert_eq!(health(&[(Service, "pff", 1)]).0, Health::Healthy);
        assert_eq!(
            health(&[(Service, "pff", 2)]),
            (Health::Unreachable, "service-1: f seen (1 of 3 pass; 2 needed)".to_owned())
        );
        assert_eq!(
            health(&[(Service, "p?f", 2)]),
            (Health::Unknown, "service-1: ? seen (1 of 3 pass, 1 unknown; 2 needed)".to_owned())
        );
        assert_eq!(health(&[(Service, "p?f", 1)]).0, Health::Healthy, "whatever the unknown one is");
        assert_eq!(health(&[(Service, "?ff", 2)]).0, Health::Unreachable, "whatever the unknown one is");
    }
}
