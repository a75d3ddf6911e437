//! A region's change of health.
//!
//! ```text
//!            ┌──────────── known ────────────┐
//!            │ healthy ⇄ degraded            │   a flip leads from the last known health
//!  never ──► │    ⇅          ⇅               │   to the next known one; unknown only hides
//!  known     │ no_quorum ⇄ unreachable       │   the last known one and is not a flip
//!            └───────────────────────────────┘
//! ```
//! The first measurement of a region that was never known is not a flip, whatever it shows.
//! Automatic role changes act on a region only once it has been seen healthy.

use pointsman_base::{Health, Now, RegionId, Timestamp};

use super::{Assessment, Why};

/// A change of a region's known health.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Flip {
    /// Region that changed.
    pub region: RegionId,
    /// Its last known health before.
    pub from: Health,
    /// Its health now.
    pub to: Health,
    /// When the change was decided.
    pub at: Timestamp,
    /// Reason for the new health.
    pub why: Why,
    /// Counts the flips of this region. Kept in the store, so that every process gives the same
    /// flip the same number.
    pub generation: u64,
}

/// What is known about a region's health. This is the part that is kept in the store.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
pub struct Known {
    /// The last known health.
    pub health: Health,
    /// When the region's health changed to this value.
    pub since: Timestamp,
    /// Reason for this health.
    pub why: Why,
    /// The number of the flip that led here; 0 before the first.
    pub generation: u64,
    /// The number of the flip that took the region out of service; `None` while it serves, and if
    /// it was never seen to serve. A workflow starts once per such episode, however the region's
    /// health changes while it is bad.
    pub episode: Option<u64>,
    /// The region has been seen healthy, so automatic role changes may act on it.
    pub armed: bool,
}

/// The fields of [`Known`] whose change must be stored. A new reason for the same health is left
/// out.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KnownChangeKey {
    health: Health,
    generation: u64,
    episode: Option<u64>,
    armed: bool,
}

impl Known {
    /// The value to compare in order to find out whether this state must be stored again.
    pub fn change_key(&self) -> KnownChangeKey {
        KnownChangeKey {
            health: self.health,
            generation: self.generation,
            episode: self.episode,
            armed: self.armed,
        }
    }

    /// The state after the first measurement of a region, which is not a flip.
    fn first(health: Health, why: Why, at: Timestamp) -> Self {
        Self {
            health,
            since: at,
            why,
            generation: 0,
            episode: None,
            armed: health == Health::Healthy,
        }
    }

    /// Changes to another health, and counts the flip.
    fn flip_to(&mut self, health: Health, why: Why, at: Timestamp) {
        self.generation += 1;

        // A change from one bad health to another continues the episode.
        if health.serves() {
            self.episode = None;
        } else if self.health.serves() {
            self.episode = Some(self.generation);
        }

        self.health = health;
        self.since = at;
        self.why = why;
    }
}

/// The present health of a region.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct RegionState {
    known: Option<Known>,
    /// Set while the region cannot be measured.
    unmeasured: Option<Unmeasured>,
    /// This process has measured the region at least once.
    measured: bool,
}

/// Why a region cannot be measured at present, and since when.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Unmeasured {
    why: Why,
    since: Now,
}

impl RegionState {
    /// Starts from what an earlier process knew.
    pub fn restored(known: Known) -> Self {
        Self {
            known: Some(known),
            ..Self::default()
        }
    }

    /// Records an assessment, and returns the flip if it causes one.
    pub fn record_assessment(
        &mut self,
        region: RegionId,
        assessment: Assessment,
        now: Now,
    ) -> Option<Flip> {
        let Assessment { health, why } = assessment;
        if health == Health::Unknown {
            let since = self.unknown_since().unwrap_or(now);
            self.unmeasured = Some(Unmeasured { why, since });
            return None;
        }

        self.unmeasured = None;
        self.measured = true;

        let Some(known) = &mut self.known else {
            self.known = Some(Known::first(health, why, now.wall));
            return None;
        };

        known.armed |= health == Health::Healthy;
        let from = known.health;
        if from == health {
            known.why = why;
            return None;
        }

        known.flip_to(health, why.clone(), now.wall);
        Some(Flip {
            region,
            from,
            to: health,
            at: now.wall,
            why,
            generation: known.generation,
        })
    }

