//! Holds back failures that this site's own network may have caused, until it is known whether they
//! count.

use std::borrow::Cow;
use std::collections::BTreeSet;

use pointsman_base::{CheckId, Mono};
use pointsman_check::{Finding, Sample};
use pointsman_cluster::{CanaryFacts, Facts, NodeView, Round};
use pointsman_config::Group;

use super::target::{ProbeEcho, ProbeSource};
use super::{PendingFailure, SelfCheckState};

/// Pending failures of one check; the oldest are dropped, as if they had not been measured.
const PENDING_MAX: usize = 64;

/// Why a silence counts as not measured.
const NO_OTHERS: &str = "no other target has responded since";
/// Why an answered failure counts as not measured.
const NO_ANCHORS: &str = "the anchors of `self_check` have not passed since";

/// The self-check's decision on one probe result.
#[derive(Debug)]
pub struct Intake<'s> {
    /// Earlier pending results of the check, with their times, which this result turns into "not
    /// measured".
    pub earlier: Vec<(Sample, Mono)>,
    /// The result, if it counts; `None` if it is pending.
    pub counted: Option<Cow<'s, Sample>>,
    /// The result may change a decision, so it must not wait for the next tick.
    pub news: bool,
    /// Set if the result is pending and could change the check's verdict.
    pub doubt: Option<Doubt>,
}

/// How to confirm a pending failure quickly.
#[derive(Debug)]
pub struct Doubt {
    /// How many failures of the check are pending, this one included.
    pub pending: u32,
    /// The targets to probe early for confirmation.
    pub ask: Vec<ProbeSource>,
}

/// Which results of a round this site's own network may have caused.
#[derive(Debug, Default)]
pub struct RoundDoubt {
    /// The silence of its voters is not confirmed yet and counts as not measured.
    pub silence: bool,
    /// Why the round cannot prove a loss of quorum; `None` if it can.
    pub why: Option<&'static str>,
    /// The targets to probe early for confirmation.
    pub ask: Vec<ProbeSource>,
}

