//! Tells a MySQL or MariaDB writer that is read-only because it has restarted from one that was
//! made read-only while it ran.
//!
//! Nothing of this is stored. A process that has not seen the writer before its restart cannot know
//! what an operator did meanwhile. It relies on the writer's guard instead, if there is one.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_cluster::GtidSet;
use pointsman_database_types::NodeRole;

use crate::topology::Topology;

/// A server reports its uptime in whole seconds.
const UPTIME_RESOLUTION: Duration = Duration::from_secs(1);
/// A server's clock may be slower than this site's by one part in this many.
const DRIFT_DIVISOR: u32 = 1000;

/// A writer that is read-only because it has restarted.
#[derive(Clone, Copy, Debug)]
pub struct WriterRestart<'a> {
    /// The position of the server in the configuration.
    pub server: usize,
    /// The transactions that it had when it was last seen as the writer.
    pub position: &'a GtidSet,
    /// When this restart was noticed, which distinguishes it from the next one.
    pub noticed_at: Mono,
}

/// What is remembered in order to prove a restart of the writer.
#[derive(Debug, Default)]
pub(crate) struct Restarts {
    writer: Option<LastWriter>,
    /// The writer was reopened after the newest round.
    awaits_round: bool,
    /// This process has seen a server accept writes.
    has_seen_writer: bool,
}

/// The server that was last seen as the only writer.
#[derive(Debug)]
struct LastWriter {
    server: usize,
    position: GtidSet,
    uptime: Uptime,
    /// The newest round has seen it as the writer, and has read its uptime.
    is_fresh: bool,
    /// When its newest restart was noticed; `None` if it has accepted writes since.
    restart_noticed_at: Option<Mono>,
}

/// An uptime that a server has reported at some time during a round.
#[derive(Clone, Copy, Debug)]
struct Uptime {
    reported: Duration,
    round_began: Mono,
    round_ended: Mono,
}

impl Uptime {
    /// Whether this uptime is too short for the process that has reported the earlier one.
    fn shows_restart_since(self, earlier: Self) -> bool {
        let elapsed = self.round_began.since(earlier.round_ended);
        let overlap = earlier.round_ended.since(self.round_began);
        let tolerance = UPTIME_RESOLUTION + elapsed / DRIFT_DIVISOR + overlap;

        self.reported.saturating_add(tolerance) < earlier.reported.saturating_add(elapsed)
    }
}

impl Restarts {
    /// The restart of the last writer, if that server is read-only in the newest round.
    pub(crate) fn current(&self, topology: Topology<'_>) -> Option<WriterRestart<'_>> {
        let writer = self.writer.as_ref()?;
        let noticed_at = writer.restart_noticed_at?;

        (topology.role(writer.server) == NodeRole::Fenced).then_some(WriterRestart {
            server: writer.server,
            position: &writer.position,
            noticed_at,
        })
    }

    pub(crate) fn has_seen_writer(&self) -> bool {
        self.has_seen_writer
    }

    pub(crate) fn awaits_round(&self) -> bool {
        self.awaits_round
    }

    /// Records a trusted round, which has lasted from `began` to `ended`.
    pub(crate) fn record_round(&mut self, topology: Topology<'_>, began: Mono, ended: Mono) {
        let uptime_of = |server: usize| {
            Some(Uptime {
                reported: topology.facts(server)?.uptime?,
                round_began: began,
                round_ended: ended,
            })
        };
        let earlier = self.writer.take();
        let as_writer = |server: usize, earlier: Option<LastWriter>| {
            // A server that stops during a check has reported its role, but not its uptime.
            let earlier = earlier.filter(|it| it.server == server && it.is_fresh);
            let uptime = uptime_of(server);
            Some(LastWriter {
                server,
                uptime: uptime.or(earlier.map(|it| it.uptime))?,
                is_fresh: uptime.is_some(),
                position: topology.facts(server)?.gtids.clone()?,
                restart_noticed_at: None,
            })
        };

        self.awaits_round = false;
        self.has_seen_writer |= !topology.unfenced_primaries().is_empty();
        self.writer = match topology.unfenced_primaries()[..] {
            [] => earlier.and_then(|writer| {
                let role = topology.role(writer.server);
                let uptime = uptime_of(writer.server);
                writer.after_round_without_writer(role, uptime)
            }),
            [server] => as_writer(server, earlier),
            _ => None,
        };
    }

    /// Records that the server accepts writes again. An operator may make it read-only before any
    /// round sees that, and the same restart must not be a reason to undo their change.
    pub(crate) fn note_reopening(&mut self) {
        self.awaits_round = true;
        self.has_seen_writer = true;
        if let Some(writer) = &mut self.writer {
            writer.restart_noticed_at = None;
        }
    }
}

impl LastWriter {
    /// Returns `None` if something other than a restart may have ended the server's role.
    fn after_round_without_writer(
        mut self,
        role: NodeRole,
        uptime: Option<Uptime>,
    ) -> Option<Self> {
        self.is_fresh = false;
        if !role.answers() {
            return Some(self);
        }
        if role != NodeRole::Fenced {
            return None;
        }

        let uptime = uptime?;
        if uptime.shows_restart_since(self.uptime) {
            self.restart_noticed_at = Some(uptime.round_ended);
        }
        self.uptime = uptime;

        self.restart_noticed_at.is_some().then_some(self)
    }
}

#[cfg(test)]
mod tests {
    use pointsman_cluster::{DatabaseFacts, Facts, NodeView};
    use pointsman_database_types::DatabaseOp;
    use serde_json::json;

