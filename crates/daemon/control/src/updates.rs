//! Dynamic updates (RFC 2136): checks who sends them, has them carried out, and answers them.
//!
//! Updates are handed to the control loop in the order of their arrival, without waiting for the
//! ones before. So those that arrive during one write are stored together with the next.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{base64, rounded_span, show_span};
use pointsman_decide::{Order, OrderKind, Reply, Setup};
use pointsman_io::Clock;
use pointsman_log::warn;
use pointsman_query::{update_reply, update_zone};
use pointsman_serve::{UpdateQueue, UpdateRequest};
use pointsman_transfer::{Checked, FUDGE, TsigError, TsigKeys, TsigSigner, check};
use pointsman_update::Sender;
use pointsman_wire::{Name, Rcode, ShowName, Tsig};
use tokio::sync::Mutex;
use tokio::sync::oneshot;
use tokio::task::JoinSet;
use tokio::time::{Instant, timeout};

use super::handle::{ControlMessage, DaemonStopped, Handle, WeakHandle};

/// How long an update may take, in addition to twice the sites' lease.
const ANSWER_WAIT: Duration = Duration::from_secs(10);
/// Most updates that wait for their answer.
const PENDING_MAX: usize = 512;
/// Shortest time between two lines of the log with the same cause. Any client can cause such lines.
const LOG_EVERY: Duration = Duration::from_secs(1);

/// The kind of reason for which an update was refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
enum Cause {
    Unsigned,
    Malformed,
    UnknownKey,
    WrongAlgorithm,
    WrongSecret,
    ClockSkew,
    UnknownZone,
    Overload,
    Timeout,
    /// The rules or the content of the zone, with the response code.
    Decided(u16),
}

impl Cause {
    fn as_str(self) -> &'static str {
        match self {
            Self::Unsigned => "unsigned",
            Self::Malformed => "malformed",
            Self::UnknownKey => "unknown_key",
            Self::WrongAlgorithm => "wrong_algorithm",
            Self::WrongSecret => "wrong_secret",
            Self::ClockSkew => "clock_skew",
            Self::UnknownZone => "unknown_zone",
            Self::Overload => "overload",
            Self::Timeout => "timeout",
            Self::Decided(code) if code == Rcode::SERVFAIL.0 => "failed",
            Self::Decided(_) => "rejected",
        }
    }
}

/// An update that was refused.
struct Refused {
    cause: Cause,
    /// The line for the log.
    text: String,
    zone: String,
    client: String,
}

/// An update whose sender was checked.
struct Admitted {
    request: UpdateRequest,
    signer: Option<TsigSigner>,
}

impl Admitted {
    /// Sends the answer. `why`: the reason for any code but NOERROR.
    fn answer(self, rcode: Rcode, why: Option<(Cause, String)>) -> Option<Refused> {
        let mut reply = update_reply(&self.request.message, rcode);
        if let Some(mut signer) = self.signer {
            signer.sign(&mut reply, Clock.seconds().into());
        }
        send(self.request, &reply, why)
    }
}

fn send(request: UpdateRequest, reply: &[u8], why: Option<(Cause, String)>) -> Option<Refused> {
    let refused = why.map(|(cause, why)| {
        let zone = ShowName(update_zone(&request.message).unwrap_or(&[0])).to_string();
        let client = request.client.to_string();
        Refused {
            cause,
            text: format!("an update of {zone} by {client} was refused: {why}"),
            zone,
            client,
        }
    });
    request.answer(reply);
    refused
}

