//! The fixture for clients that follow a PostgreSQL writer by its DNS name: directly, or through
//! PgBouncer with its agent.
//!
//! PgBouncer asks name servers only on port 53, so the calling thread moves into a network
//! namespace.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;

use rustix::process::Signal;
use serde_json::Value;

use super::daemon::binary;
use super::database_host::start_agent;
use super::deployment::SHOP;
use super::net::{Host, Net};
use super::postgres::{Postgres, command, query};
use super::proxies::recipe;
use super::replicated::{Replicated, Setup, set};
use super::{PATIENCE, Program, Scratch, find, until};

const AGENT: &str = "127.0.0.1:8054";
/// The application's login at PgBouncer.
pub const POOLED: &str = "host=127.0.0.1 port=6432 user=app password=apples dbname=shop";
pub const INSERT: &str = "INSERT INTO orders (note) VALUES ('order')";

/// A [`Replicated`] whose service has the default TTL and the real addresses of its servers, which
/// share a port number.
pub struct Followed {
    pub site: Replicated,
    pub fra: Postgres,
    pub ams: Postgres,
    _net: Net,
}

impl Followed {
    pub fn start(setup: Setup) -> Self {
        Self::with_ttl_max(setup, "60s")
    }

    pub fn with_ttl_max(setup: Setup, ttl_max: &str) -> Self {
        let net = Net::start(1);
        net.host(0).enter();
        let fra = Postgres::primary_on("fra", &Host::loopback(2));
        set(&fra, "wal_receiver_timeout", "10s");
        let mut ams = fra.standby_on("ams", &Host::loopback(3));
        ams.shut_down();
        ams.port = fra.port;
        ams.add_settings(&[&format!("port = {}", fra.port)]);
        ams.start();
        fra.wait_for(&ams);
        let more = format!(
            "listen: {{dns: ['127.0.0.1:53'], control: control.sock}}
agents: {{bouncer: {{url: 'http://{AGENT}', token: {{file: password}}, pgbouncer_for: db}}}}
services:
  shop: {{names: [{SHOP}], policy: {{failover: [fra, ams]}}, switched_by: workflow, ttl: {{max: {ttl_max}}},
    answers: {{fra: 127.0.0.2, ams: 127.0.0.3}}}}
{}",
            setup.more
        );
        let site = Replicated::postgres(
            &[&fra, &ams],
            Setup {
                more: &more,
                ..setup
            },
        );
        Self {
            site,
            fra,
            ams,
            _net: net,
        }
    }
}

/// PgBouncer and its agent, with the files in `config/proxies`.
pub struct Bouncer {
    agent: Program,
    program: Program,
    scratch: Scratch,
}

impl Bouncer {
    pub fn start(followed: &Followed, pause_max: &str) -> Self {
        Self::with_settings(followed, pause_max, "")
    }

    /// `settings`: further lines of `pgbouncer.ini`.
    pub fn with_settings(followed: &Followed, pause_max: &str, settings: &str) -> Self {
        let program = find("pgbouncer", "pgbouncer", &["/usr/sbin"]);
        let scratch = Scratch::new("pgbouncer");
        let at = scratch.path();
        let sockets = at.join("run");
        std::fs::create_dir(&sockets).unwrap();
        std::fs::set_permissions(
            &sockets,
            std::os::unix::fs::PermissionsExt::from_mode(0o777),
        )
        .unwrap();
        let replacements = [
            (
                "port=5432 dbname=shop",
                format!("port={} dbname=postgres", followed.fra.port),
            ),
            ("/etc/pgbouncer", at.display().to_string()),
        ];
        for (name, text) in [
            (
                "pgbouncer.ini",
                &*(recipe("pgbouncer.ini", &replacements)
                    + &format!("unix_socket_dir = {}\n{settings}\n", sockets.display())),
            ),
            (
                "agent.yaml",
                &recipe(
                    "pgbouncer-agent.yaml",
                    &[("pause_max: 10s", format!("pause_max: {pause_max}"))],
                ),
            ),
            (
                "userlist.txt",
                "\"pointsman\" \"points\"\n\"app\" \"apples\"\n",
            ),
            ("resolv.conf", "nameserver 127.0.0.1\n"),
            ("pgbouncer.password", "points\n"),
        ] {
            std::fs::write(at.join(name), text).unwrap();
        }

        let program = Program::start(
            command(&program).arg(at.join("pgbouncer.ini")),
            "pgbouncer",
            &at.join("log"),
        );
        until("PgBouncer to listen", PATIENCE, || {
            TcpStream::connect("127.0.0.1:6432").is_ok()
        });
        query(POOLED, "SELECT 1").unwrap();
        Self {
            agent: agent(at),
            program,
            scratch,
        }
    }

