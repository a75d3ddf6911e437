//! Runs `pointsman agent` on a server's host, and plays the part of systemd: stops and starts the
//! server on request, and kills the agent together with the programs that it has started.

use std::fs::{self, File};
use std::net::TcpStream;
use std::os::fd::AsRawFd;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::{Arc, Mutex};

use crate::cluster::PATIENCE;
use crate::common::daemon::tested;
use crate::common::postgres::{command, give_away};
use crate::common::{Program, postgres_programs};
use crate::layout::Product;
use crate::mariadb;
use crate::mocks::Background;
use crate::server::{Server, kill_descendants};
use crate::story::{sleep, within};

const PORT: u16 = 8055;

/// Runs `COMMAND`, and adds a line to the file `steps` before and after it.
const WRAPPER: &str = r#"#!/bin/sh
cd "${0%/*}" || exit
echo "${0##*/} begins" >> steps
COMMAND
status=$?
echo "${0##*/} ends" >> steps
exit $status
"#;

/// Asks the test to stop or start the server, and waits until it has.
const REQUEST: &str = r#": > "$0.requested"; while [ -e "$0.requested" ]; do sleep 0.1; done"#;

/// What differs between the products that have agents.
struct Kit {
    /// The keys of the agent's file that describe the server. The agent's directory has the
    /// programs.
    keys: String,
    /// The programs that the agent runs, each with its name and the start of its command line.
    programs: Vec<(&'static str, String)>,
    /// Makes a command that runs as the owner of the server's data.
    as_owner: fn(&Path) -> Command,
}

impl Kit {
    fn of(server: &Server) -> Self {
        match server.product {
            Product::Postgres | Product::RegionalPatroni => Self {
                keys: format!(
                    "server: {}:5432\npostgres: {{data: {:?}, programs: ., login: user=repl}}",
                    server.host.address,
                    server.data()
                ),
                programs: [
                    "psql",
                    "pg_ctl",
                    "pg_rewind",
                    "pg_basebackup",
                    "pg_receivewal",
                    "pg_waldump",
                ]
                .map(|name| (name, format!("{}/{name}", postgres_programs())))
                .into(),
                as_owner: command,
            },
            Product::Mariadb => Self {
                keys: format!(
                    "server: {}:3306\n\
                     mariadb: {{data: {:?}, options: {:?}, program: {:?}, tools: ., backup: [{:?}, \
                     '--host=${{host}}']}}",
                    server.host.address,
                    server.data(),
                    mariadb::options(server),
                    directory(server).join("mariadbd"),
                    directory(server).join("backup"),
                ),
                programs: [
                    ("mariadbd", mariadb::SERVER),
                    ("mbstream", "/usr/bin/mbstream"),
                    ("mariadb-backup", "/usr/bin/mariadb-backup"),
                    // All hosts share their files, so the backup needs no SSH.
                    (
                        "backup",
                        "/usr/bin/mariadb-backup --no-defaults --backup --stream=xbstream \
                         --user=root --tmpdir=.",
                    ),
                ]
                .map(|(name, command)| (name, command.to_owned()))
                .into(),
                as_owner: |program| Command::new(program),
            },
            product => unreachable!("{product:?} has no agents in this test"),
        }
    }
}

pub struct Agent {
    server: Arc<Server>,
    log: PathBuf,
    program: Mutex<Option<Program>>,
    _service_manager: Background,
}

fn directory(server: &Server) -> PathBuf {
    server.directory().join("agent")
}

/// The entry of a server's agent in the daemon's configuration.
pub fn entry(server: &Server) -> String {
    let address = &server.host.address;
    let here = directory(server);
    let here = here.display();
    format!(
        "{{url: 'https://{address}:{PORT}', ca: {here}/agent.pem, token: {{file: {here}/token}}}}"
    )
}

impl Agent {
    /// Writes the agent's files.
    pub fn prepare(server: &Arc<Server>, slot: Option<&str>, log: PathBuf) -> Self {
        let here = directory(server);
        let kit = Kit::of(server);
        fs::create_dir_all(here.join("work")).unwrap();
        let write = |name: &str, text: &str| {
            fs::write(here.join(name), text).unwrap();
            fs::set_permissions(here.join(name), fs::Permissions::from_mode(0o700)).unwrap();
        };
        for (name, command) in &kit.programs {
            write(
                name,
                &WRAPPER.replace("COMMAND", &format!("{command} \"$@\"")),
            );
        }

        ["stop", "start"]
            .into_iter()
            .for_each(|name| write(name, &WRAPPER.replace("COMMAND", REQUEST)));
        let commands = format!("stop: [{0}/stop]\nstart: [{0}/start]", here.display());
        let commands = if server.product.has_patroni() {
            ""
        } else {
            &commands
        };
        let keys = kit.keys.replace(
            "login:",
            &slot.map_or("login:".to_owned(), |slot| format!("slot: {slot}, login:")),
        );
        write(
            "database.yaml",
            &format!("cluster: db\nwork: work\n{commands}\n{keys}\n"),
        );
        write("token", "secret\n");
        write("steps", "");
        make_certificate(&here, &server.host.address);
        fs::read_dir(&here)
            .unwrap()
            .for_each(|entry| give_away(&entry.unwrap().path()));
        give_away(&here);

        let managed = Arc::clone(server);
        let service_manager = Background::repeat(move |_| {
            for (name, act) in [
                ("stop.requested", Server::stop as fn(&Server)),
                ("start.requested", Server::start),
            ] {
                if here.join(name).exists() {
                    act(&managed);
                    fs::remove_file(here.join(name)).unwrap();
                }
            }
            sleep(0.05);
        });
        Self {
            server: Arc::clone(server),
            log,
            program: Mutex::default(),
            _service_manager: service_manager,
        }
    }

