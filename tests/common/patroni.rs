//! PostgreSQL under Patroni, from Debian's packages: one cluster over all hosts with an etcd member
//! on each, or a cluster of its own in each region.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pointsman_config::{DatabaseTarget, HostPort, PostgresTls};

use super::net::Net;
use super::scene::System;
use super::{Program, Scratch, find, http, ports, postgres_programs, until};

const USER: &str = "postgres";

pub struct Patroni {
    etcd: PathBuf,
    patroni: PathBuf,
    hosts: usize,
    /// Additional lines for the configuration of the REST API.
    pub rest: String,
    pub timing: Timing,
}

/// Patroni's settings of these names, in seconds.
#[derive(Clone, Copy)]
pub struct Timing {
    pub ttl: u64,
    pub loop_wait: u64,
    pub retry_timeout: u64,
}

impl Timing {
    /// Patroni's defaults.
    pub const DEFAULT: Self = Self {
        ttl: 30,
        loop_wait: 10,
        retry_timeout: 10,
    };
    const SHORT: Self = Self {
        ttl: 20,
        loop_wait: 2,
        retry_timeout: 4,
    };
}

impl Patroni {
    /// Finds the programs.
    pub fn find(hosts: usize) -> Self {
        postgres_programs();
        find("curl", "curl", &[]);
        Self {
            etcd: find("etcd", "etcd-server", &[]),
            patroni: find("patroni", "patroni", &[]),
            hosts,
            rest: String::new(),
            timing: Timing::SHORT,
        }
    }

    fn file(&self, net: &Net, host: usize, own: &Path) -> String {
        let stores = (0..self.hosts)
            .map(|host| net.address(host).to_string())
            .collect();
        let address = net.address(host).to_string();
        let name = format!("n{host}");
        let timing = self.timing;
        Member {
            name,
            address,
            stores,
            rest: &self.rest,
            follows: None,
            timing,
        }
        .file(own)
    }
}

/// One server and its Patroni.
struct Member<'a> {
    name: String,
    address: String,
    /// Addresses of the etcd members.
    stores: Vec<String>,
    /// Additional lines for the configuration of the REST API.
    rest: &'a str,
    /// The server that the cluster follows.
    follows: Option<&'a str>,
    timing: Timing,
}

