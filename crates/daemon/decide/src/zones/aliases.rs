//! Tracks the addresses of alias targets: names that an ALIAS record in a zone file, or `alias` in
//! the answers of a service, leads to.
//!
//! Targets are resolved ahead of time, and the results are recorded here. Compiled answers hold the
//! addresses like any others, so that no client waits for a lookup.
//!
//! ```text
//!                     ┌─────────────── addresses ───────────────┐
//!                     ▼                                         │
//!   unresolved ──► current ── no answer, TTL is over ──► stale ─┤
//!                     └────── no address, for 30 s ────► gone ──┘
//! ```
//! The last known addresses stay in every state. A service leaves a region only if the target is
//! gone, as if one of the service's own checks had failed there. The last known addresses are then
//! used only as a last resort.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{IdSet, Index, Mono, Now, RegionId, ServiceId, Timestamp};
use pointsman_config::{Service, TtlBounds};
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_routing::{Setup, Traffic};
use pointsman_table::Image;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::events::alias_state::AliasState;
use crate::storage::Storage;

/// Prefix of the state keys; the target's name follows.
const KEY: &str = "alias/";
/// Maximum number of addresses of one family that are answered: as many as a region may list
/// itself.
const ADDRESSES_MAX: usize = 32;
/// A target is resolved again after half of its TTL, but not sooner than this.
const ASK_MIN: Duration = Duration::from_secs(5);
/// The longest time between two lookups. An operator may have flushed the resolver's cache.
const ASK_MAX: Duration = Duration::from_secs(300);
/// The longest time between two lookups if the lookup of one address family has failed.
const ASK_HALF_MAX: Duration = Duration::from_secs(30);
/// Time between two lookups while no address is found. It grows with the duration of the failure.
const RETRY: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Time that a lookup takes if the first resolver times out and the second one responds.
const LOOKUP: Duration = Duration::from_secs(4);
/// How long a resolver must report that there is no address before the target counts as gone.
const GONE_AFTER: Duration = Duration::from_secs(30);
/// The lowest TTL of an ALIAS record's answer, in seconds. Services have a bound of their own.
const TTL_MIN: u32 = 5;
/// For how many seconds secondary servers and their clients keep the addresses of an ALIAS record
/// at most.
const SECONDARY_TTL_MAX: u32 = 60;

/// The result of resolving one address family of a name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resolved {
    /// The addresses, and their TTL in seconds.
    Addresses(Vec<IpAddr>, u32),
    /// The name does not exist, or has no records of this family. Holds the reason.
    Nothing(String),
    /// The lookup has failed, for this reason.
    Unknown(String),
}

/// The result of resolving a name.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Lookup {
    /// The name.
    pub target: Name,
    /// Its IPv4 and its IPv6 addresses.
    pub families: [Resolved; 2],
    /// The names that its CNAME records lead to, one after the other.
    pub via: Vec<Name>,
}

impl Lookup {
    /// All addresses that were found.
    pub fn addresses(&self) -> impl Iterator<Item = &IpAddr> {
        self.families.iter().flat_map(|resolved| match resolved {
            Resolved::Addresses(addresses, _) => addresses.as_slice(),
            Resolved::Nothing(_) | Resolved::Unknown(_) => &[],
        })
    }

    /// Why no address was found; `None` if one was.
    pub fn trouble(&self) -> Option<&str> {
        match &self.families {
            [Resolved::Addresses(..), _] | [_, Resolved::Addresses(..)] => None,
            [Resolved::Nothing(why) | Resolved::Unknown(why), _] => Some(why),
        }
    }
}

/// An alias target, as shown to operators.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AliasView {
    /// Its name.
    pub target: String,
    /// Its state.
    pub state: AliasState,
    /// When it entered this state.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// Its last known addresses.
    pub addresses: Vec<IpAddr>,
    /// What was wrong with the newest answer of the resolver; empty if nothing was.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// What uses its addresses: services with their region, and names with an ALIAS record.
    pub answers: Vec<String>,
}

/// What a lookup has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Changed {
    pub state: AliasState,
    pub addresses: Vec<IpAddr>,
    pub reason: String,
    /// Only the addresses have changed, not the state.
    pub only_addresses: bool,
}

