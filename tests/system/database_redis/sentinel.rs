//! One group of Sentinels per region: only the writer's group monitors, and no group undoes a move.

use pointsman_config::{RedisLogin, RedisSentinels, SentinelGroup, SentinelOptions};
use pointsman_test_support::times;
use pointsman_workflow::DatabaseProduct;
use pointsman_workflow::LostCommits;

use super::rejoin::{KEEPS_FILES, rejoin, saved_notes};
use super::*;
use crate::common::redis_sentinels::{Sentinel, manual_line};

/// Sentinels with this `down_after` do not fail over during a test.
const NEVER: Duration = Duration::from_secs(600);

/// Two servers and three Sentinels in each of east and west. East has the writer.
struct Regions {
    servers: [Server; 4],
    sentinels: [[Sentinel; 3]; 2],
    down_after: Duration,
}

/// The command that lets the Sentinels of a region log in at a server.
fn grant(region: &str) -> String {
    manual_line("user sentinel-eu ").replace(
        "user sentinel-eu",
        &format!("ACL SETUSER sentinel-{region}"),
    )
}

impl Regions {
    fn start(program: &Path, down_after: Duration) -> Self {
        let servers: [Server; 4] = Server::cluster(program, KEEPS_FILES);
        for (at, server) in servers.iter().enumerate() {
            server.run(&grant(REGIONS[at / 2]));
            server.run("CONFIG REWRITE");
        }

        let regions = Self {
            servers,
            sentinels: [(); 2].map(|()| [(); 3].map(|()| Sentinel::new(program))),
            down_after,
        };
        for sentinel in &regions.sentinels[0] {
            sentinel.run(&format!(
                "SENTINEL MONITOR carts 127.0.0.1 {} 2",
                regions.servers[0].port
            ));
            sentinel.run("SENTINEL SET carts auth-user sentinel-east auth-pass points");
        }

        regions.until_monitored(0);
        regions
    }

    /// A promotion of the first server in the region with this position.
    fn writer(&self, region: usize) -> DatabaseOp {
        let mut op = writer(&self.servers, REGIONS[region]);
        let login = |user: String| RedisLogin {
            user: Some(user),
            password: op.password.clone(),
        };
        let down_after = self.down_after;
        let failover_timeout = Duration::from_secs(7);
        let group = |(region, sentinels): (&str, &[Sentinel; 3])| {
            let addresses = sentinels
                .iter()
                .map(|sentinel| loopback(sentinel.port))
                .collect();
            let options = SentinelOptions {
                quorum: 2,
                down_after,
                failover_timeout,
                parallel_syncs: 4,
            };
            (
                region.to_owned(),
                SentinelGroup {
                    addresses,
                    auth: login(format!("sentinel-{region}")),
                    options,
                },
            )
        };

        let groups = REGIONS
            .into_iter()
            .zip(&self.sentinels)
            .map(group)
            .collect();
        let sentinels = RedisSentinels {
            master: "carts".to_owned(),
            login: login("pointsman".to_owned()),
            groups,
        };
        op.product = DatabaseProduct::Redis(Some(Box::new(sentinels)));
        op.nodes = self
            .servers
            .iter()
            .enumerate()
            .map(|(at, server)| node(REGIONS[at / 2], server))
            .collect();
        op
    }

    fn reader(&self, region: usize) -> DatabaseOp {
        DatabaseOp {
            role: DatabaseRole::Reader,
            ..self.writer(region)
        }
    }

    /// Checks that this server is the only writer, and that only its region's Sentinels monitor.
    #[track_caller]
    fn is_master(&self, at: usize) {
        let port = Some(self.servers[at].port);
        assert_eq!(
            self.sentinels[at / 2].each_ref().map(Sentinel::monitors),
            [port; 3]
        );
        assert_eq!(
            self.sentinels[1 - at / 2]
                .each_ref()
                .map(Sentinel::monitors),
            [None; 3]
        );
        assert_eq!(
            self.servers.each_ref().map(Server::accepts_writes),
            [0, 1, 2, 3].map(|other| other == at)
        );
    }

    /// Waits until all servers follow this one, and its Sentinels know them and each other.
    fn until_monitored(&self, at: usize) {
        let others = self
            .servers
            .iter()
            .filter(|server| server.port != self.servers[at].port);
        others.for_each(|replica| self.servers[at].wait_for(replica));
        for sentinel in &self.sentinels[at / 2] {
            until("the Sentinel to know its group", PATIENCE, || {
                let master = sentinel.master();
                ["num-slaves", "num-other-sentinels"].map(|field| master[field].as_str())
                    == ["3", "2"]
            });
        }
    }

