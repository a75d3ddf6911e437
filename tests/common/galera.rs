//! Members of a real Galera cluster: MariaDB with Galera 4, from Debian's packages.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::net::Net;
use super::scene::System;
use super::{Program, find, until};

/// The user that the server runs as; its package creates it.
const USER: &str = "mysql";
/// SQL for the first start, one statement per line as the server's bootstrap mode reads it. The
/// monitoring role has no special privileges; bootstrapping the cluster again requires one.
const USERS: &str = "FLUSH PRIVILEGES;\nCREATE USER watch@'%' IDENTIFIED BY 'w4tch';\n\
     CREATE USER founder@'%' IDENTIFIED BY 'w4tch';\nGRANT SUPER ON *.* TO founder@'%';\n\
     CREATE DATABASE shop;\n\
     CREATE TABLE shop.stock (id INT PRIMARY KEY, n BIGINT);\n\
     INSERT INTO shop.stock VALUES (1, 0);\n";

pub struct Galera {
    server: PathBuf,
    provider: PathBuf,
    client: PathBuf,
    arbitrator: Option<PathBuf>,
    /// Number of hosts with data. If the scene has one more host, an arbitrator runs on it.
    members: usize,
    /// Whether no member has been started yet, so that the next one must bootstrap the cluster.
    first: bool,
}

impl Galera {
    /// Finds the programs.
    pub fn find(members: usize, arbitrator: bool) -> Self {
        find("rsync", "rsync", &[]);
        let arbitrator = if arbitrator {
            Some(find("garbd", "galera-arbitrator-4", &["/usr/bin"]))
        } else {
            None
        };
        Self {
            server: find("mariadbd", "mariadb-server", &["/usr/sbin"]),
            provider: find("libgalera_smm.so", "galera-4", &["/usr/lib/galera"]),
            client: find("mariadb", "mariadb-client", &[]),
            arbitrator,
            members,
            first: true,
        }
    }

    /// Creates the data directory for the first server, with the tests' users and tables.
    pub fn seed(directory: &Path) {
        let seed = directory.join("seed");
        std::fs::write(directory.join("users.sql"), USERS).unwrap();
        let install = find("mariadb-install-db", "mariadb-server", &[]);
        let output = Command::new(install)
            .args([
                "--no-defaults",
                "--auth-root-authentication-method=normal",
                "--skip-test-db",
            ])
            .arg(format!("--datadir={}", seed.display()))
            .arg(format!(
                "--extra-file={}",
                directory.join("users.sql").display()
            ))
            .args([
                "--user=root",
                "--innodb-flush-log-at-trx-commit=0",
                "--innodb-log-file-size=8M",
            ])
            // Two servers that share a directory for temporary files delete each other's tables
            // there.
            .env("TMPDIR", directory)
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
    }

    fn peers(&self, net: &Net) -> String {
        (0..self.members)
            .map(|host| net.address(host))
            .collect::<Vec<_>>()
            .join(",")
    }

    /// Runs SQL on a member as root, over its socket.
    pub fn sql(&self, directory: &Path, host: usize, sql: &str) -> Option<String> {
        let output = Command::new(&self.client)
            .args([
                "--no-defaults",
                "-uroot",
                "-Nse",
                sql,
                "--connect-timeout=2",
                "-S",
            ])
            .arg(directory.join(format!("n{host}/s")))
            .output()
            .unwrap();
        output
            .status
            .success()
            .then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
    }

    pub fn until_synced(&self, directory: &Path, host: usize) {
        until("a member to be synced", Duration::from_secs(120), || {
            let state = self.sql(
                directory,
                host,
                "SHOW STATUS LIKE 'wsrep_local_state_comment'",
            );
            state.is_some_and(|state| state.ends_with("Synced"))
        });
    }
}

impl System for Galera {
    fn start(&mut self, net: &Net, host: usize, directory: &Path) -> Vec<Program> {
        let own = directory.join(format!("n{host}"));
        let log = directory.join(format!("n{host}.log"));
        let address = net.address(host);
        if host == self.members {
            let mut garbd = net.on(host, self.arbitrator.as_ref().unwrap().to_str().unwrap());
            garbd.args([
                "--group",
                "shop",
                "--address",
                &format!("gcomm://{}", self.peers(net)),
            ]);
            garbd.args([
                "--options",
                &format!("gmcast.listen_addr=tcp://{address}:4567"),
            ]);

            // The arbitrator writes its view of the group into its working directory.
            garbd.current_dir(directory);
            return vec![Program::start(&mut garbd, "garbd", &log)];
        }

        if !own.exists() {
            if self.first {
                std::fs::rename(directory.join("seed"), &own).unwrap();
            } else {
                // The other members start empty and get all data from the first.
                std::fs::create_dir(&own).unwrap();
            }

            let given = Command::new("chown")
                .args(["-R", USER])
                .arg(&own)
                .status()
                .unwrap();
            assert!(given.success());
        }

        let provider = format!(
            "gmcast.listen_addr=tcp://{address}:4567;ist.recv_addr={address}:4568;gcache.size=16M;base_dir={}",
            own.display()
        );

        // Not as root: rsync would send files that the other members could not write.
        let mut server = net.on(host, "setpriv");
        server
            .args([&format!("--reuid={USER}"), "--clear-groups"])
            .arg(&self.server);
        server.args(["--no-defaults", "--port=3306", "--skip-name-resolve"]);
        server.args([
            "--binlog-format=ROW",
            "--innodb-autoinc-lock-mode=2",
            "--innodb-flush-log-at-trx-commit=0",
        ]);
        server.args([
            "--innodb-buffer-pool-size=16M",
            "--innodb-log-file-size=8M",
            "--wsrep-on=ON",
        ]);
        server.args(["--wsrep-cluster-name=shop", "--wsrep-sst-method=rsync"]);
        server.arg(format!("--datadir={}", own.display()));
        server.arg(format!("--socket={}", own.join("s").display()));
        server.arg(format!("--pid-file={}", own.join("pid").display()));
        server.arg(format!("--bind-address={address}"));
        server.arg(format!("--wsrep-provider={}", self.provider.display()));
        server.arg(format!("--wsrep-provider-options={provider}"));
        server.arg(format!(
            "--wsrep-cluster-address=gcomm://{}",
            self.peers(net)
        ));
        server.arg(format!("--wsrep-node-address={address}"));
        server.arg(format!("--wsrep-node-name=n{host}"));
        server.arg(format!("--wsrep-sst-receive-address={address}:4444"));
        if std::mem::take(&mut self.first) {
            server.arg("--wsrep-new-cluster");
        }

        vec![Program::start(&mut server, "mariadbd", &log).may_stop()]
    }

    fn options(&self, directory: &Path) -> String {
        let password = directory.join("password");
        std::fs::write(&password, "w4tch\n").unwrap();
        let arbitrators = usize::from(self.arbitrator.is_some());
        format!(
            "  store:
    galera:
      user: watch
      password: {{file: \"{}\"}}
      arbitrators: {arbitrators}
      time_to_truth: 3s
      across:
MEMBERS
",
            password.display()
        )
    }

    fn members(&self, net: &Net, host: usize) -> Vec<String> {
        if host < self.members {
            vec![format!("{}:3306", net.address(host))]
        } else {
            Vec::new()
        }
    }
}
