//! Runs `psql` as the administrator of one PostgreSQL server process.

use std::path::{Path, PathBuf};

use pointsman_agent::ServerProcess;
use pointsman_bundle::server_settings::ReportedSettings;

use super::host::Host;
use super::server::{account_of, administrators_password, replace};
use crate::account::UserAccount;
use crate::agent::pid_file_line;
use crate::error::{Result, failure, refusal};
use crate::programs::{self, output_of};

/// The superuser's settings. The search path keeps other roles from having their functions run in
/// place of the built-in ones (CVE-2018-1058). The next four keep the verifiers of new roles, with
/// which a weak password could be guessed, out of the server's log and statistics.
const SESSION: &str = "-c search_path=pg_catalog,pg_temp -c log_statement=none \
     -c log_min_error_statement=panic -c log_min_duration_statement=-1 \
     -c pg_stat_statements.track=none -c statement_timeout=60s";

/// The view also has an `error` for a line that the server only warns about, such as `hostssl`
/// without TLS. Such a line keeps its `type`.
const RULE_ERRORS: &str = "
    SELECT 'line ' || line_number || ': ' || error FROM pg_hba_file_rules
        WHERE error IS NOT NULL AND type IS NULL";

/// A session as the administrator, over the server's local socket.
pub(super) struct Psql {
    pub account: UserAccount,
    program: PathBuf,
    options: Vec<String>,
    password: Option<String>,
}

impl Psql {
    pub fn new(host: &Host, process: ServerProcess, database: &str) -> Result<Self> {
        let line = |number| pid_file_line(process, number).filter(|it| !it.is_empty());
        let directory = line(5).unwrap_or_else(|| "localhost".to_owned());
        let port = line(4).ok_or_else(|| refusal!("cannot read the server's postmaster.pid"))?;

        let mut options = vec![
            format!("--host={directory}"),
            format!("--port={port}"),
            format!("--dbname={database}"),
        ];
        options.extend(
            host.record()
                .options
                .login
                .map(|user| format!("--username={user}")),
        );

        let beside = process.executable().map(|it| it.with_file_name("psql"));
        let program = match beside.filter(|it| it.exists()) {
            Some(program) => program,
            None => programs::find("psql")?,
        };
        Ok(Self {
            account: account_of(process)?,
            program,
            options,
            password: administrators_password(host)?,
        })
    }

    pub fn run(&self, statements: &str) -> Result<String> {
        let mut psql = programs::command_as(&self.account, &self.program)?;
        psql.env_clear()
            .envs(std::env::var_os("PATH").map(|it| ("PATH", it)));
        psql.env("PGOPTIONS", SESSION)
            .env("PGCONNECT_TIMEOUT", "10");
        psql.envs(self.password.iter().map(|it| ("PGPASSWORD", it)));

        // A verbose error would repeat the statement, with its verifier.
        psql.args([
            "-XqAtw",
            "-F",
            "\t",
            "-v",
            "ON_ERROR_STOP=1",
            "-v",
            "VERBOSITY=terse",
        ]);
        output_of(psql.args(&self.options), statements)
    }

    /// The settings, or other facts, that a query returns as pairs of a name and a value.
    pub fn pairs(&self, query: &str) -> Result<ReportedSettings> {
        let rows = self.run(query)?;
        let pairs = rows.lines().filter_map(|line| line.split_once('\t'));
        Ok(pairs
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect())
    }

    /// The errors in `pg_hba.conf`, as it is on the disk; empty if it has none.
    pub fn rule_errors(&self) -> Result<String> {
        self.run(RULE_ERRORS)
    }

    /// Replaces `pg_hba.conf`, unless the new text has an error. With that, the server would keep its
    /// old rules, and could not start again.
    pub fn replace_rules(&self, path: &Path, earlier: &str, text: &str) -> Result<()> {
        replace(&self.account, path, text)?;

        let errors = self.rule_errors().unwrap_or_else(|why| why.to_string());
        if errors.is_empty() {
            return Ok(());
        }
        replace(&self.account, path, earlier)?;
        Err(failure!(
            "the file would be invalid, and was restored: {errors}"
        ))
    }

    pub fn reload(&self) -> Result<()> {
        self.run("SELECT pg_reload_conf()").map(drop)
    }
}