    /// Promotes west while east's primary is down. Returns the obligations.
    async fn fail_over(&self) -> Vec<DatabaseOp> {
        for replica in &self.servers[2..] {
            until("the link to go down", PATIENCE, || {
                replica.info("master_link_status") == "down"
            });
        }

        let question = asks_about(
            apply(PROMOTE, self.writer(1)).await,
            unfenced(self.servers[0].port),
        );
        let outcome = perform(approved(call(PROMOTE, self.writer(1)), &question)).await;
        let done = applied(outcome, "the Sentinels of west monitor");
        let owed = done
            .owed
            .into_iter()
            .map(|owed| *owed)
            .chain(done.also_owed);
        owed.map(|owed| owed.op.database().unwrap().clone())
            .collect()
    }

    /// A move to west and the readiness test both name the problem, and nothing changes.
    async fn is_refused(&self, description: &str) {
        not_applied(
            apply(PROMOTE, self.writer(1)).await,
            RetryAdvice::Backoff,
            description,
        );
        let found = blockers(self.writer(1)).await;
        assert!(found.contains(description), "{found}");
        assert!(self.servers[0].accepts_writes());
        assert_eq!(self.sentinels[0][0].monitors(), Some(self.servers[0].port));
    }
}

async fn monitoring_moves_with_the_writer(program: &Path) {
    let mut regions = Regions::start(program, NEVER);
    let mut all = Vec::new();
    for turn in 0..times(2) as usize * 2 {
        let from = turn % 2;
        let to = 1 - turn % 2;
        let stage = format!("move-{turn}");
        assert_eq!(blockers(regions.writer(to)).await, "");
        let old = regions.servers[from * 2].writer();
        let new = regions.servers[to * 2].writer();
        old.until_acknowledged(WRITES);
        let promotion = || call(&stage, regions.writer(to));
        let outcome = if turn < 2 {
            perform(promotion()).await
        } else {
            interrupted_until_done(promotion).await
        };
        applied(
            outcome,
            &format!("the Sentinels of {} monitor", REGIONS[to]),
        );
        new.until_acknowledged(WRITES);
        let old = old.stop();
        let new = new.stop();
        never_two_writers(&old, &new);
        all.extend(old.into_iter().chain(new));
        regions.until_monitored(to * 2);
        regions.is_master(to * 2);
        regions
            .servers
            .iter()
            .for_each(|server| has_all(&server.notes(), &all));
    }

    // Both groups keep their state over a crash.
    for sentinel in regions.sentinels.iter_mut().flatten() {
        sentinel.kill();
        sentinel.start();
        assert!(
            !sentinel.log().contains("+try-failover"),
            "{}",
            sentinel.log()
        );
    }

    regions.is_master(0);
    let master = regions.sentinels[0][0].master();
    let settings = [
        "quorum",
        "down-after-milliseconds",
        "failover-timeout",
        "parallel-syncs",
    ];
    assert_eq!(
        settings.map(|name| master[name].as_str()),
        ["2", "600000", "7000", "4"]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn the_monitoring_moves_there_and_back_under_load_and_interruptions() {
    let program = redis();
    monitoring_moves_with_the_writer(&program).await;
}

async fn sentinels_fail_over_within_their_region(program: &Path) {
    let mut regions = Regions::start(program, Duration::from_secs(3));
    applied(apply(PROMOTE, regions.writer(1)).await, "nothing is lost");
    regions.until_monitored(2);

    // Sentinels would prefer these, if they could log in there.
    regions.servers[..2]
        .iter()
        .for_each(|server| drop(server.run("CONFIG SET replica-priority 1")));
    regions.servers[2].kill();
    let second = Some(regions.servers[3].port);
    until("west's Sentinels to fail over", PATIENCE * 2, || {
        let has_ended =
            |it: &Sentinel| it.monitors() == second && !it.master()["flags"].contains("failover");
        regions.sentinels[1].iter().all(has_ended)
    });
    regions.servers[3].run("SADD orders second");

    // East still follows the dead server. It may have got a last message from the Sentinels that
    // the new master lacks.
    applied(
        perform(rejoin(regions.reader(0), LostCommits::Save)).await,
        "follows west",
    );
    applied(apply("back", regions.writer(0)).await, "nothing is lost");
    assert!(regions.servers[0].notes().contains("second") && !regions.servers[3].accepts_writes());
    assert_eq!(
        regions.sentinels[1].each_ref().map(Sentinel::monitors),
        [None; 3]
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn started_sentinels_fail_over_only_within_their_region() {
    let program = redis();
    sentinels_fail_over_within_their_region(&program).await;
}

async fn a_lost_region_returns(program: &Path) {
    let mut regions = Regions::start(program, NEVER);
    regions.sentinels[0].iter_mut().for_each(Sentinel::kill);
    regions.servers[2..].iter().for_each(Server::stall);
    regions.servers[0].run("SADD orders late");
    regions.servers[0].wait_for(&regions.servers[1]);
    regions.servers[..2].iter_mut().for_each(Server::kill);
    regions.servers[2..].iter().for_each(Server::resume);

    // With this login, east's Sentinels would make west a replica when they return.
    regions.servers[2].run(&grant("east"));
    not_applied(
        apply(PROMOTE, regions.writer(1)).await,
        RetryAdvice::Backoff,
        "could undo a promotion",
    );
    regions.servers[2].run("ACL DELUSER sentinel-east");
    let mut open = Client::open(regions.servers[2].port).unwrap();
    open.ask("ACL SETUSER default nopass").unwrap();
    not_applied(
        apply(PROMOTE, regions.writer(1)).await,
        RetryAdvice::Backoff,
        "needs no password",
    );
    open.ask("ACL SETUSER default >s3cret").unwrap();
    let owed = regions.fail_over().await;
    regions.servers[2].run("SADD orders new");

    // East returns long before Pointsman reaches it, except for one Sentinel.
    regions.servers[..2].iter_mut().for_each(Server::start);
    regions.sentinels[0][..2]
        .iter_mut()
        .for_each(Sentinel::start);
    regions.servers[0].wait_for(&regions.servers[1]);
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!(
        regions.sentinels[0][0].monitors(),
        Some(regions.servers[0].port)
    );
    assert!(regions.servers[2].accepts_writes() && regions.servers[2].notes().contains("new"));

    let missing = format!(
        "the Sentinel 127.0.0.1:{} in east may still monitor",
        regions.sentinels[0][2].port
    );
    not_applied(
        apply("owed", owed[0].clone()).await,
        RetryAdvice::Backoff,
        &missing,
    );
    assert!(!regions.servers[0].accepts_writes());
    not_applied(
        perform(rejoin(regions.reader(0), LostCommits::Save)).await,
        RetryAdvice::Backoff,
        &missing,
    );
    regions.sentinels[0][2].start();
    not_applied(
        observe("owed", owed[0].clone()).await,
        RetryAdvice::Backoff,
        &missing,
    );
    applied(apply("owed", owed[0].clone()).await, "stays fenced");
    regions.is_master(2);

    let stage = || rejoin(regions.reader(0), LostCommits::Ask);
    let question = asks(perform(stage()).await, "shares no replication ID");
    let done = applied(
        perform(approved(stage(), &question)).await,
        "has a new copy of the data",
    );
    let saved = done.outputs["saved"]
        .split(", ")
        .map(|path| saved_notes(program, path).contains("late"));
    assert_eq!(saved.collect::<Vec<_>>(), [true, true]);
    regions.until_monitored(2);
    assert!(
        regions
            .servers
            .iter()
            .all(|server| server.notes() == ["first", "new"].map(String::from).into())
    );

    // An obligation that outlasts the move back leaves the Sentinels alone.
    applied(apply("back", regions.writer(0)).await, "nothing is lost");
    applied(apply("owed", owed[1].clone()).await, "already a reader");
    regions.is_master(0);
}

#[tokio::test(flavor = "multi_thread")]
async fn sentinels_that_return_with_their_region_do_not_undo_the_failover() {
    let program = redis();
    a_lost_region_returns(&program).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_sentinels_of_a_dead_primary_stop_before_the_promotion() {
    let program = redis();
    let mut regions = Regions::start(&program, NEVER);

    // East has no server left whose fence or repointing would stop them.
    regions.servers[..2].iter_mut().for_each(Server::kill);
    regions.sentinels[1][2].kill();
    for replica in &regions.servers[2..] {
        until("the link to go down", PATIENCE, || {
            replica.info("master_link_status") == "down"
        });
    }

    let question = asks_about(
        apply(PROMOTE, regions.writer(1)).await,
        unfenced(regions.servers[0].port),
    );
    assert_eq!(
        regions.sentinels[0][0].monitors(),
        Some(regions.servers[0].port),
        "asking changes nothing"
    );
    let outcome = perform(approved(call(PROMOTE, regions.writer(1)), &question)).await;
    applied(outcome, "is not monitored by the Sentinel");
    assert_eq!(
        regions.sentinels[0].each_ref().map(Sentinel::monitors),
        [None; 3]
    );
    assert_eq!(
        regions.sentinels[1][0].monitors(),
        Some(regions.servers[2].port)
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_would_fight_with_sentinels_is_refused() {
    let program = redis();
    let mut regions = Regions::start(&program, NEVER);
    for region in [0, 1] {
        regions.sentinels[region][1].kill();
        regions.is_refused("cannot be stopped or started").await;
        regions.sentinels[region][1].start();
    }

    let [east, second, west, _] = &regions.servers;
    let sentinel = &regions.sentinels[1][0];
    sentinel.run("ACL SETUSER pointsman -sentinel|monitor");
    regions
        .is_refused("pointsman may not run sentinel|monitor")
        .await;
    sentinel.run("ACL SETUSER pointsman +sentinel|monitor");

    west.run("ACL SETUSER sentinel-west off");
    regions
        .is_refused("the Sentinels of west cannot log in")
        .await;
    west.run("ACL SETUSER sentinel-west on");

    let mut unlisted = regions.writer(1);
    let DatabaseProduct::Redis(Some(sentinels)) = &mut unlisted.product else {
        panic!("the servers have Sentinels");
    };
    "other".clone_into(&mut sentinels.master);
    not_applied(
        apply(PROMOTE, unlisted).await,
        RetryAdvice::Backoff,
        "that `sentinels` does not list",
    );
    regions.is_master(0);

    // The failover cannot end, because the replica refuses its promotion.
    second.run("ACL SETUSER sentinel-east -slaveof -replicaof");
    let leader = &regions.sentinels[0][0];
    leader.run("SENTINEL SET carts failover-timeout 600000");
    until("a failover to begin", PATIENCE, || {
        Client::open(leader.port)
            .unwrap()
            .ask("SENTINEL FAILOVER carts")
            .is_ok()
    });
    regions.is_refused("is failing over").await;
    not_applied(
        apply(DEMOTE, regions.reader(0)).await,
        RetryAdvice::Backoff,
        "is failing over",
    );
    assert!(east.accepts_writes());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_move_that_fails_leaves_the_writer_monitored() {
    let program = redis();
    let regions = Regions::start(&program, NEVER);
    let [east, _, west, _] = &regions.servers;
    regions.sentinels[0][1].run("SENTINEL REMOVE carts");
    assert!(blockers(regions.writer(1)).await.contains("`role: writer`"));
    applied(
        apply("start", regions.writer(0)).await,
        "the Sentinels of east monitor",
    );
    regions.is_master(0);

    // An attempt has ended while it stopped the Sentinels, and the next one is refused.
    regions.sentinels[0][1].run("SENTINEL REMOVE carts");
    west.run("CONFIG SET appendonly no");
    not_applied(
        apply(PROMOTE, regions.writer(1)).await,
        RetryAdvice::Backoff,
        "the Sentinels of east monitor",
    );
    regions.is_master(0);
    west.run("CONFIG SET appendonly yes");

    // West cannot get the end of the stream from a fenced server.
    west.stall();
    applied(apply(DEMOTE, regions.reader(0)).await, "is fenced");
    assert_eq!(
        regions.sentinels[0].each_ref().map(Sentinel::monitors),
        [None; 3]
    );
    assert!(!east.accepts_writes());
    not_applied(
        apply(PROMOTE, regions.writer(1)).await,
        RetryAdvice::Backoff,
        "accepts writes again",
    );
    regions.is_master(0);
}

/// The daemon fails over when a region's servers die, and rejoins them when they return.
async fn unattended_cycles(program: &Path) {
    let mut regions = Regions::start(program, NEVER);
    let password = format!(
        "{{file: \"{}\"}}",
        regions.servers[0].file("password").display()
    );
    let list = |ports: &[u16]| {
        format!(
            "{:?}",
            ports
                .iter()
                .map(|port| loopback(*port).to_string())
                .collect::<Vec<_>>()
        )
    };

    let group = |at: usize| {
        let region = REGIONS[at];
        let addresses = list(&regions.sentinels[at].each_ref().map(|it| it.port));
        format!(
            "{region}: {{addresses: {addresses}, auth_user: sentinel-{region}, auth_pass: \
             {password}}}"
        )
    };

    let ports = regions.servers.each_ref().map(|server| server.port);
    let cluster = format!(
        "across: {{east: {}, west: {}}}, sentinels: {{master: carts, user: pointsman, password: \
         {password}, down_after: 10m, regions: {{{}, {}}}}}",
        list(&ports[..2]),
        list(&ports[2..]),
        group(0),
        group(1)
    );
    let workflows = "  - {file: move.yaml}\n  \
         - {file: rejoin.yaml, when: [{region: east, returns: carts, for: 1s}, {region: west, \
         returns: carts, for: 1s}]}";
    let mut daemon = prepare_daemon(&regions.servers[0], &cluster, workflows);
    daemon.write(
        "rejoin.yaml",
        "version: 1\nname: rejoin\nstages:\n  \
         rejoin: {agent: database, spec: {cluster: carts, role: standby, lost_commits: save}}\n",
    );
    daemon.start();
    let has_succeeded = |count: usize| {
        let executions = daemon.executions();
        executions.len() == count
            && executions
                .iter()
                .all(|view| matches!(view.state, State::Succeeded))
    };

    let mut all = Vec::new();
    for turn in 0..times(2) as usize {
        let from = turn % 2;
        let to = 1 - turn % 2;
        until("both regions to be healthy", PATIENCE, || {
            REGIONS[..2].iter().all(|it| daemon.health(it) == "healthy")
        });
        let old = regions.servers[from * 2].writer();
        old.until_acknowledged(WRITES);

        // Otherwise the second replica may have more of the log, and be promoted instead.
        regions.servers[to * 2 + 1].stall();
        regions.sentinels[from].iter_mut().for_each(Sentinel::kill);
        regions.servers[from * 2..][..2]
            .iter_mut()
            .for_each(Server::kill);
        regions.servers[to * 2 + 1].resume();
        let written = old.stop();
        let new = regions.servers[to * 2].writer();

        // The checks choose the most advanced replica only once they have seen the writer fail.
        until("the region to be lost", PATIENCE, || {
            !matches!(&*daemon.health(REGIONS[from]), "healthy" | "degraded")
        });
        let run = [
            "workflow",
            "run",
            "move",
            "--from",
            REGIONS[from],
            "--to",
            REGIONS[to],
            "--reason",
            "test",
        ];
        until("the move to be admitted", PATIENCE, || {
            daemon.cli(&run).succeeded()
        });
        until("the failover", PATIENCE, || has_succeeded(turn * 2 + 1));
        new.until_acknowledged(WRITES);

        regions.sentinels[from].iter_mut().for_each(Sentinel::start);
        regions.servers[from * 2..][..2]
            .iter_mut()
            .for_each(Server::start);
        until("the rejoin", PATIENCE, || has_succeeded(turn * 2 + 2));
        all.extend(new.stop());
        regions.until_monitored(to * 2);
        regions.is_master(to * 2);
        let notes = regions.servers[to * 2].notes();
        has_all(&notes, &all);
        assert!(regions.servers.iter().all(|server| server.notes() == notes));
        let executions = serde_json::json!(daemon.executions());
        let mut saved = executions
            .as_array()
            .unwrap()
            .iter()
            .filter_map(|it| it["stages"][0]["outputs"]["saved"].as_str());
        has_all(
            &saved_notes(
                program,
                saved.next_back().unwrap().split(", ").next().unwrap(),
            ),
            &written,
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_returns_is_fenced_and_rejoined_without_an_operator() {
    let program = redis();
    unattended_cycles(&program).await;
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: Valkey is not in Debian 12"]
async fn valkey_and_its_sentinels_are_moved_and_rejoined_like_redis() {
    let program = find_conda("valkey-server");
    super::rejoin::writes_are_approved_and_saved(&program).await;
    monitoring_moves_with_the_writer(&program).await;
    sentinels_fail_over_within_their_region(&program).await;
    a_lost_region_returns(&program).await;
    unattended_cycles(&program).await;
}
