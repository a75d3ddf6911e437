//! A world whose database is the model of `pointsman_testbed`, and which each site may see
//! differently.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Mono;
use pointsman_cluster::{Linearizable, NodeView};
use pointsman_config::{CheckKind, Mode};
use pointsman_sim::etcd::Store;
use pointsman_sim::predict::{Evidence, rehearse};
use pointsman_testbed::database::{Agent, Database, Unreached};
use pointsman_workflow::{Call, DatabaseRole, Rehearsal, Rehearsals, StageTests};

use super::installation::{EU, Host, Installation, Layout, REGIONS, US, World};
use crate::simulate::site::{News, Site};

/// What a region's web server does with its clients' requests.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Web {
    Serves,
    Fails,
    Silent,
}

/// The faults that only the sites see.
#[derive(Default)]
pub struct Distortions {
    /// The hosts that a site cannot reach.
    pub cut: BTreeSet<(usize, Host)>,
    /// A site in a region that is cut off, and that region. The site still reaches the region's web
    /// server.
    pub inside: Option<(usize, usize)>,
    /// A site whose probes all fail on its own machine.
    pub unmeasured: Option<usize>,
    /// A region that answers the checks with 429.
    pub throttled: Option<usize>,
}

pub struct Modelled {
    pub database: Database,
    pub web: [Web; 2],
    /// The health endpoints reply with an error while no server commits.
    pub web_needs_writer: bool,
    pub agents_hang: bool,
    pub distortions: Distortions,
    /// The second in which each execution first fenced, barred or promoted a server.
    pub first_steps: BTreeMap<String, u64>,
    /// The last heartbeat of each site's process.
    pub heartbeats: BTreeMap<(usize, u32), Linearizable>,
    pub second: u64,
    pub story: Vec<String>,
    /// Each with its site and process.
    calls: Vec<(usize, u32, Call, Agent)>,
}

impl Installation<Modelled> {
    pub fn modelled(layout: Layout, has_guards: bool, edits: &[(&str, &str)]) -> Self {
        let world = Modelled {
            database: Database::new(has_guards),
            web: [Web::Serves; 2],
            web_needs_writer: false,
            agents_hang: false,
            distortions: Distortions::default(),
            first_steps: BTreeMap::new(),
            heartbeats: BTreeMap::new(),
            second: 0,
            story: Vec::new(),
            calls: Vec::new(),
        };
        let ports = [
            ("db1.example.com port=5432", "db1 port=5430"),
            ("db2.example.com port=5432", "db2 port=5431"),
        ];
        Self::in_world(world, layout, &[&ports, edits].concat())
    }

    /// Lets every site test and rehearse, as its background task would. The exchange of the results
    /// takes a second.
    pub fn rehearse(&mut self) -> Vec<Rehearsal> {
        let own = Vec::from_iter(
            (0..self.sites.len()).map(|site| self.rehearse_at(site).unwrap_or_default()),
        );
        for seconds in [1, 0] {
            for (site, own) in own.iter().enumerate() {
                let Some(daemon) = &mut self.sites[site].daemon else {
                    continue;
                };

                daemon.note_rehearsed(
                    daemon
                        .site_facts()
                        .combine(daemon.setup(), own.clone(), None)
                        .into(),
                );
                let now = self.now;
                self.sites[site].settle(now, true);
            }
            self.pass(seconds);
        }

        self.daemon().reported().rehearsals("failover").to_vec()
    }

    fn rehearse_at(&mut self, site: usize) -> Option<Rehearsals> {
        let prospect = self.sites[site]
            .daemon
            .as_ref()
            .filter(|it| it.setup().config.mode == Mode::Act)?
            .planner()
            .prospect(0);
        let mut tests = StageTests::default();
        let unreached = self.unreached(site);
        if let Some((stage, op)) = prospect
            .iter()
            .flat_map(|it| &it.plans.as_ref().unwrap()[0].stages)
            .find_map(|it| Some((it, it.op.database()?)))
        {
            tests.add_takeovers(&stage.op, self.database.takeovers(op, unreached));
        }

        let daemon = self.sites[site].daemon.as_ref()?;
        let state = pointsman_report::rehearsal_state(daemon, self.sites[site].now(self.now));
        Some(rehearse(
            daemon.setup(),
            Some(Evidence {
                state: &state,
                tests: &tests,
                busy: &daemon.situation().busy_workflows(),
            }),
        ))
    }

    /// Whether a customer who follows DNS can commit.
    pub fn serves(&self) -> bool {
        self.web[self.clients()] == Web::Serves && self.database.commits(self.clients())
    }
}

impl Modelled {
    pub fn note(&mut self, what: impl std::fmt::Display) {
        self.story.push(format!("{:>5} s  {what}", self.second));
    }

    fn unreached(&self, site: usize) -> Unreached {
        let Distortions {
            cut, unmeasured, ..
        } = &self.distortions;
        [EU, US].map(|region| {
            *unmeasured == Some(site) || cut.contains(&(site, Host::Database(region)))
        })
    }

