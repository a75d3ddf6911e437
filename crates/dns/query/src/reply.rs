//! A reply under construction: header, the question as received, whole record sets, OPT record.

use fastrand::Rng;
use pointsman_table::{FRAME, POINTER_MAX, QUESTION_AT, Set, SetPosition};
use pointsman_wire::{Class, ClientSubnet, HEADER_OCTETS, Rcode, RecordType, Writer};

use super::counts::{Counter, Counts};
use super::explain::Explanation;
use super::limit::Kind;
use super::opt::Opt;

pub(super) const QR: u16 = 1 << 15;
pub(super) const AA: u16 = 1 << 10;
const TC: u16 = 1 << 9;
pub(super) const RD: u16 = 1 << 8;
pub(super) const OPCODE: u16 = 0x7800;

/// Links of a CNAME chain that are followed. Resolvers ask for the rest themselves.
pub(super) const LINKS_MAX: usize = 8;

/// Sections of a message that hold records.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Section {
    Answer,
    Authority,
    Additional,
}

/// The position in the message of the uncompressed name being answered: first the question's name,
/// then the target of each CNAME.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Owner {
    pub(super) at: usize,
    pub(super) end: usize,
}

impl Owner {
    /// The ancestor that takes the last `len` octets of this name.
    #[inline]
    pub(super) fn ancestor(self, len: usize) -> Self {
        Self {
            at: self.end.saturating_sub(len),
            end: self.end,
        }
    }
}

/// A position in a reply that it can be reset to.
#[derive(Clone, Copy, Debug)]
pub(super) struct Mark {
    at: usize,
    records: [u16; 3],
}

/// A reply under construction.
pub(super) struct Reply<'a> {
    writer: Writer<'a>,
    /// The query's ID. The flags start with those of the query that a reply repeats.
    id: [u8; 2],
    flags: u16,
    rcode: Rcode,
    records: [u16; 3],
    question_end: usize,
    has_question: bool,
    /// `None` if the client does not support EDNS.
    opt: Option<Opt<'a>>,
    /// Subject of the answer, by which the rate limit counts it.
    about: (Kind, u32),
}

impl<'a> Reply<'a> {
    /// Starts a reply with header and question; `None` if not even these fit.
    #[inline]
    pub(super) fn start(
        query: &[u8],
        question: &[u8],
        opt: Option<Opt<'a>>,
        out: &'a mut [u8],
        limit: usize,
    ) -> Option<Self> {
        let [id_high, id_low, flags_high, _] = *query.first_chunk()?;
        let flags = u16::from_be_bytes([flags_high, 0]) & (OPCODE | RD) | QR;
        let mut writer = Writer::new(out, limit);
        writer.gap(HEADER_OCTETS)?;
        writer.put(question)?;
        if opt
            .as_ref()
            .is_some_and(|opt| !writer.reserve(opt.octets()))
        {
            return None;
        }

        Some(Self {
            question_end: writer.len(),
            writer,
            id: [id_high, id_low],
            flags,
            rcode: Rcode::NOERROR,
            records: [0; 3],
            has_question: !question.is_empty(),
            opt,
            about: (Kind::Error, 0),
        })
    }

    /// Where the name in the question is.
    #[inline]
    pub(super) fn question(&self) -> Owner {
        Owner {
            at: QUESTION_AT,
            end: self.question_end.saturating_sub(4),
        }
    }

    /// The name at this position, with upper and lower case as in the query.
    #[inline]
    pub(super) fn name(&self, owner: Owner) -> &[u8] {
        self.writer
            .written()
            .get(owner.at..owner.end)
            .unwrap_or_default()
    }

    /// Sets the subject of the answer: each client gets only a limited rate of answers about the
    /// same subject.
    #[inline]
    pub(super) fn set_about(&mut self, kind: Kind, subject: u32) {
        self.about = (kind, subject);
    }

    /// The subject of the answer; all errors have the same.
    #[inline]
    pub(super) fn about(&self) -> (Kind, u32) {
        match self.rcode {
            Rcode::NOERROR | Rcode::NXDOMAIN | Rcode::YXDOMAIN => self.about,
            _ => (Kind::Error, 0),
        }
    }

    /// Adds an extended error. It is sent if the client supports EDNS and there is room in the end.
    pub(super) fn explain(&mut self, explanation: Explanation) {
        if let Some(opt) = &mut self.opt {
            opt.explanation = Some(explanation);
        }
    }

