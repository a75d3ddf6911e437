//! Messages to notification channels in flight.

use std::path::Path;

use pointsman_agent::Agents;
use pointsman_config::Config;
use pointsman_log::{info, warn};
use pointsman_workflow::{Call, Op, Outcome, quoted, with_options};
use tokio::task::JoinSet;

const DEFAULT_CONFIG_FILE: &str = "/etc/pointsman/pointsman.yaml";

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

    /// Sends a notification in a new task.
    pub(super) fn send(&mut self, mut call: Call, config: &Config) {
        if let Op::Notify(op) = &mut call.op {
            op.message = with_options(&op.message, &config_option(config));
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
        let mut ended = Vec::from_iter(first.ok());
        while let Some(joined) = self.tasks.try_join_next() {
            ended.extend(joined.ok());
        }

        for (call, outcome) in &ended {
            log_outcome(call, outcome);
        }

        Some(ended)
    }
}

fn log_outcome(call: &Call, outcome: &Outcome) {
    let (_, description) = outcome.kind_and_text();
    let execution = &call.execution;
    let about = &call.stage;
    let attempt = call.attempt;

    if matches!(outcome, Outcome::Applied { .. }) {
        info!(event = "notice.told", %execution, %about, "{description}");
    } else {
        warn!(
            event = "notice.failed",
            %execution,
            %about,
            attempt,
            "a notification was not delivered: {description}"
        );
    }
}

/// The `-c FILE` option that `pointsman` commands in a message need. Empty if the configuration is
/// at its default path.
fn config_option(config: &Config) -> String {
    // The path is taken from the source location of the first region.
    let Some(region) = config.regions.values().next() else {
        return String::new();
    };
    let name = region.place.source().name();
    let file = std::path::absolute(name).unwrap_or_else(|_| name.into());

    if file == Path::new(DEFAULT_CONFIG_FILE) {
        return String::new();
    }
    format!("-c {} ", quoted(&file.to_string_lossy()))
}
