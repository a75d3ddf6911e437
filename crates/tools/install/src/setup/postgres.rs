//! Prepares a PostgreSQL server: its roles, `pg_hba.conf` and its settings.

use std::path::PathBuf;
use std::rc::Rc;

use pointsman_agent::ServerProcess;
use pointsman_base::SecretRef;
use pointsman_bundle::server_settings::{
    ReportedSettings, WAL_LOG_HINTS, WantedSetting, of_postgres,
};
use pointsman_bundle::{ServerPart, with_block};
use pointsman_config::{Conninfo, HostPort, PostgresOptions, PostgresTls, ReplicationMode};
use pointsman_io::postgres::literal;
use pointsman_scaffold::grants::{self, MONITOR_USER, Password, REJOIN_USER, USER};
use pointsman_scaffold::{REJOIN_PASSWORD, System};
use pointsman_workflow::DatabaseOp;

use super::host::{Host, reveal};
use super::network::admitted_by;
use super::plan::InstallPlan;
use super::postgres_grants;
use super::psql::Psql;
use super::server::{
    ADMINISTRATOR_HINT, ensure_replaceable, has_agents, keep_copy, postgres_target, process_of,
    read_settings,
};
use super::users::{OwnUsers, plan_new_passwords, with_new_password};
use crate::error::{Result, failure, refusal};

const FACTS: &str = "
    SELECT name, setting FROM pg_settings WHERE name ~ '^(wal_|allow_alter_system$|data_checksums$|hba_file$|server_version_num$)'
    UNION ALL SELECT 'pending ' || name, setting FROM pg_file_settings
    UNION ALL SELECT 'in recovery', pg_is_in_recovery()::text
    UNION ALL SELECT 'role ' || rolname, left(coalesce(rolpassword, ''), 3) FROM pg_authid
        WHERE rolname LIKE 'pointsman%'";

/// Patroni begins the files that it writes with a warning that has this text.
const BY_PATRONI: &str = "overwritten by Patroni";

struct Preparation<'a> {
    host: &'a Host,
    server: &'a ServerPart,
    options: &'a PostgresOptions,
    psql: Rc<Psql>,
    facts: ReportedSettings,
}

pub(super) fn plan<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
    options: &'a PostgresOptions,
) -> Result<()> {
    let target = postgres_target(host, server)
        .ok_or_else(|| refusal!("the configuration lacks this server"))?;
    let process = process_of(host, server)?;
    let psql = Psql::new(host, process, &target.database)?;
    let facts = psql.pairs(FACTS).map_err(|why| {
        why.during(format_args!("cannot ask {} as a superuser", server.address))
            .followed_by(ADMINISTRATOR_HINT)
    })?;

    let preparation = Preparation {
        host,
        server,
        options,
        psql: Rc::new(psql),
        facts,
    };

    // A configuration that was written by hand may have users of its own.
    if target.user == USER && options.password.is_some() {
        preparation.plan_roles(plan)?;
        if preparation.is_primary() {
            let has_roles = !preparation.lacks_role(USER);
            postgres_grants::plan(plan, host, server, &preparation.psql, has_roles)?;
        }
        preparation.plan_passwords(plan)?;
        preparation.plan_rules(plan, target.tls)?;
    }
    preparation.plan_settings(plan, process)?;
    if options.replication == ReplicationMode::Synchronous {
        preparation.plan_synchronous_grants(plan, target.user == USER)?;
        preparation.plan_standby_name(plan)?;
    }
    Ok(())
}

impl<'a> Preparation<'a> {
    fn lacks_role(&self, name: &str) -> bool {
        !self.facts.contains_key(&format!("role {name}"))
    }

