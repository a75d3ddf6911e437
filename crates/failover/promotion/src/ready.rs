//! Whether the writer could be moved now: the verdict of a move to each region, and the problems
//! that a failover would have.

use std::time::Duration;

use pointsman_base::{Token, show_span};
use pointsman_config::{Lag, LagUnit};
use pointsman_workflow::{Act, Approval, DatabaseOp, DatabaseRole, ReadinessFinding};

use super::request::{Case, Request};
use super::snapshot::{Concern, Defect, Log, Reachable, ServerId, Snapshot, Stream, WriteRole};
use super::verdict::{AttemptVerdict, ChangeRefusal};
use super::{amount, assess};
use crate::compare_histories::newest_primary;

/// A standby that waits longer than this for a silent writer delays a failover needlessly. A
/// database's `failover_after` takes its place.
const TIMEOUT_ADVISED: Duration = Duration::from_secs(10);
/// A standby that delays its replay by more than this may not replay a fence within an attempt.
const DELAY_MAX: Duration = Duration::from_secs(10);

impl Stream {
    /// The defect if the timeout of standby `name` would hold up a failover, and the advised value.
    pub fn slow_timeout(&self, name: &str, op: &DatabaseOp) -> Option<(Defect, Duration)> {
        let advised = op.context.failover_after.unwrap_or(TIMEOUT_ADVISED);
        let setting = self.setting;
        let timeout = show_span(self.timeout);
        let defect = if self.timeout.is_zero() {
            let what = format!(
                "{name} never gives up on a silent writer, so an operator is asked each time: \
                 {setting} is 0 there"
            );
            Defect::new(Concern::Readiness, what)
        } else if self.timeout > advised {
            let what = format!(
                "a promotion past a writer that falls silent waits until {name} gives up on it, \
                 for up to {timeout}: {setting}"
            );
            Defect::new(Concern::Note, what)
        } else {
            return None;
        };

        Some((defect, advised))
    }
}

impl Defect {
    /// The defect if standby `name` delays its replay on purpose.
    pub fn of_delay(name: &str, delay: Duration, setting: &str) -> Option<Self> {
        let what = format!(
            "{name} replays the log {} late, and a promotion waits for it: {setting}",
            show_span(delay)
        );
        (!delay.is_zero()).then(|| {
            Self::new(
                if delay > DELAY_MAX {
                    Concern::Readiness
                } else {
                    Concern::Note
                },
                what,
            )
        })
    }
}

/// Everything that would stop a move, and what a move would leave behind.
///
/// `earlier` was taken shortly before `snapshot`. Lag is measured against it, so that what a busy
/// writer commits between two queries does not count.
pub fn readiness(
    snapshot: &Snapshot,
    earlier: &Snapshot,
    op: &DatabaseOp,
) -> Vec<ReadinessFinding> {
    let request = trial(op, snapshot);
    let case = Case {
        snapshot,
        request: &request,
    };
    let mut found = Findings::default();
    for (id, absence) in snapshot.absent() {
        found.add(ReadinessFinding::stops(format!(
            "{} cannot be inspected: {}",
            case.name(id),
            absence.why
        )));
    }

    let writer = newest_primary(snapshot).filter(|(_, state)| state.role == WriteRole::Writer);
    if writer.is_none() && case.all_answer() {
        found.add(ReadinessFinding::stops("no server is the writer"));
    }

    let spans = op.spanning_patroni().is_some();
    if let Some(writer) = writer {
        let concerns = [
            Concern::Cluster,
            Concern::Access,
            Concern::Fence,
            Concern::Handover,
            Concern::Readiness,
        ];
        found.refusals(
            case.refusals_for(writer, &concerns[..if spans { 3 } else { 5 }]),
            true,
            None,
        );
    }

    let writer_region = writer.map(|(id, _)| case.region(id));
    for server @ (id, state) in snapshot
        .reachable()
        .filter(|(id, _)| writer.is_none_or(|(writer, _)| writer != *id))
    {
        let region = case.region(id);

        // The other servers of a region take over only if its candidate cannot.
        let stops = writer_region != Some(region) && candidate(case, region) == Some(id);
        let to = Some(region.to_owned());
        found.refusals(case.refusals_for(server, &[Concern::Cluster]), true, None);
        found.refusals(
            case.refusals_for(server, &[Concern::Access]),
            stops,
            to.clone(),
        );
        if stops {
            found.verdict(move_to(snapshot, op, id), &case.name(id), to.clone());
        }
        if spans {
            continue;
        }
        if !state.is_primary() {
            found.compare(case, server, writer, stops);
        }

        let concerns = [Concern::Promotion, Concern::Handover, Concern::Readiness];
        found.refusals(
            case.refusals_for(server, &concerns[if state.is_primary() { 2 } else { 0 }..]),
            stops,
            to.clone(),
        );
        let lag = writer.and_then(|(writer, _)| lag(case, server, &earlier.state(writer)?.log));
        let stalled = if stops { None } else { state.stalled.as_ref() };
        let stalled = stalled.map(|why| format!("{} does not replicate: {why}", case.name(id)));
        for what in lag.into_iter().chain(stalled) {
            found.add(ReadinessFinding {
                stops,
                to: to.clone(),
                ..ReadinessFinding::advice(what)
            });
        }
    }

    for server in snapshot.reachable() {
        found.refusals(case.refusals_for(server, &[Concern::Note]), false, None);
    }

    for id in 0..snapshot.declarations.len() {
        let notes = case.declaration(id).into_iter().flat_map(|it| &it.notes);
        notes.for_each(|note| {
            found.add(ReadinessFinding::advice(format!(
                "{}: {note}",
                case.name(id)
            )));
        });
    }

    if let Some(what) = left_standbys(case, writer) {
        found.add(ReadinessFinding::advice(what));
    }

    found.0
}

