//! Writes the statements that create Pointsman's database users.

use std::net::IpAddr;

use pointsman_config::HostPort;
pub use pointsman_config::MONITOR_USER;
use pointsman_workflow::quoted;

use crate::acl::{OF_CHECKS, REDIS};
use crate::database::{DatabaseServers, System};

/// The user that moves the database.
pub const USER: &str = "pointsman";
/// The user that tests whether the writer can commit.
pub const HEARTBEAT_USER: &str = "pointsman_heartbeat";
/// The user with which an old writer copies and replicates the writer's data.
pub const REJOIN_USER: &str = "pointsman_rejoin";

/// Begins a file for PostgreSQL's superuser. Otherwise a role that may create objects could have its
/// own functions run in place of the built-in ones (CVE-2018-1058).
pub(crate) const SUPERUSER_SESSION: &str = "SET search_path = pg_catalog, pg_temp;\n";

/// The further statements for `replication: synchronous`.
pub const SYNCHRONOUS: &str = "\
GRANT ALTER SYSTEM ON PARAMETER synchronous_standby_names TO pointsman;
GRANT EXECUTE ON FUNCTION pg_reload_conf() TO pointsman;
";

/// Lets a new standby get the primary's rules for logins, and the settings that `pg_settings` omits,
/// such as `app.tenant`. Debian keeps them outside the data directory, where no role but a superuser
/// may read.
pub const ACCESS_FILES: &str = "\
CREATE FUNCTION pointsman.access_files(OUT hba bytea, OUT ident bytea, OUT custom_settings text)  -- for a new standby
  LANGUAGE sql SECURITY DEFINER SET search_path = pg_catalog, pg_temp AS $$
  SELECT pg_read_binary_file(current_setting('hba_file')), pg_read_binary_file(current_setting('ident_file')),
    (SELECT json_object_agg(lower(name), setting)::text FROM pg_file_settings WHERE applied AND name LIKE '%.%') $$;
REVOKE ALL ON FUNCTION pointsman.access_files() FROM PUBLIC;
GRANT EXECUTE ON FUNCTION pointsman.access_files() TO pointsman;
";

const POSTGRES: &str = "\
GRANT pg_monitor, pg_signal_backend TO pointsman;
DO $$ BEGIN
  GRANT EXECUTE ON FUNCTION pg_promote(boolean, integer) TO pointsman;
EXCEPTION WHEN insufficient_privilege THEN
  RAISE WARNING 'pointsman may not call pg_promote: grant that as a superuser, or configure promote_with';
END $$;
GRANT CREATE ON DATABASE postgres TO pointsman;
-- From PostgreSQL 16 on, a fence needs the ADMIN option on each application role.
DO $$ DECLARE app name; BEGIN
  FOR app IN SELECT rolname FROM pg_roles WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication
    AND rolname <> 'pointsman' AND current_setting('server_version_num')::int >= 160000
    AND pg_has_role(oid, 'MEMBER WITH ADMIN OPTION')
  LOOP EXECUTE format('GRANT %I TO pointsman WITH ADMIN OPTION, INHERIT FALSE, SET FALSE', app); END LOOP;
END $$;
";

const POSTGRES_HEARTBEAT: &str = "\
-- Without superuser privileges, only a member can create objects for a role.
GRANT pointsman TO CURRENT_USER;
CREATE SCHEMA IF NOT EXISTS pointsman AUTHORIZATION pointsman;
CREATE TABLE pointsman.heartbeat (written_at timestamptz, site text, transaction_id bigint, PRIMARY KEY (written_at, site));
ALTER TABLE pointsman.heartbeat OWNER TO pointsman;
GRANT USAGE ON SCHEMA pointsman TO pointsman_heartbeat;
GRANT SELECT, INSERT, UPDATE, DELETE ON pointsman.heartbeat TO pointsman_heartbeat;
REVOKE pointsman FROM CURRENT_USER;
";

