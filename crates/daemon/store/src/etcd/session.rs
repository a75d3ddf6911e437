//! Maintains the connection, the lease and leadership.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::EtcdStore;
use pointsman_io::Clock;
use pointsman_io::etcd::messages::{
    Compare, Done, Expected, Granted, Keep, Operation, Put, Range, Transaction, Watch, Watched,
};
use pointsman_io::etcd::{Client, EtcdError, EtcdErrorKind};
use pointsman_log::{debug, warn};
use pointsman_store_protocol::{
    Attempt, Campaign, Changes, Feed, Interruption, KeyChange, Leader, LeaderWrite, SharedEvent,
    StoreUsage,
};
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tonic::codec::Streaming;

use super::own::{OwnKeys, found, operation};
use super::upkeep::History;
use super::{ProcessIdentity, read, upkeep};

/// Time between two attempts.
const RETRY_EVERY: Duration = Duration::from_millis(200);
/// Time before the next attempt after etcd has refused a write that it would refuse again.
const RETRY_REFUSED: Duration = Duration::from_secs(2);

/// Why a connection has ended.
enum Ended {
    /// It failed: another member is tried.
    Failed(EtcdError),
    /// The whole content must be read again.
    Behind,
    /// The store takes no writes from this process, so it counts as lost at once.
    Refused(String),
    /// The caller has ended it.
    Closed { leaves: bool },
}

impl Ended {
    /// What an error means for the connection; `None`: the request may simply be sent again.
    fn of(why: &EtcdError) -> Option<Self> {
        match why.kind() {
            EtcdErrorKind::NoQuorum | EtcdErrorKind::WrongLogin | EtcdErrorKind::Other => None,
            EtcdErrorKind::NoSpace => Some(Self::Refused(
                "etcd is out of space (alarm NOSPACE): compact and defragment it, then run \
                 `etcdctl alarm disarm`"
                    .to_owned(),
            )),
            EtcdErrorKind::Permanent => Some(Self::Refused(format!(
                "etcd has refused a request ({why}): check the user's permissions, \
                 `--max-request-bytes` and `--max-txn-ops`"
            ))),
            _ => Some(Self::Failed(why.clone())),
        }
    }
}

impl From<EtcdError> for Ended {
    fn from(why: EtcdError) -> Self {
        Self::of(&why).unwrap_or(Self::Failed(why))
    }
}

/// A lease, and until when it is certainly valid.
#[derive(Clone, Copy, Debug)]
struct Lease {
    id: i64,
    until: Mono,
}

/// The streams of one connection.
struct Streams {
    keep: mpsc::Sender<Keep>,
    kept: Streaming<Granted>,
    changes: Streaming<Watched>,
    /// The watch continues for as long as this exists.
    watch: mpsc::Sender<Watch>,
    /// When the renewal was sent that opens `kept`.
    sent: Mono,
}

/// The requests that one connection has under way, at most one of each kind.
#[derive(Default)]
struct Requests {
    own: JoinSet<Result<Done, EtcdError>>,
    write: JoinSet<(Attempt, Result<Done, EtcdError>)>,
    campaign: JoinSet<Result<Done, EtcdError>>,
    upkeep: JoinSet<Result<Option<StoreUsage>, EtcdError>>,
    /// When a write, a campaign and the upkeep are next allowed.
    write_at: Mono,
    campaign_at: Mono,
    upkeep_at: Mono,
}

/// What outlives a connection to one member.
pub(super) struct Session {
    options: EtcdStore,
    identity: ProcessIdentity,
    notify: mpsc::UnboundedSender<SharedEvent>,
    lease: Option<Lease>,
    feed: Feed,
    stands: bool,
    own: OwnKeys,
    history: History,
    page_limit: read::PageLimit,
    /// See [`super::SharedStore::leads`].
    leads_until: Arc<AtomicU64>,
    /// Since when the store has been reached without a break, in milliseconds of the monotonic
    /// clock; 0: it is not.
    joined_since: Arc<AtomicU64>,
}

