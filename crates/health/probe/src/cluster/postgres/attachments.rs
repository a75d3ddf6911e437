//! Reads what is attached to a PostgreSQL server. The query is separate from that of the server's
//! state, so that its failure cannot make a server unhealthy.

use pointsman_cluster::Attachments;
use pointsman_io::Deadline;
use pointsman_io::postgres::Session;

/// PostgreSQL checks privileges and the existence of tables before it evaluates a `CASE`, and would
/// log an error for each probe. `query_to_xml` defers those checks.
///
/// A backup is a base backup by the replication protocol, a session that has begun a low-level
/// backup, or a program that names itself. pgBackRest sends other statements during its backup.
///
/// A slot with a consumer may fall behind during a bulk load, so it is allowed more WAL.
///
/// A backup leaves a history file in `pg_wal`. One of a later timeline closes a gap in the archive.
const QUERY: &str = r#"
WITH server AS (
    SELECT NOT pg_is_in_recovery() AS is_primary, has_function_privilege('pg_ls_waldir()', 'EXECUTE') AS monitors,
           pg_size_bytes(current_setting('wal_segment_size')) AS segment_size,
           CASE WHEN NOT pg_is_in_recovery() THEN pg_current_wal_lsn() END AS lsn),
slot AS (SELECT slot.*, to_jsonb(slot) ->> 'failover' = 'true' AS fails_over FROM pg_replication_slots AS slot
          WHERE NOT temporary AND restart_lsn IS NOT NULL AND NOT pg_is_in_recovery()),
record AS (
    SELECT CASE WHEN is_primary AND EXISTS (
                    SELECT FROM pg_class JOIN pg_namespace AS schema ON schema.oid = relnamespace
                     WHERE nspname = 'pointsman' AND relname = 'fence' AND has_schema_privilege(schema.oid, 'USAGE')
                       AND has_table_privilege(pg_class.oid, 'SELECT'))
                THEN convert_from(decode(substring(query_to_xml(
                         $$SELECT encode(convert_to(to_jsonb(fence) ->> 'notes', 'UTF8'), 'hex') AS v
                             FROM pointsman.fence ORDER BY since DESC LIMIT 1$$, false, true, '')::text
                         FROM '<v>(.*)</v>'), 'hex'), 'UTF8')::jsonb END AS notes
      FROM server OFFSET 0)
SELECT json_build_object(
    'archiver', CASE WHEN is_primary AND monitors AND current_setting('archive_mode') <> 'off' THEN (
        SELECT json_build_object(
            'next_file', coalesce(substring(query_to_xml(
                             $$SELECT min(left(name, 24)) AS v FROM pg_ls_archive_statusdir()
                                WHERE name ~ '^[0-9A-F]{24}[.]ready' $$, false, true, '')::text FROM '<v>(.*)</v>'),
                             pg_walfile_name(lsn)),
            'segment_size', segment_size,
            'is_failing', coalesce(last_failed_time > coalesce(last_archived_time, '-infinity'), false))
          FROM pg_stat_archiver) END,
    'logical_slots', ARRAY(SELECT slot_name FROM slot WHERE slot_type = 'logical' ORDER BY 1 LIMIT 100),
    'replicas', ARRAY(
        SELECT json_build_object('address', coalesce(host(client_addr), 'local'), 'name', sender.application_name,
                                 'slot', coalesce(slot_name, ''))
          FROM pg_stat_replication AS sender LEFT JOIN pg_replication_slots ON active_pid = pid
         WHERE state IN ('streaming', 'catchup') AND replay_lsn IS NOT NULL AND slot_type IS DISTINCT FROM 'logical'
         ORDER BY client_addr, sender.application_name LIMIT 100),
    'own_stream', CASE WHEN NOT is_primary THEN json_build_object(
        'address', coalesce(host(inet_server_addr()), 'local'),
        'name', coalesce((SELECT substring(conninfo FROM 'application_name=([^ ]+)') FROM pg_stat_wal_receiver), ''),
        'slot', coalesce((SELECT slot_name FROM pg_stat_wal_receiver), '')) END,
    'backups', ARRAY(
        SELECT format('%s of role %s, process %s', coalesce(nullif(application_name, ''), 'a backup'), usename, pid)
          FROM pg_stat_activity
         WHERE is_primary AND application_name NOT LIKE 'pointsman%'
           AND (pid IN (SELECT pid FROM pg_stat_replication WHERE state = 'backup')
                OR application_name IN ('pgBackRest [backup]', 'pg_dump')
                OR query ~* '^\s*select\s[^;]{0,200}pg_(backup_start|start_backup)\s*\(')
         ORDER BY backend_start LIMIT 5),
    'growing_slots', ARRAY(
        SELECT json_build_object('name', slot_name, 'bytes', (lsn - restart_lsn)::bigint, 'is_active', active)
          FROM slot
         WHERE coalesce(current_setting('max_slot_wal_keep_size', true), '-1') = '-1'
           AND lsn - restart_lsn > CASE WHEN active THEN 4 ELSE 1 END
                   * greatest(pg_size_bytes(current_setting('max_wal_size')),
                              pg_size_bytes(current_setting('wal_keep_size', true)))
         ORDER BY slot_name LIMIT 20),
    'awaited_slots', ARRAY(
        SELECT name FROM regexp_split_to_table(current_setting('synchronized_standby_slots', true), '[ ,"]+') AS name
         WHERE name <> '' AND name NOT IN (SELECT slot_name FROM slot WHERE active)
           AND EXISTS (SELECT FROM slot WHERE fails_over)
         ORDER BY 1),
    'left_behind', jsonb_strip_nulls(jsonb_build_object(
        'archive_gap', CASE WHEN notes ->> 'archive_gap' IS NULL OR NOT monitors THEN notes -> 'archive_gap'
                            WHEN left(notes ->> 'archive_gap', 8) >= coalesce(substring(query_to_xml(
                                     $$SELECT max(left(name, 8)) AS v FROM pg_ls_waldir() WHERE name LIKE '%.backup' $$,
                                     false, true, '')::text FROM '<v>(.*)</v>'), '')
                            THEN notes -> 'archive_gap' END,
        'lost_slots', notes -> 'lost_slots', 'replicas', notes -> 'replicas')))::text
  FROM server, record"#;

/// `None` if the server cannot answer the query.
pub(super) async fn read(session: &Session, deadline: Deadline) -> Option<Box<Attachments>> {
    let row = session.row(QUERY, &[], deadline).await.ok()?;
    serde_json::from_str(row.try_get(0).ok()?).ok()
}
