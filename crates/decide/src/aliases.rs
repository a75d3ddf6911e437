//! The addresses of alias targets: names that an ALIAS record in a zone file, or `alias` in the answers of a service,
//! leads to.
//!
//! A resolver is asked ahead of time, and what it says is taken in here. Compiled answers hold the addresses like any
//! others, so that no client waits for a lookup.
//!
//! ```text
//!                     ┌─────────────── addresses ───────────────┐
//!                     ▼                                         │
//!   unresolved ──► current ── no answer, TTL is over ──► stale ─┤
//!                     └────── no address, for 30 s ────► gone ──┘
//! ```
//! The last known addresses stay in every state. Only if a target is gone does a service leave the region, as if a
//! check of its own failed there: then they are answered where nothing better is left.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{IdSet, Index, Mono, Now, RegionId, ServiceId, Timestamp};
use pointsman_config::{Service, TtlBounds};
use pointsman_region::{Audience, Choice, Pick};
use pointsman_table::Image;
use pointsman_wire::{Name, RecordType};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::alias_state::AliasState;
use super::journal::Outbox;
use super::{Setup, Traffic};

/// Prefix of the state keys; the target's name follows.
const KEY: &str = "alias/";
/// Most addresses of one family that are answered: as many as a region may list itself.
const ADDRESSES_MAX: usize = 32;
/// A target is asked for again when half of its TTL is over, but no sooner than this …
const ASK_MIN: Duration = Duration::from_secs(5);
/// … and no later: an operator may have flushed the resolver's cache.
const ASK_MAX: Duration = Duration::from_secs(300);
/// The latest time to ask again if one family's addresses could not be had.
const ASK_HALF_MAX: Duration = Duration::from_secs(30);
/// Time between two questions while no address is found. It grows with the time that this lasts.
const RETRY: Duration = Duration::from_secs(5);
const RETRY_MAX: Duration = Duration::from_secs(30);
/// Time that a lookup takes if the first resolver is silent and the second one answers.
const LOOKUP: Duration = Duration::from_secs(4);
/// For how long a resolver has to say that there is no address until that is believed.
const GONE_AFTER: Duration = Duration::from_secs(30);
/// The lowest TTL of an ALIAS record's answer, in seconds. Services have a bound of their own.
const TTL_MIN: u32 = 5;
/// For how many seconds secondary servers and their clients keep the addresses of an ALIAS record at most.
const SECONDARY_TTL_MAX: u32 = 60;

/// What a resolver says of a name's addresses of one family.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Resolved {
    /// These addresses, which are valid for so many seconds.
    Addresses(Vec<IpAddr>, u32),
    /// None: the name does not exist, or has only other records. With the reason.
    Nothing(String),
    /// Nobody could say, for this reason.
    Unknown(String),
}

/// The result of asking for the addresses of a name.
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
        self.families.iter().flat_map(|said| match said {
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
    /// How it stands.
    pub state: AliasState,
    /// Since when.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub since: Option<Timestamp>,
    /// Its last known addresses.
    pub addresses: Vec<IpAddr>,
    /// What was wrong with the newest answer of the resolver; empty if nothing was.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
    /// What is answered with its addresses: services with their region, and names with an ALIAS record.
    pub answers: Vec<String>,
}

/// What a lookup has changed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Changed {
    pub state: AliasState,
    pub addresses: Vec<IpAddr>,
    pub reason: String,
    /// The state is as before, and only the addresses are others.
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
    /// For how many seconds caches may keep the addresses: until the resolver is asked next, their TTL is longer.
    ttl: u32,
    /// When the resolver is asked next; `None` for a name in one of our own zones.
    ask_at: Option<Mono>,
    /// This process has asked for it.
    asked: bool,
    /// When it was last found to have addresses.
    found_at: Option<Mono>,
    /// Since when none are found, for whatever reason.
    failing_since: Option<Mono>,
    /// Since when the resolver says that it has none.
    nothing_since: Option<Mono>,
}

impl Target {
    fn is_known(&self) -> bool {
        self.addresses.iter().any(|family| !family.is_empty())
    }

