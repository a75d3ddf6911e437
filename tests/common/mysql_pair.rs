//! Real MariaDB or MySQL servers with one writer, and replicas that follow it by GTID.
//!
//! Users on every server: `root` (over the socket, for the tests themselves), `replica` (password
//! `copy`), `pointsman` (password `points`, exactly the privileges that the manual asks for),
//! `shop` (password `apples`, writes to `shop.orders`).

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use pointsman_base::SecretRef;
use pointsman_config::{DatabaseTarget, HostPort, PostgresTls};
use pointsman_io::mysql::{Login, Session};
use pointsman_io::{Contact, Net, TrustFiles};
use rustix::process::Signal;

use super::net::Host;
use super::postgres::Write;
use super::{
    Program, Scratch, copy_directory, find, now, ports, servers, shared, until, until_async,
};

/// Statements for the first start, one on each line.
const USERS: &str = "CREATE USER replica@'%' IDENTIFIED BY 'copy';
GRANT REPLICATION SLAVE ON *.* TO replica@'%';
CREATE USER pointsman@'%' IDENTIFIED BY 'points';
GRANT CREATE, SELECT, INSERT, UPDATE ON pointsman.* TO pointsman@'%';
CREATE USER shop@'%' IDENTIFIED BY 'apples';
CREATE DATABASE shop;
CREATE TABLE shop.orders (id BIGINT AUTO_INCREMENT PRIMARY KEY, note VARCHAR(64) NOT NULL);
GRANT ALL ON shop.* TO shop@'%';
";
const OF_MARIADB: &str = "GRANT READ_ONLY ADMIN, CONNECTION ADMIN, REPLICATION SLAVE ADMIN, \
                          REPLICA MONITOR, RELOAD, PROCESS ON *.* TO pointsman@'%';\n";
const OF_MYSQL: &str = "GRANT SYSTEM_VARIABLES_ADMIN, CONNECTION_ADMIN, REPLICATION_SLAVE_ADMIN, REPLICATION CLIENT, RELOAD, PROCESS ON *.* TO pointsman@'%';
GRANT SELECT ON performance_schema.* TO pointsman@'%';\n";

/// The product under test.
#[derive(Clone, Debug)]
pub enum Kind {
    /// From Debian's packages.
    Mariadb,
    /// From conda-forge.
    Mysql,
}

impl Kind {
    /// MariaDB.
    pub fn mariadb() -> Self {
        find("mariadb-install-db", "mariadb-server", &[]);
        find("mariadbd", "mariadb-server", &["/usr/sbin"]);
        Self::Mariadb
    }

    /// MySQL.
    pub fn mysql() -> Self {
        super::find_conda("mysqld");
        Self::Mysql
    }

    /// A program of the product.
    pub fn program(&self, mariadb: &str, mysql: &str) -> Command {
        match self {
            Self::Mariadb => Command::new(find(mariadb, "mariadb-server", &["/usr/sbin"])),
            Self::Mysql => Command::new(super::find_conda(mysql)),
        }
    }

    /// A directory with certificates, and with a data directory that every server gets a copy of.
    fn model(&self) -> PathBuf {
        let server = self.program("mariadbd", "mysqld");
        let recipe = [include_str!("mysql_pair.rs"), include_str!("servers.rs")].concat();
        shared::directory("mysql", Path::new(server.get_program()), &recipe, |place| {
            self.make(place);
        })
    }

    fn make(&self, place: &Path) {
        servers::certificates(place);
        let users = if matches!(self, Self::Mariadb) {
            OF_MARIADB
        } else {
            OF_MYSQL
        };
        let first = if matches!(self, Self::Mariadb) {
            "FLUSH PRIVILEGES;\n"
        } else {
            ""
        };
        std::fs::write(place.join("users.sql"), format!("{first}{USERS}{users}")).unwrap();
        let mut install = self.program("mariadb-install-db", "mysqld");
        install
            .arg("--no-defaults")
            .arg(format!("--datadir={}", place.join("data").display()));
        install.arg("--user=root");
        match self {
            Self::Mariadb => {
                install.args(["--auth-root-authentication-method=normal", "--skip-test-db"]);
                install.arg(format!(
                    "--extra-file={}",
                    place.join("users.sql").display()
                ));

                // Another size than the servers', so that each starts a new log. The last block of
                // this one is padded with old records, which a server that maps its log in /dev/shm
                // can take for new ones after a restart.
                install.args([
                    "--innodb-flush-log-at-trx-commit=0",
                    "--innodb-log-file-size=4M",
                ]);

                // Two servers that share a directory for temporary files delete each other's tables
                // there.
                install.env("TMPDIR", place);
            }
            Self::Mysql => {
                install.arg("--initialize-insecure");
                install.arg(format!("--init-file={}", place.join("users.sql").display()));
            }
        }

        let output = install.stdin(Stdio::null()).output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );

