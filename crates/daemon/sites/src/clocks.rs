//! Measures how far the wall clocks of the other sites are from this site's.
//!
//! Each site publishes its time when it joins, when its clock is stepped, when another site asks,
//! and once an hour. A reading is already old by its delivery time when it arrives, so small
//! offsets are ignored.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;
use pointsman_base::{Mono, Now, Timestamp, rounded_span};
use serde::{Deserialize, Serialize};

use crate::change::{LocalWrite, SitesChange, local_write};
use crate::content::from_json;
use crate::{CLOCKS_KEY, Sites};

/// The assumed error of a measurement.
pub(super) const UNCERTAINTY: SignedDuration = SignedDuration::from_secs(1);
/// Offsets up to this are neither reported nor corrected.
const TOLERATED_OFFSET: SignedDuration = SignedDuration::from_secs(2);
/// The shortest time between two readings of one site. Each reading is a write that etcd keeps in
/// its history.
const READING_INTERVAL_MIN: Duration = Duration::from_millis(100);
/// The time between two readings of one site if no site requests one.
const READING_INTERVAL_MAX: Duration = Duration::from_secs(3600);
/// How long the other sites may take to answer a request for their time.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

/// The value of `clocks/SITE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Reading {
    at: Timestamp,
    /// All other sites are asked to publish their time.
    #[serde(rename = "asks")]
    requests_readings: bool,
}

/// By how many milliseconds each site's clock is ahead of this site's.
pub(super) type Offsets = BTreeMap<String, i64>;

/// The offsets of the other sites' clocks, and the schedule of this site's readings.
#[derive(Debug, Default)]
pub(super) struct Clocks {
    offsets: Offsets,
    /// The offsets must be stored again.
    has_changed: bool,
    /// Both clocks of this site at an earlier moment, to detect a step of the wall clock.
    baseline: Option<Now>,
    /// When this site last joined the store.
    joined_at: Mono,
    /// When this site last published its time.
    published_at: Option<Mono>,
    /// Another site has requested this site's time.
    is_reading_requested: bool,
    /// This site's next reading requests the time of all other sites.
    needs_readings: bool,
}

impl Clocks {
    /// Continues with the measurements of an earlier process, because a disconnected site cannot be
    /// measured again.
    pub(super) fn new(offsets: Offsets) -> Self {
        Self {
            offsets,
            ..Self::default()
        }
    }

    /// Starts a new round of measurements, because this site has joined the store.
    pub(super) fn start_measuring(&mut self, now: Mono) {
        self.needs_readings = true;
        self.joined_at = now;
        self.published_at = None;
    }

    /// Whether the readings that this site requested on joining may still be on their way.
    fn is_measuring(&self, now: Mono) -> bool {
        now.since(self.joined_at) < ANSWER_WAIT
    }

    /// Detects a step of this site's wall clock, and corrects the offsets for it. Returns the step.
    fn detect_step(&mut self, now: Now) -> Option<SignedDuration> {
        let baseline = *self.baseline.get_or_insert(now);
        let expected_wall = baseline.wall + now.mono.since(baseline.mono);
        let step = now.wall.duration_since(expected_wall);
        if step.abs() <= UNCERTAINTY {
            return None;
        }

        for offset in self.offsets.values_mut() {
            *offset -= millis(step);
        }
        self.baseline = Some(now);
        self.has_changed = true;
        self.needs_readings = true;
        Some(step)
    }

    /// Records a reading that another site has just published. Returns whether it shows a new skew.
    fn record_reading(&mut self, site: &str, reading: Reading, now: Now) -> bool {
        let offset = reading.at.duration_since(now.wall);
        let previous = self.offset(site);
        self.offsets.insert(site.to_owned(), millis(offset));

        let has_moved = previous.is_none_or(|previous| (previous - offset).abs() > UNCERTAINTY);
        self.has_changed |= has_moved;
        self.is_reading_requested |= reading.requests_readings;

        // A reading that was delivered late looks like a skew, so measure again.
        let is_new_skew = has_moved && offset.abs() > TOLERATED_OFFSET;
        self.needs_readings |= is_new_skew;
        is_new_skew
    }

    /// The reading to publish now, if one is due.
    pub(super) fn take_due_reading(&mut self, now: Now) -> Option<Reading> {
        let interval = if self.needs_readings || self.is_reading_requested {
            READING_INTERVAL_MIN
        } else {
            READING_INTERVAL_MAX
        };
        if let Some(published_at) = self.published_at
            && now.mono.since(published_at) < interval
        {
            return None;
        }

        self.published_at = Some(now.mono);
        self.is_reading_requested = false;
        Some(Reading {
            at: now.wall,
            requests_readings: std::mem::take(&mut self.needs_readings),
        })
    }

    /// The offsets, if they must be stored again.
    fn take_changed(&mut self) -> Option<&Offsets> {
        std::mem::take(&mut self.has_changed).then_some(&self.offsets)
    }

    /// How far a site's clock is ahead of this site's; `None` if that was never measured.
    pub(super) fn offset(&self, site: &str) -> Option<SignedDuration> {
        self.offsets
            .get(site)
            .map(|offset| SignedDuration::from_millis(*offset))
    }

    /// The offset of a site's clock, if it is too large to be a measurement error.
    fn skew(&self, site: &str) -> Option<SignedDuration> {
        self.offset(site)
            .filter(|offset| offset.abs() > TOLERATED_OFFSET)
    }

