//! Real PostgreSQL servers: a primary, and standbys that stream from it.
//!
//! Roles in every cluster: `postgres` (superuser, no password, for the tests themselves), `repl`
//! (replication), `pointsman` (password `points`, exactly the privileges that the manual asks for),
//! `app` (password `apples`, owns table `orders`), `web` (no password).

use std::os::unix::fs::chown;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use pointsman_base::{Secret, SecretRef};
use pointsman_config::{DatabaseTarget, HostPort, PostgresTls};
use rustix::process::Signal;
use tokio_postgres::{NoTls, SimpleQueryMessage};

use super::net::Host;
use super::program::kill_all_in;
use super::{
    PATIENCE, Program, Scratch, copy_directory, find, now, ports, shared, until, until_async,
};

const DEBIAN: &[&str] = &[
    "/usr/lib/postgresql/17/bin",
    "/usr/lib/postgresql/16/bin",
    "/usr/lib/postgresql/15/bin",
];

/// The roles and the table of an application, and the role that the daemon uses. `rewind` is a role
/// of Patroni.
pub const ROLES: &str = "CREATE ROLE pointsman LOGIN CREATEROLE PASSWORD 'points';
     GRANT pg_monitor, pg_signal_backend TO pointsman;
     GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO pointsman;
     GRANT CREATE ON DATABASE postgres TO pointsman;
     CREATE ROLE app LOGIN PASSWORD 'apples';
     CREATE ROLE web LOGIN;
     CREATE ROLE archive NOLOGIN;
     CREATE TABLE orders (id bigserial PRIMARY KEY, note text, at timestamptz DEFAULT clock_timestamp());
     ALTER TABLE orders OWNER TO app;
     GRANT ALL ON orders TO web;
     GRANT ALL ON SEQUENCE orders_id_seq TO web;
     DO $$ DECLARE name text; BEGIN
       FOR name IN SELECT rolname FROM pg_roles WHERE rolname IN ('app', 'web', 'archive', 'rewind')
         AND current_setting('server_version_num')::int >= 160000
       LOOP EXECUTE format('GRANT %I TO pointsman WITH ADMIN OPTION, INHERIT FALSE, SET FALSE', name); END LOOP;
     END $$";

/// The same passwords, hashed with one round of SCRAM instead of 4,096. Every probe logs in, and
/// the rounds would cost as much as the rest of the probe. Tests that set a password get the usual
/// hash.
const CHEAP_PASSWORDS: &str = "
    ALTER ROLE pointsman PASSWORD 'SCRAM-SHA-256$1:cG9pbnRzbWFu$\
        5pOgz4L4Kf9e8gnY0babIaOEUR+5d2vl/O18EhRtaRs=:raGs3JeszNmlBm5Oh37m56+uYHeOq6hdHcIXVgfOHvk=';
    ALTER ROLE app PASSWORD 'SCRAM-SHA-256$1:cG9pbnRzbWFu$\
        Ofmy1untMstSVnMyUoKMSBLnY9DQ5ay/XOaTN6hHGGY=:3fak2cSq7tuEYveF9C2d64IS5fWcFwt+vMpiWW7LKyg='";

/// One PostgreSQL server.
pub struct Postgres {
    pub port: u16,
    pub host: Host,
    name: String,
    data: PathBuf,
    scratch: Arc<Scratch>,
    program: Option<Program>,
    /// The port at which it listens, if `port` is that of a relay.
    own_port: Option<u16>,
    binaries: PathBuf,
}

/// Makes `data` a copy of a directory that all tests share, because `initdb` takes longer than most
/// tests.
fn copy_shared(binaries: &Path, data: &Path) {
    let recipe = include_str!("postgres.rs");
    let model = shared::directory("postgres", &binaries.join("initdb"), recipe, |model| {
        initialize(binaries, &model.join("data"));
    });
    copy_directory(&model.join("data"), data);
}