        // Without this file every server generates a UUID of its own.
        let _ = std::fs::remove_file(place.join("data/auto.cnf"));
    }
}

/// One server.
pub struct Server {
    pub port: u16,
    pub kind: Kind,
    host: Host,
    number: u32,
    data: PathBuf,
    /// `read_only = ON` is in its configuration, as it should be.
    starts_read_only: bool,
    program: Option<Program>,
    scratch: Scratch,
    model: PathBuf,
}

impl Server {
    /// A server on a copy of the model, not started yet.
    fn new(kind: &Kind, number: u32, host: &Host) -> Self {
        let model = kind.model();
        let scratch = Scratch::new("mysql");
        let data = scratch.path().join("data");
        copy_directory(&model.join("data"), &data);
        Self {
            port: ports::free(),
            kind: kind.clone(),
            host: host.clone(),
            number,
            data,
            starts_read_only: true,
            program: None,
            scratch,
            model,
        }
    }

    /// Starts a writer, and as many replicas of it as there are further numbers.
    pub fn cluster(kind: &Kind, servers: u32) -> Vec<Self> {
        Self::cluster_on(kind, &vec![Host::here(); servers as usize])
    }

    /// The same with a server on each of these hosts.
    pub fn cluster_on(kind: &Kind, hosts: &[Host]) -> Vec<Self> {
        let mut all: Vec<Self> = (1..)
            .zip(hosts)
            .map(|(number, host)| Self::new(kind, number, host))
            .collect();
        all.iter_mut().for_each(Self::launch);
        all.iter().for_each(Self::until_up);
        all[0].sql("SET GLOBAL read_only = OFF");
        for replica in &all[1..] {
            replica.follow(&all[0]);
        }

        for replica in &all[1..] {
            all[0].wait_for(replica);
        }

        all
    }

    /// Two servers: the writer and its replica.
    pub fn pair(kind: &Kind) -> [Self; 2] {
        Self::cluster(kind, 2)
            .try_into()
            .unwrap_or_else(|_| panic!("two servers"))
    }

    /// Starts the server without waiting.
    pub fn launch(&mut self) {
        let mut server = self.command();
        let log = self.log();
        self.program = Some(
            self.host
                .run(|| Program::start(&mut server, "a database server", &log).may_stop()),
        );
    }

    /// The command that runs the server.
    pub fn command(&self) -> Command {
        let data = &self.data;
        let certificates = &self.model;
        let mut server = self.kind.program("mariadbd", "mysqld");
        server
            .args(["--no-defaults", "--user=root", "--skip-name-resolve"])
            .envs(super::faulty_disk::environment(data));
        server.arg(format!("--bind-address={}", self.host.address));
        server
            .arg(format!("--port={}", self.port))
            .arg(format!("--server-id={}", self.number));
        server.arg(format!("--datadir={}", data.display()));
        server.arg(format!("--socket={}", data.join("s").display()));
        server.arg(format!("--pid-file={}", data.join("pid").display()));
        server.arg(format!("--tmpdir={}", data.display()));
        server.args(["--log-bin=binlog", "--binlog-format=ROW", "--sync-binlog=0"]);
        server.args([
            "--innodb-flush-log-at-trx-commit=2",
            "--innodb-buffer-pool-size=16M",
        ]);
        server.arg(format!(
            "--ssl-ca={}",
            certificates.join("ca.pem").display()
        ));
        server.arg(format!(
            "--ssl-cert={}",
            certificates.join("server.pem").display()
        ));
        server.arg(format!(
            "--ssl-key={}",
            certificates.join("server.key").display()
        ));
        if self.starts_read_only {
            server.arg("--read-only=ON");
        }

        match self.kind {
            Kind::Mariadb => {
                server.args([
                    "--log-slave-updates=ON",
                    "--gtid-strict-mode=ON",
                    "--innodb-log-file-size=8M",
                ]);
            }
            Kind::Mysql => {
                server.args([
                    "--gtid-mode=ON",
                    "--enforce-gtid-consistency=ON",
                    "--mysqlx=OFF",
                ]);
                server.args(["--innodb-redo-log-capacity=16M", "--secure-file-priv=NULL"]);
            }
        }

        server
    }

