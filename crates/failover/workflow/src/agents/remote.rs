//! Stages that a remote agent performs.

use pointsman_config::{Config, Reached};
use serde::{Deserialize, Serialize};

use super::Op;
use super::definition::{Directed, Operation, Recovery};
use crate::unplannable::Unplannable;

/// Delegates an operation to an agent on another machine.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RemoteOp {
    /// The agent's name in the configuration.
    pub agent: String,
    /// How the agent receives calls.
    #[serde(flatten)]
    pub reached: Reached,
    /// The operation that the agent performs.
    pub op: Box<Op>,
    /// Further agents that perform the operation, each for its own server. Earlier releases ignore
    /// them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<PlannedAgent>,
}

/// An agent on another machine.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PlannedAgent {
    /// Its name in the configuration.
    pub name: String,
    /// How it receives calls.
    pub reached: Reached,
}

impl RemoteOp {
    /// All agents that perform the operation.
    pub fn agents(&self) -> Vec<PlannedAgent> {
        let first = PlannedAgent {
            name: self.agent.clone(),
            reached: self.reached.clone(),
        };
        std::iter::once(first)
            .chain(self.also.iter().cloned())
            .collect()
    }

    /// The operation of each of those agents alone.
    pub fn split(&self) -> Vec<Self> {
        let alone = |PlannedAgent { name, reached }| Self {
            agent: name,
            reached,
            op: self.op.clone(),
            also: Vec::new(),
        };
        self.agents().into_iter().map(alone).collect()
    }
}

/// The agents that a value of `runs_on` names: one, or with a final `*` all whose names start with
/// the rest.
pub(crate) fn named_agents<'a>(
    config: &'a Config,
    pattern: &'a str,
) -> impl Iterator<Item = PlannedAgent> + 'a {
    let matches = move |name: &str| {
        pattern
            .strip_suffix('*')
            .map_or(name == pattern, |start| name.starts_with(start))
    };
    let named = config.agents.iter().filter(move |(name, _)| matches(name));
    named.map(|(name, place)| PlannedAgent {
        name: name.clone(),
        reached: place.reached.clone(),
    })
}

impl Operation for RemoteOp {
    fn agent(&self) -> &'static str {
        self.op.agent()
    }

    fn describe(&self) -> String {
        let agents: Vec<String> = self
            .agents()
            .iter()
            .map(|it| format!("agent `{}`", it.name))
            .collect();
        format!("{}, by {}", self.op.describe(), agents.join(" and "))
    }

    fn each_text(&mut self, visit: &mut dyn FnMut(&mut String)) {
        self.op.operation_mut().each_text(visit);
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        self.op.operation().check_filled()
    }

    fn recovery(&self) -> Recovery {
        // The remote agent remembers the outcome of the call.
        match self.op.operation().recovery() {
            Recovery::Ask => Recovery::LookThenAsk,
            other => other,
        }
    }

    fn refuses_old_tokens(&self) -> bool {
        true
    }

    fn is_harmless(&self) -> bool {
        self.op.operation().is_harmless()
    }

    fn resource(&self) -> Option<&str> {
        self.op.resource()
    }

    fn undone(&self, stage: &str, from: &str) -> Option<Op> {
        let op = Box::new(self.op.operation().undone(stage, from)?);
        Some(Op::Remote(Self { op, ..self.clone() }))
    }

    fn directed(&self) -> Option<&dyn Directed> {
        self.op.operation().directed()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plans_keep_the_way_to_the_agent() {
        let op = r#""op":{"exec":{"argv":["true"],"env":{},"observe":null,"idempotent":false}}"#;
        for way in [
            r#""url":"http://127.0.0.1:8054/","token":{"file":"token"}"#,
            r#""bus":{"kafka":{"brokers":[{"host":"k","port":9092}],"topic":"calls","tls":{"ca":"ca.pem","identity":null},"login":{"mechanism":"scram_sha_512","user":"me","password":{"file":"p"}}},"etcd":{"endpoints":["http://e:2379/"],"prefix":"/p/","access":{"ca":null,"identity":null},"user":null,"lease":{"secs":5,"nanos":0},"secret":null}}"#,
        ] {
            let text = format!(r#"{{"remote":{{"agent":"west",{way},{op}}}}}"#);
            let read: Op = serde_json::from_str(&text).unwrap();
            assert_eq!(serde_json::to_string(&read).unwrap(), text);
        }
    }
}