impl Session {
    pub fn new(
        options: EtcdStore,
        identity: ProcessIdentity,
        notify: mpsc::UnboundedSender<SharedEvent>,
        leads_until: Arc<AtomicU64>,
        joined_since: Arc<AtomicU64>,
    ) -> Self {
        Self {
            feed: Feed::new(Leader {
                site: identity.site.clone(),
                instance: identity.instance.clone(),
            }),
            options,
            identity,
            notify,
            lease: None,
            stands: false,
            own: OwnKeys::default(),
            history: History::default(),
            page_limit: read::PageLimit::NONE,
            leads_until,
            joined_since,
        }
    }

    /// Runs until the caller ends it.
    pub async fn run(mut self, mut inbox: mpsc::UnboundedReceiver<Request>) {
        loop {
            // The end of the lease is reported in time, also while members are asked that do not
            // answer.
            let left = self
                .lease
                .map_or(Duration::MAX, |lease| lease.until.since(Clock.mono()));
            let ended = match tokio::time::timeout(left, Client::connect(&self.options)).await {
                Ok(Ok(client)) => match self.begin(&client).await {
                    Ok(streams) => self.serve(client, streams, &mut inbox).await,
                    Err(ended) => ended,
                },
                Ok(Err(why)) => Ended::Failed(why),
                Err(_) => Ended::Failed(EtcdError::other("no etcd member with a quorum responds")),
            };

            let pause = match ended {
                Ended::Closed { leaves } => return self.close(leaves).await,
                Ended::Behind => {
                    self.forget("this site has to read the shared store again");
                    Duration::ZERO
                }
                Ended::Failed(error) => {
                    let why = error.to_string();
                    debug!(%why, "the connection to the store has failed");
                    self.lapse(&why);
                    if self
                        .lease
                        .take_if(|_| error.kind() == EtcdErrorKind::NoSuchLease)
                        .is_some()
                    {
                        self.lose(&why);
                    }

                    // A store that was reached counts as lost when the lease may have ended.
                    if self.feed.position().is_none() {
                        self.lose(&why);
                    }

                    RETRY_EVERY
                }
                Ended::Refused(why) => {
                    self.lose(&why);
                    // The next lease shows whether etcd takes writes again, and another site can
                    // lead meanwhile.
                    self.revoke().await;
                    RETRY_REFUSED
                }
            };

            let mut pause = std::pin::pin!(tokio::time::sleep(pause));
            loop {
                tokio::select! {
                    biased;
                    request = inbox.recv() => if let Some(leaves) = self.take(request) {
                        return self.close(leaves).await;
                    },
                    () = &mut pause => break,
                }
            }
        }
    }

    /// Gives up leadership once the lease may have ended.
    fn lapse(&mut self, why: &str) {
        if self
            .lease
            .take_if(|lease| Clock.mono() >= lease.until)
            .is_some()
        {
            self.lose(why);
        }
    }

    /// Drops leadership and everything that was read.
    fn forget(&mut self, why: &str) {
        // The revisions may be those of another history.
        self.history = History::default();
        self.joined_since.store(0, Ordering::Release);
        if self.feed.reset() {
            self.notify(SharedEvent::Deposed(why.to_owned()));
        }
    }

    fn lose(&mut self, why: &str) {
        if self.feed.position().is_some() {
            warn!(event = "store.away", %why, "the shared store cannot be reached");
        }
        self.own.lose();
        self.forget(why);
        self.notify(SharedEvent::Away(why.to_owned()));
    }

    fn publish_leadership(&self) {
        let until = match self.lease {
            Some(lease) if self.feed.leads() => lease.until.0.as_millis(),
            _ => 0,
        };
        self.leads_until
            .store(u64::try_from(until).unwrap_or(u64::MAX), Ordering::Release);
    }

    fn notify(&self, event: SharedEvent) {
        self.publish_leadership();
        // An error means that the caller has gone.
        let _ = self.notify.send(event);
    }

    /// Records a request; returns how to end, if it asks for that or if the caller has gone.
    fn take(&mut self, request: Option<Request>) -> Option<bool> {
        match request.unwrap_or(Request::End(true)) {
            Request::Write(write) => self.feed.queue(write),
            Request::Own(changes) => self.own.extend(changes),
            Request::Stands(stands) => self.stands = stands,
            Request::End(leaves) => return Some(leaves),
        }
        None
    }

    async fn close(mut self, leaves: bool) {
        if leaves {
            self.revoke().await;
        }
    }

