//! The semaphore of a stage: its keys in etcd, and what the daemon and the agents conclude from
//! them.

use pointsman_base::{Timestamp, Token};
use pointsman_workflow::{Act, Outcome, RetryAdvice};
use serde::{Deserialize, Serialize};

/// The newest call. A request with a higher token supersedes all earlier calls.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Request {
    pub token: Token,
    /// The agent's deadline.
    pub deadline: Timestamp,
    /// SHA-256 of the command, so that write access to Kafka alone is not enough to substitute
    /// another command.
    pub digest: String,
    /// Whether an agent may still act on it.
    pub open: bool,
    /// The lease that all keys of the call are bound to, so that they are deleted in the end.
    pub lease: i64,
}

/// The last call that an agent has started. The key outlives the agent.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Started {
    pub agent: String,
    pub token: Token,
    /// When the call and everything that it started must have ended.
    pub until: Timestamp,
}

/// The outcome of a call.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub(super) struct Concluded {
    pub agent: String,
    pub token: Token,
    pub outcome: Outcome,
}

/// A value, and the revision at which it was written.
#[derive(Clone, PartialEq, Debug)]
pub(super) struct Kept<T> {
    pub value: T,
    pub revision: i64,
}

/// All keys of a stage at one revision.
#[derive(Clone, PartialEq, Debug, Default)]
pub(super) struct Seen {
    pub revision: i64,
    pub request: Option<Kept<Request>>,
    pub started: Option<Kept<Started>>,
    pub result: Option<Kept<Concluded>>,
    /// Whether the agent that started the call is still running it. Its lock is bound to a lease
    /// that it renews.
    pub locked: bool,
}

/// What a daemon does about a call.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Opened {
    /// The answer is known.
    Answer(Outcome),
    /// An agent is running the call, and its result will be the answer.
    Wait,
    /// The command must be sent to the agents.
    Send,
}

/// The parts of a command that decide which agent performs it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Asked<'a> {
    pub token: Token,
    pub act: Act,
    pub digest: &'a str,
    /// Whether an earlier call is harmless if it continues unnoticed; see
    /// [`pointsman_workflow::Op::refuses_old_tokens`].
    pub overtakes: bool,
}

/// What an agent does about a command.
#[derive(Clone, PartialEq, Debug)]
pub(super) enum Turn {
    /// Perform the call.
    Act,
    /// Check the outcome of an earlier call.
    Check,
    /// Decide at this time. Until then another agent may still be running the call without a lock.
    Wait(Timestamp),
    /// Nothing, because the call has expired.
    Late,
    /// Nothing, for this reason.
    Leave(&'static str),
}

impl Seen {
    fn newest(&self) -> Option<Token> {
        self.request.as_ref().map(|request| request.value.token)
    }

    fn started(&self) -> Option<&Started> {
        self.started.as_ref().map(|started| &started.value)
    }

    fn result(&self) -> Option<&Concluded> {
        self.result.as_ref().map(|result| &result.value)
    }

    /// The outcome of the last call that was started: its own result, or the result of a later
    /// check. An inconclusive check does not show that the call has ended.
    fn became(&self) -> Option<&Outcome> {
        let started = self.started()?;
        let result = self.result()?;
        let tells = match result.outcome {
            Outcome::Unknown { .. } => result.token == started.token,
            _ => result.token >= started.token,
        };
        tells.then_some(&result.outcome)
    }

    /// The result, if the stage was applied. A stage stays applied, whichever call applied it.
    fn applied(&self) -> Option<&Outcome> {
        self.result()
            .map(|result| &result.outcome)
            .filter(|outcome| matches!(outcome, Outcome::Applied { .. }))
    }

    /// What a daemon does about a call of its own. `Err`: another owner has made a newer one.
    pub fn open(&self, token: Token, act: Act) -> Result<Opened, Outcome> {
        if let Some(newest) = self.newest().filter(|newest| *newest > token) {
            return Err(stale(newest));
        }
        if let Some(applied) = self.applied() {
            return Ok(Opened::Answer(applied.clone()));
        }

        if self.started.is_none() {
            return Ok(match act {
                Act::Apply => Opened::Send,
                Act::Observe => Opened::Answer(not_applied("no agent has begun it, and none will")),
            });
        }

        Ok(match (act, self.became()) {
            (Act::Apply, _) if self.locked => Opened::Wait,
            (Act::Apply, _) => Opened::Send,
            (Act::Observe, Some(outcome)) if !matches!(outcome, Outcome::Unknown { .. }) => {
                Opened::Answer(not_applied(outcome.kind_and_text().1))
            }
            (Act::Observe, _) if self.locked => Opened::Wait,
            (Act::Observe, _) => Opened::Send,
        })
    }

