//! Finds the database server on this host, and describes it for an agent.

use std::fs;
use std::net::UdpSocket;
use std::path::{Path, PathBuf};

use pointsman_agent::{ServerProcess, ServerProgram};
use pointsman_config::{
    Config, Conninfo, DatabaseOptions, Endpoint, HostPort, PostgresOptions, PostgresTls,
};

use super::install::AgentRequest;
use crate::account::UserAccount;
use crate::error::{Result, refusal};
use crate::systemd::{is_main_process, literal, unit_of};

/// A server in the configuration that can rejoin through an agent.
pub(super) struct ConfiguredServer<'a> {
    pub cluster: &'a str,
    pub address: &'a HostPort,
    /// `None` for MySQL and MariaDB.
    pub postgres: Option<(&'a PostgresOptions, PostgresTls)>,
}

impl<'a> ConfiguredServer<'a> {
    /// The server that is `named`, or else the only one on `host`.
    pub fn find(config: &'a Config, host: &str, named: Option<&str>) -> Result<Self> {
        let mut all = Vec::new();
        for (id, cluster) in config.clusters.iter() {
            let Some(database) = cluster.kind.database() else {
                continue;
            };

            for member in cluster
                .groups
                .iter()
                .flat_map(|group| &config.groups[*group].members)
            {
                let (address, postgres) = match (database, &member.endpoint) {
                    (DatabaseOptions::Postgres(options), Endpoint::Postgres(it)) => {
                        (&it.address, Some((options, it.tls)))
                    }
                    (DatabaseOptions::Mysql(_), Endpoint::Port(address)) => (address, None),
                    (
                        DatabaseOptions::Postgres(_)
                        | DatabaseOptions::Mysql(_)
                        | DatabaseOptions::Redis(_),
                        _,
                    ) => continue,
                };
                all.push(Self {
                    cluster: config.clusters.name(id),
                    address,
                    postgres,
                });
            }
        }

        all.retain(|it| {
            named.map_or(it.address.host == host, |named| {
                it.address.to_string() == named
            })
        });
        let count = all.len();
        let place = named.unwrap_or(host);
        let only = if count == 1 { all.pop() } else { None };
        only.ok_or_else(|| {
            refusal!(
                "the configuration has {count} PostgreSQL, MySQL or MariaDB servers at {place}: \
                 name this host's with `--member HOST:PORT`"
            )
        })
    }
}

/// A configured server that runs on this host.
pub(super) struct LocalServer<'a> {
    pub configured: ConfiguredServer<'a>,
    pub account: UserAccount,
    pub data: PathBuf,
    /// `None` under Patroni, which stops and starts the server itself.
    pub unit: Option<String>,
    pub process: ServerProcess,
    program: PathBuf,
}

impl<'a> LocalServer<'a> {
    pub fn find(configured: ConfiguredServer<'a>, given: &AgentRequest) -> Result<Self> {
        if given.member.is_none() && !is_here(configured.address) {
            return Err(refusal!(
                "{} belongs to the server {1}, which is not an address of this host. Run this \
                 command on that server's host; if the address is translated, add `--member {1}`",
                given.name,
                configured.address
            ));
        }

        let process = running(&configured, given.data.as_deref())?;
        let hidden = || {
            refusal!(
                "cannot inspect the server's process {}: run this command as root",
                process.id()
            )
        };
        let unit = match (configured.postgres, &given.unit) {
            (Some((options, _)), None) if options.patroni.is_some() => None,
            (Some((options, _)), Some(_)) if options.patroni.is_some() => {
                return Err(refusal!(
                    "Patroni stops and starts this server: leave out `--unit`"
                ));
            }
            (_, Some(named)) => Some(named.clone()),
            (_, None) => {
                let own = unit_of(&process).filter(|unit| is_main_process(unit, &process));
                Some(own.ok_or_else(|| {
                    refusal!(
                        "cannot tell which unit runs the server: start the server with `systemctl \
                         start`, or add `--unit`"
                    )
                })?)
            }
        };

        Ok(Self {
            account: UserAccount::of_process(process.id()).ok_or_else(hidden)?,
            data: process.directory().ok_or_else(hidden)?,
            program: process.executable().ok_or_else(hidden)?,
            configured,
            unit,
            process,
        })
    }