    /// The data directory.
    pub fn data(&self) -> &Path {
        &self.data
    }

    fn log(&self) -> PathBuf {
        self.scratch.path().join("log")
    }

    pub fn until_up(&self) {
        until("the server to answer", Duration::from_secs(60), || {
            self.try_sql("SELECT 1").is_ok()
        });
    }

    /// Starts the server again.
    pub fn start(&mut self) {
        self.launch();
        self.until_up();
    }

    /// From the next start on the server accepts writes at once, as it does without any
    /// configuration.
    pub fn start_writable(&mut self) {
        self.starts_read_only = false;
    }

    /// Has this server replicate from another one.
    pub fn follow(&self, writer: &Self) {
        let HostPort { host, port } = writer.address();
        self.sql(&match self.kind {
            Kind::Mariadb => format!(
                "CHANGE MASTER TO MASTER_HOST='{host}', MASTER_PORT={port}, MASTER_USER='replica', \
                 MASTER_PASSWORD='copy', MASTER_CONNECT_RETRY=1, MASTER_USE_GTID=slave_pos; START \
                 SLAVE"
            ),
            Kind::Mysql => format!(
                "CHANGE REPLICATION SOURCE TO SOURCE_HOST='{host}', SOURCE_PORT={port}, \
                 SOURCE_USER='replica', SOURCE_PASSWORD='copy', SOURCE_CONNECT_RETRY=1, \
                 SOURCE_AUTO_POSITION=1, GET_SOURCE_PUBLIC_KEY=1; START REPLICA"
            ),
        });
    }

    /// Runs SQL as root; returns the lines of all results, with columns separated by `|`.
    #[track_caller]
    pub fn sql(&self, sql: &str) -> String {
        let mut result = self.try_sql(sql);

        // Pointsman ends the sessions at an old writer once more after the TTL.
        let is_ended = |why: &String| {
            ["ERROR 1927", "ERROR 2006", "ERROR 2013"]
                .iter()
                .any(|code| why.contains(code))
        };
        if sql.starts_with("SELECT") && result.as_ref().is_err_and(is_ended) {
            result = self.try_sql(sql);
        }

        result.unwrap_or_else(|why| panic!("server {}: {why}", self.number))
    }

    pub fn try_sql(&self, sql: &str) -> Result<String, String> {
        let output = self.client(sql).output().unwrap();
        if output.status.success() {
            Ok(String::from_utf8_lossy(&output.stdout)
                .trim()
                .replace('\t', "|"))
        } else {
            Err(String::from_utf8_lossy(&output.stderr).trim().to_owned())
        }
    }

    /// Runs SQL as root, without waiting for it to end.
    pub fn sql_aside(&self, sql: &str) -> Program {
        Program::start(
            &mut self.client(sql),
            "a client",
            &self.scratch.path().join("client.log"),
        )
        .may_exit()
    }

    fn client(&self, sql: &str) -> Command {
        let mut client = self.kind.program("mariadb", "mysql");
        client.args([
            "--no-defaults",
            "-uroot",
            "-Nse",
            sql,
            "--connect-timeout=5",
            "-S",
        ]);
        client.arg(self.data.join("s"));
        if matches!(self.kind, Kind::Mariadb) {
            // Reading the system's certificates would take most of the client's run time.
            client.arg("--skip-ssl");
        }

        client
    }

    /// Kills the server, as if the machine had lost power.
    pub fn kill(&mut self) {
        if let Some(mut program) = self.program.take() {
            program.kill();
        }
    }

    /// A shutdown as for maintenance.
    pub fn shut_down(&mut self) {
        if let Some(mut program) = self.program.take() {
            program.signal(Signal::TERM);
            program.wait();
        }
    }

    /// Freezes the server; the kernel still accepts connections for it.
    pub fn pause(&self) {
        self.program.as_ref().unwrap().signal(Signal::STOP);
    }

