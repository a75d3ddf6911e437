//! The hazards of promoting while the last writer may be among the servers that do not answer.
//!
//! `unreachable_writer: promote` accepts in advance that one unreachable region may still have a
//! writer, and a loss within the bounds. An operator decides about everything else.
//!
//! Standbys show whether such a writer is alive. A PostgreSQL standby asks a silent writer for a
//! reply after half of its timeout, and MySQL's writer sends a heartbeat then. The writer counts as
//! dead only when all standbys have closed their connections.

use std::time::Duration;

use pointsman_config::{MaximumLag, UnreachableWriter};
use pointsman_workflow::{Hazard, RetryAdvice, WriterHealth};

use super::describe;
use super::request::Case;
use super::snapshot::{Log, Reachable, ReportedState, ServerId, Stream, Stuck, WriteRole};
use super::verdict::{Awaited, Obstacle, Step};
use crate::loss_estimate::{Doubt, Estimate, estimate};

/// How long the reply of a writer that is alive may take.
const REPLY_TIME: Duration = Duration::from_secs(2);

/// The risks that unreachable servers cause.
#[derive(Default)]
pub(super) struct UnreachableRisks<'a> {
    /// The servers that may be writers.
    pub suspects: Vec<ServerId>,
    /// Guards will stop all suspects in other regions.
    pub guarded: bool,
    /// The standbys that are connected to a server which does not answer.
    pub connected: Vec<(ServerId, &'a Stream)>,
    /// The regions of suspects in which other sites see a writer, each with those sites.
    pub sighted: Vec<&'a (String, Vec<String>)>,
    /// The region of a suspect that serves its clients, according to its guard.
    pub serving_region: Option<&'a str>,
    /// A writer that cannot be fenced may still work: it only lacks connections, or no check has
    /// noticed its pause.
    pub may_work: bool,
    /// `None` if nothing is lost.
    pub estimate: Option<Estimate>,
    pub hazards: Vec<Hazard>,
}

impl Stream {
    /// How much longer the standby keeps a silent connection; `None`: for ever.
    pub(super) fn closes_in(&self) -> Option<Duration> {
        (!self.timeout.is_zero()).then(|| {
            self.timeout
                .saturating_sub(self.silent_for.unwrap_or_default())
        })
    }

    /// Whether a live sender would have sent a message by now.
    fn is_overdue(&self) -> bool {
        self.silent_for
            .is_some_and(|silent| silent > self.timeout / 2 + REPLY_TIME)
    }

    pub(super) fn is_alive(&self) -> bool {
        self.active && !self.is_overdue()
    }
}

impl<'a> UnreachableRisks<'a> {
    /// `source`: the primary whose log the candidate has, if it answers. It is not known to be the
    /// last writer.
    pub fn assess(
        case: Case<'a>,
        candidate: Reachable<'a>,
        source: Option<Reachable<'_>>,
    ) -> Result<Self, Obstacle> {
        let op = case.op();
        let absent = case.snapshot.absent();
        if let Some((id, absence)) = absent.clone().find(|(_, absence)| absence.denied) {
            let why = format!(
                "{} may be the writer and cannot be fenced: {}",
                case.name(id),
                absence.why
            );
            return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
        }

        let (within, elsewhere): (Vec<_>, Vec<_>) = absent
            .clone()
            .partition(|(id, _)| case.is_in_requested_region(*id));
        if let ([(id, absence), ..], []) = (within.as_slice(), elsewhere.as_slice())
            && !candidate.1.is_primary()
            && (source.is_none() || case.is_outdated(candidate.1))
        {
            let why = format!(
                "{} may be the writer and does not answer ({}), and the role moves only between \
                 regions: move it to another region, or remove that server from the configuration \
                 if it is gone for good",
                case.name(*id),
                absence.why
            );
            return Err(Obstacle::refuse(why, RetryAdvice::Backoff));
        }

        let guarded = !elsewhere.is_empty() && elsewhere.iter().all(|(_, absence)| absence.guarded);
        let accepted = op.unreachable_writer == UnreachableWriter::Promote
            && op.writer_health != Some(WriterHealth::CannotCommit)
            && elsewhere.iter().all(|(id, absence)| {
                absence.down && case.region(*id) == case.region(elsewhere[0].0)
            });
        let is_suspect = |region: &str| elsewhere.iter().any(|(id, _)| case.region(*id) == region);
        let mut unseen = Self {
            suspects: absent.clone().map(|(id, _)| id).collect(),
            guarded,
            connected: connected(case),
            sighted: op
                .sighted_writers
                .iter()
                .filter(|(region, _)| is_suspect(region))
                .collect(),
            serving_region: elsewhere
                .iter()
                .find(|(_, absence)| absence.serves_clients)
                .map(|(id, _)| case.region(*id)),
            may_work: absent
                .clone()
                .filter_map(|(_, absence)| absence.stuck)
                .any(|stuck| {
                    stuck == Stuck::Crowded || op.writer_health == Some(WriterHealth::Serves)
                }),
            estimate: loss(case, candidate, source),
            hazards: Vec::new(),
        };
        if !within.is_empty() || !(guarded || accepted) {
            unseen
                .hazards
                .extend(absent.map(|(id, _)| Hazard::Unfenced {
                    server: case.address(id),
                }));
        }

        let alive = unseen.writer_is_alive();
        if alive {
            unseen.hazards.push(Hazard::WriterAlive);
        } else if !guarded
            && unseen
                .connected
                .iter()
                .any(|(_, stream)| stream.closes_in().is_none())
        {
            unseen.hazards.push(Hazard::StillConnected);
        }

        // The loss grows while the operator decides, and an approval must still cover it then.
        if unseen.writer_commits_alone()
            && let Some(estimate) = &mut unseen.estimate
        {
            estimate.doubt.get_or_insert(Doubt::StillCommitting);
        }

        match unseen.estimate {
            Some(Estimate { doubt: Some(_), .. }) => unseen.hazards.push(Hazard::UnknownLoss),
            Some(Estimate {
                at_least: Some(loss),
                ..
            }) if loss.exceeds(allowed_loss(case, candidate)) => {
                unseen.hazards.push(Hazard::Loss {
                    at_least: (!alive).then_some(loss.amount()),
                });
            }
            _ => {}
        }

        Ok(unseen)
    }

