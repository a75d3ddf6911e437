//! Compares the daemon's state with what was recorded last, and makes a frame of the difference.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use pointsman_base::{Health, IdSet, Index as _, RegionId, ServiceId};
use pointsman_health_tracker::HealthTracker;
use pointsman_routing::{MovedServices, Setup};
use pointsman_store_protocol::frame::{Body, Frame, FrameKind, Numbers, Region, Site};

use super::frame_content::{Maps, Sources, condition, decision, definition};

/// A snapshot follows once the changes since the last one are larger than this, and larger than
/// that snapshot. So a reader needs few frames, and snapshots take at most about half of the space.
const CHANGES_OCTETS_MIN: usize = 1 << 20;
/// Bytes that the store needs for a frame in addition to its content.
const FRAME_OCTETS: usize = 128;

/// What was last recorded about a service. Values are kept as hashes, to save memory.
#[derive(Debug, Default)]
struct Recorded {
    /// Identifies the service in frames. Unlike its id, this stays the same across reloads.
    number: u32,
    definition_hash: Option<u64>,
    decision_hash: Option<u64>,
    ttl: Option<u32>,
}

/// Makes the frames of one process.
#[derive(Debug, Default)]
pub struct Recorder {
    /// The setup of the last frame; `None` if the next frame starts a recording.
    setup: Option<Arc<Setup>>,
    site: Option<Site>,
    /// By the ids of `setup`.
    services: Vec<Recorded>,
    /// The highest number that a service was given.
    last_number: u32,
    /// The health that services' own checks gave, in the order of [`HealthTracker::places`].
    places: Vec<Option<Health>>,
    /// Services whose TTL or alias addresses may have changed.
    maybe_new_answers: IdSet<ServiceId>,
    /// Services whose decision may have changed.
    maybe_new_decisions: IdSet<ServiceId>,
    /// The size of the last whole frame.
    whole_octets: usize,
    /// The size of the frames since the last whole frame.
    change_octets: usize,
}

impl Recorder {
    /// Notes which services a conclusion has changed. It runs before the table is published, so it
    /// does nothing else.
    pub fn note_moved(&mut self, moved: &MovedServices) {
        self.maybe_new_answers.extend(&moved.answers);
        self.maybe_new_decisions.extend(&moved.picks);
        self.maybe_new_decisions.extend(&moved.portions);
        self.maybe_new_decisions.extend(&moved.places);
    }

    pub(crate) fn note_dialled(&mut self, service: ServiceId) {
        self.maybe_new_decisions.insert(service);
    }

    pub(super) fn has_started(&self) -> bool {
        self.setup.is_some()
    }

    /// The frame for what has changed since the last call; `None` if nothing has.
    pub(crate) fn frame(&mut self, sources: Sources<'_>) -> Option<Frame> {
        let kind = self.next_frame_kind(sources.setup);
        if kind.is_whole() {
            // With nothing on record, everything counts as changed.
            *self = Self::default();
        }

        let mut body = Body::default();
        let mut redefined = IdSet::default();
        if !self.has_setup(sources.setup) {
            body.removed = self.switch_setup(sources.setup, &mut redefined);
        }

        self.note_places(sources.health_tracker);
        body.site = self.changed_site(sources);
        self.add_changed_services(sources, &redefined, &mut body);
        if body == Body::default() {
            return None;
        }

        let body = serde_json::to_string(&body).expect("keys are strings and numbers are finite");
        if kind.is_whole() {
            self.whole_octets = body.len();
        } else {
            self.change_octets += body.len() + FRAME_OCTETS;
        }

        Some(Frame {
            at: sources.now.wall,
            kind,
            body,
        })
    }

    /// Whether the last frame was made with this setup.
    fn has_setup(&self, setup: &Arc<Setup>) -> bool {
        self.setup
            .as_ref()
            .is_some_and(|recorded| Arc::ptr_eq(recorded, setup))
    }

    fn next_frame_kind(&self, setup: &Arc<Setup>) -> FrameKind {
        let Some(previous) = &self.setup else {
            return FrameKind::Start;
        };

        let is_snapshot_due = self.change_octets > self.whole_octets.max(CHANGES_OCTETS_MIN);

        // Frames refer to regions by their position, so a different list needs a snapshot.
        let have_regions_changed = !Arc::ptr_eq(previous, setup)
            && previous
                .config
                .regions
                .names()
                .ne(setup.config.regions.names());

        if is_snapshot_due || have_regions_changed {
            FrameKind::Snapshot
        } else {
            FrameKind::Change
        }
    }

    /// Switches to a new setup, in which services keep their numbers by name. Returns the numbers
    /// of the services that are gone, and adds to `redefined` those whose records may be outdated.
    fn switch_setup(&mut self, setup: &Arc<Setup>, redefined: &mut IdSet<ServiceId>) -> Vec<u32> {
        let old_setup = self.setup.replace(Arc::clone(setup));
        let mut old_services: Vec<Option<Recorded>> = std::mem::take(&mut self.services)
            .into_iter()
            .map(Some)
            .collect();

        let services = &setup.config.services;
        for (id, name) in services.ids().zip(services.names()) {
            if let Some(old_setup) = &old_setup
                && let Some(old_id) = old_setup.config.services.id(name)
                && let Some(recorded) = old_services[old_id.position()].take()
            {
                if !can_reuse_recording(setup, id, old_setup, old_id) {
                    redefined.insert(id);
                }
                self.services.push(recorded);
            } else {
                redefined.insert(id);
                self.last_number += 1;
                self.services.push(Recorded {
                    number: self.last_number,
                    ..Recorded::default()
                });
            }
        }

        let removed = old_services.into_iter().flatten();
        removed.map(|recorded| recorded.number).collect()
    }

