//! What forbids the start of a plan although the rules allow the move.

use std::time::Duration;

use pointsman_base::{Now, Timestamp, listed};
use pointsman_workflow::{Direction, Plan};

use crate::{Blocker, Veto, VetoKind};

/// Makes the plan of a start, and finds what speaks against it.
pub trait StartPlanner {
    /// The plan of the workflow for this move.
    ///
    /// # Errors
    /// Why the workflow cannot make the move.
    fn plan(&self, direction: Direction) -> Result<Plan, String>;

    /// The conditions that would also refuse an operator's order for this plan.
    fn vetoes(&self, plan: &Plan) -> Vec<Veto>;

    /// The plan's databases of which other sites see more than this site does.
    fn hidden_databases(&self, plan: &Plan) -> Vec<HiddenDatabase>;
}

/// A database that other sites reach in a region in which this site does not.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct HiddenDatabase {
    /// The name of the database.
    pub name: String,
    /// The name of this site.
    pub site: String,
    /// The sites that reach the database in the region of the new writer, if this site does not.
    pub target_seen_by: Option<Vec<String>>,
    /// The sites that see a writer in the source region, if this site does not.
    pub writer_seen_by: Option<Vec<String>>,
    /// How long a site may still report a writer that is gone.
    pub report_lifetime: Duration,
}

/// What prevents a trigger from starting a plan. `lost_at`: when the sites agreed on the loss.
pub(crate) fn first_veto_of_flip(
    planner: &dyn StartPlanner,
    plan: &Plan,
    would_start: bool,
    lost_at: Timestamp,
    now: Now,
) -> Option<Blocker<'static>> {
    // The engine refuses a busy workflow itself, and may cancel the execution that is in the way.
    // That is harmful unless this one would start in its place.
    if let Some(first) = planner.vetoes(plan).into_iter().next()
        && !(first.kind == VetoKind::Busy && would_start)
    {
        return Some(Blocker::Vetoed(first));
    }

    let since_loss = now.wall.duration_since(lost_at).unsigned_abs();
    for database in planner.hidden_databases(plan) {
        if let Some(sites) = database.target_seen_by {
            return Some(Blocker::TargetOutOfSight {
                site: database.site,
                database: database.name,
                target: plan.writer_target().to_owned(),
                seen_by: listed(&sites),
            });
        }

        // Another site's report of a writer may date from before the loss. The promotion would ask
        // for approval because of that report, although it is about to expire.
        if let Some(sites) = database.writer_seen_by
            && since_loss < database.report_lifetime
        {
            return Some(Blocker::WriterSighted {
                database: database.name,
                seen_by: listed(&sites),
            });
        }
    }

    None
}

/// What prevents a workflow from following its database. An unfit target does not: clients can
/// write nowhere else, and the target's health may date from before the promotion.
pub(crate) fn first_veto_of_follower(planner: &dyn StartPlanner, plan: &Plan) -> Option<Veto> {
    let mut vetoes = planner.vetoes(plan).into_iter();
    vetoes.find(|veto| veto.kind != VetoKind::UnfitTarget)
}
