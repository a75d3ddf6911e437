//! A query in wire form, read in place: nothing is copied or allocated.
//!
//! Messages that are not valid queries are rejected here:
//!
//! | message | reaction |
//! |---|---|
//! | shorter than a header, or a response (QR=1) | no answer, because an answer could start a loop |
//! | an opcode other than QUERY | NOTIMP (RFC 1035 §4.1.1), with the question and OPT if they can be read |
//! | no question, but a cookie | NOERROR: the client asks for a server cookie (RFC 7873 §5.4) |
//! | no question, or more than one | FORMERR (RFC 9619 §4), header and OPT |
//! | a question that cannot be read | FORMERR, header alone |
//! | records before the additional section (except the one SOA record of IXFR) | FORMERR |
//! | records that cannot be read, octets left over | FORMERR |
//! | a record after a TSIG record | FORMERR (RFC 8945 §5.1) |
//! | two OPT records, one not at the root, options cut short | FORMERR (RFC 6891 §6.1.1) |
//! | an option that breaks its own rules | FORMERR, see [`Options`] |
//! | EDNS version above 0 | BADVERS (RFC 6891 §6.1.3) |

use super::{Class, Opcode, Options, Rcode, RecordType, name_len};

/// Length of a message's header (RFC 1035 §4.1.1).
pub const HEADER_OCTETS: usize = 12;

/// A valid query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Query<'a> {
    /// The question.
    pub question: Question<'a>,
    /// The EDNS data; `None` if the client does not support EDNS.
    pub edns: Option<Edns<'a>>,
    /// Whether the last record is a TSIG record, which has not been checked yet.
    pub has_tsig: bool,
}

/// The question of a query. It directly follows the header, so that names in a reply can point to
/// it at offset 12.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Question<'a> {
    /// The whole question: name, type, class, as asked.
    pub octets: &'a [u8],
    /// The name in wire form, its case as asked.
    pub name: &'a [u8],
    /// The type.
    pub rtype: RecordType,
    /// The class.
    pub class: Class,
}

/// The EDNS data of a query (RFC 6891 §6.1.2).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Edns<'a> {
    /// The largest UDP payload that the client accepts.
    pub payload: u16,
    /// Whether the client wants DNSSEC records (RFC 3225).
    pub dnssec_ok: bool,
    /// Whether the client understands compact denials that say NXDOMAIN (RFC 9824 §5.1).
    pub compact_ok: bool,
    /// The options; empty if they cannot be read, or if they are of a version of EDNS that we do
    /// not know.
    pub options: Options<'a>,
}

/// How to respond to a message that is not a valid query.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum QueryFault<'a> {
    /// Send no reply.
    Ignore,
    /// Send a reply without records.
    Reply {
        /// The response code.
        rcode: Rcode,
        /// The question, as far as it could be read.
        question: Option<Question<'a>>,
        /// EDNS, as far as it could be read.
        edns: Option<Edns<'a>>,
    },
}

