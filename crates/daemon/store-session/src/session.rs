//! Maintains the connection, the lease and leadership.

mod join;
mod serve;

use std::collections::VecDeque;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_config::EtcdStore;
use pointsman_etcd_protocol::{EtcdError, EtcdErrorKind, EtcdRequest};
use pointsman_store_protocol::{Feed, Leader, SharedEvent};

use self::join::Joining;
use self::serve::Serving;
use crate::messages::{
    ProcessIdentity, SessionInput, SessionNote, SessionOutput, SessionRequestId,
};
use crate::own::OwnKeys;
use crate::upkeep::History;

/// Time between two attempts.
const RETRY_EVERY: Duration = Duration::from_millis(200);
/// Time before the next attempt after etcd has refused a write that it would refuse again.
const RETRY_REFUSED: Duration = Duration::from_secs(2);
/// A session that joins again this soon after the end of its lease reports [`SharedEvent::Resuming`].
const RESUMES_WITHIN: Duration = Duration::from_secs(5);

/// Why a connection has ended.
enum Ended {
    /// It failed: another member is tried.
    Failed(EtcdError),
    /// The whole content must be read again.
    Behind,
    /// The store takes no writes from this process, so it counts as lost at once.
    Refused(String),
    /// The same, because the store has reached its quota.
    Full,
}