    /// The answer to a call, once there is one.
    pub fn answer(&self, token: Token) -> Option<Outcome> {
        if let Some(applied) = self.applied() {
            return Some(applied.clone());
        }
        if let Some(own) = self.result().filter(|result| result.token == token) {
            return Some(own.outcome.clone());
        }

        let request = self.request.as_ref().map(|request| &request.value)?;
        if request.token > token {
            return Some(stale(request.token));
        }

        let started = self.started()?;
        let waits = started.token == token || !request.open;
        match self.became() {
            Some(outcome @ Outcome::Unknown { .. }) if waits => Some(outcome.clone()),
            Some(outcome) if waits => Some(not_applied(outcome.kind_and_text().1)),
            None if waits && !self.locked => Some(unknown(format!(
                "agent {} has vanished while it was running the call",
                started.agent
            ))),
            _ => None,
        }
    }

    /// What the agent `me` does about a command.
    pub fn turn(&self, asked: Asked<'_>, me: &str, now: Timestamp) -> Turn {
        let Asked {
            token,
            act,
            digest,
            overtakes,
        } = asked;
        let Some(Kept { value: request, .. }) = &self.request else {
            return Turn::Leave("etcd knows nothing of it");
        };
        if request.token != token {
            return Turn::Leave("a newer call has come");
        }
        if !request.open {
            return Turn::Leave("it was given up");
        }
        if request.digest != digest {
            return Turn::Leave("etcd has another command under its token");
        }
        if self.applied().is_some() || self.result().is_some_and(|result| result.token == token) {
            return Turn::Leave("it has been answered");
        }
        if self.locked || self.started().is_some_and(|started| started.token == token) {
            return Turn::Leave("an agent has begun it");
        }
        if now >= request.deadline {
            return Turn::Late;
        }

        // Another agent's lock is gone, but that shows only that the agent has lost its connection
        // to etcd.
        let unseen = self.started().filter(|other| {
            !overtakes && self.became().is_none() && other.agent != me && now < other.until
        });
        match (unseen, act) {
            (Some(other), _) if other.until < request.deadline => Turn::Wait(other.until),
            (Some(_), _) => Turn::Leave("another agent may be running the call until its deadline"),
            (None, Act::Apply) => Turn::Act,
            (None, Act::Observe) => Turn::Check,
        }
    }
}

fn stale(newest: Token) -> Outcome {
    Outcome::Stale {
        reason: format!("a newer call has been made, with token {newest}"),
    }
}

fn unknown(reason: String) -> Outcome {
    Outcome::Unknown { reason, shut: None }
}

fn not_applied(reason: &str) -> Outcome {
    Outcome::not_applied(reason, RetryAdvice::Backoff)
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    const ME: &str = "west-1";
    const OTHER: &str = "west-2";

    fn token(index: u64) -> Token {
        Token { epoch: 1, index }
    }

    fn at(second: u64) -> Timestamp {
        Timestamp::UNIX_EPOCH + Duration::from_secs(second)
    }

    fn applied() -> Outcome {
        Outcome::Applied {
            detail: "done".to_owned(),
            outputs: [].into(),
            owed: None,
            also_owed: Vec::new(),
        }
    }

    fn kept<T>(value: T) -> Option<Kept<T>> {
        Some(Kept { value, revision: 7 })
    }

    /// A call with this token, which is open until second 100.
    fn asked(index: u64) -> Seen {
        let token = token(index);
        let digest = "d".to_owned();
        let request = Request {
            token,
            deadline: at(100),
            digest,
            open: true,
            lease: 1,
        };
        Seen {
            request: kept(request),
            ..Seen::default()
        }
    }

    impl Seen {
        fn closed(mut self) -> Self {
            self.request.as_mut().unwrap().value.open = false;
            self
        }

        /// An agent started call 5, and may be running it until second 50.
        fn begun(self, agent: &str, locked: bool) -> Self {
            let started = Started {
                agent: agent.to_owned(),
                token: token(5),
                until: at(50),
            };
            Self {
                started: kept(started),
                locked,
                ..self
            }
        }

        fn ended(self, index: u64, outcome: Outcome) -> Self {
            let result = Concluded {
                agent: OTHER.to_owned(),
                token: token(index),
                outcome,
            };
            Self {
                result: kept(result),
                ..self
            }
        }
    }

    fn failed() -> Outcome {
        not_applied("no")
    }

    fn lost() -> Outcome {
        unknown("?".to_owned())
    }

    #[test]
    fn a_daemon_asks_agents_only_if_etcd_has_no_answer() {
        let kind = |opened: Result<Opened, Outcome>| match opened {
            Ok(Opened::Answer(outcome)) | Err(outcome) => outcome.kind_and_text().0,
            Ok(Opened::Wait) => "wait",
            Ok(Opened::Send) => "send",
        };

        // What is there → a call, and a check, with token 6.
        let table = [
            (Seen::default(), ["send", "not_applied"]),
            (asked(7), ["stale", "stale"]),
            // Call 5 has reached no agent. From now on it is too late.
            (asked(5), ["send", "not_applied"]),
            (asked(5).begun(OTHER, true), ["wait", "wait"]),
            (asked(5).begun(OTHER, false), ["send", "send"]),
            (
                asked(5).begun(OTHER, false).ended(5, applied()),
                ["applied", "applied"],
            ),
            (
                asked(5).begun(OTHER, false).ended(5, failed()),
                ["send", "not_applied"],
            ),
            (
                asked(5).begun(OTHER, false).ended(5, lost()),
                ["send", "send"],
            ),
            // An earlier attempt has failed, and this one may not have.
            (
                asked(5).begun(OTHER, true).ended(4, failed()),
                ["wait", "wait"],
            ),
            // Its own request, whose answer was lost.
            (asked(6), ["send", "not_applied"]),
        ];
        for (seen, expected) in table {
            let found = [Act::Apply, Act::Observe].map(|act| kind(seen.open(token(6), act)));
            assert_eq!(found, expected, "{seen:?}");
        }
    }

    #[test]
    fn an_answer_never_claims_more_than_is_known() {
        // What is there → the answer to call 6.
        let table = [
            (asked(6), None),
            (asked(7), Some("stale")),
            (asked(6).ended(6, failed()), Some("not_applied")),
            (asked(6).begun(OTHER, false).ended(5, failed()), None),
            (
                asked(6).begun(OTHER, false).ended(6, lost()),
                Some("unknown"),
            ),
            // An agent that has lost etcd for a while ends what was given up.
            (
                asked(6).begun(OTHER, false).ended(5, applied()),
                Some("applied"),
            ),
            // A check that waits for the agent which is running the call.
            (asked(6).begun(OTHER, true).closed(), None),
            (asked(6).begun(OTHER, false).closed(), Some("unknown")),
            (
                asked(6).begun(OTHER, false).closed().ended(5, failed()),
                Some("not_applied"),
            ),
            (asked(5).begun(OTHER, true), None),
        ];
        for (seen, expected) in table {
            let found = seen
                .answer(token(6))
                .map(|outcome| outcome.kind_and_text().0);
            let expected = if seen.newest() == Some(token(5)) {
                None
            } else {
                expected
            };
            assert_eq!(found, expected, "{seen:?}");
        }

        // The agent that had begun it is gone.
        let gone = asked(5).begun(OTHER, false).answer(token(5));
        assert!(
            matches!(gone, Some(Outcome::Unknown { reason, .. }) if reason.contains("west-2 has vanished"))
        );
    }

    fn command(index: u64, act: Act) -> Asked<'static> {
        Asked {
            token: token(index),
            act,
            digest: "d",
            overtakes: false,
        }
    }

