//! Encodes a choice as [`Answers`](super::Answers): which records, how likely, for which clients.
//! The format is described there.

use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;

use pointsman_base::RegionId;
use pointsman_config::{Records, Service};
use pointsman_policy::PoolAddresses;
use pointsman_policy::{Audience, Choice, Offer, Pick, Portion, StickyPick};
use pointsman_wire::RecordType;

use super::answers::{
    Answers, Decision, ENTRY, HEAD, PART, STICKY_HEAD, SetId, TAKES_SUBNETS, WEIGHTED_HEAD,
    type_bit,
};
use super::buckets::{BucketTable, Buckets};
use super::set::{FRAME, push_record};

/// Maximum number of records of one type in an answer, so that the answer fits in a TCP message.
const RECORDS_MAX: usize = 2000;

/// Makes [`Answers`]. It is kept from flip to flip, because it caches results and reuses its
/// buffers.
#[derive(Debug, Default)]
pub struct Compiler {
    buckets: Buckets,
    scratch: Scratch,
}

/// Buffers for the answers of one service. They are reused, because a flip may change thousands of
/// services.
#[derive(Debug, Default)]
struct Scratch {
    entries: Vec<u8>,
    draws: Vec<u8>,
    records: Vec<u8>,
    /// The variants made so far: the range of their regions in `regions`, and the decision that
    /// leads to each.
    variants: Vec<(std::ops::Range<usize>, Decision)>,
    regions: Vec<RegionId>,
    outcomes: Vec<Decision>,
    octets: Vec<u8>,
    tables: Vec<BucketTable>,
}

impl Scratch {
    fn clear(&mut self) {
        let Self {
            entries,
            draws,
            records,
            variants,
            regions,
            outcomes,
            octets,
            tables,
        } = self;
        [entries, draws, records, octets]
            .into_iter()
            .for_each(Vec::clear);
        variants.clear();
        regions.clear();
        outcomes.clear();
        tables.clear();
    }
}

impl Compiler {
    /// Encodes what a service answers by this choice, which was made for this audience.
    /// [`Pick::answerable`] has the rules.
    pub fn answers(
        &mut self,
        service: &Service,
        audience: &Arc<Audience>,
        choice: &Choice,
    ) -> Answers {
        let octets = Encoding::new(self, service, choice).encode(choice);
        let audience = audience.narrows(choice).then(|| Arc::clone(audience));
        Answers::new(octets, audience, self.buckets.shared(&self.scratch.tables))
    }
}

impl Answers {
    /// Encodes the answers of a service for this choice, with a [`Compiler`] that is used only
    /// once.
    pub fn compile(service: &Service, audience: &Arc<Audience>, choice: &Choice) -> Answers {
        Compiler::default().answers(service, audience, choice)
    }
}

/// The answers of one service while they are encoded.
struct Encoding<'s> {
    buckets: &'s mut Buckets,
    scratch: &'s mut Scratch,
    service: &'s Service,
    addresses: &'s PoolAddresses,
    ttl: u32,
    next_union: u32,
}

impl<'s> Encoding<'s> {
    fn new(compiler: &'s mut Compiler, service: &'s Service, choice: &'s Choice) -> Self {
        let next_union = service
            .answers
            .values()
            .map(|records| records.sets().len() as u32)
            .sum();
        let Compiler { buckets, scratch } = compiler;
        scratch.clear();
        Self {
            buckets,
            scratch,
            service,
            addresses: &choice.addresses,
            ttl: choice.ttl,
            next_union,
        }
    }

