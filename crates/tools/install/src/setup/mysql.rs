//! Prepares a MySQL or MariaDB server: its accounts and its options.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use pointsman_agent::ServerProcess;
use pointsman_bundle::{ServerPart, with_block};
use pointsman_config::{MysqlOptions, RestartedWriter};
use pointsman_scaffold::grants::{self, REJOIN_USER, USER, only_from};
use pointsman_scaffold::{REJOIN_PASSWORD, System};

use super::host::Host;
use super::network::admitted_by;
use super::plan::InstallPlan;
use super::server::{
    ADMINISTRATOR_HINT, administrators_password, has_agents, process_of, replace, sql_password,
};
use crate::account::UserAccount;
use crate::agent::option_file;
use crate::error::{FileOperation, InstallError, Result, failure, refusal};
use crate::programs::{self, output_of};

const OPTIONS: &str = "\
[mysqld]
log_slave_updates = ON
# A promotion can wait this long.
slave_net_timeout = 10
";
const READ_ONLY: &str = "\
# From the next start on, only Pointsman lets the server accept writes.
read_only = ON
";
const CLONE: &str = "plugin_load_add = mysql_clone.so\n";
const TIMEOUT_IN_SECONDS: u32 = 10;

const FACTS: &str = "
    SHOW GLOBAL VARIABLES WHERE Variable_name IN
        ('version', 'read_only', 'slave_net_timeout', 'log_slave_updates', 'sync_binlog',
        'innodb_flush_log_at_trx_commit');
    SELECT CONCAT('plugin ', plugin_name), plugin_status FROM information_schema.plugins;";

/// A session as the administrator, over the server's local socket.
struct Shell {
    program: PathBuf,
    options: Vec<String>,
    password: Option<String>,
}

impl Shell {
    fn new(host: &Host, process: ServerProcess) -> Result<Self> {
        let beside = process.executable().map(|it| it.with_file_name(""));
        let directories = beside
            .into_iter()
            .chain(["/usr/bin", "/usr/local/bin"].map(PathBuf::from));
        let clients = directories.flat_map(|it| ["mariadb", "mysql"].map(|name| it.join(name)));

        // Root runs the client, so the database's user must not be able to choose it.
        let user = host.record().options.login.map(|it| format!("--user={it}"));
        Ok(Self {
            program: programs::first_usable(clients)?
                .ok_or_else(|| refusal!("install the client `mysql` or `mariadb`"))?,
            options: Vec::from_iter(user),
            password: administrators_password(host)?,
        })
    }

    fn run(&self, format: &str, statements: &str) -> Result<String> {
        let mut shell = programs::command(&self.program)?;
        shell.envs(self.password.iter().map(|it| ("MYSQL_PWD", it)));
        shell
            .args(["--batch", "--connect-timeout=10", format])
            .args(&self.options);

        // MariaDB's client repeats a failed statement, with its password.
        output_of(&mut shell, statements)
            .map_err(|why| failure!("{}", why.to_string().lines().last().unwrap_or_default()))
    }

    fn rows(&self, query: &str) -> Result<Vec<(String, String)>> {
        let text = self.run("--skip-column-names", query)?;
        let rows = text.lines().filter_map(|line| line.split_once('\t'));
        Ok(rows
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .collect())
    }

    fn change(&self, statements: &str) -> Result<()> {
        self.run("--skip-column-names", statements).map(drop)
    }
}

struct Preparation<'a> {
    host: &'a Host,
    server: &'a ServerPart,
    shell: Rc<Shell>,
    system: System,
    facts: BTreeMap<String, String>,
    /// The output of `SHOW REPLICA STATUS`.
    replication: String,
}