/// A request that no record supersedes, and that nobody has approved.
pub(super) fn trial<'a>(op: &'a DatabaseOp, snapshot: &Snapshot) -> Request<'a> {
    Request {
        op,
        act: Act::Apply,
        key: "",
        token: Token {
            epoch: u64::MAX,
            index: u64::MAX,
        },
        approval: Approval::None,
        began: snapshot.at,
        done: &[],
        patient: false,
    }
}

/// The server of a region that an execution would choose now: the first standby that replicates and
/// can be promoted.
pub(super) fn candidate(case: Case<'_>, region: &str) -> Option<ServerId> {
    let servers = case
        .snapshot
        .reachable()
        .filter(|(id, _)| case.region(*id) == region);
    let rank = |(id, state): &Reachable<'_>| {
        let is_unfit = state
            .defects
            .iter()
            .any(|defect| defect.concern == Concern::Promotion);
        (
            state.is_primary(),
            is_unfit,
            state.profile.is_last_choice,
            state.stalled.is_some(),
            *id,
        )
    };

    servers.min_by_key(rank).map(|(id, _)| id)
}

/// The verdict of a move to this server.
pub(super) fn move_to(snapshot: &Snapshot, op: &DatabaseOp, id: ServerId) -> AttemptVerdict {
    let mut op = DatabaseOp {
        role: DatabaseRole::Writer,
        region: op.nodes[id].region.clone(),
        ..op.clone()
    };
    let mut snapshot = snapshot.clone();
    let first = op
        .nodes
        .iter()
        .position(|node| node.region == op.region)
        .unwrap_or(id);
    op.nodes.swap(first, id);
    snapshot.servers.swap(first, id);
    assess(&snapshot, &trial(&op, &snapshot))
}

fn lag(case: Case<'_>, (id, standby): Reachable<'_>, writer: &Log) -> Option<String> {
    let op = case.op();
    let behind = writer.position().saturating_sub(standby.log.position());
    let size = if op.unit() == LagUnit::Bytes {
        Lag::Bytes(behind).to_string()
    } else {
        amount(behind, op.unit())
    };
    (!standby.is_primary() && behind > op.maximum_lag.log).then(|| {
        format!(
            "{} is {size} behind: if the writer were lost now, an operator would be asked \
             (maximum_lag_on_failover)",
            case.name(id)
        )
    })
}

/// The finding if a standby would have no synchronous standby of its own after the loss of a
/// region.
fn without_region(
    case: Case<'_>,
    own @ (id, state): Reachable<'_>,
    lost: &str,
) -> Option<ReadinessFinding> {
    let waits = state.profile.synchronous.as_ref()?;
    let op = case.op();
    let left = case
        .followers(own, false)
        .into_iter()
        .filter(|((other, _), _)| case.region(*other) != lost);
    if waits.is_met_with(&left.map(|(_, name)| name).collect::<Vec<_>>()) {
        return None;
    }

    let alone = format!(
        "if {lost} is lost, {} has no synchronous standby",
        case.name(id)
    );
    if waits.can_change {
        let what = format!(
            "{alone}, and commits alone only after an approval (without_synchronous_standby)"
        );
        return (!op.may_commit_alone).then(|| ReadinessFinding::advice(what));
    }

    let user = op.nodes[id].target.user.replace('"', "\"\"");
    let what = format!(
        "{alone}, and its commits wait until an operator changes synchronous_standby_names"
    );
    let defect = Defect::new(Concern::Note, what).fix_on_writer(format!(
        "GRANT ALTER SYSTEM ON PARAMETER synchronous_standby_names TO \"{user}\"; \
         GRANT EXECUTE ON FUNCTION pg_reload_conf() TO \"{user}\";"
    ));
    let ChangeRefusal { what, fix, .. } = case.refusal(id, &defect);
    Some(ReadinessFinding {
        stops: op.may_commit_alone,
        ..ReadinessFinding::advice(what).with_fix(fix)
    })
}

