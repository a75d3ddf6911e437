//! Dynamic updates (RFC 2136): checks their senders, submits them as orders, and answers them.
//!
//! Updates are handed to the control loop in the order of their arrival, without waiting for
//! earlier updates. All updates that arrive during one write to the store share the next write.

mod admission;
mod refusal;

use std::sync::Arc;
use std::time::Duration;

use pointsman_base::show_span;
use pointsman_decide::{Reply, Setup};
use pointsman_serve::{UpdateQueue, UpdateRequest};
use pointsman_wire::Rcode;
use tokio::sync::{Mutex, oneshot};
use tokio::task::JoinSet;
use tokio::time::timeout;

use self::admission::{Responder, admit};
use self::refusal::{Cause, Refusal, RefusalLog};
use super::handle::{ControlMessage, DaemonStopped, Handle, WeakHandle};

/// How long an update may take, in addition to twice the sites' lease.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Most updates that wait for their answer.
const PENDING_MAX: usize = 512;

/// Answers updates until the daemon ends.
pub(super) async fn run(handle: Handle, queue: Arc<Mutex<UpdateQueue>>) {
    let mut queue = queue.lock().await;
    let weak = WeakHandle::of(handle);
    let mut updates = Updates::default();
    let mut requests = Vec::new();

    loop {
        tokio::select! {
            Some(answered) = updates.pending.join_next() => {
                if let Ok(Err(refusal)) = answered {
                    updates.refusals.log(refusal);
                }
            }
            is_open = queue.take(&mut requests) => {
                let Some(handle) = weak.upgrade() else { return };
                if !is_open {
                    return;
                }

                let query = handle.query(|daemon, _| Arc::clone(daemon.setup()));
                let Ok(setup) = query.await else { return };

                let dropped = queue.take_dropped();
                if dropped > 0 {
                    updates.refusals.log(Refusal::of_dropped(dropped));
                }

                for request in requests.drain(..) {
                    if updates.submit(request, &setup, &handle).await.is_err() {
                        return;
                    }
                }
            }
        }
    }
}

/// The updates in progress.
#[derive(Default)]
struct Updates {
    /// One task for each update that waits for the result of its order.
    pending: JoinSet<Result<(), Refusal>>,
    refusals: RefusalLog,
}

impl Updates {
    /// Refuses an update at once, or sends it to the control loop and starts a task that will
    /// answer the client.
    async fn submit(
        &mut self,
        request: UpdateRequest,
        setup: &Setup,
        handle: &Handle,
    ) -> Result<(), DaemonStopped> {
        let (responder, order) = match admit(request, setup, self.pending.len()) {
            Ok(admitted) => admitted,
            Err(refusal) => {
                self.refusals.log(refusal);
                return Ok(());
            }
        };

        let (sender, reply) = oneshot::channel();
        handle
            .send(ControlMessage::Order(order.into(), sender))
            .await?;
        self.pending
            .spawn(answer_when_done(responder, reply, time_limit(setup)));
        Ok(())
    }
}

/// How long a client waits for the result of its update.
fn time_limit(setup: &Setup) -> Duration {
    match &setup.config.store.etcd {
        Some(etcd) => ANSWER_WAIT + etcd.lease * 2,
        None => ANSWER_WAIT,
    }
}

/// Waits for the reply to an update's order, and answers the client. A refusal is returned for the
/// log.
async fn answer_when_done(
    responder: Responder,
    reply: oneshot::Receiver<Reply>,
    time_limit: Duration,
) -> Result<(), Refusal> {
    let Ok(received) = timeout(time_limit, reply).await else {
        let why = format!(
            "it was not stored and served within {}, and may still be",
            show_span(time_limit)
        );
        return Err(responder.refuse(Rcode::SERVFAIL, Cause::Timeout, &why));
    };

    let result = match received {
        Ok(Ok(accepted)) => accepted.update_result(),
        Ok(Err(refused)) => Err((Rcode::SERVFAIL, refused.message)),
        Err(_) => Err((Rcode::SERVFAIL, DaemonStopped.to_string())),
    };
    match result {
        Ok(()) => {
            responder.confirm();
            Ok(())
        }
        Err((rcode, why)) => Err(responder.refuse(rcode, Cause::Decided(rcode.0), &why)),
    }
}