    /// The agent's file, without `stop` and `start`. For PostgreSQL, `password` has the format of `.pgpass`.
    pub fn describe(&self, user: &str, password: &Path) -> String {
        let data = literal(&self.data);
        let program = literal(&self.program);
        let product = match self.configured.postgres {
            Some((options, tls)) => format!(
                "postgres:\n  data: {data}\n  programs: {}\n  login: {}\n",
                literal(self.program.parent().unwrap_or(&self.program)),
                literal(login_at_primary(options, tls, user, password).reveal())
            ),
            None if self.program.ends_with("mariadbd") => format!(
                "mariadb:\n  data: {data}\n  program: {program}\n  options: {}\n  \
                 tools: /usr/bin\n  \
                 backup: [ssh, -o, BatchMode=yes, \"${{host}}\", mariadb-backup, --backup, \
                 --stream=xbstream, --user=mysql]\n",
                literal(option_file(self.process))
            ),
            None => format!(
                "mysql:\n  data: {data}\n  program: {program}\n  options: {}\n  \
                 clone: {{user: {}, password: {{file: {}}}}}\n",
                literal(option_file(self.process)),
                literal(user),
                literal(password)
            ),
        };

        format!(
            "# The database server on this host. `pointsman agent install` writes this file if it \
             is missing.\n\
             cluster: {}\nserver: {}\n{product}work: {}\n",
            literal(self.configured.cluster),
            literal(self.configured.address.to_string()),
            literal(default_work(&self.data))
        )
    }
}

/// The directory for saved and unfinished data.
pub(crate) fn default_work(data: &Path) -> PathBuf {
    format!("{}-pointsman", data.display()).into()
}

/// The main option file of a MySQL or MariaDB server.
pub(crate) fn option_file(process: ServerProcess) -> String {
    const DEBIAN: &str = "/etc/mysql/my.cnf";
    let usual = if Path::new(DEBIAN).exists() {
        DEBIAN
    } else {
        "/etc/my.cnf"
    };
    named_option_file(process).unwrap_or_else(|| usual.to_owned())
}

/// The option file on the command line of a MySQL or MariaDB server.
pub(super) fn named_option_file(process: ServerProcess) -> Option<String> {
    let line = fs::read_to_string(format!("/proc/{}/cmdline", process.id())).ok()?;
    let mut words = line.split('\0');
    let named = words.find_map(|word| word.strip_prefix("--defaults-file="))?;
    Some(named.to_owned())
}

/// A line of PostgreSQL's `postmaster.pid`, counted from 1.
pub(crate) fn pid_file_line(process: ServerProcess, number: usize) -> Option<String> {
    let path = process.directory()?.join("postmaster.pid");
    let account = UserAccount::of_process(process.id())?;
    let text = account.run(|| fs::read_to_string(&path)).flatten().ok()?;
    Some(text.lines().nth(number - 1)?.trim().to_owned())
}

/// Whether a PostgreSQL server listens on another port than that of this address. After
/// `pg_upgradecluster`, the former server still can run in that way.
pub(crate) fn has_other_port(process: ServerProcess, address: &HostPort) -> bool {
    pid_file_line(process, 4).is_some_and(|port| port != address.port.to_string())
}

fn is_here(address: &HostPort) -> bool {
    UdpSocket::bind((address.host.as_str(), 0)).is_ok()
}

fn running(configured: &ConfiguredServer<'_>, data: Option<&Path>) -> Result<ServerProcess> {
    let program = if configured.postgres.is_some() {
        ServerProgram::Postgres
    } else {
        ServerProgram::Mysql
    };
    let data = data
        .map(|it| {
            it.canonicalize()
                .map_err(|why| refusal!("`--data` {}: {why}", it.display()))
        })
        .transpose()?;
    match Vec::from_iter(
        program
            .servers()
            .filter(|it| data.is_none() || it.directory() == data),
    )[..]
    {
        [only] => Ok(only),
        [] if data.is_some() => Err(refusal!(
            "no server runs in the directory of `--data`: start it, and run this command as root"
        )),
        [] => Err(refusal!(
            "no database server runs here: start {}, and run this command on its host",
            configured.address
        )),
        _ => Err(refusal!(
            "several servers run here: add `--data` with the data directory of {}",
            configured.address
        )),
    }
}

/// The agent verifies the writer as the sites do.
pub(crate) fn login_at_primary(
    options: &PostgresOptions,
    tls: PostgresTls,
    user: &str,
    passfile: &Path,
) -> Conninfo {
    let mode = match tls {
        // `disable` is also the default in the configuration, and these connections carry all data.
        PostgresTls::Disable | PostgresTls::Allow | PostgresTls::Prefer => "prefer",
        PostgresTls::Require => "require",
        PostgresTls::VerifyCa => "verify-ca",
        PostgresTls::VerifyFull => "verify-full",
    };

    // Before version 16, libpq cannot find the system's CA certificates.
    let bundles = [
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
    ]
    .map(Path::new);
    let system = bundles
        .into_iter()
        .find(|it| tls == PostgresTls::VerifyFull && it.exists());
    let login = Conninfo::parse(&format!("sslmode={mode}"))
        .expect("the mode is a word")
        .with("user", user)
        .with("passfile", &passfile.to_string_lossy());
    match options.ca.as_deref().or(system) {
        Some(ca) => login.with("sslrootcert", &ca.to_string_lossy()),
        None => login,
    }
}
