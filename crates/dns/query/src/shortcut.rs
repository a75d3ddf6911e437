//! Answers the most common query in half the time of the general path: a query over UDP for the
//! addresses of a name, with no EDNS option other than the client subnet.
//!
//! The general path keeps the state for options, signatures and chains in every reply, which costs
//! more than the lookup. The shortcut has no behaviour of its own. It writes the same octets, draws
//! the same random numbers and counts the same, or it declines. `tests/integration/shortcut.rs`
//! compares the two paths.

use pointsman_config::CookieHandling;
use pointsman_table::{Client, Drawn, Found, Set, Table};
use pointsman_wire::{
    Class, ClientSubnet, HEADER_OCTETS, NAME_OCTETS_MAX, Options, Rcode, RecordType, name_len,
    option_code,
};

use super::counts::Counter;
use super::explain::Explanation;
use super::opt::{DNSSEC_OK, fixed_part};
use super::reply::{AA, OPCODE, QR, RD, copy_rotated, first_address};
use super::transport::{Asker, PLAIN_UDP_PAYLOAD, Transport};
use super::worker_state::WorkerState;

/// A query for A or AAAA records that has nothing but its question and, optionally, an OPT record.
struct AddressQuery<'a> {
    id: [u8; 2],
    flags: u16,
    /// The header and the question.
    front: &'a [u8],
    name: &'a [u8],
    rtype: RecordType,
    /// The flag [`DNSSEC_OK`] of the OPT record; `None` without EDNS.
    edns_flags: Option<u8>,
    /// The data of the OPT record: nothing, or one client subnet option, not yet validated.
    options: &'a [u8],
}

/// Answers the message, or returns `None` to leave it to the general path. In that case `worker` is
/// unchanged.
#[inline]
pub(super) fn answer(
    message: &[u8],
    out: &mut [u8],
    table: &Table,
    asker: &Asker,
    worker: &mut WorkerState,
) -> Option<usize> {
    let query = AddressQuery::read(message)?;
    if !needs_only_records(&query, table, asker) {
        return None;
    }

    let subnet = if query.options.is_empty() {
        None
    } else {
        Options::read(query.options).ok()?.subnet
    };
    let mut buffer;
    let mut name = query.name;

    // Reading a copy directly after writing it stalls the processor, so only names with capitals
    // are copied.
    if may_have_capitals(name) {
        buffer = [0; NAME_OCTETS_MAX];
        let lowered = buffer.get_mut(..name.len())?;
        lowered.copy_from_slice(name);
        lowered.make_ascii_lowercase();
        name = lowered;
    }

    let Found::Node(node) = table.image().locate(name, false) else {
        return None;
    };

    // If the general path has to take over, it must repeat this draw. A second draw would distort
    // the weights.
    let mut rng = worker.rng.clone();
    let (set, scope, drawn) = match table.image().service_at(&node) {
        None => (node.set(query.rtype)?, 0, None),
        Some(service) => {
            let answers = table.answers(service)?;
            if !answers.gives(query.rtype) || Explanation::of(table.note(service)).is_some() {
                return None;
            }

            let client = Client {
                address: asker.client,
                subnet: subnet.map(|subnet| subnet.prefix),
            };
            let (Drawn::Sets(variant), scope) = answers.draw(&client, &mut rng) else {
                return None;
            };

            (variant.set(query.rtype)?.1, scope, Some((service, variant)))
        }
    };

    let length = query.write_reply(out, &set, first_address(&set, &mut rng))?;
    if let Some(subnet) = &subnet {
        set_scope(out.get_mut(..length)?, subnet, scope)?;
    }

    worker.rng = rng;
    worker.counts.add(Counter::NoError);
    if let Some((service, variant)) = drawn {
        worker.counts.add(Counter::Dynamic);
        worker.tally.note(service, &variant, query.rtype);
        worker.tally.settle(|| set.count > 0);
    }

    Some(length)
}

/// Fills in the scope of the client subnet option, which ends the reply.
#[inline]
fn set_scope(reply: &mut [u8], subnet: &ClientSubnet<'_>, scope: u8) -> Option<()> {
    let start = reply.len().checked_sub(subnet.octets_len())?;
    *reply.get_mut(start..)?.first_chunk_mut()? = subnet.echo(scope)?.0;
    Some(())
}

