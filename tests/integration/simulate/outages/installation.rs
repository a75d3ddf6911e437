//! The installation that `init` writes, on virtual time: its sites, their store, and two regions with a database.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::CheckKind;
use pointsman_decide::{Daemon, Order, OrderKind, Reply};
use pointsman_sim::etcd::{LEASE, Store};
use pointsman_workflow::{Act, Call, DatabaseRole, ExecutionView, Memory, OrderVerb, Outcome, Subject};

use crate::simulate::layout::load;
use crate::simulate::site::{News, Site};

const CONFIGURATION: &str = include_str!("../../../../config/two-data-centres/pointsman.yaml");
const WORKFLOW: &str = include_str!("../../../../config/two-data-centres/failover.yaml");
const CHANNEL: &str = "channels: {on-call: {webhook: {url: \"http://192.0.2.9/\"}}}\n";
const ROUND_TRIP: Duration = Duration::from_millis(80);

pub const REGIONS: [&str; 2] = ["eu-west", "us-east"];
pub const EU: usize = 0;
pub const US: usize = 1;
const SITES: [&str; 3] = ["nyc1", "fra1", "lon1"];
/// The first leader.
pub const NYC: usize = 0;
pub const FRA: usize = 1;
pub const LON: usize = 2;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Layout {
    OneSite,
    ThreeSites,
    TwoDataCentres,
}

/// The true state of a database server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Server {
    Writer,
    Standby,
    Fenced,
    Crashed,
    PoweredOff,
}

/// A server of a region, as the end of a network path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Host {
    Web(usize),
    Database(usize),
}

pub struct Installation {
    pub servers: [Server; 2],
    pub web_works: [bool; 2],
    /// The health endpoints reply with an error while no server accepts writes.
    pub web_needs_writer: bool,
    /// Replaces the result of a region's web check at every site.
    pub web_result: [Option<&'static str>; 2],
    /// The link between the database servers works.
    pub replicates: bool,
    /// The hosts that a site cannot reach.
    pub cut: BTreeSet<(usize, Host)>,
    pub stages_take: Duration,
    pub pages: Vec<String>,
    pub store: Store,
    pub sites: Vec<Site>,
    text: String,
    workflow: String,
    now: Mono,
    /// Inputs by their time and number, each with its site and process.
    queue: BTreeMap<(Mono, u64), (usize, u32, News)>,
    planned: u64,
    /// The last revision that was sent to a site's process over a connection.
    sent: BTreeMap<(usize, u32, u64), u64>,
    reply: Option<Reply>,
}

impl Installation {
    /// `edits`: replacements in the configuration.
    pub fn new(layout: Layout, edits: &[(&str, &str)]) -> Self {
        let part = |from: &str, to: &str| {
            &CONFIGURATION[CONFIGURATION.find(from).unwrap()..CONFIGURATION.find(to).unwrap()]
        };
        let mut text = match layout {
            Layout::OneSite => CONFIGURATION.replace(part("\nsites:", "\nlisten:"), "\nsites: [nyc1]"),
            Layout::ThreeSites => {
                CONFIGURATION.replace(part("\nsites:", "\nstore:"), "\nsites: [nyc1, fra1, lon1]")
            }
            Layout::TwoDataCentres => CONFIGURATION.to_owned(),
        } + CHANNEL;
        for (from, to) in edits {
            assert!(text.contains(from), "{from}");
            text = text.replace(from, to);
        }
        let names = &SITES[..if layout == Layout::OneSite { 1 } else { 3 }];
        let mut this = Self {
            servers: [Server::Writer, Server::Standby],
            web_works: [true; 2],
            web_needs_writer: false,
            web_result: [None; 2],
            replicates: true,
            cut: BTreeSet::new(),
            stages_take: ROUND_TRIP,
            pages: Vec::new(),
            store: Store::new(LEASE),
            sites: (1..)
                .zip(names)
                .map(|(seed, name)| Site::new(name, setup(name, &text, WORKFLOW), seed))
                .collect(),
            text,
            workflow: WORKFLOW.to_owned(),
            now: Mono(Duration::from_secs(1)),
            queue: BTreeMap::new(),
            planned: 0,
            sent: BTreeMap::new(),
            reply: None,
        };
        for site in 0..names.len() {
            this.restart(site);
            this.pass(3);
        }
        this.pass(15);
        assert_eq!((this.leader(), this.clients()), (Some(NYC), EU));
        this
    }

