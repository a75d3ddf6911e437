//! One database node: a session there, and what the node reports about itself.

use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio_postgres::Row;
use tokio_postgres::error::SqlState;
use tokio_postgres::types::{FromSql, PgLsn};

use super::Task;
pub(super) use super::opening::Missing;
use super::opening::{NotOpen, Opened, open_each};
use super::patroni::{self, Leaders};
use super::record::{self, Record, Stage};
use crate::base::Token;
use crate::io::postgres::{Login, Session, SqlFailure};
use crate::io::{Clock, Contact, Deadline, Failure};
use crate::workflow::DatabaseNode;

/// Time limit of one more login at a node that answers.
const ANOTHER_TIME_MAX: Duration = Duration::from_secs(5);
/// Sessions of an attempt have this name, followed by the attempt's token.
pub(super) const NAME: &str = "pointsman";
/// `pg_promote` exists since PostgreSQL 12.
const VERSION_MIN: i32 = 120_000;

/// A node that answers.
#[derive(Debug)]
pub(super) struct Node {
    pub spec: DatabaseNode,
    pub session: Session,
    pub facts: Facts,
    /// Standby: the newest timeline from which it has received any log.
    received_timeline: u32,
    /// The fence record on this node, as of when the session was opened.
    pub record: Option<Record>,
    /// Primary: a fence kept applications out when the session was opened.
    pub fenced: bool,
}

/// What a node reports about itself.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Facts {
    /// Identifies the database system: equal on a primary and its standbys.
    pub system: u64,
    pub in_recovery: bool,
    pub timeline: u32,
    /// Standby: replay is paused, or asked to pause.
    pub paused: bool,
    /// Standby: how far it has received the log. Primary: how far its log is on disk.
    pub received: PgLsn,
    /// Standby: how far it has replayed it. Primary: as `received`.
    pub replayed: PgLsn,
    /// Standby: its connection to the server that sends it the log.
    pub receiver: Option<Receiver>,
    /// Standby: replay waits for more log than has been received. Visible only to members of pg_monitor.
    pub starved: bool,
    /// Standby: when the last transaction it has replayed was committed, as text.
    pub last_commit: Option<String>,
    /// Address at which the server sees itself.
    pub address: (String, u16),
}

/// A standby's connection to the server that sends it the log (`pg_stat_wal_receiver`, or MySQL's receiver). Fields that
/// are `None` are visible only to members of pg_monitor, or MySQL does not tell them.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Receiver {
    /// Process that receives the log.
    pub pid: i32,
    /// Host and port of the sender, as the standby addresses it.
    pub sender: Option<(String, u16)>,
    /// The sender's log position, as of its last message.
    pub told: Option<PgLsn>,
    /// Grows with every message: when the last one came, in seconds since 1970 by the standby's clock, or a count.
    pub heard_at: Option<f64>,
    /// How long ago the last message came.
    pub heard_ago: Option<Duration>,
    /// How long the standby waits without a message before it closes the connection; zero: for ever.
    pub gives_up_after: Duration,
    /// The server's setting for that.
    pub setting: &'static str,
}

