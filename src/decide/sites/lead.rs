//! What only the leader does: runs workflows, carries out orders, and writes what all sites share.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use serde_json::Value;

use super::evidence::{Sighting, assess, too_few};
use super::follow::read;
use super::journal::{Journal, is_journal};
use super::{
    Changes, HEAD, Handed, Head, Link, Outbox, RELEASE, SHARED, STATE, SharedDial, SharedWork, SiteReport,
    Sites, addressee, subject,
};
use crate::base::{Generation, Mono, Now, RegionId, Timestamp};
use crate::config::Mode;
use crate::decide::arming::{AHEAD, Ahead, Arming};
use crate::decide::daemon::{AUTOMATION, Daemon, OrderResult};
use crate::decide::notices::Notices;
use crate::decide::trigger::TriggerState;
use crate::decide::{Event, What, view};
use crate::region::{Known, Override, RegionState, UNKNOWN};
use crate::workflow::Refusal;

/// How long the answer to an order waits for sites that are connected and have not taken it over yet.
const OTHERS_WAIT: Duration = Duration::from_secs(1);
/// Most services whose answers a site reports.
const ANSWERS_MAX: usize = 100;
/// Most workflows whose triggers the leader reports.
const TRIGGERS_MAX: usize = 100;
/// How often a report is sent that differs only in the number of the table or in the words of a reason.
const DETAILS_EVERY: Duration = Duration::from_secs(10);
/// Most records of the workflow engine in one write, and most octets: etcd takes 128 operations and 1.5 MiB at once.
const RECORDS_MAX: usize = 24;
const OCTETS_MAX: usize = 1 << 20;
/// Most values of the state in one write.
const VALUES_MAX: usize = 24;

impl Daemon {
    pub(super) fn elected(&mut self, epoch: u64, resumed: bool, now: Now) {
        // What was ordered here alone counts only as the rules of all allow it.
        let owed = self.sites.as_mut().map(|sites| std::mem::take(&mut sites.owed)).unwrap_or_default();
        self.resync(now);
        let Some(sites) = &mut self.sites else { return };
        sites.outbox = Outbox::default();
        sites.outbox.limit(VALUES_MAX);
        let seed = sites.seed.take();
        let is_new = seed.is_some();
        let kept = |key: &str| key.starts_with(STATE) || is_journal(key) || key == HEAD;
        for (key, text) in seed.into_iter().flatten().filter(|(key, _)| kept(key)) {
            sites.content.entry(key).or_insert(text);
        }
        let next = sites.head().next.max(if is_new { self.head + 1 } else { 1 });
        sites.journal = Journal::of(sites.content.keys(), next);
        let state = sites.state();
        let ours = |key: &str| key.starts_with(STATE) || is_journal(key);
        if is_new {
            for (key, text) in sites.content.iter().filter(|(key, _)| ours(key)) {
                sites.outbox.put_text(key.clone(), text.clone());
            }
        }
        // A store that has lost its content counts anew, and tokens must go on above those of all leaders before.
        let ahead = Ahead::read(&state).above(epoch, sites.head().epoch);
        self.epoch = epoch + ahead.by;
        self.head = next - 1;
        sites.sent = sites.content.iter().filter(|(key, _)| key.starts_with(STATE)).map(copied).collect();
        sites.link = Link::Leads;
        self.outbox.remove(super::OWED.to_owned());
        match sites.engine(self.epoch, now) {
            Ok(engine) => {
                self.engine = engine;
                self.engine.limit_batches(RECORDS_MAX, OCTETS_MAX);
                self.engine.run_by(&sites.name);
                if !resumed {
                    self.engine.inherits(now.mono);
                }
            }
            Err(reason) => self.events.push(Event::Store { healthy: false, reason }),
        }
        sites.seeding = is_new;
        let doubtful = std::mem::take(&mut sites.went_back) || is_new;
        let orders: Vec<_> =
            sites.content.iter().filter(|(key, _)| key.starts_with("orders/")).map(copied).collect();
        let site = sites.name.clone();
        self.events.push(Event::Leader { leads: true, site, epoch: self.epoch, reason: String::new() });
        self.arming = Arming::new(&state, self.head);
        if ahead != Ahead::read(&state) {
            self.remember(AHEAD, Some(&ahead));
        }
        self.notices = Notices::new(&state);
        self.oversight.reread(&state);
        if doubtful {
            self.reads_fences(false, now);
        }
        self.traffic.order_anew();
        self.engine_moved = true;
        for handed in owed {
            if let Err(why) = self.carry_out_handed(handed, now) {
                self.events.push(Event::OrderDropped { reason: why });
            }
        }
        for (key, text) in orders {
            self.carry_out(key, &text, now);
        }
    }

