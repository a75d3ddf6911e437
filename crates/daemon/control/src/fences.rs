//! Reads the fencing state that databases keep, without blocking the control loop.
//!
//! The result arms role changes. With a shared store, the bars (etcd keys that forbid a guarded
//! server to be the writer) are rebuilt first, because the store may have lost them.

use std::time::Duration;

use pointsman_agent::Agents;
use pointsman_base::Mono;
use pointsman_decide::{Daemon, Order, RefusedKind};
use pointsman_io::Clock;
use pointsman_log::{error, warn};
use pointsman_promotion::WriterHistory;
use pointsman_workflow::{DatabaseOp, NodeMemory, databases};
use tokio::task::JoinSet;

use super::handle::ReplySender;

/// Time that one node has to answer, unless the cluster's `timeout` is longer.
/// After a start, role changes wait for these answers.
const ANSWER_WAIT: Duration = Duration::from_secs(2);
/// Time between two rounds of questions while answers are missing.
const AGAIN_AFTER: Duration = Duration::from_secs(5);

/// An operator's order to adopt the state that the databases keep, and where its answer goes.
pub(super) type Asked = (Order, ReplySender);

/// Rounds of questions in flight.
pub(super) struct Fences {
    agents: Agents,
    tasks: JoinSet<Round>,
    last: Option<Mono>,
    /// Counts how often this site has lost leadership.
    term: u64,
}

/// A round that has ended.
struct Round {
    term: u64,
    /// What the nodes answered, or why the bars could not be rebuilt.
    found: Result<Vec<NodeMemory>, String>,
    asked: Option<Asked>,
}

impl Fences {
    pub(super) fn new(agents: Agents) -> Self {
        Self {
            agents,
            tasks: JoinSet::new(),
            last: None,
            term: 0,
        }
    }

    /// Asks every node of every database that a workflow may move, and rebuilds the bars if role
    /// changes are not armed.
    pub(super) fn start_round(&mut self, daemon: &Daemon, asked: Option<Asked>) {
        let now = Clock.now();
        let setup = daemon.setup();
        self.last = Some(now.mono);

        // While role changes are armed, a promotion may be changing the bars.
        let rebuilds = setup.config.store.etcd.is_some()
            && (daemon.wants_fences() || daemon.arming().disarmed().is_some());
        let mut tasks = JoinSet::new();
        for mut op in databases(&setup.config, &setup.workflows) {
            op.context.timeout = setup
                .config
                .clusters
                .get(&op.cluster)
                .map(|it| it.schedule.timeout)
                .unwrap_or_default();

            // No guard runs for a cluster that chooses its writer itself.
            let history = (rebuilds && op.spanning_patroni().is_none()).then(|| {
                daemon
                    .oversight()
                    .writer_history(daemon.situation(), &op.cluster, now)
            });
            tasks.spawn(read_database(
                self.agents.clone(),
                op,
                history,
                setup.config.site.name.clone(),
            ));
        }

        let term = self.term;
        self.tasks.spawn(async move {
            let mut found = Vec::new();
            let mut failure = None;
            while let Some(memories) = tasks.join_next().await {
                match memories {
                    Ok(Ok(memories)) => found.extend(memories),
                    Ok(Err(why)) => failure = Some(why),
                    Err(broken) if rebuilds => {
                        failure = Some(format!("rebuilding the bars panicked: {broken}"));
                    }
                    Err(broken) => error!(%broken, "reading a database's fencing state panicked"),
                }
            }

            found.sort_by(|one: &NodeMemory, other| {
                (&one.cluster, &one.region).cmp(&(&other.cluster, &other.region))
            });
            Round {
                term,
                found: failure.map_or(Ok(found), Err),
                asked,
            }
        });
    }

    /// Asks again if no round is in flight and the last one began [`AGAIN_AFTER`] ago.
    pub(super) fn start_round_if_due(&mut self, daemon: &Daemon) {
        let rested = self
            .last
            .is_none_or(|last| Clock.mono().since(last) >= AGAIN_AFTER);
        if self.tasks.is_empty() && rested {
            self.start_round(daemon, None);
        }
    }

    /// Discards the results of the rounds in flight. The store may lose their bars before this site
    /// leads again.
    pub(super) fn leadership_lost(&mut self) {
        self.term += 1;
        self.last = None;
    }

    /// Waits for a round to succeed: what the nodes answered, and the order that wanted it, if any.
    /// `None` if no round is in flight. Cancel-safe.
    pub(super) async fn found(&mut self) -> Option<(Vec<NodeMemory>, Option<Asked>)> {
        loop {
            let Round { term, found, asked } = self.tasks.join_next().await?.ok()?;
            let why = match found {
                _ if term != self.term => {
                    "this site lost leadership while it queried the databases".to_owned()
                }
                Ok(found) => return Some((found, asked)),
                Err(why) => {
                    warn!(
                        event = "guard.bars_failed",
                        "role changes stay disarmed, and this is tried again: {why}"
                    );
                    why
                }
            };

            if let Some((_, reply)) = asked {
                let _ = reply.send(Err(RefusedKind::Unavailable
                    .because(format!("nothing was adopted: {why}. Run the command again"))));
            }
        }
    }
}

/// Asks the nodes of one database. With a `history`, it also rebuilds the bars in the name of the
/// leading `site`.
async fn read_database(
    agents: Agents,
    op: DatabaseOp,
    history: Option<WriterHistory>,
    site: String,
) -> Result<Vec<NodeMemory>, String> {
    let Some(history) = history else {
        return Ok(agents.remembered(&op, ANSWER_WAIT).await);
    };

    let failed = |why| {
        format!(
            "the bars of `{}` cannot be rebuilt in etcd: {why}",
            op.cluster
        )
    };

    // Before the servers are asked, so that a bar that is set meanwhile is not judged by an older
    // observation.
    let bars = agents
        .guards()
        .bars(&op.cluster, &site)
        .await
        .map_err(failed)?;
    let (memories, servers) = tokio::join!(
        agents.remembered(&op, ANSWER_WAIT),
        agents.observed(&op, ANSWER_WAIT)
    );
    let plan = history.plan_bars(&servers, &memories, op.mysql.is_some());
    bars.rebuild(plan.as_ref()).await.map_err(failed)?;
    Ok(memories)
}

#[cfg(test)]
mod tests {
    use pointsman_io::Net;

    use super::*;

    #[tokio::test]
    async fn only_a_successful_round_of_the_current_term_arms_roles() {
        for (found, loses_lead, is_handed_over) in [
            (Ok(Vec::new()), false, true),
            (Ok(Vec::new()), true, false),
            (Err("no space".to_owned()), false, false),
        ] {
            let mut fences = Fences::new(Agents::new(Net::new()));
            fences.tasks.spawn(std::future::ready(Round {
                term: fences.term,
                found,
                asked: None,
            }));
            if loses_lead {
                fences.leadership_lost();
            }

            assert_eq!(fences.found().await.is_some(), is_handed_over);
        }
    }
}
