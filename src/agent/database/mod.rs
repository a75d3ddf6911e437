//! Gives the writer role of a PostgreSQL cluster to a region, or takes it away; [`mysql`] does the same with MySQL and
//! MariaDB. Two nodes are never writable for applications at once while the old writer can be reached.
//!
//! ```text
//!  look at every node ─► refuse what could not end well, before anything is changed
//!   │
//!   ├─ the old writer answers ───► fence it ─► wait until the standby has replayed the fence ─┐
//!   │                                                                                         ▼
//!   └─ it does not ─► ask, or go on if told to ─► wait until all that came is replayed ──► promote
//!                     (and owe it the fence)                                                  │
//!                                         done ◄─ prove a write ◄─ give logins back ◄─ verify ┘
//! ```
//! The fence: application roles lose LOGIN, their sessions are ended until none is left, and an
//! attempt to log in as one of them is refused. (`default_transaction_read_only` is no fence:
//! any session can switch it off.) `ALTER ROLE` is written to the log like everything else, and
//! reaches the standby with it. So the names of the roles that were shut out are recorded in the
//! same transaction, and the promotion gives their LOGIN back on the new writer in one transaction
//! with the fence record. If the old writer was lost before its fence reached the standby, no names
//! are recorded there, and there is nothing to give back. Between the two, applications that only
//! read at a standby cannot log in there either.
//!
//! If the promotion does not happen after the fence, applications are let in again at the old
//! writer as soon as it is certain that no other node is the writer (`give_back`). Until then every
//! outcome names the roles that are shut out, and where.
//!
//! Every step is idempotent. A later attempt finds what an earlier one has done and continues from
//! there; an attempt with a newer token first ends the sessions of an older one.

mod bootstrap;
mod fence;
mod give_back;
mod lock;
mod loss;
pub(super) mod memory;
mod mysql;
mod node;
mod observe;
mod opening;
mod patroni;
mod pooler;
mod proof;
mod reader;
mod ready;
mod receivers;
mod record;
mod rights;
mod risk;
mod scene;
mod sessions;
mod switchover;
mod synchronous;
mod takeover;
mod words;
mod writer;
mod written;

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use crate::base::Token;
use crate::io::postgres::SqlFailure;
use crate::io::{Class, Deadline, Failure, Net};
use crate::workflow::{Act, Call, DatabaseNode, DatabaseOp, DatabaseRole, ExecutionId, Op, Outcome, Retry};

pub(super) use bootstrap::{perform as bootstrap, ready as bootstrap_ready};
pub(super) use ready::ready;
pub(super) use receivers::FirstLooks;
pub(super) use writer::owed;

use self::opening::Missing;
use super::{Guards, Step, not_applied};

/// Time limit of one statement.
const STATEMENT_TIME_MAX: Duration = Duration::from_secs(10);

/// The call, and what every step needs to carry it out.
#[derive(Debug)]
struct Task {
    net: Net,
    call: Call,
    op: DatabaseOp,
    deadline: Deadline,
    first_looks: FirstLooks,
    guards: Guards,
    /// The region that may not have the writer any more, because another one was about to get it.
    barred: OnceLock<String>,
}

impl Task {
    /// A task that changes nothing, for a purpose with this name.
    fn looking(purpose: &str, net: &Net, op: &DatabaseOp, deadline: Deadline) -> Self {
        let call = Call {
            execution: ExecutionId(purpose.to_owned()),
            stage: String::new(),
            attempt: 1,
            act: Act::Observe,
            token: Token { epoch: 0, index: 0 },
            op: Op::Database(op.clone()),
            timeout: deadline.left(),
            began: None,
            approved: false,
            asked: String::new(),
            hazards: None,
        };
        Self {
            net: net.clone(),
            call,
            op: op.clone(),
            deadline,
            first_looks: FirstLooks::default(),
            guards: Guards::default(),
            barred: OnceLock::new(),
        }
    }

