//! The limits of a stage: its own settings override `defaults`, which override the built-in values.

use std::time::Duration;

use pointsman_base::{SourceSpan, show_span};
use pointsman_config::Span;
use pointsman_config::read::Placed;

use super::stage::{Section, StageContext};
use super::{Parser, shape};
use crate::agents::Agent;
use crate::{Form, OnFailure, Op, RetryPolicy, Spec, StagePolicy, Until};

const DEFAULT_TIMEOUT: Duration = Duration::from_secs(600);
const DEFAULT_ATTEMPT_TIMEOUT: Duration = Duration::from_secs(120);
const SPAN_MIN: Duration = Duration::from_millis(100);
const SPAN_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
const ATTEMPTS_MAX: u32 = 100;
const MULTIPLIER_MAX: f64 = 100.0;
/// A stage that only waits gets this much more time than the wait takes.
const WAIT_MARGIN: Duration = Duration::from_secs(60);

/// The limits that a stage sets itself.
#[derive(Clone, Copy, Default)]
pub(super) struct Limits<'a> {
    pub timeout: Option<&'a Placed<Span>>,
    pub attempt_timeout: Option<&'a Placed<Span>>,
    pub retry: Option<&'a Placed<shape::Retry>>,
    pub on_failure: Option<OnFailure>,
}

impl<'a> Limits<'a> {
    pub fn of(stage: &'a shape::Stage) -> Self {
        Self {
            timeout: stage.timeout.as_ref(),
            attempt_timeout: stage.attempt_timeout.as_ref(),
            retry: stage.retry.as_ref(),
            on_failure: stage.on_failure.as_ref().map(|on_failure| on_failure.value),
        }
    }
}

