//! The NOTIFY message and its answer (RFC 1996 §3), and the SOA query for a server's own version.

use pointsman_transfer::{Serial, TransferRecords};
use pointsman_wire::{
    AskEdns, Class, HEADER_OCTETS, Message, Name, Opcode, Rcode, RecordType, ask_by_edns,
};

/// Room for one answer: a header, a question, perhaps a record and a signature.
pub(super) const ANSWER_OCTETS_MAX: usize = 1232;

const QR: u8 = 0x80;
const AA: u8 = 0x04;

/// Builds a NOTIFY for a zone; `soa` is its complete SOA record, or empty.
pub(super) fn notice(id: u16, zone: &Name, soa: &[u8]) -> Vec<u8> {
    let answers = u8::from(TransferRecords(soa).next().is_some());
    let mut notice = id.to_be_bytes().to_vec();
    notice.extend([Opcode::NOTIFY.0 << 3 | AA, 0, 0, 1, 0, answers, 0, 0, 0, 0]);
    notice.extend_from_slice(zone.as_wire());
    notice.extend(RecordType::SOA.0.to_be_bytes());
    notice.extend(Class::IN.0.to_be_bytes());

    // Only a hint: the server still queries the SOA record itself (§3.7).
    notice.extend_from_slice(soa);
    notice
}

/// Whether a message answers a request: it has the same id and opcode.
pub(super) fn answers(answer: &[u8], request: &[u8]) -> bool {
    const OPCODE: u8 = 0x78;
    let start = |message: &[u8]| {
        let [high, low, flags, ..] = *message.first_chunk::<HEADER_OCTETS>()?;
        Some(([high, low, flags & OPCODE], flags & QR != 0))
    };
    matches!((start(answer), start(request)), (Some((a, true)), Some((b, false))) if a == b)
}

/// Builds the SOA query for the version that a server has.
pub(super) fn question(id: u16, zone: &Name) -> Vec<u8> {
    let edns = AskEdns {
        payload: ANSWER_OCTETS_MAX as u16,
        dnssec_ok: true,
        ..AskEdns::default()
    };
    ask_by_edns(id, zone, RecordType::SOA, Some(&edns))
}

/// The serial in the answer to that query. `None` if the server is not authoritative for the zone,
/// or re-signs the zone, in which case its serials are not comparable with ours.
pub(super) fn version(answer: &[u8]) -> Option<Serial> {
    let answer = Message::read(answer)
        .ok()
        .filter(|answer| answer.flags & u16::from(AA) << 8 != 0)?;
    let [soa] = &answer.sections[0][..] else {
        return None;
    };
    if soa.rtype != RecordType::SOA {
        return None;
    }

    let [a, b, c, d, ..] = *soa.rdata.last_chunk::<20>()?;
    Some(Serial(u32::from_be_bytes([a, b, c, d])))
}

/// Whether the server acknowledged the NOTIFY; otherwise its error code.
pub(super) fn verdict(answer: &[u8]) -> Result<(), String> {
    let rcode = Rcode(u16::from(answer.get(3).copied().unwrap_or_default() & 15));
    match rcode {
        Rcode::NOERROR => Ok(()),
        rcode => Err(format!("the server answers {rcode}")),
    }
}

#[cfg(test)]
mod tests {
    use pointsman_transfer::push_record;
    use pointsman_wire::Message;

    use super::*;

    #[test]
    fn a_notice_names_zone_and_version() {
        let zone = Name::parse("example.com").unwrap();
        let mut soa = Vec::new();
        let data = [&b"\x01n\x00\x01h\x00"[..], &[0, 0, 0, 7], &[0; 16]].concat();
        push_record(&mut soa, zone.as_wire(), RecordType::SOA, 60, &data);
        let message = Message::read(&notice(7, &zone, &soa)).unwrap();
        assert_eq!((message.id, message.opcode()), (7, Opcode::NOTIFY));
        assert_eq!(message.questions[0].1, RecordType::SOA);
        assert_eq!(message.sections[0].len(), 1);
        assert_eq!(message.flag_names().collect::<Vec<_>>(), ["aa"]);
    }

    #[test]
    fn only_its_own_answer_counts() {
        let sent = |id| notice(id, &Name::parse("x").unwrap(), &[]);
        let mut answer = sent(7);
        assert!(!answers(&answer, &sent(7)), "the notice itself is none");
        answer[2] |= QR;
        assert!(
            answers(&answer, &sent(7))
                && !answers(&answer, &sent(8))
                && !answers(&answer[..11], &sent(7))
        );
        assert_eq!(verdict(&answer), Ok(()));
        answer[3] = Rcode::NOTAUTH.0 as u8;
        assert_eq!(
            verdict(&answer),
            Err("the server answers NOTAUTH".to_owned())
        );
        answer[2] = QR;
        assert!(!answers(&answer, &sent(7)), "an answer to a question");
    }
}
