//! Determines whether the guarded server may accept writes.

use std::path::PathBuf;

use pointsman_base::Mono;
use pointsman_cluster::GtidSet;
use pointsman_config::{HostPort, MysqlLogin};
use pointsman_guard::GuardedRole;
use pointsman_io::mysql::{Login, MysqlFailure, Product, Session};
use pointsman_io::{Contact, FailureClass, Net, TrustFiles};
use pointsman_store_protocol::guards::GuardedLog;
use tokio::sync::watch;

use super::now;
use super::postgres_role::postgres_role;
use super::process::ServerProgram;

/// The server that a guard protects.
#[derive(Clone, Debug)]
pub enum GuardedServer {
    /// PostgreSQL, with its data directory.
    Postgres(PathBuf),
    /// MySQL or MariaDB, with its address and the login. It has to start read-only.
    Mysql(HostPort, MysqlLogin),
}

/// What the server has shown.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub role: GuardedRole,
    /// The PID file that MySQL has named last, and when it was asked for it.
    pub pid_file: Option<(PathBuf, Mono)>,
    /// The data directory that MySQL has named in its newest answer.
    pub data: Option<PathBuf>,
    /// The transactions of a MySQL server that has just answered as a writer.
    pub log: Option<GuardedLog>,
    /// MySQL has answered the newest question.
    pub has_answered: bool,
    /// Why MySQL does not answer, unless it refuses connections.
    pub failure: Option<String>,
}

impl GuardedServer {
    /// Observes the server, and keeps doing so for as long as a receiver exists.
    pub(super) async fn watch(self) -> watch::Receiver<Observation> {
        let net = Net::new();
        let mut session = None;
        let (report, seen) = watch::channel(self.observe(&net, &mut session, None).await);
        tokio::spawn(async move {
            while !report.is_closed() {
                tokio::time::sleep(GuardedRole::ASK_EVERY).await;
                let before = report.borrow().clone();
                report.send_replace(self.observe(&net, &mut session, Some(before)).await);
            }
        });
        seen
    }

    async fn observe(
        &self,
        net: &Net,
        session: &mut Option<Session>,
        before: Option<Observation>,
    ) -> Observation {
        let (role, mut pid_file) = before.map_or((None, None), |it| (Some(it.role), it.pid_file));
        let mut data = None;
        let mut log = None;
        let mut failure = None;
        let role = match self {
            Self::Postgres(data) => postgres_role(data),
            Self::Mysql(address, login) => {
                let asked = now();
                let read_only = match ask(net, address, login, session).await {
                    Ok(answer) => {
                        // The PID file may be relative to the data directory.
                        pid_file = Some((answer.data.join(answer.pid_file), asked));
                        data = Some(answer.data);
                        log = answer.log;
                        Ok(answer.is_read_only)
                    }
                    Err(error) => Err(refused_if_stopped(error).await),
                };
                failure = read_only
                    .as_ref()
                    .err()
                    .filter(|it| it.failure.class != FailureClass::Refused)
                    .map(ToString::to_string);
                GuardedRole::after(role, read_only.map_err(|error| error.failure), asked)
            }
        };

        Observation {
            role,
            pid_file,
            has_answered: data.is_some(),
            data,
            log,
            failure,
        }
    }
}

/// With `mariadb.socket`, systemd accepts the connections of a server that does not run. The guard
/// would wait for that server's role, while the server's start waits for the guard.
async fn refused_if_stopped(mut error: MysqlFailure) -> MysqlFailure {
    if error.failure.class == FailureClass::Silent {
        let search = tokio::task::spawn_blocking(|| ServerProgram::Mysql.may_use(None));
        if matches!(search.await, Ok(false)) {
            error.failure.class = FailureClass::Refused;
        }
    }
    error
}

/// What MySQL says about itself.
struct MysqlAnswer {
    is_read_only: bool,
    data: PathBuf,
    pid_file: PathBuf,
    log: Option<GuardedLog>,
}

/// The session is kept, so that a server without a free connection still answers.
async fn ask(
    net: &Net,
    address: &HostPort,
    login: &MysqlLogin,
    kept: &mut Option<Session>,
) -> Result<MysqlAnswer, MysqlFailure> {
    let mut contact = Contact::new(GuardedRole::ASK_MAX);
    let mut session = match kept.take() {
        Some(session) => session,
        None => {
            let tls = login.tls.as_ref().map(|tls| TrustFiles {
                ca: tls.ca.clone(),
                identity: tls.identity.clone(),
            });
            let login = Login {
                address,
                user: &login.user,
                password: login.password.as_ref(),
                tls: tls.as_ref(),
            };
            Session::open(&mut contact, net, &login).await?
        }
    };

    let rows = session
        .query(&contact, "SELECT @@global.read_only, @@datadir, @@pid_file")
        .await?;
    let mut values = rows.into_iter().flatten().flatten();
    let is_read_only = values
        .next()
        .is_some_and(|value| !matches!(value.as_str(), "0" | "OFF"));

    // The role counts even if the second question fails.
    let mut log = None;
    if is_read_only {
        *kept = Some(session);
    } else if let Ok(transactions) = transactions(&mut session, &contact).await {
        log = transactions;
        *kept = Some(session);
    }

    Ok(MysqlAnswer {
        is_read_only,
        log,
        data: values.next().unwrap_or_default().into(),
        pid_file: values.next().unwrap_or_default().into(),
    })
}

/// The transactions that the server has committed or applied, counted as the checks count them.
async fn transactions(
    session: &mut Session,
    contact: &Contact,
) -> Result<Option<GuardedLog>, MysqlFailure> {
    let (question, read): (_, fn(&str) -> Option<GtidSet>) = match session.product() {
        Product::Mariadb => (
            "SELECT @@global.gtid_binlog_state, @@global.gtid_slave_pos",
            GtidSet::mariadb,
        ),
        Product::Mysql => ("SELECT @@global.gtid_executed", GtidSet::mysql),
    };

    let rows = session.query(contact, question).await?;
    let sets = rows
        .into_iter()
        .flatten()
        .flatten()
        .filter_map(|text| read(&text));
    Ok(sets.reduce(GtidSet::and).map(|set| GuardedLog {
        position: set.count(),
        gtids: Some(set.to_string()),
        ..GuardedLog::default()
    }))
}