impl Ended {
    /// What an error means for the connection; `None`: the request may simply be sent again.
    fn of(why: &EtcdError) -> Option<Self> {
        match why.kind() {
            EtcdErrorKind::NoQuorum | EtcdErrorKind::WrongLogin | EtcdErrorKind::Other => None,
            EtcdErrorKind::NoSpace => Some(Self::Full),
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

/// The session of one process.
///
/// After each call of [`StoreSession::handle`], the caller performs the actions of
/// [`StoreSession::poll_output`], and sets its timer to [`StoreSession::poll_timeout`].
#[derive(Debug)]
pub struct StoreSession {
    state: State,
    phase: Phase,
}

/// What outlives a connection to one member.
#[derive(Debug)]
struct State {
    options: EtcdStore,
    identity: ProcessIdentity,
    lease: Option<Lease>,
    feed: Feed,
    stands: bool,
    own: OwnKeys,
    history: History,
    /// The most keys in one page, after a page has failed.
    page_limit: Option<i64>,
    joined_since: Option<Mono>,
    /// When the lease of the last connection ran out, if that is how the connection ended.
    lapsed_at: Option<Mono>,
    last_request: u64,
    outputs: VecDeque<SessionOutput>,
}

#[derive(Debug)]
enum Phase {
    Pausing {
        until: Mono,
    },
    Connecting,
    Joining(Box<Joining>),
    Serving(Box<Serving>),
    /// Removes everything that ends with this site, so that others need not wait for the end of its
    /// lease. If that fails, the lease expires.
    Revoking {
        lease: i64,
        /// The session ends afterwards.
        is_final: bool,
    },
    Ended,
}

impl StoreSession {
    /// A session that connects at its first [`SessionInput::Timeout`].
    pub fn new(options: EtcdStore, identity: ProcessIdentity) -> Self {
        let feed = Feed::new(Leader {
            site: identity.site.clone(),
            instance: identity.instance.clone(),
        });
        let state = State {
            options,
            identity,
            lease: None,
            feed,
            stands: false,
            own: OwnKeys::default(),
            history: History::default(),
            page_limit: None,
            joined_since: None,
            lapsed_at: None,
            last_request: 0,
            outputs: VecDeque::new(),
        };
        Self {
            state,
            phase: Phase::Pausing {
                until: Mono::default(),
            },
        }
    }

    /// Until when no other site can lead; `None` if this site is not the leader.
    pub fn leads_until(&self) -> Option<Mono> {
        let lease = self.state.lease?;
        self.state.feed.leads().then_some(lease.until)
    }

    /// Since when the store has been reached without a break; `None` if it is not.
    pub fn joined_since(&self) -> Option<Mono> {
        self.state.joined_since
    }

    /// The next action.
    pub fn poll_output(&mut self) -> Option<SessionOutput> {
        self.state.outputs.pop_front()
    }

    /// When [`SessionInput::Timeout`] is due.
    pub fn poll_timeout(&self, now: Mono) -> Option<Mono> {
        match &self.phase {
            Phase::Pausing { until } => Some(*until),
            // The end of the lease is reported in time, also while members are asked that do not
            // answer.
            Phase::Connecting => self.state.lease.map(|lease| lease.until),
            Phase::Serving(serving) => Some(serving.poll_timeout(now)),
            Phase::Joining(_) | Phase::Revoking { .. } | Phase::Ended => None,
        }
    }

    /// Processes an input.
    pub fn handle(&mut self, input: SessionInput, now: Mono) {
        let input = match input {
            SessionInput::End { leaves } => return self.close(leaves),
            SessionInput::Write(write) => {
                self.state.feed.queue(write);
                SessionInput::Timeout
            }
            SessionInput::Own(changes) => {
                self.state.own.extend(changes);
                SessionInput::Timeout
            }
            SessionInput::Stands(stands) => {
                self.state.stands = stands;
                SessionInput::Timeout
            }
            input => input,
        };

        if let Err(ended) = self.advance(input, now) {
            self.end_connection(ended, now);
        }

        debug_assert!(
            !matches!(self.phase, Phase::Revoking { .. }) || self.leads_until().is_none(),
            "another site can lead as soon as the lease is revoked"
        );
    }

    fn advance(&mut self, input: SessionInput, now: Mono) -> Result<(), Ended> {
        let state = &mut self.state;
        match (&mut self.phase, input) {
            (Phase::Pausing { until }, _) if now >= *until => {
                self.phase = Phase::Connecting;
                state.output(SessionOutput::Connect);
            }
            (Phase::Connecting, SessionInput::Opened(result)) => {
                result.map_err(Ended::Failed)?;
                self.phase = Phase::Joining(Box::new(Joining::begin(state, now)));
            }
            (Phase::Connecting, _) if state.lease.is_some_and(|lease| now >= lease.until) => {
                return Err(Ended::Failed(EtcdError::other(
                    "no etcd member with a quorum responds",
                )));
            }
            (Phase::Joining(joining), input) => {
                if let Some(serving) = joining.handle(state, input, now)? {
                    self.phase = Phase::Serving(Box::new(serving));
                    return self.advance(SessionInput::Timeout, now);
                }
            }
            (Phase::Serving(serving), input) => serving.handle(state, input, now)?,
            (Phase::Revoking { lease, .. }, SessionInput::Opened(Ok(()))) => {
                state.send(EtcdRequest::Revoke(*lease));
            }
            (
                Phase::Revoking { is_final, .. },
                SessionInput::Opened(Err(_)) | SessionInput::Response(..),
            ) => {
                let is_final = *is_final;
                state.output(SessionOutput::Disconnect);
                self.continue_without_lease(is_final, now);
            }
            _ => {}
        }
        Ok(())
    }

    fn end_connection(&mut self, ended: Ended, now: Mono) {
        let state = &mut self.state;
        state.output(SessionOutput::Disconnect);

        match ended {
            Ended::Behind => {
                state.forget(READ_AGAIN);
                self.phase = Phase::Pausing { until: now };
            }
            Ended::Failed(error) => {
                state.connection_failed(error, now);
                self.phase = Phase::Pausing {
                    until: now + RETRY_EVERY,
                };
            }
            Ended::Refused(why) => self.give_up_lease(&why, now),
            Ended::Full => {
                state.notify(SharedEvent::Full);
                self.give_up_lease(NO_SPACE, now);
            }
        }
    }

    /// The next lease shows whether etcd takes writes again, and another site can lead meanwhile.
    fn give_up_lease(&mut self, why: &str, now: Mono) {
        self.state.lose(why);
        if !self.begin_revoking(false) {
            self.continue_without_lease(false, now);
        }
    }

    fn close(&mut self, leaves: bool) {
        if let Phase::Revoking { is_final, .. } = &mut self.phase {
            *is_final = true;
            return;
        }

        self.state.output(SessionOutput::Disconnect);
        if !leaves || !self.begin_revoking(true) {
            self.end();
        }
    }

    /// Returns whether there is a lease to revoke.
    fn begin_revoking(&mut self, is_final: bool) -> bool {
        let Some(lease) = self.state.lease.take() else {
            return false;
        };
        self.phase = Phase::Revoking {
            lease: lease.id,
            is_final,
        };
        self.state.output(SessionOutput::Connect);
        true
    }

    fn continue_without_lease(&mut self, is_final: bool, now: Mono) {
        if is_final {
            self.end();
        } else {
            self.phase = Phase::Pausing {
                until: now + RETRY_REFUSED,
            };
        }
    }

    fn end(&mut self) {
        self.phase = Phase::Ended;
        self.state.output(SessionOutput::Ended);
    }
}

/// Why a leader is deposed when its copy of the store may be incomplete.
const READ_AGAIN: &str = "this site has to read the shared store again";
const NOT_RENEWED: &str = "the lease was not renewed in time";
const NO_SPACE: &str = "etcd is out of space (alarm NOSPACE): compact and defragment it, then run \
                        `etcdctl alarm disarm`";

impl State {
    fn connection_failed(&mut self, error: EtcdError, now: Mono) {
        let why = error.to_string();
        let is_lease_gone = error.kind() == EtcdErrorKind::NoSuchLease;
        self.note(SessionNote::ConnectionFailed(error));

        self.lapse(&why, now);
        if is_lease_gone && self.lease.take().is_some() {
            self.lose(&why);
        }
        // A store that was reached counts as lost only when the lease may have ended.
        if self.feed.position().is_none() {
            self.lose(&why);
        }
    }

    /// Gives up leadership once the lease may have ended.
    fn lapse(&mut self, why: &str, now: Mono) {
        if let Some(lease) = self.lease.take_if(|lease| now >= lease.until) {
            if self.feed.position().is_some() {
                self.lapsed_at = Some(lease.until);
            }
            self.lose(why);
        }
    }

    /// Drops leadership and everything that was read.
    fn forget(&mut self, why: &str) {
        // The revisions may be those of another history.
        self.history = History::default();
        self.joined_since = None;
        if self.feed.reset() {
            self.notify(SharedEvent::Deposed(why.to_owned()));
        }
    }

    fn lose(&mut self, why: &str) {
        if self.feed.position().is_some() {
            self.note(SessionNote::Away(why.to_owned()));
        }
        self.own.lose();
        self.forget(why);
        debug_assert!(!self.feed.leads(), "a site without the store never leads");

        self.notify(SharedEvent::Away(why.to_owned()));
    }

    fn key(&self, key: &str) -> String {
        format!("{}{key}", self.options.prefix)
    }

    fn lease_id(&self) -> i64 {
        self.lease.map_or(0, |lease| lease.id)
    }

    fn send(&mut self, request: EtcdRequest) -> SessionRequestId {
        self.last_request += 1;
        let id = SessionRequestId(self.last_request);
        self.output(SessionOutput::Send(id, request));
        id
    }

    fn notify(&mut self, event: SharedEvent) {
        self.output(SessionOutput::Event(event));
    }

    fn note(&mut self, note: SessionNote) {
        self.output(SessionOutput::Note(note));
    }

    fn output(&mut self, output: SessionOutput) {
        self.outputs.push_back(output);
    }
}

fn name_taken(site: &str) -> String {
    format!(
        "another daemon uses the site name `{site}`: give each site a unique name, and start a \
         cloned machine with an empty state directory"
    )
}
