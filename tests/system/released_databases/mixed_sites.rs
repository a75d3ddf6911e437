//! Three sites, some of release 3c1bba51 and some of this version, vote on the loss of a PostgreSQL
//! writer.

use std::path::Path;
use std::time::Duration;

use serde_json::Value;

use super::{approve, execution};
use crate::common::daemon::{Daemon, command_of, complete, tested};
use crate::common::deployment::{SHOP, runtime};
use crate::common::etcd::Etcd;
use crate::common::net::Host;
use crate::common::postgres::Postgres;
use crate::common::replicated::{
    DIAL, PROMOTE, insert, is_fenced, is_standby, obligations, postgres, question, set,
};
use crate::common::shop::Shop;
use crate::common::{PATIENCE, now, until};
use crate::released::release;

const COMMIT: &str = "3c1bba51";
/// The addresses of the service in each region.
const FRA: &str = "192.0.2.1";
const AMS: &str = "192.0.2.2";
/// Long enough for the sites to agree on a loss, and for the workflow to reach its promotion.
const REACTION: Duration = Duration::from_secs(12);

/// Three sites outside both regions, a primary in `fra` and a standby in `ams`. The regions' web
/// check always passes.
struct World {
    sites: [Daemon; 3],
    fra: Postgres,
    ams: Postgres,
    _etcd: Etcd,
    _web: Shop,
}

