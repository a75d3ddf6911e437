//! One server: a session there, and what the server reports about itself.

use std::time::Duration;

use pointsman_cluster::{GtidSet, SemiSync};
use pointsman_config::PostgresTls;
use pointsman_io::mysql::{
    Login, MysqlFailure, NamedRow, Product, Row, Running, ServerRole, ServerState, Session, quoted,
};
use pointsman_io::{Contact, Failure, Phases, TrustFiles};
use pointsman_promotion::FenceRecord;
use pointsman_workflow::DatabaseNode;

use crate::CallResult;
use crate::database::task::{Task, stopped};

/// The oldest supported versions. They have roles in the binary log, and the privileges that a
/// fence needs.
const MYSQL_MIN: (u32, u32, u32) = (8, 0, 0);
const MARIADB_MIN: (u32, u32, u32) = (10, 6, 0);
/// Until this version MySQL says "slave".
const REPLICA_SINCE: (u32, u32, u32) = (8, 0, 22);

/// A session at a server.
pub(in crate::database) struct Node {
    pub(super) spec: DatabaseNode,
    pub(super) state: ServerState,
    /// The fence record, as of the last time that it was read.
    pub(super) record: Option<FenceRecord>,
    /// The transactions that it had when this session completed a fence.
    pub(super) fenced_at: Option<GtidSet>,
    /// This session has asked the replica to connect.
    pub(super) nudged: bool,
    /// This session has lowered MariaDB's `read_only = NO_LOCK_NO_ADMIN`, and not set it again.
    pub(super) has_lowered_read_only: bool,
    /// A statement of this session has failed because of the disk.
    pub(super) disk_fails: bool,
    session: Session,
    phases: Phases,
}

impl Node {
    pub(super) async fn connect(
        task: Task<'_>,
        spec: &DatabaseNode,
        budget: Duration,
    ) -> Result<Self, MysqlFailure> {
        let mut contact = Contact::for_login(task.deadline.left().min(budget));
        let target = &spec.target;
        let mut session = log_in(
            &mut contact,
            task,
            spec,
            (&target.user, task.op.password.as_ref()),
        )
        .await?;
        let (name, least) = match session.product() {
            Product::Mysql => ("MySQL 8.0", MYSQL_MIN),
            Product::Mariadb => ("MariaDB 10.6", MARIADB_MIN),
        };
        if session.version_number() < least {
            return Err(
                Failure::malformed(format!("{} is older than {name}", target.address)).into(),
            );
        }

        session.query(&contact, &session_settings(task)).await?;
        let state = session.state(&contact).await?;
        if let Some(source) = state
            .source
            .as_ref()
            .filter(|source| !source.channel.is_empty())
            && state.product == Product::Mariadb
        {
            let channel = format!(
                "SET SESSION default_master_connection = {}",
                quoted(&source.channel)
            );
            session.query(&contact, &channel).await?;
        }

        let phases = contact.phases;
        Ok(Self {
            spec: spec.clone(),
            state,
            record: None,
            fenced_at: None,
            nudged: false,
            has_lowered_read_only: false,
            disk_fails: false,
            session,
            phases,
        })
    }

    /// The server's region.
    pub(super) fn region(&self) -> &str {
        &self.spec.region
    }

    pub(super) fn role(&self) -> ServerRole {
        self.state.role()
    }

    /// The number of the last promotion that this server knows of.
    pub(super) fn timeline(&self) -> u32 {
        self.record.as_ref().map_or(0, |record| record.timeline)
    }

    /// Runs one statement.
    pub(super) async fn sql(
        &mut self,
        task: Task<'_>,
        sql: &str,
    ) -> Result<Vec<Row>, MysqlFailure> {
        let contact = self.contact(task);
        let rows = self.session.query(&contact, sql).await;
        self.disk_fails |= rows.as_ref().is_err_and(MysqlFailure::is_of_disk);
        rows
    }

    pub(super) async fn semi_sync(&mut self, task: Task<'_>) -> Result<SemiSync, MysqlFailure> {
        let contact = self.contact(task);
        self.session.semi_sync(&contact).await
    }

