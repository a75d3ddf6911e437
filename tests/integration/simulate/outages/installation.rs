//! Sites and their store, in a world whose servers do whatever a test says. The tests with real
//! promotions and guards use `pointsman_testbed::installation` instead.

use std::collections::BTreeMap;
use std::ops::{Deref, DerefMut};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_decide::{Daemon, Order, OrderKind, Reply};
use pointsman_sim::SiteInput;
use pointsman_testbed::faulty_store::FaultyStore;
pub use pointsman_testbed::installation::{EU, FRA, LON, Layout, NYC, REGIONS, US};
use pointsman_testbed::installation::{SITES, WORKFLOW, setup};
use pointsman_workflow::{ExecutionView, NodeFenceRecord, OrderVerb, Subject};

use super::scripted::Scripted;
use crate::simulate::site::{News, Site};

pub const ROUND_TRIP: Duration = Duration::from_millis(80);

/// A server of a region, as the end of a network path.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Host {
    Web(usize),
    Database(usize),
}

/// The two regions.
pub trait World {
    /// Sets what a site's probes find now.
    fn show(&mut self, number: usize, site: &mut Site);

    /// Takes a site's calls.
    fn perform(&mut self, number: usize, site: &mut Site, now: Mono);
}

pub struct Installation<W = Scripted> {
    world: W,
    pub pages: Vec<String>,
    pub store: FaultyStore,
    pub sites: Vec<Site>,
    text: String,
    workflow: String,
    pub now: Mono,
    /// The time that the store takes to answer.
    pub round_trip: Duration,
    /// Inputs by their time and number, each with its site and process.
    queue: BTreeMap<(Mono, u64), (usize, u32, News)>,
    planned: u64,

    reply: Option<Reply>,
}

impl<W> Deref for Installation<W> {
    type Target = W;

    fn deref(&self) -> &W {
        &self.world
    }
}

impl<W> DerefMut for Installation<W> {
    fn deref_mut(&mut self) -> &mut W {
        &mut self.world
    }
}

impl<W: World> Installation<W> {
    /// `edits`: replacements in the configuration. The database has the timers that apply without
    /// `failover_after`; that setting has tests of its own.
    pub fn in_world(world: W, layout: Layout, edits: &[(&str, &str)]) -> Self {
        let mut text = layout
            .configuration()
            .replace("failover_after:", "# failover_after:");
        for (from, to) in edits {
            assert!(text.contains(from), "{from}");
            text = text.replace(from, to);
        }

        Self::of_files(world, layout, text, WORKFLOW)
    }