/// What is known of an alias target.
#[derive(Clone, Debug, Default)]
struct Target {
    /// Its last known addresses of each family, in order.
    addresses: [Vec<IpAddr>; 2],
    /// Until when these are valid.
    valid_until: [Mono; 2],
    state: AliasState,
    since: Option<Timestamp>,
    why: String,
    /// The TTL to serve, in seconds. It is chosen so that caches expire before the resolved
    /// addresses do.
    ttl: u32,
    /// When the target is resolved next; `None` for a name in one of our own zones.
    ask_at: Option<Mono>,
    /// This process has tried to resolve it.
    asked: bool,
    /// When it was last found to have addresses.
    found_at: Option<Mono>,
    /// Since when lookups have found no address, for any reason.
    failing_since: Option<Mono>,
    /// Since when the resolver has reported that there is no address.
    nothing_since: Option<Mono>,
}

impl Target {
    fn is_known(&self) -> bool {
        self.addresses.iter().any(|family| !family.is_empty())
    }

    /// Records the result of a lookup. `witness`: when the resolver last found another name; `None`
    /// if there is no other target.
    fn take(&mut self, families: [Resolved; 2], witness: Option<Mono>, now: Now) {
        let found = families
            .iter()
            .any(|resolved| matches!(resolved, Resolved::Addresses(..)));
        let nothing = families
            .iter()
            .all(|resolved| matches!(resolved, Resolved::Nothing(_)));
        let mut is_old = false;
        let mut is_whole = true;
        self.asked = true;
        self.why.clear();
        for ((known, valid_until), resolved) in self
            .addresses
            .iter_mut()
            .zip(&mut self.valid_until)
            .zip(families)
        {
            match resolved {
                Resolved::Addresses(mut addresses, ttl) => {
                    addresses.sort_unstable();
                    addresses.dedup();
                    addresses.truncate(ADDRESSES_MAX);
                    *known = addresses;
                    *valid_until = now.mono + Duration::from_secs(ttl.into());
                    continue;
                }
                Resolved::Nothing(_) if found => known.clear(),
                Resolved::Nothing(why) => self.why = why,
                Resolved::Unknown(why) => {
                    self.why = why;
                    is_whole = false;
                }
            }
            is_old |= !known.is_empty() && *valid_until <= now.mono;
        }

        let known = self
            .addresses
            .iter()
            .zip(self.valid_until)
            .filter(|(addresses, _)| !addresses.is_empty());
        let rest = known
            .map(|(_, until)| until.since(now.mono))
            .min()
            .unwrap_or_default();
        self.failing_since = if found {
            None
        } else {
            self.failing_since.or(Some(now.mono))
        };
        let wait = match self.failing_since {
            None if is_whole => (rest / 2).clamp(ASK_MIN, ASK_MAX),
            None => (rest / 2).clamp(ASK_MIN, ASK_HALF_MAX),
            Some(since) => (now.mono.since(since) / 4).clamp(RETRY, RETRY_MAX),
        };
        self.ask_at = Some(now.mono + wait);
        self.ttl = u32::try_from(rest.saturating_sub(wait + LOOKUP).as_secs()).unwrap_or(u32::MAX);
        if found {
            self.found_at = Some(now.mono);
            self.nothing_since = None;
        } else if nothing {
            self.nothing_since.get_or_insert(now.mono);
        }

        let since = if nothing { self.nothing_since } else { None };
        let is_certain = since.is_some_and(|since| now.mono.since(since) >= GONE_AFTER);

        // A resolver that finds no name at all is probably broken, so its result is not trusted.
        let is_believed = since.is_some_and(|since| witness.is_none_or(|witness| witness > since));
        let state = match self.state {
            _ if found && is_old => AliasState::Stale,
            _ if found => AliasState::Current,
            _ if is_certain && is_believed => AliasState::Gone,
            // Only a lookup that finds an address ends this state.
            AliasState::Gone => AliasState::Gone,
            _ if is_old && (is_certain || !nothing) => AliasState::Stale,
            state => state,
        };

        if state != self.state || self.since.is_none() {
            self.state = state;
            self.since = Some(now.wall);
        }
    }
}

