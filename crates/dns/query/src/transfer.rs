//! Zone transfers to secondary servers: whole zones (AXFR, RFC 5936) and differences (IXFR, RFC
//! 1995).
//!
//! [`open`] checks a request: the client's address, its signature, and the version that it has. The
//! transfer that it returns keeps its table, so that all of it is from one version, even if it
//! takes minutes and new versions are published meanwhile. Each message is made when the sender
//! asks for it.

use std::net::IpAddr;
use std::sync::Arc;

use pointsman_table::{Table, ZoneContents};
use pointsman_transfer::{Checked, Serial, TransferRecords, TsigSigner, ZoneState, check};
use pointsman_wire::{
    Class, Edns, HEADER_OCTETS, NAME_OCTETS_MAX, Query, Question, Rcode, RecordType, ShowName,
    name_len,
};

use super::message::{Ending, Packer};
use super::transport::{Asker, PLAIN_UDP_PAYLOAD, UDP_PAYLOAD};

/// Size up to which the messages of a transfer over a stream are filled. A longer record gets a
/// message of its own.
const MESSAGE_OCTETS: usize = 16 * 1024;

/// The answer to a request for a zone.
#[derive(Debug)]
pub enum OpenedTransfer {
    /// A single message.
    Reply {
        /// The message to send.
        message: Vec<u8>,
        /// Why there is no transfer; `None` if the client already has the newest version.
        refused: Option<RefusedTransfer>,
    },
    /// A transfer, in one or more messages.
    Stream(Box<Outgoing>),
}

/// A refused request for a zone.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RefusedTransfer {
    /// The zone that was asked for.
    pub zone: String,
    /// The reason, for the log.
    pub why: String,
}

/// A running transfer.
#[derive(Debug)]
pub struct Outgoing {
    /// The table that the zone is read from; `None` over UDP, where whole zones are not sent.
    table: Option<Arc<Table>>,
    state: Arc<ZoneState>,
    /// Header and question, which start each message.
    head: Vec<u8>,
    ending: Ending,
    signer: Option<TsigSigner>,
    /// The records to send next, and how many octets of them have been sent.
    queue: Vec<u8>,
    sent: usize,
    rest: Rest,
    from: Option<Serial>,
    /// Time of the request, in seconds since 1970.
    asked_at: u64,
}

/// What follows the records in the queue.
#[derive(Clone, Copy, Debug)]
enum Rest {
    /// The remaining names of the zone.
    Names(ZoneContents),
    /// The records that services provide.
    Services,
    /// The SOA record, which also ends the transfer.
    Last,
    /// Nothing more.
    Done,
}

/// Whether a message asks for a zone (AXFR or IXFR), provided that it is a query.
pub fn asks_for_zone(message: &[u8]) -> bool {
    let asked = || {
        let asked_at = HEADER_OCTETS + name_len(message.get(HEADER_OCTETS..)?)?;
        message
            .get(asked_at..)?
            .first_chunk()
            .map(|asked| RecordType(u16::from_be_bytes(*asked)))
    };
    matches!(asked(), Some(RecordType::AXFR | RecordType::IXFR))
}

/// Handles a message that came over a stream; `None` if it does not ask for a zone, or is
/// malformed. `now` is in seconds since 1970.
pub fn open(message: &[u8], table: &Arc<Table>, asker: &Asker, now: u64) -> Option<OpenedTransfer> {
    if !asks_for_zone(message) {
        return None;
    }

    let query = Query::read(message)
        .ok()
        .filter(|query| query.question.class == Class::IN)?;
    Some(grant(
        message,
        &query,
        table,
        Kept::Table(table),
        asker,
        now,
    ))
}

/// The number of the zone that a question names.
pub(super) fn zone_asked(question: &Question<'_>, table: &Table) -> Option<u16> {
    let mut name = [0; NAME_OCTETS_MAX];
    let name = name.get_mut(..question.name.len())?;
    name.copy_from_slice(question.name);
    name.make_ascii_lowercase();
    table.image().zone(name)
}

/// Whether the zone's rules admit this address, at least with some key. Requests from other
/// addresses are refused like any other question: without an allocation, and subject to the rate
/// limit.
pub(super) fn could_permit(question: &Question<'_>, table: &Table, client: IpAddr) -> bool {
    let zone = zone_asked(question, table).and_then(|zone| table.zones().get(zone));
    zone.is_some_and(|zone| {
        zone.rules
            .allow
            .iter()
            .any(|permission| permission.admits(client))
    })
}

