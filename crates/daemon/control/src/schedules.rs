//! Starts scheduled workflows and drills. With several sites, only the leader site starts them.

use std::time::Duration;

use pointsman_decide::Order;
use pointsman_io::Clock;
use pointsman_log::{info, warn};

use super::handle::{DaemonStopped, Handle, WeakHandle};

/// How often to check for due runs.
const EVERY: Duration = Duration::from_secs(1);

/// Submits the scheduled orders when they are due, until the daemon ends.
pub(super) async fn run(handle: Handle) {
    let weak = WeakHandle::of(handle);

    // Runs that were missed while the daemon was down are skipped.
    let mut checked_until = Clock.now().wall;
    loop {
        tokio::time::sleep(EVERY).await;

        let now = Clock.now();
        let Some(handle) = weak.upgrade() else { return };
        let query =
            handle.query(move |daemon, _| daemon.planner().due_by_schedule(checked_until, now));
        let Ok(due) = query.await else { return };

        // If the clock is set back, the same runs must not become due again.
        checked_until = checked_until.max(now.wall);

        for (workflow, order) in due {
            if start_workflow(&handle, &workflow, order).await.is_err() {
                return;
            }
        }
    }
}

/// Submits the order of a scheduled run, and logs whether it was accepted.
async fn start_workflow(
    handle: &Handle,
    workflow: &str,
    order: Order,
) -> Result<(), DaemonStopped> {
    let reason = order.reason.clone();
    match handle.order(order).await? {
        Ok(message) => {
            info!(
                event = "schedule.started",
                workflow, "{workflow} starts, because {reason}: {message}"
            );
        }
        Err(why) => {
            warn!(
                event = "schedule.refused",
                workflow, "{workflow} was due, because {reason}: {why}"
            );
        }
    }

    Ok(())
}
