//! Tests whether etcd would survive the loss of a region.

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::Config;
use pointsman_io::{Clock, etcd};
use tokio::task::JoinHandle;

/// Time between two tests while there is a doubt. Every site shows the worst prediction of all
/// sites, so one site's outdated doubt would spoil a test that an operator requests at another.
const RETEST_AFTER: Duration = Duration::from_secs(3);

/// The result of the last test.
#[derive(Default)]
pub(super) struct StoreDoubt {
    doubt: Option<Doubt>,
    /// A test that runs in the background, because a silent member makes it last for seconds.
    retest: Option<JoinHandle<Option<Doubt>>>,
}

struct Doubt {
    reason: String,
    retest_at: Mono,
}

impl StoreDoubt {
    pub async fn test(config: &Config) -> Self {
        Self {
            doubt: find_doubt(config).await,
            retest: None,
        }
    }

    /// Why etcd may not survive the loss of a region.
    pub fn reason(&self) -> Option<String> {
        self.doubt.as_ref().map(|it| it.reason.clone())
    }

    /// Repeats the test while there is a doubt, without waiting for it. Returns whether the reason
    /// has changed.
    pub async fn follow_up(&mut self, config: &Arc<Config>, now: Mono) -> bool {
        let before = self.reason();
        if let Some(finished) = self.retest.take_if(|it| it.is_finished())
            && let Ok(doubt) = finished.await
        {
            self.doubt = doubt;
        }

        let is_due = self.doubt.as_ref().is_some_and(|it| now >= it.retest_at);
        if is_due && self.retest.is_none() {
            let config = Arc::clone(config);
            self.retest = Some(tokio::spawn(async move { find_doubt(&config).await }));
        }

        self.reason() != before
    }
}

/// A doubt if etcd would lose its quorum with one more failure.
async fn find_doubt(config: &Config) -> Option<Doubt> {
    let store = config.store.etcd.as_ref()?;
    if store.endpoints.len() <= 1 || config.workflows.is_empty() {
        return None;
    }

    let census = etcd::Client::census(store).await;
    if census.has_member_to_spare() {
        return None;
    }

    let fault = census.faults().into_iter().next()?;
    Some(Doubt {
        reason: format!("etcd has no member to spare, and one may be in that region: {fault}"),
        retest_at: Clock.mono() + RETEST_AFTER,
    })
}
