//! Sites that share a real etcd and watch two regions: on this machine's loopback, or each on a
//! host of its own.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Health, SecretRef};
use pointsman_decide::view::Status;
use pointsman_policy::Duty;
use pointsman_workflow::{ExecutionId, State};

use crate::common::daemon::{CommandOutput, Daemon, complete};
use crate::common::etcd::Etcd;
use crate::common::net::{Host, Net};
use crate::common::postgres::Postgres;
use crate::common::shop::Shop;
use crate::common::until;

pub const PATIENCE: Duration = Duration::from_secs(30);
/// The lease of every site.
pub const LEASE: Duration = Duration::from_secs(2);
pub const SITES: [&str; 5] = ["ams1", "fra1", "nyc1", "sin1", "syd1"];
/// With one host each: the sites use the first hosts, and the first three also run an etcd member.
/// The regions use the remaining hosts.
pub const MEMBERS: usize = 3;
pub const EU: usize = 5;
pub const US: usize = 6;

/// A workflow that waits, so that a test can do something to the site that runs it, and then dials.
pub const MOVE: &str = "\
stages:
  settle: {agent: wait, spec: {for: 3s}}
  dial: {agent: dial, spec: {service: store-front}}
";

pub struct World {
    pub eu: Shop,
    _us: Shop,
    pub etcd: Etcd,
    pub sites: Vec<Daemon>,
    ground: Ground,
}

/// Where everything runs.
struct Ground {
    hosts: Vec<Host>,
    sites: usize,
    /// Exists only if sites and regions have their own hosts: a primary in `eu`, its standby in
    /// `us`, and the network.
    apart: Option<([Postgres; 2], Net)>,
}

/// The state that must be equal at all sites.
#[derive(Clone, PartialEq, Debug)]
pub struct Agreed {
    leader: String,
    /// The override on each region, if any. Failback delays are local to each site, and are not
    /// compared.
    regions: Vec<(String, Option<String>)>,
    /// The dial of each service that does not follow health, with its reason.
    pub dials: BTreeMap<String, String>,
    pub executions: Vec<(ExecutionId, State, Option<String>)>,
}

impl World {
    /// Three sites on loopback, with an etcd of three members.
    pub fn new(name: &str, workflow: &str) -> Self {
        Self::with(name, Etcd::start(MEMBERS), "", workflow)
    }

    /// Three sites with this etcd. `login`: additional etcd options for the sites, each preceded by
    /// a comma.
    pub fn with(name: &str, etcd: Etcd, login: &str, workflow: &str) -> Self {
        let ground = Ground {
            hosts: vec![Host::here(); US + 1],
            sites: 3,
            apart: None,
        };
        Self::build(ground, name, etcd, login, workflow)
    }

    /// Five sites, each on a host of its own, and a PostgreSQL server in each region.
    pub fn apart(name: &str, workflow: &str) -> Self {
        let net = Net::start(US + 1);
        let hosts: Vec<Host> = (0..=US).map(|host| net.host(host)).collect();
        let eu = Postgres::primary_on("eu", &hosts[EU]);
        let us = eu.standby_on("us", &hosts[US]);
        let etcd = Etcd::start_on(&hosts[..MEMBERS]);
        eu.wait_for(&us);
        let ground = Ground {
            hosts,
            sites: SITES.len(),
            apart: Some(([eu, us], net)),
        };
        Self::build(ground, name, etcd, "", workflow)
    }

    fn build(ground: Ground, name: &str, etcd: Etcd, login: &str, workflow: &str) -> Self {
        let eu = Shop::start_on(&ground.hosts[EU]);
        let us = Shop::start_on(&ground.hosts[US]);
        let clusters = ground
            .apart
            .as_ref()
            .map(|(databases, _)| clusters(databases))
            .unwrap_or_default();
        let urls: Vec<String> = etcd.urls().iter().map(|url| format!("\"{url}\"")).collect();
        let make = |site: usize| {
            let daemon = Daemon::prepare(&format!("{name}-{}", SITES[site]));

            // Each site asks its own member first.
            let own_first: Vec<_> = (0..MEMBERS)
                .map(|nth| urls[(site + nth) % MEMBERS].as_str())
                .collect();
            let store = format!(
                "endpoints: [{}], lease: {}s{login}",
                own_first.join(", "),
                LEASE.as_secs()
            );
            daemon.write(
                "pointsman.yaml",
                &configuration(&SITES[..ground.sites], site, &store, [&eu, &us], &clusters),
            );
            daemon.write("move.yaml", workflow);
            daemon
        };

        let sites = (0..ground.sites).map(make).collect();
        let mut world = Self {
            eu,
            _us: us,
            etcd,
            sites,
            ground,
        };
        std::thread::scope(|scope| {
            for (site, host) in world.sites.iter_mut().zip(&world.ground.hosts) {
                let thread =
                    std::thread::Builder::new().name(crate::common::program::current_test());
                thread
                    .spawn_scoped(scope, || host.run(|| site.start()))
                    .unwrap();
            }
        });
        world.until_they_agree();
        world
    }

    /// Starts a site again.
    pub fn start(&mut self, site: usize) {
        let host = &self.ground.hosts[site];
        let daemon = &mut self.sites[site];
        host.run(|| daemon.start());
    }

    /// The network of sites that have hosts of their own.
    pub fn net(&self) -> &Net {
        &self.ground.apart.as_ref().unwrap().1
    }

    /// Their databases: a primary in `eu` and its standby in `us`.
    pub fn databases(&self) -> &[Postgres; 2] {
        &self.ground.apart.as_ref().unwrap().0
    }

    pub fn running(&self) -> impl Iterator<Item = &Daemon> {
        self.sites.iter().filter(|site| site.runs())
    }