    /// Takes in what a resolver said. `witness`: when it last found another name; `None` if there is no other.
    fn take(&mut self, families: [Resolved; 2], witness: Option<Mono>, now: Now) {
        let found = families.iter().any(|said| matches!(said, Resolved::Addresses(..)));
        let nothing = families.iter().all(|said| matches!(said, Resolved::Nothing(_)));
        let (mut is_old, mut is_whole) = (false, true);
        self.asked = true;
        self.why.clear();
        for ((known, valid_until), said) in self.addresses.iter_mut().zip(&mut self.valid_until).zip(families)
        {
            match said {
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
                Resolved::Unknown(why) => (self.why, is_whole) = (why, false),
            }
            is_old |= !known.is_empty() && *valid_until <= now.mono;
        }
        let known =
            self.addresses.iter().zip(self.valid_until).filter(|(addresses, _)| !addresses.is_empty());
        let rest = known.map(|(_, until)| until.since(now.mono)).min().unwrap_or_default();
        self.failing_since = self.failing_since.or(Some(now.mono)).filter(|_| !found);
        let wait = match self.failing_since {
            None if is_whole => (rest / 2).clamp(ASK_MIN, ASK_MAX),
            None => (rest / 2).clamp(ASK_MIN, ASK_HALF_MAX),
            Some(since) => (now.mono.since(since) / 4).clamp(RETRY, RETRY_MAX),
        };
        self.ask_at = Some(now.mono + wait);
        self.ttl = u32::try_from(rest.saturating_sub(wait + LOOKUP).as_secs()).unwrap_or(u32::MAX);
        if found {
            (self.found_at, self.nothing_since) = (Some(now.mono), None);
        } else if nothing {
            self.nothing_since.get_or_insert(now.mono);
        }
        let since = self.nothing_since.filter(|_| nothing);
        let is_certain = since.is_some_and(|since| now.mono.since(since) >= GONE_AFTER);
        // A resolver that finds no name at all is not believed.
        let is_believed = since.is_some_and(|since| witness.is_none_or(|witness| witness > since));
        let state = match self.state {
            _ if found && is_old => AliasState::Stale,
            _ if found => AliasState::Current,
            _ if is_certain && is_believed => AliasState::Gone,
            // Only an address ends that.
            AliasState::Gone => AliasState::Gone,
            _ if is_old && (is_certain || !nothing) => AliasState::Stale,
            state => state,
        };
        if state != self.state || self.since.is_none() {
            (self.state, self.since) = (state, Some(now.wall));
        }
    }
}

/// A service with alias targets, or one that stands for an ALIAS record.
#[derive(Clone, Debug)]
struct Follower {
    /// As it is configured, without addresses of targets.
    plain: Service,
    /// With the last known addresses.
    filled: Service,
    audience: Arc<Audience>,
}

/// What a service answers with, and for how long.
pub(super) struct Given<'a> {
    /// The service, with the last known addresses of its alias targets among its records.
    pub service: &'a Service,
    pub audience: &'a Arc<Audience>,
    /// The regions that it answers. The TTL is no longer than that of alias targets.
    pub choice: Cow<'a, Choice>,
}

/// All alias targets, and the services that answer with their addresses.
#[derive(Clone, Debug, Default)]
pub(super) struct Aliases {
    targets: BTreeMap<Name, Target>,
    followers: BTreeMap<ServiceId, Follower>,
    /// How many services the configuration has. Those that stand for ALIAS records have the numbers after them.
    services: usize,
    /// Services that answer otherwise since the last table was compiled.
    changed: IdSet<ServiceId>,
    /// Lookups of targets that the next configuration will have.
    ahead: Vec<(Lookup, Now)>,
    /// Targets whose addresses in the store are not the last known ones.
    unkept: BTreeSet<Name>,
}

impl Aliases {
    /// Starts from the addresses that an earlier process has stored.
    pub fn new(setup: &Setup, image: &Image, state: &BTreeMap<String, Value>) -> Self {
        let stored =
            state.range(KEY.to_owned()..).map_while(|(key, value)| Some((key.strip_prefix(KEY)?, value)));
        let stored = stored.filter_map(|(name, value)| Some((Name::parse(name).ok()?, value)));
        let stored: BTreeMap<Name, &Value> = stored.collect();
        let mut aliases = Self::default();
        aliases.take_over(setup, image, |target| Vec::deserialize(*stored.get(target)?).ok());
        let targets = &aliases.targets;
        aliases.unkept = stored.into_keys().filter(|name| !targets.contains_key(name)).collect();
        aliases
    }

