//! Exactly-once effects: daemon and agent get `kill -9` at each request by which a stage may change
//! a real system. The execution must still succeed, the crash must not cause an approval request,
//! and the system must be changed exactly once.
//!
//! `make test` tests a few of these crash points, `make test-long` all of them.
#![allow(clippy::unwrap_used, clippy::print_stderr, reason = "tests")]

mod databases;
mod proxy;
mod services;

use std::time::Duration;

use pointsman_workflow::{ExecutionView, State};

use self::proxy::Proxy;
use crate::common::daemon::{Daemon, binary, complete};
use crate::common::etcd::Etcd;
use crate::common::kafka::Kafka;
use crate::common::servers::Server;
use crate::common::{Program, ports, until};
use pointsman_test_support::every;

const PATIENCE: Duration = Duration::from_secs(120);
const REGIONS: [&str; 2] = ["eu", "us"];
/// Upper bound on the crash points of any workflow here.
const POINTS_MAX: usize = 300;

/// A system that a workflow changes. It is moved back and forth between two regions, which are
/// indexes into [`REGIONS`].
trait System: Sized {
    /// Texts that identify the requests that may change the system. If empty, any request may.
    const CHANGES: &[&str] = &[];
    /// Minimum number of crash points in each execution.
    const POINTS: usize;
    /// Whether the workflow needs an approval.
    const ASKS: bool = false;

    /// Starts the system, and writes files that the configuration names.
    fn start(proxy: &Proxy, daemon: &Daemon) -> (Self, Files);
    /// Gets ready for a move.
    fn prepare(&mut self, _to: usize) {}
    /// Checks that the move was made once.
    fn check(&mut self, to: usize, proxy: &Proxy);
}

/// A system's part of the files.
#[derive(Default)]
struct Files {
    /// Keys at the top of the configuration.
    top: String,
    /// Keys of each region, each followed by a comma.
    region: String,
    /// The keys of each stage.
    stages: Vec<String>,
}

/// Where the stages run; also the name of the workflow, and of the agent.
#[derive(Clone, Copy, PartialEq, Debug)]
enum Way {
    Local,
    Http,
    Kafka,
}

#[derive(Clone, Copy, Debug)]
enum Victim {
    Daemon,
    Agent,
}

struct Site<S> {
    daemon: Daemon,
    /// Indexed by [`Way`].
    agents: [Option<Program>; 3],
    port: u16,
    proxy: Proxy,
    system: S,
    moves: usize,
    _regions: Server,
    _bus: Option<(Kafka, Etcd)>,
}

impl<S: System> Site<S> {
    fn start(ways: &[Way]) -> Self {
        let daemon = Daemon::prepare("crashes");
        let proxy = Proxy::new(S::CHANGES);
        let port = ports::free();
        let (
            system,
            Files {
                top,
                region,
                stages,
            },
        ) = S::start(&proxy, &daemon);
        let mut agents =
            format!("  Http: {{url: \"http://127.0.0.1:{port}\", token: {{file: token}}}}\n");
        let mut bus = None;
        if ways.contains(&Way::Kafka) {
            let (kafka, etcd) = bus.insert((Kafka::start_here(), Etcd::start(1)));
            kafka.create_topic("calls", 1, &[]);
            let broker = kafka.address(0);
            let member = etcd.url(0);
            let text = format!(
                "{{kafka: {{brokers: [\"{broker}\"], topic: calls}}, etcd: {{endpoints: \
                 [\"{member}\"]}}}}"
            );
            daemon.write("bus.yaml", &text);
            agents += &format!("  Kafka: {text}\n");
        }

        let mut workflows = String::new();
        for way in ways {
            let runs_on = if *way == Way::Local {
                String::new()
            } else {
                format!(", runs_on: {way:?}")
            };
            let stages: String = stages
                .iter()
                .enumerate()
                .map(|(n, keys)| format!("  s{n}: {{{keys}{runs_on}}}\n"))
                .collect();
            daemon.write(
                &format!("{way:?}.yaml"),
                &format!("version: 1\nstages:\n{stages}"),
            );
            workflows += &format!("  - {{file: {way:?}.yaml}}\n");
        }

        let regions = block_on(Server::start(async |_| ()));
        let region = format!(
            "{{{region} layers: {{reach: [{{tcp: {{address: \"{}\"}}}}]}}}}",
            regions.address
        );
        let text = format!(
            "mode: act\ndefaults: {{check: {{interval: 2s, timeout: 1900ms, rise: 1}}}}\n\
             regions: {{eu: {region}, us: {region}}}\nagents:\n{agents}workflows:\n\
             {workflows}{top}\n"
        );
        daemon.write("pointsman.yaml", &complete(&text));
        daemon.write("token", "hunter2\n");
        let agents = Default::default();
        let mut site = Self {
            daemon,
            agents,
            port,
            proxy,
            system,
            moves: 0,
            _regions: regions,
            _bus: bus,
        };
        ways.iter().for_each(|way| site.start_agent(*way));
        site.daemon.start();
        site
    }

