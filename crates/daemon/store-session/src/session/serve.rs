//! A connection that has joined: renews the lease, follows the watch, and sends the site's writes.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_etcd_protocol::messages::{
    Compare, Done, Expected, MemberStatus, Operation, Page, Range, Transaction, Watched,
};
use pointsman_etcd_protocol::{EtcdError, EtcdErrorKind, EtcdRequest, EtcdResponse};
use pointsman_store_protocol::{
    Attempt, Campaign, Interruption, KeyChange, SharedEvent, StoreUsage,
};

use super::{Ended, NOT_RENEWED, RETRY_EVERY, State, name_taken};
use crate::messages::{SessionInput, SessionNote, SessionOutput, SessionRequestId};
use crate::own::operation;
use crate::{read, upkeep};

const RENEWALS_PER_LEASE: u32 = 4;

#[derive(Debug)]
pub(super) struct Serving {
    /// The renewal whose answers are awaited.
    renewal: Option<Renewal>,
    renew_at: Mono,
    /// At most one request of each purpose is under way.
    requests: BTreeMap<SessionRequestId, Purpose>,
    /// When a write, a campaign and the upkeep are next allowed.
    write_at: Mono,
    campaign_at: Mono,
    upkeep_at: Mono,
}

/// A member whose disk hangs, or that does not know yet that it is no longer etcd's leader, still
/// renews leases, but reports no changes. So a renewal counts only together with a read that needs
/// a majority.
#[derive(Debug)]
struct Renewal {
    sent: Mono,
    granted: Option<Duration>,
    has_read: bool,
}

#[derive(Debug)]
enum Purpose {
    ConfirmRenewal,
    Own,
    Write(Attempt),
    Campaign,
    Upkeep(Upkeep),
}

/// The three requests of the upkeep, which follow each other.
#[derive(Debug)]
enum Upkeep {
    Compact,
    Status,
    /// Finds whether anybody compacts the history.
    FirstRevision(MemberStatus),
}

impl Serving {
    /// `renewal_sent`: when the renewal was sent that opened its stream.
    pub fn begin(state: &mut State, renewal_sent: Mono, now: Mono) -> Self {
        let mut serving = Self {
            renewal: None,
            renew_at: now + beat(state),
            requests: BTreeMap::new(),
            write_at: now,
            campaign_at: now,
            upkeep_at: now,
        };
        serving.confirm_renewal(state, renewal_sent);
        serving
    }

    pub fn poll_timeout(&self, now: Mono) -> Mono {
        let retries = [self.write_at, self.campaign_at]
            .into_iter()
            .filter(|at| now < *at);
        retries.fold(self.renew_at, Mono::min)
    }

    pub fn handle(
        &mut self,
        state: &mut State,
        input: SessionInput,
        now: Mono,
    ) -> Result<(), Ended> {
        match input {
            SessionInput::Watched(message) => changed(state, message)?,
            SessionInput::StreamFailed(error) => return Err(Ended::Failed(error)),
            SessionInput::Renewed(seconds) => self.renewed(state, seconds),
            SessionInput::Response(id, response) => self.answered(state, id, response, now)?,
            _ => {}
        }

        self.extend_lease(state);
        state.lapse(NOT_RENEWED, now);
        if state.lease.is_none() {
            return Err(Ended::Behind);
        }

        // After every input, so that a busy watch cannot delay a renewal.
        self.renew_if_due(state, now)?;
        self.send_writes(state, now);
        self.send_campaign(state, now);
        self.send_upkeep(state, now);
        Ok(())
    }

    fn renew_if_due(&mut self, state: &mut State, now: Mono) -> Result<(), Ended> {
        if now < self.renew_at {
            return Ok(());
        }
        while self.renew_at <= now {
            self.renew_at = self.renew_at + beat(state);
        }

        match &self.renewal {
            Some(renewal) if now.since(renewal.sent) >= beat(state) => {
                return Err(Ended::Failed(EtcdError::other(
                    "etcd has stopped responding",
                )));
            }
            Some(_) => {}
            None => {
                state.output(SessionOutput::Renew(state.lease_id()));
                self.confirm_renewal(state, now);
            }
        }
        Ok(())
    }

    fn confirm_renewal(&mut self, state: &mut State, sent: Mono) {
        self.renewal = Some(Renewal {
            sent,
            granted: None,
            has_read: false,
        });
        let read = EtcdRequest::Range(Range::key(state.key("head")));
        self.send(state, Purpose::ConfirmRenewal, read);
    }

