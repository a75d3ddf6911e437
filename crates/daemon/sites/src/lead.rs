//! What only the leader does: runs workflows, and writes what all sites share.

use std::collections::BTreeMap;

use pointsman_base::Now;
use pointsman_region::{Flip, Known};
use pointsman_routing::{Setup, StoredDial, Traffic, names_of};
use pointsman_store_protocol::{
    Ahead, Head, LeaderWrite, Limit, Outbox, STATE, StateKey, Values, Write, Written,
};
use pointsman_workflow::{Engine, Entry, LateOutcome};
use serde::Serialize;
use serde_json::Value;

use super::content::{Content, head_change, text};
use super::journal::Journal;
use super::{Link, Sites};
use crate::change::{LocalWrite, local_write};
use crate::hook_outcomes::UNRECORDED;
use crate::region_votes::assess;
use crate::{Handed, SiteReport};

/// Etcd takes 128 operations and 1.5 MiB in one request. A write has values and records of the
/// workflow engine. A record is escaped once more when it is stored, and can be stored under two
/// threads.
const VALUES_MAX: Limit = Limit {
    values: 24,
    octets: 400 << 10,
};
const RECORDS_MAX: Limit = Limit {
    values: 24,
    octets: 256 << 10,
};
/// Dynamic updates fill a write up to this.
const TRANSACTION_MAX: Limit = Limit {
    values: 120,
    octets: 1300 << 10,
};

/// What a new leader continues from.
#[derive(Debug)]
pub struct Term {
    /// The epoch of its fencing tokens.
    pub epoch: u64,
    /// The index of the newest journal record.
    pub head: u64,
    /// The workflow engine, or why the journal cannot be read.
    pub engine: Result<Engine, String>,
    /// The shared state.
    pub state: BTreeMap<String, Value>,
}

impl Sites {
    /// Takes the leader's write, if the copy has received it.
    pub fn take_written(&mut self) -> Option<Written> {
        let head = if self.leads() { self.head() } else { None };
        self.writing.take_if(|writing| Some(*writing) == head)?;
        self.outbox.trouble(None);
        self.outbox.stored()
    }

    /// Queues records of the workflow engine, with values that must be stored only if the records
    /// are.
    pub fn append(&mut self, entries: Vec<Entry>, values: Values) {
        self.outbox.engine(entries, values);
    }

    /// Queues a value that only the next leader reads.
    pub fn remember(&mut self, key: &str, value: Option<&impl Serialize>) {
        self.outbox.set(StateKey::Other(key).shared(), value);
    }

    /// Processes what enough sites agree on about each region. Returns the flips.
    pub fn judge_together(&mut self, setup: &Setup, report: SiteReport, now: Now) -> Vec<Flip> {
        let mut flips = Vec::new();
        let config = &setup.config;
        self.peers.reports.insert(self.name.clone(), report);
        self.peers.away.remove(&self.name);
        for region in config.regions.ids() {
            let assessment = assess(config, None, region, &self.peers.reports);
            flips.extend(self.regions[region].take(region, assessment, now));
            let key = StateKey::Health(config.regions.name(region));
            let differs = |known: &&Known| {
                self.sent
                    .get::<Known>(key)
                    .is_none_or(|sent| sent.essence() != known.essence())
            };
            if let Some(known) = self.regions[region].known().filter(differs).cloned() {
                self.share(key, Some(&known));
            }
        }

        flips
    }

    /// Makes this site the leader. `resumed`: the leader before was an earlier process of this
    /// site.
    pub fn begin_term(&mut self, rng: &mut fastrand::Rng, resumed: bool, now: Now) -> Option<Term> {
        let term = self.term?;
        let version = self.copy.version()?;
        let state = self.state();

        // A store that was restored or replaced has lower revisions, and tokens must stay above all
        // earlier ones.
        let ahead = Ahead::read(&state).above(term, version.head.epoch);
        let epoch = term + ahead.by;
        let head = version.head.next.saturating_sub(1);
        self.journal = Journal::of(self.copy.iter().map(|(key, _)| key), head + 1);
        self.sent = Content::of(
            self.copy
                .states()
                .map(|(key, text)| (key.shared(), text.to_owned())),
        );
        self.link = Link::Leads;
        self.outbox = Outbox::limited(VALUES_MAX);
        self.writing = None;
        self.share(
            StateKey::Lineage,
            Some(&version.continued(epoch, rng.u64(..))),
        );
        self.share(StateKey::Ahead, Some(&ahead));

        // Other sites must find these two with the first head of this term.
        self.outbox.end_round();
        let engine = self
            .copy
            .engine(epoch, BTreeMap::new(), now)
            .map(|mut engine| {
                engine.limit_batches(RECORDS_MAX.values, RECORDS_MAX.octets);
                engine.run_by(&self.name);
                // The hooks of this process's earlier term may still run.
                engine.inherits(
                    now.mono,
                    (resumed && !self.orders.has_led()).then_some(version.head.epoch),
                );
                engine
            });
        Some(Term {
            epoch,
            head,
            engine,
            state,
        })
    }

    /// Makes this site a follower, and drops what it has not written. Its unwritten orders go to
    /// the next leader.
    #[must_use]
    pub fn end_term(&mut self, epoch: u64, why: &str, now: Now) -> LocalWrite {
        let outbox = std::mem::take(&mut self.outbox);
        self.spread.clear();
        self.link = Link::Follows;
        self.sent = Content::default();
        self.writing = None;
        self.orders.end_term(epoch, outbox, why);
        self.ask_for_owed(now);
        self.keep_owed()
    }

