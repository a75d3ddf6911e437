//! What a MySQL or MariaDB server reports about its role in a replication by GTID.

use pointsman_cluster::GtidSet;
use pointsman_config::HostPort;

use super::{MysqlFailure, NamedRow, Session};
use crate::{Contact, Failure};

/// MySQL and MariaDB differ in their replication commands and in their GTIDs.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Product {
    /// MySQL, Percona Server.
    Mysql,
    /// MariaDB.
    Mariadb,
}

/// The first version of MySQL that uses the terms "source" and "replica".
const REPLICA_SINCE: (u32, u32, u32) = (8, 0, 22);

/// The role of a server in single-writer replication.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerRole {
    /// Accepts writes and has no replication source.
    Writer,
    /// Accepts writes and also replicates from another server, which is a misconfiguration.
    WritableReplica,
    /// Read-only, and configured to replicate from another server.
    Replica,
    /// Read-only and without a replication source: a writer that was fenced or has restarted.
    Idle,
}

/// The state of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerState {
    /// The product.
    pub product: Product,
    /// The ID by which replicas identify the server: its UUID, or its `server_id` if it has no
    /// UUID.
    pub id: String,
    /// The host and port that the server reports for itself.
    pub host: String,
    /// Only administrators may write.
    pub read_only: bool,
    /// Nobody may write. Since MariaDB 12, `read_only = NO_LOCK_NO_ADMIN` has this effect.
    pub super_read_only: bool,
    /// The transactions that the server has applied or committed.
    pub executed: GtidSet,
    /// `executed`, plus the transactions that were received but not applied yet.
    pub received: GtidSet,
    /// The replication source.
    pub source: Option<Source>,
    /// The number of replication sources.
    pub sources: usize,
}

/// A replica's source, and the state of the replication from it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Source {
    /// The source's ID; empty until the replica has connected once.
    pub id: String,
    /// The source's address as configured on the replica.
    pub address: HostPort,
    /// The name of the replication channel; empty for the default channel.
    pub channel: String,
    /// The receiver thread is running or trying to connect.
    pub started: bool,
    /// The replica is connected to the source.
    pub connected: bool,
    /// The replica applies what it receives.
    pub applies: bool,
    /// The position is kept by GTID.
    pub by_gtid: bool,
    /// The configured apply delay, in seconds.
    pub delay: u64,
    /// Grows with everything that the replica receives; MySQL does not count heartbeats here.
    pub read: u64,
    /// The replication filters, as `name = value`.
    pub filters: Vec<String>,
    /// The server's last replication error.
    pub error: Option<String>,
}

impl ServerState {
    /// The server's role.
    pub fn role(&self) -> ServerRole {
        match (&self.source, self.read_only) {
            (Some(source), false) if source.started || source.applies => {
                ServerRole::WritableReplica
            }
            (_, false) => ServerRole::Writer,
            (Some(_), true) => ServerRole::Replica,
            (None, true) => ServerRole::Idle,
        }
    }
}

impl Source {
    /// Whether replication runs.
    pub fn runs(&self) -> bool {
        self.connected && self.applies
    }

    /// Why replication does not run; `None` if it runs.
    pub fn trouble(&self) -> Option<String> {
        let stopped = match (self.connected, self.applies) {
            (true, true) => return None,
            (false, true) => format!("it is not connected to {}", self.address),
            (true, false) => "its applier thread is stopped".to_owned(),
            (false, false) => "its replication is stopped".to_owned(),
        };
        Some(match &self.error {
            Some(error) => format!("{stopped}: {error}"),
            None => stopped,
        })
    }
}

impl Session {
    /// The server's product.
    pub fn product(&self) -> Product {
        if self.version.contains("MariaDB") {
            Product::Mariadb
        } else {
            Product::Mysql
        }
    }

    /// The server's version. MariaDB puts `5.5.5-` before its own, for old clients.
    pub fn version_number(&self) -> (u32, u32, u32) {
        let own = self.version.strip_prefix("5.5.5-").unwrap_or(&self.version);
        let digits = |part: &str| {
            part.chars()
                .take_while(char::is_ascii_digit)
                .collect::<String>()
        };
        let mut parts = own
            .splitn(3, '.')
            .map(|part| digits(part).parse().unwrap_or_default());
        let mut next = || parts.next().unwrap_or_default();
        (next(), next(), next())
    }