/// The standbys that a move leaves at the old writer.
fn left_standbys(case: Case<'_>, writer: Option<Reachable<'_>>) -> Option<String> {
    let op = case.op();
    let (writer, _) = writer?;
    let is_repointed =
        op.spanning_patroni().is_some() || op.provider().is_some() || op.repoints_servers();
    let direct = case.others(writer).filter(|(_, state)| {
        !state.is_primary()
            && case
                .snapshot
                .upstream(state)
                .is_none_or(|(upstream, _)| upstream == writer)
    });
    let is_repointed = is_repointed
        || direct
            .clone()
            .all(|(_, state)| state.profile.rejoins_as.is_some());
    let names: Vec<String> = direct.map(|(id, _)| case.name(id)).collect();
    if op.cloud().is_some() {
        let advice =
            "after the promotion of one of them, the others must be replaced by new replicas";
        return (names.len() > 1).then(|| {
            format!(
                "{} replicate from {}: {advice}",
                names.join(" and "),
                case.name(writer)
            )
        });
    }

    (!is_repointed && names.len() > 1).then(|| {
        format!(
            "{} replicate from {}: after a move to one of them the other standbys cannot follow \
             the new writer until you or a `role: standby` stage repoint them{}",
            names.join(" and "),
            case.name(writer),
            if op.properties().may_need_pg_rewind {
                ", and may need pg_rewind"
            } else {
                ""
            }
        )
    })
}

/// Findings, each listed once.
#[derive(Default)]
struct Findings(Vec<ReadinessFinding>);

impl Findings {
    fn add(&mut self, finding: ReadinessFinding) {
        match self.0.iter_mut().find(|known| known.what == finding.what) {
            Some(known) if known.to != finding.to && finding.stops => {
                known.stops = true;
                known.to = None;
            }
            Some(_) => {}
            None => self.0.push(finding),
        }
    }

    fn refusals(&mut self, refusals: Vec<ChangeRefusal>, stops: bool, to: Option<String>) {
        for ChangeRefusal { what, fix, .. } in refusals {
            self.add(ReadinessFinding {
                stops,
                to: to.clone(),
                ..ReadinessFinding::advice(what).with_fix(fix)
            });
        }
    }

    /// What a comparison with the other servers finds about a standby as the next writer. `stops`:
    /// a move would choose it.
    fn compare(
        &mut self,
        case: Case<'_>,
        own @ (id, _): Reachable<'_>,
        writer: Option<Reachable<'_>>,
        stops: bool,
    ) {
        let to = Some(case.region(id).to_owned());
        for defect in case.defects_as_writer(own) {
            if matches!(defect.concern, Concern::Unfit | Concern::Note) {
                let is_unfit = defect.concern == Concern::Unfit;
                let unfit_target = if is_unfit { to.clone() } else { None };
                self.refusals(
                    vec![case.refusal(id, &defect)],
                    stops && is_unfit,
                    unfit_target,
                );
            }
        }

        if !stops {
            return;
        }

        for defect in writer
            .into_iter()
            .flat_map(|writer| case.lost_with_role(writer, own))
        {
            self.refusals(
                vec![case.refusal(id, &defect)],
                defect.concern != Concern::Note,
                to.clone(),
            );
        }

        let unable = case
            .others(id)
            .filter_map(|other| Some(case.refusal(other.0, &case.cannot_follow(other, own)?)));
        self.refusals(unable.collect(), true, to.clone());
        if let Some(finding) =
            writer.and_then(|(writer, _)| without_region(case, own, case.region(writer)))
        {
            self.add(ReadinessFinding { to, ..finding });
        }
    }

    fn verdict(&mut self, verdict: AttemptVerdict, name: &str, to: Option<String>) {
        let what = match verdict {
            AttemptVerdict::Go(_) | AttemptVerdict::Already(_) => return,
            AttemptVerdict::Refuse(refusals) => return self.refusals(refusals, true, to),
            AttemptVerdict::Ask { question, .. } => {
                format!("a move to {name} would wait for an approval: {question}")
            }
            AttemptVerdict::Wait { why, .. }
            | AttemptVerdict::Unreachable(why)
            | AttemptVerdict::Stale(why) => why,
        };
        self.add(ReadinessFinding {
            to,
            ..ReadinessFinding::stops(what)
        });
    }
}
