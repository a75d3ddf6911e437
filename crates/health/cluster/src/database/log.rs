//! The history of a writer's log position, which is all that is known of the log once the writer is
//! unreachable.
//!
//! A promoted standby lacks everything between its own position and the writer's. The writer's last
//! known position gives a lower bound for that loss; earlier positions show how long the standby
//! has been behind.

use std::time::Duration;

use pointsman_base::{Now, Timestamp};
use serde::{Deserialize, Serialize};

use crate::facts::accepts_writes;
use crate::{DatabaseFacts, Facts, NodeView, Round};

/// Most positions that are remembered of one writer.
const MARKS_MAX: usize = 32;

/// How far the log of a cluster's writer went, as the writer itself or its standbys have reported.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WriterLog {
    /// The database system identifier.
    pub system: u64,
    /// The timeline that the writer was on. Positions on another timeline say nothing about it.
    pub timeline: u32,
    /// Positions, each with the time when it was first known. Both ascend; there is at least one.
    marks: Vec<LogMark>,
    /// When the last position was last confirmed; it stays the same while nothing is written.
    at: Timestamp,
    /// How continuously the checks have observed the writer. Release 0.1 does not store this.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    watch: Option<Watch>,
    /// The configured addresses of the servers. Earlier releases store only positions in their
    /// configuration.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    addresses: Vec<String>,
    /// The writer's position in `addresses`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    server: Option<usize>,
    /// The log went backwards without a new timeline, and not all standbys have replicated since.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    rewound: bool,
    /// MySQL: the writer's name, because a manual promotion starts no new timeline there. Redis:
    /// its replication ID.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    name: String,
    /// The other servers that accepted writes when they last answered, by their position in
    /// `addresses`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    rivals: Vec<usize>,
    /// One of these has accepted writes at the same time as the writer.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    contested: bool,
}

/// The checks since the writer last answered.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct Watch {
    /// When the last round began.
    last: Timestamp,
    /// The longest time between two rounds. The writer may have worked unobserved for that long.
    gap: Duration,
}

impl Watch {
    /// A clock that was set back may hide a gap, so its step counts as one.
    fn until(self, now: Timestamp) -> Self {
        Self {
            last: now,
            gap: self.gap.max(now.duration_since(self.last).unsigned_abs()),
        }
    }
}

/// A position in a log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogMark {
    /// Position in bytes.
    pub position: u64,
    /// A time by which the log had reached it.
    pub at: Timestamp,
}

/// A lower bound for what a standby lacks of a writer's log.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LogGap {
    /// Missing bytes.
    pub bytes: u64,
    /// For how long the standby has been behind; zero if it has the whole log, however old its last
    /// entry is.
    pub behind: Duration,
}

impl WriterLog {
    /// A writer of which one position is known.
    pub fn new(system: u64, timeline: u32, mark: LogMark) -> Self {
        Self {
            system,
            timeline,
            marks: vec![mark],
            at: mark.at,
            watch: None,
            addresses: Vec::new(),
            server: None,
            rewound: false,
            name: String::new(),
            rivals: Vec::new(),
            contested: false,
        }
    }

    /// The longest time for which the writer may have worked, after it last answered, without a
    /// check noticing.
    pub fn unobserved(&self, now: Timestamp) -> Duration {
        self.watch
            .map_or(Duration::ZERO, |watch| watch.until(now).gap)
    }

    /// Whether the last round has learned nothing of the writer.
    pub fn is_unconfirmed(&self) -> bool {
        self.watch.is_some_and(|watch| watch.last > self.at)
    }

    /// This log, or `other` if that is further ahead. On the same timeline, the record of
    /// observation gaps is this log's.
    #[must_use]
    pub fn or_further(&self, other: &Self) -> Self {
        let progress = |log: &Self| (log.timeline, log.last().position, log.at);
        if other.system == self.system && progress(other) > progress(self) {
            if other.timeline == self.timeline {
                Self {
                    marks: other.marks.clone(),
                    at: other.at,
                    ..self.clone()
                }
            } else {
                let open = self
                    .rivals
                    .iter()
                    .chain(&self.server)
                    .chain(&other.rivals)
                    .copied();
                let rivals = open
                    .filter(|server| Some(*server) != other.server)
                    .collect();
                Self {
                    rewound: self.rewound || other.rewound,
                    rivals,
                    ..other.clone()
                }
            }
        } else {
            self.clone()
        }
    }