    pub fn restart(&mut self, site: usize) {
        self.sites[site].kill(true);
        self.sites[site].start(self.now);
        self.carry_out(site);
    }

    pub fn reload(&mut self, site: usize) {
        self.sites[site].reload(setup(SITES[site], &self.text, &self.workflow), self.now);
        self.carry_out(site);
    }

    /// Replaces the first occurrence of a text in the configuration or the workflow, and reloads every site.
    pub fn edit(&mut self, from: &str, to: &str) {
        let file = [&mut self.text, &mut self.workflow].into_iter().find(|it| it.contains(from)).expect(from);
        *file = file.replacen(from, to, 1);
        (0..self.sites.len()).for_each(|site| self.reload(site));
    }

    pub fn pass(&mut self, seconds: u64) {
        let end = self.now + Duration::from_secs(seconds);
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= end) {
            let ((at, _), (site, life, news)) = next.remove_entry();
            self.now = at;
            if self.sites[site].life == life {
                self.show_world(site);
                self.sites[site].hear(news, at);
                self.carry_out(site);
            }
        }
        self.now = end;
    }

    #[track_caller]
    pub fn within(&mut self, seconds: u64, holds: impl Fn(&Self) -> bool) {
        for _ in 0..seconds {
            if holds(self) {
                return;
            }
            self.pass(1);
        }
        assert!(
            holds(self),
            "not within {seconds} s: {:?}, leader {:?}, {:#?}",
            self.servers,
            self.leader(),
            self.pages
        );
    }

    pub fn leader(&self) -> Option<usize> {
        self.sites.iter().position(|site| site.daemon.as_ref().is_some_and(Daemon::decides))
    }

    /// The region to which DNS sends clients.
    pub fn clients(&self) -> usize {
        let daemon = self.daemon();
        let shop = daemon.setup().config.services.id("shop").unwrap();
        daemon.traffic().choice(shop).unwrap().regions()[0].0 as usize
    }

    /// Whether clients reach a writer in this region, and there is no other writer.
    pub fn commits_in(&self, region: usize) -> bool {
        self.clients() == region
            && self.servers[region] == Server::Writer
            && self.servers[1 - region] != Server::Writer
    }

    pub fn executions(&self) -> Vec<ExecutionView> {
        self.daemon().executions(self.sites[0].now(self.now), usize::MAX)
    }

    /// The stage that waits for an approval.
    pub fn asking(&self) -> Option<String> {
        let decision = self.executions().pop()?.decisions.pop()?;
        decision.stage.filter(|_| decision.choices.contains(&OrderVerb::Approve))
    }

    pub fn was_paged(&self, words: &str) -> bool {
        self.pages.iter().any(|page| page.contains(words))
    }

    pub fn answer(&mut self, verb: OrderVerb) {
        let of =
            Subject::Stage { execution: self.executions().pop().unwrap().id, stage: self.asking().unwrap() };
        self.order(OrderKind::Steer { of, verb, question: None, even_if: Default::default() });
    }

    #[track_caller]
    pub fn order(&mut self, what: OrderKind) {
        let order = Order { owner: "ada".to_owned(), reason: "paged".to_owned(), what };
        self.plan(self.leader().unwrap_or(NYC), self.now, News::Order(Some(0), Box::new(order)));
        self.within(20, |this| this.reply.is_some());
        self.reply.take().unwrap().unwrap();
    }

    fn daemon(&self) -> &Daemon {
        self.sites.iter().find_map(|site| site.daemon.as_ref()).unwrap()
    }

    fn plan(&mut self, site: usize, at: Mono, news: News) {
        self.planned += 1;
        self.queue.insert((at, self.planned), (site, self.sites[site].life, news));
    }

    /// A server as a site sees it, in the letters of [`pointsman_sim::World`].
    fn letter(&self, site: usize, region: usize) -> char {
        match self.servers[region] {
            _ if self.cut.contains(&(site, Host::Database(region))) => '-',
            Server::Writer => 'w',
            Server::Standby if self.replicates && self.servers[1 - region] == Server::Writer => 's',
            Server::Standby => 't',
            Server::Fenced => 'f',
            Server::Crashed => 'x',
            Server::PoweredOff => '-',
        }
    }

