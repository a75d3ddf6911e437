//! Stages that remote agents run through a real Kafka broker and a real etcd.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use pointsman_workflow::State;
use rskafka::client::ClientBuilder;
use rskafka::client::partition::{Compression, UnknownTopicHandling};
use rskafka::record::{Record, RecordAndOffset};

use crate::common::daemon::{binary, pointsman};
use crate::common::deployment::Deployment;
use crate::common::etcd::Etcd;
use crate::common::kafka::Kafka;
use crate::common::postgres::Postgres;
use crate::common::{Program, cache, lacks, until};

const PATIENCE: Duration = Duration::from_secs(60);
const TOPIC: &str = "pointsman.calls";
const ARTICLE: &str = include_str!("../integration/workflow/article.yaml");

/// Two remote agents that share a topic, the servers that they use, and the deployment that calls
/// them.
struct AgentBus {
    kafka: Kafka,
    /// Accepts connections and never answers, as a frozen broker does.
    silent: std::net::TcpListener,
    etcd: Etcd,
    database: [Postgres; 2],
    /// Dropped before `site` removes their directory, so that a failing test prints their logs.
    agents: [Option<Program>; 2],
    site: Deployment,
}

impl AgentBus {
    fn start() -> Self {
        let kafka = Kafka::start_here();
        let etcd = Etcd::start(1);
        let [old, new] = Postgres::replicated(["region-b", "region-a"]);
        kafka.create_topic(TOPIC, 2, &[]);
        let mut bus = Self {
            kafka,
            silent: std::net::TcpListener::bind("127.0.0.1:0").unwrap(),
            etcd,
            database: [old, new],
            agents: [None, None],
            site: Deployment::new("bus", &["region-a", "region-b"]),
        };
        bus.configure();
        for n in 0..2 {
            bus.start_agent(n);
        }

        bus.site.start();
        bus
    }