/// Answers updates until the daemon ends.
pub(super) async fn run(handle: Handle, queue: Arc<Mutex<UpdateQueue>>) {
    let mut queue = queue.lock().await;
    let weak = WeakHandle::of(handle);
    let mut pending = JoinSet::new();
    let mut requests = Vec::new();
    let mut logged: HashMap<Cause, Instant> = HashMap::new();
    let mut log_refusal = |refused: Option<Refused>| {
        let Some(Refused {
            cause,
            text,
            zone,
            client,
        }) = refused
        else {
            return;
        };
        if logged
            .get(&cause)
            .is_none_or(|logged| logged.elapsed() >= LOG_EVERY)
        {
            warn!(event = "update.refused", %zone, %client, cause = cause.as_str(), "{text}");
            logged.insert(cause, Instant::now());
        }
    };

    loop {
        tokio::select! {
            Some(answered) = pending.join_next() => log_refusal(answered.ok().flatten()),
            is_open = queue.take(&mut requests) => {
                let Some(handle) = weak.upgrade() else { return };
                if !is_open {
                    return;
                }
                let Ok(setup) = handle.query(|daemon, _| Arc::clone(daemon.setup())).await
                else {
                    return;
                };

                if let dropped @ 1.. = queue.take_dropped() {
                    let text = format!(
                        "overload: {dropped} updates were dropped without an answer"
                    );
                    log_refusal(Some(Refused {
                        cause: Cause::Overload,
                        text,
                        zone: String::new(),
                        client: String::new(),
                    }));
                }

                for request in requests.drain(..) {
                    match admit(request, &setup, pending.len()) {
                        Err(refused) => log_refusal(refused),
                        Ok((admitted, order)) => match submit(&handle, order).await {
                            Ok(result) => drop(pending.spawn(finish(
                                admitted,
                                result,
                                time_limit(&setup),
                            ))),
                            Err(DaemonStopped) => return,
                        },
                    }
                }
            }
        }
    }
}

fn time_limit(setup: &Setup) -> Duration {
    ANSWER_WAIT
        + setup
            .config
            .store
            .etcd
            .as_ref()
            .map_or(Duration::ZERO, |etcd| etcd.lease * 2)
}

/// Checks who has sent an update, and makes an order of it. Otherwise the update is answered here.
fn admit(
    request: UpdateRequest,
    setup: &Setup,
    pending: usize,
) -> Result<(Admitted, Order), Option<Refused>> {
    let now = u64::from(Clock.seconds());
    let (message, signer) = match check(&request.message, &setup.tsig, now) {
        Checked::Good(signature) => (signature.request, Some(signature.signer)),
        Checked::Unsigned => (request.message.clone(), None),
        Checked::Malformed => {
            let reply = update_reply(&request.message, Rcode::FORMERR);
            return Err(send(
                request,
                &reply,
                Some((Cause::Malformed, "its signature cannot be read".to_owned())),
            ));
        }
        ref bad @ Checked::Bad {
            error, ref tsig, ..
        } => {
            let mut reply = update_reply(&request.message, Rcode::NOTAUTH);
            bad.refusal(&mut reply, now);
            return Err(send(
                request,
                &reply,
                Some(bad_signature(error, tsig, &setup.tsig, now)),
            ));
        }
    };

    let key = signer
        .as_ref()
        .and_then(|signer| Name::from_wire(signer.key().name()).ok());

    // The source address of a datagram can be forged, unless the datagram is signed.
    let address = if key.is_some() || request.is_over_connection() {
        Some(request.client)
    } else {
        None
    };
    let sender = Sender { key, address };
    let apex = update_zone(&message)
        .and_then(|zone| Name::from_wire(zone).ok())
        .unwrap_or_else(Name::root);
    let zone = setup
        .image
        .zone(apex.as_wire())
        .and_then(|zone| setup.config.zones.get(usize::from(zone)));
    let reason = format!(
        "a dynamic update from {} at {}",
        request.client, setup.config.site.name
    );
    let admitted = Admitted { request, signer };
    let Some(zone) = zone else {
        let above = setup
            .config
            .zones
            .iter()
            .map(|zone| &zone.name)
            .filter(|zone| apex.is_at_or_under(zone));
        let hint = above
            .max_by_key(|zone| zone.as_wire().len())
            .map(|zone| format!("; the name is in the zone {zone}"));
        let why = format!("there is no such zone here{}", hint.unwrap_or_default());
        return Err(admitted.answer(Rcode::NOTAUTH, Some((Cause::UnknownZone, why))));
    };

    if zone.updates.is_empty() {
        let why = "the zone has no `updates: {allow: …}`".to_owned();
        return Err(admitted.answer(
            Rcode::REFUSED,
            Some((Cause::Decided(Rcode::REFUSED.0), why)),
        ));
    }

    // An order may be written to etcd, which strangers must not be able to cause.
    if sender.key.is_none() && !zone.updates.iter().any(|rule| sender.is_subject_of(rule)) {
        let why = if !zone.updates.iter().any(|rule| rule.key.is_none()) {
            "it is not signed"
        } else if sender.address.is_none() {
            "it is not signed, and permission by address needs TCP"
        } else {
            "it is not signed, and no `prefix` allows this client"
        };
        return Err(admitted.answer(Rcode::REFUSED, Some((Cause::Unsigned, why.to_owned()))));
    }

    if pending >= PENDING_MAX {
        let why = format!("overload: {PENDING_MAX} updates are waiting for their answers");
        return Err(admitted.answer(Rcode::SERVFAIL, Some((Cause::Overload, why))));
    }

    let what = OrderKind::Update {
        zone: apex.to_string(),
        message: base64(&message),
        client: address,
        unsigned: sender.key.is_none(),
    };
    Ok((
        admitted,
        Order {
            owner: sender.to_string(),
            reason,
            what,
        },
    ))
}

