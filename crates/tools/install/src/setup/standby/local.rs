//! Finds out whether the PostgreSQL server on this host has any data.

use std::path::{Path, PathBuf};

use pointsman_agent::ServerProcess;
use pointsman_bundle::ServerPart;
use pointsman_config::HostProduct;

use super::facts::{FACTS, ServerFacts};
use crate::account::UserAccount;
use crate::agent::{default_work, described_server, has_other_port};
use crate::error::{InstallError, Result, failure, refusal};
use crate::programs::{self, output_of};
use crate::setup::host::{FILES, Host};
use crate::setup::psql::Psql;
use crate::setup::server::{ADMINISTRATOR_HINT, account_of, process_of};
use crate::systemd::{is_main_process, systemctl, unit_of};

/// One thing that `initdb` has not made, and that is not Pointsman's. Its objects have numbers below
/// 16384.
const CONTENT: &str = "
    SELECT format('the database %I', datname) FROM pg_database WHERE datname NOT IN ('postgres', 'template0', 'template1')
    UNION ALL SELECT format('the role %I', rolname) FROM pg_roles WHERE oid >= 16384 AND rolname NOT LIKE 'pointsman%'
    UNION ALL SELECT format('the tablespace %I', spcname) FROM pg_tablespace WHERE oid >= 16384
    UNION ALL SELECT format('the relation %s', oid::regclass) FROM pg_class
               WHERE oid >= 16384 AND relnamespace::regnamespace::text NOT IN ('pointsman', 'pg_toast')
    UNION ALL SELECT format('the function %s', oid::regproc) FROM pg_proc
               WHERE oid >= 16384 AND pronamespace::regnamespace::text <> 'pointsman'
    UNION ALL SELECT 'a large object' FROM pg_largeobject_metadata
    LIMIT 1";

pub(super) enum LocalState {
    Standby,
    /// It is no standby. The text names a part of its data.
    HasData(String),
    Empty(Box<EmptyServer>),
}

/// A server whose data directory can be replaced without a loss.
pub(super) struct EmptyServer {
    pub account: UserAccount,
    pub data: PathBuf,
    /// The agent's directory, on the same file system.
    pub work: PathBuf,
    pub programs: PathBuf,
    /// `None` if the data directory is gone.
    pub running: Option<RunningCluster>,
    start: StartMethod,
}

/// A cluster as `initdb` has made it.
pub(super) struct RunningCluster {
    pub psql: Psql,
    pub facts: ServerFacts,
    process: ServerProcess,
}

enum StartMethod {
    Unit(String),
    /// The command of the agent's description.
    Command(Vec<String>),
}

impl LocalState {
    pub fn find(host: &Host, server: &ServerPart) -> Result<Self> {
        let process = process_of(host, server).ok();
        let Some(process) = process.filter(|it| !has_other_port(*it, &server.address)) else {
            let empty = EmptyServer::without_directory(host, server)?;
            return Ok(Self::Empty(Box::new(empty)));
        };

        let denied = |why: InstallError| {
            why.during(format_args!("cannot ask {} as a superuser", server.address))
                .followed_by(ADMINISTRATOR_HINT)
        };
        let psql = Psql::new(host, process, "postgres")?;
        if psql.run("SELECT pg_is_in_recovery()").map_err(denied)? == "t" {
            return Ok(Self::Standby);
        }
        if let Some(what) = content_of(host, process)? {
            return Ok(Self::HasData(what));
        }

        let stopped = || failure!("the server has just stopped");
        let data = process.directory().ok_or_else(stopped)?;
        let program = process.executable().ok_or_else(stopped)?;
        let unit = unit_of(&process).filter(|it| is_main_process(it, &process));
        let unit = unit.ok_or_else(|| refusal!("start {} with `systemctl`", server.address))?;
        Ok(Self::Empty(Box::new(EmptyServer {
            account: account_of(process)?,
            work: default_work(&data),
            data,
            programs: program.with_file_name(""),
            running: Some(RunningCluster {
                facts: ServerFacts::parse(&psql.run(FACTS)?)?,
                psql,
                process,
            }),
            start: StartMethod::Unit(unit),
        })))
    }
}

fn content_of(host: &Host, process: ServerProcess) -> Result<Option<String>> {
    for database in ["postgres", "template1"] {
        let found = Psql::new(host, process, database)?.run(CONTENT)?;
        if !found.is_empty() {
            return Ok(Some(found));
        }
    }
    Ok(None)
}

pub(super) fn has_entries(directory: &Path) -> bool {
    match directory.read_dir() {
        Ok(mut entries) => entries.next().is_some(),
        Err(_) => directory.symlink_metadata().is_ok(),
    }
}

impl EmptyServer {
    /// The server of an installed agent, whose data was lost or moved away. Its guard would not let
    /// an empty cluster start there.
    fn without_directory(host: &Host, server: &ServerPart) -> Result<Self> {
        let address = &server.address;
        let agent = server.agent.as_deref().unwrap_or_default();
        let described = described_server(Path::new(FILES), agent);
        let account = host.record().database_user;
        let account = account.as_deref().and_then(UserAccount::find);

        let not_running = format!(
            "no server runs on the port of {address}. Install the primary's version of PostgreSQL, \
             and start an empty cluster on that port with `systemctl start`"
        );
        let Some((described, account)) = described.zip(account) else {
            return Err(refusal!("{not_running}"));
        };
        let HostProduct::Postgres(own) = described.product else {
            return Err(refusal!("{not_running}"));
        };
        if has_entries(&described.data) {
            return Err(refusal!(
                "{not_running}. To rebuild the stopped server instead, move {} to another name",
                described.data.display()
            ));
        }

        Ok(Self {
            account,
            data: described.data,
            work: described.work,
            programs: own.programs,
            running: None,
            start: StartMethod::Command(described.start),
        })
    }

    /// The major version of its programs.
    pub fn version(&self) -> Result<u32> {
        let mut server = programs::command_as(&self.account, &self.programs.join("postgres"))?;
        let text = output_of(server.arg("--version"), "")?;
        let mut numbers = text.split(|it: char| !it.is_ascii_digit());
        let major = numbers.find_map(|it| it.parse().ok());
        major.ok_or_else(|| failure!("`postgres --version` has printed no version: {text}"))
    }

    /// A copy can take hours, in which somebody may have begun to use the server.
    pub fn stop_if_still_empty(&self, host: &Host) -> Result<()> {
        let content = match &self.running {
            Some(running) => content_of(host, running.process)?,
            None => has_entries(&self.data).then(|| "a data directory".to_owned()),
        };
        if let Some(what) = content {
            return Err(refusal!("the server has got {what} meanwhile"));
        }

        if let StartMethod::Unit(unit) = &self.start {
            systemctl(&["stop", unit])?;
        }
        Ok(())
    }

    pub fn start(&self) -> Result<()> {
        match &self.start {
            StartMethod::Unit(unit) => systemctl(&["start", unit]).map(drop),
            StartMethod::Command(words) => {
                let (program, arguments) = words
                    .split_first()
                    .ok_or_else(|| refusal!("the agent's description has no `start`"))?;
                let mut command = programs::command_as(&self.account, Path::new(program))?;
                output_of(command.args(arguments), "").map(drop)
            }
        }
    }
}
