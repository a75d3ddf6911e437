//! Changes records on another name server, by a signed dynamic update (RFC 2136).
//!
//! The update names the fence that was read before as a prerequisite (RFC 2136 §2.4.2).

use std::net::SocketAddr;
use std::sync::Arc;

use pointsman_base::from_base64;
use pointsman_io::{Clock, Deadline, dns, read_secret};
use pointsman_transfer::{NamedSecret, TsigSigner};
use pointsman_wire::{Class, Message, Name, Opcode, Rcode, RecordType};
use pointsman_workflow::{Call, Outcome, RetryAdvice, UpdateKey, UpdateOp};

use crate::{CallResult, FENCE, Fence, applied, not_applied, records, unknown};

/// The class for "no such record set" and "delete this record" (RFC 2136 §2.4.3, §2.5.4).
const NONE: u16 = 254;
/// The class for "delete this record set" (RFC 2136 §2.5.2).
const ANY: u16 = 255;
/// Where the header has the number of changes.
const UPDATE_COUNT: usize = 8;

/// Whether the server answers for the zone, and lets the key change the fence. Sends an update that
/// deletes a record which is not there, and so changes nothing (RFC 2136 §3.4.2.4).
pub(super) async fn ready(
    op: &UpdateOp,
    server: SocketAddr,
    key: &UpdateKey,
    deadline: Deadline,
) -> CallResult<()> {
    let key = read_key(key, deadline).await?;
    let current_fence = current_fence(op, server, deadline).await?;
    let mut update = Update::new(&name(&op.zone)?, &current_fence);
    update.delete(
        current_fence.name.as_wire(),
        RecordType::TXT,
        &txt("a check that changes nothing"),
    );
    match send(update, op, server, &key, &current_fence, deadline).await {
        // A stage has changed the fence meanwhile.
        Err(Outcome::NotApplied { .. })
            if has_changed(op, server, &current_fence, deadline).await =>
        {
            Ok(())
        }
        sent => sent,
    }
}

fn name(text: &str) -> CallResult<Name> {
    Name::parse(text).map_err(|why| not_applied(format!("`{text}`: {why}"), RetryAdvice::Never))
}

async fn read_key(key: &UpdateKey, deadline: Deadline) -> CallResult<Arc<NamedSecret>> {
    let never = |why: String| not_applied(why, RetryAdvice::Never);
    let secret = read_secret(&key.secret, deadline).await;
    let secret =
        secret.map_err(|failure| not_applied(failure.description, RetryAdvice::Backoff))?;
    let octets = from_base64(secret.reveal())
        .ok_or_else(|| never(format!("the secret of key {} is not base 64", key.name)))?;
    Ok(Arc::new(NamedSecret::new(
        name(&key.name)?,
        key.algorithm,
        &octets,
    )))
}

/// The current fence record on the server.
struct CurrentFence {
    name: Name,
    /// The data of the TXT record; `None` if there is none.
    rdata: Option<Vec<u8>>,
    fence: Fence,
}

pub(super) async fn fence(
    op: &UpdateOp,
    server: SocketAddr,
    deadline: Deadline,
) -> CallResult<Fence> {
    current_fence(op, server, deadline)
        .await
        .map(|current_fence| current_fence.fence)
}

async fn current_fence(
    op: &UpdateOp,
    server: SocketAddr,
    deadline: Deadline,
) -> CallResult<CurrentFence> {
    let name = name(&format!("{FENCE}.{}", op.zone))?;
    let answer = dns::ask_server(server, &name, RecordType::TXT, false, deadline).await;
    let answer = answer.map_err(|why| not_applied(why, RetryAdvice::Backoff))?;
    if !matches!(answer.rcode(), Rcode::NOERROR | Rcode::NXDOMAIN)
        || !answer.flag_names().any(|word| word == "aa")
    {
        let why = format!(
            "{server} does not answer for {}: {}",
            op.zone,
            answer.rcode()
        );
        return Err(not_applied(why, RetryAdvice::Never));
    }

    // While there is no fence, a wildcard of the zone may answer with another text.
    let texts = answer.sections[0]
        .iter()
        .filter(|record| record.rtype == RecordType::TXT);
    let mut fences = texts.filter_map(|record| {
        Some((
            record.rdata.clone(),
            Fence::read(str::from_utf8(record.rdata.get(1..)?).ok()?)?,
        ))
    });
    let (rdata, fence) = fences.next().unzip();
    Ok(CurrentFence {
        name,
        rdata,
        fence: fence.unwrap_or_default(),
    })
}

/// Whether the fence record is known to have changed.
async fn has_changed(
    op: &UpdateOp,
    server: SocketAddr,
    before: &CurrentFence,
    deadline: Deadline,
) -> bool {
    current_fence(op, server, deadline)
        .await
        .is_ok_and(|now| now.rdata != before.rdata)
}

