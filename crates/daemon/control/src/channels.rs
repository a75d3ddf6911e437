//! Tests the notification channels.

use std::time::Duration;

use futures_util::future::join_all;
use pointsman_agent::Agents;
use pointsman_base::Token;
use pointsman_config::{Channel, Config, Mode};
use pointsman_decide::ChannelTest;
use pointsman_io::{Clock, Net};
use pointsman_workflow::{Act, Call, ExecutionId, NotifyOp, Op, Outcome, Receiver};

use super::handle::{ControlMessage, DaemonStopped, Handle};
use crate::handle::ChannelResults;

const SEND_TIMEOUT: Duration = Duration::from_secs(10);

fn message(name: &str, channel: &Channel, message: String) -> Op {
    let to = Receiver::from(channel);
    Op::Notify(NotifyOp {
        channel: name.to_owned(),
        to,
        message,
        settled: false,
        incident: None,
        resolves: Vec::new(),
    })
}

/// Connects to every channel, and sends nothing.
pub(super) async fn connect(agents: &Agents, config: &Config) -> ChannelResults {
    let mut each = Vec::new();
    if config.mode != Mode::Observe {
        for (name, channel) in config.channels.iter() {
            each.push(async move {
                let found = agents.ready(&message(name, channel, String::new())).await;
                (
                    name.clone(),
                    found
                        .into_iter()
                        .next()
                        .map_or(Ok(()), |finding| Err(finding.what)),
                )
            });
        }
    }

    join_all(each).await.into_iter().collect()
}

impl Handle {
    /// Sends a test message to one channel, or with `None` to all.
    ///
    /// # Errors
    /// The daemon has ended.
    pub async fn test_channels(&self, only: Option<&str>) -> Result<ChannelResults, DaemonStopped> {
        let config = self.config();
        let agents = &Agents::new(Net::new()).with_proxy_of(&config);
        let text = format!(
            "No client is affected: this is a test message from the Pointsman site {}.",
            config.site.name
        );
        let mut each = Vec::new();
        for (name, channel) in config
            .channels
            .iter()
            .filter(|(name, _)| only.is_none_or(|only| only == *name))
        {
            let call = Call {
                execution: ExecutionId(format!(
                    "channel-test-{}",
                    Clock.now().wall.as_millisecond()
                )),
                stage: "test".to_owned(),
                attempt: 1,
                act: Act::Apply,
                token: Token::default(),
                op: message(name, channel, text.clone()),
                timeout: SEND_TIMEOUT,
                began: None,
                approved: false,
                asked: String::new(),
                hazards: None,
            };
            each.push(async move {
                match agents.perform(&call).await {
                    Outcome::Applied { .. } => (name.clone(), Ok(())),
                    outcome => (name.clone(), Err(outcome.kind_and_text().1.to_owned())),
                }
            });
        }

        let results: ChannelResults = join_all(each).await.into_iter().collect();
        self.channels_tested(ChannelTest::Message, results.clone())
            .await?;
        Ok(results)
    }

    pub(super) async fn channels_tested(
        &self,
        test: ChannelTest,
        results: ChannelResults,
    ) -> Result<(), DaemonStopped> {
        self.messages
            .send(ControlMessage::Channels(test, results))
            .await
            .map_err(|_| DaemonStopped)
    }
}
