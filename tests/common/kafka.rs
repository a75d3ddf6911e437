//! A real Kafka cluster in KRaft mode; each node is both broker and controller.

use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::Duration;

use rustix::process::Signal;

use super::net::{Host, Net};
use super::{Program, Scratch, find, maven, newest, ports, until};

pub const PORT: u16 = 9092;
/// The port of a cluster's nodes that requires a login with SCRAM, as `guest` with the password
/// `guest`.
pub const LOGIN_PORT: u16 = 9094;
const CONTROLLERS: u16 = 9093;
const START: Duration = Duration::from_secs(120);
/// Cluster id: any value will do, as long as all nodes have the same.
const CLUSTER: &str = "cG9pbnRzbWFudGVzdHMwMA";

pub fn class_path() -> String {
    let jars = maven::jars("kafka/pom.xml", "kafka", newest::choose("3.9.1", "4.4.0"));
    format!("{}/*", jars.display())
}

pub struct Kafka {
    nodes: Vec<Node>,
    java: PathBuf,
    jars: String,
    scratch: Scratch,
}

struct Node {
    host: Host,
    port: u16,
    controllers: u16,
    program: Option<Program>,
}

impl Kafka {
    /// Starts a node on each of the first hosts, and creates a topic. Each of its partitions has a
    /// replica on every node, and `min.insync.replicas` is one less than the number of nodes.
    pub fn start(net: &Net, size: usize) -> Self {
        let node = |n| Node {
            host: net.host(n),
            port: PORT,
            controllers: CONTROLLERS,
            program: None,
        };
        let kafka = Self::start_nodes((0..size).map(node).collect());
        let least = format!("min.insync.replicas={}", size - 1);
        kafka.create_topic("orders", 6, &["--config", &least]);
        kafka
    }

    /// Starts a node on this machine's loopback.
    pub fn start_here() -> Self {
        let port = ports::free();
        let controllers = ports::free();
        Self::start_nodes(vec![Node {
            host: Host::here(),
            port,
            controllers,
            program: None,
        }])
    }

    fn start_nodes(nodes: Vec<Node>) -> Self {
        let java = find("java", "default-jre-headless", &[]);
        let jars = class_path();
        let mut kafka = Self {
            nodes,
            java,
            jars,
            scratch: Scratch::new("kafka"),
        };
        for n in 0..kafka.nodes.len() {
            kafka.configure(n);
            kafka.start_node(n);
        }

        kafka
    }

    /// Creates a topic that every node has a replica of, as soon as the cluster is able to.
    pub fn create_topic(&self, name: &str, partitions: usize, more: &[&str]) {
        let partitions = partitions.to_string();
        let replicas = self.nodes.len().to_string();
        let topic = [
            "--create",
            "--if-not-exists",
            "--topic",
            name,
            "--partitions",
            &partitions,
        ];
        until("the topic to be there", START, || {
            self.topics(
                0,
                &[&topic[..], &["--replication-factor", &replicas], more].concat(),
            )
        });
    }

    /// The address at which a node accepts requests.
    pub fn address(&self, n: usize) -> String {
        let Node { host, port, .. } = &self.nodes[n];
        format!("{}:{port}", host.address)
    }

    /// A JVM tuned for a short run, which the optimising compiler would only slow down.
    fn jvm(&self) -> Command {
        let mut command = Command::new(&self.java);
        command.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
        command
    }

    fn java(&self, n: usize, command: &mut Command) -> std::process::Output {
        self.nodes[n].host.run(|| command.output()).unwrap()
    }