/// The timeline of a primary is the one that it writes; the PostgreSQL probe explains why.
const QUESTION: &str = "
SELECT current_setting('server_version_num')::int AS version,
       (SELECT system_identifier FROM pg_control_system()) AS system,
       pg_is_in_recovery() AS in_recovery,
       CASE WHEN pg_is_in_recovery()
            THEN greatest((SELECT timeline_id FROM pg_control_checkpoint()),
                          (SELECT min_recovery_end_timeline FROM pg_control_recovery()),
                          (SELECT max(received_tli) FROM pg_stat_wal_receiver))::bigint
            ELSE ('x' || substr(pg_walfile_name(pg_current_wal_lsn()), 1, 8))::bit(32)::bigint
       END AS timeline,
       CASE WHEN pg_is_in_recovery() THEN pg_is_wal_replay_paused() ELSE false END AS paused,
       CASE WHEN pg_is_in_recovery()
            THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn(), '0/0'::pg_lsn)
            ELSE pg_current_wal_flush_lsn() END AS received,
       CASE WHEN pg_is_in_recovery()
            THEN coalesce(pg_last_wal_replay_lsn(), '0/0'::pg_lsn)
            ELSE pg_current_wal_flush_lsn() END AS replayed,
       receiver.pid AS receiver, receiver.sender_host, receiver.sender_port, receiver.latest_end_lsn AS told,
       extract(epoch FROM receiver.last_msg_receipt_time)::float8 AS heard_at,
       extract(epoch FROM clock_timestamp() - receiver.last_msg_receipt_time)::float8 AS heard_ago,
       (SELECT setting::bigint FROM pg_settings WHERE name = 'wal_receiver_timeout') AS gives_up_after,
       (SELECT coalesce(bool_or(wait_event IN
                   ('RecoveryWalStream', 'RecoveryRetrieveRetryInterval', 'RecoveryWalAll')), false)
          FROM pg_stat_activity WHERE backend_type = 'startup') AS starved,
       CASE WHEN pg_is_in_recovery() THEN pg_last_xact_replay_timestamp()::text END AS last_commit,
       coalesce(host(inet_server_addr()), '') AS host, coalesce(inet_server_port(), 0) AS port
  FROM (VALUES (1)) AS one LEFT JOIN pg_stat_wal_receiver AS receiver ON true";

/// Settings of a session, limited to those that the server knows. A statement that hangs must end by itself; this
/// program's commits wait for no standby, because there may be none; and no function that another user has created may
/// replace one of PostgreSQL's own.
const SETTINGS: &str = "
SELECT set_config(name, value, false)
  FROM (VALUES ('search_path', 'pg_catalog'), ('synchronous_commit', 'local'),
               ('default_transaction_read_only', 'off'), ('lock_timeout', '5s'),
               ('idle_in_transaction_session_timeout', '30s'), ('statement_timeout', $1::text),
               ('idle_session_timeout', $1::text), ('tcp_keepalives_idle', '5'),
               ('tcp_keepalives_interval', '2'), ('tcp_keepalives_count', '3'),
               ('client_connection_check_interval', '2s'))
       AS wanted (name, value)
  JOIN pg_settings USING (name)";

impl Node {
    /// Logs in, and reads the node's facts and fence record.
    pub(super) async fn open(task: &Task, spec: &DatabaseNode, budget: Duration) -> Result<Self, SqlFailure> {
        let mut contact = Contact::new(task.deadline.left().min(budget));
        let session = log_in(&mut contact, task, spec, None).await?;
        // A little longer than the attempt, so that the server never gives up first.
        let longest = format!("{}ms", (task.deadline.left() + Duration::from_secs(10)).as_millis());
        session.query(SETTINGS, &[&longest], contact.deadline()).await?;
        let mut facts = look(&session, spec, contact.deadline()).await?;
        let received_timeline = match facts.in_recovery {
            true => received_timeline(&session, contact.deadline()).await?,
            false => 0,
        };
        facts.timeline = facts.timeline.max(received_timeline);
        let record = record::read(&session, &task.op.cluster, contact.deadline()).await?;
        let mut node = Self { spec: spec.clone(), session, facts, received_timeline, record, fenced: false };
        if !node.facts.in_recovery && node.record.as_ref().is_some_and(|record| record.stage != Stage::Writer)
        {
            node.fenced = !record::shut_out(&node, task).await?.is_empty();
        }
        Ok(node)
    }

    /// Opens one more session at the same server, without settings of its own.
    pub(super) async fn another_session(&self, task: &Task) -> Result<Session, SqlFailure> {
        let mut contact = Contact::new(task.deadline.left().min(ANOTHER_TIME_MAX));
        // A host name with several addresses must not lead to another server now.
        log_in(&mut contact, task, &self.spec, Some(self.session.peer())).await
    }