    fn renewed(&mut self, state: &mut State, seconds: i64) {
        if seconds <= 0 {
            // Everything that was bound to the lease is gone.
            state.lease = None;
            state.lose("the lease has ended");
        } else if let Some(renewal) = &mut self.renewal {
            renewal.granted = Some(Duration::from_secs(seconds.unsigned_abs()));
        }
    }

    fn extend_lease(&mut self, state: &mut State) {
        if let Some(Renewal {
            sent,
            granted: Some(granted),
            has_read: true,
        }) = self.renewal
            && let Some(lease) = &mut state.lease
        {
            lease.until = sent + granted;
            self.renewal = None;
        }
    }

    fn answered(
        &mut self,
        state: &mut State,
        id: SessionRequestId,
        response: Result<EtcdResponse, EtcdError>,
        now: Mono,
    ) -> Result<(), Ended> {
        let Some(purpose) = self.requests.remove(&id) else {
            return Ok(());
        };
        let result = match purpose {
            Purpose::ConfirmRenewal => {
                response.map_err(Ended::Failed)?;
                if let Some(renewal) = &mut self.renewal {
                    renewal.has_read = true;
                }
                Ok(())
            }
            Purpose::Own => {
                let lease = state.lease_id();
                response
                    .and_then(EtcdResponse::done)
                    .map(|done| state.own.answered(&done, lease))
            }
            Purpose::Write(attempt) => {
                written(state, &attempt, response.and_then(EtcdResponse::done))
            }
            Purpose::Campaign => {
                // The watch reports the result in a moment.
                self.campaign_at = now + RETRY_EVERY;
                response.map(drop)
            }
            Purpose::Upkeep(upkeep) => self.continue_upkeep(state, upkeep, response),
        };

        if let Err(why) = result {
            let ended = Ended::of(&why);
            state.note(SessionNote::RequestFailed(why));
            self.write_at = now + RETRY_EVERY;
            return ended.map_or(Ok(()), Err);
        }
        Ok(())
    }

    fn send_writes(&mut self, state: &mut State, now: Mono) {
        if now < self.write_at {
            return;
        }

        let lease = state.lease_id();
        if !self.is_sending(|purpose| matches!(purpose, Purpose::Own))
            && let Some(own) =
                state
                    .own
                    .transaction(&state.options.prefix, &state.identity.site, lease)
        {
            self.send(state, Purpose::Own, EtcdRequest::Transaction(own));
        }

        if !self.is_sending(|purpose| matches!(purpose, Purpose::Write(_)))
            && let Some(attempt) = state.feed.unsent().cloned()
        {
            let write = EtcdRequest::Transaction(leader_write(state, &attempt));
            self.send(state, Purpose::Write(attempt), write);
        }
    }

    fn send_campaign(&mut self, state: &mut State, now: Mono) {
        if now < self.campaign_at || self.is_sending(|purpose| matches!(purpose, Purpose::Campaign))
        {
            return;
        }
        let (expected, value) = match state.feed.campaign(state.stands) {
            Some(Campaign::Stand { before, value }) => (before, Some(value)),
            Some(Campaign::Resign(term)) => (term, None),
            None => return,
        };

        let unchanged = Compare::new(
            &state.key("leader"),
            Expected::Revision(expected.cast_signed()),
        );
        let change = operation(
            &state.options.prefix,
            &("leader".to_owned(), value),
            state.lease_id(),
        );
        let campaign = Transaction {
            when: vec![unchanged],
            ..Transaction::of([change])
        };
        self.send(state, Purpose::Campaign, EtcdRequest::Transaction(campaign));
    }

    /// Asks for etcd's size and alarms, after the leader has compacted the old history.
    fn send_upkeep(&mut self, state: &mut State, now: Mono) {
        if now < self.upkeep_at || self.is_sending(|purpose| matches!(purpose, Purpose::Upkeep(_)))
        {
            return;
        }
        self.upkeep_at = now + upkeep::interval(&state.options);

        let history = state.feed.position().zip(state.options.retain_history);
        match history.and_then(|(revision, retain)| state.history.due(revision, retain, now)) {
            Some(old) if state.feed.leads() => {
                self.send(
                    state,
                    Purpose::Upkeep(Upkeep::Compact),
                    EtcdRequest::Compact(old.cast_signed()),
                );
            }
            _ => self.send(state, Purpose::Upkeep(Upkeep::Status), EtcdRequest::Status),
        }
    }