    /// This site leads no more. The next leader does not know what it has not written.
    pub(super) fn deposed(&mut self, why: &str, now: Now) {
        if !self.sites.as_ref().is_some_and(Sites::leads) {
            return;
        }
        let refusal = Refusal::NotStored(format!("this site leads no more: {why}"));
        for receipt in self.engine.store_failed(why, now.mono, &mut self.rng) {
            self.refused(receipt, &refusal);
        }
        self.asked.clear();
        self.watches.iter_mut().for_each(|watch| watch.starting = None);
        let Some(sites) = &mut self.sites else { return };
        sites.link = Link::Follows;
        (sites.answering, sites.receipts) = (Vec::new(), BTreeMap::new());
        for (ticket, handed) in std::mem::take(&mut sites.unwritten) {
            if !sites.outbox.has_written(ticket & !SHARED) {
                sites.owe(handed);
            }
        }
        sites.outbox = Outbox::default();
        for handed in sites.owed.clone() {
            sites.ask(handed);
        }
        self.outbox.put(super::OWED.to_owned(), &sites.owed);
        let (site, epoch, reason) = (sites.name.clone(), self.epoch, why.to_owned());
        self.events.push(Event::Leader { leads: false, site, epoch, reason });
        self.resync(now);
        self.follow_engine(now);
    }

    pub(super) fn shared_written(&mut self, now: Now) {
        let Some(sites) = &mut self.sites else { return };
        let Some(written) = sites.outbox.stored() else { return };
        if sites.seeding && !sites.outbox.state().keys().any(|key| is_journal(key)) {
            sites.seeding = false;
            self.engine_moved = true;
        }
        let first = self.head + 1;
        self.head += written.entries;
        if written.engine {
            self.engine_stored(first, written.settled, now);
        }
    }

    /// Carries out an order that another site has handed over.
    pub(super) fn carry_out(&mut self, key: String, text: &str, now: Now) {
        let answer = key.replacen("orders/", "answers/", 1);
        if let Some(sites) = &mut self.sites {
            // Together with what the order changes: so no other leader carries it out again.
            sites.outbox.remove(key.clone());
        }
        let said = match read::<Handed>(text) {
            Some(handed) => self.carry_out_handed(handed, now),
            None => Err("the site that leads has another version, and cannot read this order".to_owned()),
        };
        let Some(sites) = &mut self.sites else { return };
        match said {
            Ok(OrderResult::Done { words, ticket }) => sites.answer_later(answer, words, ticket),
            Ok(OrderResult::Later(receipt)) => drop(sites.receipts.insert(receipt, answer)),
            Ok(OrderResult::Asked(_)) => {}
            Err(why) => sites.outbox.put(answer, &Err::<String, _>(why)),
        }
    }

    /// Carries out an order of another site, or one that held here alone.
    fn carry_out_handed(&mut self, handed: Handed, now: Now) -> Result<OrderResult, String> {
        if let (Some(since), Some(later)) = (handed.alone_since, self.last_ordered(&handed.order.what))
            && later > since
        {
            return Err(format!(
                "it was ordered otherwise at {} meanwhile",
                later.strftime("%Y-%m-%dT%H:%M:%SZ")
            ));
        }
        self.carry_out_here(handed.order, now)
    }

    /// When something was last ordered about what this order is about.
    fn last_ordered(&self, what: &What) -> Option<Timestamp> {
        let sites = self.sites.as_ref()?;
        let key = subject(what)?;
        match what {
            What::Override { region, .. } | What::Release { region } => {
                let word = sites.content.get(&key).and_then(|text| read::<Override>(text));
                let released = sites.content.get(&format!("{RELEASE}{region}")).and_then(|at| read(at));
                word.map(|word| word.since).max(released)
            }
            _ => read::<SharedDial>(sites.content.get(&key)?)?.at,
        }
    }