pub(super) async fn apply(
    call: &Call,
    op: &UpdateOp,
    server: SocketAddr,
    key: &UpdateKey,
    deadline: Deadline,
) -> CallResult<Outcome> {
    let records = records(op).map_err(|why| not_applied(why, RetryAdvice::Never))?;
    let key = read_key(key, deadline).await?;
    let current_fence = current_fence(op, server, deadline).await?;
    current_fence.fence.admit(call, op)?;
    let mut update = Update::new(records.apex(), &current_fence);
    for owner in records.owners() {
        for set in owner.sets() {
            update.replace(owner.name(), set.rtype(), set.ttl(), set.rdatas());
        }
    }

    update.replace(
        current_fence.name.as_wire(),
        RecordType::TXT,
        0,
        [&txt(&Fence::text(call))[..]],
    );
    send(update, op, server, &key, &current_fence, deadline).await?;
    Ok(applied(format!(
        "{} has the records of {} ({server})",
        op.zone, op.region
    )))
}

/// Signs an update and sends it to the server.
async fn send(
    Update(mut message): Update,
    op: &UpdateOp,
    server: SocketAddr,
    key: &Arc<NamedSecret>,
    CurrentFence { name: fence, .. }: &CurrentFence,
    deadline: Deadline,
) -> CallResult<()> {
    let mut signer = TsigSigner::of_request(key);
    signer.sign(&mut message, u64::from(Clock.seconds()));
    let answer = dns::send_message(server, &message, deadline)
        .await
        .map_err(|why| match why {
            dns::SendError::Before(why) => not_applied(why, RetryAdvice::Backoff),
            dns::SendError::After(why) => unknown(why),
        })?;
    let read = Message::read(&answer).map_err(|why| unknown(format!("{server}: {why}")))?;
    let description = format!(
        "{server} answers {} to the update of {}",
        read.rcode(),
        op.zone
    );
    let (hint, retry) = match read.rcode() {
        Rcode::NOERROR => {
            let verified = signer.verify(&answer, u64::from(Clock.seconds()));
            return verified.map_err(|why| unknown(format!("{description}, and {why}")));
        }
        Rcode::NXRRSET | Rcode::YXRRSET => (
            format!(
                ": another call has just changed {fence}, or that name has a TXT record of \
                 somebody else"
            ),
            RetryAdvice::Backoff,
        ),
        Rcode::SERVFAIL => (String::new(), RetryAdvice::Backoff),
        Rcode::NOTAUTH | Rcode::REFUSED => (
            format!(
                ": the server must have the key with the same secret and algorithm, and let it \
                 change the stage's names and {fence}"
            ),
            RetryAdvice::Never,
        ),
        _ => (String::new(), RetryAdvice::Never),
    };

    Err(not_applied(description + &hint, retry))
}

/// The data of a TXT record with one string.
fn txt(text: &str) -> Vec<u8> {
    [&[text.len() as u8][..], text.as_bytes()].concat()
}

/// A message that changes a zone, if the fence is still as it was read.
struct Update(Vec<u8>);

impl Update {
    fn new(apex: &Name, current_fence: &CurrentFence) -> Self {
        let id = (fastrand::u16(..)).to_be_bytes();
        let mut out = vec![
            id[0],
            id[1],
            Opcode::UPDATE.0 << 3,
            0,
            0,
            1,
            0,
            1,
            0,
            0,
            0,
            0,
        ];
        out.extend_from_slice(apex.as_wire());
        out.extend(
            [RecordType::SOA.0, Class::IN.0]
                .map(u16::to_be_bytes)
                .as_flattened(),
        );
        let (class, rdata) = current_fence
            .rdata
            .as_ref()
            .map_or((NONE, &[][..]), |rdata| (Class::IN.0, rdata));
        push(
            &mut out,
            current_fence.name.as_wire(),
            RecordType::TXT,
            class,
            0,
            rdata,
        );
        Self(out)
    }

    /// Puts a record set in place of the one that is there.
    fn replace<'a>(
        &mut self,
        owner: &[u8],
        rtype: RecordType,
        ttl: u32,
        rdatas: impl IntoIterator<Item = &'a [u8]>,
    ) {
        self.change(owner, rtype, ANY, 0, &[]);
        rdatas
            .into_iter()
            .for_each(|rdata| self.change(owner, rtype, Class::IN.0, ttl, rdata));
    }

    /// Deletes one record.
    fn delete(&mut self, owner: &[u8], rtype: RecordType, rdata: &[u8]) {
        self.change(owner, rtype, NONE, 0, rdata);
    }

    fn change(&mut self, owner: &[u8], rtype: RecordType, class: u16, ttl: u32, rdata: &[u8]) {
        push(&mut self.0, owner, rtype, class, ttl, rdata);
        let count =
            u16::from_be_bytes([self.0[UPDATE_COUNT], self.0[UPDATE_COUNT + 1]]).saturating_add(1);
        self.0[UPDATE_COUNT..][..2].copy_from_slice(&count.to_be_bytes());
    }
}

/// Appends a record. In an update, the class selects the operation.
fn push(out: &mut Vec<u8>, owner: &[u8], rtype: RecordType, class: u16, ttl: u32, rdata: &[u8]) {
    out.extend_from_slice(owner);
    out.extend([rtype.0, class].map(u16::to_be_bytes).as_flattened());
    out.extend(ttl.to_be_bytes());
    out.extend((rdata.len() as u16).to_be_bytes());
    out.extend_from_slice(rdata);
}