pub(super) fn plan<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
    options: &MysqlOptions,
) -> Result<()> {
    let process = process_of(host, server)?;
    let shell = Shell::new(host, process)?;
    let denied = |why: InstallError| {
        why.during(format_args!(
            "cannot ask {} as its administrator",
            server.address
        ))
        .followed_by(ADMINISTRATOR_HINT)
    };
    let facts = BTreeMap::from_iter(shell.rows(FACTS).map_err(denied)?);
    let is_mariadb = facts
        .get("version")
        .is_some_and(|it| it.contains("MariaDB"));

    let preparation = Preparation {
        host,
        server,
        replication: shell
            .run("--vertical", "SHOW REPLICA STATUS")
            .map_err(denied)?,
        shell: Rc::new(shell),
        system: if is_mariadb {
            System::Mariadb
        } else {
            System::Mysql
        },
        facts,
    };

    // A configuration that was written by hand may have users of its own.
    if options.login.user == USER {
        preparation.plan_accounts(plan, options)?;
    }
    // Without `reopen`, a writer that starts read-only would wait for an operator.
    let reopens = options.restarted_writer == RestartedWriter::Reopen;
    preparation.plan_option_file(plan, Path::new(&option_file(process)), reopens)?;
    preparation.plan_timeout(plan);
    preparation.note_the_rest(plan, options);
    Ok(())
}

impl<'a> Preparation<'a> {
    fn is(&self, name: &str, value: &str) -> bool {
        self.facts.get(name).is_some_and(|it| it == value)
    }

    /// Only on the writer, because a replica would get transactions that the writer lacks.
    fn plan_accounts(&self, plan: &mut InstallPlan<'a>, options: &MysqlOptions) -> Result<()> {
        let Some(password) = &options.login.password else {
            return Ok(());
        };
        if !self.is("read_only", "OFF") || !self.replication.is_empty() {
            return Ok(());
        }

        // An account counts once it has its privileges, which the statements grant last.
        let existing = self.shell.rows(
            "SELECT user, host FROM mysql.user WHERE 'Y' IN (Process_priv, Repl_slave_priv)",
        )?;
        let lacking = |user: &str, addresses: &BTreeSet<IpAddr>| {
            let has = |from: &str| existing.contains(&(user.to_owned(), from.to_owned()));
            let addresses = addresses
                .iter()
                .filter(|it| !has("%") && !has(&it.to_string()));
            Vec::from_iter(addresses.copied())
        };

        let admitted = admitted_by(self.host.manifest(), &self.server.cluster)?;
        let statements = grants::statements(self.system, Some(&sql_password(password)?));
        let shown = grants::statements(self.system, None);
        self.plan_account(plan, lacking(USER, &admitted.all), statements, &shown);

        if let Some(password) = self.host.secret_file(REJOIN_PASSWORD) {
            let statements = grants::rejoin(self.system, Some(&sql_password(&password)?));
            let shown = grants::rejoin(self.system, None);
            self.plan_account(
                plan,
                lacking(REJOIN_USER, &admitted.servers),
                statements,
                &shown,
            );
        }
        Ok(())
    }

    fn plan_account(
        &self,
        plan: &mut InstallPlan<'a>,
        addresses: Vec<IpAddr>,
        statements: String,
        shown: &str,
    ) {
        let Some(first) = addresses.first() else {
            return;
        };

        let all = Vec::from_iter(addresses.iter().map(ToString::to_string)).join(", ");
        let description = format!(
            "create accounts on {} for each of {all}:\n{}",
            self.server.address,
            only_from(shown, *first)
        );
        let shell = Rc::clone(&self.shell);
        plan.add(description, move || {
            let each = addresses
                .iter()
                .map(|address| only_from(&statements, *address));
            Ok(shell.change(&String::from_iter(each))?)
        });
    }

    fn plan_option_file(
        &self,
        plan: &mut InstallPlan<'a>,
        main: &Path,
        reopens: bool,
    ) -> Result<()> {
        // The server's own command line names the file.
        if main.extension().is_none_or(|it| it != "cnf") {
            return Err(refusal!(
                "the option file {} does not end with .cnf",
                main.display()
            ));
        }

        // The file that is read last decides.
        let main_text = fs::read_to_string(main).unwrap_or_default();
        let mut included = main_text
            .lines()
            .filter_map(|it| it.trim().strip_prefix("!includedir"));
        let directory = included.next_back().map(|it| PathBuf::from(it.trim()));
        let directory = directory.filter(|it| it.is_dir());
        let path = directory.map_or(main.to_owned(), |it| it.join("zz-pointsman.cnf"));

        let owner = UserAccount::of_directory(&path.with_file_name(""));
        let owner = owner.map_err(FileOperation::Read.failed_on(&path))?;
        let earlier = match owner.run(|| fs::read_to_string(&path)).flatten() {
            Err(why) if why.kind() == std::io::ErrorKind::NotFound => String::new(),
            read => read.map_err(FileOperation::Read.failed_on(&path))?,
        };

        let with = |options: &str| {
            with_block(&earlier, options, false)
                .map_err(|why| refusal!("{}: {why}", path.display()))
        };
        let always = format!("{OPTIONS}{}", if reopens { READ_ONLY } else { "" });
        let with_clone = format!("{always}{CLONE}");
        let options = if self.lacks_clone() || with(&with_clone)? == earlier {
            &with_clone
        } else {
            &always
        };
        let text = with(options)?;
        if text != earlier {
            let description = format!("put these options into {}:\n{options}", path.display());
            plan.add(description, move || {
                Ok(replace(&owner, &path, text.as_bytes())?)
            });
        }
        Ok(())
    }

