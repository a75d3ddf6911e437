//! Compares the daemon's state with what was recorded last, and makes a frame of the difference.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher as _};
use std::sync::Arc;

use pointsman_base::{Health, IdSet, Index as _, Now, ServiceId, Timestamp, stable_hash};
use pointsman_config::SwitchedBy;
use pointsman_health_tracker::HealthTracker;
use pointsman_policy::Audience;
use pointsman_region::Known;
use pointsman_routing::{MovedServices, Outside, Setup, Traffic};
use pointsman_store_protocol::frame::{
    Body, Condition, Decision, Definition, Frame, FrameKind, Numbers, Pick, RecordedDial, Region,
    Site,
};
use pointsman_wire::ShowRdata;

use crate::zones::aliases::Aliases;

/// A snapshot follows once the changes since the last one are larger than this, and larger than
/// that snapshot. So a reader needs few frames, and snapshots take at most about half of the space.
const CHANGES_OCTETS_MIN: usize = 1 << 20;
/// Bytes that the store needs for a frame in addition to its content.
const FRAME_OCTETS: usize = 128;

/// Everything that is recorded.
#[derive(Clone, Copy)]
pub(crate) struct Sources<'a> {
    pub setup: &'a Arc<Setup>,
    pub health_tracker: &'a HealthTracker,
    pub traffic: &'a Traffic,
    pub aliases: &'a Aliases,
    pub outside: &'a Outside,
    pub now: Now,
}

/// What was last recorded about a service. Values are kept as hashes, to save memory.
#[derive(Debug, Default)]
struct Recorded {
    number: u32,
    definition: Option<u64>,
    decision: Option<u64>,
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
    next_number: u32,
    /// The health that services' own checks gave, in the order of [`HealthTracker::places`].
    places: Vec<Option<Health>>,
    /// Services whose TTL or alias addresses may have changed.
    answered: IdSet<ServiceId>,
    /// Services whose decision may have changed.
    decided: IdSet<ServiceId>,
    /// Size of the last whole frame, and of the frames since.
    whole_octets: usize,
    change_octets: usize,
}

impl Recorder {
    /// Notes which services a conclusion has changed. It runs before the table is published, so it
    /// does nothing else.
    pub fn note_moved(&mut self, moved: &MovedServices) {
        self.answered.extend(&moved.answers);
        self.decided.extend(&moved.picks);
        self.decided.extend(&moved.portions);
        self.decided.extend(&moved.places);
    }

    pub(crate) fn note_dialled(&mut self, service: ServiceId) {
        self.decided.insert(service);
    }

    pub(super) fn has_started(&self) -> bool {
        self.setup.is_some()
    }