    /// A standby gets the roles by replication. An existing role keeps its privileges.
    fn plan_roles(&self, plan: &mut InstallPlan<'a>) -> Result<()> {
        if !self.is_primary() {
            return Ok(());
        }

        let system = System::Postgres;
        let users = OwnUsers::of(self.host, &self.server.cluster)?;
        let mut shown = String::new();
        let mut statements = String::new();
        if let Some(own) = &users.workflows
            && self.lacks_role(USER)
        {
            let heartbeat = users.heartbeat.as_ref().unwrap_or(own);
            shown += &grants::statements(
                system,
                Password::InFile(&own.file()),
                Password::InFile(&heartbeat.file()),
            );
            statements += &grants::statements(
                system,
                Password::Is(&verifier(&own.password)?),
                Password::Is(&verifier(&heartbeat.password)?),
            );
        }
        if let Some(monitor) = &users.monitor
            && self.lacks_role(MONITOR_USER)
        {
            shown += &grants::monitor(system, Password::InFile(&monitor.file()));
            statements += &grants::monitor(system, Password::Is(&verifier(&monitor.password)?));
        }
        if let Some(password) = self.host.secret_file(REJOIN_PASSWORD)
            && self.lacks_role(REJOIN_USER)
        {
            shown += &grants::rejoin(system, Password::InFile(REJOIN_PASSWORD));
            statements += &grants::rejoin(system, Password::Is(&verifier(&password)?));
        }

        if !statements.is_empty() {
            let psql = Rc::clone(&self.psql);
            let description = format!(
                "create Pointsman's roles on {}:\n{shown}",
                self.server.address
            );
            plan.add(description, move || {
                psql.run(&format!("BEGIN;\n{statements}COMMIT;\n"))?;
                Ok(())
            });
        }
        Ok(())
    }

    /// A standby gets the passwords by replication.
    fn plan_passwords(&self, plan: &mut InstallPlan<'a>) -> Result<()> {
        if !self.is_primary() {
            return Ok(());
        }

        let address = &self.server.address;
        let users = with_new_password(self.host, &self.server.cluster, address)?;
        let mut statements = String::new();
        for user in &users {
            let verifier = verifier(&user.password)?;
            statements += &format!("ALTER ROLE {} PASSWORD '{verifier}';\n", user.name);
        }

        let psql = Rc::clone(&self.psql);
        plan_new_passwords(plan, self.host, address, users, move || {
            psql.run(&format!("BEGIN;\n{statements}COMMIT;\n"))
                .map(drop)
        });
        Ok(())
    }

    fn plan_rules(&self, plan: &mut InstallPlan<'a>, tls: PostgresTls) -> Result<()> {
        let kind = match tls {
            PostgresTls::Disable | PostgresTls::Allow | PostgresTls::Prefer => "host",
            PostgresTls::Require | PostgresTls::VerifyCa | PostgresTls::VerifyFull => "hostssl",
        };
        // SCRAM would lock out a role whose password is stored as an MD5 hash.
        let has_md5 = self
            .facts
            .iter()
            .any(|(name, it)| name.starts_with("role ") && it == "md5");
        let method = if has_md5 { "md5" } else { "scram-sha-256" };
        let has_monitor = OwnUsers::of(self.host, &self.server.cluster)?
            .monitor
            .is_some();
        let admitted = admitted_by(self.host.manifest(), &self.server.cluster)?;
        let rules = admitted.postgres_rules(kind, method, has_monitor);

        let path = PathBuf::from(
            self.facts
                .get("hba_file")
                .ok_or_else(|| refusal!("the server hides `hba_file`"))?,
        );
        let account = &self.psql.account;
        let earlier = read_settings(account, &path)?;
        if rules.lines().all(|rule| earlier.contains(rule)) && earlier.contains(BY_PATRONI) {
            return Ok(());
        }
        if earlier.contains(BY_PATRONI) {
            plan.note(format!(
                "Patroni manages pg_hba.conf. Unless its rules admit these hosts, add them to \
                 `postgresql.pg_hba` with `patronictl edit-config`:\n{rules}"
            ));
            return Ok(());
        }

        // The first rule that matches decides, and these match only Pointsman's roles.
        let text = with_block(&earlier, &rules, true)
            .map_err(|why| refusal!("{}: {why}", path.display()))?;
        if text == earlier {
            return Ok(());
        }
        if ensure_replaceable(account, &path).is_err() {
            if !rules.lines().all(|rule| earlier.contains(rule)) {
                plan.note(format!(
                    "{} may not replace {}. Add these lines at its top, and reload the server:\n{rules}",
                    account.user(),
                    path.display()
                ));
            }
            return Ok(());
        }

        // The server would keep its old rules.
        let errors = self.psql.rule_errors()?;
        if !errors.is_empty() {
            return Err(refusal!(
                "{} has errors, so correct it first:\n{errors}",
                path.display()
            ));
        }

        let psql = Rc::clone(&self.psql);
        let description = format!(
            "put these rules into {}, and reload the server:\n{rules}",
            path.display()
        );
        plan.add(description, move || {
            psql.replace_rules(&path, &earlier, &text)?;
            Ok(psql.reload()?)
        });
        Ok(())
    }

