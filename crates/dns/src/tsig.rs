//! Ordinary queries with a signature (TSIG, RFC 8945 §5): the signature is checked, the query is answered
//! like any other, and the answer is signed. Such queries are rare, and answering them allocates memory.
//! Without a valid key a client gets only an error.

use pointsman_table::Table;
use pointsman_transfer::{Checked, check};
use pointsman_wire::{Query, Rcode};

use super::answer::{Asker, judge, limit, reply, slip};
use super::cookie::CookieStatus;
use super::limit::{Kind, RrlAction};
use super::message::{Ending, Packer};
use super::transfer::head;
use super::worker_state::WorkerState;

/// Answers a query whose last record is a signature.
#[cold]
#[inline(never)]
pub(super) fn answer(
    message: &[u8],
    query: &Query<'_>,
    out: &mut [u8],
    table: &Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<usize> {
    let now = u64::from(worker.now);
    let room = limit(asker.transport, query.edns.as_ref()).min(out.len());
    let checked = check(message, table.zones().keys(), now);
    let answer = match checked {
        Checked::Good(mut signature) => {
            // The answer must leave room for our own signature.
            let room = room.checked_sub(signature.signer.octets())?;
            let len = reply(&signature.request, out.get_mut(..room)?, table, asker, worker)?;
            let mut answer = out.get(..len)?.to_vec();
            // The answer gets the ID that the message came with, which may differ from the one that was
            // signed (RFC 8945 §5.2).
            answer.first_chunk_mut::<2>()?.copy_from_slice(message.get(..2)?);
            signature.signer.sign(&mut answer, now);
            answer
        }
        refused => {
            let rcode = if matches!(refused, Checked::Malformed) { Rcode::FORMERR } else { Rcode::NOTAUTH };
            let mut packer = Packer::new(&head(message, &query.question), room);
            packer.set_rcode(rcode);
            match judge((Kind::Error, 0), table, asker, CookieStatus::Stranger, worker) {
                RrlAction::Send => {}
                RrlAction::Slip => return slip(message, query, out, table, asker, worker),
                RrlAction::Drop => return None,
            }
            let mut answer = packer.finish(Ending::to(query.edns.as_ref(), false), 0);
            refused.refusal(&mut answer, now);
            worker.counts.add_rcode(rcode);
            answer
        }
    };
    out.get_mut(..answer.len())?.copy_from_slice(&answer);
    Some(answer.len())
}