    /// Takes in what enough sites agree on about each region.
    pub(in crate::decide) fn judge_together(&mut self, now: Now) {
        if !self.sites.as_ref().is_some_and(Sites::leads) {
            return;
        }
        let report = self.report();
        let config = &self.setup.config;
        let Some(sites) = &mut self.sites else { return };
        sites.reports.insert(sites.name.clone(), report);
        sites.away.remove(&sites.name);
        for region in config.regions.ids() {
            let assessment = assess(config, region, &sites.reports);
            sites.regions[region].take(region, assessment, now);
            let Some(known) = sites.regions[region].known() else { continue };
            let key = format!("{STATE}health/{}", config.regions.name(region));
            let differs = |sent: &String| read::<Known>(sent).is_none_or(|sent| !same(&sent, known));
            if sites.sent.get(&key).is_none_or(differs) {
                let text = text(known);
                sites.outbox.put_text(key.clone(), text.clone());
                sites.sent.insert(key, text);
            }
        }
    }

    /// The region's health that decides whether workflows start: what enough sites agree on, or what this site sees if
    /// it is the only one.
    pub(in crate::decide) fn turned(&self, region: RegionId) -> &RegionState {
        match &self.sites {
            Some(sites) => sites.seen_together(region),
            None => &self.senses.regions[region],
        }
    }

    /// Why a person must decide on the loss of a region; `None` if there are enough sites to judge it.
    pub(in crate::decide) fn lacks_judges(&self, region: RegionId) -> Option<String> {
        let config = &self.setup.config;
        let name = config.regions.name(region);
        (self.sites.is_some() && too_few(config, region)).then(|| {
            let (outside, needed) = super::evidence::needed(config, region);
            format!("{needed} sites must see {name} lost, and only {outside} lie outside it")
        })
    }

    /// Keeps a value where the next process that runs workflows finds it.
    pub(in crate::decide) fn remember(&mut self, key: &str, value: Option<&impl Serialize>) {
        let (outbox, key) = match &mut self.sites {
            Some(sites) if sites.leads() => (&mut sites.outbox, format!("{STATE}{key}")),
            _ => (&mut self.outbox, key.to_owned()),
        };
        match value {
            Some(value) => outbox.put(key, value),
            None => outbox.remove(key),
        }
    }

    /// Hands over what operators and workflows have ordered since the last time.
    fn share_state(&mut self, now: Now) {
        let config = &self.setup.config;
        let Some(sites) = &mut self.sites else { return };
        let mut wanted: BTreeMap<String, Option<String>> = BTreeMap::new();
        wanted.insert(format!("{STATE}{AUTOMATION}"), self.off.as_ref().map(text));
        let newest = |key: &str| sites.sent.get(&format!("{STATE}{key}")).and_then(|text| read(text));
        for (key, version) in self.publisher.zones.uncounted(newest, now) {
            wanted.insert(format!("{STATE}{key}"), Some(text(&version)));
        }
        if self.traffic.take_ordered() {
            for region in config.regions.ids() {
                let word = self.traffic.override_of(region).map(text);
                wanted.insert(format!("{STATE}override/{}", config.regions.name(region)), word);
            }
            for service in config.services.ids() {
                let (dial, left) = self.traffic.ordered(service);
                let key = format!("{STATE}dial/{}", config.services.name(service));
                let sent = sites.sent.get(&key).and_then(|text| read::<SharedDial>(text)).unwrap_or_default();
                let at = if sent.dial.as_ref() == dial { sent.at } else { Some(now.wall) };
                let shared = SharedDial { dial: dial.cloned(), left: left.clone(), at };
                let shared = (shared != SharedDial::default()).then(|| text(&shared));
                wanted.insert(key, shared);
            }
        }
        for (key, text) in wanted {
            match text {
                Some(text) if sites.sent.get(&key) != Some(&text) => {
                    sites.outbox.put_text(key.clone(), text.clone());
                    sites.sent.insert(key, text);
                }
                None if sites.sent.remove(&key).is_some() => sites.outbox.remove(key),
                _ => {}
            }
        }
    }

    /// Tells all sites that a region is released, also those where it waits for failback.
    pub(in crate::decide) fn share_release(&mut self, region: &str, now: Now) {
        if let Some(sites) = self.sites.as_mut().filter(|sites| sites.leads()) {
            sites.outbox.put(format!("{STATE}release/{region}"), &now.wall);
        }
    }