    fn lacks_clone(&self) -> bool {
        self.system == System::Mysql
            && has_agents(self.host, &self.server.cluster)
            && !self.is("plugin clone", "ACTIVE")
    }

    /// A replica must also ask for more heartbeats, or it loses an idle writer.
    fn plan_timeout(&self, plan: &mut InstallPlan<'a>) {
        let host = self.host;
        let name = format!("timeout of {}", self.server.address);
        let was_interrupted = host.is_unfinished(&name) && !self.replication.is_empty();
        let timeout = self
            .facts
            .get("slave_net_timeout")
            .and_then(|it| it.parse().ok());
        if timeout.is_none_or(|seconds: u32| seconds <= TIMEOUT_IN_SECONDS) && !was_interrupted {
            return;
        }

        let count = |text| self.replication.matches(text).count();
        let is_running = count("_IO_Running:") == 1 && count("_Running: Yes") == 2;
        let is_replicating = is_running || was_interrupted;
        if !self.replication.is_empty() && !is_replicating {
            let address = &self.server.address;
            return plan.note(format!(
                "{address} does not replicate: repair that, and repeat this command"
            ));
        }

        let set = format!("SET GLOBAL slave_net_timeout = {TIMEOUT_IN_SECONDS};\n");
        let (change, start) = match self.system {
            _ if !is_replicating => ("", ""),
            System::Mariadb => (
                "STOP REPLICA;\nCHANGE MASTER TO MASTER_HEARTBEAT_PERIOD = 5;\n",
                "START REPLICA;\n",
            ),
            _ => (
                "STOP REPLICA IO_THREAD;\nCHANGE REPLICATION SOURCE TO SOURCE_HEARTBEAT_PERIOD = 5;\n",
                "START REPLICA IO_THREAD;\n",
            ),
        };

        let shell = Rc::clone(&self.shell);
        let description = format!(
            "shorten the timeout of {}:\n{change}{set}{start}",
            self.server.address
        );
        plan.add(description, move || {
            Ok(host.journaled(&name, || {
                // Replication resumes even if the change has failed.
                let changed = shell.change(&format!("{change}{set}"));
                shell.change(start).and(changed)
            })?)
        });
    }

    fn note_the_rest(&self, plan: &mut InstallPlan<'_>, options: &MysqlOptions) {
        let address = &self.server.address;
        if self.lacks_clone() || !self.is("log_slave_updates", "ON") {
            plan.note(format!(
                "Restart {address} before the first failover, because a rejoin needs options that \
                 take effect only then. A slow restart of the primary starts a failover, so restart \
                 the standby first, and switch over."
            ));
        }
        if !self.is("sync_binlog", "1") || !self.is("innodb_flush_log_at_trx_commit", "1") {
            plan.note(format!(
                "A power cut can lose commits of {address}, so Pointsman then reopens it only if \
                 every replica answers. To avoid that, put these options into its option file. They \
                 cost up to two synchronous disk writes for each commit:\nsync_binlog = 1\n\
                 innodb_flush_log_at_trx_commit = 1"
            ));
        }
        if self.system == System::Mariadb && self.server.agent.is_some() {
            plan.note(
                "A rejoin copies the data through SSH. As the user `mysql`, this must work for each \
                 other server:\nssh -o BatchMode=yes HOST mariadb-backup --backup --stream=xbstream \
                 --user=mysql >/dev/null",
            );
        }
        if self.system == System::Mysql && options.login.tls.is_none() {
            plan.note(
                "MySQL's default logins work only over TLS. Add `tls` to the database in \
                 pointsman.yaml, as docs/how-to/fail-over-mysql.md describes.",
            );
        }
    }
}
