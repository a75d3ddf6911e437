//! Grants Pointsman's PostgreSQL roles what they lack, for example after a major upgrade.

use std::rc::Rc;

use pointsman_bundle::ServerPart;
use pointsman_config::ClusterKind;
use pointsman_io::postgres::literal;
use pointsman_scaffold::grants::ACCESS_FILES;
use pointsman_workflow::DatabaseOp;

use super::host::Host;
use super::plan::InstallPlan;
use super::psql::Psql;
use super::server::has_agents;
use crate::error::Result;

/// From version 15 on, a rewind can ask for its checkpoint.
const CHECKPOINT: &str = "
    SELECT 'GRANT pg_checkpoint TO pointsman_rejoin;' FROM pg_roles AS own, pg_roles AS wanted
     WHERE own.rolname = 'pointsman_rejoin' AND wanted.rolname = 'pg_checkpoint'
       AND NOT pg_has_role(own.oid, wanted.oid, 'MEMBER');";

/// `psql` is a session at the primary. `has_roles`: this plan does not create the roles, which
/// would get their privileges with that.
pub(super) fn plan<'a>(
    plan: &mut InstallPlan<'a>,
    host: &'a Host,
    server: &'a ServerPart,
    psql: &Rc<Psql>,
    has_roles: bool,
) -> Result<()> {
    let (id, cluster) = host.cluster(&server.cluster)?;
    let mut statements = String::new();

    if has_roles && let Some(op) = DatabaseOp::for_inspection(&host.config, id) {
        let lacking = psql.run(&format!("{CHECKPOINT}{}", unfenceable_roles(&op)))?;
        statements.extend(lacking.lines().map(|line| format!("{line}\n")));
    }

    let is_under_patroni =
        matches!(&cluster.kind, ClusterKind::Postgres(it) if it.patroni.is_some());
    if has_agents(host, &server.cluster) && !is_under_patroni && lacks_function(psql, has_roles)? {
        statements += ACCESS_FILES;
    }

    if statements.is_empty() {
        return Ok(());
    }
    let psql = Rc::clone(psql);
    let description = format!(
        "give Pointsman's roles on {} these privileges:\n{statements}",
        server.address
    );
    plan.add(description, move || {
        psql.run(&format!("BEGIN;\n{statements}COMMIT;\n"))?;
        Ok(())
    });
    Ok(())
}

/// Roles that were created by hand may have no schema yet.
fn lacks_function(psql: &Psql, has_roles: bool) -> Result<bool> {
    const LACKS: &str = "
        SELECT to_regnamespace('pointsman') IS NOT NULL
               AND to_regprocedure('pointsman.access_files()') IS NULL";
    Ok(!has_roles || psql.run(LACKS)? == "t")
}

/// From version 16 on, a fence needs the ADMIN option on each role that it locks out. The query
/// returns a statement for each role that `workflow ready` would name.
fn unfenceable_roles(op: &DatabaseOp) -> String {
    let array = |names: &[String]| {
        let names = Vec::from_iter(names.iter().map(|it| literal(it)));
        format!("ARRAY[{}]::text[]", names.join(", "))
    };
    let condition = if op.application.roles.is_empty() {
        "app.rolcanlogin AND NOT app.rolreplication".to_owned()
    } else {
        format!("app.rolname = ANY ({})", array(&op.application.roles))
    };

    format!(
        "SET standard_conforming_strings = on;
         SELECT format('GRANT %I TO pointsman WITH ADMIN OPTION, INHERIT FALSE, SET FALSE;', app.rolname)
           FROM pg_roles AS own, pg_roles AS app
          WHERE current_setting('server_version_num')::int >= 160000 AND own.rolname = 'pointsman'
            AND {condition} AND app.rolname <> ALL ({}) AND app.oid <> own.oid AND NOT app.rolsuper
            AND NOT pg_has_role(own.oid, app.oid, 'MEMBER WITH ADMIN OPTION')
            AND NOT pg_has_role(app.oid, own.oid, 'MEMBER') ORDER BY 1;",
        array(&op.unfenced_roles())
    )
}