    fn encode(mut self, choice: &Choice) -> Arc<[u8]> {
        for outcome in &choice.outcomes {
            let service = self.service;
            let pick = outcome
                .pick
                .answerable(service.answers.keys().copied(), &|id| {
                    Offer::of(service, id)
                });
            let decision = self.decide(&pick);
            self.scratch.outcomes.push(decision);
        }

        let Scratch {
            entries,
            draws,
            records,
            outcomes,
            octets,
            ..
        } = &mut *self.scratch;
        let root = match choice.classes.as_slice() {
            [] => outcomes
                .first()
                .copied()
                .unwrap_or(Decision::nothing(Decision::SERVFAIL)),
            classes => {
                let decision = Decision::draw(Decision::CLASSES, draws.len());
                let each = classes
                    .iter()
                    .map(|outcome| outcomes[usize::from(*outcome)].0);
                draws.extend(each.flat_map(u32::to_ne_bytes));
                decision
            }
        };

        let given = self.service.answers.values().flat_map(Records::sets);

        // Addresses always come from the service, so that a name never has some from the service
        // and some from the zone.
        let addresses = type_bit(RecordType::A) | type_bit(RecordType::AAAA);
        let mut types = given.fold(addresses, |types, (rtype, _)| types | type_bit(rtype));
        if self.service.ecs {
            types |= TAKES_SUBNETS;
        }

        let draws_at = HEAD + entries.len();
        let records_at = draws_at + draws.len();
        let sets = entries.len() / ENTRY;
        let head = [
            self.ttl,
            types,
            sets as u32,
            root.0,
            draws_at as u32,
            records_at as u32,
        ];
        octets.extend(head.map(u32::to_ne_bytes).as_flattened());
        [entries, draws, records]
            .into_iter()
            .for_each(|part| octets.extend_from_slice(part));
        Arc::from(octets.as_slice())
    }

    /// The decision for an answerable pick.
    fn decide(&mut self, pick: &Pick) -> Decision {
        match pick {
            Pick::Nodata => Decision::nothing(Decision::NODATA),
            Pick::Servfail => Decision::nothing(Decision::SERVFAIL),
            Pick::One(shares) => self.weighted(shares, |this, region| this.variant(&[*region])),
            Pick::All(regions) => {
                let mut regions = regions.clone();
                regions.sort_unstable();
                regions.dedup();
                self.variant(&regions)
            }
            Pick::Weighted(parts) => self.weighted(parts, Self::decide),
            Pick::Sticky(sticky) => self.sticky(sticky),
            Pick::Ranked(parts) => self.ranked(parts),
        }
    }

    /// A draw by the client's rank.
    fn ranked(&mut self, parts: &[(Portion, Pick)]) -> Decision {
        let parts: Vec<_> = parts
            .iter()
            .map(|(end, pick)| [end.ranks().into(), self.decide(pick).0])
            .collect();
        let decision = Decision::draw(Decision::RANKED, self.scratch.draws.len());
        self.scratch.draws.extend(
            parts
                .as_flattened()
                .iter()
                .flat_map(|number| number.to_ne_bytes()),
        );
        decision
    }

    /// A draw that binds each client to one of several picks.
    fn sticky(&mut self, sticky: &StickyPick) -> Decision {
        let (candidates, decisions): (Vec<_>, Vec<_>) = sticky
            .among
            .iter()
            .map(|(name, weight, pick)| ((*name, *weight), self.decide(pick)))
            .unzip();
        let table = self.scratch.tables.len() as u32;
        self.scratch.tables.push(self.buckets.of(&candidates));
        let decision = Decision::draw(Decision::STICKY, self.scratch.draws.len());
        self.scratch
            .draws
            .reserve(STICKY_HEAD + decisions.len() * 4);
        self.scratch.draws.extend(sticky.salt.to_ne_bytes());
        self.scratch
            .draws
            .extend([sticky.prefix.ipv4, sticky.prefix.ipv6]);
        self.scratch.draws.extend(table.to_ne_bytes());
        self.scratch.draws.extend(
            decisions
                .iter()
                .flat_map(|decision| decision.0.to_ne_bytes()),
        );
        decision
    }

    /// A weighted random choice among these parts. A single part needs no draw.
    fn weighted<P>(
        &mut self,
        parts: &[(P, u32)],
        decide: impl Fn(&mut Self, &P) -> Decision,
    ) -> Decision {
        if let [(only, _)] = parts {
            return decide(self, only);
        }

        let parts: Vec<_> = parts
            .iter()
            .map(|(part, share)| (*share, decide(self, part)))
            .collect();
        let decision = Decision::draw(Decision::WEIGHTED, self.scratch.draws.len());
        self.scratch
            .draws
            .reserve(WEIGHTED_HEAD + parts.len() * PART);
        self.scratch
            .draws
            .extend((parts.len() as u32).to_ne_bytes());
        let mut upto = 0u64;
        for (share, decision) in parts {
            upto += u64::from(share);
            self.scratch.draws.extend(upto.to_ne_bytes());
            self.scratch
                .draws
                .extend([decision.0, 0].map(u32::to_ne_bytes).as_flattened());
        }

        decision
    }

