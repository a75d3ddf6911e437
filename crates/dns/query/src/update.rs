//! Recognises dynamic updates (RFC 2136) and writes their replies. The control loop applies the
//! updates.

use pointsman_table::Table;
use pointsman_wire::{HEADER_OCTETS, Opcode, Rcode, name_len};

/// QR, and the opcode UPDATE.
const ANSWER: u8 = 0x80 | 5 << 3;

/// Whether a message is a dynamic update.
pub fn is_update(message: &[u8]) -> bool {
    message
        .get(2)
        .is_some_and(|flags| flags & 0x80 == 0 && Opcode(flags >> 3 & 15) == Opcode::UPDATE)
}

/// The response code for an update that is answered from the table; `None` if the control loop
/// answers it and logs why it is refused. `is_taken`: whether its transport carries updates.
pub(super) fn refusal(table: &Table, is_taken: bool) -> Option<Rcode> {
    if table.zones().any_takes_updates() {
        (!is_taken).then_some(Rcode::REFUSED)
    } else {
        Some(Rcode::NOTIMP)
    }
}

/// The zone that an update names, in wire form.
pub fn update_zone(message: &[u8]) -> Option<&[u8]> {
    let rest = message.get(HEADER_OCTETS..)?;
    rest.get(..name_len(rest)?)
}

/// The answer to an update, without a signature. It repeats the zone.
pub fn update_reply(message: &[u8], rcode: Rcode) -> Vec<u8> {
    let zone = update_zone(message).map_or(0, <[u8]>::len);
    let zone = if zone > 0 {
        message
            .get(HEADER_OCTETS..HEADER_OCTETS + zone + 4)
            .unwrap_or_default()
    } else {
        &[]
    };

    let mut reply = vec![0; HEADER_OCTETS];
    if let Some(id) = message.first_chunk::<2>() {
        reply[..2].copy_from_slice(id);
    }

    reply[2] = ANSWER;
    reply[3] = (rcode.0 & 15) as u8;
    reply[5] = u8::from(!zone.is_empty());
    reply.extend_from_slice(zone);
    reply
}

#[cfg(test)]
mod tests {
    use pointsman_wire::{Message, Name, RecordType, ask};

    use super::*;

    #[test]
    fn an_answer_repeats_the_zone() {
        let mut update = ask(77, &Name::parse("x.test").unwrap(), RecordType::SOA, None);
        assert!(!is_update(&update));
        update[2] = 5 << 3;
        assert!(is_update(&update));
        let reply = Message::read(&update_reply(&update, Rcode::NOTZONE)).unwrap();
        assert_eq!(
            (reply.id, reply.opcode(), reply.rcode()),
            (77, Opcode::UPDATE, Rcode::NOTZONE)
        );
        assert_eq!(reply.questions[0].0, b"\x01x\x04test\x00");
        for len in 0..update.len() {
            update_reply(&update[..len], Rcode::FORMERR);
        }
    }
}
