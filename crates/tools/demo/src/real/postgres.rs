//! A PostgreSQL primary in eu-west and a standby in us-east that streams from it, each with an
//! agent.
//!
//! All roles have the same random password: other users of this machine must not become superusers
//! of a server that runs as the user `postgres`. The password is the agents' token too.

use std::fs::{self, OpenOptions};
use std::io::Write as _;
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _, chown};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_config::{HostPort, PostgresTls};
use pointsman_io::postgres::{Login, Session, SqlFailure};
use pointsman_io::{Clock, Contact, Net};
use pointsman_sys::as_owner;
use tokio::sync::Mutex;
use tokio_postgres::error::SqlState;

use super::agent::Agent;
use super::program::{Program, START_MAX, command};
use super::tools::Tools;
use crate::directory::Directory;
use crate::ports;
use crate::region::{REGIONS, Region};

const DATABASE: &str = "petstore";
/// How long a login or one of the client's writes may take.
const WRITE_MAX: Duration = Duration::from_secs(2);
const POLL_EVERY: Duration = Duration::from_millis(50);

/// Settings for small servers that start fast; their data does not have to survive a power cut.
/// `wal_log_hints` and `wal_keep_size` let an old primary be rewound (PostgreSQL, pg_rewind): it
/// needs the log from before the promotion, and the checkpoint after it. Automatic `ANALYZE`
/// between a server's return and its fence would count as a commit, for which a rejoin asks.
const SETTINGS: [&str; 10] = [
    "autovacuum=off",
    "checkpoint_completion_target=0",
    "listen_addresses=127.0.0.1",
    "unix_socket_directories=",
    "fsync=off",
    "shared_buffers=16MB",
    "max_connections=40",
    "wal_log_hints=on",
    "wal_keep_size=128MB",
    "wal_retrieve_retry_interval=200ms",
];

/// The privileges that the `database` agent needs, an application role and its table.
const ROLES: &str = "
CREATE ROLE repl REPLICATION LOGIN PASSWORD '{password}';
CREATE ROLE app LOGIN PASSWORD '{password}';
CREATE ROLE pointsman LOGIN CREATEROLE PASSWORD '{password}';
GRANT pg_monitor, pg_signal_backend TO pointsman;
GRANT app TO pointsman WITH ADMIN OPTION;
GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO pointsman;
GRANT CREATE ON DATABASE petstore TO pointsman;
CREATE TABLE orders (number bigint PRIMARY KEY, taken_in text NOT NULL);
ALTER TABLE orders OWNER TO app;";

/// What `pg_rewind` needs, in the database `postgres`.
const REJOIN_PRIVILEGES: &str = "
GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
    pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) TO repl";

/// The file with which an agent asks for a start of its server.
const START_REQUEST: &str = "start";

/// Both servers and their agents, which end on drop.
#[derive(Debug)]
pub struct Servers {
    tools: Tools,
    ports: [u16; 2],
    agent_ports: [u16; 2],
    agents: Mutex<Vec<Agent>>,
    programs: Mutex<[Option<Program>; 2]>,
    /// After the programs, so that they end before it is removed.
    directory: Arc<Directory>,
    /// The client's sessions. They are kept open as long as possible, as an application's
    /// connection pool does.
    sessions: Mutex<[Option<Session>; 2]>,
    net: Net,
}