    /// Whether positions of standbys cannot be compared with it, because the writer was restored or
    /// lost its log's end.
    pub fn was_rewound(&self) -> bool {
        self.rewound
    }

    /// Whether another server than this writer accepted writes when it last answered.
    pub fn has_rival(&self) -> bool {
        !self.rivals.is_empty()
    }

    /// Whether such a server has accepted writes at the same time, so that this log is not all that
    /// can be lost.
    pub fn is_contested(&self) -> bool {
        self.contested
    }

    /// The writer's position in the configuration, if it has answered.
    pub fn server(&self) -> Option<usize> {
        self.server
    }

    /// Whether the writer is known to be another server than the one with these names.
    pub fn is_of_other_than(&self, names: &[String]) -> bool {
        !self.name.is_empty() && !names.contains(&self.name)
    }

    /// The writer's configured address, if that is known.
    pub fn address(&self) -> Option<&str> {
        self.addresses.get(self.server?).map(String::as_str)
    }

    /// Whether the log says which addresses its positions stand for.
    pub fn has_addresses(&self) -> bool {
        !self.addresses.is_empty()
    }

    /// Makes all positions refer to this list of servers. A log without addresses is taken to refer
    /// to it already.
    pub fn arrange(&mut self, servers: &[String]) {
        if self.addresses == servers {
            return;
        }

        let before = std::mem::replace(&mut self.addresses, servers.to_vec());
        if before.is_empty() {
            return;
        }

        let find = |at: &usize| {
            servers
                .iter()
                .position(|server| before.get(*at) == Some(server))
        };
        let has_lost_one = self
            .rivals
            .iter()
            .chain(&self.server)
            .any(|at| find(at).is_none());

        // Any new address may be that server, until it answers.
        let new = (0..servers.len()).filter(|at| has_lost_one && !before.contains(&servers[*at]));
        self.rivals = self.rivals.iter().filter_map(find).chain(new).collect();
        self.server = self.server.as_ref().and_then(find);
    }

    /// Makes the loss unknown also for an agent that does not know [`Branches`](super::Branches).
    pub fn set_rewound(&mut self) {
        self.rewound = true;
    }

    /// Completes a log that release 0.1 has stored: it counts as watched until the writer last
    /// answered.
    pub fn resume_watch(&mut self) {
        self.watch.get_or_insert(Watch {
            last: self.at,
            gap: Duration::ZERO,
        });
    }

    /// The last known position, and when it was last confirmed.
    pub fn last(&self) -> LogMark {
        LogMark {
            position: self.marks.last().map_or(0, |mark| mark.position),
            at: self.at,
        }
    }

    /// For how long the log has not been seen to grow.
    pub fn unchanged_for(&self, now: Timestamp) -> Duration {
        self.marks
            .last()
            .and_then(|mark| now.duration_since(mark.at).try_into().ok())
            .unwrap_or_default()
    }

    /// Records another position of the same log. A position before the last known one is ignored.
    pub fn note(&mut self, mark: LogMark) {
        let last = self.last();
        if mark.position > last.position {
            self.marks.push(LogMark {
                at: mark.at.max(last.at),
                ..mark
            });
            self.at = self.at.max(mark.at);
        } else if mark.position == last.position {
            self.at = self.at.max(mark.at);
        }

        if self.marks.len() > MARKS_MAX {
            self.forget_one();
        }
    }

    /// Removes one mark, so that older times are remembered less exactly: the mark whose neighbours
    /// are closest together, relative to how long ago they were.
    fn forget_one(&mut self) {
        let seconds = |from: &LogMark, to: &LogMark| to.at.duration_since(from.at).as_secs_f64();
        let last = self.last();
        let gap =
            |marks: &[LogMark]| seconds(&marks[0], &marks[2]) / (1.0 + seconds(&marks[0], &last));
        let gaps = self.marks.windows(3).map(gap).enumerate();
        if let Some((before, _)) = gaps.min_by(|(_, one), (_, other)| one.total_cmp(other)) {
            self.marks.remove(before + 1);
        }
    }

    /// What is missing on a standby that has received the log up to `received`.
    pub fn lacked_by(&self, received: u64) -> LogGap {
        let last = self.last();
        let missed = self.marks.iter().find(|mark| mark.position > received);
        let behind = missed.map(|mark| last.at.duration_since(mark.at));
        LogGap {
            bytes: last.position.saturating_sub(received),
            behind: behind
                .and_then(|span| Duration::try_from(span).ok())
                .unwrap_or_default(),
        }
    }

