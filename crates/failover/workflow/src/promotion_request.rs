//! A promotion that a cloud provider performs. It takes minutes, and cannot be withdrawn.
//!
//! ```text
//!  an attempt passes ──► Announced ──the next attempt passes too,──► Accepted or ──a check sees the──► the stage
//!  all rules                 │       and runs the program            Unconfirmed   new writer commit   is applied
//!                            ▼ refused                                    ▼ an operator resolves it
//!                        no request                                   no request
//! ```
//!
//! Only an attempt that follows a journaled announcement runs the program, so a new leader knows
//! whether a request may exist. From then on the stage's outcome counts as unknown. Such a stage
//! keeps its execution open, and the execution holds the cluster, even after `cancel`. Its checks
//! fence the old writer and admit the new one.

use std::time::Duration;

use pointsman_base::{Timestamp, show_span};

use crate::agents::database::request::{PromotionRequest, RequestState};
use crate::{Act, Outcome, RetryAdvice, Then};

/// The wait after a check that has not waited itself.
const CHECK_AGAIN_AFTER: Duration = Duration::from_secs(5);

/// The wait after a provider has refused a failover for now.
const REQUEST_AGAIN_AFTER: Duration = Duration::from_secs(15);

/// What a stage's journal says about its request.
#[derive(Clone, Debug, Default)]
pub(super) struct RequestProgress {
    request: Option<PromotionRequest>,
    sent_at: Option<Timestamp>,
    /// It does not change, so that operators are paged once.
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
        self.request.is_none()
            && outcome
                .request()
                .is_some_and(|it| it.state == RequestState::Announced)
    }

    fn after(&self, act: Act, outcome: &Outcome) -> Option<PromotionRequest> {
        match (outcome.request(), outcome, act) {
            (_, Outcome::Applied { .. }, _) => None,
            (Some(reported), ..) => Some(reported.clone()),
            (None, _, Act::Observe) => self.request.clone(),
            (None, Outcome::Unknown { .. }, Act::Apply) => {
                self.request.clone().map(|it| PromotionRequest {
                    state: RequestState::Unconfirmed,
                    ..it
                })
            }
            (None, _, Act::Apply) => None,
        }
    }

    /// What follows from an outcome; `None` if the stage's own policy decides.
    pub fn judge(&self, act: Act, outcome: &Outcome) -> Option<Then> {
        match (self.after(act, outcome)?.state, outcome) {
            (RequestState::Announced, _) => self.is_announced_by(outcome).then_some(Then::Again {
                after: Duration::ZERO,
            }),
            (_, Outcome::Unknown { .. }) => Some(Then::Look {
                after: Duration::ZERO,
            }),
            _ => Some(Then::Look {
                after: CHECK_AGAIN_AFTER,
            }),
        }
    }

    /// Outwaits a provider that is busy, for example with a backup. That takes longer than a
    /// stage's usual attempts.
    pub fn outwait(&self, outcome: &Outcome, tries: u32, timeout: Duration) -> Option<Then> {
        let is_busy = self.request.is_some()
            && matches!(
                outcome,
                Outcome::NotApplied {
                    retry: RetryAdvice::Backoff,
                    ..
                }
            );
        (is_busy && REQUEST_AGAIN_AFTER * tries < timeout).then_some(Then::Again {
            after: REQUEST_AGAIN_AFTER,
        })
    }

    /// Applies a journaled outcome. `timeout`: how long an accepted request may take before an
    /// operator is asked.
    pub fn note(&mut self, act: Act, outcome: &Outcome, at: Timestamp, timeout: Duration) {
        let request = self.after(act, outcome);
        let Some(state) = request
            .as_ref()
            .map(|it| it.state)
            .filter(|it| *it != RequestState::Announced)
        else {
            return *self = Self {
                request,
                ..Self::default()
            };
        };

        self.request = request;
        let taken = Duration::try_from(at.duration_since(*self.sent_at.get_or_insert(at)))
            .unwrap_or_default();
        let doubt = match state {
            _ if self.question.is_some() => return,
            RequestState::Unconfirmed => {
                "it is unknown whether the provider has accepted the promotion".to_owned()
            }
            _ if taken >= timeout => {
                format!("the promotion is not complete after {}", show_span(timeout))
            }
            _ => return,
        };

        self.question = Some(format!(
            "{doubt} ({}). The stage continues automatically once the replica is promoted, also if \
             you promote it yourself. Resolve it as `not-applied` only if the provider shows that \
             no promotion is under way",
            outcome.kind_and_text().1
        ));
    }
}