/// Makes a new data directory with all roles at `destination`.
fn initialize(binaries: &Path, destination: &Path) {
    // The server's user may not be allowed into the destination.
    let scratch = Arc::new(Scratch::new("postgres-model"));
    give_away(scratch.path());
    let data = scratch.path().join("data");
    let mut initdb = command(&binaries.join("initdb"));
    initdb.arg("-D").arg(&data).args([
        "-U",
        "postgres",
        "-A",
        "trust",
        "-N",
        "--locale=C",
        "-E",
        "UTF8",
    ]);

    // Every server gets a copy of all files, so they are few and small.
    initdb.arg("--wal-segsize=1");
    run(&mut initdb, &scratch.path().join("initdb.log"));
    std::fs::write(
        data.join("pg_hba.conf"),
        "host all postgres samenet trust\n\
         host all web samenet trust\n\
         host replication repl samenet trust\n\
         host all all samenet scram-sha-256\n",
    )
    .unwrap();
    let mut primary = Postgres {
        port: ports::free(),
        host: Host::here(),
        name: "model".to_owned(),
        data,
        scratch: Arc::clone(&scratch),
        program: None,
        own_port: None,
        binaries: binaries.to_owned(),
    };
    primary.configure(&["wal_keep_size = 0", "min_wal_size = 2MB"]);
    primary.start();
    primary.sql("CREATE ROLE repl REPLICATION LOGIN");
    primary.sql(ROLES);
    primary.sql(CHEAP_PASSWORDS);
    primary.sql("ALTER DATABASE template0 IS_TEMPLATE false");
    primary.sql("DROP DATABASE template0");
    primary.shut_down();
    copy_directory(&primary.data, destination);
}

impl Postgres {
    /// Starts a primary on a copy of the shared data directory.
    pub fn primary(name: &str) -> Self {
        Self::primary_with(name, &[])
    }

    /// The same, with additional lines for postgresql.conf.
    pub fn primary_with(name: &str, settings: &[&str]) -> Self {
        Self::create(copy_shared, name, settings, Host::here())
    }

    /// The same on a host of a network.
    pub fn primary_on(name: &str, host: &Host) -> Self {
        Self::create(copy_shared, name, &[], host.clone())
    }

    /// A primary with the first name, and standbys that have caught up with it.
    pub fn replicated<const N: usize>(names: [&str; N]) -> [Self; N] {
        Self::primary(names[0]).with_standbys(&names[1..])
    }

    /// This server, followed by new standbys that stream from it and have caught up.
    pub(super) fn with_standbys<const N: usize>(self, names: &[&str]) -> [Self; N] {
        let standbys: Vec<_> = names.iter().map(|name| self.standby(name)).collect();
        until("the standbys to stream", PATIENCE, || {
            self.sql("SELECT count(*) FROM pg_stat_replication WHERE state = 'streaming'")
                == names.len().to_string()
        });
        standbys.iter().for_each(|standby| self.wait_for(standby));
        let mut servers = std::iter::once(self).chain(standbys);
        std::array::from_fn(|_| servers.next().unwrap())
    }

    /// A primary with a system identifier of its own; all others share one.
    pub fn stranger(name: &str) -> Self {
        Self::create(initialize, name, &[], Host::here())
    }

    fn create(fill: fn(&Path, &Path), name: &str, settings: &[&str], host: Host) -> Self {
        let binaries = find("initdb", "postgresql", DEBIAN);
        let binaries = binaries
            .canonicalize()
            .unwrap()
            .parent()
            .unwrap()
            .to_owned();
        let scratch = Arc::new(Scratch::new("postgres"));
        give_away(scratch.path());
        let data = scratch.path().join(name);
        fill(&binaries, &data);
        let port = ports::free();
        let name = name.to_owned();
        let mut primary = Self {
            port,
            host,
            name,
            data,
            scratch,
            program: None,
            own_port: None,
            binaries,
        };
        primary.configure(settings);
        primary.start();
        primary
    }

