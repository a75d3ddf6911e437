//! Time of a planned PostgreSQL move and of the old writer's rejoin, with a small and a large
//! database in one run. An application writes meanwhile. The rounds alternate between the two
//! databases, and move there and back.

use std::time::Duration;

use serde_json::Value;

use crate::common::daemon::{Daemon, complete};
use crate::common::database_host::{DatabaseHost, GRANTS};
use crate::common::postgres::Postgres;
use crate::common::{now, until};
use crate::measure::median;

const PATIENCE: Duration = Duration::from_secs(600);
const REGIONS: [&str; 2] = ["west", "east"];
const MEGABYTES: [u32; 2] = [50, 5_000];

const FAILOVER: &str = "stages: {promote: {agent: database, spec: {cluster: db, role: writer}}}";
const REJOIN: &str = "version: 1\n\
     stages: {rejoin: {agent: database, runs_on: 'db-${activate}', spec: {cluster: db, role: \
     standby}}}";

/// The fields are dropped in this order.
struct Database {
    daemon: Daemon,
    _hosts: [DatabaseHost; 2],
    servers: [Postgres; 2],
}

pub fn run(rounds: usize) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let databases = MEGABYTES.map(Database::start);
    let mut times = [Vec::new(), Vec::new()];
    for round in 0..rounds {
        for (database, times) in databases.iter().zip(&mut times) {
            let _entered = runtime.enter();
            let application = database.servers[round % 2].writer("app");
            runtime.block_on(application.until_acknowledged(20));
            times.push(database.move_and_rejoin(round));
            runtime.block_on(application.stop());
        }
    }

    let [small, large] = times.map(|times| median(times).unwrap().0);
    println!(
        "{} MB: {small:.2} s\n{} MB: {large:.2} s",
        MEGABYTES[0], MEGABYTES[1]
    );
    println!(
        "ratio of the medians of {rounds} moves: {:.2}",
        large / small
    );
}

impl Database {
    fn start(megabytes: u32) -> Self {
        let west = Postgres::primary_with("west", &["fsync = on", "autovacuum = off"]);
        west.sql(GRANTS);

        // Four rows fill a page of 8 kB.
        west.sql(
            "CREATE TABLE ballast (text text); ALTER TABLE ballast ALTER text SET STORAGE PLAIN",
        );
        for _ in 0..megabytes / 50 {
            west.sql(
                "INSERT INTO ballast SELECT repeat('x', 2000) FROM generate_series(1, 50 * 512)",
            );
        }

        west.sql("CHECKPOINT");
        let east = west.standby("east");
        west.wait_for(&east);
        let servers = [west, east];
        let hosts = servers.each_ref().map(DatabaseHost::start);
        let each = |entry: &dyn Fn(usize, &str) -> String| {
            [0, 1].map(|at| entry(at, REGIONS[at])).join(", ")
        };
        let members =
            each(&|at, region| format!("{region}: ['{} user=pointsman']", servers[at].place()));
        let regions = each(&|_, region| format!("{region}: {{layers: {{quorum: [db]}}}}"));
        let agents = each(&|at, region| format!("db-{region}: {}", hosts[at].entry()));
        let returns = each(&|_, region| format!("{{region: {region}, returns: db, for: 1s}}"));
        let configuration = format!(
            "mode: act
defaults: {{check: {{interval: 500ms, timeout: 400ms}}}}
clusters: {{db: {{postgres: {{across: {{{members}}}, password: {{file: password}}, application: {{roles: [app]}}}}}}}}
regions: {{{regions}}}
agents: {{{agents}}}
workflows: [{{file: failover.yaml}}, {{file: rejoin.yaml, when: [{returns}]}}]
"
        );
        let mut daemon = Daemon::prepare("sizes");
        daemon.write("pointsman.yaml", &complete(&configuration));
        daemon.write("failover.yaml", FAILOVER);
        daemon.write("rejoin.yaml", REJOIN);
        daemon.write("password", "points\n");
        daemon.start();
        Self {
            daemon,
            _hosts: hosts,
            servers,
        }
    }

    /// Seconds from the order until the rejoin has succeeded.
    fn move_and_rejoin(&self, round: usize) -> f64 {
        let daemon = &self.daemon;
        until("all to be well", PATIENCE, || {
            REGIONS
                .iter()
                .all(|region| daemon.health(region) == "healthy")
                && daemon.get("/v1/status")["disarmed"].is_null()
        });
        let from = REGIONS[round % 2];
        let to = REGIONS[1 - round % 2];
        let began = now();
        let output = daemon.cli(&[
            "workflow", "run", "failover", "--from", from, "--to", to, "--reason", "bench",
        ]);
        assert!(output.succeeded(), "{output}");
        let has_succeeded = |execution: &&Value| execution["state"] == "succeeded";
        until("the move and the rejoin", PATIENCE, || {
            daemon
                .get("/v1/executions")
                .as_array()
                .unwrap()
                .iter()
                .filter(has_succeeded)
                .count()
                == 2 * (round + 1)
        });
        (now() - began).as_secs_f64()
    }
}