    fn configure(&self, n: usize) {
        let address = self.address(n);
        let controller = |node: &Node| format!("{}:{}", node.host.address, node.controllers);
        let voters = self.nodes.iter().enumerate();
        let voters: Vec<_> = voters
            .map(|(n, node)| format!("{n}@{}", controller(node)))
            .collect();

        // Kafka's default, except for a single node on loopback, which must recover quickly after a
        // kill.
        let heartbeat = if self.nodes[n].port == PORT {
            2000
        } else {
            200
        };
        let is_in_cluster = self.nodes[n].port == PORT;
        let login = if is_in_cluster {
            format!(",LOGIN://{}:{LOGIN_PORT}", self.nodes[n].host.address)
        } else {
            String::new()
        };
        let text = format!(
            "process.roles=broker,controller
node.id={n}
controller.quorum.voters={}
listeners=PLAINTEXT://{address}{login},CONTROLLER://{}
advertised.listeners=PLAINTEXT://{address}{login}
controller.listener.names=CONTROLLER
listener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,LOGIN:SASL_PLAINTEXT
listener.name.login.sasl.enabled.mechanisms=SCRAM-SHA-512
listener.name.login.scram-sha-512.sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required;
log.dirs={}
broker.heartbeat.interval.ms={heartbeat}
broker.session.timeout.ms={}
offsets.topic.replication.factor={}
auto.create.topics.enable=false
",
            voters.join(","),
            controller(&self.nodes[n]),
            self.scratch.path().join(format!("data{n}")).display(),
            heartbeat * 9 / 2,
            self.nodes.len(),
        );
        std::fs::write(self.file(n), text).unwrap();
        let mut format = self.jvm();
        format.args([
            "-cp",
            &self.jars,
            "kafka.tools.StorageTool",
            "format",
            "-t",
            CLUSTER,
        ]);
        format.args([
            "--add-scram",
            "SCRAM-SHA-512=[name=guest,password=guest]",
            "-c",
        ]);
        let formatted = self.java(n, format.arg(self.file(n)));
        assert!(
            formatted.status.success(),
            "{}",
            String::from_utf8_lossy(&formatted.stderr)
        );
    }

    fn file(&self, n: usize) -> PathBuf {
        self.scratch.path().join(format!("n{n}.properties"))
    }

    /// Starts a node, or restarts it with its old data.
    pub fn start_node(&mut self, n: usize) {
        let mut command = self.jvm();
        command.args(["-Xmx384m", "-cp", &self.jars]);
        command
            .arg("-Dorg.slf4j.simpleLogger.defaultLogLevel=warn")
            .arg("kafka.Kafka")
            .arg(self.file(n));
        let log = self.scratch.path().join(format!("n{n}.log"));
        let program = self.nodes[n]
            .host
            .run(|| Program::start(&mut command, "kafka", &log));
        self.nodes[n].program = Some(program);
    }

    fn topics(&self, n: usize, arguments: &[&str]) -> bool {
        let mut command = self.jvm();
        command.args([
            "-Xmx128m",
            "-cp",
            &self.jars,
            "org.apache.kafka.tools.TopicCommand",
        ]);
        command.args(["--bootstrap-server", &self.address(n)]);
        self.java(n, command.args(arguments)).status.success()
    }

    /// Writes a message without key or headers, compressed like this.
    pub fn produce(&self, topic: &str, text: &str, compression: &str) {
        let mut command = self.jvm();
        command.args(["-Xmx128m", "-cp", &self.jars, "kafka.tools.ConsoleProducer"]);
        command.args(["--bootstrap-server", &self.address(0), "--topic", topic]);
        command
            .args(["--compression-codec", compression])
            .stdin(Stdio::piped())
            .stderr(Stdio::null());
        let mut producer = command.spawn().unwrap();
        writeln!(producer.stdin.take().unwrap(), "{text}").unwrap();
        assert!(producer.wait().unwrap().success());
    }

    /// Kills a node, like `kill -9`.
    pub fn kill(&mut self, n: usize) {
        self.nodes[n].program = None;
    }

    pub fn pause(&self, n: usize) {
        self.nodes[n].program.as_ref().unwrap().signal(Signal::STOP);
    }

    pub fn resume(&self, n: usize) {
        self.nodes[n].program.as_ref().unwrap().signal(Signal::CONT);
    }
}
