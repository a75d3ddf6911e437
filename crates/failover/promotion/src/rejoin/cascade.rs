//! Points a rejoined standby back at the server of its own region that it has followed before.
//!
//! Suppose that `db2` is the synchronous standby of `db1`, and the writer moves to another region.
//! If both then followed the new writer directly, `db1` would have no standby of its own, and the
//! writer could not move back.
//!
//! The standby always catches up from the writer first, because a local upstream that has just got
//! a new copy may lack the older log. So it protects the database even if that upstream never
//! returns.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_workflow::DatabaseOp;

use crate::snapshot::{ServerId, Snapshot};

/// How long a standby may try in vain to replicate from its local upstream.
const CONNECTS_WITHIN: Duration = Duration::from_secs(20);

/// What one attempt has done about the local upstream of its server.
#[derive(Clone, Debug, Default)]
pub struct Cascade(State);

#[derive(Clone, Debug, Default)]
enum State {
    #[default]
    Untried,
    /// The standby was pointed at its local upstream, and has not replicated since this time.
    Trying(Option<Mono>),
    /// The standby stays with the writer, for this reason.
    GivenUp(String),
}

/// How a rejoin has left a standby that has a local upstream.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum CascadeResult {
    /// It follows that server.
    Restored(ServerId),
    /// That server does not follow the writer yet.
    Awaited(ServerId),
    /// It must not follow that server or cannot, for this reason.
    Refused(ServerId, String),
}

impl Cascade {
    /// The local upstream at which to point a standby that has caught up with the writer.
    pub fn upstream_to_try(
        &self,
        snapshot: &Snapshot,
        op: &DatabaseOp,
        (id, writer): (ServerId, ServerId),
    ) -> Option<ServerId> {
        let upstream = op.local_upstream(id)?;
        let is_possible = matches!(self.0, State::Untried)
            && source_of(snapshot, id) == Some(writer)
            && can_feed(snapshot, upstream, (id, writer));
        is_possible.then_some(upstream)
    }

    /// Records that the standby was pointed at its local upstream.
    pub fn note_repointed(&mut self) {
        self.0 = State::Trying(None);
    }

    /// Records why the standby stays with the writer, or returns to it.
    pub fn give_up(&mut self, why: String) {
        self.0 = State::GivenUp(why);
    }

    /// Whether this attempt has pointed the standby at its local upstream, and has left it there.
    pub fn is_trying(&self) -> bool {
        matches!(self.0, State::Trying(_))
    }

    /// Takes an observation of a standby that answers. Returns whether it has been without the
    /// writer's log for so long that it must be pointed at the writer again.
    pub fn has_failed(
        &mut self,
        snapshot: &Snapshot,
        (id, writer): (ServerId, ServerId),
        now: Mono,
    ) -> bool {
        let State::Trying(since) = &mut self.0 else {
            return false;
        };
        if upstreams_to_writer(snapshot, id, writer).is_some() {
            *since = None;
            return false;
        }

        now.since(*since.get_or_insert(now)) >= CONNECTS_WITHIN
    }

    /// `None` if the standby has no local upstream but the writer, or if an operator has pointed it
    /// at yet another server.
    pub fn result(
        &self,
        snapshot: &Snapshot,
        op: &DatabaseOp,
        (id, writer): (ServerId, ServerId),
    ) -> Option<CascadeResult> {
        let upstream = op.local_upstream(id).filter(|it| *it != writer)?;
        let source = source_of(snapshot, id)?;

        if source == upstream {
            return Some(CascadeResult::Restored(upstream));
        }
        if source != writer {
            return None;
        }

        match &self.0 {
            State::GivenUp(why) => Some(CascadeResult::Refused(upstream, why.clone())),
            State::Untried | State::Trying(_) => Some(CascadeResult::Awaited(upstream)),
        }
    }
}

/// The server to which a standby is connected, if both answer.
fn source_of(snapshot: &Snapshot, id: ServerId) -> Option<ServerId> {
    snapshot.upstream_id(snapshot.state(id)?)
}

/// Whether a server gets the writer's log, and not from the standby that is to follow it.
fn can_feed(snapshot: &Snapshot, upstream: ServerId, (id, writer): (ServerId, ServerId)) -> bool {
    let (Some(own), Some(writers)) = (snapshot.state(upstream), snapshot.state(writer)) else {
        return false;
    };

    // A standby that has diverged connects too, but never replays the promotion. A locked one is
    // being changed.
    let is_current = own.timeline() == writers.timeline() && own.promotion() == writers.promotion();
    upstream != writer
        && is_current
        && !own.busy
        && upstreams_to_writer(snapshot, upstream, writer).is_some_and(|path| !path.contains(&id))
}

/// The server and the standbys between it and the writer; `None` unless all of them replicate.
fn upstreams_to_writer(
    snapshot: &Snapshot,
    id: ServerId,
    writer: ServerId,
) -> Option<Vec<ServerId>> {
    let mut path = Vec::new();
    for (server, state) in snapshot.chain((id, snapshot.state(id)?)) {
        if server == writer {
            return Some(path);
        }
        if state.stalled.is_some() {
            return None;
        }
        path.push(server);
    }

    None
}