    /// The frame for what has changed since the last call; `None` if nothing has.
    pub(crate) fn frame(&mut self, from: Sources<'_>) -> Option<Frame> {
        let config = &from.setup.config;
        let is_due = self.change_octets > self.whole_octets.max(CHANGES_OCTETS_MIN);
        let is_reloaded = !self
            .setup
            .as_ref()
            .is_some_and(|setup| Arc::ptr_eq(setup, from.setup));
        let kind = match &self.setup {
            None => FrameKind::Start,
            Some(_) if is_due => FrameKind::Snapshot,
            Some(old) if is_reloaded && !old.config.regions.names().eq(config.regions.names()) => {
                FrameKind::Snapshot
            }
            Some(_) => FrameKind::Change,
        };

        if kind.is_whole() {
            *self = Self::default();
        }

        let mut body = Body::default();
        let mut redefined = IdSet::default();
        if is_reloaded || kind.is_whole() {
            body.removed = self.renumber(from.setup, &mut redefined);
        }

        self.note_places(from.health_tracker);
        body.site = self.changed_site(from);
        self.add_services(from, &redefined, &mut body);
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
            at: from.now.wall,
            kind,
            body,
        })
    }

    /// Adopts a new setup, in which services keep their numbers by name. Returns the numbers of
    /// those that are gone, and adds to `redefined` those whose records may be outdated.
    fn renumber(&mut self, setup: &Arc<Setup>, redefined: &mut IdSet<ServiceId>) -> Vec<u32> {
        let old = self.setup.replace(Arc::clone(setup));
        let mut before: Vec<_> = std::mem::take(&mut self.services)
            .into_iter()
            .map(Some)
            .collect();
        for (now, name) in setup
            .config
            .services
            .ids()
            .zip(setup.config.services.names())
        {
            let id = old.as_ref().and_then(|old| old.config.services.id(name));
            if !old
                .as_ref()
                .zip(id)
                .is_some_and(|(old, id)| is_recorded_alike(setup, now, old, id))
            {
                redefined.insert(now);
            }

            let recorded = id
                .and_then(|id| before[id.position()].take())
                .unwrap_or_else(|| {
                    self.next_number += 1;
                    Recorded {
                        number: self.next_number,
                        ..Recorded::default()
                    }
                });
            self.services.push(recorded);
        }

        before
            .into_iter()
            .flatten()
            .map(|recorded| recorded.number)
            .collect()
    }

    /// Services' own checks can change without changing an answer.
    fn note_places(&mut self, health_tracker: &HealthTracker) {
        self.places.resize(health_tracker.places.len(), None);
        for (((service, _), state), recorded) in health_tracker.places.iter().zip(&mut self.places)
        {
            if std::mem::replace(recorded, state.known_health()) != state.known_health() {
                self.decided.insert(*service);
            }
        }
    }

    fn changed_site(&mut self, from: Sources<'_>) -> Option<Site> {
        let regions = &from.setup.config.regions;
        let regions = regions.ids().map(|id| {
            let state = &from.health_tracker.regions[id];

            // The text can change with every probe. The one that came with the flip is kept.
            let before = self
                .site
                .as_ref()
                .and_then(|site| site.regions[id.position()].condition.as_ref());
            let condition = state.known().map(|known| {
                let same = before.filter(|it| (it.health, it.since) == (known.health, known.since));
                same.map_or_else(|| condition(known), Condition::clone)
            });
            Region {
                name: regions.name(id).to_string(),
                condition,
                unmeasured: state.unknown_since().is_some() || !state.measured(),
                order: from.traffic.override_of(id).cloned(),
                quarantined: from.outside.quarantined.contains(&id),
            }
        });
        let site = Site {
            regions: regions.collect(),
            blind: from.health_tracker.self_check.blind().is_some(),
        };
        (self.site.as_ref() != Some(&site)).then(|| self.site.insert(site).clone())
    }

    fn add_services(&mut self, from: Sources<'_>, redefined: &IdSet<ServiceId>, body: &mut Body) {
        let services = &from.setup.config.services;
        let decided = std::mem::take(&mut self.decided);
        let mut changed = std::mem::take(&mut self.answered);
        changed.extend(&decided);
        changed.extend(redefined);
        let mut decisions = Groups::new();
        let mut ttls = Groups::new();
        let mut maps = Maps::default();

        // The ids after those of the configuration belong to ALIAS records.
        for id in changed
            .iter()
            .take_while(|id| id.position() < services.len())
        {
            let recorded = &mut self.services[id.position()];
            if redefined.contains(id)
                || !services[id].aliases.is_empty()
                || !services[id].pools.is_empty()
            {
                let definition = definition(from, id, &mut maps);
                if is_news(&mut recorded.definition, hash(&definition)) {
                    body.defined.push((recorded.number, definition));
                }
            }

            if redefined.contains(id) || decided.contains(id) {
                let decision = decision(from, id);
                if is_news(&mut recorded.decision, hash(&decision)) {
                    decisions.entry(decision).or_default().push(recorded.number);
                }
            }

            let ttl = from
                .traffic
                .choice(id)
                .map_or(0, |choice| from.aliases.ttl(&services[id], choice));
            if is_news(&mut recorded.ttl, ttl) {
                ttls.entry(ttl).or_default().push(recorded.number);
            }
        }

        body.decisions = decisions.into_iter().collect();
        body.ttls = ttls.into_iter().collect();
    }
}

/// Whether the definition and the decision of a service can differ only if [`MovedServices`] says
/// so.
fn is_recorded_alike(new: &Setup, id: ServiceId, old: &Setup, before: ServiceId) -> bool {
    let service = &new.config.services[id];
    let is_served =
        |name| new.image.service(name) == Some(id) && old.image.service(name) == Some(before);
    new.is_service_unchanged(id, old, before)
        && new.viewers.is_none()
        && service.layers.is_empty()
        && service.aliases.is_empty()
        && service.names.iter().all(|(name, _)| is_served(name))
}

/// A frame without content.
pub(super) fn marker(kind: FrameKind, at: Timestamp) -> Frame {
    Frame {
        at,
        kind,
        body: String::new(),
    }
}

