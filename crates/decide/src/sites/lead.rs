//! What only the leader does: runs workflows, and writes what all sites share.

use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_region::Known;
use pointsman_routing::{Setup, StoredDial, Traffic, names_of};
use pointsman_stored::{Head, LeaderWrite, STATE, SharedWork, StateKey};
use pointsman_workflow::{Engine, ExecutionView};
use serde::Serialize;
use serde_json::Value;

use super::content::{Content, head_change, text};
use super::evidence::assess;
use super::journal::Journal;
use super::outcomes::UNRECORDED;
use super::{Link, Sites};
use crate::arming::Ahead;
use crate::homes::Homes;
use crate::journal::{Limit, Outbox};
use crate::publisher::Publisher;
use crate::sites::{Handed, SiteReport};
use crate::storage::Storage;
use crate::updates::Ledger;
use crate::{Event, Write};

/// Etcd takes 128 operations and 1.5 MiB in one request. A write has values and records of the workflow engine. A
/// record is escaped once more when it is stored, and can be stored under two threads.
const VALUES_MAX: Limit = Limit { values: 24, octets: 400 << 10 };
const RECORDS_MAX: Limit = Limit { values: 24, octets: 256 << 10 };
/// Dynamic updates fill a write up to this.
const TRANSACTION_MAX: Limit = Limit { values: 120, octets: 1300 << 10 };

/// Homes are shared a few at a time, so that no order waits behind thousands of them.
const HOMES_PER_WRITE: usize = 32;

impl Storage {
    /// Notes that the leader's write is durable. If it has records of the engine, returns the index of the first one, and
    /// the executions that have ended.
    pub(crate) fn shared_written(
        &mut self,
        updates: &mut Ledger,
        now: Now,
    ) -> Option<(u64, Vec<ExecutionView>)> {
        let sites = self.sites.as_mut()?;
        sites.outbox.trouble(None);
        let written = sites.outbox.stored()?;
        updates.written();
        sites.note_written(updates.durable(), now.mono);
        let first = self.head + 1;
        self.head += written.entries;
        written.engine.then_some((first, written.settled))
    }

    /// Processes what enough sites agree on about each region.
    pub(crate) fn judge_together(&mut self, setup: &Setup, report: SiteReport, now: Now) {
        let config = &setup.config;
        let Some(sites) = &mut self.sites else { return };
        sites.peers.reports.insert(sites.name.clone(), report);
        sites.peers.away.remove(&sites.name);
        for region in config.regions.ids() {
            let assessment = assess(config, region, &sites.peers.reports);
            sites.regions[region].take(region, assessment, now);
            let key = StateKey::Health(config.regions.name(region));
            let differs = |known: &&Known| sites.sent.get(key).is_none_or(|sent| !same(&sent, known));
            if let Some(known) = sites.regions[region].known().filter(differs).cloned() {
                sites.share(key, Some(&known));
            }
        }
    }

    /// Notifies all sites that a region is released, also those where it waits for failback.
    pub(crate) fn share_release(&mut self, region: &str, now: Now) {
        if let Some(sites) = self.sites.as_mut().filter(|sites| sites.leads()) {
            sites.share(StateKey::Release(region), Some(&now.wall));
        }
    }

    /// Makes this site the leader, with the engine of the shared journal. Returns the shared state.
    pub(crate) fn begin_term(
        &mut self,
        engine: &mut Engine,
        events: &mut Vec<Event>,
        rng: &mut fastrand::Rng,
        resumed: bool,
        now: Now,
    ) -> Option<BTreeMap<String, Value>> {
        let sites = self.sites.as_mut()?;
        let term = sites.term?;
        let version = sites.copy.version()?;
        let state = sites.state();
        // A store that was restored or replaced has lower revisions, and tokens must stay above all earlier ones.
        let ahead = Ahead::read(&state).above(term, version.head.epoch);
        (self.epoch, self.head) = (term + ahead.by, version.head.next.saturating_sub(1));
        sites.journal = Journal::of(sites.copy.iter().map(|(key, _)| key), self.head + 1);
        sites.sent = Content::of(sites.copy.states().map(|(key, text)| (key.shared(), text.to_owned())));
        (sites.link, sites.outbox, sites.writing) = (Link::Leads, Outbox::limited(VALUES_MAX), None);
        sites.share(StateKey::Lineage, Some(&version.continued(self.epoch, rng.u64(..))));
        sites.share(StateKey::Ahead, Some(&ahead));
        // Other sites must find these two with the first head of this term.
        sites.outbox.end_round();
        match sites.copy.engine(self.epoch, now) {
            Ok(replayed) => {
                *engine = replayed;
                engine.limit_batches(RECORDS_MAX.values, RECORDS_MAX.octets);
                engine.run_by(&sites.name);
                // The hooks of this process's earlier term may still run.
                let ended = (resumed && !sites.orders.has_led()).then_some(version.head.epoch);
                engine.inherits(now.mono, ended);
            }
            Err(reason) => events.push(Event::Store { healthy: false, reason }),
        }
        let site = sites.name.clone();
        events.push(Event::Leader { leads: true, site, epoch: self.epoch, reason: String::new() });
        Some(state)
    }