    /// Queries the server's role and replication state.
    ///
    /// # Errors
    /// A query fails, the contact's budget is used up, or the server does not replicate by GTID.
    pub async fn state(&mut self, contact: &Contact) -> Result<ServerState, MysqlFailure> {
        let product = self.product();
        let has_old_terms = product == Product::Mysql && self.version_number() < REPLICA_SINCE;
        let (variables, replication) = match product {
            Product::Mariadb => (
                "SELECT @@global.server_id AS id, @@hostname AS host, @@port AS port, \
                 @@global.read_only AS read_only, 0 AS super_read_only, \
                 @@global.gtid_binlog_state AS executed, @@global.gtid_slave_pos AS applied",
                "SHOW ALL REPLICAS STATUS",
            ),
            Product::Mysql => (
                "SELECT @@global.server_uuid AS id, @@hostname AS host, @@port AS port, \
                 @@global.read_only AS read_only, @@global.super_read_only AS super_read_only, \
                 @@global.gtid_executed AS executed, '' AS applied",
                if has_old_terms {
                    "SHOW SLAVE STATUS"
                } else {
                    "SHOW REPLICA STATUS"
                },
            ),
        };

        // Read the replication status first, so that a transaction that is applied between the two
        // queries is not missed.
        let replication = self.named(contact, replication).await?;
        let variables = self.named(contact, variables).await?;
        let invalid_response = || {
            Failure::malformed(format!(
                "{} does not report GTIDs as MySQL or MariaDB do",
                self.address
            ))
        };
        let variables = variables.into_iter().next().ok_or_else(invalid_response)?;
        state(product, &variables, &replication).ok_or_else(|| invalid_response().into())
    }
}

fn state(product: Product, variables: &NamedRow, replication: &[NamedRow]) -> Option<ServerState> {
    let text = |name: &str| variables.get(name).map(String::as_str);
    let is_on = |name: &str| text(name).is_some_and(|value| !matches!(value, "0" | "OFF"));
    let read: fn(&str) -> Option<GtidSet> = match product {
        Product::Mysql => GtidSet::mysql,
        Product::Mariadb => GtidSet::mariadb,
    };
    let executed = read(text("executed")?)?.and(read(text("applied")?)?);
    let replication: Vec<NamedRow> = replication.iter().map(with_new_terms).collect();

    // MariaDB's receiver position implies all earlier transactions of the log.
    let position = if product == Product::Mysql {
        "retrieved_gtid_set"
    } else {
        "gtid_io_pos"
    };
    let waiting = replication.iter().filter_map(|row| row.get(position));
    let received = waiting
        .filter_map(|text| read(text))
        .fold(executed.clone(), GtidSet::and);
    Some(ServerState {
        product,
        id: text("id")?.to_owned(),
        host: format!("{}:{}", text("host")?, text("port")?),
        read_only: is_on("read_only"),
        super_read_only: is_on("super_read_only") || text("read_only") == Some("NO_LOCK_NO_ADMIN"),
        executed,
        received,
        source: replication.first().and_then(source),
        sources: replication.len(),
    })
}

/// Translates the column names of MariaDB and older MySQL (master, slave) to source and replica.
fn with_new_terms(row: &NamedRow) -> NamedRow {
    let renamed = |name: &String| name.replace("master", "source").replace("slave", "replica");
    row.iter()
        .map(|(name, value)| (renamed(name), value.clone()))
        .collect()
}

