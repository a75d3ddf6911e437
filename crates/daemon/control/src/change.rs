//! Refuses a configuration that a running daemon cannot apply.

use pointsman_decide::{Daemon, Setup};
use pointsman_diff::needs_restart;

/// Why the running daemon cannot apply this setup; `None` if it can.
pub(super) fn refusal(daemon: &Daemon, new: &Setup) -> Option<String> {
    needs_restart(daemon.setup(), new).or_else(|| daemon.stranded(new))
}

/// Names, kinds and build dates of the geo databases, for log and journal.
pub(super) fn databases(setup: &Setup) -> String {
    let each = setup.world.databases().iter().map(|database| {
        let built = database
            .built
            .map(|built| format!(" built {}", built.strftime("%Y-%m-%d")));
        format!(
            "{} ({}{})",
            database.file,
            database.kind,
            built.unwrap_or_default()
        )
    });
    each.collect::<Vec<_>>().join(", ")
}
