//! Begins the rejoin of a region whose Patroni is stopped.
//!
//! Guards keep Patroni stopped in a barred region until its dynamic configuration has
//! `standby_cluster`, because it would otherwise promote a member. Patroni's API is therefore not
//! available for that change, and the agent uses `patronictl`.

use pointsman_promotion::patroni_rejoin::{StoppedRegion, StoppedStep, while_stopped};
use pointsman_promotion::rejoin::Installation;
use pointsman_promotion::{Log, ServerId};
use pointsman_workflow::{Outcome, RetryAdvice};
use serde_json::Value;

use super::api::Cluster;
use super::{Attempt, Step, Turn};
use crate::database::host::failed;
use crate::{CallResult, Patronictl, not_applied};

impl Attempt<'_> {
    /// Whether the rules allow changing the region's configuration without Patroni.
    pub(super) fn may_configure_stopped(&self, writer: ServerId) -> bool {
        let snapshot = self.survey.snapshot();
        let is_primary = |id: &ServerId| snapshot.state(*id).is_some_and(|it| it.is_primary());
        let region = StoppedRegion {
            spans_regions: self.api.rest.spans_regions,
            has_writer: self.members.contains(&writer),
            has_primary: self.members.iter().any(is_primary),
        };
        region.may_be_configured()
    }

    /// The next turn while the agent's Patroni refuses connections.
    pub(super) async fn decide_while_stopped(&mut self, writer: ServerId) -> CallResult<Turn> {
        if self.awaits_start {
            return Ok(self.awaiting_start());
        }

        let deadline = self.task.deadline;
        let patronictl = Patronictl::of_data(&self.host.data, deadline)
            .await
            .map_err(|why| self.cannot_configure(&why))?;
        let configuration = patronictl
            .show_config(deadline)
            .await
            .map_err(|why| self.cannot_configure(&why))?;
        let cluster = Cluster::stored(configuration)?;

        match while_stopped(cluster.report(self.source(writer).address)) {
            StoppedStep::Detach => Ok(Turn::step(Step::DetachStopped {
                patronictl,
                change: cluster.detaching(true),
                writer,
            })),
            StoppedStep::AwaitStart => {
                self.awaits_start = true;
                Ok(self.awaiting_start())
            }
            // `patronictl resume` needs a running member.
            StoppedStep::AwaitResumption => Ok(Turn::wait(format!(
                "Patroni is stopped on {}, and its cluster is paused: patronictl edit-config --set \
                 pause=null",
                self.name(self.local)
            ))),
        }
    }

    /// Makes the region a standby cluster of no server. That changes no data, so the commits are
    /// counted, approved and saved once the members run.
    pub(super) async fn detach_stopped(
        &mut self,
        patronictl: &Patronictl,
        change: &Value,
        writer: ServerId,
    ) -> CallResult<()> {
        self.recheck_writer(writer).await?;
        if !self.may_configure_stopped(writer) {
            return Err(not_applied(
                "a member has become a primary meanwhile",
                RetryAdvice::Backoff,
            ));
        }

        self.check_data(writer).await?;
        pointsman_log::info!(
            server = self.name(self.local),
            "Patroni is stopped; detaching its cluster with patronictl"
        );
        patronictl
            .edit_config(change, self.task.deadline)
            .await
            .map_err(|why| self.cannot_configure(&why))
    }

    /// Makes sure that the data directory in the agent's file belongs to this database. The
    /// directory has selected the Patroni cluster, so an error there would demote another database.
    async fn check_data(&mut self, writer: ServerId) -> CallResult<()> {
        if self.survey.snapshot().state(self.local).is_some() {
            return self.check_local().await;
        }

        let data = self.host.data.display();
        let refuse = |why: String| Err(not_applied(why, RetryAdvice::Backoff));
        if self.directory().installation() == Installation::Running {
            return refuse(format!(
                "a server runs on {data}, but neither {} nor its Patroni answers",
                self.name(self.local)
            ));
        }

        // `pg_control` begins with the system identifier.
        let control = self.directory().control_file().map_err(failed)?;
        match self.survey.snapshot().state(writer).map(|state| &state.log) {
            Some(Log::Wal { system, .. }) if control.starts_with(&system.to_ne_bytes()) => Ok(()),
            _ => refuse(format!(
                "{data} holds another database than {}: correct `data` in the agent's file",
                self.name(writer)
            )),
        }
    }

    fn awaiting_start(&self) -> Turn {
        Turn::wait(format!(
            "Patroni on {} refuses connections. Its cluster is a standby cluster, so it is safe to \
             start: see the log of its guard, or start Patroni if it has no guard",
            self.name(self.local)
        ))
    }

    fn cannot_configure(&self, why: &str) -> Outcome {
        let region = &self.terms.op.nodes[self.local].region;
        let command = Patronictl::manual_edit(&Cluster::default().detaching(true));
        not_applied(
            format!(
                "Patroni on {} refuses connections, and the agent cannot use patronictl: {why}. \
                 Unless {region} is a standby cluster already, run this there before Patroni \
                 starts: {command}",
                self.name(self.local)
            ),
            RetryAdvice::Backoff,
        )
    }
}