    pub fn start(&self) {
        let here = directory(&self.server);
        let host = &self.server.host;

        // The server's user may not be allowed into the directory of the build.
        let binary = File::open(tested()).unwrap();
        let mut agent = (Kit::of(&self.server).as_owner)(Path::new(&format!(
            "/proc/self/fd/{}",
            binary.as_raw_fd()
        )));
        agent
            .current_dir(&here)
            .args(["agent", "run", "--token=token", "--state=state"]);
        agent.args([
            "--certificate=agent.pem",
            "--key=agent.key",
            &format!("--listen={}:{PORT}", host.address),
        ]);
        agent.arg("--database").arg(here.join("database.yaml"));
        *self.program.lock().unwrap() =
            Some(host.run(|| Program::start(&mut agent, "an agent", &self.log).may_exit()));
        let listens = || TcpStream::connect((host.address.as_str(), PORT)).is_ok();
        assert!(
            within(PATIENCE, listens),
            "{}",
            fs::read_to_string(&self.log).unwrap()
        );
    }

    /// `kill -9`. A stop or start that the agent has requested continues, as a job of systemd does.
    pub fn kill(&self) {
        if let Some(program) = self.program.lock().unwrap().take() {
            program.signal(rustix::process::Signal::STOP);
            kill_descendants(program.pid());
        }
    }

    /// The beginnings and ends of all commands that the agent has run.
    pub fn steps(&self) -> Vec<String> {
        fs::read_to_string(directory(&self.server).join("steps"))
            .unwrap()
            .lines()
            .map(str::to_owned)
            .collect()
    }

    /// The directories in the agent's work directory.
    pub fn kept(&self) -> Vec<PathBuf> {
        let entries = fs::read_dir(directory(&self.server).join("work")).unwrap();
        entries
            .map(|entry| entry.unwrap().path())
            .filter(|path| path.is_dir())
            .collect()
    }
}

impl Drop for Agent {
    fn drop(&mut self) {
        self.kill();
    }
}

fn make_certificate(directory: &Path, address: &str) {
    let arguments = format!(
        "req -x509 -config /dev/null -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout \
         agent.key -out agent.pem -subj /CN=agent -addext subjectAltName=IP:{address}"
    );
    let output = Command::new("openssl")
        .current_dir(directory)
        .args(arguments.split(' '))
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}