impl<'a> Query<'a> {
    /// Reads a message.
    ///
    /// # Errors
    /// How to react to a message that is not a proper query.
    #[inline]
    pub fn read(message: &'a [u8]) -> Result<Self, QueryFault<'a>> {
        let Some((header, rest)) = message.split_first_chunk::<HEADER_OCTETS>() else {
            return Err(QueryFault::Ignore);
        };

        let [
            _,
            _,
            flags,
            _,
            qd_high,
            qd_low,
            an_high,
            an_low,
            ns_high,
            ns_low,
            ar_high,
            ar_low,
        ] = *header;
        if flags & 0x80 != 0 {
            return Err(QueryFault::Ignore);
        }

        let error_reply = |rcode, question, edns| QueryFault::Reply {
            rcode,
            question,
            edns,
        };
        if Opcode(flags >> 3 & 15) != Opcode::QUERY || (qd_high, qd_low) != (0, 1) {
            return Err(unusual_message_fault(header, rest));
        }

        let question = Question::read(rest).ok_or(error_reply(Rcode::FORMERR, None, None))?;
        let malformed = |edns| error_reply(Rcode::FORMERR, Some(question), edns);

        let mut records = &rest[question.octets.len()..];

        // In an IXFR query, this is the SOA record of the client's version of the zone (RFC 1995
        // §3).
        let authority = u16::from_be_bytes([ns_high, ns_low]);
        if (an_high, an_low) != (0, 0) || authority > u16::from(question.rtype == RecordType::IXFR)
        {
            return Err(malformed(None));
        }
        if authority > 0 {
            records = Record::read(records).ok_or(malformed(None))?.1;
        }

        let mut edns: Option<(Edns<'a>, Record<'a>)> = None;
        let mut has_tsig = false;
        for _ in 0..u16::from_be_bytes([ar_high, ar_low]) {
            let edns_so_far = edns.map(|(edns, _)| edns);
            let (record, after) = Record::read(records).ok_or(malformed(edns_so_far))?;
            records = after;

            // No record may follow a TSIG record (RFC 8945 §5.1).
            if has_tsig {
                return Err(malformed(edns_so_far));
            }

            if record.rtype == RecordType::OPT {
                if edns_so_far.is_some() || !record.at_root {
                    return Err(malformed(edns_so_far));
                }
                edns = Some((Edns::without_options(&record), record));
            } else {
                has_tsig = record.rtype == RecordType::TSIG;
            }
        }

        let Some((mut edns, opt)) = edns else {
            return if records.is_empty() {
                Ok(Query {
                    question,
                    edns: None,
                    has_tsig,
                })
            } else {
                Err(malformed(None))
            };
        };

        if !records.is_empty() {
            return Err(malformed(Some(edns)));
        }
        if opt.edns_version() > 0 {
            return Err(error_reply(Rcode::BADVERS, Some(question), Some(edns)));
        }

        edns.options = Options::read(opt.data).map_err(|_| malformed(Some(edns)))?;
        Ok(Query {
            question,
            edns: Some(edns),
            has_tsig,
        })
    }
}

/// The response to a message whose opcode is not QUERY, or that does not have exactly one question.
/// The reply repeats the question and has EDNS, if these can be read in their usual places.
#[cold]
fn unusual_message_fault<'a>(header: &[u8; HEADER_OCTETS], rest: &'a [u8]) -> QueryFault<'a> {
    let [_, _, flags, _, qd_high, qd_low, counts @ ..] = *header;
    let questions = u16::from_be_bytes([qd_high, qd_low]);
    let question = if questions == 1 {
        Question::read(rest)
    } else {
        None
    };
    let mut records = match (questions, question) {
        (0, _) => rest,
        (_, Some(question)) => &rest[question.octets.len()..],
        // The question cannot be read, so the start of the records is unknown.
        (_, None) => &[],
    };
    let mut edns = None;
    let count: u32 = counts
        .as_chunks::<2>()
        .0
        .iter()
        .map(|two| u32::from(two[0]) << 8 | u32::from(two[1]))
        .sum();
    for _ in 0..count {
        let Some((record, after)) = Record::read(records) else {
            break;
        };
        records = after;
        if record.rtype == RecordType::OPT && record.at_root {
            edns = Some(Edns::read(&record));
            break;
        }
    }

    let has_cookie = edns.is_some_and(|edns| edns.options.cookie.is_some());
    let rcode = if Opcode(flags >> 3 & 15) != Opcode::QUERY {
        Rcode::NOTIMP
    } else if questions == 0 && has_cookie {
        Rcode::NOERROR
    } else {
        Rcode::FORMERR
    };

    QueryFault::Reply {
        rcode,
        question,
        edns,
    }
}

impl<'a> Edns<'a> {
    /// The data in the fixed part of an OPT record.
    #[inline]
    fn without_options(record: &Record<'a>) -> Self {
        let dnssec_ok = record.ttl[2] & 0x80 != 0;
        let compact_ok = record.ttl[2] & 0x40 != 0;
        Self {
            payload: record.class,
            dnssec_ok,
            compact_ok,
            options: Options::default(),
        }
    }

