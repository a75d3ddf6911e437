//! A client for PostgreSQL. Its sessions are bounded in time and memory, and end when dropped.

use std::fmt;
use std::future::Future;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::BytesMut;
use pointsman_base::SecretRef;
use pointsman_config::{HostPort, PostgresTls};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::UnixStream;
use tokio::sync::oneshot;
use tokio_postgres::config::SslMode;
use tokio_postgres::error::{DbError, SqlState};
use tokio_postgres::tls::{ChannelBinding, TlsConnect};
use tokio_postgres::types::{ToSql, Type};
use tokio_postgres::{Client, Connection, NoTls, Row, SimpleQueryMessage, SimpleQueryRow};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{
    Close, Contact, Deadline, Ending, Failure, Metered, Net, TrustFiles, Verification, causes,
    read_secret, show,
};
use crate::failure;
use crate::meter::Meter;
use crate::passwords::UntriedPasswords;
use crate::reserved_sessions::ReserveKey;

/// Bytes accepted per session. Answers to the queries used here have a few lines.
const SESSION_BYTES_MAX: u64 = 4 * 1024 * 1024;
/// How long a dropped session may take to close in an orderly way.
const CLEANUP_MAX: Duration = Duration::from_millis(500);

const AURORA: &str = ". This is Amazon Aurora, whose replication Pointsman cannot observe: check \
     it with `canary_postgres`, and fail it over with an `approval` and an `exec` stage";

/// Statements of one transaction that fail if the disk is full, also on a standby. A small commit
/// fits into pages and log files that exist already, so these write a temporary file of about 50
/// kB.
pub const NEEDS_DISK_SPACE: &str = "SET LOCAL work_mem = '64kB'; SET LOCAL temp_tablespaces = ''; \
                                    SELECT count(*) FROM generate_series(1, 4000)";

/// Quotes a string literal.
pub fn literal(plain: &str) -> String {
    format!("'{}'", plain.replace('\'', "''"))
}

/// A server, and how to log in to it.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// Address of the server.
    pub address: &'a HostPort,
    /// The one address to use of those that the server's name resolves to; `None` to try them all.
    pub pinned: Option<SocketAddr>,
    /// User to log in as.
    pub user: &'a str,
    /// Database to connect to.
    pub database: &'a str,
    /// TLS mode, as libpq's `sslmode`.
    pub tls: PostgresTls,
    /// PEM file of trusted CA certificates. With `None` the verifying modes trust those of the
    /// system.
    pub ca: Option<&'a Path>,
    /// Client certificate and its key, as PEM files. It is sent if the server asks for one.
    pub identity: Option<&'a (PathBuf, PathBuf)>,
    /// Place of the password.
    pub password: Option<&'a SecretRef>,
    /// `application_name` of the session in `pg_stat_activity`.
    pub application_name: &'a str,
}

impl Login<'_> {
    /// Keeps a session of this login open, for the time when the server has no free connection.
    /// Returns the session that it replaces, unless that is in use.
    pub fn reserve(&self, net: &Net, session: Session) -> Option<Session> {
        let reserve = net.reserved_sessions();
        let earlier = reserve.replace(self.reserve_key(), Arc::new(session))?;
        Arc::into_inner(earlier.downcast().ok()?)
    }

    /// The reserved session. Others may use it at the same time, so do not change its state.
    pub fn reserved(&self, net: &Net) -> Option<Arc<Session>> {
        let session = net.reserved_sessions().get(&self.reserve_key())?;
        let session: Arc<Session> = session.downcast().ok()?;

        // It may be used again and again, and each time receive as much as a new session.
        session.meter.restart();
        (!session.is_closed()).then_some(session)
    }

    /// Ends the reserved session, if there is one.
    pub fn end_reserved(&self, net: &Net) {
        net.reserved_sessions().end(&self.reserve_key());
    }

    fn reserve_key(&self) -> ReserveKey {
        ReserveKey {
            address: self.address.clone(),
            user: self.user.to_owned(),
            database: self.database.to_owned(),
        }
    }

    async fn config(
        &self,
        mode: SslMode,
        deadline: Deadline,
    ) -> Result<tokio_postgres::Config, Failure> {
        let mut config = tokio_postgres::Config::new();
        config
            .user(self.user)
            .dbname(self.database)
            .application_name(self.application_name)
            .ssl_mode(mode);
        if let Some(place) = self.password {
            config.password(read_secret(place, deadline).await?.reveal());
        }

        Ok(config)
    }
}

