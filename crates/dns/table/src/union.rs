//! Signatures over sets that combine several regions of a service: the answers of `all`, and of
//! `serve_all` when all regions are down. The answers of services with alias targets are signed
//! here too.
//!
//! Which regions are combined is known only when a flip happens, and which addresses a target has
//! only when it was asked for. When answers are compiled, each such set is therefore looked up by
//! its content, among those that were signed in advance and those signed since. Only a set that is
//! new is signed then.

use std::collections::HashMap;
use std::sync::Arc;

use pointsman_base::RegionId;
use pointsman_config::{Records, Service};
use pointsman_policy::{Audience, Choice, Pick, PoolAddresses};
use pointsman_sign::{Account, SetName, SignatureCache, Signer};
use pointsman_wire::RecordType;
use ring::digest::{Context, SHA256};

use super::answers::{Answers, SetId};
use super::canonical::Canonical;
use super::image::Image;
use super::set::{Set, push_record};
use super::signed::{BlockWriter, Kind, SetDigest, Signed, SignedPart, SignedZone};

/// How many sets are remembered beyond those signed in advance: at 150 octets each, 15 MB. When
/// there are more, all are forgotten, and signed again when they are needed.
const MADE_MAX: usize = 100_000;

/// Up to this number of regions, each combination of all regions but one is signed in advance.
const BUT_ONE_MAX: usize = 8;

/// Makes and remembers signatures over sets that combine regions.
#[derive(Debug, Default)]
pub struct Unions {
    made: Signatures,
    /// For pools that lack addresses, by [`Service::salt`], which a reload does not change.
    pub(super) of_pools: HashMap<u64, Signatures>,
    /// The [`Signed::epoch`] that the remembered signatures belong to.
    epoch: u64,
    signer: UnionSigner,
}

impl Unions {
    /// The signatures over those sets of these answers that combine regions, at each name of the
    /// service; `None` if there are none.
    pub fn compile(
        &mut self,
        image: &Image,
        signed: &Signed,
        service: &Service,
        answers: &Answers,
    ) -> Option<Arc<SignedPart>> {
        unions(service, answers).next()?;
        if self.epoch != signed.epoch() || self.made.len() > MADE_MAX {
            self.made.clear();
            self.epoch = signed.epoch();
        }

        let ttl = original_ttl(service);
        let mut part = SignedPart::default();
        let mut block = BlockWriter::default();
        for (nth, (name, _)) in service.names.iter().enumerate() {
            let name = name.as_wire();
            let Some(zone) = image
                .layout
                .zone_of(name)
                .and_then(|zone| signed.zone(zone))
            else {
                continue;
            };

            block.clear();
            for (id, set) in unions(service, answers) {
                let Ok(id) = u16::try_from(id.0) else {
                    continue;
                };

                let digest = self.signer.take(name, ttl, &set);
                let signer = &mut self.signer;
                let records = zone
                    .file
                    .unions
                    .get(&digest)
                    .or_else(|| self.of_pools.get(&service.salt)?.get(&digest))
                    .map(|records| &**records)
                    .unwrap_or_else(|| {
                        self.made
                            .entry(digest)
                            .or_insert_with(|| signer.sign(zone, name, ttl, set.rtype))
                    });
                block.entry(
                    Kind::Drawn,
                    id,
                    records,
                    zone.keys.zone_signers().len() as u16,
                );
            }

            part.push(nth as u32, &block);
        }

        (!part.is_empty()).then(|| Arc::new(part))
    }
}

/// The answers with pools or several regions that are signed before a flip needs them: each pool,
/// all regions together and, with up to [`BUT_ONE_MAX`] regions, all but one. There are too many
/// combinations to sign them all.
pub(super) fn likely_answers(service: &Service, addresses: &PoolAddresses) -> Vec<Answers> {
    let regions: Vec<RegionId> = service.answers.keys().copied().collect();
    let left_out: &[_] = if (3..=BUT_ONE_MAX).contains(&regions.len()) {
        &regions
    } else {
        &[]
    };
    let but_one = left_out.iter();
    let but_one = but_one.map(|out| {
        regions
            .iter()
            .copied()
            .filter(|region| region != out)
            .collect()
    });
    let picks = but_one
        .chain([regions.clone()])
        .map(Pick::All)
        .chain(service.pools.keys().map(|it| Pick::certain(*it)));
    let audience = Audience::unlocated(service);
    let choices = picks.map(|pick| Choice {
        addresses: addresses.clone(),
        ..Choice::of(pick, original_ttl(service))
    });
    choices
        .map(|choice| Answers::compile(service, &audience, &choice))
        .collect()
}

/// RRSIG records, by the set that they cover.
pub(super) type Signatures = HashMap<SetDigest, Box<[u8]>>;

/// The TTL that is signed for a service's sets: the highest that the service ever uses.
pub(super) fn original_ttl(service: &Service) -> u32 {
    u32::try_from(service.ttl.max.as_secs()).unwrap_or(u32::MAX)
}

/// The sets of these answers that combine regions. They are numbered after the sets of single
/// regions. For a service with alias targets this returns all sets, because their addresses change
/// and cannot be signed with the zone.
pub(super) fn unions<'a>(
    service: &Service,
    answers: &'a Answers,
) -> impl Iterator<Item = (SetId, Set<'a>)> + use<'a> {
    let single = if service.aliases.is_empty() {
        service
            .answers
            .values()
            .map(|records: &Records| records.sets().len())
            .sum()
    } else {
        0
    };
    answers
        .sets()
        .filter(move |(id, _)| id.0 as usize >= single)
}

/// Signs sets that combine regions. It is reused for its buffers.
#[derive(Debug, Default)]
pub(super) struct UnionSigner {
    canonical: Canonical,
    signer: Signer,
}

impl UnionSigner {
    /// Reuses these earlier signatures instead of making them again.
    pub(super) fn knowing(kept: Arc<SignatureCache>) -> Self {
        Self {
            signer: Signer::with_cache(kept),
            ..Self::default()
        }
    }

    /// See [`Signer::account`].
    pub(super) fn account(&mut self) -> Account {
        self.signer.account()
    }

    /// Loads a set to be signed, and returns its digest.
    pub(super) fn take(&mut self, owner: &[u8], ttl: u32, set: &Set<'_>) -> SetDigest {
        self.canonical.take(owner, set);
        let mut digest = Context::new(&SHA256);
        digest.update(owner);
        digest.update(&set.rtype.0.to_be_bytes());
        digest.update(&ttl.to_be_bytes());
        for rdata in self.canonical.rdatas() {
            digest.update(&(rdata.len() as u16).to_be_bytes());
            digest.update(rdata);
        }

        digest
            .finish()
            .as_ref()
            .try_into()
            .expect("SHA-256 has 32 octets")
    }

    /// The RRSIG records over the set that was loaded last.
    pub(super) fn sign(
        &mut self,
        zone: &SignedZone,
        owner: &[u8],
        ttl: u32,
        rtype: RecordType,
    ) -> Box<[u8]> {
        let mut records = Vec::new();
        let name = SetName { owner, rtype, ttl };
        self.signer.sign(
            &zone.keys,
            name,
            self.canonical.rdatas(),
            zone.validity,
            |head, signature| {
                push_record(&mut records, RecordType::RRSIG, ttl, &[head, signature]);
            },
        );
        records.into()
    }
}
