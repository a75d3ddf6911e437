//! A connection that is kept between requests, and replaced as soon as another member answers
//! sooner. [`pointsman_etcd_protocol::Repetition`] decides when other members are tried.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::EtcdStore;
use pointsman_etcd_protocol::{ConnectionChoice, EtcdAnswer, EtcdRequest, STAGGER};

use super::client::LoginToken;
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
    current: Option<Arc<MemberClient>>,
    /// The result of the last login. Every member accepts it.
    token: Option<LoginToken>,
}

#[derive(Clone, Debug)]
struct MemberClient {
    /// The member's position among the endpoints.
    member: usize,
    client: Client,
}

impl MemberClient {
    /// `began`: when the caller asked for the request to be sent.
    async fn send(&self, request: EtcdRequest, began: Mono) -> Result<EtcdAnswer, EtcdError> {
        let sent_after = Clock.mono().since(began);
        let response = self.client.send(request).await?;
        Ok(EtcdAnswer {
            response,
            sent_after,
        })
    }
}

#[derive(Debug)]
struct Rejection {
    error: EtcdError,
    until: Deadline,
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

    /// The settings of the cluster.
    pub fn store(&self) -> &EtcdStore {
        &self.store
    }

    /// Sends a request once. The connection that answers is kept for later requests.
    ///
    /// # Errors
    /// The member cannot be reached, refuses the request, or does not answer in time.
    pub async fn send(
        &self,
        connection: ConnectionChoice,
        request: EtcdRequest,
    ) -> Result<EtcdAnswer, EtcdError> {
        let began = Clock.mono();
        match connection {
            ConnectionChoice::Kept => self.send_over_kept(request, began).await,
            ConnectionChoice::KeptForWrite => self.current()?.send(request, began).await,
            ConnectionChoice::New(member) => self.send_over_new(member, request, began).await,
        }
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn current(&self) -> Result<Arc<MemberClient>, EtcdError> {
        let current = self.kept().current.clone();
        current.ok_or_else(|| EtcdError::other("no member of etcd is connected"))
    }

    async fn send_over_kept(
        &self,
        request: EtcdRequest,
        began: Mono,
    ) -> Result<EtcdAnswer, EtcdError> {
        let current = self.current()?;

        let sent = self
            .send_over(MemberClient::clone(&current), request, began)
            .await;
        if let Err(error) = &sent
            && matches!(error.kind(), EtcdErrorKind::Other | EtcdErrorKind::NoQuorum)
        {
            // Another request may have found a better connection meanwhile.
            self.kept()
                .current
                .take_if(|kept| Arc::ptr_eq(kept, &current));
        }
        sent
    }

    async fn send_over_new(
        &self,
        member: usize,
        request: EtcdRequest,
        began: Mono,
    ) -> Result<EtcdAnswer, EtcdError> {
        tokio::time::sleep(STAGGER * u32::try_from(member).unwrap_or(u32::MAX)).await;

        let url = self.store.endpoints[member].as_str().trim_end_matches('/');
        let client = Client::dial(&self.store, url)
            .await
            .map_err(|why| EtcdError::other(format!("{url}: {why}")))?;
        let client = client.with_token(self.kept().token.clone());

        let sent = self
            .send_over(MemberClient { member, client }, request, began)
            .await;

        // The kind must survive, because a guard asks for fewer keys if etcd denies a read.
        sent.map_err(|error| EtcdError::reported(format!("{url}: {error}")))
    }

    /// Sends a request. Logs in only if there is no token yet, or the member rejects it.
    async fn send_over(
        &self,
        mut to: MemberClient,
        request: EtcdRequest,
        began: Mono,
    ) -> Result<EtcdAnswer, EtcdError> {
        if to.client.token().is_some() {
            match to.send(request.clone(), began).await {
                Ok(answer) => return Ok(self.keep(to, answer)),
                Err(error) if error.kind() == EtcdErrorKind::LoginExpired => {}
                Err(error) => return Err(error),
            }
        }

        let token = self.log_in(&to).await?;
        to.client = to.client.with_token(token);
        let answer = to.send(request, began).await?;
        Ok(self.keep(to, answer))
    }

    fn keep(&self, answering: MemberClient, answer: EtcdAnswer) -> EtcdAnswer {
        self.kept().current = Some(Arc::new(answering));
        answer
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