    /// Removes everything that ends with this site, so that others need not wait for the end of its
    /// lease.
    async fn revoke(&mut self) {
        let Some(lease) = self.lease.take() else {
            return;
        };
        if let Ok(client) = Client::connect(&self.options).await {
            // If this fails, the lease expires.
            let _ = client.revoke(lease.id).await;
        }
    }

    fn key(&self, key: &str) -> String {
        format!("{}{key}", self.options.prefix)
    }

    fn lease_id(&self) -> i64 {
        self.lease.map_or(0, |lease| lease.id)
    }

    /// Reads what has changed, renews or takes the lease, and claims this site's name.
    async fn begin(&mut self, client: &Client) -> Result<Streams, Ended> {
        let prefix = self.options.prefix.clone();
        let mut content = None;

        // This comes before the lease, which nothing renews while a large store is read over a slow
        // link.
        if !read::continues(client, &prefix, &self.feed).await? {
            self.forget("this site has to read the shared store again");
            self.notify(SharedEvent::Reading);
            content = Some(read::all(client, &prefix, &mut self.page_limit).await?);
            self.page_limit = read::PageLimit::NONE;
        }

        let sent = Clock.mono();
        if self.lease.is_some_and(|lease| sent >= lease.until) {
            return Err(Ended::Failed(EtcdError::other(
                "the lease was not renewed in time",
            )));
        }

        if self.lease.is_none() {
            let id = client.grant(self.options.lease).await?;
            self.lease = Some(Lease {
                id,
                until: sent + self.options.lease,
            });
        }

        let (keep, kept) = client.renew(self.lease_id()).await?;
        let claimed = self.claim(client).await?;
        if let Some((revision, content)) = content {
            let now = u64::try_from(Clock.mono().0.as_millis())
                .unwrap_or(u64::MAX)
                .max(1);
            self.joined_since.store(now, Ordering::Release);
            let joined = self.feed.join(revision, content);
            self.notify(joined);
        }

        self.feed.claimed(claimed, self.lease_id());
        let from = self.feed.position().unwrap_or_default() + 1;
        let (watch, changes) = client.watch(&prefix, from.cast_signed()).await?;
        Ok(Streams {
            keep,
            kept,
            changes,
            watch,
            sent,
        })
    }

    /// Takes the site's name, unless another live process may have it. Returns the revision of the
    /// claim.
    async fn claim(&self, client: &Client) -> Result<u64, Ended> {
        let ProcessIdentity {
            site,
            instance,
            stored,
        } = &self.identity;
        let key = self.key(&format!("names/{site}"));
        let name = || Range {
            key: key.clone().into(),
            end: Vec::new(),
        };
        let holder = client.all(name()).await?.pairs.pop();
        let is_free = holder.as_ref().is_none_or(|holder| {
            let is_namesake = [instance, stored]
                .iter()
                .any(|own| own.as_bytes() == holder.value);
            holder.lease == self.lease_id() || (is_namesake && self.feed.may_replace_namesake())
        });
        if !is_free {
            return Err(Ended::Refused(name_taken(site)));
        }

        let put = Put {
            key: key.clone().into(),
            value: instance.clone().into(),
            lease: self.lease_id(),
        };
        let unchanged = Compare::new(
            &key,
            Expected::Revision(holder.map_or(0, |holder| holder.revision)),
        );
        let claim = Transaction {
            when: vec![unchanged],
            then: vec![Operation::Put(put).into()],
            otherwise: Vec::new(),
        };
        let done = client.transact(claim).await?;
        let revision = if done.succeeded {
            done.header.map(|header| header.revision.unsigned_abs())
        } else {
            None
        };
        revision.ok_or_else(|| Ended::Failed(EtcdError::other(name_taken(site))))
    }