    fn show_world(&mut self, site: usize) {
        let letters = String::from_iter([EU, US].map(|region| self.letter(site, region)));
        let Site { eyes, setup, .. } = &mut self.sites[site];
        eyes.group("db", &letters);
        for (id, check) in setup.config.checks.iter() {
            let region = check.region.unwrap().0 as usize;
            let lacks_writer = self.web_needs_writer && !self.servers.contains(&Server::Writer);
            let is_missing = matches!(&check.kind, CheckKind::Http(it) if it.url.path() == "/missing");
            let result = match self.web_works[region] && !lacks_writer {
                _ if self.cut.contains(&(site, Host::Web(region))) => "silent: timeout",
                _ if is_missing => "error: status 404",
                true => "pass",
                false => "error: status 503",
            };
            eyes.check(setup.config.checks.name(id), self.web_result[region].unwrap_or(result));
        }
    }

    fn carry_out(&mut self, site: usize) {
        let out = std::mem::take(&mut self.sites[site].out);
        let later = self.now + ROUND_TRIP;
        assert!(out.broken.is_none(), "{:?}", out.broken);
        self.pages.extend(out.notices);
        out.replies.into_iter().for_each(|(_, reply)| self.reply = Some(reply));
        out.plans.into_iter().for_each(|(at, news)| self.plan(site, at, news));
        if out.wants_memories {
            let memory =
                |region: &str| Memory { cluster: "db".to_owned(), region: region.to_owned(), says: Ok(None) };
            self.plan(site, later, News::Memories(REGIONS.map(memory).into()));
        }
        for call in out.calls {
            let outcome = self.perform(site, &call);
            self.plan(site, self.now + self.stages_take, News::Ended(Box::new(call), Box::new(outcome)));
        }
        self.store.expire(self.now);
        for (id, ask) in out.asks {
            let answer = self.store.take(ask, self.now);
            self.plan(site, later, News::Answer(id, answer));
        }
        for site in 0..self.sites.len() {
            let Site { session, life, .. } = &self.sites[site];
            let Some((connection, seen)) = session.as_ref().and_then(|it| it.watches_from()) else {
                continue;
            };
            let sent = self.sent.insert((site, *life, connection), self.store.revision).unwrap_or(seen);
            let changes = &self.store.log[self.store.log.partition_point(|change| change.revision <= sent)..];
            if !changes.is_empty() {
                self.plan(site, later, News::Changed(connection, changes.to_vec()));
            }
        }
    }

    /// The real rules decide on a promotion past a writer that does not answer, or is taken for lost.
    fn perform(&mut self, site: usize, call: &Call) -> Outcome {
        let Some(op) = call.op.database() else { return self.sites[site].eyes.call(call).unwrap().1 };
        let own = REGIONS.iter().position(|region| *region == op.region).unwrap();
        let answers = [EU, US].map(|region| !"x-".contains(self.letter(site, region)));
        if !answers[own] {
            return Outcome::Unreachable { reason: "no answer".to_owned(), shut: None };
        }
        let promotes = op.role == DatabaseRole::Writer;
        let now = self.sites[site].now(self.now);
        let Site { eyes, setup, .. } = &mut self.sites[site];
        let is_ruled = promotes && (!answers[1 - own] || op.lost_writer.is_some());
        eyes.agent("promote", &[if is_ruled { "rules" } else { "applied" }.to_owned()]);
        let (_, outcome) = eyes.ruled(&setup.config, call, now).or_else(|| eyes.call(call)).unwrap();
        if call.act == Act::Apply && matches!(outcome, Outcome::Applied { .. }) {
            self.servers[own] = if promotes { Server::Writer } else { Server::Fenced };
            if promotes && answers[1 - own] {
                self.servers[1 - own] = Server::Fenced;
            }
        }
        outcome
    }
}

fn setup(site: &str, text: &str, workflow: &str) -> std::sync::Arc<pointsman_decide::Setup> {
    load(site, text, &[format!("name: failover\n{workflow}")], "gtm.example.com")
}
