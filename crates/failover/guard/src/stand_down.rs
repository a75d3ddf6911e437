//! Decides when a guard stands down, and when it stops its writer all the same.
//!
//! A guard stops a writer that has lost etcd only so that an unattended failover can rely on that.
//! While no such failover can start, or the guard is about to lose etcd for good, the stop would be
//! an outage and nothing else. The guard then withdraws its record, so that a promotion asks.

use std::time::Duration;

use pointsman_base::Mono;

use super::trust::{Permission, Reading};

/// A guard stands down this long before a certificate expires, because it needs etcd to do so.
const BEFORE_EXPIRY: Duration = Duration::from_secs(30);

/// What one guard process knows about standing down.
#[derive(Debug)]
pub(super) struct StandDown {
    /// When the first certificate expires that the guard needs for etcd.
    expires_at: Option<Mono>,
    /// Set while the guard has stood down: a revision of etcd at which its region had no bar.
    since: Option<i64>,
    /// The revision of the last read.
    revision: i64,
    /// The last read has shown a bar that was written after the guard stood down.
    has_new_bar: bool,
}

impl StandDown {
    /// `since`: what the previous process has passed on.
    pub fn new(since: Option<i64>) -> Self {
        Self {
            expires_at: None,
            since,
            revision: 0,
            has_new_bar: false,
        }
    }

    pub fn since(&self) -> Option<i64> {
        self.since
    }

    pub fn set_expiry(&mut self, at: Option<Mono>) {
        self.expires_at = at;
    }

    /// Why the guard should stand down, as a clause; `None` if it should vouch.
    pub fn reason(&self, reading: &Reading, now: Mono) -> Option<String> {
        if self.expires_at.is_some_and(|at| at <= now + BEFORE_EXPIRY) {
            return Some("a certificate that it needs for etcd expires".to_owned());
        }
        reading.stand_down.clone()
    }

    /// `was_permitted`: the guard has read etcd without a break, so [`super::trust::Trust`] has
    /// already ignored the bars of another history.
    pub fn note_reading(
        &mut self,
        reading: &Reading,
        permission: &Permission,
        was_permitted: bool,
    ) {
        self.revision = reading.position.revision;

        // Suppose that etcd was lost, and is restored from a snapshot that was taken before this
        // server became the writer. That snapshot's bar must not stop the only writer.
        self.has_new_bar = match (permission, &reading.bar, self.since) {
            (Permission::Barred(_), _, Some(_)) if was_permitted => true,
            (Permission::Barred(_), Some(bar), Some(since)) => bar.revision > since || bar.rebuilt,
            _ => false,
        };
    }

    /// The guard has stood down on the basis of the last read, or still does. The revision only
    /// falls, which it does if etcd goes backwards.
    pub fn begin(&mut self) {
        let since = self.since.unwrap_or(self.revision);
        self.since = Some(since.min(self.revision));
    }

    pub fn end(&mut self) {
        self.since = None;
        self.has_new_bar = false;
    }

    /// Whether another region has got the writer while this guard stood down.
    pub fn is_replaced(&self) -> bool {
        self.has_new_bar
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stored::Bar;
    use crate::trust::Position;

    fn reading(revision: i64, bar: Option<Bar>) -> Reading {
        Reading {
            position: Position { revision, head: 1 },
            has_series: true,
            record: None,
            stand_down: None,
            writer_elsewhere: None,
            bar,
            doubt: None,
            overridden: false,
        }
    }

    #[test]
    fn after_an_outage_of_etcd_only_a_later_bar_stops_the_writer() {
        let is_replaced = |text: &str, revision| {
            let mut stand_down = StandDown::new(Some(50));
            let barred = reading(90, Some(Bar::read(text, revision)));
            stand_down.note_reading(&barred, &Permission::Barred(text.to_owned()), false);
            stand_down.is_replaced()
        };

        assert!(is_replaced("move-8", 51));
        assert!(!is_replaced("move-7", 40));
        assert!(is_replaced(&Bar::rebuilt_text("move-8"), 40));
    }

    #[test]
    fn a_guard_stands_down_thirty_seconds_before_a_certificate_expires() {
        let second = |seconds| Mono(Duration::from_secs(seconds));
        let mut stand_down = StandDown::new(None);
        stand_down.set_expiry(Some(second(100)));

        let stands_down =
            [69, 70, 500].map(|now| stand_down.reason(&reading(1, None), second(now)).is_some());
        assert_eq!(stands_down, [false, true, true]);
    }
}
