//! The privileges that Pointsman's database role lacks, and the statements that grant them.
//!
//! Privileges are granted on the writer and reach the standbys through the log, so they cannot be
//! granted after the writer has failed.

use pointsman_io::postgres::SqlFailure;
use pointsman_promotion::{Concern, Defect};
use tokio_postgres::types::FromSql;

use super::node::Node;
use super::record::quoted;
use crate::database::task::Task;

/// From this version on, CREATEROLE can alter only roles for which one has the ADMIN option.
pub(super) const ADMIN_OPTION_SINCE: i32 = 160_000;

/// A member without INHERIT has none of the privileges of the role that it belongs to; USAGE checks
/// that. `strangers` omits superusers and the session's own role: no grant allows shutting them
/// out, and the administrator of a superuser could become a superuser.
const QUESTION: &str = "
SELECT current_setting('server_version_num')::int AS version, rolsuper AS superuser, rolcreaterole AS alters,
       rolinherit AS inherits,
       pg_has_role(rolname, 'pg_signal_backend', 'USAGE') AS signals,
       pg_has_role(rolname, 'pg_monitor', 'USAGE') AS monitors,
       has_function_privilege(rolname, 'pg_promote(boolean,integer)', 'EXECUTE') AS promotes,
       (to_regnamespace('pointsman') IS NOT NULL
           OR has_database_privilege(rolname, current_database(), 'CREATE')) AS writes_down,
       (SELECT NOT has_schema_privilege(rolname, space.oid, 'CREATE') AND count(own.oid) < 2
               OR coalesce(bool_or(NOT has_table_privilege(rolname, own.oid, 'INSERT')), false)
        FROM pg_namespace AS space
             LEFT JOIN pg_class AS own ON relnamespace = space.oid AND relname IN ('fence', 'fenced_role')
        WHERE nspname = 'pointsman' GROUP BY space.oid) AS lacks_schema,
       ARRAY(SELECT role.rolname::text FROM pg_roles AS role
              WHERE CASE WHEN cardinality($1::text[]) > 0 THEN role.rolname = ANY ($1::text[])
                         ELSE role.rolcanlogin AND NOT role.rolreplication
                          AND role.rolname NOT IN ('cnpg_metrics_exporter', 'cnpg_pooler_pgbouncer') END
                AND role.oid <> me.oid AND NOT role.rolsuper AND role.rolname <> ALL ($2::text[])
                AND NOT pg_has_role(me.rolname, role.oid, 'MEMBER WITH ADMIN OPTION')
              ORDER BY 1) AS strangers,
       EXISTS (SELECT FROM pg_roles AS monitor, pg_namespace AS space
                WHERE monitor.rolname = $3::text AND nspname = 'pointsman'
                  AND NOT (has_schema_privilege(monitor.oid, space.oid, 'USAGE')
                           AND NOT EXISTS (SELECT FROM pg_class AS own
                                            WHERE relnamespace = space.oid AND relname IN ('fence', 'fenced_role')
                                              AND NOT has_table_privilege(monitor.oid, own.oid, 'SELECT'))))
           AS hides_fence,
       EXISTS (SELECT FROM pg_roles AS monitor WHERE monitor.rolname = $3::text
                  AND NOT pg_has_role(monitor.oid, 'pg_read_all_stats', 'USAGE')) AS hides_replication
  FROM pg_roles AS me WHERE rolname = session_user";

