//! Finds the publications that include Pointsman's own tables. A logical subscriber stops at the
//! first change of a table that it lacks.

use pointsman_io::postgres::{SqlFailure, literal};
use pointsman_promotion::{Concern, Defect};

use super::node::Node;
use super::record::{FENCE_TABLE, FENCED_ROLE_TABLE, quoted};
use crate::database::task::Task;

/// Subscribers get this table even if there is no heartbeat, so that adding one later does not stop
/// them.
const HEARTBEAT_TABLE: &str = "pointsman.heartbeat (written_at timestamptz, site text, \
                               transaction_id bigint, PRIMARY KEY (written_at, site))";

/// Pointsman cannot see the subscribers, so the operator confirms at the end of the publication's
/// comment that they have the tables. The text continues with the subscribers' slots, so that a
/// later subscriber is noticed.
const CONFIRMATION: &str = "Subscribers have the tables of Pointsman. Slots:";

const PUBLICATIONS: &str = "
    SELECT pubname::text AS name, puballtables AS has_all_tables,
           coalesce(obj_description(publication.oid, 'pg_publication'), '') AS comment,
           ARRAY(SELECT relname::text FROM pg_publication_rel JOIN pg_class ON pg_class.oid = prrelid
                  WHERE prpubid = publication.oid AND relnamespace = to_regnamespace('pointsman') ORDER BY 1) AS tables
      FROM pg_publication AS publication WHERE pubinsert OR pubupdate OR pubdelete ORDER BY 1";

/// The catalog exists from PostgreSQL 15 on.
const WITH_SCHEMA: &str = "
    SELECT pubname::text FROM pg_publication_namespace JOIN pg_publication ON pg_publication.oid = pnpubid
     WHERE pnnspid = to_regnamespace('pointsman')";

/// A subscription has further slots while it copies tables.
const SLOTS: &str = "
    SELECT ARRAY(SELECT slot_name::text FROM pg_replication_slots
                  WHERE plugin = 'pgoutput' AND database = current_database() AND NOT temporary
                    AND slot_name !~ '^pg_[0-9]+_sync_' ORDER BY 1) AS slots,
           to_regclass('pg_catalog.pg_publication_namespace') IS NOT NULL AS can_publish_schemas";

struct Publication {
    name: String,
    comment: String,
    has_all_tables: bool,
    /// It names the schema `pointsman`.
    has_schema: bool,
    /// The tables of that schema that it names.
    tables: Vec<String>,
}

/// A note for each publication whose subscribers a move or a heartbeat may stop.
pub(super) async fn with_own_tables(
    node: &Node,
    task: Task<'_>,
) -> Result<Vec<Defect>, SqlFailure> {
    let rows = node
        .session
        .query(PUBLICATIONS, &[], task.statement())
        .await?;
    if rows.is_empty() {
        return Ok(Vec::new());
    }

    let server = node.session.row(SLOTS, &[], task.statement()).await?;
    let slots: Vec<String> = server.get("slots");
    let mut with_schema = Vec::<String>::new();
    if server.get("can_publish_schemas") {
        let rows = node
            .session
            .query(WITH_SCHEMA, &[], task.statement())
            .await?;
        with_schema.extend(rows.iter().map(|row| row.get::<_, String>(0)));
    }

    let publications = rows.iter().map(|row| Publication {
        name: row.get("name"),
        comment: row.get("comment"),
        has_all_tables: row.get("has_all_tables"),
        has_schema: with_schema.contains(&row.get("name")),
        tables: row.get("tables"),
    });
    let server_name = task.op.name_of(&node.spec);
    Ok(publications
        .filter_map(|publication| publication.note(&server_name, &slots))
        .collect())
}

impl Publication {
    /// `slots`: the slots of all subscribers of the database.
    fn note(&self, server_name: &str, slots: &[String]) -> Option<Defect> {
        let has_own_tables = self.has_all_tables || self.has_schema || !self.tables.is_empty();
        if !has_own_tables || self.is_confirmed_for(slots) {
            return None;
        }

        let (last_step, on_writer) = if self.has_all_tables {
            (
                "confirm that in the publication's comment",
                vec![self.confirmation(slots)],
            )
        } else {
            ("remove them from the publication", self.removals())
        };

        let what = format!(
            "the publication `{}` on {server_name} includes the tables in the schema `pointsman`, \
             so a move or a heartbeat stops each subscriber that lacks them. Create the tables on \
             the subscribers, and then {last_step}",
            self.name
        );

        let mut on_subscribers = vec!["CREATE SCHEMA IF NOT EXISTS pointsman;".to_owned()];
        for table in [FENCE_TABLE, FENCED_ROLE_TABLE, HEARTBEAT_TABLE] {
            on_subscribers.push(format!("CREATE TABLE IF NOT EXISTS {table};"));
        }

        Some(Defect {
            fix_on_subscribers: on_subscribers,
            ..Defect::new(Concern::Note, what).fix(on_writer)
        })
    }

    fn is_confirmed_for(&self, slots: &[String]) -> bool {
        let Some((_, confirmed)) = self.comment.split_once(CONFIRMATION) else {
            return false;
        };
        slots
            .iter()
            .all(|slot| confirmed.split_whitespace().any(|it| it == slot))
    }

    /// The statement that confirms these slots, and keeps the operator's own comment.
    fn confirmation(&self, slots: &[String]) -> String {
        let own = self
            .comment
            .split_once(CONFIRMATION)
            .map_or(&*self.comment, |(own, _)| own);
        let comment = format!("{} {CONFIRMATION} {}", own.trim_end(), slots.join(" "));
        format!(
            "COMMENT ON PUBLICATION {} IS {};  -- only after the subscribers have the tables",
            quoted(&self.name),
            literal(comment.trim())
        )
    }

    fn removals(&self) -> Vec<String> {
        let alter = format!("ALTER PUBLICATION {}", quoted(&self.name));
        let mut statements = Vec::new();
        if self.has_schema {
            statements.push(format!("{alter} DROP TABLES IN SCHEMA pointsman;"));
        }

        for table in &self.tables {
            statements.push(format!("{alter} DROP TABLE pointsman.{};", quoted(table)));
        }

        statements
    }
}