    /// What the connection to the store has to do now; `None` if the sites share no store.
    pub(in crate::decide) fn shared_work(&mut self, now: Now) -> Option<SharedWork> {
        let leads = self.sites.as_ref()?.leads();
        let report = self.report();
        if leads {
            self.share_state(now);
            self.answer_others(now.mono);
        }
        let (mode, epoch) = (self.setup.config.mode, self.epoch);
        let home = self.setup.config.site_regions.get(&self.setup.config.site.name).copied();
        let is_lost = home.is_some_and(|region| self.turned(region).health().is_bad());
        let blind = self.senses.self_check.blind().is_some();
        let sites = self.sites.as_mut()?;
        let someone_else = sites.reports.keys().any(|site| *site != sites.name);
        let write = match leads {
            true => sites.outbox.next(now.mono).map(|write| sites.compose(epoch, write)),
            false => None,
        };
        let is_news = sites.told.as_ref().is_none_or(|(told, at)| {
            told.facts() != report.facts() || (*told != report && now.mono.since(*at) >= DETAILS_EVERY)
        });
        if is_news && sites.alone().is_none() {
            sites.own.push((format!("sites/{}", sites.name), Some(text(&report))));
            sites.told = Some((report, now.mono));
        }
        let head = sites.head();
        if sites.alone().is_some() {
            // A new connection begins with a new report.
            sites.told = None;
            sites.applied.remove(&sites.name);
        } else if !leads && sites.applied.insert(sites.name.clone(), head) != Some(head) {
            sites.own.push((format!("applied/{}", sites.name), Some(text(&head))));
        }
        let own = match sites.alone() {
            None => std::mem::take(&mut sites.own),
            Some(_) => Changes::new(),
        };
        // A process that takes over from another one may still have to give everything back.
        let stands = mode != Mode::Observe && !self.outbox.is_held() && !(someone_else && (blind || is_lost));
        let answers = std::mem::take(&mut sites.answers);
        Some(SharedWork { write, own, stands, answers })
    }

    /// Answers the orders of other sites that are written and in force.
    fn answer_others(&mut self, now: Mono) {
        let Some(sites) = &mut self.sites else { return };
        sites.unwritten.retain(|(ticket, _)| !sites.outbox.has_written(*ticket & !SHARED));
        // Nobody reads the answers to a site that is gone.
        let gone =
            |key: &&String| addressee(key, "answers/").is_some_and(|site| !sites.reports.contains_key(site));
        let gone: Vec<String> = sites.content.keys().filter(gone).cloned().collect();
        for key in gone {
            sites.content.remove(&key);
            sites.outbox.remove(key);
        }
        let waiting = std::mem::take(&mut sites.answering);
        let mut answered = Vec::new();
        for waits in waiting {
            match self.answer(&waits.words, waits.ticket, now) {
                Some(words) => answered.push((waits.key, words)),
                None => {
                    if let Some(sites) = &mut self.sites {
                        sites.answering.push(waits);
                    }
                }
            }
        }
        let Some(sites) = &mut self.sites else { return };
        for (key, words) in answered {
            sites.outbox.put(key, &Ok::<_, String>(words));
        }
        self.replies.retain(|(receipt, said)| match sites.receipts.remove(receipt) {
            Some(key) => {
                sites.outbox.put(key, said);
                false
            }
            None => true,
        });
    }

    /// The workflows that wait, with what they wait for, or that have run.
    fn trigger_report(&self) -> BTreeMap<String, (String, String)> {
        let workflows = self.setup.workflows.iter().enumerate();
        let busy = workflows.filter(|(position, _)| {
            self.watches_of(*position).iter().any(|watch| watch.state != TriggerState::Idle)
        });
        let each = busy.take(TRIGGERS_MAX);
        each.map(|(position, workflow)| {
            let (state, words) = self.trigger_words(position, Mono::default());
            // The time that is left would make each report a new one.
            let words =
                if state == "holding" { "it starts when its hold-down is over".to_owned() } else { words };
            (workflow.name.clone(), (state, words))
        })
        .collect()
    }

