//! An agent on the host of a MariaDB or MySQL server, which stops and starts the server with a
//! script.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::daemon::tested;
use super::database_host::start_agent;
use super::mysql_pair::{Kind, Server};
use super::program::print_log;
use super::{Program, find, ports, until};

/// The service manager, and the command that reaches the writer's host. If the first line of the
/// file `kills` is the script's argument, it removes that line and kills the agent. A backup pauses
/// halfway while the file `hold` exists.
const SCRIPT: &str = r#"#!/bin/bash
set -o pipefail
cd "$(dirname "$0")" || exit
case $1 in
start) @SERVER@ </dev/null >>server.log 2>&1 & echo $! >pid ;;
stop | crash)
    pid=$(cat pid) && rm pid && kill -"$([ "$1" = stop ] && echo TERM || echo KILL)" "$pid"
    for _ in $(seq 600); do [ -e "/proc/$pid/cwd" ] && sleep 0.1 || break; done
    [ "$1" = crash ] || [ ! -x after-stop ] || ./after-stop ;;
backup)
    data=$(cat "source-$3")
    mariadb-backup --no-defaults --backup --stream=xbstream --user=root --socket="$data/s" --datadir="$data" | {
        dd bs=4096 count=100 status=none
        for _ in $(seq 600); do [ -e hold ] && sleep 0.1 || break; done
        cat
    } || exit ;;
esac
[ "$(head -n 1 kills)" != "$1" ] || { sed -i 1d kills; kill -9 "$PPID"; }
"#;

pub struct MysqlHost {
    directory: PathBuf,
    kind: Kind,
    port: u16,
    /// Whether the agent may ignore permissions, as root does.
    is_privileged: bool,
    agent: Option<Program>,
}

impl MysqlHost {
    /// Hands all servers over to the script, and starts their agents. The first server is the
    /// writer.
    pub fn start_all<const N: usize>(servers: &mut [Server; N]) -> [Self; N] {
        let tools = match servers[0].kind {
            Kind::Mariadb => find("mariadb-backup", "mariadb-backup", &[])
                .parent()
                .unwrap()
                .to_owned(),
            Kind::Mysql => {
                servers[0].sql(
                    "CREATE USER cloner IDENTIFIED BY 'clone'; GRANT BACKUP_ADMIN, CLONE_ADMIN ON \
                     *.* TO cloner",
                );
                PathBuf::new()
            }
        };

        servers[0].sql("INSERT INTO shop.orders (note) VALUES ('first')");
        servers[1..]
            .iter()
            .for_each(|replica| servers[0].wait_for(replica));
        servers.iter_mut().rev().for_each(Server::shut_down);
        let hosts = servers
            .each_ref()
            .map(|server| Self::new(server, servers, &tools));
        servers.iter().for_each(Server::until_up);
        servers[0].sql("SET GLOBAL read_only = OFF");
        for replica in &servers[1..] {
            replica.sql("STOP REPLICA; START REPLICA");
        }

        hosts
    }

    fn new(server: &Server, all: &[Server], tools: &Path) -> Self {
        let data = server.data();
        let command = server.command();
        let directory = data.with_extension("host");
        fs::create_dir_all(directory.join("work")).unwrap();
        let mut host = Self {
            directory,
            kind: server.kind.clone(),
            port: ports::free(),
            is_privileged: true,
            agent: None,
        };
        let program = command.get_program();
        let here = host.directory.display();
        let options = command
            .get_args()
            .skip(1)
            .map(|option| format!("{}\n", &option.to_str().unwrap()[2..]));
        let files = format!("data: {data:?}, program: {program:?}, options: my.cnf");
        let (more, product) = match server.kind {
            Kind::Mariadb => (
                "",
                format!(
                    "mariadb: {{{files}, tools: {tools:?}, backup: [{here}/run, backup, \
                     \"${{host}}\", \"${{port}}\"]}}"
                ),
            ),
            Kind::Mysql => (
                "plugin_load_add=mysql_clone.so\n",
                format!("mysql: {{{files}, clone: {{user: cloner, password: {{file: clone}}}}}}"),
            ),
        };

        host.write(
            "my.cnf",
            &format!("[mysqld]\n{}{more}", options.collect::<String>()),
        );
        host.write(
            "run",
            &SCRIPT.replace(
                "@SERVER@",
                &format!("{program:?} --defaults-file={here}/my.cnf"),
            ),
        );
        let service = format!("stop: [{here}/run, stop]\nstart: [{here}/run, start]");
        host.write(
            "database.yaml",
            &format!(
                "cluster: db\nserver: {}\nwork: work\n{service}\n{product}\n",
                server.address()
            ),
        );
        for (name, text) in [("token", "secret\n"), ("kills", ""), ("clone", "clone\n")] {
            host.write(name, text);
        }

        for source in all {
            host.write(
                &format!("source-{}", source.port),
                source.data().to_str().unwrap(),
            );
        }

        host.run("start");
        host.start_agent();
        host
    }

