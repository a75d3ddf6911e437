//! What only the leader does: runs workflows, and writes what all sites share.

use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_region::Known;
use pointsman_stored::{Head, LeaderWrite, STATE, SharedWork, StateKey};
use pointsman_workflow::Refusal;
use serde::Serialize;
use serde_json::Value;

use super::content::{Content, head_change, text};
use super::evidence::assess;
use super::journal::Journal;
use super::outcomes::UNRECORDED;
use super::{Link, Sites};
use crate::arming::{Ahead, Arming};
use crate::daemon::Daemon;
use crate::dial_book::{StoredDial, names_of};
use crate::journal::{Limit, Outbox};
use crate::updates::Ledger;
use crate::{Event, Refused, Write};

/// Etcd takes 128 operations and 1.5 MiB in one request. A write has values and records of the workflow engine. A
/// record is escaped once more when it is stored, and can be stored under two threads.
const VALUES_MAX: Limit = Limit { values: 24, octets: 400 << 10 };
const RECORDS_MAX: Limit = Limit { values: 24, octets: 256 << 10 };
/// Dynamic updates fill a write up to this.
const TRANSACTION_MAX: Limit = Limit { values: 120, octets: 1300 << 10 };

/// Homes are shared a few at a time, so that no order waits behind thousands of them.
const HOMES_PER_WRITE: usize = 32;

impl Daemon {
    /// Starts to lead, if this process holds the key `leader` and can use the store. `resumed`: the leader before was
    /// an earlier process of this site.
    pub(super) fn begin_to_lead(&mut self, resumed: bool, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        let is_ready = sites.link == Link::Follows && sites.recovery.is_none() && sites.cut_off().is_none();
        let Some((term, version)) =
            sites.term.filter(|_| is_ready).and_then(|term| Some((term, sites.copy.version()?)))
        else {
            return;
        };
        // Orders that were applied only at this site count only if they are admitted again.
        let owed = sites.orders.take_owed(&mut sites.own);
        let logged = self.events.len();
        self.resync(now);
        if !owed.is_empty() {
            // These orders were not released, so no such event is logged. They are carried out or reported below,
            // before any answer changes.
            self.events.truncate(logged);
        }
        let Some(sites) = &mut self.sites else { return };
        let state = sites.state();
        // A store that was restored or replaced has lower revisions, and tokens must stay above all earlier ones.
        let ahead = Ahead::read(&state).above(term, version.head.epoch);
        (self.epoch, self.head) = (term + ahead.by, version.head.next.saturating_sub(1));
        sites.journal = Journal::of(sites.copy.iter().map(|(key, _)| key), self.head + 1);
        sites.sent = Content::of(sites.copy.states().map(|(key, text)| (key.shared(), text.to_owned())));
        (sites.link, sites.outbox, sites.writing) = (Link::Leads, Outbox::limited(VALUES_MAX), None);
        sites.share(StateKey::Lineage, Some(&version.continued(self.epoch, self.rng.u64(..))));
        sites.share(StateKey::Ahead, Some(&ahead));
        // Other sites must find these two with the first head of this term.
        sites.outbox.end_round();
        match sites.copy.engine(self.epoch, now) {
            Ok(engine) => {
                self.engine = engine;
                self.engine.limit_batches(RECORDS_MAX.values, RECORDS_MAX.octets);
                self.engine.run_by(&sites.name);
                // The hooks of this process's earlier term may still run.
                let ended = (resumed && !sites.orders.has_led()).then_some(version.head.epoch);
                self.engine.inherits(now.mono, ended);
            }
            Err(reason) => self.events.push(Event::Store { healthy: false, reason }),
        }
        let site = sites.name.clone();
        self.events.push(Event::Leader { leads: true, site, epoch: self.epoch, reason: String::new() });
        self.arming = Arming::new(&state, self.head);
        self.notices.reread(&state);
        self.oversight.reread(&state);
        if self.arming.is_unverified() {
            self.begin_reading_fences(false, now);
        }
        self.traffic.mark_all_ordered();
        self.carry_out_waiting(owed, now);
    }

    /// This process has lost the key `leader`.
    pub(super) fn deposed(&mut self, why: &str, now: Now) {
        if let Some(sites) = &mut self.sites {
            sites.term = None;
            sites.recovery.iter_mut().for_each(|recovery| recovery.fill = None);
        }
        self.cease_to_lead(why, now);
    }

    /// Stops leading. The next leader does not know what this one has not written.
    pub(super) fn cease_to_lead(&mut self, why: &str, now: Now) {
        if !self.sites.as_ref().is_some_and(Sites::leads) {
            return;
        }
        let refusal = Refusal::NotStored(format!("this site is no longer the leader: {why}"));
        for receipt in self.engine.store_failed(why, now.mono, &mut self.rng) {
            self.triggers.settle(receipt, Err(&refusal));
            // The last write may have reached the store.
            self.reply(
                receipt,
                &Err(Refused::outcome_unknown(&format!("this site has lost leadership ({why})"))),
            );
        }
        self.replies.forget_sites();
        self.answers.waiting.clear();
        self.triggers.abandon_starts();
        let Some(sites) = &mut self.sites else { return };
        let outbox = std::mem::take(&mut sites.outbox);
        self.updates.abandon();
        sites.spread.clear();
        (sites.link, sites.sent, sites.writing) = (Link::Follows, Content::default(), None);
        sites.orders.end_term(self.epoch, outbox, why);
        let (site, epoch, reason) = (sites.name.clone(), self.epoch, why.to_owned());
        self.events.push(Event::Leader { leads: false, site, epoch, reason });
        self.notices.stale = true;
        self.oversight.reread(&sites.state());
        self.keep_owed();
        self.ask_for_owed(now);
        self.resync(now);
        self.follow_engine(now);
    }