    /// Starts a second PgBouncer on the same port, which needs `so_reuseport`.
    pub fn twin(&self) -> Program {
        let at = self.scratch.path();
        let program = find("pgbouncer", "pgbouncer", &["/usr/sbin"]);
        let settings =
            std::fs::read_to_string(at.join("pgbouncer.ini")).unwrap() + "unix_socket_dir =\n";
        std::fs::write(at.join("twin.ini"), settings).unwrap();
        let twin = Program::start(
            command(&program).arg(at.join("twin.ini")),
            "pgbouncer",
            &at.join("twin.log"),
        );
        until("the twin to listen", PATIENCE, || {
            std::fs::read_to_string(at.join("twin.log"))
                .unwrap()
                .contains("process up")
        });
        twin
    }

    /// Restarts the agent with PgBouncer's Unix socket as its `address`.
    pub fn use_socket(&mut self) {
        let file = self.scratch.path().join("agent.yaml");
        let socket = self.scratch.path().join("run/.s.PGSQL.6432");
        std::fs::write(
            &file,
            std::fs::read_to_string(&file)
                .unwrap()
                .replace("127.0.0.1:6432", socket.to_str().unwrap()),
        )
        .unwrap();
        self.end_agent(Signal::TERM);
        self.start_agent();
    }

    pub fn signal(&self, signal: Signal) {
        self.program.signal(signal);
    }

    pub fn end_agent(&mut self, signal: Signal) {
        self.agent.signal(signal);
        self.agent.wait();
    }

    pub fn start_agent(&mut self) {
        self.agent = agent(self.scratch.path());
    }

    /// Sends a request to the agent, as a promotion does.
    pub fn ask_agent(&self, path: &str, body: &Value) -> Value {
        let answer = super::http::request(
            AGENT,
            "POST",
            path,
            "authorization: Bearer points\r\n",
            &body.to_string(),
        );
        serde_json::from_str(&answer.unwrap().1).unwrap()
    }

    pub fn console(&self, command: &str) -> String {
        query(
            "host=127.0.0.1 port=6432 user=pointsman password=points dbname=pgbouncer",
            command,
        )
        .unwrap()
    }

    pub fn is_paused(&self) -> bool {
        // The last columns are `paused` and `disabled`.
        self.console("SHOW DATABASES")
            .lines()
            .any(|row| row.starts_with("shop|") && row.ends_with("|1|0"))
    }

    /// The agent's log lines with this event.
    pub fn events(&self, event: &str) -> Vec<Value> {
        let log = std::fs::read_to_string(self.scratch.path().join("agent.log")).unwrap();
        log.lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok())
            .filter(|it| it["event"] == event)
            .collect()
    }

    /// Waits until the agent has ended as many pauses, which must have had these causes.
    #[track_caller]
    pub fn until_resumed(&self, causes: &[&str]) {
        until("the agent to resume PgBouncer", PATIENCE, || {
            self.events("pooler.resumed").len() >= causes.len()
        });
        assert_eq!(
            Vec::from_iter(
                self.events("pooler.resumed")
                    .iter()
                    .map(|it| it["cause"].clone())
            ),
            causes
        );
        assert!(!self.is_paused());
    }
}

fn agent(directory: &Path) -> Program {
    let mut agent = binary();
    agent.current_dir(directory).args([
        "agent",
        "run",
        "--listen",
        AGENT,
        "--token",
        "pgbouncer.password",
    ]);
    agent
        .args(["--state", "state", "--log", "json", "--pgbouncer"])
        .arg(directory.join("agent.yaml"));
    start_agent(
        &mut agent,
        AGENT.parse::<SocketAddr>().unwrap(),
        &directory.join("agent.log"),
    )
}
