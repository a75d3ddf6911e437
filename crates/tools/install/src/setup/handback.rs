//! Leaves a database server in a state in which it works without Pointsman, and tells the operator
//! how to remove the users and settings. Other hosts may still need those.

use std::collections::BTreeSet;
use std::fs::File;
use std::path::Path;

use pointsman_bundle::ServerPart;
use pointsman_config::{DatabaseOptions, PostgresOptions, ReplicationMode};
use pointsman_scaffold::grants::{REJOIN_USER, USER};

use super::host::{FILES, Host};
use super::mysql::{READ_ONLY, own_option_file};
use super::mysql_client::Shell;
use super::plan::InstallPlan;
use super::psql::Psql;
use super::server::{postgres_target, process_of, read_settings, replace};
use super::users::OwnUsers;
use crate::account::UserAccount;
use crate::agent::{described_server, option_file, passfile};
use crate::disk::{self, FileAccess};
use crate::error::{FileOperation, Result};

const AT_THE_END: &str = "Once all hosts are uninstalled, run this";

/// A server that cannot be examined does not keep the host from being uninstalled.
pub(super) fn plan<'a>(plan: &mut InstallPlan<'a>, host: &'a Host, server: &'a ServerPart) {
    if let Err(why) = plan_server(plan, host, server) {
        plan.note(format!(
            "{} was not examined: {why}\nBefore you delete {FILES}, make sure that a PostgreSQL \
             standby needs no .pgpass file there.\nA MySQL or MariaDB primary starts read-only until \
             you delete `read_only` from Pointsman's block in its option files.",
            server.address
        ));
    }
}

fn plan_server<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
) -> Result<()> {
    // The standbys may be using the rejoin's user.
    let users = OwnUsers::of(host, &server.cluster)?;
    let names = users.all().map(|it| it.name);
    let names = Vec::from_iter(names.filter(|it| *it != REJOIN_USER));
    let is_own = users.workflows.is_some();

    match host.cluster(&server.cluster)?.1.kind.database() {
        Some(DatabaseOptions::Postgres(options)) => {
            if is_own && postgres_target(host, server).is_some_and(|it| it.user == USER) {
                note_postgres_statements(plan, server, options, &names);
            }
            plan_files_of_standby(plan, host, server)
        }
        Some(DatabaseOptions::Mysql(_)) => plan_mysql(plan, host, server, &names),
        Some(DatabaseOptions::Redis(_)) if is_own => {
            plan.note(format!(
                "{AT_THE_END} on {}:\n  ACL DELUSER {}\n  CONFIG REWRITE",
                server.address,
                names.join(" ")
            ));
            Ok(())
        }
        Some(DatabaseOptions::Redis(_)) | None => Ok(()),
    }
}

fn note_postgres_statements(
    plan: &mut InstallPlan<'_>,
    server: &ServerPart,
    options: &PostgresOptions,
    roles: &[&str],
) {
    let roles = roles.join(", ");
    let mut text = format!(
        "{AT_THE_END} as a superuser on the primary of `{}`:\n  \
         DROP SCHEMA pointsman CASCADE;\n  DROP OWNED BY {roles};\n  DROP ROLE {roles};\n",
        server.cluster
    );

    if options.patroni.is_none() {
        text += "Run this on each server. Without a slot, a standby still needs `wal_keep_size`.\n";
        if options.replication == ReplicationMode::Synchronous {
            text += "  ALTER SYSTEM RESET synchronous_standby_names;\n";
        }
        text += "  ALTER SYSTEM RESET wal_receiver_timeout;\n  \
                 ALTER SYSTEM RESET wal_retrieve_retry_interval;\n  SELECT pg_reload_conf();\n\
                 A server that `--create-standby` has filled also has these settings in postgresql.conf.\n";
    }

    text += "Delete the block `pointsman install` from each pg_hba.conf";
    if server.agent.is_some() {
        text += &format!(
            ", except its lines with `replication`.\nIf `pg_stat_replication` shows no standby as \
             {REJOIN_USER}, delete those too, and drop that role in the same way"
        );
    }
    plan.note(text + ".");
}