    /// All data of an OPT record, as far as we understand it.
    #[inline]
    fn read(record: &Record<'a>) -> Self {
        let options = if record.edns_version() == 0 {
            Options::read(record.data)
        } else {
            Ok(Options::default())
        };
        Self {
            options: options.unwrap_or_default(),
            ..Self::without_options(record)
        }
    }
}

impl<'a> Question<'a> {
    #[inline]
    fn read(rest: &'a [u8]) -> Option<Self> {
        // Only the header precedes the question, so its name cannot contain a pointer.
        let len = name_len(rest)?;
        let octets = rest.get(..len + 4)?;
        let (name, [t_high, t_low, c_high, c_low]) = octets.split_last_chunk()?;
        let rtype = RecordType(u16::from_be_bytes([*t_high, *t_low]));
        Some(Self {
            octets,
            name,
            rtype,
            class: Class(u16::from_be_bytes([*c_high, *c_low])),
        })
    }
}

/// A record of which only the fields before the data matter here.
#[derive(Clone, Copy)]
struct Record<'a> {
    at_root: bool,
    rtype: RecordType,
    class: u16,
    ttl: [u8; 4],
    data: &'a [u8],
}

impl<'a> Record<'a> {
    #[inline]
    fn read(octets: &'a [u8]) -> Option<(Self, &'a [u8])> {
        let at_root = octets.first() == Some(&0);
        let frame = octets.get(skip_name(octets)?..)?;
        let ([t_high, t_low, c_high, c_low, ttl @ .., l_high, l_low], rest) =
            frame.split_first_chunk::<10>()?;
        let (data, rest) =
            rest.split_at_checked(usize::from(u16::from_be_bytes([*l_high, *l_low])))?;
        let rtype = RecordType(u16::from_be_bytes([*t_high, *t_low]));
        let class = u16::from_be_bytes([*c_high, *c_low]);
        Some((
            Self {
                at_root,
                rtype,
                class,
                ttl: *ttl,
                data,
            },
            rest,
        ))
    }

    /// The version of EDNS, if this is an OPT record (RFC 6891 §6.1.3).
    #[inline]
    fn edns_version(&self) -> u8 {
        self.ttl[1]
    }
}