    fn configure(&self, settings: &[&str]) {
        let port = self.port;
        let address = &self.host.address;
        let mut lines = format!(
            "port = {port}\nlisten_addresses = '{address}'\nunix_socket_directories = ''\n\
             fsync = off\njit = off\nmax_connections = 40\nshared_buffers = 16MB\n\
             wal_level = replica\nwal_log_hints = on\n\
             hot_standby = on\nmax_wal_senders = 8\nwal_keep_size = 256MB\n\
             max_prepared_transactions = 4\n\
             dynamic_shared_memory_type = mmap\nwal_retrieve_retry_interval = 200ms\n\
             log_line_prefix = '%m [%p] %u %a '\n",
        );
        for setting in settings {
            lines.push_str(setting);
            lines.push('\n');
        }

        std::fs::write(self.data.join("postgresql.conf"), lines).unwrap();
    }

    /// Starts a standby that streams from this server.
    pub fn standby(&self, name: &str) -> Self {
        self.standby_on(name, &self.host)
    }

    /// The same on another host.
    pub fn standby_on(&self, name: &str, host: &Host) -> Self {
        let mut standby = Self {
            port: ports::free(),
            host: host.clone(),
            name: name.to_owned(),
            data: self.scratch.path().join(name),
            scratch: Arc::clone(&self.scratch),
            program: None,
            own_port: None,
            binaries: self.binaries.clone(),
        };
        standby.copy_from(self);
        standby.start();
        standby
    }

    /// Makes a stopped server a standby of another one, with a new copy of its data.
    pub fn copy_from(&mut self, primary: &Self) {
        let _ = std::fs::remove_dir_all(&self.data);
        let mut copy = command(&self.binaries.join("pg_basebackup"));
        copy.arg("-D")
            .arg(&self.data)
            .args(["-X", "stream", "-c", "fast", "-R", "--no-sync"])
            .arg("-d")
            .arg(format!(
                "{} user=repl application_name={}",
                primary.place(),
                self.name
            ));
        self.host
            .run(|| run(&mut copy, &self.scratch.path().join("basebackup.log")));
        self.configure(&[]);
    }

    /// Rewinds a stopped former primary so that it follows another one.
    pub fn rewind_to_follow(&mut self, primary: &Self) {
        // Before that, the primary's control file may still name the old timeline.
        primary.sql("CHECKPOINT");
        let mut rewind = command(&self.binaries.join("pg_rewind"));
        rewind
            .arg("-D")
            .arg(&self.data)
            .args(["-R", "--no-sync", "--source-server"])
            .arg(primary.superuser());
        self.host
            .run(|| run(&mut rewind, &self.scratch.path().join("rewind.log")));

        // The server may need more WAL before it accepts connections, and the superuser is not
        // allowed to stream it.
        let source = format!("primary_conninfo = '{} user=repl'\n", primary.place());
        let settings = self.data.join("postgresql.auto.conf");
        std::fs::write(
            &settings,
            std::fs::read_to_string(&settings).unwrap() + &source,
        )
        .unwrap();
        self.configure(&[]);
    }

    /// Gives a primary that was shut down another system identifier.
    pub fn set_system_identifier(&self, identifier: u64) {
        let path = self.data.join("global/pg_control");
        let mut control = std::fs::read(&path).unwrap();
        control[..8].copy_from_slice(&identifier.to_ne_bytes());
        std::fs::write(path, control).unwrap();

        // This repairs the file's checksum, and begins a log that has the new identifier.
        let mut reset = command(&self.binaries.join("pg_resetwal"));
        run(
            reset.arg("-f").arg(&self.data),
            &self.scratch.path().join("resetwal.log"),
        );
    }

    /// SQL that creates a schema with its rows.
    pub fn dump(&self, schema: &str) -> String {
        let mut dump = Command::new(self.binaries.join("pg_dump"));
        let output = dump
            .args(["--inserts", "--schema", schema, &self.superuser()])
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        let text = String::from_utf8(output.stdout).unwrap();
        let other = ["--", "\\", "SET "];
        let is_sql =
            |line: &&str| !line.is_empty() && !other.iter().any(|start| line.starts_with(start));
        text.lines()
            .filter(is_sql)
            .flat_map(|line| [line, "\n"])
            .collect()
    }

    /// Starts the server and waits until it answers.
    pub fn start(&mut self) {
        self.launch();
        until("PostgreSQL to start", Duration::from_secs(60), || {
            self.try_sql("SELECT 1").is_ok()
        });
    }

