//! Checks and describes a new setup before the control loop applies it.

use pointsman_decide::{Daemon, Setup};
use pointsman_diff::needs_restart;

/// Why the running daemon cannot apply this setup; `None` if it can.
pub(super) fn refusal(daemon: &Daemon, new: &Setup) -> Option<String> {
    needs_restart(daemon.setup(), new).or_else(|| daemon.reconfigure_refusal(new))
}

/// Names, kinds and build dates of the geo databases, for log and journal.
pub(super) fn databases(setup: &Setup) -> String {
    let mut descriptions = Vec::new();
    for database in setup.world.databases() {
        let built = match database.built {
            Some(built) => format!(" built {}", built.strftime("%Y-%m-%d")),
            None => String::new(),
        };
        descriptions.push(format!("{} ({}{built})", database.file, database.kind));
    }

    descriptions.join(", ")
}