    /// The servers that get an obligation to be fenced. While the current writer is reachable, the
    /// other servers count as its standbys, unless the daemon has lost contact with a server that
    /// accepted writes.
    pub fn servers_to_fence_later(
        &self,
        case: Case<'_>,
        candidate: &ReportedState,
    ) -> Vec<ServerId> {
        let fence = candidate.record.as_ref().filter(|record| record.is_fence());
        let has_rival = case
            .op()
            .writer_log
            .as_ref()
            .is_some_and(|log| log.has_rival());

        // The daemon has opened no obligations for a promotion whose outcome it never got.
        let is_unknown = case
            .op()
            .promoted
            .is_some_and(|known| candidate.promotion() > Some(known));
        let has_written_since =
            fence.is_some_and(|fence| case.has_lost_writer_outside(&fence.region));
        if has_rival || is_unknown || has_written_since {
            case.snapshot.absent().map(|(id, _)| id).collect()
        } else {
            self.suspects.clone()
        }
    }

    pub fn writer_is_alive(&self) -> bool {
        self.may_work || self.is_seen_working() || self.has_live_stream()
    }

    fn writer_commits_alone(&self) -> bool {
        self.is_seen_working() && !self.has_live_stream()
    }

    fn is_seen_working(&self) -> bool {
        !self.sighted.is_empty() || self.serving_region.is_some()
    }

    fn has_live_stream(&self) -> bool {
        self.connected.iter().any(|(_, stream)| stream.is_alive())
    }

    /// Waits while a message may yet show that the writer is alive.
    pub fn wait_for_sign_of_writer(&self, case: Case<'_>) -> Result<(), Obstacle> {
        let streams = || self.connected.iter().map(|(_, stream)| stream);
        let is_clear = streams().any(|stream| stream.is_alive() || stream.closes_in().is_none())
            || streams().all(|stream| stream.is_overdue());
        if is_clear || !case.request.patient {
            Ok(())
        } else {
            Err(self.wait(case, Awaited::SignOfLife))
        }
    }

    /// Waits until no standby is connected to the writer, unless a guard stops it or an operator
    /// has accepted that.
    pub fn wait_for_standbys_to_disconnect(&self, case: Case<'_>) -> Result<(), Obstacle> {
        let longest = self
            .connected
            .iter()
            .filter_map(|(_, stream)| stream.closes_in())
            .max();
        match longest {
            Some(longest)
                if !self.guarded && !case.request.approval.covers(&Hazard::StillConnected) =>
            {
                Err(self.wait(case, Awaited::Disconnect(longest)))
            }
            _ => Ok(()),
        }
    }

    fn wait(&self, case: Case<'_>, awaited: Awaited) -> Obstacle {
        let each: Vec<_> = self
            .connected
            .iter()
            .map(|(id, stream)| describe::connection(case, *id, stream))
            .collect();
        let why = format!(
            "nobody is promoted while a standby is connected to the old writer: {}",
            each.join(" ")
        );
        Obstacle::Wait { awaited, why }
    }

    /// One step for each other region with a suspect. A guard that was shut down cleanly is unknown
    /// to etcd and returns with its server, so a region without known guards is barred too.
    pub fn guard_steps(&self, case: Case<'_>) -> Vec<Step> {
        let mut regions: Vec<ServerId> = self
            .suspects
            .iter()
            .copied()
            .filter(|id| !case.is_in_requested_region(*id))
            .collect();
        regions.dedup_by_key(|id| case.region(*id));
        regions
            .into_iter()
            .map(if self.guarded {
                Step::StopByGuard
            } else {
                Step::Bar
            })
            .collect()
    }
}