    /// The present health: the last known one, or `Unknown` while the region cannot be measured.
    pub fn health(&self) -> Health {
        match (&self.unmeasured, &self.known) {
            (None, Some(known)) => known.health,
            _ => Health::Unknown,
        }
    }

    /// The last known health and its history.
    pub fn known(&self) -> Option<&Known> {
        self.known.as_ref()
    }

    /// The last known health, if there is one.
    pub fn known_health(&self) -> Option<Health> {
        self.known.as_ref().map(|known| known.health)
    }

    /// Reason for the present health.
    pub fn why(&self) -> Why {
        match (&self.unmeasured, &self.known) {
            (Some(unmeasured), _) => unmeasured.why.clone(),
            (None, Some(known)) => known.why.clone(),
            (None, None) => Why {
                description: "not measured yet".to_owned(),
                ..Why::default()
            },
        }
    }

    /// Since when the region cannot be measured; `None` if it can.
    pub fn unknown_since(&self) -> Option<Now> {
        self.unmeasured.as_ref().map(|unmeasured| unmeasured.since)
    }

    /// Whether this process has measured the region, rather than restored what an earlier one knew.
    pub fn measured(&self) -> bool {
        self.measured
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::Mono;

    use super::*;

    fn run(healths: &[Health]) -> (Vec<String>, RegionState) {
        let mut now = Now {
            mono: Mono::default(),
            wall: Timestamp::UNIX_EPOCH,
        };
        let mut state = RegionState::default();
        let mut flips = Vec::new();
        for health in healths {
            now = now.after(Duration::from_secs(1));
            let assessment = Assessment {
                health: *health,
                why: Why::default(),
            };
            if let Some(flip) = state.record_assessment(RegionId(0), assessment, now) {
                flips.push(format!("{}:{}>{}", flip.generation, flip.from, flip.to));
            }
        }

        (flips, state)
    }

    use Health::{Degraded, Healthy, NoQuorum, Unknown, Unreachable};

    #[test]
    fn unknown_flips_nothing() {
        let (flips, state) = run(&[Healthy, Unknown, NoQuorum, Unknown, NoQuorum, Unknown]);
        assert_eq!(flips, ["1:healthy>no_quorum"]);
        assert_eq!(
            (state.health(), state.known_health()),
            (Unknown, Some(NoQuorum))
        );
        assert_eq!(run(&[Healthy, Unknown, Unknown, Healthy]).0, [""; 0]);
    }

    #[test]
    fn what_is_found_bad_at_first_flips_nothing_and_arms_nothing() {
        let (flips, state) = run(&[NoQuorum, Unreachable]);
        assert_eq!(flips, ["1:no_quorum>unreachable"]);
        let known = state.known().unwrap();
        assert_eq!((known.armed, known.episode), (false, None));
        assert!(run(&[Unknown, NoQuorum]).0.is_empty());
        assert!(
            run(&[Degraded, NoQuorum])
                .1
                .known()
                .is_some_and(|known| !known.armed)
        );
    }

    #[test]
    fn one_episode_from_serving_to_serving() {
        let episode = |healths: &[Health]| run(healths).1.known().unwrap().episode;
        assert_eq!(episode(&[Healthy, NoQuorum]), Some(1));
        assert_eq!(
            episode(&[Healthy, NoQuorum, Unreachable, NoQuorum]),
            Some(1)
        );
        assert_eq!(episode(&[Healthy, NoQuorum, Degraded]), None);
        assert_eq!(episode(&[Healthy, NoQuorum, Degraded, NoQuorum]), Some(3));
        assert_eq!(episode(&[Healthy, Degraded]), None);
    }
}