    /// A command line that runs the server, for systemd.
    pub fn command_line(&self) -> String {
        let server = format!(
            "{} -D {}",
            self.binaries.join("postgres").display(),
            self.data.display()
        );
        match servant() {
            Some((user, group)) => {
                format!("/usr/bin/setpriv --reuid={user} --regid={group} --clear-groups {server}")
            }
            None => server,
        }
    }

    /// Starts the server without waiting.
    pub fn launch(&mut self) {
        let mut server = command(&self.binaries.join("postgres"));
        server
            .arg("-D")
            .arg(&self.data)
            .envs(super::faulty_disk::environment(&self.data));
        let log = self.scratch.path().join(format!("{}.log", self.name));
        self.program = Some(
            self.host
                .run(|| Program::start(&mut server, &self.name, &log).may_stop()),
        );
    }

    /// The part of a connection string that says where the server is.
    pub fn place(&self) -> String {
        format!("host={} port={}", self.host.address, self.port)
    }

    /// A connection string for the superuser.
    pub fn superuser(&self) -> String {
        format!("{} user=postgres dbname=postgres", self.place())
    }

    /// Runs SQL as the superuser; returns the lines of all results, with columns separated by `|`.
    pub fn sql(&self, sql: &str) -> String {
        self.try_sql(sql)
            .unwrap_or_else(|why| panic!("{}: {why}", self.name))
    }

    pub fn try_sql(&self, sql: &str) -> Result<String, String> {
        self.host.run(|| query(&self.superuser(), sql))
    }

    /// Runs SQL as the superuser, without waiting for it to end.
    pub fn psql(&self, sql: &str) -> Program {
        let mut psql = Command::new(self.binaries.join("psql"));
        psql.args(["-X", "-q", &self.superuser(), "-c", sql]);
        self.host.run(|| {
            Program::start(&mut psql, "psql", &self.scratch.path().join("psql.log")).may_exit()
        })
    }

    /// Freezes every process of the server; the kernel still accepts connections for it.
    pub fn pause(&self) {
        self.signal_all(Signal::STOP);
    }

    pub fn resume(&self) {
        self.signal_all(Signal::CONT);
    }

    fn signal_all(&self, signal: Signal) {
        let postmaster = self.program.as_ref().unwrap();
        // The postmaster first, so that it does not notice what happens to its children.
        postmaster.signal(signal);
        for child in children(postmaster.pid()) {
            if let Some(pid) = rustix::process::Pid::from_raw(child) {
                let _ = rustix::process::kill_process(pid, signal);
            }
        }
    }

    /// Makes all further clients use another port, such as that of a relay.
    pub fn reach_at(&mut self, port: u16) {
        self.own_port.get_or_insert(self.port);
        self.port = port;
    }

    /// Kills every process, as if the machine had lost power.
    pub fn kill(&mut self) {
        let Some(mut program) = self.program.take() else {
            return;
        };

        // A child that started after this list would survive, and its shared memory would prevent
        // the next start.
        if !program.has_ended() {
            program.signal(Signal::STOP);
        }

        let children = children(program.pid());
        program.kill();
        for child in children {
            if let Some(pid) = rustix::process::Pid::from_raw(child) {
                let _ = rustix::process::kill_process(pid, Signal::KILL);
            }
        }

        remove_shared_memory(&self.data);
        let _ = std::fs::remove_file(self.data.join("postmaster.pid"));

        // The port is free only once the child processes have ended too.
        let port = self.own_port.unwrap_or(self.port);
        until(
            "the server's processes to go",
            Duration::from_secs(20),
            || {
                self.host
                    .run(|| std::net::TcpListener::bind((self.host.address.as_str(), port)))
                    .is_ok()
            },
        );
    }

    /// A fast shutdown, as for maintenance.
    pub fn shut_down(&mut self) {
        if let Some(mut program) = self.program.take() {
            program.signal(Signal::INT);
            program.wait();
        }
    }

    /// A smart shutdown: accepts no new sessions, and waits for the existing ones to end.
    pub fn smart_shut_down(&self) {
        self.program.as_ref().unwrap().signal(Signal::TERM);
    }

