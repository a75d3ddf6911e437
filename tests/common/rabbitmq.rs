//! A real RabbitMQ cluster with one node per host of a network.

use std::path::PathBuf;
use std::time::Duration;

use rustix::process::Signal;

use super::net::Net;
use super::{Program, Scratch, find, http, newest, now, until};

pub const MANAGEMENT: u16 = 15672;
const BIN: &str = "/usr/lib/rabbitmq/bin";
const START: Duration = Duration::from_secs(240);
/// Time after which a node that is starting counts as hung. A start takes 8 s on an idle machine.
/// The time doubles with each try, or a node that is only slow would never get to the end of its
/// start.
const HANGS: Duration = Duration::from_secs(40);
/// Time after which nodes notice that another one is gone, in seconds; RabbitMQ's default is 60.
const NET_TICK_SECONDS: u32 = 8;

/// The script that starts a node. The one in `PATH` would change the user.
pub fn server() -> PathBuf {
    find("rabbitmq-server", "rabbitmq-server", &[BIN]);
    newest::program("rabbitmq-server").unwrap_or_else(|| PathBuf::from(BIN).join("rabbitmq-server"))
}

pub struct Rabbitmq {
    nodes: Vec<Option<Node>>,
    _name_servers: Vec<Program>,
    server: PathBuf,
    scratch: Scratch,
}

/// A node with all its processes; the server's start script starts further ones.
struct Node {
    program: Program,
}

impl Drop for Node {
    fn drop(&mut self) {
        self.program.signal_group(Signal::KILL);
    }
}