    /// PostgreSQL 17 can forbid it, for servers whose files a tool manages.
    fn allows_alter_system(&self) -> bool {
        self.facts
            .get("allow_alter_system")
            .is_none_or(|it| it != "off")
    }

    fn is_primary(&self) -> bool {
        self.facts
            .get("in recovery")
            .is_some_and(|it| it == "false")
    }

    /// A standby gets the grants by replication. `has_own_role`: the configuration names the role
    /// that `install` creates.
    fn plan_synchronous_grants(
        &self,
        plan: &mut InstallPlan<'a>,
        has_own_role: bool,
    ) -> Result<()> {
        const GRANTED: &str = "
            SELECT has_parameter_privilege('pointsman', 'synchronous_standby_names', 'ALTER SYSTEM')
                   AND has_function_privilege('pointsman', 'pg_reload_conf()', 'EXECUTE')";
        let address = &self.server.address;
        let version = self.facts.get("server_version_num");
        if version.and_then(|it| it.parse::<u32>().ok()) < Some(150_000) {
            return Err(refusal!(
                "`replication: synchronous` needs PostgreSQL 15 or later: upgrade {address}, or \
                 remove that key"
            ));
        }

        if !self.allows_alter_system() && self.options.patroni.is_none() {
            return Err(refusal!(
                "`replication: synchronous` needs ALTER SYSTEM, but {address} has \
                 `allow_alter_system = off`: turn that setting on, or remove that key"
            ));
        }

        if !has_own_role || self.options.password.is_none() || !self.is_primary() {
            return Ok(());
        }
        if !self.lacks_role(USER) && self.psql.run(GRANTED)? == "t" {
            return Ok(());
        }

        let psql = Rc::clone(&self.psql);
        let description = format!(
            "let Pointsman manage the synchronous replication of {address}:\n{}",
            grants::SYNCHRONOUS
        );
        plan.add(description, move || {
            psql.run(grants::SYNCHRONOUS)?;
            Ok(())
        });
        Ok(())
    }

    /// A primary gets its name from the rejoin that makes it a standby.
    fn plan_standby_name(&self, plan: &mut InstallPlan<'a>) -> Result<()> {
        let address = &self.server.address;
        let (cluster, _) = self.host.cluster(&self.server.cluster)?;
        let Some(op) = DatabaseOp::for_inspection(&self.host.config, cluster) else {
            return Ok(());
        };
        let Some(server) = op.position_of(&address.to_string()) else {
            return Ok(());
        };
        if self.is_primary() {
            return Ok(());
        }

        let name = op.standby_name(&op.nodes[server]);
        let current = self.psql.run("SHOW primary_conninfo")?;
        let Some(conninfo) = Conninfo::parse(&current)
            .filter(|it| it.has("host") || it.has("hostaddr") || it.has("service"))
        else {
            plan.note(format!(
                "Add application_name={name} to the primary_conninfo of {address}, and reload it."
            ));
            return Ok(());
        };
        if conninfo.clone().take("application_name").as_ref() == Some(&name) {
            return Ok(());
        }

        // The statement may have a password, so it is not shown.
        let value = literal(&conninfo.with("application_name", &name).reveal());
        let statements = format!(
            "SET standard_conforming_strings = on;\nALTER SYSTEM SET primary_conninfo = {value};\n"
        );
        let psql = Rc::clone(&self.psql);
        let description = format!(
            "add application_name={name} to the primary_conninfo of {address}, which then \
             reconnects"
        );
        plan.add(description, move || {
            psql.run(&statements)?;
            Ok(psql.reload()?)
        });
        Ok(())
    }