    /// The watch has reported the leader's last write.
    pub(super) fn shared_written(&mut self, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        sites.outbox.trouble(None);
        let Some(written) = sites.outbox.stored() else { return };
        self.updates.written();
        sites.note_written(self.updates.durable(), now.mono);
        let first = self.head + 1;
        self.head += written.entries;
        if written.engine {
            self.engine_stored(first, written.settled, now);
        }
    }

    /// Does what is due between the sites, before the daemon decides on traffic and workflows.
    pub(crate) fn tend_sites(&mut self, now: Now) {
        self.watch_clock(now);
        self.resync_after_reload(now);
        self.withdraw_unanswered(now);
        self.tend_recovery(now);
        let Some(sites) = &self.sites else { return };
        match sites.cut_off().map(str::to_owned) {
            Some(why) if sites.leads() => self.cease_to_lead(&why, now),
            // It has taken the key `leader` in order to write its copy.
            None if sites.term.is_some() && !sites.leads() && self.is_eligible() => {
                self.begin_to_lead(false, now)
            }
            _ => {}
        }
        self.judge_together(now);
        let Some(sites) = &mut self.sites else { return };
        let leads = sites.leads();
        if leads {
            sites.review_exemptions(&self.setup.config.sites);
        }
        if let Some(changes) = sites.outcomes.settle(&sites.name, &mut self.engine, leads) {
            sites.own.extend(changes);
            self.outbox.set(UNRECORDED, Some(&sites.outcomes.own()).filter(|own| !own.is_empty()));
        }
    }

    /// Processes what enough sites agree on about each region.
    fn judge_together(&mut self, now: Now) {
        if !self.sites.as_ref().is_some_and(Sites::leads) {
            return;
        }
        let report = self.report();
        let config = &self.setup.config;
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

    /// Stores a value where the next process that runs workflows finds it.
    pub(crate) fn remember(&mut self, key: impl ToString, value: Option<&impl Serialize>) {
        match &mut self.sites {
            Some(sites) if sites.leads() => {
                sites.outbox.set(StateKey::Other(&key.to_string()).shared(), value)
            }
            _ => self.outbox.set(key, value),
        }
    }

    /// Queues what operators and workflows have ordered since the last time.
    pub(crate) fn share_state(&mut self, now: Now) {
        let config = &self.setup.config;
        let Some(sites) = self.sites.as_mut().filter(|sites| sites.leads()) else { return };
        sites.share(StateKey::Automation, self.off.as_ref());
        let counted = |key: &str| sites.sent.get(StateKey::parse(key));
        for (key, version) in self.publisher.zones.uncounted(counted, self.updates.newest(), now) {
            sites.share(StateKey::parse(&key), Some(&version));
        }
        while sites.outbox.state().len() < HOMES_PER_WRITE
            && let Some((name, home)) = self.homes.next_to_share(self.epoch)
        {
            sites.share(StateKey::Home(&name), home);
        }
        if !self.traffic.take_ordered() {
            return;
        }
        for region in config.regions.ids() {
            sites.share(StateKey::Override(config.regions.name(region)), self.traffic.override_of(region));
        }
        for service in config.services.ids() {
            let (name, (dial, left)) = (config.services.name(service), self.traffic.ordered(service));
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

    /// Notifies all sites that a region is released, also those where it waits for failback.
    pub(crate) fn share_release(&mut self, region: &str, now: Now) {
        if let Some(sites) = self.sites.as_mut().filter(|sites| sites.leads()) {
            sites.share(StateKey::Release(region), Some(&now.wall));
        }
    }

    /// What the connection to the store has to do now; `None` if the sites share no store.
    pub(crate) fn shared_work(&mut self, now: Now) -> Option<SharedWork> {
        if self.sites.as_ref()?.leads() {
            self.tidy_orders();
        }
        let report = self.report();
        let stands = self.wants_to_lead(&report, now);
        let sites = self.sites.as_mut()?;
        let write = match sites.leads() {
            true => {
                let write = sites.outbox.next(now.mono, self.updates.waiting() > 0);
                write.and_then(|write| sites.compose(self.epoch, write, &mut self.updates, now))
            }
            false => sites.continue_fill(&self.setup, &mut self.rng, now).filter(|_| stands),
        };
        let own = sites.take_own(report, self.updates.served.head, now);
        Some(SharedWork { write, own, stands })
    }
}

impl Sites {
    /// Queues a value of the shared state, unless the store has it already.
    pub(super) fn share(&mut self, key: StateKey<'_>, value: Option<&impl Serialize>) {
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
}

fn same(one: &Known, other: &Known) -> bool {
    let facts = |known: &Known| (known.health, known.generation, known.episode, known.armed);
    facts(one) == facts(other)
}
