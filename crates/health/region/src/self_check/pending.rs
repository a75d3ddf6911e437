//! Holds back failures that this site's own network may have caused, until it is known whether they
//! count.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use pointsman_base::{CheckId, Mono, RegionId};
use pointsman_check::{Finding, Sample};
use pointsman_cluster::{CanaryFacts, Facts, NodeView, Round};
use pointsman_config::Group;

use super::SelfCheckState;
use super::target::{ProbeEcho, ProbeSource};
use crate::probe_targets::TargetOwner;

/// The most failures that one check may have pending. Older ones are dropped, as if they had not
/// been measured.
const PENDING_MAX: usize = 64;

/// Why a silence counts as not measured.
const NO_OTHERS: &str = "no other target has responded since";
/// Why an answered failure counts as not measured.
const NO_ANCHORS: &str = "the anchors of `self_check` have not passed since";

/// The self-check's decision on one probe result.
#[derive(Debug)]
pub struct SampleDecision<'s> {
    /// Earlier pending failures of the check, which this result turns into "not measured".
    pub superseded: Vec<DecidedSample>,
    /// The result, if it counts; `None` if it is pending.
    pub counted: Option<Cow<'s, Sample>>,
    /// The result may change a decision, so it must not wait for the next tick.
    pub is_urgent: bool,
    /// Set if the result is pending and could change the check's verdict.
    pub confirmation: Option<ConfirmationRequest>,
}

/// A result that is no longer pending.
#[derive(Debug)]
pub struct DecidedSample {
    /// The failure if it counts, and otherwise an unknown result.
    pub sample: Sample,
    /// When the probe ended.
    pub ended: Mono,
}

/// How to confirm a pending failure quickly.
#[derive(Debug)]
pub struct ConfirmationRequest {
    /// How many failures of the check are pending, this one included.
    pub pending_failures: u32,
    /// The targets to probe early for confirmation.
    pub targets_to_probe: Vec<ProbeSource>,
}

/// Which results of a round this site's own network may have caused.
#[derive(Debug, Default)]
pub struct RoundDoubt {
    /// The silence of some voters is not confirmed yet, and counts as not measured.
    pub has_unconfirmed_silence: bool,
    /// Why the round cannot prove a loss of quorum; `None` if it can.
    pub why_inconclusive: Option<&'static str>,
    /// The targets to probe early for confirmation.
    pub targets_to_probe: Vec<ProbeSource>,
}

/// A timeout, or a failure whose answer may have come from a middlebox.
#[derive(Clone, Debug)]
struct PendingFailure {
    sample: Sample,
    started: Mono,
    ended: Mono,
}

impl PendingFailure {
    fn into_failure(self) -> DecidedSample {
        DecidedSample {
            sample: self.sample,
            ended: self.ended,
        }
    }

    /// Turns a failure that could not be confirmed into an unknown result.
    fn into_unknown(self) -> DecidedSample {
        let why = if self.sample.responded {
            NO_ANCHORS
        } else {
            NO_OTHERS
        };
        let description = format!("{}; {why}", self.sample.finding.describe());

        DecidedSample {
            sample: Sample {
                finding: Finding::Unknown(description),
                ..self.sample
            },
            ended: self.ended,
        }
    }
}

/// Failures that wait until the answers of other failure domains show whether they count.
#[derive(Clone, Debug, Default)]
pub(super) struct PendingFailures {
    by_check: BTreeMap<CheckId, VecDeque<PendingFailure>>,
    /// The owners of pending failures that could change a verdict. An answer that confirms one of
    /// them is acted on at once, without waiting for the next tick.
    awaited: BTreeSet<TargetOwner>,
}

impl PendingFailures {
    /// Adds a failure, and returns how many its check now has pending.
    fn push(&mut self, failure: PendingFailure) -> u32 {
        let failures = self.by_check.entry(failure.sample.check).or_default();
        if failures.len() >= PENDING_MAX {
            failures.pop_front();
        }

        failures.push_back(failure);
        failures.len() as u32
    }

    /// Removes the pending failures of a check, and returns them as unknown results.
    fn take_as_unknown(&mut self, check: CheckId) -> Vec<DecidedSample> {
        let failures = self.by_check.remove(&check).unwrap_or_default();
        failures
            .into_iter()
            .map(PendingFailure::into_unknown)
            .collect()
    }
}

