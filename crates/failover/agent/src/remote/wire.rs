//! The JSON messages between the daemon and a remote agent.

use std::time::Duration;

use pointsman_base::{Timestamp, Token};
use pointsman_workflow::{Act, Call, DatabaseProduct, ExecutionId, Hazard, Op, with_phrases};
use serde::{Deserialize, Serialize, Serializer};

/// The time that is reserved for transmitting the call and its answer.
const ON_THE_WAY: Duration = Duration::from_secs(1);

/// A call, as an agent on another machine gets it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct RemoteCall {
    /// The execution that the call belongs to.
    pub execution: ExecutionId,
    /// The stage. Together with the execution, it is the key under which the agent records the
    /// outcome.
    pub stage: String,
    /// Number of the attempt, from 1.
    pub attempt: u32,
    /// Whether to act, or to report the outcome of an earlier call.
    pub act: Act,
    /// The fencing token, which grows with each call. An agent that has seen a higher token refuses
    /// a lower one.
    pub token: Token,
    /// How long the agent may take.
    pub timeout_seconds: f64,
    /// When the stage's first call was made.
    #[serde(default)]
    pub began: Option<Timestamp>,
    /// Whether an operator has approved the agent's question.
    #[serde(default)]
    pub approved: bool,
    /// The agent's last question; an approval covers no other. Agents of release 0.1 search it for
    /// fixed phrases.
    #[serde(default)]
    pub asked: String,
    /// The hazards of that question. Daemons of release 0.1 send none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hazards: Option<Vec<Hazard>>,
    /// What to do: the name of a built-in agent, and its settings.
    #[serde(serialize_with = "serialize_op")]
    pub op: Op,
}

/// Agents of earlier releases ignore `redis` and `provider`, and would take the servers for plain
/// PostgreSQL. Such an operation is therefore sent under a name that they refuse. The same applies
/// to `restore` in a `capacity` operation, and to a rewind. A failover keeps its name, because its
/// `writer_log` makes every agent ask.
pub(super) fn serialize_op<S: Serializer>(op: &Op, serializer: S) -> Result<S::Ok, S::Error> {
    match op {
        Op::Rejoin(rejoin) if !rejoin.database.context.branches.is_empty() => {
            serializer.collect_map([("diverged_rejoin", rejoin)])
        }
        Op::Database(database) if database.hands_over_after_rewind() => {
            serializer.collect_map([("diverged_database", database)])
        }
        Op::Database(database) => match database.product {
            DatabaseProduct::Redis(_) => serializer.collect_map([("redis_database", database)]),
            DatabaseProduct::Provider(_) => {
                serializer.collect_map([("provided_database", database)])
            }
            DatabaseProduct::Postgres
            | DatabaseProduct::Patroni(_)
            | DatabaseProduct::Cloud(_)
            | DatabaseProduct::Mysql(_) => op.serialize(serializer),
        },
        Op::Capacity(capacity) if capacity.restores() => {
            serializer.collect_map([("previous_capacity", capacity)])
        }
        other => other.serialize(serializer),
    }
}

impl RemoteCall {
    pub(crate) fn of(call: &Call, op: &Op) -> Self {
        Self {
            execution: call.execution.clone(),
            stage: call.stage.clone(),
            attempt: call.attempt,
            act: call.act,
            token: call.token,
            // The answer must reach the daemon before the call's timeout.
            timeout_seconds: call
                .timeout
                .saturating_sub(ON_THE_WAY)
                .max(call.timeout / 2)
                .as_secs_f64(),
            began: call.began,
            approved: call.approved,
            asked: with_phrases(&call.asked, call.hazards.as_deref().unwrap_or_default()),
            hazards: call.hazards.clone(),
            op: op.clone(),
        }
    }

    pub(crate) fn call(self) -> Call {
        Call {
            execution: self.execution,
            stage: self.stage,
            attempt: self.attempt,
            act: self.act,
            token: self.token,
            op: self.op,
            timeout: Duration::try_from_secs_f64(self.timeout_seconds).unwrap_or_default(),
            began: self.began,
            approved: self.approved,
            asked: self.asked,
            hazards: self.hazards,
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn earlier_agents_cannot_take_a_restore_for_a_request_of_capacity() {
        for (restore, name) in [(false, "capacity"), (true, "previous_capacity")] {
            let op = json!({"region": "us", "percent": 0, "kubernetes": {"replicas": {}, "restore": restore}});
            let op: Op = serde_json::from_value(json!({"capacity": op})).unwrap();
            let sent = serialize_op(&op, serde_json::value::Serializer).unwrap();
            assert!(sent[name].is_object(), "{sent}");
            assert_eq!(serde_json::from_value::<Op>(sent).unwrap(), op);
        }
    }

    #[test]
    fn only_an_operation_on_redis_has_a_name_that_earlier_agents_refuse() {
        for (redis, name) in [(false, "database"), (true, "redis_database")] {
            let op = json!({"database": {"cluster": "db", "role": "writer", "region": "us", "nodes": [],
                "application": {"roles": []}, "unreachable_writer": "ask", "redis": redis}});
            let token = Token::default();
            let order = json!({"execution": "e", "stage": "s", "attempt": 1, "act": Act::Apply, "token": token,
                "timeout_seconds": 1.0, "op": op});
            let order: RemoteCall = serde_json::from_value(order).unwrap();
            let sent: Value = json!(order);
            assert_eq!(
                sent["op"].as_object().unwrap().keys().collect::<Vec<_>>(),
                [name]
            );
            assert_eq!(serde_json::from_value::<RemoteCall>(sent).unwrap(), order);
        }
    }

    #[test]
    fn after_a_rewind_an_old_agent_refuses_a_planned_move_but_no_failover() {
        for (health, name) in [
            (
                Some(pointsman_workflow::WriterHealth::Serves),
                "diverged_database",
            ),
            (None, "database"),
        ] {
            let op = json!({"cluster": "db", "role": "writer", "region": "us", "nodes": [], "application": {"roles": []},
            "unreachable_writer": "ask", "writer_health": health, "context": {"branches": {"us:5432": 1}}});
            let op: Op = serde_json::from_value(json!({"database": op})).unwrap();
            let sent = serialize_op(&op, serde_json::value::Serializer).unwrap();
            assert!(sent[name].is_object(), "{sent}");
            assert_eq!(serde_json::from_value::<Op>(sent).unwrap(), op);
        }
    }
}