    /// The region it lies in.
    pub(super) fn region(&self) -> &str {
        &self.spec.region
    }

    /// Whether a host and a port are this server's, by the configuration or by its own account.
    pub(super) fn is_at(&self, place: &(String, u16)) -> bool {
        let known = &self.spec.target.address;
        (&known.host, known.port) == (&place.0, place.1) || self.facts.address == *place
    }

    /// Token of the last promotion in its history; the lowest one if there was none. `None`: an earlier version has
    /// fenced it, and not noted that.
    pub(super) fn promoted(&self) -> Option<Token> {
        let Some(record) = &self.record else { return Some(Token::default()) };
        record.notes.promoted.or((record.stage == Stage::Writer).then_some(record.token))
    }

    /// Which of two nodes has the later promotion in its history, as far as their records tell.
    pub(super) fn by_promotion(&self, other: &Self) -> Ordering {
        match (self.promoted(), other.promoted()) {
            // A standby that lags has an older record than its own primary.
            (None, _) | (_, None) if self.facts.in_recovery || other.facts.in_recovery => Ordering::Equal,
            (own, other) => own.unwrap_or_default().cmp(&other.unwrap_or_default()),
        }
    }

    /// Which of two nodes has the newer history. Timelines alone cannot tell: Patroni begins a new one at each
    /// failover, also in a region that a promotion has left behind.
    pub(super) fn by_history(&self, other: &Self) -> Ordering {
        self.by_promotion(other).then(self.facts.timeline.cmp(&other.facts.timeline))
    }

    /// Reads the node's facts again.
    pub(super) async fn refresh(&mut self, deadline: Deadline) -> Result<&Facts, SqlFailure> {
        let facts = look(&self.session, &self.spec, deadline).await?;
        self.facts = Facts { timeline: facts.timeline.max(self.received_timeline), ..facts };
        Ok(&self.facts)
    }
}

/// The primary with the newest history.
pub(super) fn newest_primary(nodes: &[Node]) -> Option<&Node> {
    nodes.iter().filter(|node| !node.facts.in_recovery).max_by(|one, other| one.by_history(other))
}

async fn log_in(
    contact: &mut Contact,
    task: &Task,
    spec: &DatabaseNode,
    pinned: Option<SocketAddr>,
) -> Result<Session, SqlFailure> {
    let target = &spec.target;
    let login = Login {
        address: &target.address,
        pinned,
        user: &target.user,
        database: &target.database,
        tls: target.tls,
        ca: task.op.ca.as_deref(),
        identity: task.op.identity.as_deref(),
        password: task.op.password.as_ref(),
        application_name: &format!("{NAME} {}", task.call.token),
    };
    Session::open(contact, &task.net, &login).await
}

/// Opens sessions at all these nodes at once, or at the leaders among them if each region has a Patroni cluster.
/// Returns those that answer, and those that do not.
pub(super) async fn open_all(task: &Arc<Task>, specs: Vec<DatabaseNode>) -> (Vec<Node>, Vec<Missing>) {
    let Some(rest) = task.op.patroni.as_deref().filter(|rest| !rest.spans_regions) else {
        return open_each(task, specs).await;
    };
    let Leaders { nodes, missing: leaderless } = patroni::leaders(task, rest, specs).await;
    let (nodes, mut missing) = open_each(task, nodes).await;
    missing.splice(..0, leaderless);
    // A region has one writer at most, whatever the number of its servers that do not answer.
    let mut regions = BTreeSet::new();
    missing.retain(|missing| regions.insert(missing.spec.region.clone()));
    (nodes, missing)
}

