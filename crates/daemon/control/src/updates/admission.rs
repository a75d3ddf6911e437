//! Checks who has sent a dynamic update, and turns the update into an order or refuses it.

use std::time::Duration;

use pointsman_base::{base64, rounded_span};
use pointsman_config::ZoneFile;
use pointsman_decide::{Order, OrderKind, Setup};
use pointsman_io::Clock;
use pointsman_query::{update_reply, update_zone};
use pointsman_serve::UpdateRequest;
use pointsman_transfer::{Checked, FUDGE, TsigError, TsigKeys, TsigSigner, check};
use pointsman_update::Sender;
use pointsman_wire::{Name, Rcode, ShowName, Tsig};

use super::PENDING_MAX;
use super::refusal::{Cause, Refusal};

/// Answers an update that is unsigned or has a valid signature.
pub(super) struct Responder {
    request: UpdateRequest,
    /// Signs the reply, if the request was signed.
    signer: Option<TsigSigner>,
}

impl Responder {
    /// Answers that the update has succeeded.
    pub(super) fn confirm(mut self) {
        let reply = self.build_reply(Rcode::NOERROR);
        self.request.answer(&reply);
    }

    /// Answers with an error code, and returns the entry for the log.
    pub(super) fn refuse(mut self, rcode: Rcode, cause: Cause, why: &str) -> Refusal {
        let reply = self.build_reply(rcode);
        send_refusal(self.request, &reply, cause, why)
    }

    fn build_reply(&mut self, rcode: Rcode) -> Vec<u8> {
        let mut reply = update_reply(&self.request.message, rcode);
        if let Some(signer) = &mut self.signer {
            signer.sign(&mut reply, Clock.seconds().into());
        }
        reply
    }

    /// The key and the address that the client has proven to have.
    fn sender(&self) -> Sender {
        let key = match &self.signer {
            Some(signer) => Name::from_wire(signer.key().name()).ok(),
            None => None,
        };

        // The source address of a datagram can be forged, unless the datagram is signed.
        let is_address_trusted = key.is_some() || self.request.is_over_connection();
        let address = is_address_trusted.then_some(self.request.client);
        Sender { key, address }
    }
}

/// Sends an error reply, and returns the entry for the log.
fn send_refusal(request: UpdateRequest, reply: &[u8], cause: Cause, why: &str) -> Refusal {
    let refusal = Refusal::new(&request, cause, why);
    request.answer(reply);
    refusal
}

/// Turns an update into an order if it may be submitted. Otherwise the client is answered here.
/// `pending` is the number of updates that are waiting for their results.
pub(super) fn admit(
    request: UpdateRequest,
    setup: &Setup,
    pending: usize,
) -> Result<(Responder, Order), Refusal> {
    let (responder, message) = verify_signature(request, &setup.tsig)?;
    let sender = responder.sender();

    let apex = update_zone(&message)
        .and_then(|zone| Name::from_wire(zone).ok())
        .unwrap_or_else(Name::root);
    let Some(zone) = find_zone(setup, &apex) else {
        let why = describe_unknown_zone(setup, &apex);
        return Err(responder.refuse(Rcode::NOTAUTH, Cause::UnknownZone, &why));
    };

    if zone.updates.is_empty() {
        let why = "the zone has no `updates: {allow: …}`";
        return Err(responder.refuse(Rcode::REFUSED, Cause::Decided(Rcode::REFUSED.0), why));
    }

    // An order may be written to etcd, and an unknown client must not be able to cause such writes.
    // So an unsigned update that no rule covers is refused before it becomes an order.
    if let Some(why) = unsigned_refusal(&sender, zone) {
        return Err(responder.refuse(Rcode::REFUSED, Cause::Unsigned, why));
    }

    if pending >= PENDING_MAX {
        let why = format!("overload: {PENDING_MAX} updates are waiting for their answers");
        return Err(responder.refuse(Rcode::SERVFAIL, Cause::Overload, &why));
    }

    let order = Order {
        owner: sender.to_string(),
        reason: format!(
            "a dynamic update from {} at {}",
            responder.request.client, setup.config.site.name
        ),
        what: OrderKind::Update {
            zone: apex.to_string(),
            message: base64(&message),
            client: sender.address,
            unsigned: sender.key.is_none(),
        },
    };
    Ok((responder, order))
}