impl Servers {
    /// Creates a database, starts the primary, and a standby that follows it.
    ///
    /// # Errors
    /// One of these steps fails.
    pub async fn start(tools: &Tools, directory: &Arc<Directory>) -> Result<Self, String> {
        let mut servers = Self {
            tools: tools.clone(),
            directory: Arc::clone(directory),
            ports: [ports::free()?, ports::free()?],
            agent_ports: [ports::free()?, ports::free()?],
            agents: Mutex::default(),
            programs: Mutex::default(),
            sessions: Mutex::default(),
            net: Net::new(),
        };
        let password = servers
            .prepare()
            .map_err(|why| format!("cannot prepare for PostgreSQL: {why}"))?;
        let [west, east] = REGIONS;

        let mut initdb = servers.command("initdb");
        initdb
            .arg("-D")
            .arg(servers.data(west))
            .arg("--pwfile")
            .arg(servers.password_file());
        initdb.args([
            "-U",
            "postgres",
            "-A",
            "scram-sha-256",
            "-N",
            "--locale=C",
            "-E",
            "UTF8",
        ]);
        Program::run(&mut initdb, "initdb", directory).await?;
        servers.launch(west, "postgres", "SELECT 1").await?;
        servers
            .superuser(west, "postgres", &format!("CREATE DATABASE {DATABASE}"))
            .await?;
        servers
            .superuser(west, DATABASE, &ROLES.replace("{password}", &password))
            .await?;
        servers
            .superuser(west, "postgres", REJOIN_PRIVILEGES)
            .await?;

        let mut copy = servers.command("pg_basebackup");
        copy.arg("-D").arg(servers.data(east)).args([
            "-R",
            "-X",
            "stream",
            "-c",
            "fast",
            "--no-sync",
            "-d",
        ]);
        copy.arg(format!(
            "host=127.0.0.1 port={} user=repl",
            servers.port(west)
        ));
        Program::run(&mut copy, "pg_basebackup", directory).await?;
        servers
            .launch(
                east,
                DATABASE,
                "SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming'",
            )
            .await?;
        let agents = tokio::try_join!(servers.start_agent(west), servers.start_agent(east))?;
        servers.agents = Mutex::new(<[Agent; 2]>::from(agents).into());
        Ok(servers)
    }

    /// Ports of both servers, by region.
    pub fn ports(&self) -> [u16; 2] {
        self.ports
    }

    /// Writes as the client, and returns whether the write was accepted.
    pub async fn write(&self, region: Region, number: i64) -> bool {
        const WRITE: &str = "INSERT INTO orders VALUES ($1, $2)";
        let session = &mut self.sessions.lock().await[region as usize];
        if session.is_none() {
            *session = self.log_in(region, DATABASE, "app").await.ok();
        }
        let Some(open) = session else { return false };
        let written = open
            .query(WRITE, &[&number, &region.name()], Clock.deadline(WRITE_MAX))
            .await;
        match written {
            Ok(_) => true,
            // This is a standby. The session is kept, and can write as soon as the server takes
            // writes.
            Err(why) if why.is(&SqlState::READ_ONLY_SQL_TRANSACTION) => false,
            Err(_) => {
                *session = None;
                false
            }
        }
    }

    /// Ports of both agents, by region.
    pub fn agent_ports(&self) -> [u16; 2] {
        self.agent_ports
    }

    /// Ends the agents, and with them their calls.
    pub async fn end_agents(&self) {
        self.agents.lock().await.clear();
    }

    /// Ends the primary as a crash would. The client's last write reaches the standby first, so
    /// that every run of the demo has the same course.
    ///
    /// # Errors
    /// The standby does not catch up.
    pub async fn crash(&self, region: Region) -> Result<(), String> {
        const ORDERS: &str = "SELECT count(*) FROM orders";
        let _no_writes = self.sessions.lock().await;
        let orders = self.count(region, ORDERS, &[]).await?;
        let until = Clock.deadline(START_MAX);
        while self.count(region.other(), ORDERS, &[]).await? < orders {
            until
                .sleep(POLL_EVERY)
                .await
                .map_err(|_| "the standby does not catch up")?;
        }

        self.programs.lock().await[region as usize] = None;
        Ok(())
    }

    /// Starts a stopped server with the role that its files give it, and waits until it answers.
    ///
    /// # Errors
    /// The server does not start.
    pub async fn revive(&self, region: Region) -> Result<(), String> {
        self.launch(region, DATABASE, "SELECT 1").await
    }

