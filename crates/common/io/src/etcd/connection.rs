//! A connection that is kept between requests, and replaced as soon as another member answers
//! sooner.
//!
//! After a partition, a connection with unacknowledged data is in TCP's exponential backoff: if the
//! partition lasted 7 s, the next retransmission can be 6 s away. A new connection works at once.
//! So a request that is overdue is also sent over new connections, again and again, and the first
//! answer counts.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use futures_util::stream::{FuturesUnordered, StreamExt as _};
use pointsman_base::Mono;
use pointsman_config::EtcdStore;

use super::client::{LoginToken, STAGGER};
use super::{Client, EtcdError, EtcdErrorKind};
use crate::{Clock, Deadline};

/// How long a rejected password is not sent to a member again. Each check costs etcd about 0.1 s of
/// CPU time.
const REJECTED_FOR: Duration = Duration::from_secs(2);

/// The way to a cluster of etcd members.
#[derive(Debug)]
pub struct Connection {
    store: EtcdStore,
    kept: Mutex<Kept>,
    /// One lock for each member, so that parallel attempts do not all log in. It holds the last
    /// rejection.
    logins: Vec<tokio::sync::Mutex<Option<Rejection>>>,
}

#[derive(Clone, Debug, Default)]
struct Kept {
    /// The connection that has answered last.
    current: Option<MemberClient>,
    /// The result of the last login. Every member accepts it.
    token: Option<LoginToken>,
}

#[derive(Clone, Debug)]
struct MemberClient {
    /// The member's position among the endpoints.
    member: usize,
    client: Client,
}

#[derive(Debug)]
struct Rejection {
    error: EtcdError,
    until: Deadline,
}

/// A request that may be sent any number of times, and its attempts that are under way.
pub struct RepeatedRequest<'a, T> {
    connection: &'a Connection,
    send: &'a SendRequest<'a, T>,
    attempts: FuturesUnordered<BoxFuture<'a, Attempt<T>>>,
    /// When the newest attempt began; `None` if the next one is due at once.
    last_began: Option<Mono>,
}

type SendRequest<'a, T> = dyn Fn(Client) -> BoxFuture<'a, Result<T, EtcdError>> + Sync + 'a;

enum Attempt<T> {
    Answered(MemberClient, T),
    /// The connection that was kept has failed, which says little about its member.
    KeptFailed,
    Failed {
        member: usize,
        error: EtcdError,
    },
}

impl Connection {
    /// Connects to no member yet.
    pub fn new(store: EtcdStore) -> Self {
        let logins = store
            .endpoints
            .iter()
            .map(|_| tokio::sync::Mutex::default())
            .collect();
        Self {
            store,
            kept: Mutex::default(),
            logins,
        }
    }

    /// Begins a request that does no harm if several members get it, even late.
    pub fn repeat<'a, T: Send + 'a>(
        &'a self,
        send: &'a SendRequest<'a, T>,
    ) -> RepeatedRequest<'a, T> {
        let mut request = RepeatedRequest {
            connection: self,
            send,
            attempts: FuturesUnordered::new(),
            last_began: None,
        };

        if let Some(current) = self.kept().current.clone() {
            let attempt = async move {
                self.send_over(current, send)
                    .await
                    .unwrap_or(Attempt::KeptFailed)
            };
            request.attempts.push(attempt.boxed());
            request.last_began = Some(Clock.mono());
        }