    /// Notes the services whose own checks have changed their health in some region. That can
    /// happen without a change of any answer.
    fn note_places(&mut self, health_tracker: &HealthTracker) {
        self.places.resize(health_tracker.places.len(), None);
        for (((service, _), state), recorded) in health_tracker.places.iter().zip(&mut self.places)
        {
            let health = state.known_health();
            if *recorded != health {
                *recorded = health;
                self.maybe_new_decisions.insert(*service);
            }
        }
    }

    /// The state of this site and its regions; `None` if it is the same as in the last frame.
    fn changed_site(&mut self, sources: Sources<'_>) -> Option<Site> {
        let regions = sources.setup.config.regions.ids();
        let site = Site {
            regions: regions.map(|id| self.region(sources, id)).collect(),
            blind: sources.health_tracker.self_check.blind().is_some(),
        };
        if self.site.as_ref() == Some(&site) {
            return None;
        }

        self.site = Some(site.clone());
        Some(site)
    }

    fn region(&self, sources: Sources<'_>, id: RegionId) -> Region {
        let state = &sources.health_tracker.regions[id];
        let recorded = self
            .site
            .as_ref()
            .and_then(|site| site.regions[id.position()].condition.as_ref());

        // The text of the reason can change with every probe. The text that came with the flip
        // stays on record, so that probes alone cause no frames.
        let condition = state.known().map(|known| match recorded {
            Some(recorded) if recorded.health == known.health && recorded.since == known.since => {
                recorded.clone()
            }
            _ => condition(known),
        });

        Region {
            name: sources.setup.config.regions.name(id).to_string(),
            condition,
            unmeasured: state.unknown_since().is_some() || !state.measured(),
            order: sources.traffic.override_of(id).cloned(),
            quarantined: sources.outside.quarantined.contains(&id),
        }
    }

    /// Adds the definitions, decisions and TTLs that differ from the recorded ones. Services with
    /// the same decision or TTL share one entry.
    fn add_changed_services(
        &mut self,
        sources: Sources<'_>,
        redefined: &IdSet<ServiceId>,
        body: &mut Body,
    ) {
        let services = &sources.setup.config.services;
        let maybe_new_decisions = std::mem::take(&mut self.maybe_new_decisions);
        let mut candidates = std::mem::take(&mut self.maybe_new_answers);
        candidates.extend(&maybe_new_decisions);
        candidates.extend(redefined);

        let mut decisions = ServicesByValue::new();
        let mut ttls = ServicesByValue::new();
        let mut maps = Maps::default();
        for id in candidates.iter() {
            // The ids after those of the configuration belong to ALIAS records.
            if id.position() >= services.len() {
                break;
            }

            let service = &services[id];
            let recorded = &mut self.services[id.position()];

            // The addresses of alias targets and pools can change without a reload.
            let has_dynamic_records = !service.aliases.is_empty() || !service.pools.is_empty();
            if redefined.contains(id) || has_dynamic_records {
                let definition = definition(sources, id, &mut maps);
                if update_recorded(&mut recorded.definition_hash, hash(&definition)) {
                    body.defined.push((recorded.number, definition));
                }
            }

            if redefined.contains(id) || maybe_new_decisions.contains(id) {
                let decision = decision(sources, id);
                if update_recorded(&mut recorded.decision_hash, hash(&decision)) {
                    decisions.entry(decision).or_default().push(recorded.number);
                }
            }

            let choice = sources.traffic.choice(id);
            let ttl = choice.map_or(0, |choice| sources.aliases.ttl(service, choice));
            if update_recorded(&mut recorded.ttl, ttl) {
                ttls.entry(ttl).or_default().push(recorded.number);
            }
        }

        body.decisions = decisions.into_iter().collect();
        body.ttls = ttls.into_iter().collect();
    }
}

/// Whether what was recorded about a service before a reload still holds after it, unless
/// [`MovedServices`] lists the service.
fn can_reuse_recording(new: &Setup, id: ServiceId, old: &Setup, old_id: ServiceId) -> bool {
    let service = &new.config.services[id];
    let is_served =
        |name| new.image.service(name) == Some(id) && old.image.service(name) == Some(old_id);

    // Views, the service's own checks and aliases also depend on other parts of the configuration.
    new.is_service_unchanged(id, old, old_id)
        && new.viewers.is_none()
        && service.layers.is_empty()
        && service.aliases.is_empty()
        && service.names.iter().all(|(name, _)| is_served(name))
}

/// The numbers of the services that share each value.
type ServicesByValue<T> = HashMap<T, Numbers>;

/// Replaces a recorded value. Returns whether it has changed.
fn update_recorded<T: PartialEq + Copy>(recorded: &mut Option<T>, value: T) -> bool {
    recorded.replace(value) != Some(value)
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}