fn source(row: &NamedRow) -> Option<Source> {
    let text = |name: &str| row.get(name).map_or("", String::as_str);
    let number = |name: &str| text(name).parse::<u64>().unwrap_or_default();
    let errors = ["last_io_error", "last_sql_error"].map(text);
    let errors: Vec<&str> = errors
        .into_iter()
        .filter(|error| !error.is_empty())
        .collect();
    let uuid = text("source_uuid");
    Some(Source {
        id: if uuid.is_empty() {
            text("source_server_id")
        } else {
            uuid
        }
        .to_owned(),
        address: HostPort {
            host: text("source_host").to_owned(),
            port: text("source_port").parse().ok()?,
        },
        channel: format!("{}{}", text("channel_name"), text("connection_name")),
        started: !matches!(text("replica_io_running"), "" | "No"),
        connected: text("replica_io_running") == "Yes",
        applies: text("replica_sql_running") == "Yes",
        by_gtid: text("auto_position") == "1" || !matches!(text("using_gtid"), "" | "No"),
        delay: number("sql_delay"),
        read: number("read_source_log_pos") + number("replica_received_heartbeats"),
        filters: row
            .iter()
            .filter(|(name, value)| name.starts_with("replicate_") && !value.is_empty())
            .map(|(name, value)| format!("{name} = {value}"))
            .collect(),
        error: (!errors.is_empty()).then(|| errors.join("; ")),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn named(pairs: &str) -> NamedRow {
        let pairs = pairs.split('|').map(|pair| pair.split_once('=').unwrap());
        pairs
            .map(|(name, value)| (name.trim().to_ascii_lowercase(), value.trim().to_owned()))
            .collect()
    }

    #[test]
    fn a_mariadb_replica_has_what_it_applied_and_what_waits() {
        let variables = named(
            "id=2|host=db2|port=3306|read_only=1|super_read_only=0|executed=0-1-90|applied=0-1-95",
        );

        // Columns of 10.11 and 11.4, with the old names.
        let replica = named(
            "Connection_name=|Master_Host=db1|Master_Port=3306|Slave_IO_Running=Yes|Slave_SQL_Running=No|\
             Read_Master_Log_Pos=3517|Last_IO_Error=|Last_SQL_Error=Duplicate entry '7' for key \
             'PRIMARY'|\
             Master_Server_Id=1|Using_Gtid=Slave_Pos|Gtid_IO_Pos=0-1-100|SQL_Delay=0",
        );
        let state = state(Product::Mariadb, &variables, &[replica]).unwrap();
        assert_eq!((state.executed.count(), state.received.count()), (95, 100));
        assert!(state.read_only && !state.super_read_only);
        let source = state.source.unwrap();
        assert_eq!(
            (source.id.as_str(), source.by_gtid, source.read),
            ("1", true, 3517)
        );
        assert_eq!(
            source.trouble().unwrap(),
            "its applier thread is stopped: Duplicate entry '7' for key 'PRIMARY'"
        );
    }

    #[test]
    fn reads_the_values_of_read_only_in_mariadb_12() {
        for (value, expected) in [
            ("OFF", (false, false)),
            ("ON", (true, false)),
            ("NO_LOCK", (true, false)),
            ("NO_LOCK_NO_ADMIN", (true, true)),
        ] {
            let variables = named(&format!(
                "id=1|host=db1|port=3306|read_only={value}|super_read_only=0|executed=|applied="
            ));
            let state = state(Product::Mariadb, &variables, &[]).unwrap();
            assert_eq!(
                (state.read_only, state.super_read_only),
                expected,
                "{value}"
            );
        }
    }

    #[test]
    fn reads_a_mysql_replica_with_the_new_column_names() {
        const A: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
        let variables = named(&format!(
            "id=5|host=db2|port=3306|read_only=1|super_read_only=1|executed={A}:1-90|applied="
        ));
        let replica = named(&format!(
            "Source_Host=db1|Source_Port=3306|Replica_IO_Running=Connecting|Replica_SQL_Running=Yes|Source_UUID={A}|\
             Source_Server_Id=1|Auto_Position=1|Retrieved_Gtid_Set={A}:50-100|Last_IO_Error=Can't \
             connect|Last_SQL_Error="
        ));
        let state = state(Product::Mysql, &variables, &[replica]).unwrap();
        assert_eq!((state.executed.count(), state.received.count()), (90, 100));
        let source = state.source.unwrap();
        assert_eq!(
            (source.id.as_str(), source.by_gtid, source.runs()),
            (A, true, false)
        );
        assert_eq!(
            source.trouble().unwrap(),
            "it is not connected to db1:3306: Can't connect"
        );

        // Without replication there is no row.
        assert_eq!(
            super::state(Product::Mysql, &variables, &[])
                .unwrap()
                .source,
            None
        );
    }
}
