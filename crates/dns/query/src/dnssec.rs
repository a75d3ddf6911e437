//! The DNSSEC records that a signed zone adds for clients that ask for them (DO, RFC 3225):
//! signatures over every record set, and proofs of what does not exist.
//!
//! No record set of a signed zone is sent without its signature. If the signature is missing, the
//! answer is SERVFAIL; if it does not fit, the set is left out too.

use pointsman_table::{Apex, Node, Set, SetId, Signed, SignedZone, TTL_AT};
use pointsman_wire::{RecordType, is_wildcard, name_len};

use super::online_signer::{Claim, OnlineSignatures};
use super::reply::{Owner, Reply, Section};
use super::stop::{Outcome, Stop};
use super::walk::Walk;

/// What does not exist.
#[derive(Clone, Copy, Debug)]
pub(super) enum Denied<'t> {
    /// The queried name.
    Name,
    /// The queried type, at a name that exists or that a wildcard matches.
    Type(Node<'t>),
}

impl<'t> Walk<'_, '_, 't> {
    /// Adds the signatures over a set that was just added.
    #[inline]
    pub(super) fn add_signatures(
        &mut self,
        section: Section,
        node: &Node<'t>,
        set: &Set<'t>,
        owner: Owner,
    ) -> Outcome {
        match self.signed {
            None => Ok(()),
            Some(signed) => self.add_zone_signatures(signed, section, node, set, owner),
        }
    }

    /// Adds the signatures over a set of a service that was just added.
    #[inline]
    pub(super) fn add_service_signatures(
        &mut self,
        section: Section,
        node: &Node<'t>,
        id: SetId,
        set: &Set<'t>,
        owner: Owner,
    ) -> Outcome {
        let Some(signed) = self.signed else {
            return Ok(());
        };
        let Some(zone) = signed.zone(node.zone()) else {
            return Ok(());
        };

        if let Some(name) = self.expanded(node) {
            return self.add_wildcard_signatures(
                (zone, node.zone(), signed.epoch()),
                name,
                section,
                node,
                set,
                owner,
            );
        }

        let union = || {
            let unions = self.table.unions(self.table.image().service_at(node)?)?;
            unions.block(node.service_name() as u32)?.drawn(id)
        };
        let signatures = signed
            .block(node)
            .and_then(|block| block.drawn(id))
            .or_else(union);
        let ttl = u32::from_be_bytes(set.ttl());
        self.put_signatures(section, signatures, owner, ttl)
    }

    /// Answers for `node` with a set of addresses that belongs to `source`, with a TTL of at most
    /// `ttl_max`.
    pub(super) fn put_borrowed(
        &mut self,
        node: &Node<'t>,
        source: &Node<'t>,
        set: &Set<'t>,
        ttl_max: u32,
    ) -> Outcome {
        self.put_within(Section::Answer, set, self.owner, ttl_max)?;
        let Some((signed, zone)) = self
            .signed
            .and_then(|signed| Some((signed, signed.zone(node.zone())?)))
        else {
            return Ok(());
        };

        if self.is_withheld() {
            return Err(Stop::Withheld);
        }

        let name = Expanded(self.owner.end - self.owner.at);
        let claim = Claim::Expanded {
            wildcard: source.tag(),
            owner: source.name(),
            set: *set,
        };
        let of = (zone, node.zone(), signed.epoch());
        let OnlineSignatures { signatures, .. } =
            self.signer
                .signatures_for(of, name.get(self.name), claim, self.counts)?;
        put_within(
            self.reply,
            Section::Answer,
            &signatures,
            self.owner,
            ttl_max,
        )
        .map(drop)
    }

    fn add_zone_signatures(
        &mut self,
        signed: &'t Signed,
        section: Section,
        node: &Node<'t>,
        set: &Set<'t>,
        owner: Owner,
    ) -> Outcome {
        let Some(zone) = signed.zone(node.zone()) else {
            return Ok(());
        };

        // A DNAME is owned by a name above the queried one. There a label `*` is a label like any
        // other.
        let expanded = if owner.at == self.owner.at {
            self.expanded(node)
        } else {
            None
        };
        let Some(name) = expanded else {
            let renumbered = if set.rtype == RecordType::SOA {
                zone.soa_signature()
            } else {
                None
            };
            let signatures = renumbered.or_else(|| signed.block(node)?.signature(set.rtype));
            return self.put_signatures(section, signatures, owner, u32::MAX);
        };

        self.add_wildcard_signatures(
            (zone, node.zone(), signed.epoch()),
            name,
            section,
            node,
            set,
            owner,
        )
    }