    /// Makes this site a follower, and drops what it has not written. Returns the shared state.
    pub(crate) fn end_term(
        &mut self,
        updates: &mut Ledger,
        events: &mut Vec<Event>,
        why: &str,
    ) -> Option<BTreeMap<String, Value>> {
        let sites = self.sites.as_mut()?;
        let outbox = std::mem::take(&mut sites.outbox);
        updates.abandon();
        sites.spread.clear();
        (sites.link, sites.sent, sites.writing) = (Link::Follows, Content::default(), None);
        sites.orders.end_term(self.epoch, outbox, why);
        let (site, epoch, reason) = (sites.name.clone(), self.epoch, why.to_owned());
        events.push(Event::Leader { leads: false, site, epoch, reason });
        Some(sites.state())
    }

    /// Reviews which sites rollovers wait for, and passes the outcomes of late calls on.
    pub(crate) fn settle_outcomes(&mut self, setup: &Setup, engine: &mut Engine) {
        let Some(sites) = &mut self.sites else { return };
        let leads = sites.leads();
        if leads {
            sites.review_exemptions(&setup.config.sites);
        }
        if let Some(changes) = sites.outcomes.settle(&sites.name, engine, leads) {
            sites.own.extend(changes);
            self.outbox.set(UNRECORDED, Some(&sites.outcomes.own()).filter(|own| !own.is_empty()));
        }
    }

    /// Queues the overrides and dials that have changed.
    pub(crate) fn share_traffic(&mut self, setup: &Setup, traffic: &mut Traffic, now: Now) {
        let config = &setup.config;
        let Some(sites) = self.sites.as_mut().filter(|sites| sites.leads()) else { return };
        if !traffic.take_ordered() {
            return;
        }
        for region in config.regions.ids() {
            sites.share(StateKey::Override(config.regions.name(region)), traffic.override_of(region));
        }
        for target in sites.stored_drains().chain(traffic.drains().keys().cloned()).collect::<Vec<_>>() {
            sites.share(StateKey::Drain(target.as_str()), traffic.drains().get(&target));
        }
        for service in config.services.ids() {
            let (name, (dial, left)) = (config.services.name(service), traffic.ordered(service));
            let stored = sites.dials.applying_to(config, service);
            let token = stored.and_then(|stored| stored.dial.as_ref()).map(|dial| dial.token);
            // A site that cannot follow a dial has kept an older one.
            let Some(dial) = dial.filter(|dial| Some(dial.token) >= token) else { continue };
            let at = if Some(dial.token) == token { stored.and_then(|stored| stored.at) } else { None };
            let at = at.or_else(|| {
                stored.is_none_or(|stored| stored.dial.as_ref() != Some(dial)).then_some(now.wall)
            });
            let names = names_of(config, service);
            let stored = StoredDial { dial: Some(dial.clone()), left: left.clone(), at, names };
            if sites.dials.get(name) != Some(&stored) {
                sites.share(StateKey::Dial(name), Some(&stored));
                sites.dials.set(name, Some(stored));
                sites.unable.remove(&**name);
            }
        }
    }

