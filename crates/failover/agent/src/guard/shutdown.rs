//! Notices that a server which shuts down is still writing its data, as in a long checkpoint.

use std::time::Duration;

use pointsman_base::Mono;

/// Each step is a write to etcd, which all sites read.
const STEP_EVERY: Duration = Duration::from_secs(3);
/// A server that hangs may still write to its log of messages, or to a standby's connection.
const STEP_BYTES: u64 = 128 * 1024;

/// Counts the steps of all shutdowns that a guard process has seen.
#[derive(Debug, Default)]
pub(super) struct ShutdownProgress {
    steps: u32,
    /// When the last step was counted or the shutdown began, and what the server had written then.
    last: Option<(Mono, u64)>,
}

impl ShutdownProgress {
    /// `written`: the bytes that the server has written since its start; `None` unless it is shutting
    /// down. Returns the number of steps.
    pub fn observe(&mut self, written: Option<u64>, now: Mono) -> u32 {
        let Some(written) = written else {
            self.last = None;
            return self.steps;
        };

        let (at, before) = *self.last.get_or_insert((now, written));
        if now.since(at) >= STEP_EVERY && written.saturating_sub(before) >= STEP_BYTES {
            self.steps = self.steps.wrapping_add(1);
            self.last = Some((now, written));
        }
        self.steps
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The steps after ten seconds in which a server writes this much each second.
    fn steps(rate: u64) -> u32 {
        let mut progress = ShutdownProgress::default();
        let each = (0..=10).map(|second| {
            let written = 1_000_000_000 + rate * second;
            progress.observe(Some(written), Mono(Duration::from_secs(second)))
        });
        each.fold(0, u32::max)
    }

    #[test]
    fn only_a_server_that_writes_its_data_makes_progress() {
        assert_eq!([0, 500, 10_000_000].map(steps), [0, 0, 3]);
    }
}
