//! A cloud provider that promotes a standby on request, late or never.

use std::time::Duration;

use pointsman_attempt::{CallResult, not_applied, unknown};
use pointsman_base::Mono;
use pointsman_workflow::{RequestState, RetryAdvice};

use pointsman_guard::ServerEnding;

use super::Installation;

/// How long a promotion keeps its server down.
const RESTART_TAKES: Duration = Duration::from_secs(12);

/// The provider of a database.
#[derive(Clone, Default, Debug)]
pub struct Cloud {
    /// What its program reports; `None`: a refusal.
    pub reply: Option<RequestState>,
    /// After how many seconds it performs a request that it has not refused; `None`: never.
    pub delay: Option<u64>,
    /// The requests that it has not refused.
    pub requests: u32,
    /// The server that it is going to promote, and when.
    pending: Option<(usize, Mono)>,
    /// The server that it is restarting, and when that ends.
    restarting: Option<(usize, Mono)>,
}

impl Cloud {
    /// Whether it has yet to finish a promotion.
    pub fn is_promoting(&self) -> bool {
        self.pending.is_some() || self.restarting.is_some()
    }

    /// An operator promotes a server at the provider's console.
    pub fn promote_unasked(&mut self, region: usize) {
        self.pending = Some((region, Mono::default()));
    }

    pub(super) fn keeps_down(&self, region: usize) -> bool {
        self.restarting
            .is_some_and(|(restarting, _)| restarting == region)
    }

    pub(super) fn request(&mut self, region: usize, now: Mono) -> CallResult<()> {
        let Some(reply) = self.reply else {
            return Err(not_applied("the provider refuses", RetryAdvice::Backoff));
        };
        self.requests += 1;
        self.pending = self
            .delay
            .map(|delay| (region, now + Duration::from_secs(delay)));

        if reply == RequestState::Accepted {
            Ok(())
        } else {
            Err(unknown("the provider's program has timed out"))
        }
    }
}

impl Installation {
    /// Promotes a server that is due, and restarts it, which erases its branch point.
    pub(super) fn run_cloud(&mut self) {
        let now = self.now;
        if let Some((region, _)) = self.cloud.pending.take_if(|(_, due)| now >= *due) {
            self.accept_cloud_promotion();
            self.cluster.promote(region);
            self.cloud.restarting = Some((region, now + RESTART_TAKES));
            self.after(Duration::from_secs(1), move |it| {
                it.end_server(region, ServerEnding::Deliberate);
            });
        }
        if let Some((region, _)) = self.cloud.restarting.take_if(|(_, ends)| now >= *ends) {
            self.request_start(region);
        }
    }
}
