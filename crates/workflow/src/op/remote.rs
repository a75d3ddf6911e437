//! Stages that a remote agent performs.

use pointsman_config::Reached;
use serde::{Deserialize, Serialize};

use super::{DatabaseOp, Op};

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
    /// Further agents that perform the operation, each for its own server. Earlier releases ignore them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub also: Vec<RemoteAgent>,
}

/// An agent on another machine.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RemoteAgent {
    /// Its name in the configuration.
    pub name: String,
    /// How it receives calls.
    pub reached: Reached,
}

impl RemoteOp {
    /// All agents that perform the operation.
    pub fn agents(&self) -> Vec<RemoteAgent> {
        let first = RemoteAgent { name: self.agent.clone(), reached: self.reached.clone() };
        std::iter::once(first).chain(self.also.iter().cloned()).collect()
    }

    /// The operation of each of those agents alone.
    pub fn split(&self) -> Vec<Self> {
        let alone = |RemoteAgent { name, reached }| Self {
            agent: name,
            reached,
            op: self.op.clone(),
            also: Vec::new(),
        };
        self.agents().into_iter().map(alone).collect()
    }
}

impl Op {
    /// The operation, without the wrapper that delegates it to a remote agent.
    pub fn inner(&self) -> &Self {
        match self {
            Self::Remote(remote) => remote.op.inner(),
            op => op,
        }
    }

    /// The database operation, if this is one, whether local or remote.
    pub fn database(&self) -> Option<&DatabaseOp> {
        match self.inner() {
            Self::Database(database) => Some(database),
            _ => None,
        }
    }

    /// Like [`Self::inner`], but mutable.
    pub fn inner_mut(&mut self) -> &mut Self {
        match self {
            Self::Remote(remote) => remote.op.inner_mut(),
            op => op,
        }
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