/// A standby that has rejoined connects with a password, and perhaps a CA, in /etc/pointsman. It
/// finds a relative path in its data directory.
fn plan_files_of_standby<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
) -> Result<()> {
    let agent = server.agent.as_deref().unwrap_or_default();
    let account = host.record().database_user;
    let account = account.as_deref().and_then(UserAccount::find);
    let Some((described, account)) = described_server(Path::new(FILES), agent).zip(account) else {
        return Ok(());
    };

    let data = described.data;
    let path = data.join("postgresql.auto.conf");
    let earlier = read_settings(&account, &path)?;
    let needed = files_in_conninfo(&earlier);
    if needed.is_empty() {
        return Ok(());
    }

    let description = format!(
        "let {} replicate with copies of these files in {}:\n{}",
        server.address,
        data.display(),
        Vec::from_iter(needed).join("\n")
    );
    plan.add(description, move || {
        let mut text = read_settings(&account, &path)?;

        // The longest path first, because a shorter one may be its beginning.
        for file in files_in_conninfo(&text).into_iter().rev() {
            let name = passfile::name_in_data(Path::new(&file));
            account.act(|| {
                let content = File::open(&file).map_err(FileOperation::Read.failed_on(&file))?;
                disk::write(&data.join(&name), FileAccess::with_mode(0o600), content)
            })?;
            text = text.replace(&file, &name);
        }
        replace(&account, &path, &text)?;

        if let Ok(process) = process_of(host, server) {
            Psql::new(host, process, "postgres")?.reload()?;
        }
        Ok(())
    });
    Ok(())
}

/// The files below /etc/pointsman that a `primary_conninfo` in this text names.
fn files_in_conninfo(settings: &str) -> BTreeSet<String> {
    let lines = settings.lines().map(str::trim_start);
    let words = lines
        .filter(|line| line.starts_with("primary_conninfo"))
        .flat_map(|line| line.split([' ', '\'', '=']));
    let files = words.filter(|word| Path::new(word).starts_with(FILES));
    files.map(str::to_owned).collect()
}

/// Only Pointsman would make a restarted primary writable. A replica stays read-only.
fn plan_mysql<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
    users: &[&str],
) -> Result<()> {
    let process = process_of(host, server)?;
    let shell = Shell::open(host, process)?;
    let path = own_option_file(Path::new(&option_file(process)));

    if users.contains(&USER) {
        let accounts = shell.rows(&format!(
            "SELECT user, QUOTE(host) FROM mysql.user WHERE user IN ('{}')",
            users.join("', '")
        ))?;
        let accounts = Vec::from_iter(accounts.iter().map(|(user, at)| format!("{user}@{at}")));
        let lines = Vec::from_iter(accounts.chunks(3).map(|it| it.join(", ")));
        plan.note(format!(
            "{AT_THE_END} on the primary of `{}`:\n  DROP DATABASE pointsman;\n  DROP USER {};\n\
             Drop the accounts of {REJOIN_USER} too, unless `SHOW REPLICA STATUS` shows that user.\n\
             Pointsman's other options are in {}, and do no harm.",
            server.cluster,
            lines.join(",\n    "),
            path.display()
        ));
    }

    let facts = shell.rows("SELECT @@read_only IN ('0', 'OFF'), @@version")?;
    let Some((_, version)) = facts.first().filter(|(is_writable, _)| is_writable == "1") else {
        return Ok(());
    };

    let owner = UserAccount::of_directory(&path.with_file_name(""));
    let owner = owner.map_err(FileOperation::Read.failed_on(&path))?;
    let earlier = read_settings(&owner, &path)?;
    if !earlier.contains(READ_ONLY) {
        return Ok(());
    }

    let is_mysql = !version.contains("MariaDB");
    let description = format!(
        "delete `read_only` from {}, so that the primary {} accepts writes after a restart.\n\
         It then does so even after a failover, so uninstall the sites too.",
        path.display(),
        server.address
    );
    plan.add(description, move || {
        if is_mysql {
            shell.change(
                "RESET PERSIST IF EXISTS super_read_only; RESET PERSIST IF EXISTS read_only;",
            )?;
        }
        Ok(replace(&owner, &path, &earlier.replace(READ_ONLY, ""))?)
    });
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_connection_of_a_standby_needs_files() {
        let settings = "ssl_ca_file = '/etc/pointsman/own.pem'\nprimary_conninfo = 'user=a \
                        passfile=''/etc/pointsman/a.pgpass'' sslkey=/etc/pointsman2/key \
                        sslrootcert=/etc/pointsman/ca.pem'\n";
        assert_eq!(
            Vec::from_iter(files_in_conninfo(settings)),
            ["/etc/pointsman/a.pgpass", "/etc/pointsman/ca.pem"]
        );
    }
}