    async fn serve(
        &mut self,
        client: Client,
        streams: Streams,
        inbox: &mut mpsc::UnboundedReceiver<Request>,
    ) -> Ended {
        let Streams {
            keep,
            mut kept,
            mut changes,
            watch: _watch,
            sent,
        } = streams;

        // When the renewal was sent whose answer is awaited.
        let mut sent = Some(sent);
        let beat = self.options.lease / 4;
        let mut beats = tokio::time::interval(beat);
        beats.reset();

        // A member whose disk hangs, or that does not know yet that it is no longer etcd's leader,
        // still renews leases, but reports no changes. So a renewal counts only together with a
        // read that needs a majority.
        let mut renewed: Option<Granted> = None;
        let mut reads: JoinSet<Result<(), EtcdError>> = JoinSet::new();
        reads.spawn(self.read_head(client.clone()));
        let mut has_read = false;
        let mut requests = Requests::default();
        loop {
            self.send_due(&client, &mut requests);
            let rest = requests
                .write_at
                .max(requests.campaign_at)
                .since(Clock.mono());
            let mut failure = None;
            tokio::select! {
                message = changes.message() => match message {
                    Ok(Some(message)) if message.compacted > 0 => return Ended::Behind,
                    Ok(Some(message)) if message.cancelled => return EtcdError::reported(message.reason).into(),
                    Ok(Some(message)) => match self.changed(&message) {
                        Ok(()) => {}
                        Err(Interruption::Rewound) => return Ended::Behind,
                        Err(Interruption::Displaced) => return Ended::Refused(name_taken(&self.identity.site)),
                    },
                    Ok(None) => return Ended::Failed(EtcdError::other("etcd has closed the connection")),
                    Err(why) => return Ended::Failed(why.into()),
                },
                _ = beats.tick() => match sent {
                    Some(sent) if Clock.mono().since(sent) >= beat => {
                        return Ended::Failed(EtcdError::other("etcd has stopped responding"));
                    }
                    Some(_) => {}
                    None => {
                        sent = Some(Clock.mono());
                        if keep.try_send(Keep { id: self.lease_id() }).is_err() {
                            return Ended::Failed(EtcdError::other("etcd accepts no more requests"));
                        }
                        reads.spawn(self.read_head(client.clone()));
                    }
                },
                answer = kept.message() => match answer {
                    Ok(Some(answer)) if answer.seconds > 0 => renewed = Some(answer),
                    Ok(Some(_)) => {
                        // Everything that was bound to it is gone.
                        self.lease = None;
                        self.lose("the lease has ended");
                    }
                    Ok(None) => return Ended::Failed(EtcdError::other("etcd has closed the connection")),
                    Err(why) => return Ended::Failed(why.into()),
                },
                Some(done) = reads.join_next() => match done.map_err(EtcdError::other).flatten() {
                    Ok(()) => has_read = true,
                    Err(why) => return Ended::Failed(why),
                },
                Some(Ok(done)) = requests.own.join_next() => match done {
                    Ok(done) => self.own.answered(&done, self.lease.map_or(0, |lease| lease.id)),
                    Err(why) => failure = Some(why),
                },
                Some(Ok((attempt, done))) = requests.write.join_next() => failure = self.written(&attempt, done).err(),
                Some(Ok(done)) = requests.campaign.join_next() => {
                    failure = done.err();
                    // The watch reports the result in a moment.
                    requests.campaign_at = Clock.mono() + RETRY_EVERY;
                }
                Some(Ok(done)) = requests.upkeep.join_next() => match done {
                    Ok(usage) => usage.into_iter().for_each(|usage| self.notify(SharedEvent::Usage(usage))),
                    Err(why) => failure = Some(why),
                },
                request = inbox.recv() => if let Some(leaves) = self.take(request) {
                    return Ended::Closed { leaves };
                },
                () = tokio::time::sleep(rest), if !rest.is_zero() => {}
            }
            if let Some(why) = failure {
                debug!(%why, "a request to the store has failed");
                match Ended::of(&why) {
                    Some(ended) => return ended,
                    None => requests.write_at = Clock.mono() + RETRY_EVERY,
                }
            }

            if has_read
                && let Some(lease) = &mut self.lease
                && let Some(answer) = renewed.take()
                && let Some(sent) = sent.take()
            {
                has_read = false;
                lease.until = sent + Duration::from_secs(answer.seconds.unsigned_abs());
            }

            self.lapse("the lease was not renewed in time");
            self.publish_leadership();
            if self.lease.is_none() {
                return Ended::Behind;
            }
        }
    }