    /// The current time by another site's clock. For a site that was never measured, the clock that
    /// is furthest behind is used, so that no order expires early.
    fn now_at(&self, site: &str, now: Now) -> Now {
        let skew = if self.offsets.contains_key(site) {
            self.skew(site)
        } else {
            self.offsets
                .keys()
                .filter_map(|site| self.skew(site))
                .filter(SignedDuration::is_negative)
                .min()
        };

        Now {
            wall: shifted(now.wall, skew.unwrap_or_default()),
            ..now
        }
    }

    /// Forgets the sites that are no longer configured.
    pub(super) fn retain(&mut self, sites: &[String]) {
        self.offsets.retain(|site, _| sites.contains(site));
    }
}

impl Sites {
    /// Detects a step of this site's clock. Returns the writes that store new offsets, and the
    /// corrected times of owed orders.
    #[must_use]
    pub fn watch_clock(&mut self, now: Now) -> Vec<LocalWrite> {
        let step = self.clocks.detect_step(now);

        let mut writes = Vec::new();
        if let Some(offsets) = self.clocks.take_changed() {
            writes.push(local_write(CLOCKS_KEY, Some(offsets)));
        }
        if let Some(step) = step {
            self.orders.shift_times(step);
            if self.orders.has_owed() {
                writes.push(self.store_owed_orders());
            }
        }
        writes
    }

    /// Applies another site's key `clocks/SITE`. Returns a warning if it shows a new skew.
    pub(super) fn apply_clock_reading(
        &mut self,
        site: &str,
        text: Option<&str>,
        now: Now,
    ) -> Option<SitesChange> {
        let reading = from_json(text?)?;
        let is_new_skew = self.clocks.record_reading(site, reading, now);
        if !is_new_skew {
            return None;
        }

        let skew = self.describe_skew(site)?;
        Some(SitesChange::ClockSkew(format!(
            "{site}: {skew}; check the time synchronisation of both sites"
        )))
    }

    /// The current time by a site's clock.
    pub fn now_at(&self, site: &str, now: Now) -> Now {
        if site == self.name {
            now
        } else {
            self.clocks.now_at(site, now)
        }
    }

    /// Whether this site ends orders that have expired. The leader does, and so does a site that
    /// cannot use the store.
    ///
    /// A leader that has just joined first waits for the other sites' clock readings, because its
    /// own clock may be wrong after a reboot.
    pub fn may_expire(&self, now: Mono) -> bool {
        let awaits_readings = self.clocks.is_measuring(now) && self.peers.reports.len() > 1;
        self.cut_off().is_some() || (self.leads() && !awaits_readings)
    }

    /// How a site's clock differs from this site's; `None` if it does not.
    pub(super) fn describe_skew(&self, site: &str) -> Option<String> {
        let skew = self.clocks.skew(site)?;
        let seconds = skew.unsigned_abs().as_secs_f64().round() as u64;
        let direction = if skew.is_negative() {
            "behind"
        } else {
            "ahead of"
        };

        Some(format!(
            "its clock is {} {direction} that of {}",
            rounded_span(Duration::from_secs(seconds)),
            self.name
        ))
    }
}

/// Moves a time; returns it unchanged if the result would be out of range.
pub(super) fn shifted(time: Timestamp, offset: SignedDuration) -> Timestamp {
    time.checked_add(offset).unwrap_or(time)
}

fn millis(span: SignedDuration) -> i64 {
    i64::try_from(span.as_millis()).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(mono: u64, wall: i64) -> Now {
        Now {
            mono: Mono(Duration::from_secs(mono)),
            wall: Timestamp::from_second(wall).unwrap(),
        }
    }

    #[test]
    fn another_sites_time_survives_a_step_of_this_sites_clock() {
        let mut clocks = Clocks::default();
        assert_eq!(clocks.detect_step(at(0, 7200)), None);
        assert!(clocks.record_reading(
            "a",
            Reading {
                at: at(0, 0).wall,
                requests_readings: false
            },
            at(0, 7200)
        ));
        assert_eq!(clocks.now_at("a", at(10, 7210)), at(10, 10));
        assert_eq!(clocks.now_at("unmeasured", at(10, 7210)), at(10, 10));
        assert_eq!(
            clocks.detect_step(at(20, 20)),
            Some(SignedDuration::from_secs(-7200))
        );
        assert_eq!(
            (clocks.skew("a"), clocks.now_at("a", at(20, 20))),
            (None, at(20, 20))
        );
    }

    #[test]
    fn sites_with_a_constant_skew_stop_asking_each_other() {
        let mut one = Clocks::default();
        let mut other = Clocks::default();
        one.start_measuring(Mono::default());
        let mut readings = 0;
        for second in 0..3000 {
            let here = at(second, second.cast_signed());
            let there = at(second, 500 + second.cast_signed());
            readings += one
                .take_due_reading(here)
                .map(|reading| other.record_reading("one", reading, there))
                .iter()
                .count();
            readings += other
                .take_due_reading(there)
                .map(|reading| one.record_reading("other", reading, here))
                .iter()
                .count();
        }

        assert_eq!(one.skew("other"), Some(SignedDuration::from_secs(500)));
        assert!(readings <= 6, "{readings}");
    }
}