    fn configure(&self) {
        let bus = format!(
            "{{kafka: {{brokers: [\"{}\", \"{}\"], topic: {TOPIC}}}, etcd: {{endpoints: [\"{}\"]}}",
            self.silent.local_addr().unwrap(),
            self.kafka.address(0),
            self.etcd.url(0)
        );
        self.site.daemon.write("bus.yaml", &format!("{bus}}}\n"));
        let [old, new] = self.database.each_ref().map(|server| server.port);
        let [points, app] =
            [("points", "points"), ("app", "apples")].map(|(name, value)| {
                match self.database[0].password(name, value) {
                    pointsman_base::SecretRef::File(path) => path.display().to_string(),
                    other => panic!("not a file: {other}"),
                }
            });
        self.site.configure(&format!(
            "\
dns: {{open_after: 1s}}
defaults: {{check: {{interval: 500ms, timeout: 400ms, fall: 3, rise: 1}}}}
clusters:
  petstore-db:
    postgres:
      across:
        region-a: [\"host=127.0.0.1 port={new} user=pointsman\"]
        region-b: [\"host=127.0.0.1 port={old} user=pointsman\"]
      password: {{file: \"{points}\"}}
      application: {{proof: {{user: app, password: {{file: \"{app}\"}}}}}}
regions:
  region-a: {{capacity_hook: {{url: \"http://<region-a>/capacity\"}}, layers: {{reach: [{{tcp: \"<region-a>\"}}]}}}}
  region-b: {{capacity_hook: {{url: \"http://<region-b>/capacity\"}}, layers: {{reach: [{{tcp: \"<region-b>\"}}]}}}}
services:
  petstore:
    names: [petstore.gtm.example.com]
    policy: {{failover: [region-b, region-a]}}
    switched_by: workflow
    answers: {{region-a: 192.0.2.1, region-b: 192.0.2.2}}
aliases:
  petstore-region-a: {{cluster: petstore-db, region: region-a}}
  petstore-region-b: {{cluster: petstore-db, region: region-b}}
  petstore-region-a.com: {{service: petstore}}
  my-k8s-cluster-region-a: {{region: region-a}}
agents:
  beside: {bus}, carries: [capacity, database, exec]}}
workflows: [{{file: article.yaml}}, {{file: freeze.yaml}}, {{file: thaw.yaml}}]
"
        ));
        self.site.daemon.write("article.yaml", ARTICLE);
        let place = self.site.daemon.directory().display();
        self.site.daemon.write(
            "freeze.yaml",
            &format!(
                "\
version: 1
defaults: {{retry: {{initial_interval: 200ms, max_interval: 200ms}}}}
stages:
  freeze:
    agent: exec
    attempt_timeout: 4s
    spec: {{command: [{place}/freeze], observe: [{place}/is-frozen]}}
"
            ),
        );
        let thaw =
            format!("stages: {{thaw: {{agent: exec, spec: {{command: [{place}/thaw]}}}}}}\n");
        self.site.daemon.write("thaw.yaml", &thaw);
        script(
            &self.site.daemon.directory().join("freeze"),
            &format!("echo began >> {place}/done; sleep 1; echo ended >> {place}/done"),
        );
        script(
            &self.site.daemon.directory().join("is-frozen"),
            &format!("grep -q ended {place}/done"),
        );
    }

    fn start_agent(&mut self, n: usize) {
        let directory = self.site.daemon.directory();
        let mut command = binary();
        command
            .args(["agent", "run", "--log", "json", "--bus"])
            .arg(directory.join("bus.yaml"));
        command
            .arg("--state")
            .arg(directory.join(format!("agent{n}")));
        let log = directory.join(format!("agent{n}.log"));
        self.agents[n] = Some(Program::start(&mut command, "agent", &log));
    }

    fn log(&self, n: usize) -> String {
        self.site.daemon.read(&format!("agent{n}.log"))
    }

    fn logs(&self) -> String {
        [0, 1].map(|n| self.log(n)).concat()
    }

    /// How often each agent has logged this text.
    fn times_logged(&self, text: &str) -> [usize; 2] {
        [0, 1].map(|n| self.log(n).matches(text).count())
    }

    #[track_caller]
    fn begin(&self, workflow: &str) {
        self.site
            .daemon
            .order(&["workflow", "run", workflow, "--from", "region-b"]);
    }

    /// Every message of the topic, by partition.
    async fn messages(&self) -> Vec<Vec<RecordAndOffset>> {
        let client = ClientBuilder::new(vec![self.kafka.address(0)])
            .build()
            .await
            .unwrap();
        let mut all = Vec::new();
        for number in 0..2 {
            let partition = client
                .partition_client(TOPIC, number, UnknownTopicHandling::Error)
                .await
                .unwrap();
            all.push(partition.fetch_records(0, 1..1 << 20, 100).await.unwrap().0);
        }

        all
    }

    /// Writes to every partition.
    async fn send(&self, records: &[Record]) {
        let client = ClientBuilder::new(vec![self.kafka.address(0)])
            .build()
            .await
            .unwrap();
        for number in 0..2 {
            let partition = client
                .partition_client(TOPIC, number, UnknownTopicHandling::Error)
                .await
                .unwrap();
            partition
                .produce(records.to_vec(), Compression::NoCompression)
                .await
                .unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn stages_go_over_kafka_and_happen_once() {
    let mut bus = AgentBus::start();

    // A lease that etcd has kept for too long, because every election resets the TTL of leases.
    let granted = bus.etcd.ctl(0, &["lease", "grant", "3600"]).1;
    let old_lease = granted.split(' ').nth(1).unwrap().to_owned();
    let id = i64::from_str_radix(&old_lease, 16).unwrap();
    let record = format!(r#"{{"id":{id},"granted":"2020-01-01T00:00:00Z"}}"#);
    assert!(
        bus.etcd
            .ctl(
                0,
                &[
                    "put",
                    &format!("/pointsman-agents/leases/{id}"),
                    &record,
                    "--lease",
                    &old_lease
                ]
            )
            .0
    );

    // Each agent reports its missing prerequisites.
    until("the agents to miss a program", PATIENCE, || {
        bus.site
            .daemon
            .cli(&["workflow", "ready"])
            .out
            .matches("thaw` is not an executable program")
            .count()
            == 2
    });
    let place = bus.site.daemon.directory();
    script(
        &place.join("thaw"),
        &format!("echo thawed >> {}/done", place.display()),
    );

    // The article's workflow does not mention remote agents.
    bus.begin("article");
    bus.site.daemon.until_execution(State::Succeeded);
    assert_eq!(bus.database[1].times_promoted(), 1);
    let headline = bus.site.daemon.executions().remove(0).headline;
    assert!(headline.contains("petstore-db"), "{headline}");
    assert_eq!(
        bus.site.target("region-a").times_asked_for_room(),
        1,
        "{}",
        bus.logs()
    );
    assert_eq!(
        bus.times_logged("\"agent.call\"").iter().sum::<usize>(),
        3,
        "{}",
        bus.logs()
    );

    let leases = bus
        .etcd
        .ctl(
            0,
            &[
                "get",
                "--prefix",
                "--keys-only",
                "/pointsman-agents/leases/",
            ],
        )
        .1;
    assert_eq!(
        leases.split_whitespace().count(),
        1,
        "all calls share one lease: {leases}"
    );
    assert!(!bus.etcd.ctl(0, &["lease", "list"]).1.contains(&old_lease));

    // Every message is delivered again on both partitions, together with malformed messages.
    let mut again: Vec<Record> = bus
        .messages()
        .await
        .into_iter()
        .flatten()
        .map(|found| found.record)
        .collect();
    assert_eq!(again.len(), 3);
    let strange = Record {
        value: Some(b"\0\xff".to_vec()),
        ..again[0].clone()
    };
    let bare = Record {
        key: None,
        value: None,
        headers: [].into(),
        timestamp: again[0].timestamp,
    };
    again.extend([strange, bare]);
    bus.send(&again).await;
    bus.kafka.produce(TOPIC, "hello", "zstd");

    // The agent that takes the next call is killed while the program runs.
    bus.begin("freeze");
    let done = bus.site.daemon.directory().join("done");
    until("the program to run", PATIENCE, || done.exists());
    let one = bus
        .times_logged("/freeze is carried out")
        .iter()
        .position(|times| *times == 1)
        .unwrap();
    bus.agents[one] = None;
    bus.site.daemon.until_execution(State::Succeeded);
    assert_eq!(
        bus.site.daemon.read("done"),
        "began\nended\n",
        "once means once"
    );
    assert_eq!(
        bus.site.target("region-a").times_asked_for_room(),
        1,
        "{}",
        bus.logs()
    );
    let skipped = bus.times_logged("\"agent.skipped\"")[1 - one];
    assert_eq!(skipped, 5, "{}", bus.logs());

    // etcd is down when the program ends: the result is reported later.
    std::fs::remove_file(&done).unwrap();
    bus.begin("freeze");
    until("the program to run", PATIENCE, || done.exists());
    bus.etcd.kill(0);
    until("the program to end", PATIENCE, || {
        bus.site.daemon.read("done").contains("ended")
    });
    bus.etcd.start_member(0);
    bus.site.daemon.until_execution(State::Succeeded);
    assert_eq!(
        bus.site.daemon.read("done"),
        "began\nended\n",
        "once means once"
    );

    // The broker is down when the call is made.
    bus.start_agent(one);
    bus.kafka.kill(0);
    let calls = || bus.site.daemon.log().matches("/thaw is performed").count();
    bus.begin("thaw");
    until("the call to be made", PATIENCE, || calls() == 1);
    bus.kafka.start_node(0);
    bus.site.daemon.until_execution(State::Succeeded);
    assert_eq!(
        (bus.site.daemon.read("done").as_str(), calls()),
        ("began\nended\nthawed\n", 1)
    );

    // The agents pass the conformance test that third-party agents must pass.
    let file = bus.site.daemon.directory().join("bus.yaml");
    bus.agents[1] = None;
    let config = bus.site.daemon.config();
    let kill = format!("kill -9 {}", bus.agents[0].as_ref().unwrap().pid());
    let test = std::thread::spawn(move || {
        pointsman(
            &config,
            &[
                "agent",
                "test",
                "--bus",
                file.to_str().unwrap(),
                "--restart",
                &kill,
            ],
        )
    });
    bus.agents[0].as_mut().unwrap().wait();
    bus.start_agent(0);
    let output = test.join().unwrap();
    assert!(
        output.succeeded() && output.out.lines().count() == 11,
        "{output}\n{}",
        bus.logs()
    );
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long"]
async fn the_example_agent_performs_a_repeated_call_once() {
    let python = cache().join("confluent-kafka/bin/python");
    if !python.exists() {
        lacks("confluent-kafka (run tests/install-tools.sh)");
    }

    let kafka = Kafka::start_here();
    let etcd = Etcd::start(1);
    kafka.create_topic(TOPIC, 1, &[]);
    let broker = kafka.address(0);
    let endpoint = etcd.url(0);
    let bus = format!(
        "{{kafka: {{brokers: [\"{broker}\"], topic: {TOPIC}}}, etcd: {{endpoints: \
         [\"{endpoint}\"]}}"
    );
    let mut site = Deployment::new("bus-example", &["region-a", "region-b"]);
    site.configure(&format!(
        "\
dns: {{resolvers: [\"127.0.0.1:9\"]}}
agents:
  example: {bus}, carries: [exec]}}
workflows: [{{file: freeze.yaml}}]
"
    ));
    site.write("bus.yaml", &format!("{bus}}}\n"));
    site.write(
        "freeze.yaml",
        "stages: {freeze: {agent: exec, spec: {command: [<directory>/freeze]}}}\n",
    );
    let directory = site.daemon.directory().to_owned();
    let place = directory.display();
    site.write("hold", "");
    script(
        &directory.join("freeze"),
        &format!("echo ran >> {place}/done; while [ -e {place}/hold ]; do sleep 0.1; done"),
    );
    let mut command = Command::new(python);
    command.arg(Path::new(env!("CARGO_MANIFEST_DIR")).join("config/kafka-agent.py"));
    command.arg(&broker).arg(TOPIC).arg(&endpoint).env_clear();
    let _agent = Program::start(&mut command, "agent", &directory.join("agent.log"));
    until("the agent to register", PATIENCE, || {
        etcd.ctl(0, &["get", "--prefix", "/pointsman-agents/agents/"])
            .1
            .contains(TOPIC)
    });
    site.start();
    site.daemon
        .order(&["workflow", "run", "freeze", "--from", "region-b"]);
    until("the program to run", PATIENCE, || {
        directory.join("done").exists()
    });

    // The record is repeated while the program runs, and again after the program has ended.
    let client = ClientBuilder::new(vec![broker]).build().await.unwrap();
    let partition = client
        .partition_client(TOPIC, 0, UnknownTopicHandling::Error)
        .await
        .unwrap();
    let record = partition
        .fetch_records(0, 1..1 << 20, 100)
        .await
        .unwrap()
        .0
        .remove(0)
        .record;
    let ignored = || {
        site.daemon
            .read("agent.log")
            .matches("/freeze is ignored")
            .count()
    };
    partition
        .produce(vec![record.clone()], Compression::NoCompression)
        .await
        .unwrap();
    until("the first repeat to be ignored", PATIENCE, || {
        ignored() >= 1
    });
    std::fs::remove_file(directory.join("hold")).unwrap();
    site.daemon.until_execution(State::Succeeded);
    partition
        .produce(vec![record], Compression::NoCompression)
        .await
        .unwrap();
    until("the second repeat to be ignored", PATIENCE, || {
        ignored() >= 2
    });
    assert_eq!(site.daemon.read("done"), "ran\n");

    let file = directory.join("bus.yaml");
    let output = pointsman(
        &site.daemon.config(),
        &["agent", "test", "--bus", file.to_str().unwrap()],
    );
    assert!(output.succeeded(), "{output}");
}

fn script(path: &Path, text: &str) {
    use std::os::unix::fs::PermissionsExt as _;
    std::fs::write(path, format!("#!/bin/sh\n{text}\n")).unwrap();
    std::fs::set_permissions(path, std::fs::Permissions::from_mode(0o755)).unwrap();
}