    /// Fails only if etcd is out of space.
    fn continue_upkeep(
        &mut self,
        state: &mut State,
        upkeep: Upkeep,
        response: Result<EtcdResponse, EtcdError>,
    ) -> Result<(), EtcdError> {
        match (upkeep, response) {
            (Upkeep::Compact, response) => {
                if let Err(why) = response
                    && why.kind() != EtcdErrorKind::Compacted
                {
                    state.note(SessionNote::CompactionFailed(why));
                }
                self.send(state, Purpose::Upkeep(Upkeep::Status), EtcdRequest::Status);
            }
            (Upkeep::Status, Ok(EtcdResponse::Status(status))) => {
                let mut errors = status.errors.iter().cloned().map(EtcdError::reported);
                if let Some(alarm) = errors.find(|error| error.kind() == EtcdErrorKind::NoSpace) {
                    return Err(alarm);
                }

                let first = Page {
                    key: state.key("head").into(),
                    end: Vec::new(),
                    limit: 1,
                    revision: 1,
                };
                self.send(
                    state,
                    Purpose::Upkeep(Upkeep::FirstRevision(status)),
                    EtcdRequest::Page(first),
                );
            }
            (Upkeep::Status, Ok(_)) => {}
            (Upkeep::Status, Err(why)) => state.note(SessionNote::NoStatus(why)),
            (Upkeep::FirstRevision(status), first) => {
                state.notify(SharedEvent::Usage(StoreUsage {
                    bytes: status.size.unsigned_abs(),
                    quota: (status.quota > 0).then_some(status.quota.unsigned_abs()),
                    compacted: first.is_err_and(|why| why.kind() == EtcdErrorKind::Compacted),
                }));
            }
        }
        Ok(())
    }

    fn is_sending(&self, is_purpose: impl Fn(&Purpose) -> bool) -> bool {
        self.requests.values().any(is_purpose)
    }

    fn send(&mut self, state: &mut State, purpose: Purpose, request: EtcdRequest) {
        self.requests.insert(state.send(request), purpose);
    }
}

/// Time between two renewals.
fn beat(state: &State) -> Duration {
    state.options.lease / RENEWALS_PER_LEASE
}

/// Processes a message of the watch.
fn changed(state: &mut State, message: Watched) -> Result<(), Ended> {
    if message.compacted > 0 {
        return Err(Ended::Behind);
    }
    if message.cancelled {
        return Err(EtcdError::reported(message.reason).into());
    }

    let pairs = message.events.iter().filter_map(|event| event.pair());
    let changes: Vec<KeyChange> = pairs
        .map(|(pair, exists)| read::change(&state.options.prefix, pair, exists))
        .collect();

    let mut events = Vec::new();
    let result = state.feed.advance(&changes, &mut events);
    for event in events {
        state.notify(event);
    }

    result.map_err(|interruption| match interruption {
        Interruption::Rewound => Ended::Behind,
        Interruption::Displaced => Ended::Refused(name_taken(&state.identity.site)),
    })
}

/// The transaction of a write that only the leader may make.
fn leader_write(state: &State, attempt: &Attempt) -> Transaction {
    let head = state.key("head");
    Transaction {
        when: vec![
            Compare::new(
                &state.key("leader"),
                Expected::Revision(attempt.term.cast_signed()),
            ),
            Compare::new(&head, Expected::Revision(attempt.head.cast_signed())),
        ],
        then: attempt
            .changes
            .iter()
            .map(|change| operation(&state.options.prefix, change, 0).into())
            .collect(),
        otherwise: vec![Operation::Get(Range::key(head)).into()],
    }
}

/// Processes the answer to a write. Fails if its outcome is unknown.
fn written(
    state: &mut State,
    attempt: &Attempt,
    done: Result<Done, EtcdError>,
) -> Result<(), EtcdError> {
    if let Err(why) = &done
        && state.feed.unsent() == Some(attempt)
    {
        state.notify(SharedEvent::Trouble(Some(why.to_string())));
    }

    let done = done?;
    let head = if done.succeeded {
        attempt.new_head()
    } else {
        done.pairs().next().and_then(|head| Some(head.texts()?.1))
    };
    if let Some(deposed) = state.feed.answered(attempt, head) {
        state.notify(deposed);
    }
    Ok(())
}