    /// Records the positions of one round: the writer's own, and those that standbys received from
    /// their writer.
    pub fn hear(mut known: Option<Self>, round: &Round, now: Now) -> Option<Self> {
        let answers = round
            .views
            .iter()
            .enumerate()
            .filter_map(|(server, view)| match view {
                NodeView::Answered(Facts::Database(facts)) => Some((server, facts)),
                _ => None,
            });
        let before = |age: Duration| now.wall.saturating_sub(age).unwrap_or(now.wall);
        let began = before(round.took);
        if let Some(known) = &mut known {
            known.watch = known.watch.map(|watch| watch.until(began));
        }

        let writers = answers.clone().filter(|(_, facts)| accepts_writes(facts));
        let earlier = known
            .iter()
            .flat_map(|known| known.rivals.iter().copied().chain(known.server));
        let silent = earlier.filter(
            |server| matches!(round.views.get(*server), Some(view) if !matches!(view, NodeView::Answered(_))),
        );
        let mut open: Vec<usize> = silent
            .chain(writers.clone().map(|(server, _)| server))
            .collect();
        let alone = writers.clone().count() == 1;
        let contested =
            writers.clone().count() > 1 || known.as_ref().is_some_and(Self::is_contested);
        let all_answer = answers.clone().count() == round.views.len();
        let undisputed = alone && all_answer;
        for (server, facts) in writers {
            let mark = LogMark {
                position: facts.received,
                at: now.wall,
            };
            let new = Self {
                server: Some(server),
                ..Self::new(facts.system, facts.timeline, mark)
            };
            let mut log = match known.take().filter(|known| known.system == facts.system) {
                None => new,
                Some(known) if known.timeline < facts.timeline => new,
                Some(mut known)
                    if known.timeline == facts.timeline
                        && known.server.is_none_or(|own| own == server) =>
                {
                    known.note(mark);
                    if mark.position < known.last().position && !round.overlaps {
                        // The times at which it reached the remaining positions still show how far
                        // a standby is behind.
                        known
                            .marks
                            .iter_mut()
                            .for_each(|kept| kept.position = kept.position.min(mark.position));
                        known.marks.dedup_by_key(|kept| kept.position);
                        Self {
                            rewound: true,
                            marks: known.marks,
                            ..new
                        }
                    } else {
                        Self {
                            server: Some(server),
                            ..known
                        }
                    }
                }
                Some(known)
                    if undisputed
                        || known.server == Some(server)
                        || (alone && known.timeline == facts.timeline) =>
                {
                    Self {
                        rewound: true,
                        ..new
                    }
                }
                // An old writer that a promotion has replaced.
                other => {
                    known = other;
                    continue;
                }
            };

            log.watch = Some(Watch {
                last: began,
                gap: Duration::ZERO,
            });
            log.name.clone_from(&facts.name);
            let mut standbys = answers
                .clone()
                .filter(|(_, facts)| facts.standby)
                .peekable();
            let is_other_primary = |name: &String| {
                *name != facts.name
                    && answers
                        .clone()
                        .any(|(_, other)| !other.standby && other.name == *name)
            };
            let follows = |standby: &DatabaseFacts| {
                standby.streaming
                    && standby.timeline <= facts.timeline
                    && !standby.source.as_ref().is_some_and(is_other_primary)
            };
            log.rewound &= !(all_answer
                && standbys.peek().is_some()
                && standbys.all(|(_, standby)| follows(standby)));
            known = Some(log);
        }

        for (_, facts) in answers.filter(|(_, facts)| facts.standby) {
            let Some(end) = &facts.writer_end else {
                continue;
            };

            let mark = LogMark {
                position: end.position,
                at: before(end.ago),
            };
            match &mut known {
                Some(known) if known.system == facts.system && known.timeline == facts.timeline => {
                    known.note(mark);
                }
                Some(known) if known.system == facts.system && known.timeline > facts.timeline => {}
                // The sender may be another standby, so this is no observation of the writer.
                _ => {
                    let watch = Some(Watch {
                        last: began,
                        gap: Duration::MAX,
                    });
                    let rewound =
                        known.is_some_and(|known| known.rewound && known.system == facts.system);
                    known = Some(Self {
                        watch,
                        rewound,
                        ..Self::new(facts.system, facts.timeline, mark)
                    });
                }
            }
        }

        if let Some(known) = &mut known {
            open.retain(|server| Some(*server) != known.server);
            known.contested = contested && !open.is_empty();
            known.rivals = open;
        }

        known
    }
}