/// A service with alias targets, or a synthetic service for an ALIAS record.
#[derive(Clone, Debug)]
struct Follower {
    /// As it is configured, without addresses of targets.
    plain: Service,
    /// With the last known addresses.
    filled: Service,
    audience: Arc<Audience>,
}

/// What a service answers with, and for how long.
pub(crate) struct Given<'a> {
    /// The service, with the last known addresses of its alias targets among its records.
    pub service: &'a Service,
    pub audience: &'a Arc<Audience>,
    /// The regions that it answers. The TTL is no longer than that of alias targets.
    pub choice: Cow<'a, Choice>,
}

/// All alias targets, and the services that answer with their addresses.
#[derive(Clone, Debug, Default)]
pub struct Aliases {
    targets: BTreeMap<Name, Target>,
    followers: BTreeMap<ServiceId, Follower>,
    /// Number of configured services. The synthetic services of ALIAS records have the IDs after
    /// them.
    services: usize,
    /// Services whose answers have changed since the last table was compiled.
    changed: IdSet<ServiceId>,
    /// Lookups of targets that the next configuration will have.
    ahead: Vec<(Lookup, Now)>,
    /// Targets whose addresses in the store are not the last known ones.
    unkept: BTreeSet<Name>,
}

impl Aliases {
    /// Starts from the addresses that an earlier process has stored.
    pub(crate) fn new(setup: &Setup, image: &Image, state: &BTreeMap<String, Value>) -> Self {
        let stored = state
            .range(KEY.to_owned()..)
            .map_while(|(key, value)| Some((key.strip_prefix(KEY)?, value)));
        let stored = stored.filter_map(|(name, value)| Some((Name::parse(name).ok()?, value)));
        let stored: BTreeMap<Name, &Value> = stored.collect();
        let mut aliases = Self::default();
        aliases.take_over(setup, image, |target| {
            Vec::deserialize(*stored.get(target)?).ok()
        });
        let targets = &aliases.targets;
        aliases.unkept = stored
            .into_keys()
            .filter(|name| !targets.contains_key(name))
            .collect();
        aliases
    }

    /// Applies a new configuration. Existing targets keep their addresses.
    pub(crate) fn reconfigured(&mut self, setup: &Setup, image: &Image) {
        let before: Vec<Name> = self.targets.keys().cloned().collect();
        self.take_over(setup, image, |_| None);
        self.unkept.extend(
            before
                .into_iter()
                .filter(|target| !self.targets.contains_key(target)),
        );
        for (lookup, at) in std::mem::take(&mut self.ahead) {
            if self.targets.contains_key(&lookup.target) {
                self.take(image, lookup, at);
            }
        }
    }

    /// Queues the last known addresses for the store, for the next start.
    pub(crate) fn keep(&mut self, storage: &mut Storage) {
        for name in std::mem::take(&mut self.unkept) {
            let key = format!("{KEY}{name}");
            match self.targets.get(&name) {
                Some(known) => storage.put_local(key, &known.addresses.concat()),
                None => storage.remove_local(key),
            }
        }
    }