    /// Adds lines to postgresql.conf, which take effect at the next start.
    pub fn add_settings(&self, settings: &[&str]) {
        let path = self.data.join("postgresql.conf");
        let text = std::fs::read_to_string(&path).unwrap();
        std::fs::write(&path, format!("{text}{}\n", settings.join("\n"))).unwrap();
    }

    /// Restarts the server with TLS on every loopback address; it no longer accepts clear text.
    pub fn use_certificate(&mut self, (certificate, key): &(PathBuf, PathBuf)) {
        self.shut_down();
        for (from, name) in [(certificate, "server.crt"), (key, "server.key")] {
            let to = self.data.join(name);
            std::fs::copy(from, &to).unwrap();
            std::fs::set_permissions(&to, std::os::unix::fs::PermissionsExt::from_mode(0o600))
                .unwrap();
            give_away(&to);
        }

        std::fs::write(
            self.data.join("pg_hba.conf"),
            "host all postgres 127.0.0.0/8 trust\nhostssl all all 127.0.0.0/8 scram-sha-256\n",
        )
        .unwrap();
        self.add_settings(&["ssl = on", "listen_addresses = '127.0.0.1,127.0.0.2'"]);
        self.start();
    }

    /// Blocks promotion, or allows it again: the server cannot create the file that asks for it
    /// while its data directory is read-only.
    pub fn block_promotion(&self, block: bool) {
        let mode = if block { 0o500 } else { 0o700 };
        std::fs::set_permissions(
            &self.data,
            std::os::unix::fs::PermissionsExt::from_mode(mode),
        )
        .unwrap();
    }

    /// Address and login of this server for the role `pointsman`.
    pub fn target(&self) -> DatabaseTarget {
        self.target_as("pointsman")
    }

    pub fn target_as(&self, user: &str) -> DatabaseTarget {
        DatabaseTarget {
            address: HostPort {
                host: self.host.address.clone(),
                port: self.port,
            },
            user: user.to_owned(),
            database: "postgres".to_owned(),
            tls: PostgresTls::Disable,
        }
    }

    /// Writes a password file.
    pub fn password(&self, name: &str, value: &str) -> SecretRef {
        let path = self.scratch.path().join(format!("password-{name}"));
        std::fs::write(&path, Secret::new(value).reveal()).unwrap();
        SecretRef::File(path)
    }

    pub fn directory(&self) -> &Path {
        self.scratch.path()
    }

    /// The directory with the programs of its version.
    pub fn binaries(&self) -> &Path {
        &self.binaries
    }

    pub fn data(&self) -> &Path {
        &self.data
    }

    /// How often the server was asked to promote itself, according to its log.
    pub fn times_promoted(&self) -> usize {
        let log = self.scratch.path().join(format!("{}.log", self.name));
        std::fs::read_to_string(log)
            .unwrap()
            .matches("received promote request")
            .count()
    }

    /// History files of the timelines that the server has begun or followed; the first timeline has
    /// none.
    pub fn histories(&self) -> Vec<String> {
        let files = std::fs::read_dir(self.data.join("pg_wal")).unwrap();
        let names = files.map(|file| file.unwrap().file_name().into_string().unwrap());
        let mut names: Vec<_> = names.filter(|name| name.ends_with(".history")).collect();
        names.sort();
        names
    }

    /// Waits until a standby has replayed what this server has written so far.
    pub fn wait_for(&self, standby: &Self) {
        let end = self.sql("SELECT pg_current_wal_lsn()");
        until("the standby to catch up", Duration::from_secs(30), || {
            standby.sql(&format!(
                "SELECT pg_last_wal_replay_lsn() >= '{end}'::pg_lsn"
            )) == "t"
        });
    }

    /// Starts an application that writes in a loop, 20 rows per connection, until it is stopped.
    pub fn writer(&self, user: &'static str) -> Writer {
        Writer::start(self.port, user, 20)
    }

    /// The same, but the application keeps its connection for as long as it can.
    pub fn writer_that_stays(&self, user: &'static str) -> Writer {
        Writer::start(self.port, user, usize::MAX)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.block_promotion(false);
        self.program = None;

        // An agent may have started the server again. All of a server's processes work in its data
        // directory.
        kill_all_in(&self.data);
        remove_shared_memory(&self.data);
    }
}