/// Why a login or a statement failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SqlFailure {
    /// The classified failure.
    pub failure: Failure,
    /// SQLSTATE, if the server reported the error.
    pub state: Option<SqlState>,
    /// Routine of the server that raised the error. Unlike the message, its name is never
    /// translated.
    pub routine: Option<String>,
}

impl fmt::Display for SqlFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.failure.fmt(f)
    }
}

impl std::error::Error for SqlFailure {}

impl From<Failure> for SqlFailure {
    fn from(failure: Failure) -> Self {
        Self {
            failure,
            state: None,
            routine: None,
        }
    }
}

impl SqlFailure {
    /// Whether the server reported this SQLSTATE.
    pub fn is(&self, state: &SqlState) -> bool {
        self.state.as_ref() == Some(state)
    }

    /// Whether the server refused the login because the role lacks the LOGIN privilege, which is
    /// the effect of a fence. The SQLSTATE is ambiguous, because `pg_hba.conf` causes the same one,
    /// so the routine is compared too (`InitializeSessionUserId` in miscinit.c raises this error
    /// since PostgreSQL 7.3).
    pub fn not_permitted_to_log_in(&self) -> bool {
        self.is(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
            && self.routine.as_deref() == Some("InitializeSessionUserId")
    }

    fn of_login(error: &tokio_postgres::Error, login: &Login<'_>, heard: bool) -> Self {
        let peer = login.address;
        if let Some(db) = error.as_db_error() {
            return Self::of_database(db, |description| {
                classify_login(db.code(), peer, description)
            });
        }

        // The client library exposes these two errors only as text.
        match causes::innermost(error).as_str() {
            "password missing" if login.password.is_none() => {
                let description = format!(
                    "{peer} requires a password for {}, but none is configured",
                    login.user
                );
                return Failure::denied(description).into();
            }
            "server does not support TLS" => {
                let description = format!(
                    "{peer} offers no TLS: turn it on there (`ssl = on`), or set sslmode=disable \
                     or prefer here"
                );
                return Failure::malformed(description).into();
            }
            _ => {}
        }

        Self::of_talk(error, peer, heard)
    }

    fn of_query(error: &tokio_postgres::Error, peer: &HostPort) -> Self {
        match error.as_db_error() {
            Some(db) => Self::of_database(db, |description| {
                classify_query(db.code(), peer, description)
            }),
            None => Self::of_talk(error, peer, false),
        }
    }

    fn of_talk(error: &tokio_postgres::Error, peer: &HostPort, heard: bool) -> Self {
        if error.is_closed() {
            Failure::refused(format!("{peer} closed the connection")).into()
        } else {
            failure::of_talk(error, peer, heard).into()
        }
    }

    fn of_database(db: &DbError, classify: impl FnOnce(&str) -> Failure) -> Self {
        let description = match (db.detail(), db.hint()) {
            (Some(detail), _) => format!("{} ({detail})", db.message()),
            (None, Some(hint)) => format!("{} ({hint})", db.message()),
            (None, None) => db.message().to_owned(),
        };
        Self {
            failure: classify(&description),
            state: Some(db.code().clone()),
            routine: db.routine().map(str::to_owned),
        }
    }
}

/// Classifies an error during login (PostgreSQL, appendix A).
fn classify_login(code: &SqlState, peer: &HostPort, description: &str) -> Failure {
    let description = format!("{peer} says: {description}");
    match code.code() {
        // Starting up, shutting down, or in recovery without hot standby: nobody can log in.
        "57P01" | "57P02" | "57P03" => Failure::refused(description),
        // The server does not support this protocol version.
        "0A000" => Failure::malformed(description),
        // The server rejects the user or the database (class 28, 3D000) or has no resources left
        // (class 53), or a connection pooler in front of it reports either as 08P01.
        _ => Failure::denied(description),
    }
}

fn classify_query(code: &SqlState, peer: &HostPort, description: &str) -> Failure {
    let description = format!("{peer} says: {description}");
    match code.code() {
        "57P01" | "57P02" | "57P03" => Failure::refused(description),
        // Cancelled by an administrator or a timeout (`statement_timeout`, `lock_timeout`).
        "57014" | "55P03" => Failure::silent(description),
        "42501" => Failure::denied(description),
        // A prepared statement is missing, or one of another client is in its place.
        "26000" | "42P05" => Failure::malformed(format!(
            "{description}; is {peer} a connection pooler with pool_mode = transaction? Name the \
             server itself"
        )),
        code if code.starts_with("53") => Failure::denied(description),
        _ => Failure::malformed(description),
    }
}

/// The SQL type of a parameter; `None` if it has none of the common ones.
fn type_of(parameter: &(dyn ToSql + Sync)) -> Option<Type> {
    const COMMON: [Type; 6] = [
        Type::TEXT,
        Type::INT8,
        Type::INT4,
        Type::BOOL,
        Type::TEXT_ARRAY,
        Type::INT8_ARRAY,
    ];
    let fits = |it: &Type| parameter.to_sql_checked(it, &mut BytesMut::new()).is_ok();
    COMMON.into_iter().find(fits)
}

/// A session on a PostgreSQL server. Dropping it ends it, even in the middle of a statement.
pub struct Session {
    client: Client,
    address: HostPort,
    peer: SocketAddr,
    meter: Meter,
    /// Dropped with the session, which ends the task that moves its bytes.
    alive: oneshot::Sender<()>,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({})", self.address)
    }
}