    /// Signs a set that a wildcard provides for the current name.
    fn add_wildcard_signatures(
        &mut self,
        of: (&'t SignedZone, u16, u64),
        name: Expanded,
        section: Section,
        node: &Node<'t>,
        set: &Set<'t>,
        owner: Owner,
    ) -> Outcome {
        let claim = Claim::Expanded {
            wildcard: node.tag(),
            owner: node.name(),
            set: *set,
        };
        if self.is_withheld() {
            return Err(Stop::Withheld);
        }

        let OnlineSignatures { signatures, .. } =
            self.signer
                .signatures_for(of, name.get(self.name), claim, self.counts)?;
        self.reply
            .put_set(section, &signatures, owner)
            .ok_or(Stop::Truncated)
            .map(|_| ())
    }

    /// Whether the current name is one that this wildcard node matches.
    pub(super) fn is_expanded(&self, node: &Node<'t>) -> bool {
        self.expanded(node).is_some()
    }

    /// The current name, if this node is a wildcard that matches it.
    fn expanded(&self, node: &Node<'t>) -> Option<Expanded> {
        let len = self.owner.end - self.owner.at;
        let name = Expanded(len);
        (is_wildcard(node.name()) && name.get(self.name) != node.name()).then_some(name)
    }

    /// Adds signatures, with a TTL of at most `ttl_max`, that of their set.
    fn put_signatures(
        &mut self,
        section: Section,
        signatures: Option<Set<'_>>,
        owner: Owner,
        ttl_max: u32,
    ) -> Outcome {
        let signatures = signatures.ok_or(Stop::Unsigned)?;
        self.put_within(section, &signatures, owner, ttl_max)
            .map(drop)
    }

    fn put_within(
        &mut self,
        section: Section,
        set: &Set<'_>,
        owner: Owner,
        ttl_max: u32,
    ) -> Result<usize, Stop> {
        put_within(self.reply, section, set, owner, ttl_max)
    }

    /// Answers queries for records that a zone has only because it is signed, such as its keys, and
    /// queries for signatures.
    pub(super) fn put_own(&mut self, signed: &'t Signed, node: &Node<'t>) -> Result<bool, Stop> {
        if self.expanded(node).is_some() {
            return Ok(false);
        }
        let Some(block) = signed.block(node) else {
            return Ok(false);
        };

        let set = match self.rtype {
            RecordType::RRSIG => block.some_signature(),
            rtype => block.set(rtype),
        };
        let Some(set) = set else { return Ok(false) };
        self.reply
            .put_set(Section::Answer, &set, self.owner)
            .ok_or(Stop::Truncated)?;
        if self.signed.is_some() && self.rtype != RecordType::RRSIG {
            self.put_signatures(
                Section::Answer,
                block.signature(set.rtype),
                self.owner,
                u32::MAX,
            )?;
        }

        Ok(true)
    }

    /// Denies a name or a type. The SOA record says how long the denial may be cached (RFC 2308
    /// §3), and an NSEC record proves it. Neither gets a TTL above `ttl_max`.
    pub(super) fn deny(&mut self, apex: &Apex<'t>, ttl_max: u32, denied: Denied<'t>) -> Outcome {
        let owner = self.owner.ancestor(apex.len);
        let ttl = ttl_max.min(u32::from_be_bytes(apex.negative.ttl()));
        let zone = self
            .signed
            .and_then(|signed| Some((signed, signed.zone(apex.zone)?)));
        let Some((signed, zone)) = zone else {
            let at = self.put_within(Section::Authority, &apex.negative, owner, ttl)?;
            self.renumber(apex.zone, &apex.negative, at);
            return Ok(());
        };

        let nsec = self.rtype == RecordType::NSEC;
        let section = Section::Authority;
        if nsec {
            // The question was for NSEC: the proof is the answer.
            return self.prove(signed, zone, apex, denied, Section::Answer, ttl);
        }

        let at = self.put_within(section, &apex.negative, owner, ttl)?;
        self.renumber(apex.zone, &apex.negative, at);
        self.put_signatures(
            section,
            zone.soa_signature()
                .or_else(|| zone.image_soa_signature(signed)),
            owner,
            ttl,
        )?;
        self.prove(signed, zone, apex, denied, section, ttl)
    }

    fn prove(
        &mut self,
        signed: &'t Signed,
        zone: &'t SignedZone,
        apex: &Apex<'t>,
        denied: Denied<'t>,
        section: Section,
        ttl: u32,
    ) -> Outcome {
        let of = (zone, apex.zone, signed.epoch());
        let len = self.owner.end - self.owner.at;
        let (name, claim) = match denied {
            Denied::Name => {
                // In a compact denial the name exists for DNSSEC, but its only record type means
                // that it does not. Clients that understand this also get the code NXDOMAIN (RFC
                // 9824 §5.1).
                self.reply.set_compact();
                (Expanded(len), Claim::Absent)
            }
            Denied::Type(node) => {
                let block = signed.block(&node);
                let Some(name) = self.expanded(&node) else {
                    let (nsec, signatures) = block
                        .and_then(|block| block.denial(self.rtype))
                        .ok_or(Stop::Unsigned)?;
                    self.put_within(section, &nsec, self.owner, ttl)?;
                    return self
                        .put_within(section, &signatures, self.owner, ttl)
                        .map(drop);
                };

                let denial = block.and_then(|block| block.denial(self.rtype));
                let bitmap = denial
                    .and_then(|(nsec, _)| bitmap(&nsec))
                    .ok_or(Stop::Unsigned)?;
                (
                    name,
                    Claim::Lacking {
                        wildcard: node.tag(),
                        bitmap,
                    },
                )
            }
        };

        if self.is_withheld() {
            return Err(Stop::Withheld);
        }

        let OnlineSignatures { nsec, signatures } =
            self.signer
                .signatures_for(of, name.get(self.name), claim, self.counts)?;
        for set in nsec.iter().chain([&signatures]) {
            put_within(self.reply, section, set, self.owner, ttl)?;
        }

        Ok(())
    }

    /// Adds what the parent zone says about a delegation: the DS set, or the proof that there is
    /// none, so that the child zone counts as unsigned (RFC 4035 §3.1.4, RFC 9824 §3.4).
    pub(super) fn add_delegation_proof(&mut self, cut: &Node<'t>, owner: Owner) -> Outcome {
        let Some(signed) = self
            .signed
            .filter(|signed| signed.zone(cut.zone()).is_some())
        else {
            return Ok(());
        };

        let block = signed.block(cut).ok_or(Stop::Unsigned)?;
        let (set, signatures) = match cut.set(RecordType::DS) {
            Some(ds) => (ds, block.signature(RecordType::DS).ok_or(Stop::Unsigned)?),
            None => block.denial(RecordType::DS).ok_or(Stop::Unsigned)?,
        };
        self.put_within(Section::Authority, &set, owner, u32::MAX)?;
        self.put_within(Section::Authority, &signatures, owner, u32::MAX)
            .map(drop)
    }

    /// Adds the signatures over addresses in the additional section. Addresses that have none come
    /// from another zone and need none. `None` if the signatures do not fit.
    pub(super) fn add_glue_signatures(
        &mut self,
        node: &Node<'t>,
        rtype: RecordType,
        at: usize,
    ) -> Option<()> {
        let Some(block) = self.signed.and_then(|signed| signed.block(node)) else {
            return Some(());
        };
        match block.signature(rtype) {
            Some(signatures) => self.reply.put_glue(&signatures, at, node.name()),
            None => Some(()),
        }
    }
}

/// Length of the current name in [`Walk::name`].
#[derive(Clone, Copy)]
struct Expanded(usize);

impl Expanded {
    fn get(self, name: &[u8]) -> &[u8] {
        name.get(..self.0).unwrap_or_default()
    }
}

/// Adds a set with a TTL of at most `ttl_max`. Returns its offset in the reply.
fn put_within(
    reply: &mut Reply<'_>,
    section: Section,
    set: &Set<'_>,
    owner: Owner,
    ttl_max: u32,
) -> Result<usize, Stop> {
    let at = reply.put_set(section, set, owner).ok_or(Stop::Truncated)?;
    if ttl_max < u32::from_be_bytes(set.ttl()) {
        for start in set.starts() {
            reply.patch(at + start + TTL_AT, &ttl_max.to_be_bytes());
        }
    }
    Ok(at)
}

/// The type bitmap of an NSEC record.
fn bitmap<'t>(nsec: &Set<'t>) -> Option<&'t [u8]> {
    let nsec = nsec.first_data();
    nsec.get(name_len(nsec)?..)
}
