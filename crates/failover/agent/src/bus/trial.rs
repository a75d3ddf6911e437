//! Tests the agents of a topic with messages that are duplicated, late, modified or unrequested.

use std::time::Duration;

use futures_util::future::LocalBoxFuture;
use pointsman_base::{Timestamp, Token};
use pointsman_config::Bus;
use pointsman_io::{Clock, Net};
use pointsman_workflow::{Act, ExecutionId, Op, Outcome};

use super::command::Message;
use super::keys::Keys;
use super::semaphore::{Request, Seen, Started};
use super::topic::Topic;
use crate::remote::RemoteCall;

/// How long one call may take.
const CALL_MAX: Duration = Duration::from_secs(10);
const TOKEN: Token = Token { epoch: 1, index: 5 };

/// What was expected of the agents, and what they did instead.
pub type Tried = Vec<(&'static str, Result<(), String>)>;

/// Kills the agents that are tested, and starts them again.
pub type Restart<'a> = &'a dyn Fn() -> Result<(), String>;

struct Trial {
    keys: Keys,
    topic: Topic,
    op: Op,
    /// Distinguishes this trial's calls from those of earlier trials.
    execution: ExecutionId,
}

/// Makes the agents of a topic perform `op`, and reports whether they follow the protocol.
///
/// # Errors
/// Kafka or etcd is unreachable, or no agent takes a call.
pub fn try_agents<'a>(
    bus: &'a Bus,
    op: Op,
    restart: Option<Restart<'a>>,
) -> LocalBoxFuture<'a, Result<Tried, String>> {
    Box::pin(run_trial(bus, op, restart))
}

async fn run_trial(bus: &Bus, op: Op, restart: Option<Restart<'_>>) -> Result<Tried, String> {
    let run = format!("{:x}", Clock.now().wall.as_nanosecond());
    let execution = ExecutionId(format!("agent-test-1-{run}"));
    let keys = Keys::connect(&bus.etcd).await?;
    let topic = Topic::connect(&Net::new(), &bus.kafka).await?;
    let trial = Trial {
        keys,
        topic,
        op,
        execution,
    };

    let first = trial.message("once", Act::Apply);
    trial.ask("once", &first, |_| {}).await?;
    let Some(once) = trial.answered("once").await? else {
        return Err(format!(
            "no agent takes calls from topic `{}`",
            bus.kafka.topic
        ));
    };

    trial.send(&first).await?;

    // None of these may be begun.
    let refused = [
        ("ignores a call that is not in etcd", "unasked"),
        ("ignores a call that a newer one has superseded", "older"),
        ("ignores a call that was withdrawn", "closed"),
        ("ignores a call whose message was changed", "changed"),
        ("ignores a call that has expired", "expired"),
    ];
    for (_, stage) in refused {
        let message = trial.message(stage, Act::Apply);
        let change: fn(&mut Request) = match stage {
            "older" => |request| request.token.index += 1,
            "closed" => |request| request.open = false,
            "changed" => |request| request.digest.clear(),
            _ => |request| request.deadline = Timestamp::UNIX_EPOCH,
        };
        match stage {
            "unasked" => trial.send(&message).await?,
            _ => trial.ask(stage, &message, change).await?,
        }
    }

    let garbage = Message {
        body: b"{".to_vec(),
        ..trial.message("garbage", Act::Apply)
    };
    trial.send(&garbage).await?;

    // An agent that takes the next call has seen all before it.
    let message = trial.message("next", Act::Apply);
    trial.ask("next", &message, |_| {}).await?;
    let next = trial.answered("next").await?;
    let checked = trial.check("looked").await?;

    let mut tried = vec![
        ("performs a valid call", applied(&once)),
        (
            "does not do it again if the message comes twice",
            trial.unchanged("once", &once).await?,
        ),
    ];
    for (what, stage) in refused {
        let seen = trial.read(stage).await?;
        let begun = seen.started.is_some() || seen.result.is_some();
        tried.push((
            what,
            if begun {
                Err("the agent starts the call".to_owned())
            } else {
                Ok(())
            },
        ));
    }

    let silent = || Err("it does not answer".to_owned());
    tried.push((
        "continues after an unreadable message",
        next.as_ref().map_or_else(silent, applied),
    ));
    tried.push((
        "checks the outcome of another agent's call",
        checked.map_or_else(silent, |_| Ok(())),
    ));
    if let Some(restart) = restart {
        restart()?;
        trial.send(&first).await?;
        trial
            .ask("restarted", &trial.message("restarted", Act::Apply), |_| {})
            .await?;
        let restarted = trial.answered("restarted").await?;
        tried.push((
            "takes calls again after it was killed",
            restarted.as_ref().map_or_else(silent, applied),
        ));
        tried.push((
            "repeats nothing after it was killed",
            trial.unchanged("once", &once).await?,
        ));
    }

    Ok(tried)
}