    /// The position of the site that leads, as the running sites agree.
    pub fn leader(&self) -> Option<usize> {
        let mut known = self
            .running()
            .map(|site| site.status().sites.iter().position(|site| site.leads));
        let first = known.next()??;
        known.all(|leader| leader == Some(first)).then_some(first)
    }

    /// Waits until all sites know each other and a leader, and see both regions as healthy.
    pub fn until_they_agree(&self) {
        let well = |status: Status| {
            status.sites.iter().all(|site| site.connected)
                && status
                    .regions
                    .iter()
                    .all(|region| region.health == Health::Healthy)
        };
        until(
            "all sites to know each other, and both regions",
            PATIENCE,
            || self.sites.iter().all(|site| well(site.status())) && self.leader().is_some(),
        );
    }

    /// A site's shared state; `None` if it knows of no leader, or misses a site.
    pub fn agreed(&self, site: &Daemon) -> Option<Agreed> {
        let status = site.status();
        let leader = status.sites.iter().find(|site| site.leads)?.name.clone();
        let regions = status.regions.into_iter();
        let regions = regions.map(|region| {
            (
                region.name,
                if region.duty == Duty::Held {
                    None
                } else {
                    region.duty_why
                },
            )
        });
        let dials = status
            .services
            .into_iter()
            .filter(|service| service.name != "shop");

        // The text before the dial depends on the site's own checks.
        let dial = |rule: &str| {
            rule.rsplit_once("; ")
                .map_or(rule, |(_, dial)| dial)
                .to_owned()
        };
        let executions = site
            .executions()
            .into_iter()
            .map(|view| (view.id, view.state, view.owner));
        status
            .sites
            .iter()
            .all(|site| site.connected)
            .then(|| Agreed {
                leader,
                regions: regions.collect(),
                dials: dials
                    .map(|service| (service.name, dial(&service.rule)))
                    .collect(),
                executions: executions.collect(),
            })
    }

    /// The shared state, if it is equal at all sites, one site leads, and no site is missing.
    pub fn agree(&self) -> Option<Agreed> {
        let first = self.agreed(&self.sites[0])?;
        self.sites[1..]
            .iter()
            .all(|site| self.agreed(site).as_ref() == Some(&first))
            .then_some(first)
    }

    /// The regions that each running site answers for a service.
    pub fn answers(&self, service: &str) -> Vec<String> {
        let region = |site: &Daemon| {
            let status = site.status();
            let service = status
                .services
                .iter()
                .find(|known| known.name == service)
                .unwrap();
            let regions: Vec<&str> = service
                .answers
                .iter()
                .map(|(region, _)| region.as_str())
                .collect();
            regions.join("+")
        };
        self.running().map(region).collect()
    }

    /// The addresses that a site answers over DNS, asked on its own host.
    pub fn ask(&self, site: usize, service: &str) -> Vec<String> {
        self.ground.hosts[site]
            .run(|| self.sites[site].addresses(&format!("{service}.gtm.example.com")))
    }

    /// Dials the service that only this site gives orders for.
    pub fn dial_own(&self, site: usize, reason: &str) -> CommandOutput {
        self.sites[site].cli(&[
            "dial",
            SITES[site],
            "eu=50",
            "us=50",
            "--even-if-unfit",
            "--reason",
            reason,
        ])
    }
}

/// The databases' part of the configuration.
fn clusters([eu, us]: &[Postgres; 2]) -> String {
    let secret = |name: &str, value: &str| match eu.password(name, value) {
        SecretRef::File(path) => path.display().to_string(),
        other => panic!("not a file: {other}"),
    };
    format!(
        "clusters:
  shop-db:
    postgres:
      interval: 2s
      timeout: 1500ms
      across:
        eu: [\"{} user=pointsman\"]
        us: [\"{} user=pointsman\"]
      password: {{file: \"{}\"}}
      application: {{proof: {{user: app, password: {{file: \"{}\"}}}}}}
",
        eu.place(),
        us.place(),
        secret("points", "points"),
        secret("app", "apples")
    )
}

/// The configuration of a site. `shop` follows health, `store-front` the workflow, and one service
/// belongs to each site.
fn configuration(
    sites: &[&str],
    own: usize,
    store: &str,
    [eu, us]: [&Shop; 2],
    clusters: &str,
) -> String {
    let service = |name: &str, net: usize, more: &str| {
        format!(
            "  {name}:
    names: [{name}.gtm.example.com]
    policy: {{failover: [eu, us]}}
    answers: {{eu: {{a: [192.0.{net}.1]}}, us: {{a: [192.0.{net}.2]}}}}
    ttl: {{min: 1s, max: 5s}}
{more}"
        )
    };

    let own_services: String = sites
        .iter()
        .enumerate()
        .map(|(n, site)| service(site, n + 2, ""))
        .collect();
    complete(&format!(
        "\
mode: act
site: {{name: {}}}
sites: [{}]
defaults:
  check: {{interval: 500ms, timeout: 400ms, fall: 2, rise: 2}}
{clusters}regions:
  eu: {{layers: {{service: [{{http: {{url: \"{}\", status: [200]}}}}]}}}}
  us: {{layers: {{service: [{{http: {{url: \"{}\", status: [200]}}}}]}}}}
services:
{}{}{own_services}\
workflows: [{{file: move.yaml, when: {{region: eu, turns: [unreachable], for: 500ms}}}}]
store: {{embedded: {{path: state}}, etcd: {{{store}}}}}
",
        sites[own],
        sites.join(", "),
        eu.url("/healthz"),
        us.url("/healthz"),
        service("shop", 0, "    failback: {auto: {after: 1s}}\n"),
        service("store-front", 1, "    switched_by: workflow\n"),
    ))
}
