//! Watches the size of etcd, and compacts its history if the configuration allows that.

use std::collections::VecDeque;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::EtcdStore;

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

/// Time between two requests for etcd's size.
pub(super) fn interval(options: &EtcdStore) -> Duration {
    options
        .retain_history
        .map_or(EVERY, |retain| EVERY.min(retain / STEPS))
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
