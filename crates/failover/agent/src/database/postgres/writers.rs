//! Finds clients that could still write on a fenced server: roles that the fence does not shut out,
//! and subscriptions.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::listed;
use pointsman_io::postgres::SqlFailure;
use pointsman_promotion::{Concern, Defect, FenceRecord};
use pointsman_workflow::DatabaseOp;

use super::node::Node;
use super::record::quoted;
use crate::database::task::Task;

/// A session counts if it lasts this long, so that one query of a script does not stop a move. What
/// short sessions commit after the fence is detected before the promotion.
const LASTING: Duration = Duration::from_millis(500);
/// The maximum number of pairs of role and database whose privileges are examined.
const EXAMINED_MAX: usize = 20;

/// A client session of a role that the fence does not shut out.
#[derive(Clone, PartialEq, Eq, Debug)]
struct Client {
    pid: i32,
    role: String,
    database: String,
    is_superuser: bool,
    has_replication: bool,
}

/// What earlier inspections in one session have found. Clients wait during the inspection after the
/// fence, so that one repeats neither the logins nor the pause.
#[derive(Debug, Default)]
pub(super) struct KnownClients {
    /// By role and database.
    may_write: BTreeMap<(String, String), bool>,
    /// The sessions that were found to last; `None` before the first inspection.
    lasting: Option<Vec<Client>>,
}

/// `fenced`: the roles that the fence shuts out.
pub(super) async fn outside_fence(
    node: &mut Node,
    task: Task<'_>,
    fenced: &[String],
) -> Result<Vec<Defect>, SqlFailure> {
    const SUBSCRIPTIONS: &str = "
        SELECT subname::text, datname::text FROM pg_subscription JOIN pg_database ON pg_database.oid = subdbid
         WHERE subenabled ORDER BY 1";
    let name = task.op.name_of(&node.spec);
    let mut defects = Vec::new();
    for (role, clients) in writing(node, task, fenced).await? {
        let (why, fix) = explain(task.op, &clients[0]);

        let pids: Vec<String> = clients
            .iter()
            .map(|client| client.pid.to_string())
            .collect();
        let what = format!(
            "{name}: role `{role}` has client sessions ({}) and {why}, so the fence would not stop \
             it and a planned move could lose its commits: {fix}",
            listed(&pids)
        );
        defects.push(Defect::new(Concern::Bypass, what));
    }

    for row in node
        .session
        .query(SUBSCRIPTIONS, &[], task.statement())
        .await?
    {
        let subscription: &str = row.get(0);
        let database: &str = row.get(1);
        let what = format!(
            "{name}: subscription `{subscription}` would continue to consume its publisher's \
             changes after the fence, and the new primary would never get them. Before a planned \
             move, run ALTER SUBSCRIPTION {} DISABLE in database {database}, and enable it on the \
             new primary afterwards",
            quoted(subscription)
        );
        defects.push(Defect::new(Concern::Bypass, what));
    }

    Ok(defects)
}

/// Why the fence does not stop a client, and what to do about it.
fn explain(op: &DatabaseOp, client: &Client) -> (&'static str, &'static str) {
    let why = if client.is_superuser {
        "is a superuser"
    } else if client.has_replication {
        "has REPLICATION and may write"
    } else if op.application.readers.contains(&client.role) {
        return (
            "is in `application.readers` but may write",
            "remove it there, or revoke its privileges",
        );
    } else {
        return (
            "is not in `application.roles` and may write",
            "add it there, or stop that client",
        );
    };

    let fix = if op.cloud().is_some() {
        "stop that client, or name the role in `provider_roles`"
    } else if op.is_plain_postgres() {
        "stop that client, or let an agent on that host shut the server down, which it does only \
         while all listed servers answer"
    } else {
        "stop that client, or give it an ordinary role"
    };
    (why, fix)
}