impl Member<'_> {
    fn file(&self, own: &Path) -> String {
        let Self {
            name,
            address,
            rest,
            timing:
                Timing {
                    ttl,
                    loop_wait,
                    retry_timeout,
                },
            ..
        } = self;
        let own = own.display();
        let programs = postgres_programs();
        let stores: Vec<_> = self
            .stores
            .iter()
            .map(|store| format!("\"{store}:2379\""))
            .collect();
        let follows = self.follows.map_or_else(String::new, |host| {
            format!(
                "    standby_cluster: {{host: {host}, port: 5432, create_replica_methods: \
                 [basebackup]}}\n"
            )
        });
        format!(
            "scope: shop
name: {name}
restapi: {{listen: \"{address}:8008\", connect_address: \"{address}:8008\"{rest}}}
etcd3: {{hosts: [{stores}]}}
bootstrap:
  dcs:
    ttl: {ttl}
    loop_wait: {loop_wait}
    retry_timeout: {retry_timeout}
    postgresql: {{use_pg_rewind: true, parameters: {{max_connections: 40, shared_buffers: 16MB, fsync: \"off\", dynamic_shared_memory_type: mmap}}}}
{follows}  initdb: [{{encoding: UTF8}}, data-checksums, no-sync, {{wal-segsize: \"1\"}}]
  pg_hba: [host all all 0.0.0.0/0 trust, host replication all 0.0.0.0/0 trust, local all all trust]
postgresql:
  listen: \"{address}:5432\"
  connect_address: \"{address}:5432\"
  data_dir: {own}/data
  pgpass: {own}/pgpass
  bin_dir: {programs}
  authentication:
    superuser: {{username: postgres, password: pg}}
    replication: {{username: repl, password: repl}}
    rewind: {{username: rewind, password: rewind}}
  basebackup: [no-sync, {{checkpoint: fast}}]
  parameters: {{unix_socket_directories: {own}}}
",
            stores = stores.join(", "),
        )
    }
}

/// PostgreSQL starts a session of its own, so that killing a process group misses it. It dies with
/// a PID namespace instead, whose first process must still get the signal of its parent's death
/// after it has changed its user.
fn unshared(unshare: &mut Command, patroni: &Path, own: &Path) {
    // With `--ipc`, the shared memory of a killed server is freed.
    unshare.args([
        "--ipc",
        "--pid",
        "--fork",
        "--kill-child=KILL",
        "--mount-proc",
        "setpriv",
    ]);
    unshare
        .args([
            &format!("--reuid={USER}"),
            "--clear-groups",
            "--pdeathsig=KILL",
        ])
        .arg(patroni);
    unshare.arg(own.join("patroni.yml"));
}

/// A region with a Patroni cluster of its own, on loopback addresses of its own: two servers and
/// their store.
pub struct Region {
    pub addresses: [String; 2],
    programs: [Option<Program>; 2],
    etcd: Option<Program>,
    binaries: (PathBuf, PathBuf),
    scratch: Scratch,
}

impl Region {
    /// Starts the region's cluster, which follows another server if one is given, and waits for its
    /// leader. `None`: a program is not installed.
    pub fn start(name: &str, follows: Option<&str>) -> Self {
        let Patroni {
            etcd,
            patroni,
            timing,
            ..
        } = Patroni::find(2);

        // The number of a reserved port is unique among the running tests.
        let [high, low] = ports::free().to_be_bytes();
        let addresses = [1, 2].map(|host| format!("127.{high}.{low}.{host}"));
        let scratch = Scratch::new(&format!("patroni-{name}"));
        let mut region = Self {
            addresses,
            programs: [None, None],
            etcd: None,
            binaries: (etcd, patroni),
            scratch,
        };
        super::postgres::give_away(region.scratch.path());
        region.start_store();
        for (n, address) in region.addresses.iter().enumerate() {
            let own = region.scratch.path().join(format!("n{n}"));
            std::fs::create_dir(&own).unwrap();
            let stores = vec![region.addresses[0].clone()];
            let rest = ", authentication: {username: admin, password: patroni}";
            let member = Member {
                name: format!("{name}{n}"),
                address: address.clone(),
                stores,
                rest,
                follows,
                timing,
            };
            std::fs::write(own.join("patroni.yml"), member.file(&own)).unwrap();
            super::postgres::give_away(&own);
        }

        region.start_member(0);
        region.wait_for_leader();
        region.start_member(1);
        let second = region.addresses[1].clone();
        until("the second server to run", Duration::from_secs(60), || {
            region.says(&second, "/health") == Some(200)
        });
        region
    }

    pub fn start_store(&mut self) {
        let url = |port: u16| format!("http://{}:{port}", self.addresses[0]);
        let client = url(2379);
        let peer = url(2380);
        let mut etcd = Command::new(&self.binaries.0);
        etcd.env_remove("ETCDCTL_API")
            .args(["--name", "e", "--data-dir"])
            .arg(self.scratch.path().join("etcd"));
        etcd.args([
            "--listen-client-urls",
            &client,
            "--advertise-client-urls",
            &client,
        ]);
        etcd.args([
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
        ]);
        etcd.args([
            "--initial-cluster",
            &format!("e={peer}"),
            "--logger",
            "zap",
            "--log-level",
            "warn",
        ]);
        etcd.arg("--unsafe-no-fsync");
        self.etcd = Some(Program::start(
            &mut etcd,
            "etcd",
            &self.scratch.path().join("etcd.log"),
        ));
    }

    /// Kills the store, without which no server can be the leader.
    pub fn kill_store(&mut self) {
        self.etcd = None;
    }

    /// The directory of a member, which holds its data directory `data`.
    pub fn directory(&self, n: usize) -> PathBuf {
        self.scratch.path().join(format!("n{n}"))
    }

    /// The first process of a member's namespace, once it runs.
    pub fn first_process(&self, n: usize) -> Option<i32> {
        super::postgres::children(self.programs[n].as_ref()?.pid())
            .first()
            .copied()
    }

    /// Kills a member with all processes of its namespace.
    pub fn kill_member(&mut self, n: usize) {
        self.programs[n] = None;
    }

    pub fn start_member(&mut self, n: usize) {
        let mut patroni = Command::new("unshare");
        unshared(
            &mut patroni,
            &self.binaries.1,
            &self.scratch.path().join(format!("n{n}")),
        );
        let log = self.scratch.path().join(format!("patroni-{n}.log"));
        self.programs[n] = Some(Program::start(&mut patroni, "patroni", &log));
    }

    /// Kills the server that leads, with its Patroni.
    pub fn kill_leader(&mut self) {
        let leader = self.leader().expect("there is a leader");
        let n = self
            .addresses
            .iter()
            .position(|address| *address == leader)
            .unwrap();
        self.programs[n] = None;
    }

    /// Stops all processes of the member that leads. Its kernel still accepts connections.
    pub fn freeze_leader(&self) {
        let leader = self.leader().expect("there is a leader");
        let n = self
            .addresses
            .iter()
            .position(|address| *address == leader)
            .unwrap();
        let first = self.first_process(n).unwrap().to_string();
        assert!(
            Command::new("pkill")
                .args(["-STOP", "--nslist", "pid", "--ns", &first])
                .status()
                .unwrap()
                .success()
        );
    }

    /// The status that a server's Patroni answers with.
    fn says(&self, address: &str, path: &str) -> Option<u16> {
        Some(http::request(&format!("{address}:8008"), "GET", path, "", "")?.0)
    }

    /// Address of the server that leads the region.
    pub fn leader(&self) -> Option<String> {
        self.addresses
            .iter()
            .find(|address| self.says(address, "/leader") == Some(200))
            .cloned()
    }

    pub fn wait_for_leader(&self) -> String {
        let mut leader = None;
        until(
            "the region to have a leader",
            Duration::from_secs(60),
            || {
                leader = self.leader();
                leader.is_some()
            },
        );
        leader.unwrap()
    }

    /// Waits until the second server streams from the leader, and Patroni knows that it runs.
    pub fn wait_for_standby(&self) {
        until("the standby to stream", Duration::from_secs(60), || {
            let listed = http::request(
                &format!("{}:8008", self.wait_for_leader()),
                "GET",
                "/cluster",
                "",
                "",
            );

            // Patroni 3.0 lists a standby as `running`, and later versions as `streaming`.
            let count =
                |members: &str, state: &str| members.matches(&format!("\"{state}\"")).count();
            listed.is_some_and(|(_, members)| {
                count(&members, "running") + count(&members, "streaming") == 2
            }) && self
                .try_sql("SELECT state FROM pg_stat_replication")
                .as_deref()
                == Ok("streaming")
        });
    }

    /// Runs SQL at the leader, as the superuser.
    pub fn sql(&self, sql: &str) -> String {
        self.try_sql(sql).unwrap_or_else(|why| panic!("{why}"))
    }

    pub fn try_sql(&self, sql: &str) -> Result<String, String> {
        super::postgres::query(
            &format!(
                "host={} user=postgres dbname=postgres",
                self.wait_for_leader()
            ),
            sql,
        )
    }

    /// Runs a command of `patronictl`, which is given as it would be typed.
    pub fn patronictl(&self, command: &str) {
        let words: Vec<&str> = command.split_whitespace().collect();
        assert_eq!(words[0], "patronictl", "{command}");
        let file = self.scratch.path().join("n0/patroni.yml");
        let mut ctl = Command::new("patronictl");
        let output = ctl
            .arg("-c")
            .arg(file)
            .args(&words[1..])
            .arg("--force")
            .output()
            .unwrap();
        assert!(output.status.success(), "{output:?}");
    }

    /// The servers, as the configuration names them.
    pub fn targets(&self) -> impl Iterator<Item = DatabaseTarget> {
        self.addresses.iter().map(|host| DatabaseTarget {
            address: HostPort {
                host: host.clone(),
                port: 5432,
            },
            user: "pointsman".to_owned(),
            database: "postgres".to_owned(),
            tls: PostgresTls::Disable,
        })
    }
}

/// Number of the host whose member calls itself the primary.
pub fn primary(net: &Net, hosts: usize) -> Option<usize> {
    (0..hosts).find(|host| {
        let place = format!("{}:8008", net.address(*host));
        let (_, output) = net
            .host(*host)
            .run(|| http::request(&place, "GET", "/patroni", "", ""))
            .unwrap_or_default();
        let has_role = |role: &str| output.contains(&format!("\"role\": \"{role}\""));
        (has_role("master") || has_role("primary")) && output.contains("\"state\": \"running\"")
    })
}

impl System for Patroni {
    fn start(&mut self, net: &Net, host: usize, directory: &Path) -> Vec<Program> {
        let own = directory.join(format!("n{host}"));
        if !own.exists() {
            std::fs::create_dir(&own).unwrap();
            std::fs::write(own.join("patroni.yml"), self.file(net, host, &own)).unwrap();
            let given = Command::new("chown")
                .args(["-R", USER])
                .arg(&own)
                .status()
                .unwrap();
            assert!(given.success());
        }

        let url = |host: usize, port: u16| format!("http://{}:{port}", net.address(host));
        let cluster: Vec<_> = (0..self.hosts)
            .map(|host| format!("e{host}={}", url(host, 2380)))
            .collect();
        let client = url(host, 2379);
        let peer = url(host, 2380);
        let mut etcd = net.on(host, self.etcd.to_str().unwrap());
        etcd.env_remove("ETCDCTL_API")
            .args(["--name", &format!("e{host}"), "--data-dir"]);
        etcd.arg(directory.join(format!("e{host}")));
        etcd.args([
            "--listen-client-urls",
            &client,
            "--advertise-client-urls",
            &client,
        ]);
        etcd.args([
            "--listen-peer-urls",
            &peer,
            "--initial-advertise-peer-urls",
            &peer,
        ]);
        etcd.args([
            "--initial-cluster",
            &cluster.join(","),
            "--initial-cluster-token",
            "shop",
        ]);
        etcd.args([
            "--logger",
            "zap",
            "--log-level",
            "warn",
            "--unsafe-no-fsync",
        ]);
        let mut patroni = net.on(host, "unshare");
        unshared(&mut patroni, &self.patroni, &own);
        let log = |name: &str| directory.join(format!("{name}-{host}.log"));
        vec![
            Program::start(&mut etcd, "etcd", &log("etcd")),
            Program::start(&mut patroni, "patroni", &log("patroni")),
        ]
    }

    fn options(&self, _: &Path) -> String {
        "  store:
    patroni:
      time_to_truth: 25s
      across:
MEMBERS
"
        .to_owned()
    }

    fn members(&self, net: &Net, host: usize) -> Vec<String> {
        vec![format!("http://{}:8008", net.address(host))]
    }
}