    /// Starts a server whenever its agent requests that, as systemd would. The servers thus stay
    /// children of the demo, and end with it. Returns why a server did not start.
    pub async fn serve_start_requests(&self) -> String {
        loop {
            for region in REGIONS {
                if let Err(why) = self.serve_start_request(region).await {
                    return why;
                }
            }
            tokio::time::sleep(POLL_EVERY).await;
        }
    }

    /// Starts a server if its agent has requested that.
    ///
    /// # Errors
    /// The server does not start.
    pub async fn serve_start_request(&self, region: Region) -> Result<(), String> {
        if self.remove_start_request(region).is_ok() {
            self.revive(region).await?;
        }
        Ok(())
    }

    /// Ends a server at once, whatever its standby has received.
    pub async fn cut_power(&self, region: Region) {
        self.programs.lock().await[region as usize] = None;
    }

    /// Starts a server after [`Self::cut_power`].
    ///
    /// # Errors
    /// The server does not start.
    pub async fn restore_power(&self, region: Region) -> Result<(), String> {
        // A request from the time without power would start the server a second time.
        let _ = self.remove_start_request(region);
        self.revive(region).await
    }

    /// How often a server of this pair was promoted, by the number of its timeline.
    ///
    /// # Errors
    /// The server cannot be queried.
    pub async fn promotions(&self, writer: Region) -> Result<u64, String> {
        const TIMELINE: &str = "SELECT ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, \
                                8))::bit(32)::bigint - 1";
        self.count(writer, TIMELINE, &[]).await
    }

    /// How many of these writes a region's server has.
    ///
    /// # Errors
    /// The server cannot be queried.
    pub async fn holds(&self, region: Region, numbers: &[i64]) -> Result<u64, String> {
        self.count(
            region,
            "SELECT count(*) FROM orders WHERE number = ANY ($1)",
            &[&numbers],
        )
        .await
    }

    async fn count(
        &self,
        region: Region,
        sql: &str,
        params: &[&(dyn tokio_postgres::types::ToSql + Sync)],
    ) -> Result<u64, String> {
        let fail = |why: SqlFailure| format!("PostgreSQL in {}: {why}", region.name());
        let session = self
            .log_in(region, DATABASE, "postgres")
            .await
            .map_err(fail)?;
        let row = session
            .row(sql, params, Clock.deadline(START_MAX))
            .await
            .map_err(fail)?;
        let count: i64 = row.try_get(0).map_err(|why| why.to_string())?;
        u64::try_from(count).map_err(|why| why.to_string())
    }

    /// Creates the directory and the password files, owned by the user who runs the servers.
    fn prepare(&self) -> std::io::Result<String> {
        let random = ring::rand::generate::<[u8; 16]>(&ring::rand::SystemRandom::new())
            .map_err(|_| std::io::Error::other("no randomness for a password"))?;
        let password = format!("{:032x}", u128::from_ne_bytes(random.expose()));
        let root = self.root();
        fs::DirBuilder::new().mode(0o700).create(&root)?;
        for (path, text) in [
            (self.password_file(), password.clone()),
            // Format of the password file (libpq, "The Password File"): host, port, database, user,
            // password.
            (root.join("pgpass"), format!("*:*:*:*:{password}")),
        ] {
            let mut file = OpenOptions::new()
                .write(true)
                .create_new(true)
                .mode(0o600)
                .open(&path)?;
            writeln!(file, "{text}")?;
            self.chown_to_server(&path)?;
        }

        // Last, because the new owner could replace the files with links.
        self.chown_to_server(&root)?;
        Ok(password)
    }

    fn root(&self) -> PathBuf {
        self.directory.path().join("postgres")
    }

    /// Path of the file with the password, which the daemon's configuration names too.
    pub fn password_file(&self) -> PathBuf {
        self.root().join("password")
    }

    fn data(&self, region: Region) -> PathBuf {
        self.root().join(region.name())
    }

    fn port(&self, region: Region) -> u16 {
        self.ports[region as usize]
    }

