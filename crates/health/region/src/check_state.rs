//! What is known about one check.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::{CheckId, Mono, Named};
use pointsman_check::{Finding, Sample, Verdict, Window};
use pointsman_cluster::{LagHistory, LossProof, Standing};
use pointsman_config::{Check, CheckKind, Lag, LagBound, Layer, Layers, Schedule, SilentMeans};

use super::Fault;
use crate::Tally;

/// The state of one check: the window of its newest results, and for a cluster also the grade of
/// its standing.
#[derive(Clone, Debug)]
pub struct CheckState {
    window: Window,
    /// Damps changes between `quorum` (pass) and `degraded` (fail), as `window` does for pass and
    /// fail. Set only for clusters.
    grade: Option<Box<Window>>,
    /// What kind of loss the last failure was.
    loss: Loss,
    /// What has proven the loss of a cluster, and is not refuted yet.
    loss_proofs: BTreeSet<LossProof>,
    /// The lag history of a cluster with a `lag` bound.
    lag_history: LagHistory,
    /// How many more replies of the application are needed before a failure counts as one by reply.
    replies_needed: u8,
    /// The newest conclusive result is a failure.
    has_just_failed: bool,
    /// The check is new or changed, and has not passed yet.
    is_unproven: bool,
}

/// What a check's failure in a region means for a failover.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Loss {
    /// Another region can take over.
    Regional,
    /// The whole group of voters has lost its quorum, not only this region's members.
    WholeGroup,
    /// A silent writer may still serve its own region, so an operator must confirm the loss.
    Presumed,
    /// The check is new or changed and has never passed, so it may be mistyped. An operator must
    /// confirm the loss.
    Unproven,
}

/// After a failure without a reply, this many replies in a row are needed: an application that
/// replies only now and then is overloaded or restarting.
const REPLIES_NEEDED: u8 = 2;

/// The part of a check's state that can change its region's health, excluding descriptions and
/// cluster state.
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
            loss_proofs: BTreeSet::new(),
            lag_history: LagHistory::default(),
            replies_needed: 0,
            has_just_failed: false,
            is_unproven: false,
        }
    }

    /// Presumes a verdict that an earlier process knew, until this process has measured the check.
    pub fn presume(&mut self, pass: bool) {
        self.window.presume(pass);
        if !pass {
            self.lag_history = LagHistory::behind();
        }
    }

    /// Sets whether a failure counts as [`Loss::Unproven`].
    pub fn set_unproven(&mut self, is_unproven: bool) {
        self.is_unproven = is_unproven;
    }

    /// Sets what has proven the loss of a cluster, and is not refuted yet.
    pub fn set_loss_proofs(&mut self, proofs: BTreeSet<LossProof>) {
        self.loss_proofs = proofs;
    }

    /// What has proven the loss of a cluster, and is not refuted yet.
    pub fn loss_proofs(&self) -> &BTreeSet<LossProof> {
        &self.loss_proofs
    }

    /// What the check's failure means; `None` unless it fails.
    pub fn loss(&self) -> Option<Loss> {
        let is_unproven = self.is_unproven && self.loss != Loss::WholeGroup;
        (self.verdict() == Verdict::Fail).then_some(if is_unproven {
            Loss::Unproven
        } else {
            self.loss
        })
    }

    /// Records a probe's result; returns whether the verdict changed.
    pub fn sample(&mut self, sample: &Sample, now: Mono) -> bool {
        match sample.finding {
            Finding::Fail(_) if !sample.replied => self.replies_needed = REPLIES_NEEDED,
            Finding::Fail(_) | Finding::Pass(_) => {
                self.replies_needed = self.replies_needed.saturating_sub(1);
            }
            Finding::Unknown(_) | Finding::Hold(_) => {
                return self.window.take(&sample.finding, now);
            }
        }

        self.has_just_failed = matches!(sample.finding, Finding::Fail(_));
        self.window.take(&sample.finding, now)
    }

    /// How the check fails. A dead region that begins to pass must not count as one that replies
    /// with errors, or the floor would give it its clients back before its wait and its ramp.
    pub fn fault(&self) -> Fault {
        match self.verdict() {
            Verdict::Pass => Fault::None,
            Verdict::Fail if self.replies_needed > 0 => Fault::Other,
            Verdict::Fail if self.has_just_failed => Fault::Reply,
            Verdict::Fail | Verdict::Unknown => Fault::Unclear,
        }
    }

    /// Records the region's standing in a group of voters, and its lag if there is a bound; returns
    /// whether the verdict or the grade changed.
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
            Standing::ReadOnly | Standing::NoQuorum | Standing::SplitBrain => {
                Finding::Fail(description)
            }
            Standing::Unreachable if silent_means == SilentMeans::NoQuorum => {
                Finding::Fail(description)
            }
            Standing::Electing | Standing::Unreachable | Standing::Unknown => {
                Finding::Unknown(description)
            }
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

        // While the region catches up or cannot be measured, the reason of its last failure still
        // holds.
        if matches!(finding, Finding::Fail(_)) {
            self.loss = loss;
            self.replies_needed = REPLIES_NEEDED;
        }

        self.window.take(&finding, now) || self.grade.as_deref().map(Window::verdict) != before
    }

    /// The verdict on the newest results.
    pub fn verdict(&self) -> Verdict {
        self.window.verdict()
    }

    /// Whether the cluster still has its quorum but cannot afford to lose one more voter.
    pub fn degraded(&self) -> bool {
        self.grade
            .as_ref()
            .is_some_and(|grade| grade.verdict() == Verdict::Fail)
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
            grade: self
                .grade
                .map(|grade| Box::new(grade.rescheduled(schedule))),
            ..self
        }
    }
}

impl Fault {
    /// The fault of a region's layers. Unlike its health, this considers the layers above the first
    /// that fails.
    pub fn of(layers: &Layers, checks: &Named<CheckId, CheckState>) -> Self {
        let faults = layers.iter().map(|(layer, votes)| {
            let excused = |check: CheckId| match checks[check].verdict() {
                Verdict::Fail if *layer == Layer::Service => match checks[check].fault() {
                    Self::Reply => Verdict::Pass,
                    Self::Unclear => Verdict::Unknown,
                    _ => Verdict::Fail,
                },
                verdict => verdict,
            };
            match Tally::of(votes, excused).verdict() {
                Verdict::Fail if *layer == Layer::Quorum => Self::Quorum,
                Verdict::Fail => Self::Other,
                Verdict::Unknown => Self::Unclear,
                Verdict::Pass
                    if Tally::of(votes, |id| checks[id].verdict()).verdict() == Verdict::Pass =>
                {
                    Self::None
                }
                Verdict::Pass => Self::Reply,
            }
        });
        faults.max().unwrap_or_default()
    }
}