    #[test]
    fn an_agent_acts_once_on_the_newest_call_alone() {
        let kind = |turn| match turn {
            Turn::Act => "act",
            Turn::Check => "look",
            Turn::Wait(until) if until == at(50) => "wait",
            Turn::Wait(_) => "wait for what?",
            Turn::Late => "late",
            Turn::Leave(_) => "leave",
        };

        // What is there → a call, and a check, with token 6, at second 10.
        let table = [
            (Seen::default(), ["leave", "leave"]),
            (asked(6), ["act", "look"]),
            (asked(7), ["leave", "leave"]),
            (asked(6).closed(), ["leave", "leave"]),
            (asked(6).ended(6, failed()), ["leave", "leave"]),
            (asked(6).ended(5, applied()), ["leave", "leave"]),
            (asked(6).begun(OTHER, true), ["leave", "leave"]),
            // The agent that started an earlier call knows whether it has ended. Other agents wait
            // for its deadline.
            (asked(6).begun(ME, false), ["act", "look"]),
            (asked(6).begun(OTHER, false), ["wait", "wait"]),
            (
                asked(6).begun(OTHER, false).ended(5, failed()),
                ["act", "look"],
            ),
            (
                asked(6).begun(OTHER, false).ended(5, lost()),
                ["act", "look"],
            ),
            // A check was inconclusive.
            (
                asked(6)
                    .begun(OTHER, false)
                    .ended(5, lost())
                    .ended(4, lost()),
                ["wait", "wait"],
            ),
        ];
        for (seen, expected) in table {
            let turns =
                |now| [Act::Apply, Act::Observe].map(|act| seen.turn(command(6, act), ME, now));
            assert_eq!(turns(at(10)).map(kind), expected, "{seen:?}");
            let later = expected.map(|kind| if kind == "leave" { kind } else { "late" });
            assert_eq!(turns(at(100)).map(kind), later, "{seen:?}");
        }

        let [act, look] = [Act::Apply, Act::Observe].map(|act| command(6, act));
        let begun = asked(6).begun(OTHER, false);
        let mut hurried = begun.clone();
        hurried.request.as_mut().unwrap().value.deadline = at(40);
        assert_eq!(
            kind(hurried.turn(look, ME, at(10))),
            "leave",
            "nobody waits for so long"
        );
        assert_eq!(kind(begun.turn(look, ME, at(60))), "look");
        assert_eq!(
            kind(begun.turn(
                Asked {
                    overtakes: true,
                    ..act
                },
                ME,
                at(10)
            )),
            "act"
        );
        assert_eq!(
            kind(asked(6).turn(
                Asked {
                    digest: "other",
                    ..act
                },
                ME,
                at(10)
            )),
            "leave"
        );
        let again = asked(5)
            .begun(OTHER, false)
            .turn(command(5, Act::Apply), ME, at(60));
        assert_eq!(
            kind(again),
            "leave",
            "a message that comes again after the agent has died"
        );
    }
}