    fn renew_guards(&self, store: &mut Store) {
        for (at, region) in REGIONS.iter().enumerate() {
            let Some(has_lease) = self.database.has_lease(at) else {
                return;
            };
            for (kind, value) in [
                ("guard", Some(r#"{"lease":20}"#)),
                ("lease", has_lease.then_some("7")),
            ] {
                let key = format!("guards/db/{region}/{kind}/server");
                if store.text(&key) != value {
                    store.set(&key, value);
                }
            }
        }
    }
}

impl World for Modelled {
    fn show(
        &mut self,
        site: usize,
        Site {
            eyes,
            setup,
            round,
            life,
            ..
        }: &mut Site,
    ) {
        let is_unmeasured = self.distortions.unmeasured == Some(site);
        let round = round.insert(self.database.round(self.unreached(site)));
        round.linearizable = self.heartbeats.get(&(site, *life)).cloned();
        if is_unmeasured {
            round
                .views
                .fill(NodeView::Unmeasured("no socket".to_owned()));
        }

        let lacks_writer =
            self.web_needs_writer && !self.database.commits(EU) && !self.database.commits(US);
        for (id, check) in setup.config.checks.iter() {
            let (CheckKind::Http(http), region) = (&check.kind, check.region.unwrap().0 as usize)
            else {
                continue;
            };

            let is_inside = self.distortions.inside == Some((site, region));
            let web = if is_inside {
                Web::Serves
            } else {
                self.web[region]
            };
            let result = match web {
                _ if is_unmeasured => "unknown: no socket",
                web if web == Web::Silent
                    || self.distortions.cut.contains(&(site, Host::Web(region))) =>
                {
                    "silent: timeout"
                }
                _ if self.distortions.throttled == Some(region) => "unknown: status 429",
                _ if http.url.path() == "/missing" => "error: status 404",
                Web::Serves if !lacks_writer => "pass",
                _ => "error: status 503",
            };

            eyes.check(setup.config.checks.name(id), result);
        }
    }

    fn perform(&mut self, number: usize, site: &mut Site, now: Mono) {
        if let Some(member) = site.out.heartbeat {
            self.heartbeats.insert(
                (number, site.life),
                Linearizable {
                    at: now,
                    member,
                    result: self.database.heartbeat(member),
                },
            );
        }

        for call in std::mem::take(&mut site.out.calls) {
            if let Some(op) = call.op.database() {
                self.note(format_args!(
                    "{} calls {:?} {:?} in {}",
                    site.name, call.act, op.role, op.region
                ));
                let agent = self.database.call(&call, op, self.unreached(number));
                self.calls.push((number, site.life, call, agent));
            } else {
                let (takes, outcome) = site.eyes.call(&call).unwrap();
                site.out
                    .plans
                    .push((now + takes, News::Ended(Box::new(call), Box::new(outcome))));
            }
        }

        for event in &site.out.events {
            use pointsman_decide::Event::{Flip, Sites, Trigger};
            match event {
                Flip {
                    region, to, why, ..
                } => {
                    self.note(format_args!("{}: {region} is {to}: {why}", site.name));
                }
                Trigger { description, .. } | Sites { description, .. } => {
                    self.note(format_args!("{}: {description}", site.name));
                }
                _ => {}
            }
        }

        site.out
            .notices
            .iter()
            .for_each(|page| self.note(format_args!("PAGE {page}")));
    }

    fn tick(&mut self, sites: &mut [Site], store: &mut Store, now: Mono) {
        self.second = now.0.as_secs();
        self.database.tick(self.second);
        self.renew_guards(store);
        for (number, site) in sites.iter_mut().enumerate() {
            let Some(daemon) = &mut site.daemon else {
                continue;
            };
            if !daemon.situation().doubted_databases().is_empty() {
                let op = pointsman_workflow::databases(&site.setup.config, &site.setup.workflows)
                    .remove(0);
                let found = self.database.memories(&op, self.unreached(number));
                site.has_read_promotion |=
                    found.iter().any(|it| matches!(it.last_move, Ok(Some(_))));
                daemon.promotions_read(&found);
            }
        }

        if self.agents_hang {
            return;
        }

        for (number, life, call, mut agent) in std::mem::take(&mut self.calls) {
            let site = &mut sites[number];
            let Some(daemon) = site.daemon.as_ref() else {
                continue;
            };
            if site.life != life {
                continue;
            }

            let outcome = self.database.advance(
                &mut agent,
                self.unreached(number),
                daemon.engine().is_withdrawn(&call),
            );
            if agent.has_acted()
                && call
                    .op
                    .database()
                    .is_some_and(|op| op.role == DatabaseRole::Writer)
            {
                self.first_steps
                    .entry(call.execution.0.clone())
                    .or_insert(self.second);
            }

            match outcome {
                Some(outcome) => {
                    self.note(format_args!("the agent says {:?}", outcome.kind_and_text()));
                    site.out
                        .plans
                        .push((now, News::Ended(Box::new(call), Box::new(outcome))));
                }
                None => self.calls.push((number, life, call, agent)),
            }
        }
    }
}