    fn chown_to_server(&self, path: &Path) -> std::io::Result<()> {
        match self.tools.run_as {
            Some((user, group)) => chown(path, Some(user), Some(group)),
            None => Ok(()),
        }
    }

    fn command(&self, program: &str) -> Command {
        let mut command = command(&self.tools.postgres.join(program), self.tools.run_as);
        command.env("PGPASSFILE", self.root().join("pgpass"));
        command
    }

    /// The directory of a region's agent.
    fn home(&self, region: Region) -> PathBuf {
        self.root().join(format!("agent-{}", region.name()))
    }

    fn start_request(&self, region: Region) -> PathBuf {
        self.home(region).join(START_REQUEST)
    }

    fn remove_start_request(&self, region: Region) -> std::io::Result<()> {
        as_owner(&self.home(region), |home| {
            fs::remove_file(home.join(START_REQUEST))
        })
    }

    async fn start_agent(&self, region: Region) -> Result<Agent, String> {
        let home = self.home(region);
        let data = self.data(region);
        let programs = &self.tools.postgres;
        let passfile = self
            .root()
            .join("pgpass")
            .to_string_lossy()
            .replace('\\', "\\\\")
            .replace('\'', "\\'");
        let control = programs.join("pg_ctl");
        let login = format!("user=repl passfile='{passfile}'");
        let file = format!(
            "cluster: petstore-db
server: 127.0.0.1:{}
postgres: {{data: {data:?}, programs: {programs:?}, login: {login:?}}}
work: work
stop: [{control:?}, stop, -D, {data:?}]
start: [touch, {:?}]
",
            self.port(region),
            self.start_request(region)
        );
        let prepared = as_owner(&home, |home| {
            fs::create_dir_all(home.join("work"))?;
            fs::write(home.join("database.yaml"), file)
        });

        prepared.map_err(|why| format!("{}: {why}", home.display()))?;
        let port = self.agent_ports[region as usize];
        Agent::start(
            (&self.tools, &self.directory),
            region,
            &home,
            (port, &self.password_file()),
        )
        .await
    }

    /// Starts a server, and waits until the query `question` returns a row.
    async fn launch(&self, region: Region, database: &str, question: &str) -> Result<(), String> {
        let mut postgres = self.command("postgres");
        postgres.arg("-D").arg(self.data(region));
        for setting in SETTINGS
            .into_iter()
            .chain([&*format!("port={}", self.port(region))])
        {
            postgres.args(["-c", setting]);
        }

        let name = format!("postgres-{}", region.name());
        let mut program = Program::start(&mut postgres, &name, &self.directory)?;
        let answers = async || match self.log_in(region, database, "postgres").await {
            Ok(session) => {
                let rows = session
                    .query(question, &[], Clock.deadline(WRITE_MAX))
                    .await;
                rows.is_ok_and(|rows| !rows.is_empty())
            }
            Err(_) => false,
        };

        program.until_ready(answers).await?;
        self.programs.lock().await[region as usize] = Some(program);
        Ok(())
    }

    async fn superuser(&self, region: Region, database: &str, sql: &str) -> Result<(), String> {
        let fail = |why: SqlFailure| format!("PostgreSQL in {}: {why}", region.name());
        let session = self
            .log_in(region, database, "postgres")
            .await
            .map_err(fail)?;
        session
            .simple(sql, Clock.deadline(START_MAX))
            .await
            .map(drop)
            .map_err(fail)
    }

    async fn log_in(
        &self,
        region: Region,
        database: &str,
        user: &str,
    ) -> Result<Session, SqlFailure> {
        let address = HostPort {
            host: "127.0.0.1".to_owned(),
            port: self.port(region),
        };
        let login = Login {
            address: &address,
            pinned: None,
            user,
            database,
            tls: PostgresTls::Disable,
            ca: None,
            identity: None,
            password: Some(&SecretRef::File(self.password_file())),
            application_name: "pointsman demo",
        };
        Session::open(&mut Contact::new(WRITE_MAX), &self.net, &login).await
    }
}