    /// The records of these regions, in the order of the regions' ids.
    fn variant(&mut self, regions: &[RegionId]) -> Decision {
        let Scratch {
            variants,
            regions: known,
            ..
        } = &*self.scratch;
        if let Some((_, there)) = variants
            .iter()
            .find(|(those, _)| known[those.clone()] == *regions)
        {
            return *there;
        }

        let decision = if regions
            .iter()
            .any(|region| !self.addresses.is_as_configured(self.service, *region))
        {
            self.weighted(
                &self.addresses.subsets(self.service, regions),
                |this, records| this.subset(records, regions),
            )
        } else {
            self.fixed(regions)
        };

        let from = self.scratch.regions.len();
        self.scratch.regions.extend_from_slice(regions);
        self.scratch
            .variants
            .push((from..self.scratch.regions.len(), decision));
        decision
    }

    /// The variant of regions that answer with their configured records.
    fn fixed(&mut self, regions: &[RegionId]) -> Decision {
        let first = self.scratch.entries.len() / ENTRY;
        match regions {
            [region] => {
                let service = self.service;
                let numbers = self.first_set(*region)..;
                for (id, (rtype, rdatas)) in numbers.zip(service.answers[region].sets()) {
                    self.set(rtype, rdatas.iter().map(|rdata| &**rdata), id);
                    self.sources(rtype, regions);
                }
            }
            _ => {
                let service = self.service;
                let sets = regions
                    .iter()
                    .filter_map(|region| service.answers.get(region));
                let types: BTreeSet<RecordType> = sets
                    .clone()
                    .flat_map(Records::sets)
                    .map(|(rtype, _)| rtype)
                    .collect();
                for rtype in types {
                    let mut seen = HashSet::new();
                    let rdatas = sets
                        .clone()
                        .filter_map(|records| records.set(rtype))
                        .flatten();
                    let id = self.next_union;
                    self.next_union += 1;
                    self.set(
                        rtype,
                        rdatas
                            .map(|rdata| &**rdata)
                            .filter(|rdata| seen.insert(*rdata)),
                        id,
                    );
                    self.sources(rtype, regions);
                }
            }
        }

        let count = self.scratch.entries.len() / ENTRY - first;
        Decision::variant(first, count)
    }

    /// One of the variants of regions with pools. Its sets are numbered like those that combine
    /// regions.
    fn subset(&mut self, records: &Records, regions: &[RegionId]) -> Decision {
        let first = self.scratch.entries.len() / ENTRY;
        for (rtype, rdatas) in records.sets() {
            self.set(rtype, rdatas.iter().map(|rdata| &**rdata), self.next_union);
            self.next_union += 1;
            self.sources(rtype, regions);
        }
        Decision::variant(first, records.sets().len())
    }

    /// Appends to the last set which of these regions have records in it. `regions` must be sorted.
    fn sources(&mut self, rtype: RecordType, regions: &[RegionId]) {
        let octets = &mut self.scratch.records;
        let count_at = octets.len();
        let mut count = 0u16;
        octets.extend([0; 2]);
        for (position, (region, records)) in self.service.answers.iter().enumerate() {
            if regions.binary_search(region).is_ok() && records.set(rtype).is_some() {
                octets.extend((position as u16).to_ne_bytes());
                count += 1;
            }
        }

        octets[count_at..count_at + 2].copy_from_slice(&count.to_ne_bytes());
    }

    /// The [`SetId`] of a region's first set.
    fn first_set(&self, region: RegionId) -> u32 {
        let before = self.service.answers.range(..region);
        before.map(|(_, records)| records.sets().len() as u32).sum()
    }

    fn set<'r>(&mut self, rtype: RecordType, rdatas: impl Iterator<Item = &'r [u8]>, id: u32) {
        let start = self.scratch.records.len();
        let mut count = 0u16;
        for rdata in rdatas.take(RECORDS_MAX) {
            // A set must fit a message as a whole.
            if self.scratch.records.len() - start + FRAME + rdata.len() > usize::from(u16::MAX) {
                break;
            }
            push_record(&mut self.scratch.records, rtype, self.ttl, &[rdata]);
            count += 1;
        }

        self.scratch
            .entries
            .extend([rtype.0, count].map(u16::to_ne_bytes).as_flattened());
        let SetId(id) = SetId(id);
        let numbers = [
            id,
            start as u32,
            (self.scratch.records.len() - start) as u32,
        ];
        self.scratch
            .entries
            .extend(numbers.map(u32::to_ne_bytes).as_flattened());
    }
}