type Groups<T> = HashMap<T, Numbers>;

fn is_news<T: PartialEq + Copy>(recorded: &mut Option<T>, value: T) -> bool {
    recorded.replace(value) != Some(value)
}

fn hash(value: &impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

fn condition(known: &Known) -> Condition {
    Condition {
        health: known.health,
        since: known.since,
        why: known.why.to_string(),
    }
}

fn definition(from: Sources<'_>, id: ServiceId, maps: &mut Maps) -> Definition {
    let config = &from.setup.config;
    let image = &from.setup.image;
    let crate::zones::aliases::Given {
        service, choice, ..
    } = from.aliases.given(from.setup, from.traffic, id);
    let records = service.regions.iter().map(|region| {
        let answered = choice.addresses.records(service, *region);
        let records = answered.sets().flat_map(|(rtype, rdatas)| {
            rdatas
                .iter()
                .map(move |rdata| format!("{rtype} {}", ShowRdata { rtype, rdata }))
        });
        (region.position(), records.collect())
    });
    let names = || service.names.iter().map(|(name, _)| name);
    let views = names().flat_map(|name| {
        let zones = config
            .zones
            .iter()
            .filter(|zone| !zone.views.is_empty() && name.is_at_or_under(&zone.name));
        zones.flat_map(|zone| &zone.views).filter_map(|view| {
            let label = image.answering_view(&[view.label.as_str().into()], name.as_wire())?;
            Some((name.to_string(), label.to_owned()))
        })
    });
    Definition {
        service: config.services.name(id).to_string(),
        names: names().map(ToString::to_string).collect(),
        policy: service
            .policy
            .text(&|region| &**config.regions.name(region)),
        records: records.collect(),
        salt: service.salt,
        map: maps.of(from.setup, id),
        unserved: names()
            .filter(|name| image.service(name) != Some(id))
            .map(ToString::to_string)
            .collect(),
        views: views.collect(),
    }
}

fn decision(from: Sources<'_>, id: ServiceId) -> Decision {
    let Sources {
        setup,
        health_tracker,
        traffic,
        outside,
        now,
        ..
    } = from;
    let service = &setup.config.services[id];
    let choice = traffic
        .choice(id)
        .expect("frames are made after a conclusion");
    let outcomes = choice.outcomes.iter().map(|outcome| {
        (
            Pick::of(&outcome.pick, service.salt),
            traffic.describe_rule(&setup.config, id, outcome.rule, now.mono),
        )
    });
    let own = service.layers.keys().filter_map(|region| {
        let known = health_tracker.places.get(&(id, *region))?.known()?;
        (known.health != Health::Healthy).then(|| (region.position(), condition(known)))
    });
    let gone = service
        .aliases
        .keys()
        .filter(|region| outside.nameless.contains(&(id, **region)));
    let out = if service.switched_by == SwitchedBy::Health {
        traffic.out_of(id).collect()
    } else {
        Vec::new()
    };
    Decision {
        outcomes: outcomes.collect(),
        classes: choice.classes.clone(),
        dial: traffic.dial(id).map(|dial| RecordedDial {
            shares: dial.shares.clone(),
            by: dial.by.clone(),
            reason: dial.reason.clone(),
        }),
        out: out.into_iter().map(|region| region.position()).collect(),
        own: own.collect(),
        gone: gone.map(|region| region.position()).collect(),
    }
}

/// Digests of how services sort clients into classes. Many services share an audience, so each is
/// hashed once.
#[derive(Default)]
pub struct Maps(HashMap<*const Audience, u64>);

impl Maps {
    /// Equal digests mean that every client has the same class; `None` if the client's location
    /// does not matter. A release that prints these types differently gets other digests, and so
    /// reports old locations as unknown.
    pub fn of(&mut self, setup: &Setup, id: ServiceId) -> Option<u64> {
        let policy = &setup.config.services[id].policy;
        let audience = &setup.audiences[id.position()];
        let digest = || {
            let files = if policy.uses_latency() {
                setup.world.databases()
            } else {
                setup.world.layers()
            };
            stable_hash(format!("{files:?} {policy:?} {:?}", audience.trees()).as_bytes())
        };

        policy
            .asks_where()
            .then(|| *self.0.entry(Arc::as_ptr(audience)).or_insert_with(digest))
    }
}