/// Whether no rate limit, cookie, signature or view can change the reply.
#[inline]
fn needs_only_records(query: &AddressQuery<'_>, table: &Table, asker: &Asker) -> bool {
    let options = &table.dns_runtime().dns_options;
    asker.transport == Transport::Udp
        && options.rate_limit.is_none()
        && options.cookies.handling != CookieHandling::Require
        && (query.edns_flags != Some(DNSSEC_OK) || table.signed().is_none())
        && table.labels(asker.client).is_empty()
}

/// Looks at sixteen octets at a time, which the compiler turns into vector instructions. Shorter
/// names are not examined.
#[inline]
fn may_have_capitals(name: &[u8]) -> bool {
    let has_capitals = |chunk: &[u8; 16]| {
        chunk
            .iter()
            .fold(false, |any, octet| any | octet.is_ascii_uppercase())
    };
    name.last_chunk().is_none_or(has_capitals) || name.as_chunks().0.iter().any(has_capitals)
}

impl<'a> AddressQuery<'a> {
    #[inline]
    fn read(message: &'a [u8]) -> Option<Self> {
        let (header, rest) = message.split_first_chunk::<HEADER_OCTETS>()?;

        // One question, no answer or authority records, and at most one additional record.
        let [id_high, id_low, flags, _, 0, 1, 0, 0, 0, 0, 0, additional] = *header else {
            return None;
        };

        let flags = u16::from_be_bytes([flags, 0]);
        let (name, rest) = rest.split_at_checked(name_len(rest)?)?;
        let (&[type_high, type_low, class_high, class_low], opt) = rest.split_first_chunk()?;
        let rtype = RecordType(u16::from_be_bytes([type_high, type_low]));
        let class = Class(u16::from_be_bytes([class_high, class_low]));
        if flags & (QR | OPCODE) != 0
            || class != Class::IN
            || !matches!(rtype, RecordType::A | RecordType::AAAA)
        {
            return None;
        }

        const OPT: u8 = RecordType::OPT.0 as u8;
        const SUBNET: u8 = option_code::CLIENT_SUBNET as u8;
        let (edns_flags, options) = match (additional, opt) {
            (0, []) => (None, opt),
            // The root, type OPT, any payload size and response code, version 0, any flags, the
            // length of the options.
            (1, [0, 0, OPT, _, _, _, 0, flags, _, 0, length, options @ ..])
                if usize::from(*length) == options.len() =>
            {
                (Some(flags & DNSSEC_OK), options)
            }
            _ => return None,
        };

        match options {
            [] => {}
            [0, SUBNET, 0, length, data @ ..] if usize::from(*length) == data.len() => {}
            _ => return None,
        }

        let front = message.get(..message.len() - opt.len())?;
        Some(Self {
            id: [id_high, id_low],
            flags,
            front,
            name,
            rtype,
            edns_flags,
            options,
        })
    }

    /// Writes the reply and returns its length; `None` if it is longer than every client accepts.
    #[inline]
    fn write_reply(&self, out: &mut [u8], set: &Set<'_>, first: usize) -> Option<usize> {
        let opt = self
            .edns_flags
            .map(|flags| fixed_part(Rcode::NOERROR, flags, self.options.len() as u16));
        let length = self.front.len()
            + set.records.len()
            + opt.map_or(0, |opt| opt.len() + self.options.len());
        let out = out.get_mut(..length)?;
        if length > usize::from(PLAIN_UDP_PAYLOAD) {
            return None;
        }

        let (front, rest) = out.split_at_mut_checked(self.front.len())?;
        let (records, rest) = rest.split_at_mut_checked(set.records.len())?;
        front.copy_from_slice(self.front);
        let [a, b] = self.id;
        let [c, d] = (self.flags & RD | QR | AA).to_be_bytes();
        let [e, f] = set.count.to_be_bytes();
        *front.first_chunk_mut()? = [a, b, c, d, 0, 1, e, f, 0, 0, 0, u8::from(opt.is_some())];

        // The owner of stored records is a pointer to the question, and addresses contain no other
        // pointers.
        copy_rotated(records, set, first);
        if let Some(opt) = opt {
            let (fixed, options) = rest.split_first_chunk_mut()?;
            *fixed = opt;
            if !self.options.is_empty() {
                options.copy_from_slice(self.options);
            }
        }

        Some(length)
    }
}
