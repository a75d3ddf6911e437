//! Measures how far the wall clocks of the other sites are from this site's.
//!
//! Each site publishes its time when it joins, when its clock is stepped, when another site asks,
//! and once an hour. A reading is too early by its delivery time, so small offsets are treated as
//! none.

use std::collections::BTreeMap;
use std::time::Duration;

use jiff::SignedDuration;
use pointsman_base::{Mono, Now, Timestamp};
use serde::{Deserialize, Serialize};

/// The assumed error of a measurement.
pub(super) const UNCERTAINTY: SignedDuration = SignedDuration::from_secs(1);
/// Offsets up to this are neither reported nor corrected.
const TOLERATED: SignedDuration = SignedDuration::from_secs(2);
/// Least and most time between two readings of one site. Each is a write that etcd keeps in its
/// history.
const EVERY: [Duration; 2] = [Duration::from_millis(100), Duration::from_secs(3600)];
/// How long the other sites may take to answer a request for their time.
const ANSWERED_WITHIN: Duration = Duration::from_secs(3);

/// The value of `clocks/SITE`.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Reading {
    at: Timestamp,
    /// All other sites are asked to publish their time.
    asks: bool,
}

/// By how many milliseconds each site's clock is ahead of this site's.
pub(super) type Offsets = BTreeMap<String, i64>;

#[derive(Debug, Default)]
pub(super) struct Clocks {
    offsets: Offsets,
    changed: bool,
    /// Both clocks of this site at an earlier moment, to notice a step of the wall clock.
    anchor: Option<Now>,
    /// When this site last joined the store, and when it last published its time.
    joined: Mono,
    published: Option<Mono>,
    is_asked: bool,
    asks: bool,
}

impl Clocks {
    /// Continues with the measurements of an earlier process: a site that is away cannot be
    /// measured again.
    pub(super) fn new(offsets: Offsets) -> Self {
        Self {
            offsets,
            ..Self::default()
        }
    }

    /// Starts a new round of measurements, because this site has joined the store.
    pub(super) fn measure(&mut self, now: Mono) {
        self.asks = true;
        self.joined = now;
        self.published = None;
    }

    /// Whether readings that this site has asked for on joining may still be on their way.
    pub(super) fn is_measuring(&self, now: Mono) -> bool {
        now.since(self.joined) < ANSWERED_WITHIN
    }

    /// Notices a step of this site's wall clock, and returns it.
    pub(super) fn step(&mut self, now: Now) -> Option<SignedDuration> {
        let anchor = *self.anchor.get_or_insert(now);
        let step = now
            .wall
            .duration_since(anchor.wall + now.mono.since(anchor.mono));
        (step.abs() > UNCERTAINTY).then(|| {
            self.offsets
                .values_mut()
                .for_each(|offset| *offset -= millis(step));
            self.anchor = Some(now);
            self.changed = true;
            self.asks = true;
            step
        })
    }

    /// Processes a reading that another site has just published. Returns whether it shows a new
    /// skew.
    pub(super) fn hear(&mut self, site: &str, reading: Reading, now: Now) -> bool {
        let offset = reading.at.duration_since(now.wall);
        let before = self.offset(site);
        self.offsets.insert(site.to_owned(), millis(offset));
        let has_moved = before.is_none_or(|before| (before - offset).abs() > UNCERTAINTY);
        let is_new_skew = has_moved && offset.abs() > TOLERATED;
        self.changed |= has_moved;
        self.is_asked |= reading.asks;

        // The reading may only have been delivered late.
        self.asks |= is_new_skew;
        is_new_skew
    }

    /// The reading to publish now, if one is due.
    pub(super) fn publish(&mut self, now: Now) -> Option<Reading> {
        let pause = EVERY[usize::from(!(self.asks || self.is_asked))];
        self.published
            .is_none_or(|at| now.mono.since(at) >= pause)
            .then(|| {
                self.published = Some(now.mono);
                self.is_asked = false;
                Reading {
                    at: now.wall,
                    asks: std::mem::take(&mut self.asks),
                }
            })
    }

    /// The offsets, if they must be stored again.
    pub(super) fn take_changed(&mut self) -> Option<&Offsets> {
        std::mem::take(&mut self.changed).then_some(&self.offsets)
    }

    /// How far a site's clock is ahead of this site's; `None` if that was never measured.
    pub(super) fn offset(&self, site: &str) -> Option<SignedDuration> {
        self.offsets
            .get(site)
            .map(|offset| SignedDuration::from_millis(*offset))
    }

    /// The offset of a site's clock, if it is too large to be a measurement error.
    pub(super) fn skew(&self, site: &str) -> Option<SignedDuration> {
        self.offset(site).filter(|offset| offset.abs() > TOLERATED)
    }

    /// The current time by another site's clock. For a site that was never measured the slowest
    /// clock counts, so that nothing ends early.
    pub(super) fn now_at(&self, site: &str, now: Now) -> Now {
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

    /// Forgets the sites that are not configured any more.
    pub(super) fn retain(&mut self, sites: &[String]) {
        self.offsets.retain(|site, _| sites.contains(site));
    }
}

pub(super) fn shifted(at: Timestamp, by: SignedDuration) -> Timestamp {
    at.checked_add(by).unwrap_or(at)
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
        assert_eq!(clocks.step(at(0, 7200)), None);
        assert!(clocks.hear(
            "a",
            Reading {
                at: at(0, 0).wall,
                asks: false
            },
            at(0, 7200)
        ));
        assert_eq!(clocks.now_at("a", at(10, 7210)), at(10, 10));
        assert_eq!(clocks.now_at("unmeasured", at(10, 7210)), at(10, 10));
        assert_eq!(
            clocks.step(at(20, 20)),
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
        one.measure(Mono::default());
        let mut readings = 0;
        for second in 0..3000 {
            let here = at(second, second.cast_signed());
            let there = at(second, 500 + second.cast_signed());
            readings += one
                .publish(here)
                .map(|reading| other.hear("one", reading, there))
                .iter()
                .count();
            readings += other
                .publish(there)
                .map(|reading| one.hear("other", reading, here))
                .iter()
                .count();
        }

        assert_eq!(one.skew("other"), Some(SignedDuration::from_secs(500)));
        assert!(readings <= 6, "{readings}");
    }
}