/// Length of a name that may end in a pointer. The pointer is not followed.
#[inline]
pub(super) fn skip_name(octets: &[u8]) -> Option<usize> {
    let mut at = 0;
    loop {
        match *octets.get(at)? {
            0 => return Some(at + 1),
            len @ 1..=63 => at += usize::from(len) + 1,
            0xc0.. => return Some(at + 2),
            _ => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HEADER: [u8; 12] = [0xab, 0xcd, 1, 0, 0, 1, 0, 0, 0, 0, 0, 0];
    const QUESTION: &[u8] = b"\x03wWw\x01x\x00\x00\x01\x00\x01";
    const OPT: &[u8] = b"\x00\x00\x29\x10\x00\x00\x00\x80\x00\x00\x00";

    fn message(change: &[(usize, u8)], parts: &[&[u8]]) -> Vec<u8> {
        let mut message = [&HEADER[..], &parts.concat()].concat();
        for (at, value) in change {
            message[*at] = *value;
        }
        message
    }

    fn rcode(change: &[(usize, u8)], parts: &[&[u8]]) -> Option<Rcode> {
        match Query::read(&message(change, parts)) {
            Ok(_) => Some(Rcode::NOERROR),
            Err(QueryFault::Reply { rcode, .. }) => Some(rcode),
            Err(QueryFault::Ignore) => None,
        }
    }

    #[test]
    fn reads_a_question_as_it_was_asked() {
        let message = message(&[(11, 1)], &[QUESTION, OPT]);
        let query = Query::read(&message).unwrap();
        assert_eq!(query.question.name, b"\x03wWw\x01x\x00");
        assert_eq!(query.question.octets, QUESTION);
        assert_eq!(
            (query.question.rtype, query.question.class),
            (RecordType::A, Class::IN)
        );
        assert_eq!(
            query.edns,
            Some(Edns {
                payload: 4096,
                dnssec_ok: true,
                compact_ok: false,
                options: Options::default()
            })
        );
    }

    #[test]
    fn ignores_messages_that_could_start_a_loop() {
        assert_eq!(Query::read(&HEADER[..11]), Err(QueryFault::Ignore));
        assert_eq!(rcode(&[(2, 0x81)], &[QUESTION]), None);
        assert_eq!(rcode(&[(2, 0xa8)], &[]), None);
    }

    #[test]
    fn other_opcodes_are_not_implemented() {
        for opcode in 1..16 {
            assert_eq!(
                rcode(&[(2, opcode << 3)], &[b"rubbish"]),
                Some(Rcode::NOTIMP)
            );
        }
    }

    #[test]
    fn other_opcodes_are_parsed_as_far_as_possible() {
        let error_reply =
            |change: &[(usize, u8)], parts: &[&[u8]]| match Query::read(&message(change, parts)) {
                Err(QueryFault::Reply { question, edns, .. }) => {
                    (question.is_some(), edns.is_some())
                }
                other => panic!("{other:?}"),
            };

        let update = (2, 5 << 3);
        let record = b"\xc0\x0c\x00\x06\x00\x01\x00\x00\x00\x00\x00\x01a";
        assert_eq!(error_reply(&[update], &[QUESTION]), (true, false));
        assert_eq!(
            error_reply(&[update, (9, 1), (11, 1)], &[QUESTION, record, OPT]),
            (true, true)
        );
        assert_eq!(
            error_reply(&[update, (9, 1), (11, 1)], &[QUESTION, &record[..12], OPT]),
            (true, false)
        );
        assert_eq!(
            error_reply(&[update, (5, 0), (11, 1)], &[OPT]),
            (false, true)
        );
        assert_eq!(
            error_reply(&[update, (5, 2), (11, 1)], &[QUESTION, QUESTION, OPT]),
            (false, false)
        );

        // A later version of EDNS may encode its options differently.
        let mut next = OPT.to_vec();
        for (version, has_cookie) in [(0, true), (1, false)] {
            next[6] = version;
            let message = message(
                &[update, (5, 0), (11, 1)],
                &[&next[..9], b"\x00\x0c\x00\x0a\x00\x08clientsO"],
            );
            let Err(QueryFault::Reply {
                edns: Some(edns), ..
            }) = Query::read(&message)
            else {
                panic!("{message:?}")
            };

            assert_eq!(edns.options.cookie.is_some(), has_cookie);
        }
    }

    #[test]
    fn no_question_but_a_cookie_asks_for_a_cookie() {
        let with = [&OPT[..9], b"\x00\x0c\x00\x0a\x00\x08clientsO"].concat();
        assert_eq!(rcode(&[(5, 0), (11, 1)], &[&with]), Some(Rcode::NOERROR));
        assert_eq!(rcode(&[(5, 0), (11, 1)], &[OPT]), Some(Rcode::FORMERR));
        assert_eq!(
            rcode(&[(5, 2), (11, 1)], &[QUESTION, QUESTION, &with]),
            Some(Rcode::FORMERR)
        );
    }

    #[test]
    fn one_question_and_no_other_number() {
        assert_eq!(rcode(&[], &[QUESTION]), Some(Rcode::NOERROR));
        assert_eq!(rcode(&[(5, 0)], &[]), Some(Rcode::FORMERR));
        assert_eq!(
            rcode(&[(5, 2)], &[QUESTION, QUESTION]),
            Some(Rcode::FORMERR)
        );
        assert_eq!(rcode(&[(4, 1)], &[QUESTION]), Some(Rcode::FORMERR));
    }

    #[test]
    fn the_question_must_be_complete() {
        for bad in [
            &b""[..],
            b"\x03ww",
            b"\x00\x00\x01\x00",
            b"\xc0\x0c\x00\x01\x00\x01",
            b"\x01a\xc0\x0c\x00\x01\x00\x01",
            b"\x41\x00\x00\x01\x00\x01",
        ] {
            assert_eq!(rcode(&[], &[bad]), Some(Rcode::FORMERR), "{bad:?}");
        }

        let too_long = [&b"\x01a".repeat(128)[..], b"\x00\x00\x01\x00\x01"].concat();
        assert_eq!(rcode(&[], &[&too_long]), Some(Rcode::FORMERR));
        assert_eq!(rcode(&[], &[&too_long[2..]]), Some(Rcode::NOERROR));
    }

    #[test]
    fn only_the_additional_section_may_have_records() {
        let record = b"\xc0\x0c\x00\x06\x00\x01\x00\x00\x00\x00\x00\x01a";
        assert_eq!(rcode(&[(7, 1)], &[QUESTION, record]), Some(Rcode::FORMERR));
        assert_eq!(rcode(&[(9, 1)], &[QUESTION, record]), Some(Rcode::FORMERR));
        assert_eq!(rcode(&[(11, 1)], &[QUESTION, record]), Some(Rcode::NOERROR));
        assert_eq!(
            rcode(&[(11, 1)], &[QUESTION, &record[..12]]),
            Some(Rcode::FORMERR)
        );
        assert_eq!(rcode(&[], &[QUESTION, b"x"]), Some(Rcode::FORMERR));
        assert_eq!(
            rcode(&[(11, 1)], &[QUESTION, OPT, b"x"]),
            Some(Rcode::FORMERR)
        );
        assert_eq!(rcode(&[(11, 2)], &[QUESTION, OPT]), Some(Rcode::FORMERR));

        // An IXFR query says which version the client has.
        let ixfr = b"\x01x\x00\x00\xfb\x00\x01";
        assert_eq!(rcode(&[(9, 1)], &[ixfr, record]), Some(Rcode::NOERROR));
        assert_eq!(
            rcode(&[(9, 2)], &[ixfr, record, record]),
            Some(Rcode::FORMERR)
        );
        assert_eq!(rcode(&[(9, 1)], &[ixfr]), Some(Rcode::FORMERR));
    }

    #[test]
    fn edns_as_rfc_6891_wants_it() {
        assert_eq!(
            rcode(&[(11, 2)], &[QUESTION, OPT, OPT]),
            Some(Rcode::FORMERR)
        );
        let mut other = OPT.to_vec();
        other[6] = 1;
        assert_eq!(rcode(&[(11, 1)], &[QUESTION, &other]), Some(Rcode::BADVERS));
        assert_eq!(
            rcode(&[(11, 2)], &[QUESTION, &other, OPT]),
            Some(Rcode::FORMERR)
        );
        let elsewhere = [&b"\x01x"[..], OPT].concat();
        assert_eq!(
            rcode(&[(11, 1)], &[QUESTION, &elsewhere]),
            Some(Rcode::FORMERR)
        );
        let options = |data: &[u8]| [&OPT[..10], &[data.len() as u8], data].concat();
        assert_eq!(
            rcode(&[(11, 1)], &[QUESTION, &options(b"\xfd\xe9\x00\x02ab")]),
            Some(Rcode::NOERROR)
        );
        assert_eq!(
            rcode(&[(11, 1)], &[QUESTION, &options(b"\xfd\xe9\x00\x03ab")]),
            Some(Rcode::FORMERR)
        );
        assert_eq!(
            rcode(&[(11, 1)], &[QUESTION, &options(b"\x00\x0a\x00")]),
            Some(Rcode::FORMERR)
        );
        assert_eq!(
            rcode(&[(11, 1)], &[QUESTION, &options(b"\x00\x0a\x00\x02ab")]),
            Some(Rcode::FORMERR)
        );

        // The fault includes the client's EDNS data, so that the reply can have an OPT record.
        let message = message(&[(11, 1)], &[QUESTION, &other]);
        let fault = Query::read(&message).unwrap_err();
        assert!(matches!(
            fault,
            QueryFault::Reply {
                edns: Some(_),
                question: Some(_),
                ..
            }
        ));
    }
}
