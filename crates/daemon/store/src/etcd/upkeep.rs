//! Watches the size of etcd, and compacts its history if the configuration allows that.

use std::collections::VecDeque;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::EtcdStore;
use pointsman_io::etcd::messages::Page;
use pointsman_io::etcd::{Client, EtcdError, EtcdErrorKind};
use pointsman_log::{debug, warn};
use pointsman_store_protocol::StoreUsage;

/// Time between two requests for etcd's size and alarms. An idle site would not notice an alarm
/// otherwise.
const EVERY: Duration = Duration::from_secs(5);
/// How many compactions there are within the time that history is kept for.
const STEPS: u32 = 4;

/// The revisions that this site has seen at earlier times. Every site keeps them, because any may
/// come to lead.
#[derive(Debug, Default)]
pub(super) struct History(VecDeque<(Mono, u64)>);

impl History {
    /// Records the current revision. Returns the newest noted one that is `retain` old, once.
    pub(super) fn due(&mut self, revision: u64, retain: Duration, now: Mono) -> Option<u64> {
        if self
            .0
            .back()
            .is_none_or(|(at, _)| now.since(*at) >= retain / STEPS)
        {
            self.0.push_back((now, revision));
        }

        let old = self
            .0
            .iter()
            .take_while(|(at, _)| now.since(*at) >= retain)
            .count();
        self.0
            .drain(..old)
            .next_back()
            .map(|(_, revision)| revision)
    }
}

/// Time between two calls of [`inspect`].
pub(super) fn interval(options: &EtcdStore) -> Duration {
    options
        .retain_history
        .map_or(EVERY, |retain| EVERY.min(retain / STEPS))
}

/// Asks a member for its size, after compacting the history before `compact`. `None`: it does not
/// say, for example because this user lacks the privilege.
///
/// # Errors
/// Etcd is out of space.
pub(super) async fn inspect(
    client: Client,
    key: String,
    compact: Option<u64>,
) -> Result<Option<StoreUsage>, EtcdError> {
    if let Some(revision) = compact
        && let Err(why) = client.compact(revision.cast_signed()).await
        && why.kind() != EtcdErrorKind::Compacted
    {
        warn!(
            event = "store.compaction_failed",
            %why,
            "etcd's history could not be compacted: {why}"
        );
    }

    let status = client
        .status()
        .await
        .inspect_err(|why| debug!(%why, "etcd does not report its size"));
    let Ok(status) = status else { return Ok(None) };
    if let Some(alarm) = status
        .errors
        .into_iter()
        .map(EtcdError::reported)
        .find(|error| error.kind() == EtcdErrorKind::NoSpace)
    {
        return Err(alarm);
    }

    let first = client
        .page(Page {
            key: key.into(),
            end: Vec::new(),
            limit: 1,
            revision: 1,
        })
        .await;
    let compacted = first.is_err_and(|why| why.kind() == EtcdErrorKind::Compacted);
    let quota = (status.quota > 0).then_some(status.quota.unsigned_abs());
    Ok(Some(StoreUsage {
        bytes: status.size.unsigned_abs(),
        quota,
        compacted,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_kept_for_at_least_the_configured_time() {
        let mut history = History::default();
        let retain = Duration::from_secs(40);
        let due = (0..75).filter_map(|second| {
            Some((
                second,
                history.due(second, retain, Mono(Duration::from_secs(second)))?,
            ))
        });
        assert_eq!(Vec::from_iter(due), [(40, 0), (50, 10), (60, 20), (70, 30)]);
    }
}
