//! Requests to one member of the cluster, over gRPC.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use hyper::http::uri::PathAndQuery;
use pointsman_config::{Access, EtcdStore};
use pointsman_etcd_protocol::{CONNECT_WAIT, EtcdRequest, EtcdResponse, REQUEST_WAIT, STAGGER};
use prost::Message;
use rustls::client::danger::ServerCertVerifier;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::codec::Streaming;
use tonic::metadata::{Ascii, MetadataValue};
use tonic::transport::{Channel, ClientTlsConfig, Identity};
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::messages::{
    Compact, Done, Found, Grant, Granted, Keep, LogIn, LoggedIn, MemberStatus, Nothing, Range,
    Transaction, Watch, WatchFrom, Watched,
};
use super::{EtcdError, EtcdErrorKind, below};
use crate::{Clock, Trust, read_secret};

/// Delay before a failed member is tried again, while attempts at other members are still pending.
const AGAIN: Duration = Duration::from_millis(200);
/// Largest answer that is read, in octets.
const ANSWER_MAX: usize = 512 << 20;
/// A new database needs about fifty changes of the roles in a row, and each can refuse a request.
const REPEATS_MAX: usize = 60;

/// What a login returns, and later requests present.
pub(super) type LoginToken = MetadataValue<Ascii>;

/// A connection to one member. Clones share it.
#[derive(Clone, Debug)]
pub struct Client {
    channel: Channel,
    token: Option<LoginToken>,
    needs_leader: bool,
}

impl Client {
    /// Connects to the first member that proves a quorum. Attempts start in the configured order,
    /// slightly staggered, so that the nearest member can be listed first. A failed member is
    /// retried until all members have failed, so that a member that has recovered is used without
    /// waiting for another one to time out.
    pub async fn connect(options: &EtcdStore) -> Result<Self, EtcdError> {
        let attempt = |nth: usize, wait: Duration| {
            let url = options.endpoints[nth]
                .as_str()
                .trim_end_matches('/')
                .to_owned();
            let options = options.clone();
            async move {
                tokio::time::sleep(wait).await;
                (nth, Self::connect_with_quorum(&options, url).await)
            }
        };

        let mut attempts = JoinSet::new();
        for (nth, _) in options.endpoints.iter().enumerate() {
            attempts.spawn(attempt(
                nth,
                STAGGER * u32::try_from(nth).unwrap_or(u32::MAX),
            ));
        }

        let mut failures = BTreeMap::new();
        while let Some(done) = attempts.join_next().await {
            match done.map_err(EtcdError::other)? {
                (_, Ok(client)) => return Ok(client),
                (nth, Err(why)) => {
                    failures.insert(nth, why);
                    if failures.len() == options.endpoints.len() {
                        break;
                    }
                    attempts.spawn(attempt(nth, AGAIN));
                }
            }
        }

        Err(EtcdError::other(
            failures.into_values().collect::<Vec<_>>().join("; "),
        ))
    }

    /// Connects to a member and verifies with a linearizable read that it has a quorum.
    async fn connect_with_quorum(options: &EtcdStore, url: String) -> Result<Self, String> {
        let named = |why: EtcdError| format!("{url}: {why}");
        let client = Self::open(options, &url).await.map_err(named)?;
        client.all(head(options)).await.map_err(named)?;
        Ok(client)
    }

    /// Opens a connection, and logs in.
    pub(super) async fn open(options: &EtcdStore, url: &str) -> Result<Self, EtcdError> {
        let client = Self::dial(options, url).await?;
        let token = client.log_in(options).await?;
        Ok(client.with_token(token))
    }

    /// Opens a connection, without a login.
    pub(super) async fn dial(options: &EtcdStore, url: &str) -> Result<Self, EtcdError> {
        let mut endpoint = Channel::from_shared(url.to_owned()).map_err(EtcdError::other)?;
        endpoint = endpoint.connect_timeout(CONNECT_WAIT);
        if url.starts_with("https:") {
            let access = options.access.clone();
            let tls = tokio::task::spawn_blocking(move || tls(&access)).await;
            let (tls, verifier) = tls.map_err(EtcdError::other)?.map_err(EtcdError::other)?;
            endpoint = endpoint
                .tls_config_with_verifier(tls, verifier)
                .map_err(|why| EtcdError::other(innermost(&why)))?;
        }

        let connected = tokio::time::timeout(REQUEST_WAIT, endpoint.connect()).await;
        let channel = connected.map_err(|_| EtcdError::other("no connection in time"))?;
        Ok(Self {
            channel: channel.map_err(|why| EtcdError::other(innermost(&why)))?,
            token: None,
            needs_leader: true,
        })
    }