impl SelfCheckState {
    /// Records the result of a check's probe, and returns whether it counts. `passes`: an anchor
    /// with this result passes. `settled`: another pending failure would not change the check's
    /// verdict.
    pub fn sample<'s>(
        &mut self,
        mut sample: Cow<'s, Sample>,
        passes: bool,
        settled: bool,
        now: Mono,
    ) -> Intake<'s> {
        let source = ProbeSource::Check(sample.check);
        let started = Mono(now.0.saturating_sub(sample.took));
        let fails = matches!(sample.finding, Finding::Fail(_));

        // A Prometheus server that reports a failure may have lost contact with the region together
        // with us.
        let is_indirect = self.is_indirect(source);
        if fails && sample.heard && is_indirect {
            sample.to_mut().heard = false;
        }

        // A middlebox may answer in an anchor's place, so only a pass counts as the anchor's
        // answer.
        let answered = if self.is_anchor(source) || is_indirect {
            passes
        } else {
            sample.heard
        };
        let echo = if !answered {
            ProbeEcho::Silence
        } else if fails {
            ProbeEcho::Failure
        } else {
            ProbeEcho::Answer
        };

        let was_dark = self.is_dark(source);

        // A reporter that has never had a result, such as an Alertmanager in its first hours, is
        // not silent.
        let is_new = is_indirect && sample.heard && !answered && !self.was_heard(source);
        if !is_new {
            self.record(source, echo, started, now);
        }

        let is_doubtful = fails && (!sample.heard || !self.confirms(source, started));
        let is_news = is_doubtful && !settled;
        let settles = || {
            self.pending
                .awaited
                .iter()
                .any(|who| self.can_confirm(source, *who))
        };
        let news = is_news || self.is_dark(source) != was_dark || (answered && settles());
        if !is_doubtful {
            let earlier = self
                .pending
                .by_check
                .remove(&sample.check)
                .unwrap_or_default();
            let earlier = earlier
                .into_iter()
                .map(|failure| (unconfirmed(failure.sample), failure.ended));
            return Intake {
                earlier: earlier.collect(),
                counted: Some(sample),
                news,
                doubt: None,
            };
        }

        if self.is_alone(source) {
            return Intake {
                earlier: Vec::new(),
                counted: Some(sample),
                news,
                doubt: None,
            };
        }

        let waiting = self.pending.by_check.entry(sample.check).or_default();
        if waiting.len() >= PENDING_MAX {
            waiting.pop_front();
        }

        waiting.push_back(PendingFailure {
            sample: sample.into_owned(),
            started,
            ended: now,
        });
        let pending = waiting.len() as u32;
        let doubt = is_news.then(|| Doubt {
            pending,
            ask: self.targets_to_probe(source, started),
        });
        if is_news {
            self.pending.awaited.extend(self.owner_of(source));
        }

        Intake {
            earlier: Vec::new(),
            counted: None,
            news,
            doubt,
        }
    }

    /// Decides the pending failures that can be decided by now. Returns them in their order, each
    /// with its time: as failures where they count, as unknown where they were not measured.
    pub fn decide(&mut self, now: Mono) -> Vec<(Sample, Mono)> {
        let mut decided = Vec::new();
        let mut by_check = std::mem::take(&mut self.pending.by_check);
        for (check, waiting) in &mut by_check {
            let source = ProbeSource::Check(*check);
            let is_late =
                |failure: &PendingFailure| now.since(failure.ended) >= self.confirm_within(source);
            let counts = |failure: &PendingFailure| {
                if failure.sample.heard {
                    let late = || is_late(failure) && !self.fails_with_anchors(source);
                    return self.blind.is_none()
                        && (self.confirms(source, failure.started) || late());
                }
                self.counts(source, failure.started, failure.ended, now)
            };

            // An undecided failure keeps waiting, unless a later one is decided: then it can never
            // be confirmed.
            let count = match self.blind {
                Some(_) => waiting.len(),
                None => waiting.iter().rposition(counts).map_or(0, |last| last + 1),
            };
            let late = waiting.iter().filter(|failure| is_late(failure)).count();
            for failure in waiting.drain(..count.max(late)) {
                let counts = counts(&failure);
                let PendingFailure { sample, ended, .. } = failure;
                decided.push((if counts { sample } else { unconfirmed(sample) }, ended));
            }
        }

        by_check.retain(|_, waiting| !waiting.is_empty());
        self.pending.by_check = by_check;
        decided
    }

    /// Records which owners have pending failures that could still change a verdict. Call it after
    /// the decided failures have been applied. `settled`: as for [`Self::sample`].
    pub fn await_answers(&mut self, settled: impl Fn(CheckId) -> bool) {
        let open = self
            .pending
            .by_check
            .keys()
            .filter(|check| !settled(**check));
        self.pending.awaited = open
            .filter_map(|check| self.owner_of(ProbeSource::Check(*check)))
            .collect();
    }

    /// The checks with pending failures, and how many each has.
    pub fn pending(&self) -> impl Iterator<Item = (CheckId, usize)> {
        self.pending
            .by_check
            .iter()
            .map(|(check, waiting)| (*check, waiting.len()))
    }

    /// Records a round of a group's voters, and returns which of its results this site's own
    /// network may have caused.
    pub fn round(&mut self, group: &Group, round: &Round, now: Mono) -> RoundDoubt {
        let started = Mono(now.0.saturating_sub(round.took));
        let mut doubt = RoundDoubt::default();
        for region in group
            .members
            .iter()
            .map(|member| member.region)
            .collect::<BTreeSet<_>>()
        {
            let source = ProbeSource::Voters(round.group, region);
            let views = group.members.iter().zip(&round.views);
            let mut views = views
                .filter(|(member, _)| member.region == region)
                .map(|(_, view)| view);
            let is_indirect = self.is_indirect(source);
            let echo = if !is_indirect {
                echo_of(views)
            } else if views.any(passed) {
                ProbeEcho::Answer
            } else {
                ProbeEcho::Silence
            };

            self.record(source, echo, started, now);
            match echo {
                ProbeEcho::Failure if !self.confirms(source, started) => {
                    doubt.ask.extend(self.targets_to_probe(source, started));
                    doubt.why = Some(NO_ANCHORS);
                }
                ProbeEcho::Silence if !self.counts_round(source, started, now) => {
                    doubt.silence = true;
                    doubt.ask.extend(self.targets_to_probe(source, started));
                    doubt.why = doubt.why.or(is_indirect.then_some(NO_OTHERS));
                }
                _ => {}
            }
        }

        doubt
    }
}

/// Turns a failure that could not be confirmed into an unknown result.
fn unconfirmed(sample: Sample) -> Sample {
    let why = if sample.heard { NO_ANCHORS } else { NO_OTHERS };
    let description = format!("{}; {why}", sample.finding.describe());
    Sample {
        finding: Finding::Unknown(description),
        ..sample
    }
}

/// The combined outcome of the voters in one region.
fn echo_of<'v>(views: impl Iterator<Item = &'v NodeView>) -> ProbeEcho {
    views.fold(ProbeEcho::Silence, |echo, view| match view {
        NodeView::Silent(_) | NodeView::Unmeasured(_) => echo,
        NodeView::Refused(_) if echo != ProbeEcho::Answer => ProbeEcho::Failure,
        _ => ProbeEcho::Answer,
    })
}

/// Whether a canary passed, as the program that sent it reports.
fn passed(view: &NodeView) -> bool {
    matches!(view, NodeView::Answered(Facts::Canary(CanaryFacts::Passed)))
}
