//! Updates a [`WriterLog`] with the answers of one round.

use std::time::Duration;

use pointsman_base::{Now, Timestamp};

use super::{LogMark, Watch, WriterLog};
use crate::database::Server;
use crate::facts::accepts_writes;
use crate::{DatabaseFacts, Facts, NodeView, Round};

/// How a server that accepts writes relates to the log that is on record.
enum Succession {
    /// The server belongs to another database, or is on a later timeline.
    NewLog,
    /// The server is the recorded writer, and is on the recorded timeline.
    SameLog,
    /// The server is the writer now, but its log does not continue the recorded one.
    Diverged,
    /// The server is an old writer that a promotion has replaced.
    Replaced,
}

impl WriterLog {
    /// Records the positions of one round: the writer's own, and those that standbys received from
    /// their writer.
    pub fn record_round(mut known: Option<Self>, round: &Round, now: Now) -> Option<Self> {
        if let Some(log) = &mut known {
            let round_start = time_ago(now, round.took);
            log.watch = log.watch.map(|watch| watch.until(round_start));
        }

        // A server that accepted writes may still do so, until it answers and shows otherwise.
        let mut possible_writers: Vec<usize> = known
            .iter()
            .flat_map(Self::possible_writers)
            .filter(|server| {
                round
                    .views
                    .get(*server)
                    .is_some_and(|view| !view.is_answered())
            })
            .collect();
        possible_writers.extend(writers(round).map(|writer| writer.position));
        let is_contested =
            writers(round).count() > 1 || known.as_ref().is_some_and(Self::is_contested);

        for writer in writers(round) {
            known = Some(Self::with_writer(known, writer, round, now));
        }
        for standby in standbys(round) {
            known = Self::with_standby(known, standby, round, now);
        }

        let mut log = known?;
        possible_writers.retain(|server| Some(*server) != log.server);
        log.contested = is_contested && !possible_writers.is_empty();
        log.rivals = possible_writers;
        Some(log)
    }

    /// The log after the answer of a server that accepts writes.
    fn with_writer(known: Option<Self>, writer: Server<'_>, round: &Round, now: Now) -> Self {
        let facts = writer.facts;
        let mark = LogMark {
            position: facts.received,
            at: now.wall,
        };
        let new_log = Self {
            server: Some(writer.position),
            ..Self::new(facts.system, facts.timeline, mark)
        };

        let mut log = match known {
            None => new_log,
            Some(known) => match known.succession(writer, round) {
                Succession::NewLog => new_log,
                Succession::SameLog => known.continued_by(new_log, round),
                Succession::Diverged => Self {
                    rewound: true,
                    ..new_log
                },
                Succession::Replaced => return known,
            },
        };

        log.watch = Some(Watch {
            last: time_ago(now, round.took),
            gap: Duration::ZERO,
        });
        log.name.clone_from(&facts.name);
        if log.rewound && do_all_standbys_follow(round, facts) {
            log.rewound = false;
        }

        log
    }

    fn succession(&self, writer: Server<'_>, round: &Round) -> Succession {
        if writer.facts.system != self.system || writer.facts.timeline > self.timeline {
            return Succession::NewLog;
        }

        let is_same_timeline = writer.facts.timeline == self.timeline;
        if is_same_timeline && self.server.is_none_or(|server| server == writer.position) {
            return Succession::SameLog;
        }

        // The recorded writer itself is on an earlier timeline, so it was restored.
        if self.server == Some(writer.position) {
            return Succession::Diverged;
        }

        // Another server is the only one that accepts writes. On the same timeline, two promotions
        // have used one number. On an earlier timeline, the server counts only if all servers
        // answer, because otherwise the real writer may be among the missing ones.
        let is_only_writer = writers(round).count() == 1;
        if is_only_writer && (is_same_timeline || do_all_answer(round)) {
            return Succession::Diverged;
        }

        Succession::Replaced
    }

    /// Adds the newest position of the recorded writer, which `newest` has as its only mark.
    fn continued_by(mut self, newest: Self, round: &Round) -> Self {
        let mark = newest.last();
        self.note(mark);

        // A round that overlaps the previous one may have the older answer. Taking that for a
        // rewind would make every later failover ask for approval.
        let has_gone_backwards = mark.position < self.last().position && !round.overlaps;
        if !has_gone_backwards {
            return Self {
                server: newest.server,
                ..self
            };
        }

        // Keep the times at which the log reached the remaining positions. Without them, a standby
        // that has been behind for minutes would seem to be one second behind.
        for earlier in &mut self.marks {
            earlier.position = earlier.position.min(mark.position);
        }
        self.marks.dedup_by_key(|earlier| earlier.position);
        Self {
            rewound: true,
            marks: self.marks,
            ..newest
        }
    }

    /// The log after the answer of a standby, which may know where its sender's log ends.
    fn with_standby(
        mut known: Option<Self>,
        standby: &DatabaseFacts,
        round: &Round,
        now: Now,
    ) -> Option<Self> {
        let Some(end) = &standby.writer_end else {
            return known;
        };
        let mark = LogMark {
            position: end.position,
            at: time_ago(now, end.ago),
        };

        let mut rewound = false;
        if let Some(log) = &mut known
            && log.system == standby.system
        {
            if standby.timeline == log.timeline {
                log.note(mark);
            }
            if standby.timeline <= log.timeline {
                return known;
            }
            rewound = log.rewound;
        }

        // The standby follows a writer that is not on record. Its sender may be another standby, so
        // this does not count as an observation of that writer.
        let watch = Watch {
            last: time_ago(now, round.took),
            gap: Duration::MAX,
        };
        Some(Self {
            watch: Some(watch),
            rewound,
            ..Self::new(standby.system, standby.timeline, mark)
        })
    }
}

/// Whether every server answers, and there are standbys that all replicate from `writer`.
fn do_all_standbys_follow(round: &Round, writer: &DatabaseFacts) -> bool {
    let has_standby = standbys(round).next().is_some();
    let follows = |standby: &DatabaseFacts| {
        standby.streaming
            && standby.timeline <= writer.timeline
            && !has_other_primary(round, standby, writer)
    };

    do_all_answer(round) && has_standby && standbys(round).all(follows)
}

/// Whether `standby` replicates from another primary than `writer`.
///
/// If a MySQL replica is opened for writes by hand, the other replicas keep streaming from the old
/// writer. Their transaction counts cannot be compared with that of the new writer.
fn has_other_primary(round: &Round, standby: &DatabaseFacts, writer: &DatabaseFacts) -> bool {
    let Some(source) = &standby.source else {
        return false;
    };

    *source != writer.name
        && round
            .answers(Facts::as_database)
            .any(|server| !server.facts.standby && server.facts.name == *source)
}

fn do_all_answer(round: &Round) -> bool {
    round
        .views
        .iter()
        .all(|view| matches!(view, NodeView::Answered(Facts::Database(_))))
}

fn writers(round: &Round) -> impl Iterator<Item = Server<'_>> {
    round
        .answers(Facts::as_database)
        .filter(|server| accepts_writes(server.facts))
}

fn standbys(round: &Round) -> impl Iterator<Item = &DatabaseFacts> {
    round
        .answers(Facts::as_database)
        .map(|server| server.facts)
        .filter(|facts| facts.standby)
}

/// The wall-clock time `age` before `now`.
fn time_ago(now: Now, age: Duration) -> Timestamp {
    now.wall.saturating_sub(age).unwrap_or(now.wall)
}
