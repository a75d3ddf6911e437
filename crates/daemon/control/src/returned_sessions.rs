//! Ends the sessions that applications have opened at an old writer, without blocking the control
//! loop.

use pointsman_agent::Agents;
use pointsman_base::Now;
use pointsman_decide::Daemon;
use pointsman_decide::databases::FormerWriter;
use pointsman_log::{info, warn};
use tokio::task::JoinSet;

/// The tasks in flight, one for each server.
pub(super) struct ReturnedSessions {
    agents: Agents,
    tasks: JoinSet<()>,
}

impl ReturnedSessions {
    pub(super) fn new(agents: Agents) -> Self {
        Self {
            agents,
            tasks: JoinSet::new(),
        }
    }

    pub(super) fn end_if_due(&mut self, daemon: &mut Daemon, now: Now) {
        while self.tasks.try_join_next().is_some() {}

        for former in daemon.take_former_writers(now) {
            self.tasks.spawn(end(self.agents.clone(), former));
        }
    }
}

async fn end(agents: Agents, FormerWriter { op, server }: FormerWriter) {
    let cluster = &op.cluster;
    let name = op.name_of(&op.nodes[server]);

    match agents.end_application_sessions(&op, server).await {
        Ok(0) => {}
        Ok(count) => info!(
            event = "database.sessions_ended",
            cluster, count, "ended the sessions of applications at the old writer in {name}"
        ),
        Err(why) => warn!(
            event = "database.sessions_not_ended",
            cluster,
            "applications may stay at the old writer in {name}, which is read-only, because their \
             sessions cannot be ended: {why}"
        ),
    }
}
