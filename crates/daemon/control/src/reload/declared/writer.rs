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

/// Most statuses in one batch.
pub(super) const BATCH_MAX: usize = 40;
/// Most events in one batch. When a region fails, thousands of objects have the same news.
const EVENTS_MAX: usize = 10;
/// The pause after each status.
const PAUSE: Duration = Duration::from_millis(20);
/// When a status is written again although the object has not changed, as after an error.
pub(super) const RETRY_AFTER: Duration = Duration::from_secs(30);

/// The version of each object that was last written to, and when.
pub(super) type Attempts = HashMap<ObjectKey, (String, Mono)>;

#[derive(Default)]
pub(super) struct Writer {
    /// Returns its last error.
    batch: JoinSet<Option<String>>,
    attempts: Arc<Attempts>,
    /// The error of the last batch.
    pub error: Option<String>,
}

impl Writer {
    /// The recent attempts; `None` while a batch is being written.
    pub fn idle(&mut self) -> Option<Arc<Attempts>> {
        if let Some(ended) = self.batch.try_join_next() {
            self.error = ended.ok().flatten();
        }
        let now = Clock.mono();
        Arc::make_mut(&mut self.attempts).retain(|_, (_, at)| now.since(*at) < RETRY_AFTER);
        self.batch.is_empty().then(|| Arc::clone(&self.attempts))
    }

    pub fn begin(&mut self, writes: Vec<StatusWrite>, access: &Kubernetes, net: &Net) {
        if writes.is_empty() {
            if self.attempts.is_empty() {
                self.error = None;
            }
            return;
        }

        let attempts = writes
            .iter()
            .map(|write| (write.key.clone(), (write.version.clone(), Clock.mono())));
        Arc::make_mut(&mut self.attempts).extend(attempts);
        self.batch
            .spawn(write_all(writes, access.clone(), net.clone()));
    }
}

async fn write_all(writes: Vec<StatusWrite>, access: Kubernetes, net: Net) -> Option<String> {
    let mut events = 0;
    let mut error = None;
    for write in writes {
        match kubernetes::patch(&net, &access, &write.path(), &write.patch).await {
            Ok(()) => {
                if let Some(event) = write.event.as_ref()
                    && events < EVENTS_MAX
                {
                    events += 1;
                    // Events are optional: the status says the same.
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