impl Session {
    /// Connects and logs in.
    ///
    /// # Errors
    /// The server cannot be reached, rejects the login, or the contact's budget is used up.
    pub async fn open(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
    ) -> Result<Self, SqlFailure> {
        let mut untried = UntriedPasswords::beside(login.password);
        let mut other = None;
        loop {
            let login = Login {
                password: other.as_ref().or(login.password),
                ..*login
            };
            let refusal = match Self::open_with_password(contact, net, &login).await {
                Err(error) if error.is(&SqlState::INVALID_PASSWORD) => error,
                opened => return opened,
            };
            other = Some(untried.take(contact.deadline()).await.ok_or(refusal)?);
        }
    }

    async fn open_with_password(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
    ) -> Result<Self, SqlFailure> {
        let (first, second) = match login.tls {
            PostgresTls::Disable => (SslMode::Disable, None),
            PostgresTls::Allow => (SslMode::Disable, Some(SslMode::Require)),
            // If the server offers no TLS, the same connection continues in clear text.
            PostgresTls::Prefer => (SslMode::Prefer, Some(SslMode::Disable)),
            PostgresTls::Require | PostgresTls::VerifyCa | PostgresTls::VerifyFull => {
                (SslMode::Require, None)
            }
        };

        let failed = match (Self::open_by(contact, net, login, first).await, second) {
            (Err(failed), Some(_))
                if contact.phases.connected.is_some() && !contact.deadline().over() =>
            {
                failed
            }
            (opened, _) => return opened,
        };

        // The server refused the login, so the other mode (with or without TLS) is tried, as libpq
        // does.
        let again = Self::open_by(contact, net, login, second.unwrap_or(first)).await;

        // If the first attempt failed only because `pg_hba.conf` does not allow its mode, the
        // second error says more.
        let by_way = failed.is(&SqlState::INVALID_AUTHORIZATION_SPECIFICATION)
            && !failed.not_permitted_to_log_in();
        again.map_err(|again| if by_way { again } else { failed })
    }

    async fn open_by(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
        mode: SslMode,
    ) -> Result<Self, SqlFailure> {
        let config = login.config(mode, contact.deadline()).await?;
        let to = match login.pinned {
            Some(address) => HostPort {
                host: address.ip().to_string(),
                port: address.port(),
            },
            None => login.address.clone(),
        };

        let stream = contact.connect(net, &to, Close::Gracefully).await?;
        let peer = stream
            .peer_addr()
            .map_err(|error| failure::of_connect(&error, login.address))?;
        Self::log_in(contact, net, login, &config, (stream, peer)).await
    }