/// Answers an IXFR request over UDP. Whole zones are not sent over UDP; RFC 5936 §4.2 leaves that
/// undefined. A client without a valid cookie (`known`) and without a key may use a forged address,
/// and gets only the newest SOA record.
#[cold]
pub(super) fn datagram(
    message: &[u8],
    query: &Query<'_>,
    table: &Table,
    asker: &Asker,
    known: bool,
    now: u64,
) -> Option<Vec<u8>> {
    // Computing a difference can take milliseconds, so spoofed requests must not trigger it.
    let shown = known || query.has_tsig;
    let kept = if shown {
        Kept::Difference
    } else {
        Kept::Version
    };
    let mut outgoing = match grant(message, query, table, kept, asker, now) {
        OpenedTransfer::Reply { message, .. } => return Some(message),
        OpenedTransfer::Stream(outgoing) => outgoing,
    };
    let limit = usize::from(query.edns.as_ref().map_or(PLAIN_UDP_PAYLOAD, payload));
    if outgoing.from.is_some() {
        let signer = outgoing.signer.clone();
        let message = outgoing.message(limit, now);
        if message.is_some() && outgoing.is_over() {
            return message;
        }
        outgoing.signer = signer;
    }

    // The newest SOA record alone makes the client ask again over TCP (RFC 1995 §2).
    outgoing.only_soa();
    outgoing.message(limit, now)
}

fn payload(edns: &Edns<'_>) -> u16 {
    edns.payload.clamp(PLAIN_UDP_PAYLOAD, UDP_PAYLOAD)
}

/// How much may be sent.
#[derive(Clone, Copy)]
enum Kept<'t> {
    /// The whole zone, from this table.
    Table(&'t Arc<Table>),
    /// The difference, if it fits.
    Difference,
    /// Only the newest SOA record.
    Version,
}

/// Checks a request and prepares the transfer.
fn grant(
    message: &[u8],
    query: &Query<'_>,
    table: &Table,
    kept: Kept<'_>,
    asker: &Asker,
    now: u64,
) -> OpenedTransfer {
    let asked = ShowName(query.question.name).to_string();
    let head = head(message, &query.question);
    let ending = Ending::to(query.edns.as_ref(), asker.transport.is_encrypted());
    let checked = if query.has_tsig {
        check(message, table.zones().keys(), now)
    } else {
        Checked::Unsigned
    };
    let refuse = |rcode: Rcode, signer: Option<TsigSigner>, why: String| {
        let mut reply = Packer::new(&head, usize::from(PLAIN_UDP_PAYLOAD));
        reply.set_rcode(rcode);
        let mut message = reply.finish(ending, signer.as_ref().map_or(0, TsigSigner::octets));
        if let Some(mut signer) = signer {
            signer.sign(&mut message, now);
        }

        OpenedTransfer::Reply {
            message,
            refused: Some(RefusedTransfer {
                zone: asked.clone(),
                why,
            }),
        }
    };

    let signer = match &checked {
        Checked::Unsigned => None,
        Checked::Good(signature) => Some(signature.signer.clone()),
        Checked::Malformed => {
            return refuse(
                Rcode::FORMERR,
                None,
                "the signature cannot be read".to_owned(),
            );
        }
        Checked::Bad { error, tsig, .. } => {
            let mut reply = Packer::new(&head, usize::from(PLAIN_UDP_PAYLOAD));
            reply.set_rcode(Rcode::NOTAUTH);
            let mut message = reply.finish(ending, 0);
            checked.refusal(&mut message, now);
            let why = format!("{} with key {}", error.as_str(), ShowName(&tsig.key));
            return OpenedTransfer::Reply {
                message,
                refused: Some(RefusedTransfer { zone: asked, why }),
            };
        }
    };

    let Some(zone) = zone_asked(&query.question, table) else {
        return refuse(
            Rcode::NOTAUTH,
            signer,
            "the zone is not served here".to_owned(),
        );
    };

    let key = signer.as_ref().map(|signer| signer.key().name().to_vec());
    let Some(state) = table
        .zones()
        .get(zone)
        .filter(|state| state.permits(asker.client, key.as_deref()))
    else {
        let with = key.map_or_else(
            || "no key".to_owned(),
            |key| format!("key {}", ShowName(&key)),
        );
        return refuse(
            Rcode::REFUSED,
            signer,
            format!("its `allow` does not list this client with {with}"),
        );
    };

    if let Some(why) = &state.withheld {
        return refuse(Rcode::REFUSED, signer, why.clone());
    }

    let (table, rest) = match kept {
        Kept::Table(kept) => (
            Some(Arc::clone(kept)),
            Rest::Names(table.image().contents(zone)),
        ),
        Kept::Difference | Kept::Version => (None, Rest::Done),
    };

    let mut outgoing = Box::new(Outgoing {
        table,
        state: Arc::clone(state),
        head: head.clone(),
        ending,
        signer,
        queue: state.soa.clone(),
        sent: 0,
        rest,
        from: None,
        asked_at: now,
    });
    if query.question.rtype == RecordType::IXFR {
        let Some(from) = version_of(message) else {
            let why = "the IXFR request has no SOA record with the client's serial".to_owned();
            return refuse(Rcode::FORMERR, outgoing.signer, why);
        };

        if !state.serial.is_newer_than(from) {
            outgoing.only_soa();
            let message = outgoing.message(MESSAGE_OCTETS, now).unwrap_or_default();
            return OpenedTransfer::Reply {
                message,
                refused: None,
            };
        }

        let wanted = !matches!(kept, Kept::Version);
        outgoing.from = (wanted && outgoing.since(from)).then_some(from);
    }

    OpenedTransfer::Stream(outgoing)
}