impl SelfCheckState {
    /// Records the result of a check's probe, and decides whether it counts now or is pending.
    ///
    /// `passes` says whether an anchor or a third party's report with this result counts as
    /// passing. `is_settled` says that another pending failure would not change the check's
    /// verdict.
    pub fn sample<'s>(
        &mut self,
        mut sample: Cow<'s, Sample>,
        passes: bool,
        is_settled: bool,
        now: Mono,
    ) -> SampleDecision<'s> {
        let source = ProbeSource::Check(sample.check);
        let started = now - sample.took;
        let fails = matches!(sample.finding, Finding::Fail(_));
        let is_third_party = self.is_reported_by_third_party(source);

        // A Prometheus server that reports a failure may have lost contact with the region together
        // with this site, so its report is treated like a timeout.
        if is_third_party && fails && sample.responded {
            sample.to_mut().responded = false;
        }

        // A middlebox may answer in an anchor's place, and a third party answers even if the region
        // does not. For both, only a pass counts as an answer.
        let answered = if is_third_party || self.is_anchor(source) {
            passes
        } else {
            sample.responded
        };
        let echo = if !answered {
            ProbeEcho::Silence
        } else if fails {
            ProbeEcho::Failure
        } else {
            ProbeEcho::Answer
        };

        // A reporter that has never had a result, such as an Alertmanager in its first hours, is
        // not silent.
        let has_no_data_yet =
            is_third_party && sample.responded && !answered && !self.has_ever_answered(source);
        let was_dark = self.is_dark(source);
        if !has_no_data_yet {
            self.record(source, echo, started, now);
        }

        let is_confirmed = || sample.responded && self.is_confirmed_failure(source, started);
        let is_doubtful = fails && !is_confirmed();
        let may_change_verdict = is_doubtful && !is_settled;
        let mut decision = SampleDecision {
            superseded: Vec::new(),
            counted: None,
            is_urgent: may_change_verdict
                || self.is_dark(source) != was_dark
                || (answered && self.can_confirm_pending(source)),
            confirmation: None,
        };

        if !is_doubtful {
            decision.superseded = self.pending.take_as_unknown(sample.check);
            decision.counted = Some(sample);
            return decision;
        }

        if self.has_no_reference(source) {
            decision.counted = Some(sample);
            return decision;
        }

        let pending_failures = self.pending.push(PendingFailure {
            sample: sample.into_owned(),
            started,
            ended: now,
        });
        if may_change_verdict {
            self.pending.awaited.extend(self.owner_of(source));
            decision.confirmation = Some(ConfirmationRequest {
                pending_failures,
                targets_to_probe: self.targets_to_probe(source, started),
            });
        }

        decision
    }

    /// Whether an answer of this target may confirm a pending failure that a verdict waits for.
    fn can_confirm_pending(&self, source: ProbeSource) -> bool {
        self.pending
            .awaited
            .iter()
            .any(|owner| self.can_confirm(source, *owner))
    }

    /// Decides the pending failures that can be decided by now. Returns them grouped by check, the
    /// oldest of each check first.
    pub fn decide(&mut self, now: Mono) -> Vec<DecidedSample> {
        let mut decided = Vec::new();
        let mut by_check = std::mem::take(&mut self.pending.by_check);

        for failures in by_check.values_mut() {
            let decidable = self.count_decidable(failures, now);
            for failure in failures.drain(..decidable) {
                if self.failure_counts(&failure, now) {
                    decided.push(failure.into_failure());
                } else {
                    decided.push(failure.into_unknown());
                }
            }
        }

        by_check.retain(|_, failures| !failures.is_empty());
        self.pending.by_check = by_check;
        decided
    }

    /// How many of a check's pending failures, from the oldest on, need not wait any longer.
    fn count_decidable(&self, failures: &VecDeque<PendingFailure>, now: Mono) -> usize {
        // While the site is blind, none of them counts.
        if self.blindness.is_some() {
            return failures.len();
        }

        // Once a failure counts, the unconfirmed failures before it can never be confirmed.
        let up_to_last_counted = failures
            .iter()
            .rposition(|failure| self.failure_counts(failure, now))
            .map_or(0, |last| last + 1);
        let overdue = failures
            .iter()
            .filter(|failure| self.is_overdue(failure, now))
            .count();

        up_to_last_counted.max(overdue)
    }

    /// Whether a pending failure counts against its target by now.
    fn failure_counts(&self, failure: &PendingFailure, now: Mono) -> bool {
        let source = ProbeSource::Check(failure.sample.check);
        if !failure.sample.responded {
            return self.silence_counts(source, failure.started, failure.ended, now);
        }

        if self.blindness.is_some() {
            return false;
        }

        // An answered failure that the anchors have not confirmed in time counts too, unless it
        // began when they lost their quorum.
        self.is_confirmed_failure(source, failure.started)
            || (self.is_overdue(failure, now) && !self.fails_with_anchors(source))
    }

    /// Whether the time to confirm a pending failure is over.
    fn is_overdue(&self, failure: &PendingFailure, now: Mono) -> bool {
        let source = ProbeSource::Check(failure.sample.check);
        now.since(failure.ended) >= self.confirm_within(source)
    }

    /// Records which owners have pending failures that could still change a verdict. Call this
    /// after the decided failures have been applied. For `is_settled`, see [`Self::sample`].
    pub fn await_answers(&mut self, is_settled: impl Fn(CheckId) -> bool) {
        self.pending.awaited = self
            .pending
            .by_check
            .keys()
            .filter(|check| !is_settled(**check))
            .filter_map(|check| self.owner_of(ProbeSource::Check(*check)))
            .collect();
    }

    /// The checks with pending failures, and how many each has.
    pub fn pending(&self) -> impl Iterator<Item = (CheckId, usize)> {
        self.pending
            .by_check
            .iter()
            .map(|(check, failures)| (*check, failures.len()))
    }

    /// Records a round of a group's voters, and returns which of its results this site's own
    /// network may have caused.
    pub fn round(&mut self, group: &Group, round: &Round, now: Mono) -> RoundDoubt {
        let started = now - round.took;
        let regions: BTreeSet<RegionId> =
            group.members.iter().map(|member| member.region).collect();

        let mut doubt = RoundDoubt::default();
        for region in regions {
            let source = ProbeSource::Voters(round.group, region);
            let is_third_party = self.is_reported_by_third_party(source);

            let views = views_in_region(group, round, region);
            let echo = if is_third_party {
                echo_of_reports(views)
            } else {
                echo_of_voters(views)
            };
            self.record(source, echo, started, now);

            if echo == ProbeEcho::Failure && !self.is_confirmed_failure(source, started) {
                doubt
                    .targets_to_probe
                    .extend(self.targets_to_probe(source, started));
                doubt.why_inconclusive = Some(NO_ANCHORS);
            }

            if echo == ProbeEcho::Silence && !self.decide_silent_round(source, started, now) {
                doubt
                    .targets_to_probe
                    .extend(self.targets_to_probe(source, started));
                doubt.has_unconfirmed_silence = true;

                // The judge sees a program's bad report as an answer, not as a silence, so the loss
                // that it concludes must be held back separately.
                if is_third_party {
                    doubt.why_inconclusive.get_or_insert(NO_OTHERS);
                }
            }
        }

        doubt
    }
}

/// What the members of a group in one region have answered in a round.
fn views_in_region<'r>(
    group: &Group,
    round: &'r Round,
    region: RegionId,
) -> impl Iterator<Item = &'r NodeView> {
    group
        .members
        .iter()
        .zip(&round.views)
        .filter(move |(member, _)| member.region == region)
        .map(|(_, view)| view)
}

/// The best outcome among directly probed voters: an answer, else a refusal, else silence.
fn echo_of_voters<'v>(views: impl Iterator<Item = &'v NodeView>) -> ProbeEcho {
    let mut echo = ProbeEcho::Silence;
    for view in views {
        match view {
            NodeView::Silent(_) | NodeView::Unmeasured(_) => {}
            NodeView::Refused(_) => echo = ProbeEcho::Failure,
            _ => return ProbeEcho::Answer,
        }
    }

    echo
}

/// The outcome of a program's reports on canaries. Only a canary that passed is an answer.
fn echo_of_reports<'v>(mut views: impl Iterator<Item = &'v NodeView>) -> ProbeEcho {
    if views.any(|view| matches!(view, NodeView::Answered(Facts::Canary(CanaryFacts::Passed)))) {
        ProbeEcho::Answer
    } else {
        ProbeEcho::Silence
    }
}