impl Opened for Node {
    async fn try_open(task: &Task, spec: &DatabaseNode, budget: Duration) -> Result<Self, NotOpen> {
        Self::open(task, spec, budget).await.map_err(|error| {
            // The server is starting up, or has no free connection.
            let soon = error.state.as_ref().is_some_and(|state| {
                *state == SqlState::CANNOT_CONNECT_NOW || state.code().starts_with("53")
            });
            NotOpen { failure: error.failure, soon }
        })
    }
}

/// A standby without a connection reports the timeline of its last checkpoint, which may be older than that of the log
/// it has received since. The names of the log files show the newer one; only members of pg_monitor may list them. A
/// file that `pg_rewind` has left over belongs to a timeline without a history.
async fn received_timeline(session: &Session, deadline: Deadline) -> Result<u32, SqlFailure> {
    const NEWEST: &str = "
        SELECT max(('x' || left(name, 8))::bit(32)::bigint) FROM pg_ls_waldir()
         WHERE name ~ '^[0-9A-F]{24}$' AND left(name, 8) || '.history' IN (SELECT name FROM pg_ls_waldir())";
    match session.row(NEWEST, &[], deadline).await {
        Err(error) if error.is(&SqlState::INSUFFICIENT_PRIVILEGE) => Ok(0),
        row => Ok(row?.get::<_, Option<i64>>(0).and_then(|timeline| timeline.try_into().ok()).unwrap_or(0)),
    }
}

async fn look(session: &Session, spec: &DatabaseNode, deadline: Deadline) -> Result<Facts, SqlFailure> {
    let row = match session.row(QUESTION, &[], deadline).await {
        // The node was promoted while it evaluated the query: ask again.
        Err(error) if error.is(&SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE) => {
            session.row(QUESTION, &[], deadline).await?
        }
        asked => asked?,
    };
    let place = &spec.target.address;
    if get::<i32>(&row, "version").is_some_and(|version| version < VERSION_MIN) {
        return Err(Failure::rubbish(format!("{place} is older than PostgreSQL 12")).into());
    }
    facts(&row).ok_or_else(|| Failure::rubbish(format!("{place} does not answer like PostgreSQL")).into())
}

fn facts(row: &Row) -> Option<Facts> {
    Some(Facts {
        system: get::<i64>(row, "system")?.cast_unsigned(),
        in_recovery: get(row, "in_recovery")?,
        timeline: u32::try_from(get::<i64>(row, "timeline")?).ok()?,
        paused: get(row, "paused")?,
        received: get(row, "received")?,
        replayed: get(row, "replayed")?,
        receiver: receiver(row)?,
        starved: get(row, "starved")?,
        last_commit: get(row, "last_commit")?,
        address: (get(row, "host")?, port(get(row, "port")?)),
    })
}

fn receiver(row: &Row) -> Option<Option<Receiver>> {
    let Some(pid) = get::<Option<i32>>(row, "receiver")? else { return Some(None) };
    let host: Option<String> = get(row, "sender_host")?;
    let heard_ago: Option<f64> = get(row, "heard_ago")?;
    Some(Some(Receiver {
        pid,
        sender: host.zip(get::<Option<i32>>(row, "sender_port")?.map(port)),
        told: get(row, "told")?,
        heard_at: get(row, "heard_at")?,
        heard_ago: heard_ago.map(|ago| Duration::try_from_secs_f64(ago).unwrap_or_default()),
        gives_up_after: Duration::from_millis(get::<i64>(row, "gives_up_after")?.unsigned_abs()),
        setting: "wal_receiver_timeout",
    }))
}

fn port(number: i32) -> u16 {
    u16::try_from(number).unwrap_or_default()
}

fn get<'a, T: FromSql<'a>>(row: &'a Row, column: &str) -> Option<T> {
    row.try_get(column).ok()
}

/// Waits briefly between two checks. Returns `false` once the deadline has passed.
pub(super) async fn pause(deadline: Deadline) -> bool {
    deadline.sleep(Duration::from_millis(30)).await.is_ok() && deadline.at() > Clock.mono()
}