    /// Queues new versions of zones, and the homes of services.
    pub(crate) fn share_zones_and_homes(
        &mut self,
        homes: &mut Homes,
        publisher: &Publisher,
        updates: &Ledger,
        now: Now,
    ) {
        let Some(sites) = self.sites.as_mut().filter(|sites| sites.leads()) else { return };
        let counted = |key: &str| sites.sent.get(StateKey::parse(key));
        for (key, version) in publisher.zones.uncounted(counted, updates.newest(), now) {
            sites.share(StateKey::parse(&key), Some(&version));
        }
        while sites.outbox.state().len() < HOMES_PER_WRITE
            && let Some((name, home)) = homes.next_to_share(self.epoch)
        {
            sites.share(StateKey::Home(&name), home);
        }
    }

    /// What to write to the shared store. `stands`: this site wants to lead.
    pub(crate) fn next_shared_work(
        &mut self,
        setup: &Setup,
        updates: &mut Ledger,
        rng: &mut fastrand::Rng,
        report: SiteReport,
        stands: bool,
        now: Now,
    ) -> Option<SharedWork> {
        let sites = self.sites.as_mut()?;
        let write = match sites.leads() {
            true => {
                let write = sites.outbox.next(now.mono, updates.waiting() > 0);
                write.and_then(|write| sites.compose(self.epoch, write, updates, now))
            }
            false => sites.continue_fill(setup, rng, now).filter(|_| stands),
        };
        let own = sites.take_own(report, updates.served.head, now);
        Some(SharedWork { write, own, stands })
    }
}

impl Sites {
    /// Queues a value of the shared state, unless the store has it already.
    pub(crate) fn share(&mut self, key: StateKey<'_>, value: Option<&impl Serialize>) {
        // Values are stored with their fields sorted.
        let value = value.map(|value| serde_json::json!(value));
        let text = value.as_ref().map(text);
        if self.sent.text(key) != text.as_deref() {
            self.outbox.set(key.shared(), value.as_ref());
            self.sent.apply(&[(key.shared(), text)]);
        }
    }

    /// Puts a write into the form of the store.
    fn compose(&mut self, epoch: u64, write: Write, updates: &mut Ledger, now: Now) -> Option<LeaderWrite> {
        let mut changes: BTreeMap<String, Option<String>> =
            self.journal.append(epoch, &write.entries).into_iter().collect();
        for mark in write.entries.iter().filter_map(|entry| entry.mark.as_ref()) {
            changes.insert(StateKey::Other(&mark.key()).shared(), Some(mark.generation.to_string()));
        }
        changes
            .extend(write.state.into_iter().map(|(key, value)| (key, value.as_ref().map(Value::to_string))));
        let octets: usize =
            changes.iter().map(|(key, text)| key.len() + text.as_ref().map_or(0, String::len)).sum();
        let room = Limit {
            values: TRANSACTION_MAX.values.saturating_sub(changes.len()),
            octets: TRANSACTION_MAX.octets.saturating_sub(octets),
        };
        let updates = updates.next_write(self.outbox.writes_until(), Some(room)).into_iter();
        changes.extend(
            updates.map(|(key, value)| (format!("{STATE}{key}"), value.as_ref().map(Value::to_string))),
        );
        let written = self.head().filter(|head| head.epoch == epoch).map_or(0, |head| head.write);
        let head = Head { epoch, write: written + 1, next: self.journal.next };
        self.writing = Some(head);
        changes.extend([head_change(head, now.wall)]);
        Some(LeaderWrite { term: self.term?, changes: changes.into_iter().collect() })
    }

    /// Takes the orders that this site has applied alone; `None` if it cannot lead now.
    pub(crate) fn prepare_to_lead(&mut self) -> Option<Vec<Handed>> {
        let is_ready = self.link == Link::Follows && self.recovery.is_none() && self.cut_off().is_none();
        // Orders that were applied only at this site count only if they are admitted again.
        (is_ready && self.term.is_some() && self.copy.version().is_some())
            .then(|| self.orders.take_owed(&mut self.own))
    }

    /// Notes that this process no longer holds the key `leader`.
    pub(crate) fn lose_term(&mut self) {
        self.term = None;
        self.recovery.iter_mut().for_each(|recovery| recovery.fill = None);
    }

    /// Whether this process holds the key `leader`.
    pub(crate) fn has_term(&self) -> bool {
        self.term.is_some()
    }
}

fn same(one: &Known, other: &Known) -> bool {
    let facts = |known: &Known| (known.health, known.generation, known.episode, known.armed);
    facts(one) == facts(other)
}