    fn take_over(
        &mut self,
        setup: &Setup,
        image: &Image,
        kept: impl Fn(&Name) -> Option<Vec<IpAddr>>,
    ) {
        let services = &setup.config.services;
        let given = services
            .iter()
            .filter(|(_, service)| !service.aliases.is_empty());
        let given = given.map(|(id, service)| (id, service.clone()));
        let records = image.aliases().iter().enumerate().map(|(nth, alias)| {
            let seconds = |ttl: u32| Duration::from_secs(ttl.into());
            let ttl = TtlBounds::between(seconds(alias.ttl.min(TTL_MIN)), seconds(alias.ttl));
            let service = Service::of_alias(alias.name.clone(), alias.target.clone(), ttl);
            (ServiceId::from_position(services.len() + nth), service)
        });
        let followers = given.chain(records).map(|(id, plain)| {
            let audience = Audience::unlocated(&plain);
            (
                id,
                Follower {
                    filled: plain.clone(),
                    plain,
                    audience,
                },
            )
        });
        self.followers = followers.collect();
        self.services = services.len();
        let mut before = std::mem::take(&mut self.targets);
        let needed = self
            .followers
            .values()
            .flat_map(|follower| follower.plain.aliases.values());
        for (target, _) in needed {
            if self.targets.contains_key(target) {
                continue;
            }

            let known = match image.addresses(target) {
                Some((addresses, ttl)) => {
                    let state = AliasState::Current;
                    Target {
                        addresses: by_family(addresses),
                        ttl,
                        state,
                        asked: true,
                        ..Target::default()
                    }
                }
                None => before
                    .remove(target)
                    .filter(|known| known.ask_at.is_some())
                    .unwrap_or_else(|| {
                        let addresses = by_family(kept(target).unwrap_or_default());
                        let mut new = Target {
                            addresses,
                            ask_at: Some(Mono::default()),
                            ..Target::default()
                        };
                        if new.is_known() {
                            new.state = AliasState::Current;
                        }

                        new
                    }),
            };

            self.targets.insert(target.clone(), known);
        }

        let ids: Vec<ServiceId> = self.followers.keys().copied().collect();
        ids.into_iter().for_each(|id| self.fill(id));
    }

    /// Adds the last known addresses to the records of a service. A region whose target has no
    /// address gets no records at all, because clients would otherwise get an empty answer.
    fn fill(&mut self, id: ServiceId) {
        let Some(follower) = self.followers.get_mut(&id) else {
            return;
        };

        let Follower { plain, filled, .. } = follower;
        for (region, (target, _)) in &plain.aliases {
            let Some(target) = self.targets.get(target) else {
                continue;
            };

            let given = if target.is_known() {
                plain.answers.get(region)
            } else {
                None
            };
            let mut records = given.cloned().unwrap_or_default();
            target
                .addresses
                .iter()
                .flatten()
                .for_each(|address| records.add_address(*address));
            filled.answers.insert(*region, records);
        }

        self.changed.insert(id);
    }

    /// Records a lookup. Returns the change to report; `None` if there is none.
    pub(crate) fn take(&mut self, image: &Image, lookup: Lookup, now: Now) -> Option<Changed> {
        let Lookup {
            target: name,
            mut families,
            via,
        } = lookup;

        // An alias that points back to one of our own aliases would refresh its own addresses
        // indefinitely.
        let leads_back = |name: &&Name| {
            image
                .service(name)
                .is_some_and(|service| self.followers.contains_key(&service))
        };
        if let Some(back) = via.iter().find(leads_back) {
            let why = format!("it leads back to {back}, which is itself an alias on this server");
            families = [Resolved::Unknown(why.clone()), Resolved::Unknown(why)];
        }
        if image.addresses(&name).is_some() && self.targets.contains_key(&name) {
            // A dynamic update has added addresses for the target during the lookup.
            return None;
        }

        if !self.targets.contains_key(&name) {
            self.ahead.retain(|(known, _)| known.target != name);
            self.ahead.push((
                Lookup {
                    target: name,
                    families,
                    via,
                },
                now,
            ));
            return None;
        }

        let others = || {
            self.targets
                .iter()
                .filter(|(other, known)| **other != name && known.ask_at.is_some())
        };

        // Without another name to compare with, the resolver is trusted.
        let witness = others()
            .map(|(_, known)| known.found_at.unwrap_or_default())
            .max();
        let known = self.targets.get_mut(&name)?;
        let state = known.state;
        let addresses = known.addresses.clone();
        let ttl = known.ttl;
        let asked = known.asked;
        known.take(families, witness, now);
        let changed = known.addresses != addresses;
        let new_ttl = known.ttl;
        let nothing_since = known.nothing_since;
        let change = Changed {
            state: known.state,
            addresses: known.addresses.concat(),
            reason: known.why.clone(),
            only_addresses: known.state == state,
        };
        let follows =
            |service: &Service| service.aliases.values().any(|(target, _)| *target == name);
        let differs = |TtlBounds { min, max, .. }: TtlBounds| {
            let served = |ttl: u32| Duration::from_secs(ttl.into()).clamp(min, max);
            served(ttl) != served(new_ttl)
        };
        let followers = self
            .followers
            .iter()
            .filter(|(_, follower)| follows(&follower.plain));
        let touched = followers.filter(|(_, follower)| changed || differs(follower.plain.ttl));
        let touched: Vec<ServiceId> = touched.map(|(id, _)| *id).collect();
        touched.into_iter().for_each(|id| self.fill(id));
        if changed {
            self.unkept.insert(name.clone());
        }
        if nothing_since.is_some_and(|since| witness.is_some_and(|witness| witness <= since)) {
            self.ask_witness(&name, now.mono);
        }

        // The first lookup of a target is reported even if it finds nothing and so changes nothing.
        (changed || change.state != state || !asked && state == AliasState::Unresolved)
            .then_some(change)
    }

