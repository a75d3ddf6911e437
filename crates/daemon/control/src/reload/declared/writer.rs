//! Writes the status and the events of objects to one cluster, at a limited rate.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use hyper::StatusCode;
use pointsman_base::{Mono, legible};
use pointsman_config::Kubernetes;
use pointsman_io::{Clock, Net, kubernetes};
use pointsman_kube_services::{ObjectKey, StatusWrite};
use tokio::task::JoinSet;
use tokio::time::sleep;

/// Maximum number of statuses in one batch.
pub(super) const BATCH_MAX: usize = 40;
/// Maximum number of events in one batch. When a region fails, thousands of objects would get the
/// same event.
const EVENTS_MAX: usize = 10;
/// The pause after each status.
const PAUSE: Duration = Duration::from_millis(20);
/// Time until a status is written again to an object that has not changed, as after an error.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(30);

/// The last attempt to write the status of an object.
#[derive(Clone)]
pub(super) struct Attempt {
    /// The version of the object that was written to.
    pub version: String,
    began: Mono,
}

pub(super) type Attempts = HashMap<ObjectKey, Attempt>;

/// Writes one batch of statuses at a time.
#[derive(Default)]
pub(super) struct StatusWriter {
    /// The task that writes the current batch, and returns its last error.
    batch: JoinSet<Option<String>>,
    attempts: Arc<Attempts>,
    /// The error of the last batch.
    pub error: Option<String>,
}

impl StatusWriter {
    /// Collects the result of a finished batch, and returns the attempts within [`RETRY_AFTER`];
    /// `None` while a batch is being written.
    pub fn attempts_if_idle(&mut self) -> Option<Arc<Attempts>> {
        if let Some(ended) = self.batch.try_join_next() {
            self.error = ended.ok().flatten();
        }

        let now = Clock.mono();
        Arc::make_mut(&mut self.attempts)
            .retain(|_, attempt| now.since(attempt.began) < RETRY_AFTER);
        self.batch.is_empty().then(|| Arc::clone(&self.attempts))
    }

    pub fn start_batch(&mut self, writes: Vec<StatusWrite>, access: &Kubernetes, net: &Net) {
        if writes.is_empty() {
            // Without a recent attempt, no failed write waits for its retry.
            if self.attempts.is_empty() {
                self.error = None;
            }
            return;
        }

        let attempts = Arc::make_mut(&mut self.attempts);
        for write in &writes {
            let attempt = Attempt {
                version: write.version.clone(),
                began: Clock.mono(),
            };
            attempts.insert(write.key.clone(), attempt);
        }

        self.batch
            .spawn(write_batch(writes, access.clone(), net.clone()));
    }
}

/// Writes the statuses one by one, and returns the last error.
async fn write_batch(writes: Vec<StatusWrite>, access: Kubernetes, net: Net) -> Option<String> {
    let mut events = 0;
    let mut error = None;
    for write in writes {
        match kubernetes::patch(&net, &access, &write.path(), &write.patch).await {
            Ok(()) => {
                if let Some(event) = write.event.as_ref()
                    && events < EVENTS_MAX
                {
                    events += 1;
                    // A failure is ignored, because the status has the same information.
                    let _ = kubernetes::create(&net, &access, &write.event_path(), event).await;
                }
            }
            // The object has changed or is gone, which the watch will report.
            Err(why) if why.is(StatusCode::CONFLICT) || why.is(StatusCode::NOT_FOUND) => {}
            Err(why) => error = Some(legible(&why.to_string()).into_owned()),
        }

        sleep(PAUSE).await;
    }

    error
}