impl Node {
    /// Every privilege that is missing on this node.
    pub(super) async fn lacking(&self, task: Task<'_>) -> Result<Vec<Defect>, SqlFailure> {
        let monitor = task.op.application.monitor.as_deref();
        let row = self
            .session
            .row(
                QUESTION,
                &[
                    &task.op.application.roles,
                    &task.op.unfenced_roles(),
                    &monitor,
                ],
                task.statement(),
            )
            .await?;
        let is = |column: &str| get::<bool>(&row, column);
        let version: i32 = row.try_get("version").unwrap_or_default();
        let mut lacking = Vec::new();
        if let Some(monitor) = monitor
            && is("hides_fence")
        {
            lacking.push(self.fence_is_hidden_from(monitor));
        }
        if let Some(monitor) = monitor
            && is("hides_replication")
        {
            lacking.push(self.replication_is_hidden_from(monitor));
        }
        if is("superuser") {
            return Ok(lacking);
        }

        let user = quoted(&self.spec.target.user);
        let mut lacks = |needed: bool, what: &str, grant: String| {
            let concern = if needed {
                Concern::Access
            } else {
                Concern::Note
            };
            let what = format!("{}: {user} may not {what}", self.region());
            lacking.push(Defect::new(concern, what).fix_on_writer(format!("{grant};")));
        };

        if !is("alters") {
            lacks(
                true,
                "take logins and give them back",
                format!("ALTER ROLE {user} CREATEROLE"),
            );
        }

        // A role without INHERIT gets the privileges of a membership only if the grant itself says
        // so.
        let by_grant = version >= ADMIN_OPTION_SINCE && !is("inherits");
        let with = if by_grant { " WITH INHERIT TRUE" } else { "" };
        if !is("signals") {
            lacks(
                true,
                "end sessions",
                format!("GRANT pg_signal_backend TO {user}{with}"),
            );
        }

        if !is("monitors") {
            lacks(
                false,
                "read the replication status of standbys",
                format!("GRANT pg_monitor TO {user}{with}"),
            );
        }

        if !(by_grant || is("inherits") || (is("signals") && is("monitors"))) {
            lacks(
                true,
                "use the privileges of the roles that it is a member of",
                format!("ALTER ROLE {user} INHERIT"),
            );
        }

        if !is("promotes") && !task.op.is_managed() {
            let grant = format!("GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO {user}");
            lacks(
                true,
                "promote (a cloud service needs `promote_with` instead)",
                grant,
            );
        }

        if !is("writes_down") {
            let database = quoted(&self.spec.target.database);
            lacks(
                true,
                "write the fence record",
                format!("GRANT CREATE ON DATABASE {database} TO {user}"),
            );
        }

        if is("lacks_schema") {
            let grant = format!(
                "GRANT ALL ON SCHEMA pointsman TO {user}; GRANT ALL ON ALL TABLES IN SCHEMA \
                 pointsman TO {user}"
            );
            lacks(true, "write in the schema `pointsman`", grant);
        }

        if version >= ADMIN_OPTION_SINCE {
            for role in get::<Vec<String>>(&row, "strangers") {
                let grant = format!(
                    "GRANT {} TO {user} WITH ADMIN OPTION, INHERIT FALSE, SET FALSE",
                    quoted(&role)
                );
                lacks(true, &format!("take the login of {role}"), grant);
            }
        }

        Ok(lacking)
    }

    fn replication_is_hidden_from(&self, monitor: &str) -> Defect {
        let monitor = quoted(monitor);
        let what = format!(
            "{}: {monitor} may not read the state of replication, so the checks would miss commits \
             that wait for a standby",
            self.region()
        );
        Defect::new(Concern::Note, what)
            .fix_on_writer(format!("GRANT pg_read_all_stats TO {monitor};"))
    }

    fn fence_is_hidden_from(&self, monitor: &str) -> Defect {
        let monitor = quoted(monitor);
        let user = quoted(&self.spec.target.user);
        let what = format!(
            "{}: {monitor} may not read the schema `pointsman`, so the checks would take a fenced \
             server for a writer",
            self.region()
        );
        Defect::new(Concern::Note, what).fix_on_writer(format!(
            "GRANT USAGE ON SCHEMA pointsman TO {monitor}; GRANT SELECT ON ALL TABLES IN SCHEMA \
             pointsman TO {monitor}; ALTER DEFAULT PRIVILEGES FOR ROLE {user} IN SCHEMA pointsman \
             GRANT SELECT ON TABLES TO {monitor};"
        ))
    }
}

fn get<'a, T: FromSql<'a> + Default>(row: &'a tokio_postgres::Row, column: &str) -> T {
    row.try_get(column).unwrap_or_default()
}