/// The lasting sessions that can write, by role.
async fn writing(
    node: &mut Node,
    task: Task<'_>,
    fenced: &[String],
) -> Result<BTreeMap<String, Vec<Client>>, SqlFailure> {
    let mut writing = Vec::new();
    for client in clients(node, task, fenced).await? {
        let pair = (client.role.clone(), client.database.clone());
        let examined = &node.known_clients.may_write;
        if !client.is_superuser && !examined.contains_key(&pair) && examined.len() < EXAMINED_MAX {
            let may_write = may_write(node, task, &client.role, &client.database).await;
            let examined = &mut node.known_clients.may_write;
            examined.insert(pair.clone(), may_write.unwrap_or(true));
        }

        if node.known_clients.may_write.get(&pair) != Some(&false) {
            writing.push(client);
        }
    }

    let is_fenced = node.record.as_ref().is_some_and(FenceRecord::is_fence);
    match &node.known_clients.lasting {
        Some(lasting) if is_fenced => writing.retain(|client| lasting.contains(client)),
        _ if writing.is_empty() || task.deadline.sleep(LASTING).await.is_err() => {}
        _ => {
            let later = clients(node, task, fenced).await?;
            writing.retain(|client| later.contains(client));
        }
    }
    node.known_clients.lasting = Some(writing.clone());

    let mut by_role: BTreeMap<String, Vec<Client>> = BTreeMap::new();
    for client in writing {
        by_role.entry(client.role.clone()).or_default().push(client);
    }

    Ok(by_role)
}

async fn clients(
    node: &Node,
    task: Task<'_>,
    fenced: &[String],
) -> Result<Vec<Client>, SqlFailure> {
    // Without pg_monitor the type of a session is not visible. A manager's sessions commit nothing
    // of applications. A standby's slot sync worker has the standby's name if that is set, so its
    // queries identify it.
    const CLIENTS: &str = "
        SELECT pid, rolname::text, datname::text, rolsuper, rolreplication
          FROM pg_stat_activity JOIN pg_roles ON pg_roles.oid = usesysid
         WHERE datname IS NOT NULL AND coalesce(backend_type, 'client backend') IN ('client backend', 'pg_cron')
           AND pid NOT IN (SELECT pid FROM pg_stat_replication) AND NOT rolname = ANY ($1::text[])
           AND NOT (rolname = session_user AND application_name LIKE 'pointsman%')
           AND NOT (rolreplication AND application_name = 'pointsman rejoin')
           AND NOT (usesysid IN (SELECT usesysid FROM pg_stat_replication)
                   AND (application_name LIKE '%slotsync worker'
                        OR coalesce(query, '') ~ '^SELECT .* FROM pg_catalog.pg_replication_slots WHERE (failover|slot_type=)'))
          AND NOT ($2 AND application_name ~ '^(Patroni|cnpg[-_])')
         ORDER BY pid";
    let mut ignored = [fenced, task.op.provider_roles()].concat();
    ignored.extend(task.op.monitor_roles());
    let rows = node
        .session
        .query(
            CLIENTS,
            &[&ignored, &task.op.is_managed()],
            task.statement(),
        )
        .await?;
    let client = |row: &tokio_postgres::Row| Client {
        pid: row.get(0),
        role: row.get(1),
        database: row.get(2),
        is_superuser: row.get(3),
        has_replication: row.get(4),
    };
    Ok(rows.iter().map(client).collect())
}

/// Whether a role may change any table of a database.
pub(super) async fn may_write(
    node: &Node,
    task: Task<'_>,
    role: &str,
    database: &str,
) -> Result<bool, SqlFailure> {
    const MAY_WRITE: &str = "
        SELECT EXISTS (SELECT FROM pg_catalog.pg_class AS class JOIN pg_catalog.pg_namespace AS schema ON schema.oid = relnamespace
                        WHERE relkind IN ('r', 'p', 'v') AND relpersistence = 'p'
                          AND nspname NOT IN ('pg_catalog', 'information_schema', 'pointsman')
                          AND (pg_catalog.has_table_privilege($1::name, class.oid, 'DELETE, TRUNCATE')
                               OR pg_catalog.has_any_column_privilege($1::name, class.oid, 'INSERT, UPDATE')))";
    let session = node.another_session(task, database).await?;
    Ok(session
        .row(MAY_WRITE, &[&role], task.statement())
        .await?
        .get(0))
}