/// Verifies the TSIG signature of an update, if it has one, and returns the message without the
/// signature. If the signature is invalid, the client is answered here.
fn verify_signature(
    request: UpdateRequest,
    keys: &TsigKeys,
) -> Result<(Responder, Vec<u8>), Refusal> {
    let now = u64::from(Clock.seconds());
    let (message, signer) = match check(&request.message, keys, now) {
        Checked::Good(signature) => (signature.request, Some(signature.signer)),
        Checked::Unsigned => (request.message.clone(), None),
        Checked::Malformed => {
            let reply = update_reply(&request.message, Rcode::FORMERR);
            let why = "its signature cannot be read";
            return Err(send_refusal(request, &reply, Cause::Malformed, why));
        }
        ref bad @ Checked::Bad {
            error, ref tsig, ..
        } => {
            let mut reply = update_reply(&request.message, Rcode::NOTAUTH);
            bad.refusal(&mut reply, now);
            let (cause, why) = describe_bad_signature(error, tsig, keys, now);
            return Err(send_refusal(request, &reply, cause, &why));
        }
    };

    Ok((Responder { request, signer }, message))
}

/// The configuration of the zone with exactly this apex.
fn find_zone<'a>(setup: &'a Setup, apex: &Name) -> Option<&'a ZoneFile> {
    let position = setup.image.zone(apex.as_wire())?;
    setup.config.zones.get(usize::from(position))
}

/// The reason for refusing an update of a name that is no zone's apex. It names the closest
/// enclosing zone, if there is one.
fn describe_unknown_zone(setup: &Setup, name: &Name) -> String {
    let zones = setup.config.zones.iter().map(|zone| &zone.name);
    let closest = zones
        .filter(|zone| name.is_at_or_under(zone))
        .max_by_key(|zone| zone.as_wire().len());

    match closest {
        Some(zone) => format!("there is no such zone here; the name is in the zone {zone}"),
        None => "there is no such zone here".to_owned(),
    }
}

/// Why an unsigned update is refused; `None` if it is signed, or a rule of the zone covers its
/// sender.
fn unsigned_refusal(sender: &Sender, zone: &ZoneFile) -> Option<&'static str> {
    if sender.key.is_some() || zone.updates.iter().any(|rule| sender.is_subject_of(rule)) {
        return None;
    }

    let all_rules_need_key = zone.updates.iter().all(|rule| rule.key.is_some());
    if all_rules_need_key {
        Some("it is not signed")
    } else if sender.address.is_none() {
        Some("it is not signed, and permission by address needs TCP")
    } else {
        Some("it is not signed, and no `prefix` allows this client")
    }
}

/// The cause and the text for the log, for a signature that has failed verification.
fn describe_bad_signature(
    error: TsigError,
    tsig: &Tsig,
    keys: &TsigKeys,
    now: u64,
) -> (Cause, String) {
    let key = ShowName(&tsig.key);
    match error {
        TsigError::BadKey => {
            let Some(configured) = keys.find(&tsig.key) else {
                let why = format!("the key {key} is not listed under `keys`");
                return (Cause::UnknownKey, why);
            };

            let used = ShowName(&tsig.algorithm);
            let expected = ShowName(configured.algorithm());
            let why =
                format!("it is signed with the algorithm {used} but the key {key} has {expected}");
            (Cause::WrongAlgorithm, why)
        }
        TsigError::BadSig => {
            let why = format!("the client has another secret for the key {key}");
            (Cause::WrongSecret, why)
        }
        TsigError::BadTrunc => {
            let why = format!("its signature with the key {key} is truncated");
            (Cause::Malformed, why)
        }
        TsigError::BadTime => {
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