impl World {
    /// The first site runs the program `leader` and leads. Both others run `followers`, so every
    /// majority needs a vote of that program. `option`: a further key of the cluster.
    fn start(leader: &Path, followers: &Path, option: &str) -> Self {
        let [fra, ams] = postgres(&[]);
        let etcd = Etcd::start(1);
        let _runtime = runtime().enter();
        let web = Shop::start_on(&Host::here());
        let endpoints = etcd.urls();
        let check = web.url("/healthz");
        let [in_fra, in_ams] =
            [&fra, &ams].map(|server| format!("[{} user=pointsman]", server.place()));
        let sites = ["lon1", "nyc1", "sin1"].map(|name| {
            let text = format!(
                "\
mode: act
site: {{name: {name}}}
sites: [lon1, nyc1, sin1]
store: {{embedded: {{path: state}}, etcd: {{endpoints: {endpoints:?}, lease: 10s}}}}
dns: {{udp_threads: 1, open_after: 2s, resolvers: [\"127.0.0.1:9\"]}}
defaults: {{check: {{interval: 2s, timeout: 1900ms, fall: 2, rise: 1, retry_interval: 500ms}}}}
clusters:
  db:
    postgres:
      across: {{fra: {in_fra}, ams: {in_ams}}}
      password: {{file: password}}
      time_to_truth: 2s
      # Otherwise a slow restart of a site could be a new reason to ask.
      maximum_lag_time_on_failover: 1h
      {option}
regions:
  fra: {{layers: {{service: [{{http: \"{check}\"}}], quorum: [db]}}}}
  ams: {{layers: {{service: [{{http: \"{check}\"}}], quorum: [db]}}}}
services:
  shop: {{names: [{SHOP}], policy: {{failover: [fra, ams]}}, switched_by: workflow, answers: {{fra: {FRA}, ams: {AMS}}}}}
# A released leader cancels a failover that starts before it has seen the loss itself.
workflows: [{{file: failover.yaml, when: {{region: fra, turns: [no_quorum, unreachable], for: 5s}}}}]
"
            );
            let site = Daemon::prepare(name);
            site.write("pointsman.yaml", &complete(&text));
            site.write("failover.yaml", &format!("version: 1\nstages:\n  {PROMOTE}\n  {DIAL}\n"));
            site.write("password", "points\n");
            site
        });
        let mut world = Self {
            sites,
            fra,
            ams,
            _etcd: etcd,
            _web: web,
        };
        world.sites[0].start_by(command_of(leader));
        until("the first site to lead", PATIENCE, || {
            flags(&world.sites[0], "leads")[0]
        });
        world.sites[1..]
            .iter_mut()
            .for_each(|site| site.start_by(command_of(followers)));
        world.until_connected();
        world.until_all("see healthy regions and armed role changes", |site| {
            ["fra", "ams"]
                .iter()
                .all(|region| site.health(region) == "healthy")
                && site.get("/v1/status")["disarmed"].is_null()
        });

        // A trigger fires only for a region that the sites have agreed to be healthy.
        until("the workflow to be ready", PATIENCE, || {
            world.sites[0].cli(&["workflow", "ready"]).succeeded()
        });
        world
    }

    #[track_caller]
    fn until_all(&self, what: &str, holds: impl Fn(&Daemon) -> bool) {
        until(&format!("all sites to {what}"), PATIENCE, || {
            self.sites.iter().all(&holds)
        });
    }

    fn until_connected(&self) {
        self.until_all("know each other and a leader", |site| {
            flags(site, "connected") == [true; 3] && flags(site, "leads").contains(&true)
        });
    }

    fn upgrade(&mut self, site: usize) {
        self.sites[site].stop();
        self.sites[site].start();
        self.until_connected();
    }

    /// Waits until the failover asks for approval. The first site must still lead.
    #[track_caller]
    fn until_the_first_site_asks(&self) {
        self.until_all("show a question", |site| {
            question(&failover(site)).is_some()
        });
        assert_eq!(failover(&self.sites[0])["owner"], "lon1");
        assert!(is_standby(&self.ams));
    }

    /// One approval at the last site completes the only execution, and the old writer is fenced
    /// after `revive`.
    #[track_caller]
    fn completes_the_failover(&mut self, revive: fn(&mut Postgres)) {
        approve(&self.sites[2], "failover");
        self.until_all("answer with ams", |site| site.addresses(SHOP) == [AMS]);
        self.until_all("list the obligation to fence", |site| {
            obligations(site) == ["fra"]
        });
        for site in &self.sites {
            assert_eq!(site.get("/v1/executions").as_array().unwrap().len(), 1);
        }

        revive(&mut self.fra);
        self.until_all("see the obligation as met", |site| {
            obligations(site).is_empty()
        });
        assert!(is_fenced(&self.fra));
        insert(&self.ams, 1).unwrap();
    }
}

fn failover(site: &Daemon) -> Value {
    execution(site, "failover")
}

/// One field of each site, as this site knows it.
fn flags(site: &Daemon, flag: &str) -> Vec<bool> {
    site.get("/v1/status")["sites"]
        .as_array()
        .unwrap()
        .iter()
        .map(|site| site[flag] == true)
        .collect()
}

fn fail_over(leader: &Path, followers: &Path) {
    let mut world = World::start(leader, followers, "");
    world.fra.kill();
    world.until_the_first_site_asks();
    world.completes_the_failover(Postgres::start);
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn a_released_leader_fails_over_with_the_votes_of_this_version() {
    let released = release(COMMIT);
    fail_over(&released, &tested());
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn this_leader_fails_over_with_the_votes_of_released_sites() {
    let released = release(COMMIT);
    fail_over(&tested(), &released);
}

#[test]
#[ignore = "long: make test-long builds the released version"]
fn a_pending_approval_survives_a_rolling_upgrade() {
    let released = release(COMMIT);
    let mut world = World::start(&released, &released, "");
    world.fra.kill();
    world.until_the_first_site_asks();
    for site in [2, 1, 0] {
        world.upgrade(site);
        world.until_all("have checked the regions", |site| {
            ["fra", "ams"]
                .iter()
                .all(|region| site.health(region) != "unknown")
        });
    }

    world.completes_the_failover(Postgres::start);
}

/// Release 3c1bba51 does not count a frozen writer as lost while its region's web check passes.
#[test]
#[ignore = "long: make test-long builds the released version"]
fn a_frozen_writer_fails_over_once_most_sites_are_upgraded() {
    let released = release(COMMIT);
    let mut world = World::start(&tested(), &released, "silent_means: no_quorum");
    set(&world.ams, "wal_receiver_timeout", "3s");
    world.fra.pause();
    until("the standby to stop streaming", PATIENCE, || {
        world
            .ams
            .sql("SELECT 1 FROM pg_stat_wal_receiver WHERE status = 'streaming'")
            .is_empty()
    });
    let silent_since = now();
    while now() - silent_since < REACTION {
        assert!(
            is_standby(&world.ams),
            "the standby was promoted without an approval"
        );
        for site in &world.sites {
            assert_eq!(site.addresses(SHOP), [FRA]);
            assert_eq!(flags(site, "connected"), [true; 3]);
        }

        std::thread::sleep(Duration::from_millis(250));
    }

    world.upgrade(1);
    world.until_the_first_site_asks();
    world.completes_the_failover(|server| server.resume());
}