    pub fn resume(&self) {
        self.program.as_ref().unwrap().signal(Signal::CONT);
    }

    pub fn accepts_writes(&self) -> bool {
        self.sql("SELECT @@global.read_only") == "0"
    }

    /// The column `note` of all rows in `shop.orders`.
    pub fn notes(&self) -> std::collections::BTreeSet<String> {
        self.sql("SELECT note FROM shop.orders")
            .lines()
            .map(str::to_owned)
            .collect()
    }

    /// Waits until a replica has applied what this server has.
    pub fn wait_for(&self, replica: &Self) {
        let position = match self.kind {
            Kind::Mariadb => "SELECT @@global.gtid_binlog_pos",
            Kind::Mysql => "SELECT REPLACE(@@global.gtid_executed, '\\n', '')",
        };
        let position = self.sql(position);
        let applied = match self.kind {
            Kind::Mariadb => format!("SELECT MASTER_GTID_WAIT('{position}', 1)"),
            Kind::Mysql => format!("SELECT WAIT_FOR_EXECUTED_GTID_SET('{position}', 1)"),
        };
        until("the replica to catch up", Duration::from_secs(30), || {
            replica.sql(&applied) == "0"
        });
    }

    /// Address and login of this server for the user `pointsman`.
    pub fn target(&self) -> DatabaseTarget {
        DatabaseTarget {
            address: self.address(),
            user: "pointsman".to_owned(),
            database: String::new(),
            tls: PostgresTls::VerifyFull,
        }
    }

    pub fn address(&self) -> HostPort {
        HostPort {
            host: self.host.address.clone(),
            port: self.port,
        }
    }

    /// The CA that has signed the certificates of all servers.
    pub fn ca(&self) -> PathBuf {
        self.model.join("ca.pem")
    }

    /// Writes a password file.
    pub fn password_file(&self, value: &str) -> PathBuf {
        let path = self.scratch.path().join(format!("password-{value}"));
        std::fs::write(&path, format!("{value}\n")).unwrap();
        path
    }

    pub fn password(&self, value: &str) -> SecretRef {
        SecretRef::File(self.password_file(value))
    }

    /// Starts an application that writes in a loop, 20 rows per connection, until it is stopped.
    pub fn writer(&self) -> Writer {
        Writer::start(self)
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.kill();
        if let Kind::Mysql = self.kind {
            let _ = std::fs::remove_dir_all(self.data.parent().unwrap());
        }
    }
}

/// An application that connects and writes in a loop, and records when each write was sent and
/// acknowledged.
pub struct Writer {
    stop: Arc<AtomicBool>,
    acknowledged: Arc<AtomicUsize>,
    task: tokio::task::JoinHandle<Vec<Write>>,
}

impl Writer {
    fn start(server: &Server) -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let acknowledged = Arc::new(AtomicUsize::new(0));
        let stopped = Arc::clone(&stop);
        let count = Arc::clone(&acknowledged);
        let address = server.address();
        let password = server.password("apples");
        let trust = TrustFiles::ca(Some(&server.ca()));
        let task = tokio::spawn(async move {
            let net = Net::new();
            let mut writes = Vec::new();
            let mut n = 0;
            while !stopped.load(Ordering::Relaxed) {
                let mut contact = Contact::new(Duration::from_secs(20));
                let login = Login {
                    address: &address,
                    user: "shop",
                    password: Some(&password),
                    tls: Some(&trust),
                };
                let session = async {
                    let mut session = Session::open(&mut contact, &net, &login).await?;
                    for _ in 0..20 {
                        n += 1;
                        let note = format!("{}-{n}", address.port);
                        let sent = now();
                        let insert = format!("INSERT INTO shop.orders (note) VALUES ('{note}')");
                        session.query(&contact, &insert).await?;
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

                    Ok::<(), pointsman_io::mysql::MysqlFailure>(())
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
        let so = async || self.acknowledged.load(Ordering::Relaxed) >= writes;
        until_async("an application's writes", Duration::from_secs(30), so).await;
    }

    /// Stops the application and returns every acknowledged write.
    pub async fn stop(self) -> Vec<Write> {
        self.stop.store(true, Ordering::Relaxed);
        self.task.await.unwrap()
    }
}