    /// Takes over another configuration. Targets that were there before keep their addresses.
    pub fn reconfigured(&mut self, setup: &Setup, image: &Image) {
        let before: Vec<Name> = self.targets.keys().cloned().collect();
        self.take_over(setup, image, |_| None);
        self.unkept.extend(before.into_iter().filter(|target| !self.targets.contains_key(target)));
        for (lookup, at) in std::mem::take(&mut self.ahead) {
            if self.targets.contains_key(&lookup.target) {
                self.take(image, lookup, at);
            }
        }
    }

    /// Has the last known addresses written to the store, for the next start.
    pub fn keep(&mut self, outbox: &mut Outbox) {
        for name in std::mem::take(&mut self.unkept) {
            let key = format!("{KEY}{name}");
            match self.targets.get(&name) {
                Some(known) => outbox.put(key, &known.addresses.concat()),
                None => outbox.remove(key),
            }
        }
    }

    fn take_over(&mut self, setup: &Setup, image: &Image, kept: impl Fn(&Name) -> Option<Vec<IpAddr>>) {
        let services = &setup.config.services;
        let given = services.iter().filter(|(_, service)| !service.aliases.is_empty());
        let given = given.map(|(id, service)| (id, service.clone()));
        let records = image.aliases().iter().enumerate().map(|(nth, alias)| {
            let seconds = |ttl: u32| Duration::from_secs(ttl.into());
            let ttl = TtlBounds { min: seconds(alias.ttl.min(TTL_MIN)), max: seconds(alias.ttl) };
            let service = Service::of_alias(alias.name.clone(), alias.target.clone(), ttl);
            (ServiceId::from_position(services.len() + nth), service)
        });
        let followers = given.chain(records).map(|(id, plain)| {
            let audience = Audience::unlocated(&plain);
            (id, Follower { filled: plain.clone(), plain, audience })
        });
        self.followers = followers.collect();
        self.services = services.len();
        let mut before = std::mem::take(&mut self.targets);
        let needed = self.followers.values().flat_map(|follower| follower.plain.aliases.values());
        for (target, _) in needed {
            if self.targets.contains_key(target) {
                continue;
            }
            let known = match image.addresses(target) {
                Some((addresses, ttl)) => {
                    let state = AliasState::Current;
                    Target { addresses: by_family(addresses), ttl, state, asked: true, ..Target::default() }
                }
                None => before.remove(target).filter(|known| known.ask_at.is_some()).unwrap_or_else(|| {
                    let addresses = by_family(kept(target).unwrap_or_default());
                    let mut new = Target { addresses, ask_at: Some(Mono::default()), ..Target::default() };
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

    /// Puts the last known addresses among the records of a service. A region whose target has none gives no records
    /// at all: else clients would be told that there is no address.
    fn fill(&mut self, id: ServiceId) {
        let Some(follower) = self.followers.get_mut(&id) else { return };
        let Follower { plain, filled, .. } = follower;
        for (region, (target, _)) in &plain.aliases {
            let Some(target) = self.targets.get(target) else { continue };
            let given = plain.answers.get(region).filter(|_| target.is_known());
            let mut records = given.cloned().unwrap_or_default();
            for address in target.addresses.iter().flatten() {
                match address {
                    IpAddr::V4(address) => records.add(RecordType::A, &address.octets()),
                    IpAddr::V6(address) => records.add(RecordType::AAAA, &address.octets()),
                };
            }
            filled.answers.insert(*region, records);
        }
        self.changed.insert(id);
    }

    /// Takes in a lookup. Returns what it has changed for operators; `None` if nothing.
    pub fn take(&mut self, image: &Image, lookup: Lookup, now: Now) -> Option<Changed> {
        let Lookup { target: name, mut families, via } = lookup;
        // An alias that leads back to an alias of ours would keep its own addresses alive for ever.
        let leads_back =
            |name: &&Name| image.service(name).is_some_and(|service| self.followers.contains_key(&service));
        if let Some(back) = via.iter().find(leads_back) {
            let why = format!("it leads back to {back}, which is answered here by an alias");
            families = [Resolved::Unknown(why.clone()), Resolved::Unknown(why)];
        }
        if image.addresses(&name).is_some() && self.targets.contains_key(&name) {
            // An update has given it addresses while the resolver was asked.
            return None;
        }
        if !self.targets.contains_key(&name) {
            self.ahead.retain(|(known, _)| known.target != name);
            self.ahead.push((Lookup { target: name, families, via }, now));
            return None;
        }
        let others =
            || self.targets.iter().filter(|(other, known)| **other != name && known.ask_at.is_some());
        // Without another name to compare with, the resolver is believed.
        let witness = others().map(|(_, known)| known.found_at.unwrap_or_default()).max();
        let known = self.targets.get_mut(&name)?;
        let (state, addresses, ttl, asked) = (known.state, known.addresses.clone(), known.ttl, known.asked);
        known.take(families, witness, now);
        let (changed, new_ttl, nothing_since) =
            (known.addresses != addresses, known.ttl, known.nothing_since);
        let told = Changed {
            state: known.state,
            addresses: known.addresses.concat(),
            reason: known.why.clone(),
            only_addresses: known.state == state,
        };
        let follows = |service: &Service| service.aliases.values().any(|(target, _)| *target == name);
        let differs = |TtlBounds { min, max }: TtlBounds| {
            let served = |ttl: u32| Duration::from_secs(ttl.into()).clamp(min, max);
            served(ttl) != served(new_ttl)
        };
        let followers = self.followers.iter().filter(|(_, follower)| follows(&follower.plain));
        let touched = followers.filter(|(_, follower)| changed || differs(follower.plain.ttl));
        let touched: Vec<ServiceId> = touched.map(|(id, _)| *id).collect();
        touched.into_iter().for_each(|id| self.fill(id));
        if changed {
            self.unkept.insert(name.clone());
        }
        if nothing_since.is_some_and(|since| witness.is_some_and(|witness| witness <= since)) {
            self.ask_witness(&name, now.mono);
        }
        // Also that a new target has no address, which it has not had before either.
        (changed || told.state != state || !asked && state == AliasState::Unresolved).then_some(told)
    }

    /// Has another target asked for now, to see whether the resolver finds anything at all.
    fn ask_witness(&mut self, name: &Name, now: Mono) {
        let others =
            self.targets.iter_mut().filter(|(other, known)| *other != name && known.ask_at.is_some());
        if let Some((_, known)) = others.max_by_key(|(_, known)| known.found_at) {
            known.ask_at = Some(now);
        }
    }

    /// The targets that the resolver is to be asked for now. Those that have waited for longest come first, so that
    /// many lookups that fail slowly hold up no other for ever.
    pub fn due(&self, now: Mono) -> Vec<Name> {
        let due = |known: &Target| known.ask_at.filter(|at| *at <= now);
        let mut due: Vec<_> =
            self.targets.iter().filter_map(|(name, known)| Some((due(known)?, name))).collect();
        due.sort();
        due.into_iter().map(|(_, name)| name.clone()).collect()
    }

    /// The time until another target is due; `None` if there is none.
    pub fn next_due(&self, now: Mono) -> Option<Duration> {
        let later = self.targets.values().filter_map(|known| known.ask_at).filter(|at| *at > now);
        later.min().map(|at| at.since(now))
    }

    /// The targets of another configuration of which nothing is known.
    pub fn unknown_in(&self, setup: &Setup) -> BTreeSet<Name> {
        let is_known = |target: &Name| self.targets.get(target).is_some_and(Target::is_known);
        setup.alias_targets().into_iter().filter(|target| !is_known(target)).collect()
    }

    /// Whether each target was asked for, or has addresses from before.
    pub fn are_settled(&self) -> bool {
        self.targets.values().all(|known| known.asked || known.is_known())
    }

    /// The places that services have to leave because their target is gone.
    pub fn gone(&self) -> BTreeSet<(ServiceId, RegionId)> {
        let is_gone =
            |target: &Name| self.targets.get(target).is_some_and(|known| known.state == AliasState::Gone);
        let services = self.followers.iter().take_while(|(id, _)| id.position() < self.services);
        let places = services.flat_map(|(id, follower)| {
            follower.plain.aliases.iter().map(move |(region, (target, _))| (*id, *region, target))
        });
        places.filter(|(_, _, target)| is_gone(target)).map(|(id, region, _)| (id, region)).collect()
    }

    /// What a service answers with, or the one that stands for an ALIAS record.
    pub fn given<'a>(&'a self, setup: &'a Setup, traffic: &'a Traffic, id: ServiceId) -> Given<'a> {
        let follower = self.followers.get(&id);
        let chosen = || traffic.choice(id).expect("traffic was stepped before the table is compiled");
        if id.position() < self.services {
            let audience = &setup.audiences[id.position()];
            let Some(Follower { filled, .. }) = follower else {
                let (service, choice) = (&setup.config.services[id], Cow::Borrowed(chosen()));
                return Given { service, audience, choice };
            };
            let choice = Choice { ttl: self.ttl(filled, chosen()), ..chosen().clone() };
            return Given { service: filled, audience, choice: Cow::Owned(choice) };
        }
        let Follower { filled, audience, .. } = follower.expect("each ALIAS record has its service");
        let mut choice = Choice::of(Pick::certain(filled.regions[0]), filled.ttl.max.as_secs() as u32);
        choice.ttl = self.ttl(filled, &choice);
        Given { service: filled, audience, choice: Cow::Owned(choice) }
    }

    /// For how many seconds caches may keep what a service answers.
    pub fn ttl(&self, service: &Service, choice: &Choice) -> u32 {
        let answered = service.aliases.iter().filter(|(region, _)| choice.has(**region));
        let ttls = answered.map(|(_, (target, _))| self.targets.get(target).map_or(0, |known| known.ttl));
        let least = service.ttl.min.as_secs() as u32;
        ttls.min().map_or(choice.ttl, |ttl| choice.ttl.min(ttl.max(least)))
    }

    /// For how many seconds secondary servers keep what a service gives them. It stays the same while TTLs change,
    /// because each change would make a new version of the zone.
    pub fn secondary_ttl(&self, id: ServiceId, service: &Service) -> u32 {
        match id.position() < self.services {
            true => service.ttl.min.as_secs() as u32,
            false => (service.ttl.max.as_secs() as u32).min(SECONDARY_TTL_MAX),
        }
    }

    /// The services that answer otherwise since the last call.
    pub fn take_changed(&mut self) -> IdSet<ServiceId> {
        std::mem::take(&mut self.changed)
    }

    /// All alias targets for operators, or those of one service.
    pub fn views(&self, setup: &Setup, only: Option<ServiceId>) -> Vec<AliasView> {
        let config = &setup.config;
        let mut answers: BTreeMap<&Name, Vec<String>> = BTreeMap::new();
        for (id, follower) in self.followers.iter().filter(|(id, _)| only.is_none_or(|only| only == **id)) {
            for (region, (target, _)) in &follower.plain.aliases {
                let words = match id.position() < self.services {
                    true => format!("{} in {}", config.services.name(*id), config.regions.name(*region)),
                    false => follower.plain.names[0].0.to_string(),
                };
                answers.entry(target).or_default().push(words);
            }
        }
        let view = |(target, answers): (&Name, Vec<String>)| {
            let known = self.targets.get(target)?;
            Some(AliasView {
                target: config.target_words(target),
                state: known.state,
                since: known.since,
                addresses: known.addresses.concat(),
                why: known.why.clone(),
                answers,
            })
        };
        answers.into_iter().filter_map(view).collect()
    }
}

fn by_family(addresses: Vec<IpAddr>) -> [Vec<IpAddr>; 2] {
    let (mut v4, mut v6): (Vec<_>, Vec<_>) = addresses.into_iter().partition(IpAddr::is_ipv4);
    [&mut v4, &mut v6].into_iter().for_each(|family| family.sort_unstable());
    [v4, v6]
}