/// The log of a hanging writer may end with a commit that it has neither sent nor acknowledged. A
/// standby that is still connected does not fall further behind while that lasts.
fn allowed_loss(case: Case<'_>, (_, candidate): Reachable<'_>) -> MaximumLag {
    let hangs = case
        .snapshot
        .absent()
        .all(|(_, absence)| absence.stuck == Some(Stuck::Hangs));
    let is_connected = candidate.stream.is_some() && case.snapshot.upstream(candidate).is_none();

    // A guard ends the connection, and is asked only once the loss is accepted.
    let has_asked_guard = case
        .request
        .done
        .iter()
        .any(|step| matches!(step, Step::StopByGuard(_)));
    let log = if hangs && (is_connected || has_asked_guard) {
        case.op().writer_log.as_ref()
    } else {
        None
    };
    let allowed = case.op().maximum_lag;
    MaximumLag {
        time: allowed.time + log.map_or(Duration::ZERO, |log| log.unchanged_for(case.snapshot.at)),
        ..allowed
    }
}

fn connected(case: Case<'_>) -> Vec<(ServerId, &Stream)> {
    // A stuck writer keeps sending messages, which do not show that it works.
    if case
        .snapshot
        .absent()
        .all(|(_, absence)| absence.stuck.is_some())
    {
        return Vec::new();
    }

    let standbys = case
        .snapshot
        .reachable()
        .filter(|(_, state)| case.snapshot.upstream(state).is_none());
    standbys
        .filter_map(|(id, state)| Some((id, state.stream.as_ref()?)))
        .collect()
}

fn loss(
    case: Case<'_>,
    own @ (_, candidate): Reachable<'_>,
    source: Option<Reachable<'_>>,
) -> Option<Estimate> {
    let is_usurped = case.is_usurper(source.unwrap_or(own));
    let source = source.map(|(_, source)| source);
    let timeline = candidate.timeline();
    let position = candidate.log.position();
    let is_recorded = candidate
        .record
        .as_ref()
        .is_some_and(|record| !record.is_fence() && record.timeline == timeline);
    let mut estimate = match candidate.log {
        // It was promoted by hand, or by an attempt that ended before its record.
        Log::Wal {
            forked_at: Some(fork),
            ..
        } if candidate.is_primary() && !is_recorded => {
            estimate(case, candidate, timeline.saturating_sub(1), fork)
        }
        _ if candidate.role == WriteRole::Writer && !case.is_outdated(candidate) => Estimate {
            at_least: None,
            doubt: None,
        },
        _ => estimate(
            case,
            candidate,
            timeline,
            position.max(source.map_or(0, |source| source.log.position())),
        ),
    };

    // The log describes one writer, and says nothing about what is lost with its unreachable rival.
    let is_contested = case.op().writer_log.as_ref().is_some_and(|log| {
        if candidate.is_primary() {
            return log.is_contested()
                && case
                    .others(own.0)
                    .any(|(other, _)| Some(other) == log.server());
        }

        // Patroni replaces a leader within its region. Between regions, only a recorded promotion
        // decides.
        let mut regions = case.snapshot.absent().map(|(id, _)| case.region(id));
        let is_apart = regions
            .next()
            .is_some_and(|first| regions.any(|region| region != first));
        log.is_contested() || (log.has_rival() && is_apart && !is_recorded)
    });
    if case
        .snapshot
        .absent()
        .any(|(id, _)| case.op().have_diverged(id, own.0))
    {
        estimate.doubt.get_or_insert(Doubt::Rewound);
    }

    let has_given_way = case.declaration(own.0).is_some_and(|it| it.is_fenced());
    if is_contested
        || has_given_way
        || (is_usurped && (source.is_some() || estimate.at_least.is_none()))
    {
        estimate.doubt.get_or_insert(Doubt::Usurped);
    }

    if case
        .snapshot
        .absent()
        .any(|(_, absence)| absence.stuck == Some(Stuck::HangsAndAcknowledges))
    {
        estimate.doubt.get_or_insert(Doubt::Unflushed);
    }

    // A fence proves nothing about a server that the same move may have promoted.
    let fences = [Some(candidate), source]
        .into_iter()
        .flatten()
        .filter(|state| case.has_foreign_fence(state));
    let is_open = fences
        .filter_map(|state| state.record.as_ref())
        .any(|fence| {
            case.snapshot
                .absent()
                .any(|(id, _)| case.region(id) != fence.region)
        });
    if is_open && estimate.doubt != Some(Doubt::NeverFollowed) {
        estimate.doubt = Some(Doubt::UnfinishedMove);
    }

    (estimate.at_least.is_some() || estimate.doubt.is_some()).then_some(estimate)
}
