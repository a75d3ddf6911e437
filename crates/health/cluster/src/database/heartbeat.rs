//! Judges whether a writer that answers can also commit.
//!
//! The heartbeat is a database's linearizable probe. It is sent after one round, and its result
//! arrives with a later one.

use pointsman_base::{Mono, show_span};
use pointsman_config::Cluster;

use super::{Server, WriterHistory};
use crate::case::Case;
use crate::facts::accepts_writes;
use crate::past::Past;
use crate::{DatabaseFacts, Facts, LinearizableResult, NodeView, Round, Standing};

impl DatabaseFacts {
    /// Whether its heartbeat fails or hangs.
    pub fn cannot_commit(&self) -> bool {
        matches!(
            self.heartbeat,
            Some(LinearizableResult::NoQuorum(_) | LinearizableResult::Hung)
        )
    }
}

impl Round {
    /// Adds the last heartbeat to the facts of its server, or drops it if it is out of date.
    /// Returns the server for the next one, which must be the only writer.
    pub fn apply_heartbeat(&mut self, cluster: &Cluster, now: Mono) -> Option<usize> {
        cluster.kind.heartbeat()?;
        let last = self.linearizable.take();
        let mut writers =
            self.views
                .iter_mut()
                .enumerate()
                .filter_map(|(position, view)| match view {
                    NodeView::Answered(Facts::Database(facts)) if accepts_writes(facts) => {
                        Some((position, facts))
                    }
                    _ => None,
                });
        let (Some((writer, facts)), None) = (writers.next(), writers.next()) else {
            return None;
        };

        let lifetime = 2 * (cluster.schedule.interval + cluster.schedule.timeout);
        self.linearizable = last.filter(|it| it.member == writer && now.since(it.at) <= lifetime);
        facts.heartbeat = self.linearizable.as_ref().map(|it| it.result.clone());
        (!facts.read_only).then_some(writer)
    }
}

/// The standing of a group whose only writer may be unable to commit; `None` if nothing suggests
/// that.
///
/// A heartbeat without a result changes nothing. It does not make a working writer unknown, because
/// a missing table would then keep role changes from being armed. Nor does it end a failure.
pub(super) fn judge(
    case: &Case<'_>,
    past: &mut Past,
    history: &mut WriterHistory,
    (position, writer): Server<'_>,
) -> Option<(Standing, String)> {
    let has_failed = history.stuck.take() == Some(position);
    if case.cluster.kind.heartbeat().is_none() || writer.read_only {
        return None;
    }

    let place = case.place(position);
    let standing = match &writer.heartbeat {
        Some(LinearizableResult::Passed) => return None,
        Some(LinearizableResult::Unmeasured(_)) | None if !has_failed => return None,
        Some(LinearizableResult::Unmeasured(_)) | None => (
            Standing::Unknown,
            format!("the writer {place} could not commit, and no heartbeat has passed since"),
        ),
        Some(LinearizableResult::NoQuorum(why)) => {
            let description = format!("the writer {place} cannot commit: {why}");
            case.in_time(
                past.leaderless_for(case.now),
                description,
                Standing::NoQuorum,
            )
        }
        Some(LinearizableResult::Hung) => {
            let span = show_span(case.cluster.time_to_truth);
            (
                Standing::NoQuorum,
                format!("the writer {place} cannot commit: a heartbeat hangs for more than {span}"),
            )
        }
    };

    history.stuck = Some(position);
    Some(standing)
}