    use super::*;

    /// `w` writes, `r` is a read-only primary, `s` is a standby, and a number is the uptime in
    /// seconds. `x` refuses connections.
    fn view(text: &str) -> NodeView {
        let (role, uptime) = text.split_at(1);
        if role == "x" {
            return NodeView::Refused(String::new());
        }

        NodeView::Answered(Facts::Database(DatabaseFacts {
            standby: role == "s",
            fenced: role == "r",
            uptime: uptime.parse().ok().map(Duration::from_secs),
            gtids: GtidSet::mariadb("0-1-100"),
            ..DatabaseFacts::default()
        }))
    }

    /// The round in which the current restart was noticed. The rounds are 10 s apart.
    fn noticed_in(history: &str) -> Option<u64> {
        let op: DatabaseOp = serde_json::from_value(json!({
            "cluster": "db", "role": "writer", "region": "a", "nodes": [],
            "application": {"roles": []}, "unreachable_writer": "ask",
        }))
        .unwrap();

        let mut restarts = Restarts::default();
        let mut views = Vec::new();
        for (number, round) in (0..).zip(history.split(", ")) {
            if round == "reopened" {
                restarts.note_reopening();
                continue;
            }

            views = round.split(' ').map(view).collect();
            let at = Mono::default() + Duration::from_secs(10 * number);
            restarts.record_round(Topology::new(&op, &views), at, at);
        }

        let restart = restarts.current(Topology::new(&op, &views))?;
        Some(restart.noticed_at.since(Mono::default()).as_secs() / 10)
    }

    #[test]
    fn only_a_restart_of_the_only_writer_is_proven() {
        for (history, expected) in [
            ("w100 s, r3 s", Some(1)),
            ("w100 s, x s, r3 s, r13 s", Some(2)),
            // The uptime has grown, but by less than the time that has passed.
            ("w2 s, x s, r12 s", Some(2)),
            ("w100 s, r3 s, r3 s", Some(2)),
            ("w100 s, r3 s, reopened, r3 s", Some(3)),
            ("w100 s, r3 s, x s", None),
            // The server has stopped in the middle of a check.
            ("w100 s, w s, r3 s", Some(2)),
            ("w100 s, w s, r120 s", None),
            ("w100 s, w s, w s, r3 s", None),
            ("w100 s, x s, w s, r3 s", None),
            // An operator has made the server read-only.
            ("w100 s, r110 s", None),
            ("w100 s, r109 s", None),
            ("w100 s, x s, r120 s", None),
            ("w100 s, r110 s, x s, r3 s", None),
            ("w100 s, r3 s, reopened, r23 s", None),
            // The server is not known to be the last writer.
            ("r3 s", None),
            ("w100 s, x w50, r3 x", None),
            ("w100 w50, r3 s", None),
            ("w100 s, s s, r3 s", None),
            // Without `restarted_writer: reopen`, checks do not read the uptime.
            ("w s, r s", None),
        ] {
            assert_eq!(noticed_in(history), expected, "{history}");
        }
    }
}