    /// Reviews which sites rollovers wait for, and publishes the outcomes of late calls that the
    /// engine still awaits.
    #[must_use]
    pub fn settle_outcomes(&mut self, setup: &Setup, engine: &Engine) -> Option<LocalWrite> {
        let leads = self.leads();
        if leads {
            self.review_exemptions(&setup.config.sites);
        }

        self.own
            .extend(self.outcomes.settle(&self.name, engine, leads)?);
        Some(local_write(
            UNRECORDED,
            Some(&self.outcomes.own()).filter(|own| !own.is_empty()),
        ))
    }

    /// At the leader: the outcomes of calls that earlier leaders could not journal.
    pub fn late_outcomes(&self) -> impl Iterator<Item = &LateOutcome> {
        self.leads()
            .then(|| self.outcomes.all())
            .into_iter()
            .flatten()
    }

    /// Queues the overrides and dials that have changed.
    pub fn share_traffic(&mut self, setup: &Setup, traffic: &Traffic, now: Now) {
        let config = &setup.config;

        for region in config.regions.ids() {
            self.share(
                StateKey::Override(config.regions.name(region)),
                traffic.override_of(region),
            );
        }

        for target in self
            .stored_drains()
            .chain(traffic.drains().keys().cloned())
            .collect::<Vec<_>>()
        {
            self.share(
                StateKey::Drain(target.as_str()),
                traffic.drains().get(&target),
            );
        }

        for service in config.services.ids() {
            let name = config.services.name(service);
            let (dial, left) = traffic.ordered(service);
            let stored = self.dials.applying_to(config, service);
            let token = stored
                .and_then(|stored| stored.dial.as_ref())
                .map(|dial| dial.token);

            // A site that cannot follow a dial has kept an older one.
            let Some(dial) = dial.filter(|dial| Some(dial.token) >= token) else {
                continue;
            };

            let at = if Some(dial.token) == token {
                stored.and_then(|stored| stored.at)
            } else {
                None
            };
            let at = at.or_else(|| {
                stored
                    .is_none_or(|stored| stored.dial.as_ref() != Some(dial))
                    .then_some(now.wall)
            });
            let names = names_of(config, service);
            let stored = StoredDial {
                dial: Some(dial.clone()),
                left: left.clone(),
                at,
                names,
            };
            if self.dials.get(name) != Some(&stored) {
                self.share(StateKey::Dial(name), Some(&stored));
                self.dials.set(name, Some(stored));
                self.unable.remove(&**name);
            }
        }
    }

    /// The leader's next write. `updates` gets the first round that the write does not complete and
    /// the room that is left, and returns dynamic updates to fill it with.
    pub fn next_write(
        &mut self,
        epoch: u64,
        has_updates: bool,
        updates: impl FnOnce(u64, Limit) -> Values,
        now: Now,
    ) -> Option<LeaderWrite> {
        let write = self.outbox.next(now.mono, has_updates)?;
        self.compose(epoch, write, updates, now)
    }

    /// Queues a value of the shared state, unless the store has it already.
    pub fn share(&mut self, key: StateKey<'_>, value: Option<&impl Serialize>) {
        // Values are stored with their fields sorted.
        let value = value.map(|value| serde_json::json!(value));
        let text = value.as_ref().map(text);
        if self.sent.text(key) != text.as_deref() {
            self.outbox.set(key.shared(), value.as_ref());
            self.sent.apply(&[(key.shared(), text)]);
        }
    }

    /// Puts a write into the form of the store.
    fn compose(
        &mut self,
        epoch: u64,
        write: Write,
        updates: impl FnOnce(u64, Limit) -> Values,
        now: Now,
    ) -> Option<LeaderWrite> {
        let mut changes: BTreeMap<String, Option<String>> = self
            .journal
            .append(epoch, &write.entries)
            .into_iter()
            .collect();
        for mark in write.entries.iter().filter_map(|entry| entry.mark.as_ref()) {
            changes.insert(
                StateKey::Other(&mark.key()).shared(),
                Some(mark.generation.to_string()),
            );
        }

        changes.extend(
            write
                .state
                .into_iter()
                .map(|(key, value)| (key, value.as_ref().map(Value::to_string))),
        );
        let octets: usize = changes
            .iter()
            .map(|(key, text)| key.len() + text.as_ref().map_or(0, String::len))
            .sum();
        let room = Limit {
            values: TRANSACTION_MAX.values.saturating_sub(changes.len()),
            octets: TRANSACTION_MAX.octets.saturating_sub(octets),
        };
        let updates = updates(self.outbox.writes_until(), room).into_iter();
        changes.extend(updates.map(|(key, value)| {
            (
                format!("{STATE}{key}"),
                value.as_ref().map(Value::to_string),
            )
        }));
        let written = self
            .head()
            .filter(|head| head.epoch == epoch)
            .map_or(0, |head| head.write);
        let head = Head {
            epoch,
            write: written + 1,
            next: self.journal.next,
        };
        self.writing = Some(head);
        changes.extend([head_change(head, now.wall)]);
        Some(LeaderWrite {
            term: self.term?,
            changes: changes.into_iter().collect(),
        })
    }

    /// Takes the orders that this site has applied alone; `None` if it cannot lead now.
    pub fn prepare_to_lead(&mut self) -> Option<Vec<Handed>> {
        let is_ready =
            self.link == Link::Follows && self.recovery.is_none() && self.cut_off().is_none();
        // Orders that were applied only at this site count only if they are admitted again.
        (is_ready && self.term.is_some() && self.copy.version().is_some())
            .then(|| self.orders.take_owed(&mut self.own))
    }

    /// Notes that this process no longer holds the key `leader`.
    pub fn lose_term(&mut self) {
        self.term = None;
        self.recovery
            .iter_mut()
            .for_each(|recovery| recovery.fill = None);
    }

    /// Whether this process holds the key `leader`.
    pub fn has_term(&self) -> bool {
        self.term.is_some()
    }
}