/// What is wrong with a signature.
fn bad_signature(error: TsigError, tsig: &Tsig, keys: &TsigKeys, now: u64) -> (Cause, String) {
    let key = ShowName(&tsig.key);
    match (error, keys.find(&tsig.key)) {
        (TsigError::BadKey, None) => (
            Cause::UnknownKey,
            format!("the key {key} is not listed under `keys`"),
        ),
        (TsigError::BadKey, Some(ours)) => {
            let theirs = ShowName(&tsig.algorithm);
            let ours = ShowName(ours.algorithm());
            (
                Cause::WrongAlgorithm,
                format!("it is signed with the algorithm {theirs} but the key {key} has {ours}"),
            )
        }
        (TsigError::BadSig, _) => (
            Cause::WrongSecret,
            format!("the client has another secret for the key {key}"),
        ),
        (TsigError::BadTrunc, _) => (
            Cause::Malformed,
            format!("its signature with the key {key} is truncated"),
        ),
        (TsigError::BadTime, _) => {
            let skew = rounded_span(Duration::from_secs(now.abs_diff(tsig.time)));
            let side = if tsig.time > now {
                "ahead of"
            } else {
                "behind"
            };
            let why = format!(
                "the client's clock is {skew} {side} this server's; {FUDGE} s is the usual limit \
                 (key {key})"
            );
            (Cause::ClockSkew, why)
        }
    }
}

type OrderResult = oneshot::Receiver<Reply>;

async fn submit(handle: &Handle, order: Order) -> Result<OrderResult, DaemonStopped> {
    let (reply, result) = oneshot::channel();
    handle
        .messages
        .send(ControlMessage::Order(order.into(), reply))
        .await
        .map_err(|_| DaemonStopped)?;
    Ok(result)
}

/// Waits for the result of an update's order, and answers the client.
async fn finish(admitted: Admitted, result: OrderResult, time_limit: Duration) -> Option<Refused> {
    let (rcode, why) = match timeout(time_limit, result).await {
        Ok(Ok(Ok(accepted))) => match accepted.update_result() {
            Ok(()) => (Rcode::NOERROR, None),
            Err((rcode, why)) => (rcode, Some(why)),
        },
        Ok(Ok(Err(refused))) => (Rcode::SERVFAIL, Some(refused.message)),
        Ok(Err(_)) => (Rcode::SERVFAIL, Some(DaemonStopped.to_string())),
        Err(_) => {
            let why = format!(
                "it was not stored and served within {}, and may still be",
                show_span(time_limit)
            );
            return admitted.answer(Rcode::SERVFAIL, Some((Cause::Timeout, why)));
        }
    };
    admitted.answer(rcode, why.map(|why| (Cause::Decided(rcode.0), why)))
}