/// `pg_monitor` would also show all settings, such as the password in `primary_conninfo`.
const POSTGRES_MONITOR: &str = "\
GRANT pg_read_all_stats TO pointsman_monitor;
DO $$ BEGIN
  GRANT EXECUTE ON FUNCTION pg_ls_waldir(), pg_ls_archive_statusdir() TO pointsman_monitor;
EXCEPTION WHEN insufficient_privilege THEN
  RAISE WARNING 'pointsman_monitor may not list the WAL, so the checks do not watch its archive';
END $$;
GRANT pointsman TO CURRENT_USER;
CREATE SCHEMA IF NOT EXISTS pointsman AUTHORIZATION pointsman;
GRANT USAGE ON SCHEMA pointsman TO pointsman_monitor;
GRANT SELECT ON ALL TABLES IN SCHEMA pointsman TO pointsman_monitor;
ALTER DEFAULT PRIVILEGES FOR ROLE pointsman IN SCHEMA pointsman GRANT SELECT ON TABLES TO pointsman_monitor;
REVOKE pointsman FROM CURRENT_USER;
";

const MYSQL_HEARTBEAT: &str = "\
CREATE DATABASE IF NOT EXISTS pointsman;
CREATE TABLE pointsman.heartbeat (site VARCHAR(190), slot INT, written_at DATETIME(6), PRIMARY KEY (site, slot)) ENGINE = InnoDB;
GRANT SELECT, INSERT, UPDATE ON pointsman.heartbeat TO pointsman_heartbeat@'%';
";

const MYSQL: &str = "\
GRANT SYSTEM_VARIABLES_ADMIN, CONNECTION_ADMIN, REPLICATION_SLAVE_ADMIN, REPLICATION CLIENT, RELOAD, PROCESS
  ON *.* TO pointsman@'%';
GRANT SELECT ON performance_schema.* TO pointsman@'%';
GRANT SESSION_VARIABLES_ADMIN, REPLICATION CLIENT ON *.* TO pointsman_heartbeat@'%';
";

const MARIADB: &str = "\
GRANT READ_ONLY ADMIN, CONNECTION ADMIN, REPLICATION SLAVE ADMIN, REPLICA MONITOR, RELOAD, PROCESS
  ON *.* TO pointsman@'%';
GRANT BINLOG ADMIN, BINLOG MONITOR ON *.* TO pointsman_heartbeat@'%';
";

pub(crate) fn file_name(system: System) -> &'static str {
    if system.properties().uses_redis_commands {
        "create-user.redis"
    } else {
        "create-user.sql"
    }
}

/// A password in a statement.
#[derive(Clone, Copy)]
pub enum Password<'a> {
    /// The name of its file. The statement is for display, and is invalid so that pasting it creates
    /// no user with a known password.
    InFile(&'a str),
    /// A text that needs no escapes. For PostgreSQL it is a SCRAM verifier, because
    /// `pg_stat_statements` keeps the text of a statement.
    Is(&'a str),
}

impl Password<'_> {
    fn written(self, system: System) -> String {
        match self {
            Self::InFile(name) => format!("[from {name}]"),
            Self::Is(text) if system == System::Redis => format!(">{text}"),
            Self::Is(text) => format!("'{text}'"),
        }
    }
}

/// The statements for [`USER`] and [`HEARTBEAT_USER`].
pub fn statements(system: System, own: Password<'_>, heartbeat: Password<'_>) -> String {
    let password = own.written(system);
    let heartbeat = heartbeat.written(system);
    let mysql = format!(
        "CREATE USER pointsman@'%' IDENTIFIED BY {password};\n\
         GRANT CREATE, SELECT, INSERT, UPDATE ON pointsman.* TO pointsman@'%';\n\
         CREATE USER pointsman_heartbeat@'%' IDENTIFIED BY {heartbeat};\n{MYSQL_HEARTBEAT}"
    );
    match system {
        System::Postgres => {
            format!(
                "CREATE ROLE pointsman LOGIN CREATEROLE PASSWORD {password};\n\
                 CREATE ROLE pointsman_heartbeat LOGIN PASSWORD {heartbeat};\n\
                 {POSTGRES}{POSTGRES_HEARTBEAT}"
            )
        }
        System::Mysql => mysql + MYSQL,
        System::Mariadb => mysql + MARIADB,
        System::Redis => format!("ACL SETUSER pointsman on {password} {REDIS}\nCONFIG REWRITE\n"),
    }
}

