//! Decides whether a failover that a trigger has started must stop. Nothing else decides that: the
//! engine and the attempts report facts, and carry out the result.

use pointsman_base::{Mono, Timestamp};
use pointsman_config::Trigger;
use pointsman_region::{Agreed, Known};
use pointsman_workflow::{
    ReportedChanges, RunningFailover, SeenNode, WRITER_UPTIME_MIN_IN_LOST_REGION,
};

/// The input of [`decide_while_running`].
#[derive(Clone, Debug)]
pub struct RunningCase<'a> {
    /// The execution, with what its attempts have observed.
    pub failover: RunningFailover<'a>,
    /// Set if the checks may show that the outage is over.
    pub flip: Option<RunningFlip<'a>>,
    /// Set if an attempt to move a writer is about to begin.
    pub old_writer: Option<OldWriter>,
}

/// The region whose flip has started a failover.
#[derive(Clone, Debug)]
pub struct RunningFlip<'a> {
    /// The region's name.
    pub region: &'a str,
    /// The region's health, as the sites agree on it.
    pub agreed: Agreed<'a>,
    /// The trigger that started the execution.
    pub trigger: &'a Trigger,
    /// Every site that votes sees the region serving, but those sites are too few to agree.
    pub serves_for_too_few_sites: bool,
    /// Every database that the failover moves accepts writes in the source region.
    pub do_writers_work: bool,
    /// A database of the scope has its writer outside the source region.
    pub has_writer_elsewhere: bool,
}

/// The server in the lost region that a failover replaces.
#[derive(Clone, Copy, Debug)]
pub struct OldWriter {
    /// What the checks have last found.
    pub node: SeenNode,
    /// When its region got the bad health that it has now.
    pub region_lost_at: Timestamp,
    /// It is in a crash loop.
    pub is_crashing: bool,
}

/// The result of [`decide_while_running`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum RunningDecision {
    /// The failover continues, whatever its attempt finds.
    Continue,
    /// The failover continues, but its attempt yields if it finds the old writer working. An attempt
    /// sees a writer return before the checks of its region do.
    YieldToOldWriter,
    /// The failover makes no change for now, for this reason.
    Suspend(String),
    /// The failover is cancelled, for this reason.
    End(String),
}

/// Decides whether a running failover continues.
///
/// With [`ReportedChanges::Unconfirmed`], every result but `Continue` takes effect only after the next
/// attempt has proven that nothing was changed.
pub fn decide_while_running(case: &RunningCase<'_>, now: Mono) -> RunningDecision {
    // 1. Stopping after a fence or a bar would leave the database without a writer.
    if case.failover.changes == ReportedChanges::Made {
        return RunningDecision::Continue;
    }

    // 2. Is the outage over? The source region also passes its checks when its server has come back
    // as a standby. The clients must then still follow the writer to the other region.
    if let Some(flip) = &case.flip
        && !flip.has_writer_elsewhere
        && let Some(known) = flip.agreed.known()
    {
        let region = flip.region;
        if flip.agreed.is_current() && has_recovered(known, flip.trigger) {
            let since = known.since;
            return RunningDecision::End(format!(
                "{region} has been serving again since {since:.0}"
            ));
        }

        // A check that was changed during the outage can never pass while the outage lasts. So a
        // failover is suspended only if its databases have their writers back.
        let may_suspend =
            flip.do_writers_work && flip.trigger.leaves() && !case.failover.is_left_to_operator;

        // Only a check that may be mistyped keeps the region down. A new failover would ask an
        // operator first. This one must not end, because a flip starts only one execution, and the
        // region may fail again before the check is corrected.
        if may_suspend && known.why.unproven {
            return RunningDecision::Suspend(format!(
                "{region} now fails only a check that has never passed: {}. The failover \
                 continues if another check fails, and ends if you correct this one and reload",
                known.why.description
            ));
        }

        // The same applies if a site was lost during the failover. The trigger is reset only once
        // enough sites agree on the recovery.
        if may_suspend
            && flip.serves_for_too_few_sites
            && flip.trigger.turns.iter().all(|it| it.is_bad())
        {
            return RunningDecision::Suspend(format!(
                "{region} serves again, but too few sites report to agree on that. The failover \
                 ends when they do, and continues if a site sees {region} fail again"
            ));
        }
    }

    // 3. May the old writer be back before the checks show it?
    if let Some(writer) = &case.old_writer
        && would_return_end_outage(writer, &case.failover, now)
    {
        return RunningDecision::YieldToOldWriter;
    }

    RunningDecision::Continue
}

/// Whether the region that a trigger leaves serves again, with a health that the trigger does not
/// fire on.
///
/// A trigger fires once, and is reset only when the region has a health that is not in its `turns`.
/// Suppose that `turns` lists `degraded` and `no_quorum`, and the region improves to `degraded`. If
/// that ended the execution, the trigger would not be reset, and the next loss of quorum would
/// start no failover.
fn has_recovered(known: &Known, trigger: &Trigger) -> bool {
    trigger.leaves() && known.health.serves() && !trigger.turns.contains(&known.health)
}

/// Whether an old writer that works would be a sign that the outage is over.
fn would_return_end_outage(writer: &OldWriter, failover: &RunningFailover<'_>, now: Mono) -> bool {
    // A writer that comes and goes must not delay the failover for ever. The moment at which it is
    // up is even the best one to leave it, because no commits are lost then.
    if writer.is_crashing || failover.has_yielded {
        return false;
    }

    let node = writer.node;
    if !node.role.answers() {
        return true;
    }

    // A writer that has worked throughout, or for a long time, is not the cause of the outage. That
    // began no later than the execution, although a region that recovers layer by layer flips again.
    let outage_start = writer.region_lost_at.min(failover.started);
    node.since > outage_start && now.since(node.seen) < WRITER_UPTIME_MIN_IN_LOST_REGION
}
