//! Carries out calls: one file per agent.
//!
//! An outcome must never claim more than is known. What could not be sent did not happen; what was
//! sent and not answered may have happened, and the outcome says so, whatever the target's health.
//! Nothing is retried here: the engine decides that, with the outcome in its journal.
// The compiler lays out the nested futures of a database move recursively.
#![recursion_limit = "256"]

mod bus;
mod capacity;
mod database;
mod dispatch;
mod exec;
mod guard;
mod http;
mod notify;
mod ready;
mod remote;
mod scale;
mod update;
mod wait;
mod web;

pub use bus::{Restart, Taker, Tried, try_agents};
pub use guard::{Bars, Guard, GuardedServer, Guards, forget};
pub use remote::{Order, Worker};

use std::collections::BTreeMap;
use std::time::Duration;

use futures_util::future::BoxFuture;
use pointsman_decide::oversight::ObservedServer;
use pointsman_io::{Clock, Net};
use pointsman_workflow::{Call, DatabaseOp, Memory, Op, Outcome, Provider, Retry};

/// All agents of this process.
#[derive(Clone, Debug)]
pub struct Agents {
    net: Net,
    pulses: database::Pulses,
    guards: Guards,
}

// The futures are boxed: otherwise every crate that awaits one would compile all agents again.
impl Agents {
    /// Agents that use this network access.
    pub fn new(net: Net) -> Self {
        Self { net, pulses: database::Pulses::default(), guards: Guards::default() }
    }

    /// The same agents, which ask these guards before they promote a server.
    pub fn guarded(self, guards: Guards) -> Self {
        Self { guards, ..self }
    }

    /// What the nodes of a database remember of the last move of their writer. Changes nothing.
    pub fn remembered<'a>(&'a self, op: &'a DatabaseOp, patience: Duration) -> BoxFuture<'a, Vec<Memory>> {
        Box::pin(database::remembered(self, op, patience))
    }

    /// The current roles of the servers of a database. Changes nothing.
    pub fn observed<'a>(
        &'a self,
        op: &'a DatabaseOp,
        patience: Duration,
    ) -> BoxFuture<'a, Vec<ObservedServer>> {
        Box::pin(database::observed(self, op, patience))
    }

    /// The guards that these agents ask.
    pub fn guards(&self) -> &Guards {
        &self.guards
    }

    /// Performs a call. Ends by the call's timeout, plus a short time for cleanup. Dropping the
    /// future aborts the call, and the outcome is unknown.
    pub fn perform<'a>(&'a self, call: &'a Call) -> BoxFuture<'a, Outcome> {
        Box::pin(self.perform_unboxed(call))
    }

    async fn perform_unboxed(&self, call: &Call) -> Outcome {
        let deadline = Clock.deadline(call.timeout);
        match &call.op {
            Op::Approval(op) => op.outcome(call.approved),
            Op::Capacity(op) => match &op.from {
                Provider::Hook(hook) => capacity::perform(&self.net, call, op, hook, deadline).await,
                Provider::Kubernetes { kubernetes } => {
                    scale::perform(&self.net, call, op, kubernetes, deadline).await
                }
            },
            Op::Bootstrap(op) => database::bootstrap(&self.net, call, op, deadline).await,
            Op::Exec(op) => exec::perform(call, op, deadline).await,
            Op::Http(op) => http::perform(&self.net, call, op, deadline).await,
            Op::Notify(op) => notify::perform(&self.net, call, op, deadline).await,
            Op::Remote(op) => self.dispatch(call, op, deadline).await,
            Op::Update(op) => update::perform(&self.net, call, op, deadline).await,
            Op::Wait(op) => wait::perform(&self.net, call, op, deadline).await,
            Op::Database(op) => database::perform(self, call, op, deadline).await,
            Op::Dial(_) => {
                not_applied("the daemon itself sets the shares of traffic; no agent does", Retry::Never)
            }
        }
    }
}

/// The result of a step, or the outcome if the call ends early.
type Step<T> = Result<T, Outcome>;

fn applied(detail: impl Into<String>) -> Outcome {
    Outcome::Applied { detail: detail.into(), outputs: BTreeMap::new(), owed: None, also_owed: Vec::new() }
}

fn not_applied(reason: impl Into<String>, retry: Retry) -> Outcome {
    Outcome::NotApplied { reason: reason.into(), retry, shut: None }
}

fn unknown(reason: impl Into<String>) -> Outcome {
    Outcome::Unknown { reason: reason.into(), shut: None }
}
