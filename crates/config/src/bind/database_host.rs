//! The file of `pointsman agent run --database`: the database server on the agent's host.

use std::path::PathBuf;
use std::sync::Arc;

use pointsman_base::{Diagnostics, SourceText};
use serde::Deserialize;

use super::{Binder, Environment};
use crate::conninfo::Conninfo;
use crate::model::HostPort;
use crate::read::{Placed, read};
use crate::yaml;

/// A database server whose files and service an agent may change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct DatabaseHost {
    /// The cluster's name in the daemon's configuration.
    pub cluster: String,
    /// The server's address in the daemon's configuration.
    pub server: HostPort,
    /// The data directory.
    pub data: PathBuf,
    /// The directory for saved and unfinished data, on the same file system.
    pub work: PathBuf,
    /// The directory with PostgreSQL's programs.
    pub programs: PathBuf,
    /// The login at the writer, without host and port.
    pub login: Conninfo,
    /// The replication slot to use if the server has no `primary_slot_name`.
    pub slot: Option<String>,
    /// The command that stops the server; empty under Patroni.
    pub stop: Vec<String>,
    /// The command that starts the server; empty under Patroni.
    pub start: Vec<String>,
    /// Whether the agent also performs stages other than `database`.
    pub other_stages: bool,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct File {
    cluster: String,
    server: Placed<String>,
    postgres: Postgres,
    work: Placed<PathBuf>,
    stop: Option<Placed<Vec<String>>>,
    start: Option<Placed<Vec<String>>>,
    #[serde(default)]
    other_stages: bool,
}

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Postgres {
    data: PathBuf,
    programs: PathBuf,
    login: Placed<String>,
    slot: Option<Placed<String>>,
}

/// Reads the file that describes an agent's database server.
///
/// # Errors
/// All errors in the file.
pub fn parse_database_host(
    source: &Arc<SourceText>,
    environment: &Environment,
) -> Result<(DatabaseHost, Diagnostics), Diagnostics> {
    let tree = yaml::parse(source)?;
    let mut diagnostics = Diagnostics::default();
    let file: Option<File> = read(&tree, &mut diagnostics);
    let host = file.and_then(|file| Binder::new(&tree, environment, &mut diagnostics).database_host(file));
    diagnostics.unless_fatal(host)
}

impl Binder<'_> {
    fn database_host(&mut self, file: File) -> Option<DatabaseHost> {
        let Postgres { data, programs, login, slot } = file.postgres;
        let (data, work) = (self.path(&data), self.path(&file.work.value));
        if work.starts_with(&data) || data.starts_with(&work) {
            self.diagnostics
                .error(&file.work.place, "`work` and the data directory must not contain each other")
                .help("use a directory next to the data directory");
        }
        if let (Some(only), None) | (None, Some(only)) = (&file.stop, &file.start) {
            self.diagnostics
                .error(&only.place, "`stop` and `start` need each other")
                .help("set both, or neither if Patroni runs the server");
        }
        for command in
            [&file.stop, &file.start].into_iter().flatten().filter(|command| command.value.is_empty())
        {
            self.diagnostics
                .error(&command.place, "the command is empty")
                .help("list a program and its arguments");
        }
        let is_name = |letter: char| matches!(letter, 'a'..='z' | '0'..='9' | '_');
        if let Some(slot) =
            slot.as_ref().filter(|slot| slot.value.is_empty() || !slot.value.chars().all(is_name))
        {
            self.diagnostics
                .error(&slot.place, "this is not the name of a replication slot")
                .help("use lower-case letters, digits and underscores");
        }
        let (server, login) = (self.host_port(&file.server), self.writer_login(&login));
        Some(DatabaseHost {
            cluster: file.cluster,
            server: server?,
            data,
            work,
            programs: self.path(&programs),
            login: login?,
            slot: slot.map(|slot| slot.value),
            stop: file.stop.map(|command| command.value).unwrap_or_default(),
            start: file.start.map(|command| command.value).unwrap_or_default(),
            other_stages: file.other_stages,
        })
    }

    fn writer_login(&mut self, text: &Placed<String>) -> Option<Conninfo> {
        let (message, help) = match Conninfo::parse(&text.value) {
            None => (
                "`login` is not a list of keywords and values",
                "write `user=replicator sslmode=verify-full`",
            ),
            Some(login) if login.has("password") => (
                "other users could read this password in the list of processes",
                "put the password into a password file, and add `passfile=FILE`",
            ),
            Some(login) if Conninfo::ADDRESS.iter().any(|key| login.has(key)) => {
                ("`login` names a server, but the writer changes", "remove `host`, `hostaddr` and `port`")
            }
            Some(login) => return Some(login),
        };
        self.diagnostics.error(&text.place, message).help(help);
        None
    }
}