/// The statements for [`MONITOR_USER`]. They must follow those for [`USER`].
pub fn monitor(system: System, password: Password<'_>) -> String {
    let password = password.written(system);
    let mysql = |privilege| {
        format!(
            "CREATE USER {MONITOR_USER}@'%' IDENTIFIED BY {password};\n\
             GRANT {privilege} ON *.* TO {MONITOR_USER}@'%';\n\
             GRANT SELECT ON pointsman.* TO {MONITOR_USER}@'%';\n"
        )
    };
    match system {
        System::Postgres => {
            format!("CREATE ROLE {MONITOR_USER} LOGIN PASSWORD {password};\n{POSTGRES_MONITOR}")
        }
        System::Mysql => mysql("REPLICATION CLIENT"),
        System::Mariadb => mysql("REPLICA MONITOR"),
        System::Redis => {
            format!("ACL SETUSER {MONITOR_USER} on {password} {OF_CHECKS}\nCONFIG REWRITE\n")
        }
    }
}

/// The statements for [`REJOIN_USER`], which can read all data.
pub fn rejoin(system: System, password: Password<'_>) -> String {
    let password = password.written(system);
    let mysql = |privileges| {
        format!(
            "CREATE USER {REJOIN_USER}@'%' IDENTIFIED BY {password};\n\
             GRANT {privileges} ON *.* TO {REJOIN_USER}@'%';\n"
        )
    };
    match system {
        System::Postgres => format!(
            "CREATE ROLE {REJOIN_USER} LOGIN REPLICATION PASSWORD {password};
GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean),
  pg_read_binary_file(text), pg_read_binary_file(text, bigint, bigint, boolean) TO {REJOIN_USER};
DO $$ BEGIN IF to_regrole('pg_checkpoint') IS NOT NULL THEN GRANT pg_checkpoint TO {REJOIN_USER}; END IF; END $$;\n"
        ),
        System::Mysql => mysql("REPLICATION SLAVE, BACKUP_ADMIN, CLONE_ADMIN"),
        System::Mariadb => mysql("REPLICATION SLAVE"),
        System::Redis => String::new(),
    }
}

/// Statements for MySQL or MariaDB whose accounts admit only one address. They can be repeated.
pub fn only_from(statements: &str, address: IpAddr) -> String {
    statements
        .replace("@'%'", &format!("@'{address}'"))
        .replace("CREATE USER ", "CREATE USER IF NOT EXISTS ")
        .replace("CREATE TABLE ", "CREATE TABLE IF NOT EXISTS ")
}

/// The shell command that runs the statements.
pub(crate) fn command(database: &DatabaseServers) -> String {
    let file = file_name(database.system);
    let HostPort { host, port } = database.writer();
    match database.system {
        System::Postgres => {
            format!(
                "psql -h {host} -p {port} -U postgres -d postgres -v ON_ERROR_STOP=1 -1 -f {file}"
            )
        }
        System::Mysql => format!("mysql -h {host} -P {port} -u root -p < {file}"),
        System::Mariadb => format!("mariadb -h {host} -P {port} -u root -p < {file}"),
        // Redis does not replicate its users.
        System::Redis => redis_command(
            database,
            database.servers.iter().map(|it| (&it.address, file)),
        ),
    }
}

/// The shell command that sends each file to its server.
pub(crate) fn redis_command<'a>(
    database: &DatabaseServers,
    scripts: impl Iterator<Item = (&'a HostPort, &'a str)>,
) -> String {
    let tls = database
        .ca
        .as_ref()
        .map(|ca| format!(" --tls --cacert {}", quoted(&ca.to_string_lossy())));
    let tls = tls.unwrap_or_default();
    let each = scripts.map(|(HostPort { host, port }, file)| {
        format!("redis-cli -h {host} -p {port}{tls} < {file}")
    });
    Vec::from_iter(each).join(" &&\n  ")
}