    /// `workflow`: the files, separated by lines of `---`.
    pub fn of_files(world: W, layout: Layout, text: String, workflow: &str) -> Self {
        let names = &SITES[..layout.sites()];
        let mut this = Self {
            world,
            pages: Vec::new(),
            store: FaultyStore::default(),
            sites: (1..)
                .zip(names)
                .map(|(seed, name)| Site::new(name, setup(name, &text, workflow), seed))
                .collect(),
            text,
            workflow: workflow.to_owned(),
            now: Mono(Duration::from_secs(1)),
            round_trip: ROUND_TRIP,
            queue: BTreeMap::new(),
            planned: 0,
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

    /// Replaces the first occurrence of a text in the configuration or the workflow, and reloads
    /// every site.
    pub fn edit(&mut self, from: &str, to: &str) {
        let file = [&mut self.text, &mut self.workflow]
            .into_iter()
            .find(|it| it.contains(from))
            .expect(from);
        *file = file.replacen(from, to, 1);
        (0..self.sites.len()).for_each(|site| self.reload(site));
    }

    pub fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds {
            (0..self.sites.len()).for_each(|site| self.carry_out(site));
            self.pass_until(self.now + Duration::from_secs(1));
        }
    }

    fn pass_until(&mut self, end: Mono) {
        while let Some(next) = self.queue.first_entry().filter(|next| next.key().0 <= end) {
            let ((at, _), (site, life, news)) = next.remove_entry();
            self.now = at;
            if self.sites[site].life == life {
                if news.is_probe() {
                    self.world.show(site, &mut self.sites[site]);
                }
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
            "not within {seconds} s: leader {:?}, {:#?}",
            self.leader(),
            self.pages
        );
    }

    pub fn leader(&self) -> Option<usize> {
        self.sites
            .iter()
            .position(|site| site.links.1 && site.daemon().is_some_and(Daemon::decides))
    }

    /// The region to which DNS sends clients. After SERVFAIL, a resolver asks the next site.
    pub fn clients(&self) -> usize {
        self.answers().flatten().next().expect("no site answers")
    }

    /// The answers of the sites that run, beginning with those that reach the store.
    pub fn answers(&self) -> impl Iterator<Item = Option<usize>> {
        let sites = [true, false]
            .into_iter()
            .flat_map(move |has_store| self.sites.iter().filter(move |it| it.links.1 == has_store));
        sites.filter_map(|site| {
            let daemon = site.daemon()?;
            let shop = daemon.setup().config.services.id("shop").unwrap();
            let region = daemon
                .traffic()
                .choice(shop)
                .unwrap()
                .regions()
                .first()
                .map(|region| region.0 as usize);
            assert!(
                region.is_some() || site.may_doubt_dials(),
                "only an isolation excuses a SERVFAIL"
            );
            Some(region)
        })
    }

    pub fn executions(&self) -> Vec<ExecutionView> {
        self.daemon()
            .executions(self.sites[0].now(self.now), usize::MAX)
    }

    /// The stage that waits for an approval.
    pub fn asking(&self) -> Option<String> {
        let decision = self.executions().pop()?.decisions.pop()?;
        if decision.choices.contains(&OrderVerb::Approve) {
            decision.stage
        } else {
            None
        }
    }

    pub fn times_paged(&self, words: &str) -> usize {
        self.pages
            .iter()
            .filter(|page| page.contains(words))
            .count()
    }

    pub fn was_paged(&self, words: &str) -> bool {
        self.pages.iter().any(|page| page.contains(words))
    }

    pub fn answer(&mut self, verb: OrderVerb) {
        let of = Subject::Stage {
            execution: self.executions().pop().unwrap().id,
            stage: self.asking().unwrap(),
        };
        self.order(OrderKind::Steer {
            of,
            verb,
            question: None,
            even_if: Default::default(),
        });
    }

    #[track_caller]
    pub fn order(&mut self, what: OrderKind) {
        self.try_order(what).unwrap();
    }

    pub fn try_order(&mut self, what: OrderKind) -> Reply {
        let order = Order {
            owner: "ada".to_owned(),
            reason: "paged".to_owned(),
            what,
        };
        self.plan(
            self.leader().unwrap_or(NYC),
            self.now,
            News::Order(Some(0), Box::new(order)),
        );
        self.within(20, |this| this.reply.is_some());
        self.reply.take().unwrap()
    }

    /// A site that runs, and if possible one that reaches the store.
    pub fn daemon(&self) -> &Daemon {
        let running = self.sites.iter().filter(|site| site.daemon().is_some());
        running
            .min_by_key(|site| !site.links.1)
            .unwrap()
            .daemon()
            .unwrap()
    }

    fn plan(&mut self, site: usize, at: Mono, news: News) {
        self.planned += 1;
        self.queue
            .insert((at, self.planned), (site, self.sites[site].life, news));
    }

    fn carry_out(&mut self, site: usize) {
        self.world.perform(site, &mut self.sites[site], self.now);
        let out = std::mem::take(&mut self.sites[site].out);
        let later = self.now + self.round_trip;
        assert!(out.broken.is_none(), "{:?}", out.broken);
        self.pages.extend(out.notices);
        out.replies
            .into_iter()
            .for_each(|(_, reply)| self.reply = Some(reply));
        out.plans
            .into_iter()
            .for_each(|(at, news)| self.plan(site, at, news));
        if out.wants_memories {
            let memory = |region: &str| NodeFenceRecord {
                cluster: "db".to_owned(),
                region: region.to_owned(),
                last_move: Ok(None),
            };
            self.plan(site, later, News::Memories(REGIONS.map(memory).into()));
        }

        self.store.store.expire(self.now);
        if self.sites[site].links.0 {
            for packet in out.packets {
                let answer = self
                    .store
                    .receive(&mut self.sites[site].endpoint, packet, self.now);
                self.plan(site, later, News::Input(SiteInput::Etcd(answer)));
            }
        }

        for site in 0..self.sites.len() {
            if self.sites[site].links.1
                && let Some(changes) = self.sites[site].endpoint.changes(&self.store.store)
            {
                self.plan(site, later, News::Input(SiteInput::Etcd(changes)));
            }
        }
    }
}
