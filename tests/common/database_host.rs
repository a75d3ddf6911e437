//! An agent on the host of a PostgreSQL server, which stops and starts the server with `pg_ctl`.

use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::daemon::tested;
use super::postgres::{Postgres, command, give_away};
use super::program::{kill_all_in, print_log};
use super::{Program, ports, until};

/// The privileges that the manual asks for.
pub const GRANTS: &str = "
    GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
        pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) TO repl;
    GRANT pg_checkpoint TO repl;
    ALTER ROLE repl PASSWORD 'copy'";

/// Runs a program. If the first line of the file `kills` occurs in its arguments, removes that line
/// and kills the agent. Then waits while the content of the file `hold` occurs in its arguments.
pub const WRAPPER: &str = r#"#!/bin/sh
cd "$(dirname "$0")" || exit
"PROGRAMS/$(basename "$0")" "$@"
status=$?
next=$(head -n 1 kills)
case "$(basename "$0") $*" in *"$next"*) [ -z "$next" ] || { sed -i 1d kills; kill -9 "$PPID"; } ;; esac
for _ in $(seq 3000); do
    hold=$(cat hold 2>/dev/null) || break
    case "$*" in *"$hold"*) touch "held$hold"; sleep 0.1 ;; *) break ;; esac
done
exit $status
"#;

/// Starts an agent and waits until it listens. From then on the test's scripts may kill it.
pub fn start_agent(command: &mut Command, address: SocketAddr, log: &Path) -> Program {
    let agent = Program::start_with_input(command, "the agent", log);
    until("the agent to listen", Duration::from_secs(30), || {
        TcpStream::connect(address).is_ok()
    });
    agent.may_exit()
}

pub struct DatabaseHost {
    directory: PathBuf,
    data: PathBuf,
    programs: PathBuf,
    listen: SocketAddr,
    agent: Option<Program>,
}

impl DatabaseHost {
    pub fn start(server: &Postgres) -> Self {
        Self::start_at(server, ([127, 0, 0, 1], ports::free()).into())
    }

    /// The same with the address at which the agent listens.
    pub fn start_at(server: &Postgres, listen: SocketAddr) -> Self {
        let data = server.data().to_owned();
        let programs = server.binaries().to_owned();
        let directory = data.with_extension("host");
        for path in [&directory, &directory.join("work")] {
            fs::create_dir(path).unwrap();
            give_away(path);
        }

        let write = |name: &str, text: &str| {
            fs::write(directory.join(name), text).unwrap();
            fs::set_permissions(directory.join(name), fs::Permissions::from_mode(0o700)).unwrap();
            give_away(&directory.join(name));
        };
        for name in [
            "pg_ctl",
            "psql",
            "pg_rewind",
            "pg_basebackup",
            "pg_receivewal",
            "pg_waldump",
        ] {
            write(
                name,
                &WRAPPER.replace("PROGRAMS", programs.to_str().unwrap()),
            );
        }

        let address = server.target().address;
        let here = directory.display();
        let control = format!(
            "{here}/pg_ctl, -D, {}, -l, {here}/server.log",
            data.display()
        );
        let file = format!(
            "cluster: db\nserver: {address}\nwork: work\nstop: [{control}, stop]\n\
             start: [{control}, start]\n\
             postgres: {{data: {data:?}, programs: {here}, login: user=repl \
             passfile={here}/pgpass}}\n"
        );
        let files = [
            ("database.yaml", file.as_str()),
            ("token", "secret\n"),
            ("kills", ""),
            ("pgpass", "*:*:*:repl:copy\n"),
        ];
        files.into_iter().for_each(|(name, text)| write(name, text));
        let mut host = Self {
            directory,
            data,
            programs,
            listen,
            agent: None,
        };
        host.start_agent();
        host
    }

    pub fn start_agent(&mut self) {
        // The server's user may not be allowed into the directory of the build.
        let binary = File::open(tested()).unwrap();
        let mut agent = command(Path::new(&format!("/proc/self/fd/{}", binary.as_raw_fd())));
        agent
            .stdin(Stdio::null())
            .current_dir(&self.directory)
            .args(["agent", "run", "--listen", &self.listen.to_string()]);
        agent
            .args(["--token", "token", "--state", "state", "--database"])
            .arg(self.directory.join("database.yaml"));
        self.agent = Some(start_agent(
            &mut agent,
            self.listen,
            &self.directory.join("agent.log"),
        ));
    }

    pub fn stop_agent(&mut self) {
        self.agent = None;
    }

    pub fn agent_has_ended(&self) -> bool {
        self.agent.as_ref().is_none_or(Program::has_ended)
    }

    /// Has the agent killed after each of these commands, in this order. Each is a part of a
    /// command line.
    pub fn kill_agent_after(&self, commands: &[&str]) {
        fs::write(self.directory.join("kills"), commands.join("\n") + "\n").unwrap();
    }

    /// Makes a command with these arguments wait before it ends, and releases any other.
    pub fn hold_after(&self, arguments: Option<&str>) {
        fs::write(
            self.directory.join("hold.new"),
            arguments.unwrap_or("nothing"),
        )
        .unwrap();
        fs::rename(self.directory.join("hold.new"), self.directory.join("hold")).unwrap();
    }

    /// Runs a shell command before each call of a program whose arguments contain `arguments`.
    pub fn run_before(&self, program: &str, arguments: &str, command: &str) {
        let path = self.directory.join(program);
        let script = fs::read_to_string(&path).unwrap();
        let hook = format!("#!/bin/sh\ncase \"$*\" in *'{arguments}'*) {command} ;; esac\n");
        fs::write(path, script.replacen("#!/bin/sh\n", &hook, 1)).unwrap();
    }

    pub fn until_held(&self, arguments: &str) {
        until(arguments, Duration::from_secs(60), || {
            self.directory.join(format!("held{arguments}")).exists()
        });
    }

    /// The agent's entry in the daemon's configuration.
    pub fn entry(&self) -> String {
        format!(
            "{{url: \"http://{}\", token: {{file: {:?}}}}}",
            self.listen,
            self.directory.join("token")
        )
    }

    /// The agent's own file.
    pub fn file(&self) -> PathBuf {
        self.directory.join("database.yaml")
    }

    /// The directories in the agent's work directory.
    pub fn kept(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.directory.join("work"))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        entries.filter(|path| path.is_dir()).collect()
    }

    /// Runs `pg_ctl` on a data directory, and returns whether it has succeeded.
    pub fn control(&self, data: &Path, arguments: &[&str]) -> bool {
        let mut control = command(&self.programs.join("pg_ctl"));
        control
            .arg("-D")
            .arg(data)
            .arg("-l")
            .arg(self.directory.join("server.log"))
            .args(arguments);
        control
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .status()
            .unwrap()
            .success()
    }
}

impl Drop for DatabaseHost {
    fn drop(&mut self) {
        self.stop_agent();

        // The agent may have left a `pg_ctl start` behind, whose server would outlive the test.
        kill_all_in(&self.directory);

        for data in self.kept().iter().chain([&self.data]) {
            self.control(data, &["stop", "-m", "immediate"]);
        }
        if std::thread::panicking() {
            print_log(&self.directory.join("server.log"));
        }
    }
}