    fn plan_settings(&self, plan: &mut InstallPlan<'a>, process: ServerProcess) -> Result<()> {
        let address = &self.server.address;
        let (_, cluster) = self.host.cluster(&self.server.cluster)?;
        let fast_fence = cluster.failover_after.filter(|it| it.has_fast_fence());
        let rejoins = has_agents(self.host, &self.server.cluster);

        let mut wanted = of_postgres(&self.facts, rejoins, fast_fence.map(|it| it.get()));
        if let Some(patroni) = &self.options.patroni {
            note_for_patroni(plan, &wanted, patroni.spans_regions);
            return Ok(());
        }

        if wanted.contains(&WAL_LOG_HINTS) {
            plan.note(format!(
                "`wal_log_hints` takes effect when you next restart {address}. Until then, a rejoin \
                 after a failover copies all data."
            ));
        }
        if self
            .facts
            .get("pending wal_log_hints")
            .is_some_and(|it| it == "on")
        {
            wanted.retain(|it| *it != WAL_LOG_HINTS);
        }
        if wanted.is_empty() {
            return Ok(());
        }

        if !self.allows_alter_system() {
            note_for_file(plan, address, &wanted);
            return Ok(());
        }

        let statements = String::from_iter(wanted.iter().map(
            |WantedSetting {
                 name,
                 value,
                 reason,
             }| { format!("ALTER SYSTEM SET {name} = '{value}';  -- {reason}\n") },
        ));
        let psql = Rc::clone(&self.psql);
        let description = format!("change the settings of {address}, and reload it:\n{statements}");
        plan.add(description, move || {
            let data = process
                .directory()
                .ok_or_else(|| failure!("the server has just stopped"))?;
            keep_copy(&psql.account, &data.join("postgresql.auto.conf"))?;
            psql.run(&statements)?;
            Ok(psql.reload()?)
        });
        Ok(())
    }
}

/// The SCRAM verifier of a password, which the server stores as it is. It also serves `md5` rules in
/// `pg_hba.conf`, for which the server then uses SCRAM.
fn verifier(secret: &SecretRef) -> Result<String> {
    let password = reveal(secret)?;

    // The agent's password file has one line for each login.
    if password.contains(char::is_control) {
        return Err(refusal!(
            "the password in {secret} has a line break or another control character: choose \
             another one"
        ));
    }
    Ok(postgres_protocol::password::scram_sha_256(
        password.as_bytes(),
    ))
}

fn note_for_file(plan: &mut InstallPlan<'_>, address: &HostPort, wanted: &[WantedSetting]) {
    let lines = wanted
        .iter()
        .map(|it| format!("{} = '{}'  # {}\n", it.name, it.value, it.reason));
    plan.note(format!(
        "{address} has `allow_alter_system = off`. Put these settings into its postgresql.conf, and \
         reload it:\n{}",
        String::from_iter(lines)
    ));
}

fn note_for_patroni(plan: &mut InstallPlan<'_>, wanted: &[WantedSetting], spans_regions: bool) {
    if wanted.is_empty() {
        return;
    }

    let parameters = wanted
        .iter()
        .map(|it| format!("    {}: \"{}\"  # {}\n", it.name, it.value, it.reason));
    plan.note(format!(
        "Patroni manages the settings. Add these with `patronictl edit-config`, once for each \
         Patroni cluster:\npostgresql:\n  parameters:\n{}{}",
        String::from_iter(parameters),
        pointsman_scaffold::rewind_under_patroni(spans_regions)
    ));
}