    /// Like [`Self::open`], over a Unix socket and without TLS. The session's [peer](Self::peer) is
    /// the loopback address.
    ///
    /// # Errors
    /// Those of [`Self::open`].
    pub async fn open_local(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
        socket: &Path,
    ) -> Result<Self, SqlFailure> {
        let config = login.config(SslMode::Disable, contact.deadline()).await?;
        let stream = UnixStream::connect(socket).await.map_err(|why| {
            Failure::refused(format!("cannot connect to {}: {why}", socket.display()))
        })?;
        Self::log_in(
            contact,
            net,
            login,
            &config,
            (stream, (Ipv4Addr::LOCALHOST, login.address.port).into()),
        )
        .await
    }

    async fn log_in(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
        config: &tokio_postgres::Config,
        (stream, peer): (
            impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
            SocketAddr,
        ),
    ) -> Result<Self, SqlFailure> {
        let (stream, meter) = Metered::new(stream, SESSION_BYTES_MAX);

        let (alive, dropped) = oneshot::channel();
        let opened = if config.get_ssl_mode() == SslMode::Disable {
            let connecting = config.connect_raw(stream, NoTls);
            contact.deadline().bound(connecting).await.map(|opened| {
                opened.map(|(client, connection)| {
                    move_bytes(connection, dropped);
                    client
                })
            })
        } else {
            let tls = tls(contact, net, login).await?;
            let connecting = config.connect_raw(stream, tls);
            contact.deadline().bound(connecting).await.map(|opened| {
                opened.map(|(client, connection)| {
                    move_bytes(connection, dropped);
                    client
                })
            })
        };

        if let Some(moment) = meter.first_at() {
            contact.heard_at(moment);
        }

        match opened {
            Err(_) => Err(contact.silence().into()),
            Ok(Err(error)) => Err(SqlFailure::of_login(&error, login, meter.heard())),
            Ok(Ok(client)) => Ok(Self {
                client,
                address: login.address.clone(),
                peer,
                meter,
                alive,
            }),
        }
    }

    /// Ends the session, or leaves it open and idle if `net` holds connections.
    pub fn finish(mut self, net: &Net) {
        if let Some(offer) = net.offer() {
            offer.hold(Some(self.peer), async move {
                self.alive.closed().await;
                drop(self);
                Ending::Closed
            });
        }
    }

    /// Whether the server is known to have ended the session.
    pub fn is_closed(&self) -> bool {
        self.client.is_closed()
    }

    /// Address that the session is connected to.
    pub fn peer(&self) -> SocketAddr {
        self.peer
    }

    /// Runs one or more statements without parameters. Returns the rows of the last one that had
    /// any, as text.
    ///
    /// # Errors
    /// A statement fails, or there is no answer in time.
    pub async fn simple(
        &self,
        sql: &str,
        deadline: Deadline,
    ) -> Result<Vec<SimpleQueryRow>, SqlFailure> {
        let messages = self.wait(self.client.simple_query(sql), deadline).await?;
        let mut rows = Vec::new();
        for message in messages {
            match message {
                SimpleQueryMessage::Row(row) => rows.push(row),
                SimpleQueryMessage::RowDescription(_) => rows.clear(),
                _ => {}
            }
        }

        Ok(rows)
    }

    /// Runs one statement, and returns its rows.
    ///
    /// # Errors
    /// The statement fails, or there is no answer in time.
    pub async fn query(
        &self,
        sql: &str,
        params: &[&(dyn ToSql + Sync)],
        deadline: Deadline,
    ) -> Result<Vec<Row>, SqlFailure> {
        let rows = async {
            // Without the types, the server must describe the statement first. That takes another
            // round trip, and clients wait while a promotion sends its statements.
            let typed = params.iter().map(|it| Some((*it, type_of(*it)?)));
            match typed.collect::<Option<Vec<_>>>() {
                Some(typed) => self.client.query_typed(sql, &typed).await,
                None => self.client.query(sql, params).await,
            }
        };
        self.wait(rows, deadline).await
    }

    /// Runs one statement that returns exactly one row.
    ///
    /// # Errors
    /// The statement fails, returns another number of rows, or does not end in time.
    pub async fn row(
        &self,
        sql: &str,
        params: &[&(dyn ToSql + Sync)],
        deadline: Deadline,
    ) -> Result<Row, SqlFailure> {
        let [row] = self
            .query(sql, params, deadline)
            .await?
            .try_into()
            .map_err(|rows: Vec<Row>| {
                Failure::malformed(format!(
                    "{} answers with {} rows instead of one",
                    self.address,
                    rows.len()
                ))
            })?;
        Ok(row)
    }