    /// Returns `None` if no user is configured, or etcd has authentication disabled.
    pub(super) async fn log_in(
        &self,
        options: &EtcdStore,
    ) -> Result<Option<LoginToken>, EtcdError> {
        let Some(user) = &options.user else {
            return Ok(None);
        };

        let password = read_secret(&user.password, Clock.deadline(REQUEST_WAIT)).await;
        let password = password
            .map_err(|why| EtcdError::other(why.description))?
            .reveal()
            .to_owned();

        // Some versions of etcd refuse even a login that carries an expired token.
        let anonymous = self.clone().with_token(None);
        let log_in = LogIn {
            name: user.name.clone(),
            password,
        };
        match anonymous
            .ask("etcdserverpb.Auth/Authenticate", log_in)
            .await
        {
            Ok(LoggedIn { token }) => Ok(token.parse().ok()),
            // Credentials are rolled out before `etcdctl auth enable`.
            Err(why) if why.kind() == EtcdErrorKind::AuthenticationOff => Ok(None),
            Err(why) => Err(why),
        }
    }

    pub(super) fn token(&self) -> Option<&LoginToken> {
        self.token.as_ref()
    }

    pub(super) fn with_token(self, token: Option<LoginToken>) -> Self {
        Self { token, ..self }
    }

    /// The same connection for requests that a member without a quorum may answer.
    pub(super) fn without_leader(self) -> Self {
        Self {
            needs_leader: false,
            ..self
        }
    }

    /// Reads a range of keys in one request.
    pub async fn all(&self, range: Range) -> Result<Found, EtcdError> {
        self.ask("etcdserverpb.KV/Range", range).await
    }

    /// Sends a request, and waits for its response for at most [`EtcdRequest::time_limit`].
    pub async fn send(&self, request: EtcdRequest) -> Result<EtcdResponse, EtcdError> {
        let time_limit = request.time_limit();
        Ok(match request {
            EtcdRequest::Range(range) => EtcdResponse::Found(self.all(range).await?),
            EtcdRequest::Page(page) => EtcdResponse::Found(
                self.ask_within("etcdserverpb.KV/Range", page, time_limit)
                    .await?,
            ),
            EtcdRequest::Transaction(transaction) => {
                EtcdResponse::Done(self.transact(transaction).await?)
            }
            EtcdRequest::Grant(span) => EtcdResponse::Granted(self.grant(span).await?),
            EtcdRequest::Renew(lease) => EtcdResponse::Renewed {
                exists: self.renew_once(lease).await?,
            },
            EtcdRequest::TimeToLive(id) => {
                let lease: Granted = self
                    .ask("etcdserverpb.Lease/LeaseTimeToLive", Keep { id })
                    .await?;
                let seconds = u64::try_from(lease.seconds).unwrap_or_default();
                EtcdResponse::TimeLeft(Duration::from_secs(seconds))
            }
            EtcdRequest::Revoke(lease) => {
                self.revoke(lease).await?;
                EtcdResponse::Empty
            }
            EtcdRequest::Status => EtcdResponse::Status(self.status().await?),
            EtcdRequest::Compact(revision) => {
                let Nothing {} = self
                    .ask("etcdserverpb.KV/Compact", Compact { revision })
                    .await?;
                EtcdResponse::Empty
            }
        })
    }

    /// The status of the member that answers.
    pub async fn status(&self) -> Result<MemberStatus, EtcdError> {
        self.ask("etcdserverpb.Maintenance/Status", Nothing {})
            .await
    }

    /// Runs a transaction.
    pub async fn transact(&self, transaction: Transaction) -> Result<Done, EtcdError> {
        self.ask("etcdserverpb.KV/Txn", transaction).await
    }

    /// Creates a lease, and returns its ID.
    pub async fn grant(&self, span: Duration) -> Result<i64, EtcdError> {
        let grant = Grant {
            seconds: span.as_secs().cast_signed(),
        };
        self.ask("etcdserverpb.Lease/LeaseGrant", grant)
            .await
            .map(|granted: Granted| granted.id)
    }

    /// Ends a lease, which deletes its keys.
    pub async fn revoke(&self, lease: i64) -> Result<(), EtcdError> {
        self.ask("etcdserverpb.Lease/LeaseRevoke", Keep { id: lease })
            .await
            .map(|Nothing {}| ())
    }

    /// Opens a keep-alive stream and renews the lease once. Each [`Keep`] sent afterwards renews it
    /// again and gets one response.
    pub async fn renew(
        &self,
        lease: i64,
    ) -> Result<(mpsc::Sender<Keep>, Streaming<Granted>), EtcdError> {
        let (sender, receiver) = mpsc::channel(4);
        // Etcd starts its response only after the first message.
        sender
            .try_send(Keep { id: lease })
            .map_err(EtcdError::other)?;
        self.stream("etcdserverpb.Lease/LeaseKeepAlive", receiver)
            .await
            .map(|answers| (sender, answers))
    }

    /// Renews a lease once. Returns whether it still existed.
    pub async fn renew_once(&self, lease: i64) -> Result<bool, EtcdError> {
        let (_sender, mut answers) = self.renew(lease).await?;
        let answer = limited(REQUEST_WAIT, answers.message()).await?;
        Ok(answer.is_some_and(|answer| answer.seconds > 0))
    }

