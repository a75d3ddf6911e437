//! The daemon's side: offers a call to whichever agent takes it first.
//!
//! Only etcd determines the outcome of a call, so Kafka may lose, delay or duplicate a command.
//! Before the daemon reports a call as not applied, it closes the request, and no agent acts on a
//! closed request.

use std::sync::{Mutex, PoisonError};
use std::time::Duration;

use pointsman_base::{Timestamp, Token};
use pointsman_config::Bus;
use pointsman_io::{Clock, Deadline, Net};
use pointsman_workflow::{Act, Call, Outcome, RemoteOp};

use super::command::Message;
use super::keys::Keys;
use super::semaphore::{Kept, Opened, Request, Seen};
use super::topic::Topic;
use crate::remote::RemoteCall;
use crate::unknown;

/// The time that is reserved for closing an unanswered request.
const CLOSE_MAX: Duration = Duration::from_millis(500);
/// Time until a message is sent again after an error.
const AGAIN: Duration = Duration::from_millis(200);

/// A call that is being made.
struct Asking<'a> {
    call: String,
    token: Token,
    act: Act,
    net: &'a Net,
    bus: &'a Bus,
    message: Message,
    /// The agent's deadline.
    until: Timestamp,
    /// The last error that blocked the call. It is cleared when the message is delivered.
    blocker: Mutex<Option<String>>,
}

pub(crate) async fn perform(
    net: &Net,
    call: &Call,
    op: &RemoteOp,
    bus: &Bus,
    deadline: Deadline,
) -> Outcome {
    let order = RemoteCall::of(call, &op.op);
    let now = Clock.now();
    let until = now
        .after(Duration::try_from_secs_f64(order.timeout_seconds).unwrap_or_default())
        .wall;
    let asking = Asking {
        call: call.idempotency_key(),
        token: call.token,
        act: call.act,
        net,
        bus,
        message: Message::of(&order, now.wall, until),
        until,
        blocker: Mutex::default(),
    };
    let soon = deadline.less(CLOSE_MAX.min(deadline.left() / 4));
    match soon.bound(asking.begin()).await {
        Err(_) => {
            let why = asking
                .replace_blocker(None)
                .unwrap_or_else(|| "no answer in time".to_owned());
            asking.not_started(&format!("etcd: {why}"))
        }
        Ok(Err(outcome)) => outcome,
        Ok(Ok((mut keys, opened))) => {
            let answer = asking.answer(keys.clone(), opened == Opened::Send);
            match soon.bound(answer).await {
                Ok(outcome) => outcome,
                Err(_) => match deadline.bound(asking.close(&mut keys)).await {
                    Ok(outcome) => outcome,
                    Err(_) => unknown("etcd does not answer, so the call cannot be withdrawn"),
                },
            }
        }
    }
}

impl Asking<'_> {
    /// Stores the current error, and returns the previous one.
    fn replace_blocker(&self, blocker: Option<String>) -> Option<String> {
        std::mem::replace(
            &mut self.blocker.lock().unwrap_or_else(PoisonError::into_inner),
            blocker,
        )
    }

    /// The outcome of a call that no agent can have started.
    fn not_started(&self, why: &str) -> Outcome {
        match self.act {
            Act::Apply => Outcome::Unreachable {
                reason: why.to_owned(),
                shut: None,
            },
            Act::Observe => unknown(why),
        }
    }

    /// Makes this the newest call of its stage, which supersedes all earlier calls. Returns `Err`
    /// with the outcome if no agent is needed.
    async fn begin(&self) -> Result<(Keys, Opened), Outcome> {
        let mut keys = Keys::connect(&self.bus.etcd)
            .await
            .map_err(|why| self.not_started(&why))?;
        loop {
            match self.open(&keys).await {
                Ok(Some(Opened::Answer(outcome))) => return Err(outcome),
                Ok(Some(opened)) => {
                    self.replace_blocker(None);
                    return Ok((keys, opened));
                }
                // Something has changed meanwhile.
                Ok(None) => {}
                Err(why) => {
                    self.replace_blocker(Some(why));
                    keys.reconnect().await;
                }
            }
        }
    }

    async fn open(&self, keys: &Keys) -> Result<Option<Opened>, String> {
        let seen = keys.read(&self.call).await?;
        let opened = match seen.open(self.token, self.act) {
            Ok(opened) => opened,
            Err(stale) => return Ok(Some(Opened::Answer(stale))),
        };
        let request = Request {
            token: self.token,
            deadline: self.until,
            digest: self.message.digest(),
            open: opened == Opened::Send,
            lease: keys.grant().await?,
        };
        Ok(keys
            .request(&self.call, &seen, &request)
            .await?
            .then_some(opened))
    }

    /// Sends the command if that is needed, and waits for the answer.
    async fn answer(&self, mut keys: Keys, send: bool) -> Outcome {
        let sent = async {
            if send {
                self.send().await;
            }
            std::future::pending().await
        };
        let heard = async {
            loop {
                let seen = keys.read(&self.call).await;
                if let Ok(seen) = &seen
                    && let Some(outcome) = seen.answer(self.token)
                {
                    return outcome;
                }

                let changed = match &seen {
                    Ok(seen) => keys.changed(&self.call, seen).await,
                    Err(why) => Err(why.clone()),
                };
                if changed.is_err() {
                    keys.reconnect().await;
                }
            }
        };

        tokio::select! {
            outcome = heard => outcome,
            outcome = sent => outcome,
        }
    }

    async fn send(&self) {
        loop {
            let sent = match Topic::connect(self.net, &self.bus.kafka).await {
                Ok(topic) => topic.send(&self.message, Clock.now().wall).await,
                Err(why) => Err(why),
            };
            let arrived = sent.is_ok();
            self.replace_blocker(sent.err());
            if arrived {
                return;
            }

            tokio::time::sleep(AGAIN).await;
        }
    }

    /// Closes the request, so that no agent can start it any more, and returns the outcome of the
    /// call.
    async fn close(&self, keys: &mut Keys) -> Outcome {
        loop {
            if let Ok(seen) = keys.read(&self.call).await {
                if let Some(outcome) = seen.answer(self.token) {
                    return outcome;
                }
                if let Some(outcome) = self.still_running(&seen) {
                    return outcome;
                }

                if let Some(Kept { value: request, .. }) = &seen.request {
                    let closed = Request {
                        open: false,
                        ..request.clone()
                    };
                    if let Ok(true) = keys.request(&self.call, &seen, &closed).await {
                        return self.unanswered();
                    }
                }
            }
            keys.reconnect().await;
        }
    }

    fn still_running(&self, seen: &Seen) -> Option<Outcome> {
        let started = seen
            .started
            .as_ref()
            .filter(|started| seen.locked && started.value.token <= self.token)?;
        Some(unknown(format!(
            "agent {} is still running",
            started.value.agent
        )))
    }

    fn unanswered(&self) -> Outcome {
        match (self.act, self.replace_blocker(None)) {
            (_, Some(why)) => self.not_started(&why),
            (Act::Apply, None) => {
                let topic = &self.bus.kafka.topic;
                self.not_started(&format!(
                    "no agent has taken it from topic `{topic}` in time"
                ))
            }
            (Act::Observe, None) => unknown("no agent checked the outcome in time"),
        }
    }
}