/// Header and question, which start each message of the answer.
pub(super) fn head(message: &[u8], question: &Question<'_>) -> Vec<u8> {
    const QR_AA: u8 = 0x84;
    const RD: u8 = 0x01;
    let mut head = vec![0; 12];
    if let (Some(to), Some([a, b, flags])) =
        (head.first_chunk_mut::<3>(), message.first_chunk::<3>())
    {
        *to = [*a, *b, QR_AA | flags & RD];
    }

    head[5] = 1;
    head.extend_from_slice(question.octets);
    head
}

/// The serial in the authority section of an IXFR request (RFC 1995 §3).
fn version_of(message: &[u8]) -> Option<Serial> {
    let message = pointsman_wire::Message::read(message).ok()?;
    let [_, authority, _] = &message.sections;
    let soa = authority
        .iter()
        .find(|record| record.rtype == RecordType::SOA)?;
    let [a, b, c, d, ..] = *soa.rdata.last_chunk::<20>()?;
    Some(Serial(u32::from_be_bytes([a, b, c, d])))
}

impl Outgoing {
    /// The zone that is transferred.
    pub fn zone(&self) -> &ZoneState {
        &self.state
    }

    /// The version that the difference starts from, which the client has; `None` if it gets the
    /// whole zone.
    pub fn from(&self) -> Option<Serial> {
        self.from
    }

    /// An error to send in place of the transfer. SERVFAIL makes the secondary try again later.
    pub fn instead(mut self, rcode: Rcode) -> Vec<u8> {
        let mut packer = Packer::new(&self.head, usize::from(PLAIN_UDP_PAYLOAD));
        packer.set_rcode(rcode);
        let mut message = packer.finish(
            self.ending,
            self.signer.as_ref().map_or(0, TsigSigner::octets),
        );
        if let Some(signer) = &mut self.signer {
            // The time of the request is accurate enough: the client's clock was compared with it.
            signer.sign(&mut message, self.asked_at);
        }

        message
    }

    /// The next message; `None` when there are no more. `now` is in seconds since 1970.
    pub fn next(&mut self, now: u64) -> Option<Vec<u8>> {
        if self.is_over() {
            return None;
        }
        // If not a single record fits, the next one is longer than usual messages are.
        self.message(MESSAGE_OCTETS, now)
            .or_else(|| self.message(usize::from(u16::MAX), now))
    }

    /// Whether everything has been sent.
    pub fn is_over(&mut self) -> bool {
        self.fill();
        self.sent == self.queue.len()
    }

    /// Queues the difference from an older version. Returns `false` if there is none that is
    /// shorter than the zone.
    fn since(&mut self, from: Serial) -> bool {
        let Some(difference) = self.state.history.since(from) else {
            return false;
        };

        let soa = &self.state.soa;
        self.queue = [
            &soa[..],
            &difference.old_soa,
            &difference.deleted,
            soa,
            &difference.added,
            soa,
        ]
        .concat();
        self.rest = Rest::Done;
        true
    }

    fn only_soa(&mut self) {
        self.queue = self.state.soa.clone();
        self.sent = 0;
        self.rest = Rest::Done;
    }

    /// Refills the queue if it is used up and records are left.
    fn fill(&mut self) {
        while self.sent == self.queue.len() {
            self.queue.clear();
            self.sent = 0;
            let Some(table) = &self.table else { return };
            match &mut self.rest {
                Rest::Names(contents) => match contents.next(table.image()) {
                    Some(node) => node.push_records(&mut self.queue),
                    None => self.rest = Rest::Services,
                },
                Rest::Services => {
                    self.queue.extend_from_slice(&self.state.dynamic);
                    self.rest = Rest::Last;
                }
                Rest::Last => {
                    self.queue.extend_from_slice(&self.state.soa);
                    self.rest = Rest::Done;
                }
                Rest::Done => return,
            }
        }
    }

    /// Makes a message of at most `limit` octets; `None` if not a single record fits, or none is
    /// left.
    fn message(&mut self, limit: usize, now: u64) -> Option<Vec<u8>> {
        let signature = self.signer.as_ref().map_or(0, TsigSigner::octets);
        let mut packer = Packer::new(&self.head, limit.saturating_sub(signature));
        packer.reserve(self.ending);
        loop {
            self.fill();
            let Some(record) = TransferRecords(&self.queue[self.sent..]).next() else {
                break;
            };
            if !packer.push(record) {
                break;
            }
            self.sent += record.octets.len();
        }

        if packer.is_empty() {
            return None;
        }

        let mut message = packer.finish(self.ending, signature);
        if let Some(signer) = &mut self.signer {
            signer.sign(&mut message, now);
        }

        Some(message)
    }
}