    /// Schedules a lookup of another target now, to test whether the resolver works at all.
    fn ask_witness(&mut self, name: &Name, now: Mono) {
        let others = self
            .targets
            .iter_mut()
            .filter(|(other, known)| *other != name && known.ask_at.is_some());
        if let Some((_, known)) = others.max_by_key(|(_, known)| known.found_at) {
            known.ask_at = Some(now);
        }
    }

    /// The targets to resolve now, the longest-waiting first, so that slow failing lookups cannot
    /// starve the others.
    pub(crate) fn due(&self, now: Mono) -> Vec<Name> {
        let due = |known: &Target| known.ask_at.filter(|at| *at <= now);
        let mut due: Vec<_> = self
            .targets
            .iter()
            .filter_map(|(name, known)| Some((due(known)?, name)))
            .collect();
        due.sort();
        due.into_iter().map(|(_, name)| name.clone()).collect()
    }

    /// The time until another target is due; `None` if there is none.
    pub(crate) fn next_due(&self, now: Mono) -> Option<Duration> {
        let later = self
            .targets
            .values()
            .filter_map(|known| known.ask_at)
            .filter(|at| *at > now);
        later.min().map(|at| at.since(now))
    }

    /// The targets of another configuration of which nothing is known.
    pub(crate) fn unknown_in(&self, setup: &Setup) -> BTreeSet<Name> {
        let is_known = |target: &Name| self.targets.get(target).is_some_and(Target::is_known);
        setup
            .alias_targets()
            .into_iter()
            .filter(|target| !is_known(target))
            .collect()
    }

    /// Whether each target has been looked up, or has stored addresses.
    pub(crate) fn are_settled(&self) -> bool {
        self.targets
            .values()
            .all(|known| known.asked || known.is_known())
    }

    /// The regions that services must leave because their target there is gone.
    pub(crate) fn gone(&self) -> BTreeSet<(ServiceId, RegionId)> {
        let is_gone = |target: &Name| {
            self.targets
                .get(target)
                .is_some_and(|known| known.state == AliasState::Gone)
        };
        let services = self
            .followers
            .iter()
            .take_while(|(id, _)| id.position() < self.services);
        let places = services.flat_map(|(id, follower)| {
            follower
                .plain
                .aliases
                .iter()
                .map(move |(region, (target, _))| (*id, *region, target))
        });
        places
            .filter(|(_, _, target)| is_gone(target))
            .map(|(id, region, _)| (id, region))
            .collect()
    }