/// The ID of the System V shared memory segment that the server of a data directory has created, if
/// it still exists.
pub fn shared_memory(data: &Path) -> Option<String> {
    let file = std::fs::read_to_string(data.join("postmaster.pid")).ok()?;
    let pid = file.lines().next()?;
    let id = file.lines().nth(6)?.split_whitespace().nth(1)?;
    // IDs are reused, so the creator must match too.
    (segment_creator(id)? == pid).then(|| id.to_owned())
}

/// The process that has created a shared memory segment; `None` if there is no such segment.
pub fn segment_creator(id: &str) -> Option<String> {
    let segments = std::fs::read_to_string("/proc/sysvipc/shm").ok()?;
    let segment = segments
        .lines()
        .find(|line| line.split_whitespace().nth(1) == Some(id))?;
    segment.split_whitespace().nth(4).map(str::to_owned)
}

/// A killed server leaves its segment behind, and no server starts once the machine has 4,096 of
/// them.
fn remove_shared_memory(data: &Path) {
    if let Some(id) = shared_memory(data) {
        let _ = Command::new("ipcrm").args(["-m", &id]).output();
    }
}

/// An application that connects and writes in a loop, and records when each write was sent and
/// acknowledged.
pub struct Writer {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<Vec<Write>>,
}

/// One acknowledged write.
#[derive(Clone, Debug)]
pub struct Write {
    pub sent: Instant,
    pub acknowledged: Instant,
    pub note: String,
}

