//! An agent on the host of a Patroni member. It runs in the member's PID namespace, and dies with
//! it.

use std::fs::{self, File};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use super::daemon::tested;
use super::database_host::{WRAPPER, start_agent};
use super::patroni::Region;
use super::postgres::{command, give_away, query};
use super::{Program, ports, postgres_programs, until};

pub struct PatroniHost {
    directory: PathBuf,
    member: usize,
    port: u16,
    agent: Option<Program>,
}

impl PatroniHost {
    pub fn start(region: &Region, member: usize) -> Self {
        let directory = region.directory(member).join("agent");
        for path in [&directory, &directory.join("work")] {
            fs::create_dir(path).unwrap();
            give_away(path);
        }

        let mut host = Self {
            directory,
            member,
            port: ports::free(),
            agent: None,
        };
        for name in [
            "pg_ctl",
            "psql",
            "pg_rewind",
            "pg_basebackup",
            "pg_receivewal",
        ] {
            host.write(name, &WRAPPER.replace("PROGRAMS", postgres_programs()));
        }

        let file = format!(
            "cluster: db\nserver: {}:5432\nwork: work\n\
             postgres: {{data: {:?}, programs: {:?}, login: user=repl}}\n",
            region.addresses[member],
            region.directory(member).join("data"),
            host.directory
        );
        for (name, text) in [
            ("database.yaml", file.as_str()),
            ("token", "secret\n"),
            ("kills", ""),
        ] {
            host.write(name, text);
        }

        host.keep_running(region);
        host
    }

    /// Writes a file of the agent, or one that steers the [`WRAPPER`].
    pub fn write(&self, name: &str, text: &str) -> PathBuf {
        let new = self.directory.join("new");
        let path = self.directory.join(name);
        fs::write(&new, text).unwrap();
        fs::set_permissions(&new, fs::Permissions::from_mode(0o700)).unwrap();
        give_away(&new);
        fs::rename(new, &path).unwrap();
        path
    }

    pub fn read(&self, name: &str) -> Option<String> {
        fs::read_to_string(self.directory.join(name)).ok()
    }

    /// Starts the agent unless it runs.
    pub fn keep_running(&mut self, region: &Region) {
        if self.agent.as_ref().is_some_and(|agent| !agent.has_ended()) {
            return;
        }

        let owner = fs::metadata(&self.directory).unwrap();

        // By then the namespace has its own `/proc`.
        until("the member's namespace", Duration::from_secs(30), || {
            let name = region
                .first_process(self.member)
                .map(|pid| fs::read_to_string(format!("/proc/{pid}/comm")));
            name.is_some_and(|name| name.is_ok_and(|name| name.trim() != "unshare"))
        });
        let mut agent = Command::new("nsenter");
        agent
            .arg(format!(
                "--target={}",
                region.first_process(self.member).unwrap()
            ))
            .args(["--pid", "--mount"]);

        // Patroni has kept the group of the test.
        agent.args([
            format!("--setuid={}", owner.uid()),
            format!("--setgid={}", rustix::process::getegid().as_raw()),
        ]);

        // The server's user may not be allowed into the directory of the build.
        agent
            .stdin(File::open(tested()).unwrap())
            .arg("/proc/self/fd/0");
        agent.args([
            "agent",
            "run",
            "--listen",
            &format!("127.0.0.1:{}", self.port),
        ]);
        for (flag, name) in [
            ("--token", "token"),
            ("--state", "state"),
            ("--database", "database.yaml"),
        ] {
            agent.arg(flag).arg(self.directory.join(name));
        }

        self.agent = Some(start_agent(
            agent.env("LC_ALL", "C"),
            ([127, 0, 0, 1], self.port).into(),
            &self.directory.join("agent.log"),
        ));
    }

    /// The agent's entry in the daemon's configuration.
    pub fn entry(&self) -> String {
        let token = self.directory.join("token");
        format!(
            "{{url: \"http://127.0.0.1:{}\", token: {{file: {token:?}}}}}",
            self.port
        )
    }

    /// The directories in the agent's work directory.
    pub fn kept(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(self.directory.join("work"))
            .unwrap()
            .map(|entry| entry.unwrap().path());
        entries.filter(|path| path.is_dir()).collect()
    }

    /// Queries a saved data directory, as the manual describes.
    pub fn read_saved(&self, saved: &Path, sql: &str) -> String {
        let control = |arguments: &[&str]| {
            let mut control = command(&Path::new(postgres_programs()).join("pg_ctl"));
            control
                .arg("-D")
                .arg(saved)
                .arg("-l")
                .arg(self.directory.join("saved.log"))
                .args(arguments);
            control.stdout(Stdio::null()).status().unwrap().success()
        };

        let port = ports::free();
        let options = format!(
            "-p {port} -h 127.0.0.1 -c hba_file={0}/pg_hba.conf -c ident_file={0}/pg_ident.conf",
            saved.display()
        );
        assert!(
            control(&["start", "-o", &options]),
            "{:?}",
            self.read("saved.log")
        );
        let ask = |sql| query(&format!("host=127.0.0.1 port={port} user=postgres"), sql);

        // The server accepts connections before it has replayed all of its log.
        let has_replayed = "SELECT wait_event ~ '^Recovery(RetrieveRetry|Wal)' FROM \
                            pg_stat_activity WHERE backend_type = 'startup'";
        until(
            "the saved server to replay",
            Duration::from_secs(30),
            || ask(has_replayed).as_deref() == Ok("t"),
        );
        let rows = ask(sql);
        assert!(control(&["stop"]));
        rows.unwrap()
    }
}