    /// Sends the requests that are due and not under way.
    fn send_due(&mut self, client: &Client, requests: &mut Requests) {
        let now = Clock.mono();
        let lease = self.lease_id();
        let send = |transaction| {
            let client = client.clone();
            async move { client.transact(transaction).await }
        };
        if now >= requests.write_at {
            if requests.own.is_empty()
                && let Some(own) =
                    self.own
                        .transaction(&self.options.prefix, &self.identity.site, lease)
            {
                requests.own.spawn(send(own));
            }
            if requests.write.is_empty()
                && let Some(attempt) = self.feed.unsent().cloned()
            {
                let done = send(self.write(&attempt));
                requests.write.spawn(async move { (attempt, done.await) });
            }
        }

        if now >= requests.campaign_at
            && requests.campaign.is_empty()
            && let Some(campaign) = self.feed.campaign(self.stands)
        {
            let (expected, value) = match campaign {
                Campaign::Stand { before, value } => (before, Some(value)),
                Campaign::Resign(term) => (term, None),
            };
            requests.campaign.spawn(send(Transaction {
                when: vec![Compare::new(
                    &self.key("leader"),
                    Expected::Revision(expected.cast_signed()),
                )],
                then: vec![
                    operation(&self.options.prefix, &("leader".to_owned(), value), lease).into(),
                ],
                otherwise: Vec::new(),
            }));
        }

        if now >= requests.upkeep_at && requests.upkeep.is_empty() {
            requests.upkeep_at = now + upkeep::interval(&self.options);
            let history = self.feed.position().zip(self.options.retain_history);
            let old =
                history.and_then(|(revision, retain)| self.history.due(revision, retain, now));
            let old = if self.feed.leads() { old } else { None };
            requests
                .upkeep
                .spawn(upkeep::inspect(client.clone(), self.key("head"), old));
        }
    }

    fn changed(&mut self, message: &Watched) -> Result<(), Interruption> {
        let pairs = message.events.iter().filter_map(|event| event.pair());
        let changes: Vec<KeyChange> = pairs
            .map(|(pair, exists)| read::change(&self.options.prefix, pair, exists))
            .collect();
        let mut events = Vec::new();
        let result = self.feed.advance(&changes, &mut events);
        events.into_iter().for_each(|event| self.notify(event));
        result
    }

    fn read_head(&self, client: Client) -> impl Future<Output = Result<(), EtcdError>> + use<> {
        let key = self.key("head").into();
        async move {
            client
                .all(Range {
                    key,
                    end: Vec::new(),
                })
                .await
                .map(drop)
        }
    }

    /// The transaction of a write that only the leader may make.
    fn write(&self, attempt: &Attempt) -> Transaction {
        let leader = self.key("leader");
        let head = self.key("head");
        Transaction {
            when: vec![
                Compare::new(&leader, Expected::Revision(attempt.term.cast_signed())),
                Compare::new(&head, Expected::Revision(attempt.head.cast_signed())),
            ],
            then: attempt
                .changes
                .iter()
                .map(|change| operation(&self.options.prefix, change, 0).into())
                .collect(),
            otherwise: vec![
                Operation::Get(Range {
                    key: head.into(),
                    end: Vec::new(),
                })
                .into(),
            ],
        }
    }

    /// Processes the answer to a write.
    ///
    /// # Errors
    /// Its outcome is unknown.
    fn written(
        &mut self,
        attempt: &Attempt,
        done: Result<Done, EtcdError>,
    ) -> Result<(), EtcdError> {
        if let (Err(why), true) = (&done, self.feed.unsent() == Some(attempt)) {
            self.notify(SharedEvent::Trouble(Some(why.to_string())));
        }

        let done = done?;
        let head = if done.succeeded {
            attempt.new_head()
        } else {
            found(&done).and_then(|head| Some(head.texts()?.1))
        };
        if let Some(deposed) = self.feed.answered(attempt, head) {
            self.notify(deposed);
        }

        Ok(())
    }
}

fn name_taken(site: &str) -> String {
    format!(
        "another daemon uses the site name `{site}`: give each site a unique name, and start a \
         cloned machine with an empty state directory"
    )
}

/// What the task is asked to do.
#[derive(Debug)]
pub(super) enum Request {
    /// The leader's next write.
    Write(LeaderWrite),
    /// Keys of this site's own.
    Own(Changes),
    /// Whether this site is fit to lead.
    Stands(bool),
    /// Ends the task. `true`: this site goes away, and others take over at once.
    End(bool),
}
