//! Messages to notification channels in flight.

use std::path::Path;

use pointsman_agent::Agents;
use pointsman_config::Config;
use pointsman_log::{info, warn};
use pointsman_workflow::{Call, Op, Outcome, quoted, with_options};
use tokio::task::JoinSet;

/// Notifications, each in a task of its own so that a channel that hangs delays no other.
pub(super) struct Notices {
    agents: Agents,
    tasks: JoinSet<(Call, Outcome)>,
}

impl Notices {
    pub(super) fn new(agents: Agents) -> Self {
        Self {
            agents,
            tasks: JoinSet::new(),
        }
    }

    pub(super) fn send(&mut self, mut call: Call, config: &Config) {
        if let Op::Notify(op) = &mut call.op {
            op.message = with_options(&op.message, &options(config));
        }

        let agents = self.agents.with_proxy_of(config);
        self.tasks.spawn(async move {
            let sent = tokio::time::timeout(call.aborted_after(), agents.perform(&call)).await;
            let outcome = sent.unwrap_or_else(|_| Outcome::Unknown {
                reason: "no answer in time".to_owned(),
                shut: None,
            });
            (call, outcome)
        });
    }

    /// Waits until a notification has ended, and returns all that have; `None` if none is in
    /// flight.
    pub(super) async fn ended(&mut self) -> Option<Vec<(Call, Outcome)>> {
        let first = self.tasks.join_next().await?;
        let ended = std::iter::once(first).chain(std::iter::from_fn(|| self.tasks.try_join_next()));
        Some(
            ended
                .flatten()
                .inspect(|(call, outcome)| Self::log(call, outcome))
                .collect(),
        )
    }

    fn log(call: &Call, outcome: &Outcome) {
        let (kind, description) = outcome.kind_and_text();
        let execution = &call.execution;
        let about = &call.stage;
        let attempt = call.attempt;
        match kind {
            "applied" => info!(event = "notice.told", %execution, %about, "{description}"),
            _ => {
                warn!(
                    event = "notice.failed",
                    %execution,
                    %about,
                    attempt,
                    "a notification was not delivered: {description}"
                );
            }
        }
    }
}

/// The `-c FILE` option that `pointsman` commands in a message need, if the configuration is not at
/// its default path.
fn options(config: &Config) -> String {
    let file = config
        .regions
        .values()
        .next()
        .map(|region| region.place.source().name());
    let file = file.map(|name| std::path::absolute(name).unwrap_or_else(|_| name.into()));
    match file {
        Some(file) if file != Path::new("/etc/pointsman/pointsman.yaml") => {
            format!("-c {} ", quoted(&file.to_string_lossy()))
        }
        _ => String::new(),
    }
}