    /// A file next to the agent's own.
    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.join(name)
    }

    pub fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
        fs::set_permissions(self.path(name), fs::Permissions::from_mode(0o700)).unwrap();
    }

    /// Replaces a text in one of these files.
    pub fn edit(&self, name: &str, old: &str, new: &str) {
        let text = fs::read_to_string(self.path(name)).unwrap();
        assert!(text.contains(old), "{text}");
        self.write(name, &text.replace(old, new));
    }

    /// Does `start`, `stop` or `crash` to the server.
    pub fn run(&self, verb: &str) {
        let _ = Command::new("bash")
            .arg(self.path("run"))
            .arg(verb)
            .stderr(Stdio::null())
            .status();
    }

    pub fn is_stopped(&self) -> bool {
        !self.path("pid").exists()
    }

    pub fn start_agent(&mut self) {
        self.stop_agent();
        let mut agent = Command::new("setpriv");
        agent.args((!self.is_privileged).then_some("--bounding-set=-dac_override"));
        agent.arg(tested());
        agent
            .stdin(Stdio::null())
            .current_dir(&self.directory)
            .args([
                "agent",
                "run",
                "--listen",
                &format!("127.0.0.1:{}", self.port),
            ]);
        agent
            .args(["--token", "token", "--state", "state", "--database"])
            .arg(self.path("database.yaml"));
        self.agent = Some(start_agent(
            &mut agent,
            ([127, 0, 0, 1], self.port).into(),
            &self.path("agent.log"),
        ));
    }

    /// Restarts the agent without the permission to rename the data directory, as in /var/lib.
    pub fn forbid_renaming(&mut self, server: &Server) {
        let parent = server.data().parent().unwrap();
        fs::set_permissions(parent, fs::Permissions::from_mode(0o555)).unwrap();
        self.is_privileged = false;
        self.start_agent();
    }

    pub fn stop_agent(&mut self) {
        self.agent = None;
    }

    pub fn agent_has_ended(&self) -> bool {
        self.agent.as_ref().is_none_or(Program::has_ended)
    }

    /// Keeps the copies of this host's server from ending soon, or lets them end.
    pub fn hold_copies(&self, server: &Server, hold: bool) {
        match self.kind {
            Kind::Mariadb if hold => self.write("hold", ""),
            Kind::Mariadb => fs::remove_file(self.path("hold")).unwrap(),
            Kind::Mysql => {
                drop(server.sql(&format!(
                    "SET GLOBAL clone_max_data_bandwidth = {}",
                    u8::from(hold)
                )));
            }
        }
    }

    /// The agent's entry in the daemon's configuration.
    pub fn entry(&self) -> String {
        format!(
            "{{url: \"http://127.0.0.1:{}\", token: {{file: {:?}}}}}",
            self.port,
            self.path("token")
        )
    }

    /// The directories in the agent's work directory.
    pub fn kept(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.path("work"))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        entries.filter(|path| path.is_dir()).collect()
    }

    /// Queries a saved data directory, as the manual describes.
    pub fn read_saved(&self, saved: &Path, sql: &str) -> String {
        let socket = format!("--socket={}", self.path("saved.sock").display());
        let mut server = self.kind.program("mariadbd", "mysqld");
        server
            .args(["--no-defaults", "--user=root", &socket])
            .arg(format!("--datadir={}", saved.display()));
        server.args([
            "--read-only",
            "--skip-networking",
            "--skip-log-bin",
            "--skip-slave-start",
        ]);
        server
            .args(["--event-scheduler=OFF", "--loose-mysqlx=OFF"])
            .env("TMPDIR", saved);
        let _server = Program::start(
            &mut server,
            "a server on saved data",
            &self.path("saved.log"),
        );
        let mut client = self.kind.program("mariadb", "mysql");
        client.args(["--no-defaults", "-uroot", &socket, "-Nse", sql]);
        let mut rows = None;
        until(
            "the saved data to be readable",
            Duration::from_secs(60),
            || {
                rows = client
                    .output()
                    .ok()
                    .filter(|output| output.status.success());
                rows.is_some()
            },
        );
        String::from_utf8(rows.unwrap().stdout)
            .unwrap()
            .trim()
            .to_owned()
    }
}

impl Drop for MysqlHost {
    fn drop(&mut self) {
        self.stop_agent();
        let _ = fs::remove_file(self.path("hold"));
        self.run("crash");
        if std::thread::panicking() {
            print_log(&self.path("server.log"));
        }
    }
}