    /// The records of a service, or of the synthetic service of an ALIAS record.
    pub(crate) fn given<'a>(
        &'a self,
        setup: &'a Setup,
        traffic: &'a Traffic,
        id: ServiceId,
    ) -> Given<'a> {
        let follower = self.followers.get(&id);
        let chosen = || {
            traffic
                .choice(id)
                .expect("traffic was stepped before the table is compiled")
        };
        if id.position() < self.services {
            let audience = &setup.audiences[id.position()];
            let Some(Follower { filled, .. }) = follower else {
                let service = &setup.config.services[id];
                let choice = Cow::Borrowed(chosen());
                return Given {
                    service,
                    audience,
                    choice,
                };
            };

            let choice = Choice {
                ttl: self.ttl(filled, chosen()),
                ..chosen().clone()
            };
            return Given {
                service: filled,
                audience,
                choice: Cow::Owned(choice),
            };
        }

        let Follower {
            filled, audience, ..
        } = follower.expect("each ALIAS record has its service");
        let mut choice = Choice::of(
            Pick::certain(filled.regions[0]),
            filled.ttl.max.as_secs() as u32,
        );
        choice.ttl = self.ttl(filled, &choice);
        Given {
            service: filled,
            audience,
            choice: Cow::Owned(choice),
        }
    }

    /// A service with the addresses of its alias targets; `None` if it has no such targets.
    pub fn filled(&self, id: ServiceId) -> Option<&Service> {
        self.followers.get(&id).map(|follower| &follower.filled)
    }

    /// For how many seconds caches may keep what a service answers.
    pub(crate) fn ttl(&self, service: &Service, choice: &Choice) -> u32 {
        let answered = service
            .aliases
            .iter()
            .filter(|(region, _)| choice.has(**region));
        let ttls =
            answered.map(|(_, (target, _))| self.targets.get(target).map_or(0, |known| known.ttl));
        let least = service.ttl.min.as_secs() as u32;
        ttls.min()
            .map_or(choice.ttl, |ttl| choice.ttl.min(ttl.max(least)))
    }

    /// For how many seconds secondary servers keep what a service gives them. It stays the same
    /// while TTLs change, because each change would make a new version of the zone.
    pub(crate) fn secondary_ttl(&self, id: ServiceId, service: &Service) -> u32 {
        if id.position() < self.services {
            service.ttl.min.as_secs() as u32
        } else {
            (service.ttl.max.as_secs() as u32).min(SECONDARY_TTL_MAX)
        }
    }

    /// The services whose answers have changed since the last call.
    pub(crate) fn take_changed(&mut self) -> IdSet<ServiceId> {
        std::mem::take(&mut self.changed)
    }

    /// All alias targets for operators, or those of one service.
    pub fn views(&self, setup: &Setup, only: Option<ServiceId>) -> Vec<AliasView> {
        let config = &setup.config;
        let mut answers: BTreeMap<&Name, Vec<String>> = BTreeMap::new();
        for (id, follower) in self
            .followers
            .iter()
            .filter(|(id, _)| only.is_none_or(|only| only == **id))
        {
            for (region, (target, _)) in &follower.plain.aliases {
                let description = if id.position() < self.services {
                    format!(
                        "{} in {}",
                        config.services.name(*id),
                        config.regions.name(*region)
                    )
                } else {
                    follower.plain.names[0].0.to_string()
                };
                answers.entry(target).or_default().push(description);
            }
        }

        let view = |(target, answers): (&Name, Vec<String>)| {
            let known = self.targets.get(target)?;
            Some(AliasView {
                target: config.describe_target(target),
                state: known.state,
                since: known.since,
                addresses: known.addresses.concat(),
                why: known.why.clone(),
                answers,
            })
        };

        answers.into_iter().filter_map(view).collect()
    }

    /// For how many seconds caches may keep what a service answers; 0 before the first conclusion.
    pub fn answer_ttl(&self, setup: &Setup, traffic: &Traffic, id: ServiceId) -> u32 {
        let choice = traffic.choice(id);
        choice.map_or(0, |choice| self.ttl(&setup.config.services[id], choice))
    }

    /// All alias targets.
    pub fn alias_views(&self, setup: &Setup) -> Vec<AliasView> {
        self.views(setup, None)
    }

    /// The alias targets to resolve now, and the time until the next one is due, if any.
    pub fn due_aliases(&self, now: Mono) -> (Vec<Name>, Option<Duration>) {
        (self.due(now), self.next_due(now))
    }

    /// The alias targets of another configuration of which no address is known.
    pub fn unknown_aliases(&self, new: &Setup) -> BTreeSet<Name> {
        self.unknown_in(new)
    }

    /// Whether each alias target has been looked up, or has addresses from an earlier process.
    pub fn has_asked_for_aliases(&self) -> bool {
        self.are_settled()
    }
}

fn by_family(addresses: Vec<IpAddr>) -> [Vec<IpAddr>; 2] {
    let (mut v4, mut v6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(IpAddr::is_ipv4);
    [&mut v4, &mut v6]
        .into_iter()
        .for_each(|family| family.sort_unstable());
    [v4, v6]
}
