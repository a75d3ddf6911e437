//! Notices another running guard with the same name, as after a host was cloned.
//!
//! Each of the two keeps replacing the other's lease in their common key. A promotion would take
//! the stop of one server for the stop of both.

use std::time::Duration;

use pointsman_base::Mono;

/// A late request of the previous process, or a restore of etcd, replaces the lease once.
const REPLACEMENTS_MIN: u32 = 3;

/// The times that this process has found its lease replaced.
#[derive(Debug, Default)]
pub(super) struct Twin {
    replacements: u32,
    /// When they cease to count.
    counts_until: Mono,
}

impl Twin {
    /// `lease`: the length of the guard's lease. A twin that is cut off stops its server within
    /// that time.
    pub fn note_replacement(&mut self, lease: Duration, now: Mono) {
        if now >= self.counts_until {
            self.replacements = 0;
        }
        self.replacements = self.replacements.saturating_add(1);
        self.counts_until = now + lease * 2;
    }

    pub fn exists(&self, now: Mono) -> bool {
        self.replacements >= REPLACEMENTS_MIN && now < self.counts_until
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_repeated_replacements_prove_a_twin() {
        let second = |seconds| Mono(Duration::from_secs(seconds));
        let exists = |replaced_at: &[u64], now| {
            let mut twin = Twin::default();
            for at in replaced_at {
                twin.note_replacement(Duration::from_secs(18), second(*at));
            }
            twin.exists(second(now))
        };

        assert!(exists(&[1, 2, 3], 38));
        assert!(!exists(&[1, 2, 3], 39));
        assert!(!exists(&[1, 2], 3));
        assert!(!exists(&[1, 100, 200], 200));
    }
}