impl Trial {
    fn message(&self, stage: &str, act: Act) -> Message {
        let order = RemoteCall {
            execution: self.execution.clone(),
            stage: stage.to_owned(),
            attempt: 1,
            act,
            token: TOKEN,
            timeout_seconds: CALL_MAX.as_secs_f64(),
            began: None,
            approved: false,
            asked: String::new(),
            op: self.op.clone(),
            hazards: None,
        };
        let now = Clock.now();
        Message::of(&order, now.wall, now.after(CALL_MAX).wall)
    }

    fn call(&self, stage: &str) -> String {
        format!("{}/{stage}", self.execution)
    }

    async fn read(&self, stage: &str) -> Result<Seen, String> {
        self.keys.read(&self.call(stage)).await
    }

    async fn send(&self, message: &Message) -> Result<(), String> {
        self.topic.send(message, Clock.now().wall).await
    }

    /// Makes a call as a daemon does, apart from a `change`.
    async fn ask(
        &self,
        stage: &str,
        message: &Message,
        change: fn(&mut Request),
    ) -> Result<(), String> {
        self.request(stage, message, change).await?;
        self.send(message).await
    }

    async fn request(
        &self,
        stage: &str,
        message: &Message,
        change: fn(&mut Request),
    ) -> Result<(), String> {
        let mut request = Request {
            token: TOKEN,
            deadline: Clock.now().after(CALL_MAX).wall,
            digest: message.digest(),
            open: true,
            lease: self.keys.grant().await?,
        };
        change(&mut request);
        let seen = self.read(stage).await?;
        self.keys
            .request(&self.call(stage), &seen, &request)
            .await
            .map(drop)
    }

    /// Waits for a result, and returns all keys of the call; `None` after a timeout.
    async fn answered(&self, stage: &str) -> Result<Option<Seen>, String> {
        let deadline = Clock.deadline(CALL_MAX);
        loop {
            let seen = self.read(stage).await?;
            if seen.result.is_some() {
                return Ok(Some(seen));
            }

            match deadline
                .bound(self.keys.changed(&self.call(stage), &seen))
                .await
            {
                Ok(changed) => changed?,
                Err(_) => return Ok(None),
            }
        }
    }

    /// Asks about a call that another agent has begun and not ended.
    async fn check(&self, stage: &str) -> Result<Option<Seen>, String> {
        let call = self.call(stage);
        let message = self.message(stage, Act::Observe);
        self.request(stage, &message, |request| request.token.index -= 1)
            .await?;
        let earlier = Token {
            index: TOKEN.index - 1,
            ..TOKEN
        };
        let started = Started {
            agent: "gone".to_owned(),
            token: earlier,
            until: Timestamp::UNIX_EPOCH,
        };
        let lease = self.keys.lease().await?;
        self.keys
            .start(&call, &self.read(stage).await?, &started, &lease)
            .await?;
        self.keys.release(lease).await;
        self.ask(stage, &message, |_| {}).await?;
        self.answered(stage).await
    }

    async fn unchanged(&self, stage: &str, before: &Seen) -> Result<Result<(), String>, String> {
        let now = self.read(stage).await?;
        let same = (&now.started, &now.result) == (&before.started, &before.result);
        Ok(if same {
            Ok(())
        } else {
            Err("the agent answers a second time".to_owned())
        })
    }
}

fn applied(seen: &Seen) -> Result<(), String> {
    match seen.result.as_ref().map(|result| &result.value.outcome) {
        Some(Outcome::Applied { .. }) => Ok(()),
        Some(other) => Err(format!(
            "it answers `{}`, {}",
            other.kind_and_text().0,
            other.kind_and_text().1
        )),
        None => Err("it does not answer".to_owned()),
    }
}