impl Parser<'_> {
    /// Combines the limits of a stage with the defaults, and validates them.
    pub(super) fn stage_policy(
        &mut self,
        limits: Limits<'_>,
        agent: Agent,
        spec: Option<&Spec>,
        context: StageContext<'_>,
    ) -> StagePolicy {
        let defaults = context.defaults;
        let wait = spec.and_then(timed_wait);
        let timeout = self.stage_timeout(limits, defaults, wait);

        let attempt_timeout = if let Some(written) = limits.attempt_timeout {
            self.bind_attempt_timeout(written, timeout, wait)
        } else if agent == Agent::Wait {
            // A wait is one long attempt.
            timeout
        } else if let Some(default) = &defaults.attempt_timeout {
            self.bind_duration(default, "attempt_timeout")
        } else {
            DEFAULT_ATTEMPT_TIMEOUT
        };

        let default_retry = self.override_retry(RetryPolicy::DEFAULT, defaults.retry.as_ref());
        StagePolicy {
            timeout,
            attempt_timeout: attempt_timeout.min(timeout),
            retry: self.override_retry(default_retry, limits.retry),
            on_failure: limits
                .on_failure
                .unwrap_or_else(|| default_on_failure(agent, context)),
        }
    }

    /// The stage's `timeout`. A default is extended so that a timed `wait` fits into it.
    fn stage_timeout(
        &mut self,
        limits: Limits<'_>,
        defaults: &shape::Defaults,
        wait: Option<Duration>,
    ) -> Duration {
        if let Some(written) = limits.timeout {
            let timeout = self.bind_duration(written, "timeout");
            self.check_wait_fits(wait, timeout, &written.place);
            return timeout;
        }

        let default = match &defaults.timeout {
            Some(default) => self.bind_duration(default, "timeout"),
            None => DEFAULT_TIMEOUT,
        };
        match wait {
            Some(wait) => default.max(wait.saturating_add(WAIT_MARGIN)),
            None => default,
        }
    }

    /// Validates an `attempt_timeout` that the stage sets itself.
    fn bind_attempt_timeout(
        &mut self,
        written: &Placed<Span>,
        timeout: Duration,
        wait: Option<Duration>,
    ) -> Duration {
        let attempt_timeout = self.bind_duration(written, "attempt_timeout");
        if attempt_timeout > timeout {
            let attempt = show_span(attempt_timeout);
            let timeout = show_span(timeout);
            self.diagnostics.warn(
                &written.place,
                format!("an attempt of {attempt} is cut short by the stage's timeout of {timeout}"),
            );
        }

        self.check_wait_fits(wait, attempt_timeout, &written.place);
        attempt_timeout
    }

    /// Reports a timed wait that is longer than the time limit that is written at `place`.
    fn check_wait_fits(&mut self, wait: Option<Duration>, limit: Duration, place: &SourceSpan) {
        if let Some(wait) = wait
            && wait > limit
        {
            self.diagnostics.error(
                place,
                format!(
                    "a wait of {} does not fit into {}",
                    show_span(wait),
                    show_span(limit)
                ),
            );
        }
    }

    /// Applies the written retry settings on top of `base`.
    fn override_retry(
        &mut self,
        base: RetryPolicy,
        written: Option<&Placed<shape::Retry>>,
    ) -> RetryPolicy {
        let Some(written) = written else { return base };

        let mut policy = base;
        if let Some(attempts) = &written.max_attempts {
            // The lints still run on an invalid file, and add up the backoff of every attempt.
            policy.max_attempts = attempts.value.min(ATTEMPTS_MAX);
            if !(1..=ATTEMPTS_MAX).contains(&attempts.value) {
                self.diagnostics
                    .error(
                        &attempts.place,
                        format!("{} is not between 1 and {ATTEMPTS_MAX}", attempts.value),
                    )
                    .help("1 means: no second attempt");
            }
        }

        if let Some(multiplier) = &written.multiplier {
            policy.multiplier = multiplier.value;
            if !(1.0..=MULTIPLIER_MAX).contains(&multiplier.value) {
                let message = format!("{} is not between 1 and {MULTIPLIER_MAX}", multiplier.value);
                self.diagnostics.error(&multiplier.place, message);
            }
        }

        if let Some(interval) = &written.initial_interval {
            policy.initial_interval = self.bind_duration(interval, "initial_interval");
        }

        policy.max_interval = match &written.max_interval {
            Some(interval) => self.bind_duration(interval, "max_interval"),
            // An inherited maximum grows with a longer `initial_interval`.
            None => policy.max_interval.max(policy.initial_interval),
        };

        if policy.max_interval < policy.initial_interval {
            self.diagnostics.error(
                &written.place,
                format!(
                    "`max_interval` ({}) is below `initial_interval` ({})",
                    show_span(policy.max_interval),
                    show_span(policy.initial_interval)
                ),
            );
        }

        policy.jitter = written.jitter.unwrap_or(policy.jitter);
        policy
    }

    /// Reports a duration that is out of range, and returns the nearest valid duration.
    pub(super) fn bind_duration(&mut self, span: &Placed<Span>, key: &str) -> Duration {
        let value = span.value.0;
        if !(SPAN_MIN..=SPAN_MAX).contains(&value) {
            let min = show_span(SPAN_MIN);
            let max = show_span(SPAN_MAX);
            self.diagnostics.error(
                &span.place,
                format!(
                    "`{key}` of {} is not between {min} and {max}",
                    show_span(value)
                ),
            );
        }

        value.clamp(SPAN_MIN, SPAN_MAX)
    }
}

/// The duration of a `wait` stage with `for`.
fn timed_wait(spec: &Spec) -> Option<Duration> {
    if let Spec::Fixed(Op::Wait(wait)) = spec
        && let Until::Elapsed(duration) = wait.until
    {
        Some(duration)
    } else {
        None
    }
}

/// What a failure means for a stage that does not set `on_failure`.
fn default_on_failure(agent: Agent, context: StageContext<'_>) -> OnFailure {
    // Neither a notification nor a stage under `finally` may fail a failover.
    if agent == Agent::Notify || context.section == Section::Finally {
        return OnFailure::Continue;
    }

    let built_in = match context.form {
        Form::Article => OnFailure::Abort,
        Form::Version1 => OnFailure::Pause,
    };
    context.defaults.on_failure.unwrap_or(built_in)
}
