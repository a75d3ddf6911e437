//! Members of a real MySQL group. The programs are from conda-forge, because Debian 12 has no
//! MySQL.

use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::time::Duration;

use super::net::Net;
use super::scene::System;
use super::{Program, Scratch, find_conda, until};

const GROUP: &str = "f3c1a5d2-0000-11f1-9aaa-0242ac110002";
const USERS: &str = "CREATE USER watch@'%' IDENTIFIED WITH caching_sha2_password BY 'w4tch';
GRANT SELECT ON performance_schema.replication_group_members TO watch@'%';
GRANT SELECT ON performance_schema.replication_group_member_stats TO watch@'%';
GRANT SELECT ON performance_schema.global_variables TO watch@'%';
CREATE USER repl@'%' IDENTIFIED BY 'repl';
GRANT REPLICATION SLAVE, CONNECTION_ADMIN, BACKUP_ADMIN, GROUP_REPLICATION_STREAM ON *.* TO repl@'%';
";

pub struct Mysql {
    server: PathBuf,
    files: Scratch,
    hosts: usize,
}

impl Mysql {
    pub fn find(hosts: usize) -> Self {
        Self {
            server: find_conda("mysqld"),
            files: Scratch::new("mysql-group"),
            hosts,
        }
    }

    /// Creates a data directory with the tests' users, and a certificate that names every host.
    pub fn seed(&self) {
        let place = self.files.path();
        std::fs::write(place.join("users.sql"), USERS).unwrap();
        super::servers::certificates(place);
        let mut init = Command::new(&self.server);
        init.args(["--no-defaults", "--initialize-insecure", "--user=root"]);
        init.arg(format!("--datadir={}/seed", self.files.path().display()));
        init.arg(format!(
            "--init-file={}/users.sql",
            self.files.path().display()
        ));
        let output = init.stdin(Stdio::null()).output().unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );

        // Without this file every server generates a UUID of its own.
        let _ = std::fs::remove_file(place.join("seed/auto.cnf"));
    }

    fn sql(&self, host: usize, sql: &str) -> Output {
        let mut client = Command::new("timeout");

        // A statement hangs at a member that is frozen or has no quorum.
        client
            .arg(if sql.contains("GROUP_REPLICATION") {
                "90"
            } else {
                "6"
            })
            .arg(self.server.with_file_name("mysql"))
            .args(["--no-defaults", "-uroot", "-Nse", sql, "-S"]);
        client.arg(format!("{}/n{host}/s", self.files.path().display()));
        client.output().unwrap()
    }

    /// Bootstraps the group or joins it, with as many attempts as it takes: the group must expel a
    /// member that died before it can rejoin.
    pub fn join(&self, host: usize, found: bool) {
        until("the server to answer", Duration::from_secs(60), || {
            self.sql(host, "SELECT 1").status.success()
        });
        let start = "START GROUP_REPLICATION USER='repl', PASSWORD='repl'";
        let founding = format!(
            "SET GLOBAL group_replication_bootstrap_group=ON; {start}; \
             SET GLOBAL group_replication_bootstrap_group=OFF"
        );
        until("a member to be online", Duration::from_secs(90), || {
            self.sql(host, if found { &founding } else { start });
            std::thread::sleep(Duration::from_secs(1));
            let state = "SELECT member_state FROM performance_schema.replication_group_members \
                         WHERE member_id = @@server_uuid";
            String::from_utf8_lossy(&self.sql(host, state).stdout).trim() == "ONLINE"
        });
    }

    /// Waits until a member counts this many members in the group, because those that died have
    /// been expelled.
    pub fn until_members(&self, host: usize, members: usize) {
        until(
            &format!("a group of {members}"),
            Duration::from_secs(60),
            || {
                let count = "SELECT COUNT(*), SUM(member_state = 'ONLINE') \
                             FROM performance_schema.replication_group_members";
                let output = self.sql(host, count);
                String::from_utf8_lossy(&output.stdout).trim() == format!("{members}\t{members}")
            },
        );
    }

    /// Whether a write through this member commits.
    pub fn commits(&self, host: usize) -> bool {
        let write = "CREATE DATABASE IF NOT EXISTS t; \
                     CREATE TABLE IF NOT EXISTS t.t (n INT PRIMARY KEY); REPLACE t.t VALUES (1)";
        self.sql(host, write).status.success()
    }
}

impl System for Mysql {
    fn start(&mut self, net: &Net, host: usize, directory: &Path) -> Vec<Program> {
        let place = self.files.path();
        let own = place.join(format!("n{host}"));
        if !own.exists() {
            let copied = Command::new("cp")
                .arg("-r")
                .arg(place.join("seed"))
                .arg(&own)
                .status()
                .unwrap();
            assert!(copied.success());
        }

        let address = net.address(host);
        let inside = format!("{}/n{host}", self.files.path().display());
        let seeds: Vec<_> = (0..self.hosts)
            .map(|host| format!("{}:33061", net.address(host)))
            .collect();
        let mut server = net.on(host, self.server.to_str().unwrap());
        server.args([
            "--no-defaults",
            "--user=root",
            "--mysqlx=OFF",
            "--secure-file-priv=NULL",
            "--port=3306",
        ]);
        server.args([
            "--gtid-mode=ON",
            "--enforce-gtid-consistency=ON",
            "--skip-name-resolve",
        ]);
        server.args([
            "--innodb-buffer-pool-size=32M",
            "--innodb-redo-log-capacity=16M",
        ]);
        server.args([
            "--plugin-load-add=group_replication.so",
            "--loose-group_replication_start_on_boot=OFF",
        ]);
        server.args(["--loose-group_replication_recovery_get_public_key=ON"]);
        server.args(["--loose-group_replication_ip_allowlist=10.0.0.0/8"]);
        server.arg(format!("--server-id={}", host + 1));
        server
            .arg(format!("--datadir={inside}"))
            .arg(format!("--socket={inside}/s"));
        server
            .arg(format!("--pid-file={inside}/pid"))
            .arg(format!("--bind-address={address}"));
        server.arg(format!("--report-host={address}"));
        server.arg(format!("--ssl-ca={}/ca.pem", self.files.path().display()));
        server.arg(format!(
            "--ssl-cert={}/server.pem",
            self.files.path().display()
        ));
        server.arg(format!(
            "--ssl-key={}/server.key",
            self.files.path().display()
        ));
        server.arg(format!("--loose-group_replication_group_name={GROUP}"));
        server.arg(format!(
            "--loose-group_replication_local_address={address}:33061"
        ));
        server.arg(format!(
            "--loose-group_replication_group_seeds={}",
            seeds.join(",")
        ));
        vec![
            Program::start(
                &mut server,
                "mysqld",
                &directory.join(format!("n{host}.log")),
            )
            .may_stop(),
        ]
    }

    fn options(&self, directory: &Path) -> String {
        let password = directory.join("password");
        std::fs::write(&password, "w4tch\n").unwrap();
        format!(
            "  store:
    mysql_gr:
      user: watch
      password: {{file: \"{}\"}}
      tls: {{ca: \"{}\"}}
      time_to_truth: 4s
      across:
MEMBERS
",
            password.display(),
            self.files.path().join("ca.pem").display(),
        )
    }

    fn members(&self, net: &Net, host: usize) -> Vec<String> {
        vec![format!("{}:3306", net.address(host))]
    }
}