    /// The deadline of a statement that begins now.
    fn statement(&self) -> Deadline {
        self.deadline.within(STATEMENT_TIME_MAX)
    }

    /// The nodes of the region that the call is about.
    fn own_nodes(&self) -> impl Iterator<Item = &DatabaseNode> {
        self.op.nodes.iter().filter(|node| node.region == self.op.region)
    }

    /// The nodes that the call may promote: the plan's candidate, or whichever Patroni chooses in the region.
    fn candidates(&self) -> impl Iterator<Item = &DatabaseNode> {
        self.own_nodes().filter(|node| self.op.patroni.is_some() || self.op.candidate() == Some(node))
    }

    /// Those of these nodes that lie in other regions. Only they can be owed a fence, which is put up in a whole region.
    fn in_other_regions(&self, missing: &[Missing]) -> Vec<Missing> {
        missing.iter().filter(|missing| missing.spec.region != self.op.region).cloned().collect()
    }

    /// The outcome if no candidate answers.
    fn no_candidate(&self, missing: &[Missing]) -> Outcome {
        match missing.iter().find(|missing| self.candidates().any(|node| *node == missing.spec)) {
            Some(own) => out_of_reach(&self.op.name_of(&own.spec), &own.failure),
            None => not_applied(format!("{} has no server that answers", self.op.region), Retry::Backoff),
        }
    }

    /// Refuses to take the role from a server of the candidate's own region: records and obligations name regions, and
    /// could not tell the two apart.
    fn not_within_region(&self, writer: &DatabaseNode) -> Step<()> {
        if writer.region != self.op.region {
            return Ok(());
        }
        let writer = self.op.name_of(writer);
        let why = format!(
            "{writer} is the writer, and this execution was planned with another server there: cancel it, and run the workflow anew"
        );
        Err(not_applied(why, Retry::Never))
    }
}

pub(super) async fn perform(
    net: &Net,
    first_looks: FirstLooks,
    guards: Guards,
    call: &Call,
    op: &DatabaseOp,
    deadline: Deadline,
) -> Outcome {
    let (net, call, op) = (net.clone(), call.clone(), op.clone());
    let task = Arc::new(Task { net, call, op, deadline, first_looks, guards, barred: OnceLock::new() });
    let (call, op) = (&task.call, &task.op);
    if task.own_nodes().next().is_none() {
        let why = format!("`{}` has no node in {}", op.cluster, op.region);
        return not_applied(why, Retry::Never);
    }
    if op.mysql.is_some() && call.act == Act::Observe {
        return mysql::observe(&task).await.unwrap_or_else(|outcome| outcome);
    }
    if let Some(rest) = op.spanning_patroni() {
        return switchover::perform(&task, rest).await.unwrap_or_else(|outcome| outcome);
    }
    match (call.act, op.role) {
        (Act::Apply, DatabaseRole::Writer) => writer::apply(&task).await,
        (Act::Apply, DatabaseRole::Reader) => reader::apply(&task).await,
        (Act::Observe, DatabaseRole::Writer) => observe::writer(&task).await,
        (Act::Observe, DatabaseRole::Reader) => observe::reader(&task).await,
        (_, DatabaseRole::Bootstrap) => {
            not_applied(format!("`{}` cannot be founded anew like this", op.cluster), Retry::Never)
        }
    }
}

/// The outcome of a statement that failed before its purpose was achieved.
fn stopped(doing: &str, error: &SqlFailure) -> Outcome {
    not_applied(format!("{doing}: {error}"), Retry::Backoff)
}

/// The outcome for a node that cannot be connected to, before anything was sent to it.
fn out_of_reach(region: &str, failure: &Failure) -> Outcome {
    let reason = format!("{region}: {}", failure.words);
    match failure.class {
        Class::Refused | Class::Silent | Class::Unmeasured => Outcome::Unreachable { reason, shut: None },
        Class::Denied | Class::Rubbish => not_applied(reason, Retry::Backoff),
    }
}