impl Rabbitmq {
    /// Starts a node on each of the first hosts, and waits until they form one cluster with the
    /// queue `pointsman`.
    pub fn start(net: &Net, size: usize) -> Self {
        let server = server();
        find("epmd", "erlang-base", &[]);
        let scratch = Scratch::new("rabbitmq");
        let home = scratch.path().join("home");
        std::fs::create_dir_all(&home).unwrap();
        let cookie = home.join(".erlang.cookie");
        std::fs::write(&cookie, "POINTSMANTESTS").unwrap();
        let mut only_owner = std::fs::metadata(&cookie).unwrap().permissions();
        std::os::unix::fs::PermissionsExt::set_mode(&mut only_owner, 0o400);
        std::fs::set_permissions(&cookie, only_owner).unwrap();

        // Names of the nodes' hosts, for Erlang's resolver only.
        let names: String = (0..size)
            .map(|n| {
                format!(
                    "{{host,{{{}}},[\"qn{n}\"]}}.\n",
                    net.address(n).replace('.', ",")
                )
            })
            .collect();
        std::fs::write(
            scratch.path().join("inetrc"),
            names + "{lookup,[file,native]}.\n",
        )
        .unwrap();
        let name_servers = (0..size)
            .map(|n| {
                let mut epmd = net.on(n, "epmd");
                epmd.env("ERL_EPMD_ADDRESS", net.address(n));
                Program::start(
                    &mut epmd,
                    "epmd",
                    &scratch.path().join(format!("epmd{n}.log")),
                )
            })
            .collect();
        let nodes = (0..size).map(|_| None).collect();
        let mut rabbitmq = Self {
            nodes,
            _name_servers: name_servers,
            server,
            scratch,
        };
        for n in 0..size {
            rabbitmq.start_node(net, n);
        }

        // The others report a node as running before it has started its own listeners.
        for n in 0..size {
            until("RabbitMQ to be one cluster", START, || {
                rabbitmq
                    .api(net, n, "GET", "nodes?columns=running", "")
                    .matches("true")
                    .count()
                    == size
            });
        }

        // Without this the queue would have three members, however many nodes there are.
        let group = format!(r#""x-queue-type":"quorum","x-quorum-initial-group-size":{size}"#);
        let queue = format!(r#"{{"durable":true,"arguments":{{{group},"x-max-length":1}}}}"#);
        until("the queue to have a member on every node", START, || {
            rabbitmq.api(net, 0, "PUT", "queues/%2F/pointsman", &queue);
            let told = rabbitmq.api(net, 0, "GET", "queues/%2F/pointsman?columns=online", "");
            told.matches("rabbit@").count() == size
        });
        rabbitmq
    }

    /// Starts a node, or restarts it with its old data.
    pub fn start_node(&mut self, net: &Net, n: usize) {
        let address = net.address(n);
        let directory = self.scratch.path().join(format!("n{n}"));
        std::fs::create_dir_all(directory.join("log")).unwrap();
        std::fs::write(directory.join("plugins"), "[rabbitmq_management].\n").unwrap();
        let peers: String = (0..self.nodes.len())
            .map(|n| {
                format!(
                    "cluster_formation.classic_config.nodes.{} = rabbit@qn{n}\n",
                    n + 1
                )
            })
            .collect();
        let configuration = format!(
            "listeners.tcp.1 = {address}:5672
management.tcp.ip = {address}
management.tcp.port = {MANAGEMENT}
loopback_users = none
cluster_partition_handling = ignore
cluster_formation.peer_discovery_backend = classic_config
{peers}net_ticktime = {NET_TICK_SECONDS}
vm_memory_high_watermark.absolute = 300MB
disk_free_limit.absolute = 10MB
"
        );
        std::fs::write(directory.join("rabbitmq.conf"), configuration).unwrap();
        let mut command = net.on(n, self.server.to_str().unwrap());
        let interface = format!("{{{}}}", address.replace('.', ","));
        command
            .env("HOME", self.scratch.path().join("home"))
            .env("RABBITMQ_HOME", "/usr/lib/rabbitmq")
            .env("RABBITMQ_NODENAME", format!("rabbit@qn{n}"))
            .env("RABBITMQ_CONFIG_FILE", directory.join("rabbitmq"))
            .env("RABBITMQ_CONF_ENV_FILE", "/dev/null")
            .env("RABBITMQ_ENABLED_PLUGINS_FILE", directory.join("plugins"))
            .env("RABBITMQ_MNESIA_BASE", directory.join("mnesia"))
            .env("RABBITMQ_LOG_BASE", directory.join("log"))
            .env("RABBITMQ_LOGS", "-")
            .env("RABBITMQ_PID_FILE", directory.join("pid"))
            .env("RABBITMQ_DIST_PORT", "25672")
            .env("ERL_EPMD_ADDRESS", &address)
            .env("ERL_INETRC", self.scratch.path().join("inetrc"))
            .env("ERL_CRASH_DUMP", directory.join("crash.dump"))
            .env("LANG", "C.UTF-8")
            .env(
                "RABBITMQ_SERVER_ADDITIONAL_ERL_ARGS",
                // Without `+sbwt…`, idle schedulers spin.
                format!(
                    "+S 1:1 +sbwt none +sbwtdcpu none +sbwtdio none -kernel \
                     inet_dist_use_interface {interface}"
                ),
            );
        let log = self.scratch.path().join(format!("n{n}.log"));
        self.nodes[n] = Some(Node {
            program: Program::start(&mut command, "rabbitmq-server", &log),
        });
    }

    /// Restarts nodes and waits until they answer. A node may give up or hang because the others
    /// have not noticed yet that it was gone; it is then started again, as a service manager would.
    pub fn bring_back(&mut self, net: &Net, which: &[usize]) {
        let mut tried = Vec::new();
        until("the nodes to be back", START, || {
            let answers = |n: usize| {
                self.api(net, n, "GET", "overview?columns=node", "")
                    .contains("rabbit@")
            };
            let absent: Vec<usize> = which.iter().copied().filter(|n| !answers(*n)).collect();
            for n in &absent {
                let ended = self.nodes[*n]
                    .as_ref()
                    .is_none_or(|node| node.program.has_ended());
                let tries: Vec<_> = tried.iter().filter(|(other, _)| other == n).collect();
                let limit = HANGS * (1 << tries.len().saturating_sub(1).min(2));
                if ended
                    || tries
                        .last()
                        .is_some_and(|(_, since)| now() - *since > limit)
                {
                    self.kill(*n);
                    self.start_node(net, *n);
                    self.nodes[*n]
                        .iter()
                        .for_each(|node| node.program.expect_exit());
                    tried.push((*n, now()));
                }
            }

            absent.is_empty()
        });
    }

    /// Kills all processes of a node, like `kill -9`.
    pub fn kill(&mut self, n: usize) {
        self.nodes[n] = None;
    }

    /// Freezes a node.
    pub fn pause(&self, n: usize) {
        self.nodes[n]
            .as_ref()
            .unwrap()
            .program
            .signal_group(Signal::STOP);
    }

    pub fn resume(&self, n: usize) {
        self.nodes[n]
            .as_ref()
            .unwrap()
            .program
            .signal_group(Signal::CONT);
    }

    /// Sends a request to a node's management API, from the node's own host.
    pub fn api(&self, net: &Net, n: usize, method: &str, path: &str, body: &str) -> String {
        const GUEST: &str = "authorization: Basic Z3Vlc3Q6Z3Vlc3Q=\r\n";
        let place = format!("{}:{MANAGEMENT}", net.address(n));
        let path = format!("/api/{path}");
        net.host(n)
            .run(|| http::request(&place, method, &path, GUEST, body))
            .unwrap_or_default()
            .1
    }
}
