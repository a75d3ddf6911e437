//! A promotion that a cloud provider performs. It takes minutes, and cannot be withdrawn.
//!
//! ```text
//!  no request
//!      │ an attempt passes all rules
//!      ▼
//!  Announced ──────────────── the next attempt is refused ──► no request
//!      │ the next attempt passes too, and runs the program
//!      ▼
//!  Accepted or Unconfirmed ── an operator resolves it ──────► no request
//!      │ a check sees the new writer commit
//!      ▼
//!  the stage is applied
//! ```
//!
//! Only an attempt that follows a journaled announcement runs the program, so a new leader knows
//! whether a request may exist. From then on the stage's outcome counts as unknown. Such a stage
//! keeps its execution open, and the execution holds the cluster, even after `cancel`. Its checks
//! fence the old writer and admit the new one.

use std::time::Duration;

use pointsman_base::{Timestamp, show_span};

use crate::{Act, Outcome, PromotionRequest, RequestState, RetryAdvice, Then};

/// The pause before the next check, if the last call returned without waiting for the promotion.
const CHECK_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// The wait after a provider has refused a failover for now.
const REQUEST_AGAIN_AFTER: Duration = Duration::from_secs(15);

/// The state of a stage's request, as derived from the journal.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestProgress {
    request: Option<PromotionRequest>,
    /// When the journal first showed that the request may have been sent.
    sent_at: Option<Timestamp>,
    /// The question to an operator. It is set only once, so that operators are paged only once.
    question: Option<String>,
}

impl RequestProgress {
    pub fn request(&self) -> Option<&PromotionRequest> {
        self.request.as_ref()
    }

    /// Whether the provider may be promoting the candidate.
    pub fn is_sent(&self) -> bool {
        self.sent_at.is_some()
    }

    /// Why an operator should ask the provider. The checks continue meanwhile.
    pub fn question(&self) -> Option<&str> {
        self.question.as_deref()
    }

    /// Whether an attempt has ended only so that its announcement is journaled.
    pub fn is_announced_by(&self, outcome: &Outcome) -> bool {
        let reported_state = outcome.request().map(|request| request.state);
        self.request.is_none() && reported_state == Some(RequestState::Announced)
    }

    /// The request that remains after a call with this outcome.
    fn request_after(&self, act: Act, outcome: &Outcome) -> Option<PromotionRequest> {
        if matches!(outcome, Outcome::Applied { .. }) {
            return None;
        }
        if let Some(reported) = outcome.request() {
            return Some(reported.clone());
        }

        match act {
            // A check that reports nothing about the request does not end it.
            Act::Observe => self.request.clone(),
            // The attempt may have sent the announced request.
            Act::Apply if matches!(outcome, Outcome::Unknown { .. }) => {
                let mut request = self.request.clone()?;
                request.state = RequestState::Unconfirmed;
                Some(request)
            }
            Act::Apply => None,
        }
    }

    /// What follows from an outcome; `None` if the stage's own policy decides.
    pub fn judge(&self, act: Act, outcome: &Outcome) -> Option<Then> {
        let request = self.request_after(act, outcome)?;

        // Once a new announcement is journaled, the next attempt may send the request at once.
        if request.state == RequestState::Announced {
            let retry_at_once = Then::RetryAttempt {
                after: Duration::ZERO,
            };
            return self.is_announced_by(outcome).then_some(retry_at_once);
        }

        // The request may have been sent and cannot be withdrawn, so only checks follow.
        let after = match outcome {
            Outcome::Unknown { .. } => Duration::ZERO,
            _ => CHECK_AGAIN_AFTER,
        };
        Some(Then::CheckOutcome { after })
    }

    /// Retries until the stage's timeout while the provider is busy, for example with a backup. A
    /// provider can stay busy for longer than a stage's usual attempts take.
    pub fn retry_while_provider_is_busy(
        &self,
        outcome: &Outcome,
        tries: u32,
        timeout: Duration,
    ) -> Option<Then> {
        let is_retryable = matches!(
            outcome,
            Outcome::NotApplied {
                retry: RetryAdvice::Backoff,
                ..
            }
        );
        let is_provider_busy = self.request.is_some() && is_retryable;
        if !is_provider_busy || REQUEST_AGAIN_AFTER * tries >= timeout {
            return None;
        }

        Some(Then::RetryAttempt {
            after: REQUEST_AGAIN_AFTER,
        })
    }

    /// Applies a journaled outcome. `timeout`: how long an accepted request may take before an
    /// operator is asked.
    pub fn note(&mut self, act: Act, outcome: &Outcome, at: Timestamp, timeout: Duration) {
        self.request = self.request_after(act, outcome);
        let state = self.request.as_ref().map(|request| request.state);

        // No request is under way at the provider.
        if matches!(state, None | Some(RequestState::Announced)) {
            self.sent_at = None;
            self.question = None;
            return;
        }

        let sent_at = *self.sent_at.get_or_insert(at);
        if self.question.is_some() {
            return;
        }

        let elapsed = Duration::try_from(at.duration_since(sent_at)).unwrap_or_default();
        let doubt = if state == Some(RequestState::Unconfirmed) {
            "it is unknown whether the provider has accepted the promotion".to_owned()
        } else if elapsed >= timeout {
            format!("the promotion is not complete after {}", show_span(timeout))
        } else {
            return;
        };

        let (_, detail) = outcome.kind_and_text();
        self.question = Some(format!(
            "{doubt} ({detail}). The stage continues automatically once the replica is promoted, \
             also if you promote it yourself. Resolve it as `not-applied` only if the provider \
             shows that no promotion is under way"
        ));
    }
}