impl Writer {
    fn start(port: u16, user: &'static str, per_connection: usize) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let stopped = Arc::clone(&stop);
        let count = Arc::clone(&acknowledged);
        let task = tokio::spawn(async move {
            let mut writes = Vec::new();
            let mut n = 0;
            while !stopped.load(Ordering::Relaxed) {
                let session = async {
                    let string = format!(
                        "host=127.0.0.1 port={port} user={user} password=apples dbname=postgres \
                         connect_timeout=2"
                    );
                    let (client, connection) = tokio_postgres::connect(&string, NoTls).await?;
                    tokio::spawn(connection);
                    for _ in 0..per_connection {
                        n += 1;
                        let note = format!("{port}-{n}");
                        let sent = now();
                        client
                            .execute("INSERT INTO orders (note) VALUES ($1)", &[&note])
                            .await?;
                        writes.push(Write {
                            sent,
                            acknowledged: now(),
                            note,
                        });
                        count.store(writes.len(), Ordering::Relaxed);
                        if stopped.load(Ordering::Relaxed) {
                            break;
                        }

                        tokio::time::sleep(Duration::from_millis(2)).await;
                    }

                    Ok::<(), tokio_postgres::Error>(())
                };
                if session.await.is_err() {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
            }

            writes
        });
        Self {
            stop,
            acknowledged,
            task,
        }
    }

    /// Waits until this number of writes was acknowledged.
    pub async fn until_acknowledged(&self, writes: usize) {
        let so = async || self.acknowledged() >= writes;
        until_async("an application's writes", Duration::from_secs(30), so).await;
    }

    /// Number of writes acknowledged so far.
    pub fn acknowledged(&self) -> usize {
        self.acknowledged.load(Ordering::Relaxed)
    }

    /// Stops the application and returns every acknowledged write.
    pub async fn stop(self) -> Vec<Write> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}

/// PgBouncer in front of a server, in transaction mode: a client may get another server session for
/// each transaction.
pub struct Pooler {
    pub port: u16,
    _program: Program,
}

impl Pooler {
    /// Starts PgBouncer.
    pub fn before(server: &Postgres) -> Self {
        let program = find("pgbouncer", "pgbouncer", &["/usr/sbin"]);
        let port = ports::free();
        let directory = server.scratch.path();
        std::fs::write(
            directory.join("pgbouncer.users"),
            "\"pointsman\" \"points\"\n\"app\" \"apples\"\n\"web\" \"\"\n",
        )
        .unwrap();
        let configuration = format!(
            "[databases]\n* = host=127.0.0.1 port={}\n[pgbouncer]\nlisten_addr = 127.0.0.1\n\
             listen_port = {port}\n\
             auth_type = plain\nauth_file = {}\npool_mode = transaction\nunix_socket_dir =\n",
            server.port,
            directory.join("pgbouncer.users").display(),
        );
        std::fs::write(directory.join("pgbouncer.ini"), configuration).unwrap();
        let mut pooler = command(&program);
        pooler.arg(directory.join("pgbouncer.ini"));
        let program = Program::start(&mut pooler, "pgbouncer", &directory.join("pgbouncer.log"));
        until("PgBouncer to listen", Duration::from_secs(20), || {
            std::net::TcpStream::connect(("127.0.0.1", port)).is_ok()
        });
        Self {
            port,
            _program: program,
        }
    }
}

/// Runs SQL in a session of its own; returns the lines of all results, with columns separated by
/// `|`. Starting `psql` would cost several times as much as the session.
pub fn query(login: &str, sql: &str) -> Result<String, String> {
    let description = |error: tokio_postgres::Error| {
        error
            .as_db_error()
            .map_or_else(|| error.to_string(), ToString::to_string)
    };
    let session = async {
        let opened = tokio::time::timeout(
            Duration::from_secs(5),
            tokio_postgres::connect(login, NoTls),
        );
        let (client, connection) = opened
            .await
            .map_err(|late| late.to_string())?
            .map_err(description)?;
        let connection = tokio::spawn(connection);
        let messages = client.simple_query(sql).await.map_err(description);
        drop(client);
        let _ = connection.await;
        messages
    };

    // The caller's thread may belong to another runtime.
    let run = || {
        tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .unwrap()
            .block_on(session)
    };

    let messages = std::thread::scope(|scope| scope.spawn(run).join().unwrap())?;
    let lines = messages.iter().filter_map(|message| {
        let SimpleQueryMessage::Row(row) = message else {
            return None;
        };
        Some(
            (0..row.len())
                .map(|n| row.get(n).unwrap_or_default())
                .collect::<Vec<_>>()
                .join("|"),
        )
    });
    Ok(lines.collect::<Vec<_>>().join("\n").trim().to_owned())
}

pub fn command(program: &Path) -> Command {
    let mut command = Command::new(program);
    command.env("LC_ALL", "C").current_dir("/");
    if let Some((user, group)) = servant() {
        command.uid(user).gid(group);
    }
    command
}

fn run(command: &mut Command, log: &Path) {
    let program = Program::start(command, "a tool of PostgreSQL", log);
    program.expect_exit();

    // A base backup of several gigabytes takes minutes on a slow disk.
    until(
        "a tool of PostgreSQL to exit",
        Duration::from_secs(300),
        || program.has_ended(),
    );
    let output = std::fs::read_to_string(log).unwrap_or_default();
    assert!(program.succeeded(), "{command:?}: {output}");
}

/// The user and group to run PostgreSQL as, since it refuses to run as root: `postgres`, or else
/// `nobody`. `None` if the test does not run as root.
fn servant() -> Option<(u32, u32)> {
    if !rustix::process::geteuid().is_root() {
        return None;
    }

    let passwd = std::fs::read_to_string("/etc/passwd").unwrap();
    let entry = |name: &str| {
        let line = passwd
            .lines()
            .find(|line| line.split(':').next() == Some(name))?;
        let mut fields = line.split(':').skip(2);
        Some((fields.next()?.parse().ok()?, fields.next()?.parse().ok()?))
    };

    Some(
        entry("postgres")
            .or_else(|| entry("nobody"))
            .expect("a user that is not root"),
    )
}

pub fn give_away(path: &Path) {
    if let Some((user, group)) = servant() {
        chown(path, Some(user), Some(group)).unwrap();
    }
}

pub fn children(parent: u32) -> Vec<i32> {
    let listed = std::fs::read_to_string(format!("/proc/{parent}/task/{parent}/children"));
    listed
        .unwrap_or_default()
        .split_whitespace()
        .map(|pid| pid.parse().unwrap())
        .collect()
}