    fn start_agent(&mut self, way: Way) {
        self.agents[way as usize] = None;
        let mut command = binary();
        command.current_dir(self.daemon.directory()).args([
            "agent",
            "run",
            "--state",
            &format!("{way:?}"),
        ]);
        match way {
            Way::Local => return,
            Way::Http => command.args([
                "--listen",
                &format!("127.0.0.1:{}", self.port),
                "--token",
                "token",
            ]),
            Way::Kafka => command.args(["--bus", "bus.yaml"]),
        };

        self.agents[way as usize] = Some(Program::start(
            &mut command,
            "agent",
            &self.daemon.directory().join("agents.log"),
        ));
    }

    /// Moves to the other region, with a crash at this point. `false`: the execution has fewer
    /// points.
    fn crash(&mut self, way: Way, victim: Victim, point: usize) -> bool {
        eprintln!("{way:?}: the {victim:?} is killed at point {point}");
        self.moves += 1;
        let to = self.moves % 2;
        self.system.prepare(to);
        until("the daemon to be ready", PATIENCE, || {
            self.daemon.health(REGIONS[to]) == "healthy" && self.daemon.status().disarmed.is_none()
        });

        // A test of readiness follows each start and each execution. If its requests counted as
        // points, the daemon could be killed before it has stored the next execution. The command
        // waits for that test, but only for 30 s.
        until("the test of readiness to end", PATIENCE, || {
            !self
                .daemon
                .cli(&["workflow", "ready"])
                .err
                .contains("has not ended in time")
        });
        let pid = match victim {
            Victim::Daemon => self.daemon.pid(),
            Victim::Agent => self.agents[way as usize].as_ref().unwrap().pid(),
        };
        self.proxy.arm(pid, point);
        let output = self.daemon.cli(&[
            "workflow",
            "run",
            &format!("{way:?}"),
            "--from",
            REGIONS[1 - to],
            "--reason",
            "test",
        ]);
        assert!(output.succeeded() || self.proxy.has_killed(), "{output}");
        let mut restarted = false;
        let mut approved = false;
        until("the execution to succeed", PATIENCE, || {
            if self.proxy.has_killed() && !std::mem::replace(&mut restarted, true) {
                match victim {
                    Victim::Daemon => {
                        self.daemon.kill();
                        self.daemon.start();
                    }
                    Victim::Agent => self.start_agent(way),
                }
            }

            let Some(view) = self.newest() else {
                return false;
            };

            if !view.decisions.is_empty() {
                assert!(
                    S::ASKS && !std::mem::replace(&mut approved, true),
                    "{view:#?}"
                );
                self.daemon
                    .cli(&["workflow", "approve", "--reason", "test"]);
            }

            assert!(
                !view.state.is_over() || view.state == State::Succeeded,
                "{view:#?}"
            );
            view.state.is_over() && restarted == self.proxy.has_killed()
        });
        self.proxy.disarm();
        self.system.check(to, &self.proxy);
        restarted
    }

    /// `None`: the daemon was killed.
    fn newest(&self) -> Option<ExecutionView> {
        let (_, list) = self.daemon.request("GET", "/v1/executions", "")?;
        let list: Vec<ExecutionView> = serde_json::from_str(&list).ok()?;
        list.into_iter().max_by_key(|view| view.id.number())
    }
}

fn block_on<T>(work: impl Future<Output = T>) -> T {
    tokio::runtime::Handle::current().block_on(work)
}

/// Runs a test with a runtime for servers and clients in the background.
fn with_site<S: System>(ways: &[Way], test: impl FnOnce(Site<S>)) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let _inside = runtime.enter();
    test(Site::start(ways));
}

/// One point for each victim.
fn at_some_points<S: System>() {
    with_site::<S>(&[Way::Local, Way::Http], |mut site| {
        for (way, victim) in [
            (Way::Local, Victim::Daemon),
            (Way::Http, Victim::Agent),
            (Way::Http, Victim::Daemon),
        ] {
            let name = format!("{way:?} {victim:?}");
            let picked = every(S::POINTS as u32, &name);
            let point = (0..S::POINTS).find(|point| picked(*point)).unwrap();
            assert!(site.crash(way, victim, point), "there is no point {point}");
        }
    });
}

/// Crashes the process that runs the stage at every point. The exchange between daemon and agent is
/// the same at all points, so a few points are enough for Kafka, and for a daemon whose agent keeps
/// running.
fn at_every_point<S: System>() {
    with_site::<S>(&[Way::Local, Way::Http, Way::Kafka], |mut site| {
        let some = S::POINTS.div_ceil(5);
        for (way, victim, step) in [
            (Way::Local, Victim::Daemon, 1),
            (Way::Http, Victim::Agent, 1),
            (Way::Http, Victim::Daemon, some),
            (Way::Kafka, Victim::Agent, some),
            (Way::Kafka, Victim::Daemon, some),
        ] {
            let points = (0..POINTS_MAX)
                .step_by(step)
                .find(|point| !site.crash(way, victim, *point));
            assert!(
                points.is_some_and(|points| points >= S::POINTS),
                "{points:?} points"
            );
        }
    });
}