    pub(super) async fn commits_wait_for_disk(
        &mut self,
        task: Task<'_>,
    ) -> Result<bool, MysqlFailure> {
        let contact = self.contact(task);
        Ok(self
            .session
            .running(&contact)
            .await?
            .iter()
            .any(Running::is_committing)
            && !self.session.waits_for_replica(&contact).await?)
    }

    /// Runs one statement, and returns its rows by the names of their columns.
    pub(super) async fn named(
        &mut self,
        task: Task<'_>,
        sql: &str,
    ) -> Result<Vec<NamedRow>, MysqlFailure> {
        let contact = self.contact(task);
        self.session.named(&contact, sql).await
    }

    /// The first cell of a statement's result; empty if there is none, or if it is NULL.
    pub(super) async fn value(
        &mut self,
        task: Task<'_>,
        sql: &str,
    ) -> Result<String, MysqlFailure> {
        let rows = self.sql(task, sql).await?;
        Ok(rows
            .into_iter()
            .flatten()
            .next()
            .flatten()
            .unwrap_or_default())
    }

    /// Runs a statement that changes something. `doing` is the prefix of the error message.
    pub(super) async fn change(
        &mut self,
        task: Task<'_>,
        doing: &str,
        sql: &str,
    ) -> CallResult<()> {
        let done = self.sql(task, sql).await;
        done.map(drop)
            .map_err(|error| stopped(&format!("{}: {doing}", self.region()), &error))
    }

    /// Reads the server's state again.
    pub(super) async fn refresh(&mut self, task: Task<'_>) -> Result<&ServerState, MysqlFailure> {
        let contact = self.contact(task);
        self.state = self.session.state(&contact).await?;
        Ok(&self.state)
    }

    /// Like [`Self::refresh`], but a failure ends the attempt.
    pub(super) async fn current(&mut self, task: Task<'_>) -> CallResult<&ServerState> {
        let region = self.region().to_owned();
        self.refresh(task)
            .await
            .map_err(|error| stopped(&format!("cannot inspect {region}"), &error))
    }

    /// Adapts a replication statement to the keywords of the server's version.
    pub(super) fn of_replica(&self, statement: &str) -> String {
        let old =
            self.state.product == Product::Mysql && self.session.version_number() < REPLICA_SINCE;
        if old {
            statement.replace("REPLICA", "SLAVE")
        } else {
            statement.to_owned()
        }
    }

    /// The statement that changes a replica's source, and the prefix of its options. Before MySQL
    /// 8.0.23 they are those of MariaDB.
    pub(super) fn source_keywords(&self) -> (&'static str, &'static str) {
        if self.state.product == Product::Mariadb || self.version() < (8, 0, 23) {
            ("CHANGE MASTER TO", "MASTER")
        } else {
            ("CHANGE REPLICATION SOURCE TO", "SOURCE")
        }
    }

    /// The version, as far as statements depend on it.
    pub(super) fn version(&self) -> (u32, u32, u32) {
        self.session.version_number()
    }

    fn contact(&self, task: Task<'_>) -> Contact {
        let mut contact = Contact::new(task.statement().left());
        contact.phases = self.phases;
        contact
    }
}

/// An abandoned session must time out, and a statement must not wait for a lock indefinitely.
pub(super) fn session_settings(task: Task<'_>) -> String {
    let longest = (task.call.timeout + Duration::from_secs(10)).as_secs();
    format!(
        "SET SESSION autocommit = 1, sql_mode = 'STRICT_ALL_TABLES', lock_wait_timeout = 5, \
         innodb_lock_wait_timeout = 5, wait_timeout = {longest}"
    )
}

/// Logs in as this user.
pub(super) async fn log_in(
    contact: &mut Contact,
    task: Task<'_>,
    spec: &DatabaseNode,
    (user, password): (&str, Option<&pointsman_base::SecretRef>),
) -> Result<Session, MysqlFailure> {
    let identity = task.op.identity.as_deref().cloned();
    let trust = TrustFiles {
        ca: task.op.ca.as_deref().map(Into::into),
        identity,
    };
    let tls = (spec.target.tls != PostgresTls::Disable).then_some(&trust);
    Session::open(
        contact,
        task.agents.net(),
        &Login {
            address: &spec.target.address,
            user,
            password,
            tls,
        },
    )
    .await
}
