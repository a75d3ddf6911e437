//! Stages that a remote agent performs.

use pointsman_config::{Config, Reached};
use pointsman_database_types::PlannedAgent;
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

    /// Splits the operation into one operation for each agent.
    pub fn split(&self) -> Vec<Self> {
        self.agents()
            .into_iter()
            .map(|agent| Self {
                agent: agent.name,
                reached: agent.reached,
                op: self.op.clone(),
                also: Vec::new(),
            })
            .collect()
    }
}

/// The agents that a value of `runs_on` names. The value is an agent's name, or a prefix followed
/// by `*`.
pub(crate) fn named_agents<'a>(
    config: &'a Config,
    pattern: &'a str,
) -> impl Iterator<Item = PlannedAgent> + 'a {
    config
        .agents
        .iter()
        .filter(move |(name, _)| match pattern.strip_suffix('*') {
            Some(prefix) => name.starts_with(prefix),
            None => *name == pattern,
        })
        .map(|(name, agent)| PlannedAgent {
            name: name.clone(),
            reached: agent.reached.clone(),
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
            .map(|agent| format!("agent `{}`", agent.name))
            .collect();
        format!("{}, by {}", self.op.describe(), agents.join(" and "))
    }

    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String)) {
        self.op.operation_mut().visit_texts(visit);
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        self.op.operation().check_filled()
    }

    fn recovery(&self) -> Recovery {
        // The remote agent stores the outcome of each call, so a check is possible even if the
        // operation has none of its own.
        match self.op.operation().recovery() {
            Recovery::Ask => Recovery::CheckThenAsk,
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

    fn built_in_rollback(&self, stage: &str, from: &str) -> Option<Op> {
        let op = Box::new(self.op.operation().built_in_rollback(stage, from)?);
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