    async fn is_aurora(&self, deadline: Deadline) -> bool {
        const FUNCTION: &str = "SELECT 1 FROM pg_catalog.pg_proc WHERE proname = 'aurora_version'";
        let found = deadline
            .bound(self.client.simple_query(FUNCTION))
            .await
            .ok()
            .and_then(Result::ok);
        found
            .iter()
            .flatten()
            .any(|message| matches!(message, SimpleQueryMessage::Row(_)))
    }

    async fn wait<T>(
        &self,
        work: impl Future<Output = Result<T, tokio_postgres::Error>>,
        deadline: Deadline,
    ) -> Result<T, SqlFailure> {
        let given = deadline.left();
        match deadline.bound(work).await {
            Ok(Ok(done)) => Ok(done),
            Ok(Err(error)) => {
                let mut error = SqlFailure::of_query(&error, &self.address);
                if error.is(&SqlState::FEATURE_NOT_SUPPORTED)
                    && Box::pin(self.is_aurora(deadline)).await
                {
                    error.failure.description.push_str(AURORA);
                }
                Err(error)
            }
            Err(_) if given.is_zero() => Err(Failure::silent(format!(
                "no time was left to send a statement to {}",
                self.address
            ))
            .into()),
            Err(_) => {
                let description = format!(
                    "no answer to a statement from {} within {}",
                    self.address,
                    show(given)
                );
                Err(Failure::silent(description).into())
            }
        }
    }
}

/// Starts the task that moves a session's bytes. It ends when the server closes the connection, or
/// soon after the session is dropped. Without `dropped` it would wait for ever for the answer to an
/// abandoned statement.
fn move_bytes<S, T>(connection: Connection<S, T>, dropped: oneshot::Receiver<()>)
where
    S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    T: AsyncRead + AsyncWrite + Unpin + Send + 'static,
{
    tokio::spawn(async move {
        let mut connection = std::pin::pin!(connection);
        // Errors of the connection are returned to the caller that waits for a statement.
        tokio::select! {
            _ = &mut connection => {}
            _ = dropped => drop(tokio::time::timeout(CLEANUP_MAX, connection).await),
        }
    });
}

async fn tls(contact: &Contact, net: &Net, login: &Login<'_>) -> Result<Tls, Failure> {
    let files = TrustFiles {
        identity: login.identity.cloned(),
        ..TrustFiles::ca(login.ca)
    };

    // `ca` applies in every mode: like libpq, this verifies the issuer whenever a file of CA
    // certificates is configured.
    let verification = match login.tls {
        PostgresTls::VerifyFull => Verification::Name,
        PostgresTls::VerifyCa => Verification::Issuer,
        _ if login.ca.is_some() => Verification::Issuer,
        _ => Verification::Nothing,
    };
    let trust = net
        .trust_as(&files, verification, contact.deadline())
        .await?;
    let host = login.address.host.clone();
    let name = ServerName::try_from(host).map_err(|_| {
        Failure::unmeasured(format!(
            "{} is not a name that TLS can verify",
            login.address
        ))
    })?;
    Ok(Tls {
        connector: TlsConnector::from(trust.config()),
        name,
    })
}

/// TLS for a PostgreSQL session.
struct Tls {
    connector: TlsConnector,
    name: ServerName<'static>,
}

impl<S: AsyncRead + AsyncWrite + Unpin + Send + 'static> TlsConnect<S> for Tls {
    type Stream = Secured<S>;
    type Error = io::Error;
    type Future = Pin<Box<dyn Future<Output = io::Result<Secured<S>>> + Send>>;

    fn connect(self, stream: S) -> Self::Future {
        Box::pin(async move { self.connector.connect(self.name, stream).await.map(Secured) })
    }
}

struct Secured<S>(TlsStream<S>);

impl<S: AsyncRead + AsyncWrite + Unpin> tokio_postgres::tls::TlsStream for Secured<S> {
    /// None. A client that wants proof of the server's identity uses `verify-full`.
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncRead for Secured<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(cx, buf)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Secured<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(cx, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(cx)
    }
}