    /// The subnet of the client that a resolver asks for, if the query contains it (RFC 7871).
    #[inline]
    pub(super) fn subnet(&self) -> Option<&ClientSubnet<'a>> {
        self.opt.as_ref()?.subnet()
    }

    /// Sets the prefix length, around the subnet that [`Reply::subnet`] returns, of the network
    /// whose clients all get this answer. It starts as 0: the answer is the same for everybody.
    #[inline]
    pub(super) fn set_scope(&mut self, scope: u8) {
        if let Some(opt) = &mut self.opt {
            opt.set_scope(scope);
        }
    }

    /// Marks the answer as authoritative for the queried name (RFC 1035 §4.1.1).
    #[inline]
    pub(super) fn set_authoritative(&mut self) {
        self.flags |= AA;
    }

    /// Whether the client can use the answer section: it has records, and the reply is not
    /// truncated.
    #[inline]
    pub(super) fn has_usable_answer(&self) -> bool {
        self.flags & TC == 0 && self.records[Section::Answer as usize] > 0
    }

    /// Marks the reply as truncated.
    pub(super) fn set_truncated(&mut self) {
        self.flags |= TC;
    }

    #[inline]
    pub(super) fn set_rcode(&mut self, rcode: Rcode) {
        self.rcode = rcode;
    }

    /// Whether the client wants DNSSEC records (RFC 3225 §3).
    #[inline]
    pub(super) fn wants_signatures(&self) -> bool {
        self.opt.as_ref().is_some_and(|opt| opt.dnssec_ok)
    }

    /// Notes that the zone uses compact denials. There, a name that does not exist gets NOERROR,
    /// unless the client understands compact denials with NXDOMAIN (RFC 9824 §5.1).
    pub(super) fn set_compact(&mut self) {
        if !self.opt.as_mut().is_some_and(Opt::set_compact) {
            self.rcode = Rcode::NOERROR;
        }
    }

    /// The current position, for [`Reply::go_back`].
    pub(super) fn mark(&self) -> Mark {
        Mark {
            at: self.writer.len(),
            records: self.records,
        }
    }

    /// Removes all records that were added after `mark`.
    pub(super) fn go_back(&mut self, mark: Mark) {
        self.writer.rewind(mark.at);
        self.records = mark.records;
    }

    /// Removes all records, because a partial signed answer cannot be validated.
    pub(super) fn clear(&mut self) {
        self.writer.rewind(self.question_end);
        self.records = [0; 3];
    }

    /// Removes all records and replies with this response code alone.
    pub(super) fn fail(&mut self, rcode: Rcode) {
        self.writer.rewind(self.question_end);
        self.records = [0; 3];
        self.flags &= !(AA | TC);
        self.rcode = rcode;
    }

    /// Removes all records and marks the reply as truncated, so that the client asks again over
    /// TCP.
    pub(super) fn cut_short(&mut self) {
        self.fail(Rcode::NOERROR);
        self.set_truncated();
    }

    /// Appends a TXT record of class CHAOS that answers the question. Its TTL is 0, so that nobody
    /// caches it.
    pub(super) fn put_chaos(&mut self, text: &str) -> Option<()> {
        let text_len = u8::try_from(text.len()).ok()?;
        let [a, b] = (0xc000 | QUESTION_AT as u16).to_be_bytes();
        let [c, d] = RecordType::TXT.0.to_be_bytes();
        let [e, f] = Class::CH.0.to_be_bytes();
        let [g, h] = (u16::from(text_len) + 1).to_be_bytes();
        let gap = self.writer.gap(FRAME + 1 + text.len())?;
        let (frame, rest) = gap.split_first_chunk_mut::<{ FRAME + 1 }>()?;
        *frame = [a, b, c, d, e, f, 0, 0, 0, 0, g, h, text_len];
        rest.copy_from_slice(text.as_bytes());
        self.records[Section::Answer as usize] += 1;
        Some(())
    }

    /// Appends a record set and returns its offset; `None` if it does not fit as a whole.
    #[inline]
    pub(super) fn put_set(
        &mut self,
        section: Section,
        set: &Set<'_>,
        owner: Owner,
    ) -> Option<usize> {
        self.put_rotated(section, set, owner, 0)
    }

    /// Appends a set of addresses, starting with a random one.
    #[inline]
    pub(super) fn put_addresses(
        &mut self,
        set: &Set<'_>,
        owner: Owner,
        rng: &mut Rng,
    ) -> Option<usize> {
        self.put_rotated(Section::Answer, set, owner, first_address(set, rng))
    }

    /// Appends a set in the order of [`copy_rotated`].
    #[inline]
    fn put_rotated(
        &mut self,
        section: Section,
        set: &Set<'_>,
        owner: Owner,
        first: usize,
    ) -> Option<usize> {
        let place = SetPosition {
            at: self.writer.len(),
            owner_at: owner.at,
            owner_end: owner.end,
        };
        if place.owner_at > POINTER_MAX {
            return None;
        }

        let copy = self.writer.gap(set.records.len())?;
        copy_rotated(copy, set, first);
        if !set.fits_as_it_is(place) {
            set.relocate(copy, place);
        }

        self.records[section as usize] += set.count;
        Some(place.at)
    }

    /// Appends a set whose data contains no pointers to the additional section, for the name at
    /// offset `at`. The name is repeated in full if it is too far back for a pointer.
    pub(super) fn put_glue(&mut self, set: &Set<'_>, at: usize, name: &[u8]) -> Option<()> {
        if at <= POINTER_MAX {
            // The end of the owner name does not matter, because nothing in the data points into
            // it.
            return self
                .put_set(Section::Additional, set, Owner { at, end: at })
                .map(|_| ());
        }

        let before = self.writer.len();
        for (data_at, len) in set.data_spans() {
            let rest = set.records.get(data_at - FRAME + 2..data_at + len)?;
            if self
                .writer
                .put(name)
                .and_then(|()| self.writer.put(rest))
                .is_none()
            {
                self.writer.rewind(before);
                return None;
            }
        }

        self.records[Section::Additional as usize] += set.count;
        Some(())
    }

    /// Appends a CNAME record from `owner` to the name `prefix` + `rest`, and returns where that
    /// name is.
    pub(super) fn put_cname(
        &mut self,
        owner: Owner,
        ttl: [u8; 4],
        prefix: &[u8],
        rest: &[u8],
    ) -> Option<Owner> {
        let at = self.writer.len();
        let len = prefix.len() + rest.len();
        let gap = self.writer.gap(FRAME + len)?;
        let (frame, name) = gap.split_first_chunk_mut::<FRAME>()?;
        let [a, b] = (0xc000 | owner.at as u16).to_be_bytes();
        let [c, d] = RecordType::CNAME.0.to_be_bytes();
        let [e, f, g, h] = ttl;
        let [i, j] = (len as u16).to_be_bytes();
        *frame = [a, b, c, d, 0, 1, e, f, g, h, i, j];
        let (front, back) = name.split_at_mut(prefix.len());
        front.copy_from_slice(prefix);
        back.copy_from_slice(rest);
        self.records[Section::Answer as usize] += 1;
        Some(Owner {
            at: at + FRAME,
            end: at + FRAME + len,
        })
    }

    /// Overwrites octets that were already written.
    pub(super) fn patch(&mut self, at: usize, octets: &[u8]) {
        self.writer.patch(at, octets);
    }

    /// Completes the reply and returns its length.
    #[inline]
    pub(super) fn finish(mut self, counts: &mut Counts) -> Option<usize> {
        if let Some(opt) = self.opt {
            self.writer.release(opt.octets());
            opt.write(&mut self.writer, self.rcode)?;
            self.records[Section::Additional as usize] += 1;
        }

        let [a, b] = self.id;
        let [c, d] = (self.flags | self.rcode.0 & 15).to_be_bytes();
        let [[e, f], [g, h], [i, j]] = self.records.map(u16::to_be_bytes);
        self.writer.patch(
            0,
            &[a, b, c, d, 0, u8::from(self.has_question), e, f, g, h, i, j],
        );
        counts.add_rcode(self.rcode);
        if self.flags & TC != 0 {
            counts.add(Counter::Truncated);
        }

        Some(self.writer.len())
    }
}

/// Chooses the address that an answer starts with, so that clients which use the first address are
/// spread.
#[inline]
pub(super) fn first_address(set: &Set<'_>, rng: &mut Rng) -> usize {
    if set.count > 1 {
        usize::from(rng.u16(0..set.count))
    } else {
        0
    }
}

/// Fills `copy`, which is as long as the set's records, with these records. The first `first` of
/// them move to the end. Unless that is 0, all records must have the same length.
#[inline]
pub(super) fn copy_rotated(copy: &mut [u8], set: &Set<'_>, first: usize) {
    if first == 0 {
        copy.copy_from_slice(set.records);
    } else {
        let (last, rest) = set
            .records
            .split_at(set.records.len() / usize::from(set.count) * first);
        let (front, back) = copy.split_at_mut(rest.len());
        front.copy_from_slice(rest);
        back.copy_from_slice(last);
    }
}