        request
    }

    /// The connection that has just answered a repeated request, for a request that must be sent
    /// only once.
    ///
    /// # Errors
    /// The last repeated request has failed.
    pub fn current(&self) -> Result<Client, EtcdError> {
        let current = self.kept().current.clone();
        current
            .map(|it| it.client)
            .ok_or_else(|| EtcdError::other("no member of etcd is connected"))
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn send_over_new<'a, T>(&self, member: usize, send: &SendRequest<'a, T>) -> Attempt<T> {
        // The nearest member is listed first, and gets a head start.
        tokio::time::sleep(STAGGER * u32::try_from(member).unwrap_or(u32::MAX)).await;

        let url = self.store.endpoints[member].as_str().trim_end_matches('/');
        let client = match Client::dial(&self.store, url).await {
            Ok(client) => client.with_token(self.kept().token.clone()),
            Err(why) => {
                return Attempt::Failed {
                    member,
                    error: EtcdError::other(why),
                };
            }
        };

        let sent = self.send_over(MemberClient { member, client }, send).await;
        sent.unwrap_or_else(|why| Attempt::Failed {
            member,
            error: EtcdError::other(format!("{url}: {why}")),
        })
    }

    /// Sends a request. Logs in only if there is no token yet, or the member rejects it.
    async fn send_over<'a, T>(
        &self,
        mut to: MemberClient,
        send: &SendRequest<'a, T>,
    ) -> Result<Attempt<T>, EtcdError> {
        if to.client.token().is_some() {
            match send(to.client.clone()).await {
                Ok(value) => return Ok(Attempt::Answered(to, value)),
                Err(error) if error.kind() == EtcdErrorKind::LoginExpired => {}
                Err(error) => return Err(error),
            }
        }

        let token = self.log_in(&to).await?;
        to.client = to.client.with_token(token);
        let value = send(to.client.clone()).await?;
        Ok(Attempt::Answered(to, value))
    }

    /// Returns a token that is newer than the one which the member has rejected; `None` if etcd
    /// needs none.
    async fn log_in(&self, at: &MemberClient) -> Result<Option<LoginToken>, EtcdError> {
        let mut rejection = self.logins[at.member].lock().await;
        if let Some(rejection) = rejection.as_ref().filter(|it| !it.until.over()) {
            return Err(rejection.error.clone());
        }

        let newest = self.kept().token.clone();
        if newest.is_some() && newest.as_ref() != at.client.token() {
            return Ok(newest);
        }

        let token = at.client.log_in(&self.store).await;
        match &token {
            Ok(token) => self.kept().token.clone_from(token),
            Err(error) if error.kind() == EtcdErrorKind::WrongLogin => {
                *rejection = Some(Rejection {
                    error: error.clone(),
                    until: Clock.deadline(REJECTED_FOR),
                });
            }
            Err(_) => {}
        }

        token
    }
}

impl<'a, T: Send + 'a> RepeatedRequest<'a, T> {
    /// Waits for the first answer. Whenever the newest attempt is `overdue_after` old, the request
    /// is also sent to all members over new connections.
    ///
    /// # Errors
    /// Every member has failed, or none has answered by the deadline. The attempts that are under
    /// way continue in the next call.
    pub async fn first_answer(
        &mut self,
        deadline: Deadline,
        overdue_after: impl Fn() -> Duration,
    ) -> Result<T, EtcdError> {
        let mut failures = BTreeMap::new();

        while failures.len() < self.connection.store.endpoints.len() && !deadline.over() {
            let waited = self
                .last_began
                .map_or(Duration::MAX, |began| Clock.mono().since(began));
            let due_in = overdue_after().saturating_sub(waited);
            if due_in.is_zero() {
                self.try_all_members();
                continue;
            }

            let ended = tokio::select! {
                Some(ended) = self.attempts.next() => ended,
                () = tokio::time::sleep(due_in.min(deadline.left())) => continue,
            };
            match ended {
                Attempt::Answered(from, value) => {
                    self.connection.kept().current = Some(from);
                    return Ok(value);
                }
                Attempt::KeptFailed => self.last_began = None,
                Attempt::Failed { member, error } => {
                    failures.insert(member, String::from(error));
                }
            }
        }

        self.connection.kept().current = None;
        if failures.is_empty() {
            return Err(EtcdError::other("etcd does not answer in time"));
        }

        Err(EtcdError::other(
            failures.into_values().collect::<Vec<_>>().join("; "),
        ))
    }

    fn try_all_members(&mut self) {
        for member in 0..self.connection.store.endpoints.len() {
            self.attempts
                .push(self.connection.send_over_new(member, self.send).boxed());
        }
        self.last_began = Some(Clock.mono());
    }
}
