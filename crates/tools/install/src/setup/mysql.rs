//! Prepares a MySQL or MariaDB server: its accounts and its options.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::rc::Rc;

use pointsman_bundle::{ServerPart, with_block};
use pointsman_config::{MysqlOptions, RestartedWriter};
use pointsman_scaffold::grants::{self, MONITOR_USER, Password, REJOIN_USER, USER, only_from};
use pointsman_scaffold::{REJOIN_PASSWORD, System};

use super::host::Host;
use super::mysql_client::Shell;
use super::network::admitted_by;
use super::plan::InstallPlan;
use super::server::{
    ADMINISTRATOR_HINT, ensure_replaceable, has_agents, process_of, read_settings, replace,
    sql_password,
};
use super::users::{OwnUsers, plan_new_passwords, with_new_password};
use crate::account::UserAccount;
use crate::agent::option_file;
use crate::error::{FileOperation, InstallError, Result, refusal};

const OPTIONS: &str = "\
[mysqld]
log_slave_updates = ON
# A promotion can wait this long.
slave_net_timeout = 10
";
pub(super) const READ_ONLY: &str = "\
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

    let denied = |why: InstallError| {
        why.during(format_args!(
            "cannot ask {} as its administrator",
            server.address
        ))
        .followed_by(ADMINISTRATOR_HINT)
    };
    let shell = Shell::open(host, process).map_err(denied)?;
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
        preparation.plan_accounts(plan)?;
    }
    // Without `reopen`, a writer that starts read-only would wait for an operator.
    let reopens = options.restarted_writer == RestartedWriter::Reopen;
    preparation.plan_option_file(plan, Path::new(&option_file(process)), reopens)?;
    preparation.plan_timeout(plan);
    preparation.note_the_rest(plan, options);
    Ok(())
}

/// The file for Pointsman's options. The file that is read last decides.
pub(super) fn own_option_file(main: &Path) -> PathBuf {
    let text = std::fs::read(main).unwrap_or_default();
    let text = String::from_utf8_lossy(&text);
    let mut included = text
        .lines()
        .filter_map(|it| it.trim().strip_prefix("!includedir"));

    let directory = included.next_back().map(|it| PathBuf::from(it.trim()));
    let directory = directory.filter(|it| it.is_dir());
    directory.map_or(main.to_owned(), |it| it.join("zz-pointsman.cnf"))
}

impl<'a> Preparation<'a> {
    fn is(&self, name: &str, value: &str) -> bool {
        self.facts.get(name).is_some_and(|it| it == value)
    }

    /// Only on the writer, because a replica would get transactions that the writer lacks.
    fn plan_accounts(&self, plan: &mut InstallPlan<'a>) -> Result<()> {
        let users = OwnUsers::of(self.host, &self.server.cluster)?;
        let Some(own) = &users.workflows else {
            return Ok(());
        };
        if !self.is("read_only", "OFF") || !self.replication.is_empty() {
            return Ok(());
        }

        // An account counts once it has its privileges, which the statements grant last.
        let existing = self.shell.rows(
            "SELECT user, host FROM mysql.user WHERE 'Y' IN (Process_priv, Repl_slave_priv) \
             UNION SELECT user, host FROM mysql.db WHERE user = 'pointsman_monitor'",
        )?;
        let lacking = |user: &str, addresses: &BTreeSet<IpAddr>| {
            let has = |from: &str| existing.contains(&(user.to_owned(), from.to_owned()));
            let addresses = addresses
                .iter()
                .filter(|it| !has("%") && !has(&it.to_string()));
            Vec::from_iter(addresses.copied())
        };

        let admitted = admitted_by(self.host.manifest(), &self.server.cluster)?;
        let heartbeat = users.heartbeat.as_ref().unwrap_or(own);
        let statements = grants::statements(
            self.system,
            Password::Is(&sql_password(&own.password)?),
            Password::Is(&sql_password(&heartbeat.password)?),
        );
        let shown = grants::statements(
            self.system,
            Password::InFile(&own.file()),
            Password::InFile(&heartbeat.file()),
        );
        self.plan_account(plan, lacking(USER, &admitted.all), statements, &shown);

        if let Some(monitor) = &users.monitor {
            let password = sql_password(&monitor.password)?;
            let statements = grants::monitor(self.system, Password::Is(&password));
            let shown = grants::monitor(self.system, Password::InFile(&monitor.file()));
            self.plan_account(
                plan,
                lacking(MONITOR_USER, &admitted.all),
                statements,
                &shown,
            );
        }

        if let Some(password) = self.host.secret_file(REJOIN_PASSWORD) {
            let statements = grants::rejoin(self.system, Password::Is(&sql_password(&password)?));
            let shown = grants::rejoin(self.system, Password::InFile(REJOIN_PASSWORD));
            self.plan_account(
                plan,
                lacking(REJOIN_USER, &admitted.servers),
                statements,
                &shown,
            );
        }
        self.plan_passwords(plan)
    }

    /// A user has an account for each address, also for those of retired sites.
    fn plan_passwords(&self, plan: &mut InstallPlan<'a>) -> Result<()> {
        let address = &self.server.address;
        let users = with_new_password(self.host, &self.server.cluster, address)?;
        let mut statements = String::new();
        for user in &users {
            let password = sql_password(&user.password)?;
            let accounts = self.shell.rows(&format!(
                "SELECT user, QUOTE(host) FROM mysql.user WHERE user = '{}'",
                user.name
            ))?;
            for (name, from) in accounts {
                statements += &format!("ALTER USER {name}@{from} IDENTIFIED BY '{password}';\n");
            }
        }

        let shell = Rc::clone(&self.shell);
        plan_new_passwords(plan, self.host, address, users, move || {
            shell.change(&statements)
        });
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

        let path = own_option_file(main);
        let owner = UserAccount::of_directory(&path.with_file_name(""));
        let owner = owner.map_err(FileOperation::Read.failed_on(&path))?;
        let earlier = if path.exists() {
            read_settings(&owner, &path)?
        } else {
            String::new()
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
            ensure_replaceable(&owner, &path)?;
            let description = format!("put these options into {}:\n{options}", path.display());
            plan.add(description, move || Ok(replace(&owner, &path, &text)?));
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