    /// Reports changes below a prefix from a revision on. The watch ends when the sender is
    /// dropped.
    pub async fn watch(
        &self,
        prefix: &str,
        revision: i64,
    ) -> Result<(mpsc::Sender<Watch>, Streaming<Watched>), EtcdError> {
        let (sender, receiver) = mpsc::channel(4);
        let Range { key, end } = below(prefix);
        let create = Some(WatchFrom { key, end, revision });
        sender
            .try_send(Watch { create })
            .map_err(EtcdError::other)?;
        self.stream("etcdserverpb.Watch/Watch", receiver)
            .await
            .map(|changes| (sender, changes))
    }

    pub(super) async fn ask<Q, A>(&self, method: &'static str, question: Q) -> Result<A, EtcdError>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        self.ask_within(method, question, REQUEST_WAIT).await
    }

    async fn ask_within<Q, A>(
        &self,
        method: &'static str,
        question: Q,
        wait: Duration,
    ) -> Result<A, EtcdError>
    where
        Q: Message + Clone + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(ANSWER_MAX);
        let answer = async {
            let mut repeats = 0;
            loop {
                ready(&mut grpc).await?;
                let request = self.request(question.clone());
                let codec = ProstCodec::<Q, A>::default();
                match grpc.unary(request, path(method), codec).await {
                    Err(status) if repeats < REPEATS_MAX && self.may_repeat(&status) => {
                        repeats += 1;
                    }
                    answer => return answer,
                }
            }
        };
        limited(wait, answer).await.map(tonic::Response::into_inner)
    }

    /// A change of any user or role makes etcd refuse the requests that are under way, without
    /// applying them. A token is outdated then, but a certificate logs in with each request.
    fn may_repeat(&self, status: &Status) -> bool {
        self.token.is_none() && status_error(status).kind() == EtcdErrorKind::LoginExpired
    }

    async fn stream<Q, A>(
        &self,
        method: &'static str,
        questions: mpsc::Receiver<Q>,
    ) -> Result<Streaming<A>, EtcdError>
    where
        Q: Message + 'static,
        A: Message + Default + 'static,
    {
        let mut grpc = Grpc::new(self.channel.clone()).max_decoding_message_size(ANSWER_MAX);
        let request = self.request(RequestStream(questions));
        let answer = async {
            ready(&mut grpc).await?;
            grpc.streaming(request, path(method), ProstCodec::<Q, A>::default())
                .await
        };
        limited(REQUEST_WAIT, answer)
            .await
            .map(tonic::Response::into_inner)
    }

    fn request<T>(&self, message: T) -> Request<T> {
        let mut request = Request::new(message);

        // A member without a leader must fail the request instead of answering from stale data.
        if self.needs_leader {
            request
                .metadata_mut()
                .insert("hasleader", MetadataValue::from_static("true"));
        }
        if let Some(token) = &self.token {
            request.metadata_mut().insert("token", token.clone());
        }

        request
    }
}

/// A key that sites and guards may read, and whose linearizable read proves a quorum.
pub(super) fn head(options: &EtcdStore) -> Range {
    Range {
        key: format!("{}head", options.prefix).into(),
        end: Vec::new(),
    }
}

/// Adapts a channel to a stream of requests.
struct RequestStream<T>(mpsc::Receiver<T>);

impl<T> Stream for RequestStream<T> {
    type Item = T;

    fn poll_next(
        self: std::pin::Pin<&mut Self>,
        context: &mut std::task::Context<'_>,
    ) -> std::task::Poll<Option<T>> {
        self.get_mut().0.poll_recv(context)
    }
}

async fn ready(grpc: &mut Grpc<Channel>) -> Result<(), Status> {
    grpc.ready()
        .await
        .map_err(|why| Status::unavailable(innermost(&why)))
}

fn path(method: &'static str) -> PathAndQuery {
    format!("/{method}")
        .parse()
        .expect("the names of etcd's methods are paths")
}

async fn limited<T>(
    wait: Duration,
    request: impl Future<Output = Result<T, Status>>,
) -> Result<T, EtcdError> {
    match tokio::time::timeout(wait, request).await {
        Ok(answer) => answer.map_err(|status| status_error(&status)),
        Err(_) => Err(EtcdError::other("no answer in time")),
    }
}

/// The error that a gRPC status stands for.
pub fn status_error(status: &Status) -> EtcdError {
    match (status.code(), status.message()) {
        (Code::Ok | Code::Unknown, "") => EtcdError::other("the connection was closed"),
        (code, "") => EtcdError::other(format!("{code:?}")),
        (_, message) => EtcdError::reported(message.to_owned()),
    }
}

fn innermost(error: &dyn std::error::Error) -> String {
    let mut inner = error;
    while let Some(source) = inner.source() {
        inner = source;
    }
    inner.to_string()
}

fn tls(access: &Access) -> Result<(ClientTlsConfig, Arc<dyn ServerCertVerifier>), String> {
    let read =
        |path: &Path| std::fs::read(path).map_err(|why| format!("{}: {why}", path.display()));
    let mut tls = ClientTlsConfig::new();
    if let Some((certificate, key)) = &access.identity {
        tls = tls.identity(Identity::from_pem(read(certificate)?, read(key)?));
    }
    Ok((tls, Trust::verifier(access.ca.as_deref())?))
}