    /// What this site says about itself.
    pub(super) fn report(&self) -> SiteReport {
        let config = &self.setup.config;
        let regions = config.regions.ids().filter_map(|region| {
            let state = &self.senses.regions[region];
            let known = state.known()?;
            let wavers = self.senses.mends(config, region) || self.senses.may_be_deaf(region);
            let sure = state.measured() && state.unknown_since().is_none() && !wavers;
            let why = known.why.clone();
            Some((
                config.regions.name(region).to_string(),
                Sighting { health: known.health, since: known.since, why, sure },
            ))
        });
        let answers = config.services.ids().take(ANSWERS_MAX).map(|service| {
            let answers = view::answers(config, self.traffic.choice(service), UNKNOWN);
            let regions: Vec<&str> = answers.iter().map(|(region, _)| region.as_str()).collect();
            (config.services.name(service).to_string(), regions.join("+"))
        });
        let sites = self.sites.as_ref();
        let leads = sites.is_some_and(Sites::leads);
        SiteReport {
            version: env!("CARGO_PKG_VERSION").to_owned(),
            config: sites.map(|sites| sites.digest.clone()).unwrap_or_default(),
            mode: config.mode,
            table: self.publisher.generation,
            serving: sites.is_some_and(|sites| sites.serving),
            blind: self.senses.self_check.blind().map(|blind| blind.words.clone()),
            regions: regions.collect(),
            answers: answers.collect(),
            triggers: if leads { self.trigger_report() } else { BTreeMap::new() },
            held: if leads { self.automation().because } else { Vec::new() },
        }
    }
}

impl SiteReport {
    /// The report without details that change with each probe.
    fn facts(&self) -> Self {
        let mut facts = Self { table: Generation(0), ..self.clone() };
        for sighting in facts.regions.values_mut() {
            sighting.why.words.clear();
        }
        facts
    }
}

impl Sites {
    /// Puts a write into the form of the store.
    fn compose(&mut self, epoch: u64, write: crate::decide::Write) -> Changes {
        let mut changes: BTreeMap<String, Option<String>> =
            self.journal.append(epoch, &write.entries).into_iter().collect();
        for mark in write.entries.iter().filter_map(|entry| entry.mark.as_ref()) {
            changes.insert(format!("{STATE}{}", mark.key()), Some(mark.generation.to_string()));
        }
        changes
            .extend(write.state.into_iter().map(|(key, value)| (key, value.as_ref().map(Value::to_string))));
        let head = Head { epoch, write: self.outbox.begun(), next: self.journal.next };
        changes.insert(HEAD.to_owned(), Some(text(&head)));
        changes.into_iter().collect()
    }

    /// The answer to an order that is written; `None` while sites that are connected have not taken it over.
    pub(in crate::decide) fn confirm(
        &mut self,
        words: &str,
        epoch: u64,
        ticket: u64,
        now: Mono,
    ) -> Option<String> {
        if !self.outbox.has_written(ticket) {
            return None;
        }
        self.patience.retain(|_, until| now.since(*until) < OTHERS_WAIT);
        let until = *self.patience.entry(ticket).or_insert(now + OTHERS_WAIT);
        // A write of its own is in force here at once.
        let has = |site: &String| {
            let applied = self.applied.get(site).map(|head| (head.epoch, head.write));
            *site == self.name || applied >= Some((epoch, ticket))
        };
        let those = |have: bool| -> Vec<&str> {
            self.reports.keys().filter(|site| has(site) == have).map(String::as_str).collect()
        };
        let (have, late) = (those(true), those(false));
        if !late.is_empty() && now < until {
            return None;
        }
        let away: Vec<&str> = self.away.keys().map(String::as_str).collect();
        if self.reports.len() + away.len() < 2 {
            return Some(words.to_owned());
        }
        let mut said = format!("{words}\nin force at {}", have.join(", "));
        for (sites, why) in
            [(late, "has not taken it over yet"), (away, "is away, and takes it over when it is back")]
        {
            if !sites.is_empty() {
                said.push_str(&format!("; {} {why}", sites.join(", ")));
            }
        }
        Some(said)
    }
}

fn same(one: &Known, other: &Known) -> bool {
    let facts = |known: &Known| (known.health, known.generation, known.episode, known.armed);
    facts(one) == facts(other)
}

fn text(value: &impl Serialize) -> String {
    serde_json::to_string(value).expect("keys are texts and numbers are finite")
}

fn copied((key, text): (&String, &String)) -> (String, String) {
    (key.clone(), text.clone())
}
