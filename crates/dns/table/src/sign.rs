//! Signs everything in an image that does not depend on questions, in advance.
//!
//! Sets that combine several regions of a service may be signed only when its answers are compiled,
//! and names that do not exist are signed when they are asked for. This file signs all the rest.
//! With a million records that takes a while, so the work is divided into shares that do not depend
//! on one another. An update signs only the names that it has changed, and the SOA record.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Named, ServiceId, Timestamp};
use pointsman_config::{Records, Service};
use pointsman_policy::PoolAddresses;
use pointsman_policy::{Audience, Choice, Pick};
use pointsman_sign::{
    Account, SetName, SignatureCache, Signer, Validity, ZoneKeys, push_bitmap, push_nsec,
};
use pointsman_transfer::{Serial, TransferRecords as RecordList, soa_with_serial};
use pointsman_wire::{NameMap, RecordType};

use super::answers::Answers;
use super::canonical::Canonical;
use super::image::Image;
use super::node::{Flags, Node};
use super::set::Set;
use super::signed::{BlockWriter, FileSignatures, Kind, SetDigest, Signed, SignedPart, SignedZone};
use super::union::likely_answers;
use super::union::{UnionSigner, original_ttl, unions};
use super::zone::Changed;

const ADDRESSES: [RecordType; 2] = [RecordType::A, RecordType::AAAA];

/// Shortest time between two renewals of signatures, whatever the configuration says.
const RENEWAL_MIN: Duration = Duration::from_secs(1);

/// A signing job: what is to be signed, with which keys, and for which time.
pub struct Signing<'a> {
    image: &'a Image,
    services: &'a Named<ServiceId, Service>,
    zones: Vec<Option<SignedZone>>,
    /// What is to be signed, with the number of its zone.
    items: Vec<(u16, Item<'a>)>,
    now: Timestamp,
    kept: Option<Arc<SignatureCache>>,
}

#[derive(Clone, Copy)]
enum Item<'a> {
    /// The node at this offset of the zone's file.
    File(u32),
    Updated(&'a Changed),
}

/// The result of one share of a [`Signing`].
#[derive(Default)]
pub struct Share {
    zones: Vec<ZoneShare>,
    account: Account,
}

/// An updated name, and its signatures.
type SignedName = (Box<[u8]>, Box<[u8]>);

#[derive(Default)]
struct ZoneShare {
    number: u16,
    part: SignedPart,
    updated: Vec<SignedName>,
    unions: Vec<(SetDigest, Box<[u8]>)>,
}

impl<'a> Signing<'a> {
    /// Prepares to sign the zones that have keys and could be loaded; `None` if there are none.
    pub fn new(
        image: &'a Image,
        services: &'a Named<ServiceId, Service>,
        keys: &[Arc<ZoneKeys>],
        now: Timestamp,
    ) -> Option<Self> {
        let mut zones: Vec<Option<SignedZone>> = vec![None; image.zones.len()];
        for keys in keys {
            let Some(number) = image.zone(keys.zone().as_wire()).map(usize::from) else {
                continue;
            };

            let zone = &image.zones[number];
            let renewed_after = keys.times().renewed_after().max(RENEWAL_MIN);
            zones[number] = (!zone.file.is_vacant).then(|| SignedZone {
                keys: Arc::clone(keys),
                validity: Validity::from(now, keys.times()),
                negative_ttl: u32::from_be_bytes(zone.apex().negative.ttl()),
                image: Arc::clone(zone),
                file: Arc::default(),
                updated: NameMap::default(),
                soa: None,
                made_at: now,
                renew_at: now.checked_add(renewed_after).unwrap_or(Timestamp::MAX),
            });
        }

        let signed = image
            .zones
            .iter()
            .filter(|zone| zones[usize::from(zone.number)].is_some());

        // Names below a delegation and names that updates have replaced are signed too: an update
        // can bring them back.
        let items = signed.flat_map(|zone| {
            let file =
                Node::all(&zone.file.octets, zone.number, false).map(|node| Item::File(node.at));
            file.chain(
                zone.changed
                    .iter()
                    .map(|(_, changed)| Item::Updated(changed)),
            )
            .map(|item| (zone.number, item))
        });
        let items = items.collect();
        zones.iter().any(Option::is_some).then_some(Self {
            image,
            services,
            zones,
            items,
            now,
            kept: None,
        })
    }

    /// Reuses these earlier signatures instead of making them again.
    #[must_use]
    pub fn with_cache(self, kept: Arc<SignatureCache>) -> Self {
        Self {
            kept: Some(kept),
            ..self
        }
    }

    /// Keeps the signatures of the zones that `earlier` has signed from the very same file and with
    /// the same keys.
    #[must_use]
    pub fn reusing(mut self, earlier: &Signed) -> Self {
        let mut is_reused = vec![false; self.zones.len()];
        for (nth, (zone, old)) in self.zones.iter_mut().zip(&earlier.zones).enumerate() {
            let (Some(zone), Some(old)) = (zone, old) else {
                continue;
            };
            if Arc::ptr_eq(&zone.image.file, &old.image.file) && zone.keys == old.keys {
                *zone = (**old).clone();
                is_reused[nth] = true;
            }
        }

        self.items
            .retain(|(zone, _)| !is_reused[usize::from(*zone)]);
        self
    }

    /// Whether anything is left to sign.
    pub fn has_work(&self) -> bool {
        !self.items.is_empty()
    }

    /// Signs share `nth` of `of` shares. They may be signed at the same time.
    pub fn part(&self, nth: usize, of: usize) -> Share {
        let each = self.items.len().div_ceil(of.max(1)).max(1);
        let mut work = Work::new(
            self.services,
            self.kept
                .clone()
                .map_or_else(Tools::default, Tools::knowing),
        );
        let mut share = Share::default();
        let items = self.items.chunks(each).nth(nth).unwrap_or_default();
        for items in items.chunk_by(|one, other| one.0 == other.0) {
            let number = items[0].0;
            let Some(zone) = &self.zones[usize::from(number)] else {
                continue;
            };

            let mut made = ZoneShare {
                number,
                ..ZoneShare::default()
            };
            for (_, item) in items {
                match item {
                    Item::File(at) => {
                        work.node(
                            zone,
                            &Node::new(&zone.image.file.octets, *at, number, false),
                        );
                        made.part.push(*at, &work.block);
                    }
                    Item::Updated(changed) => {
                        let name = Node::new(&changed.octets, 0, number, true).name();
                        made.updated
                            .push((name.into(), work.updated(zone, changed)));
                    }
                }
            }

            made.part.octets.shrink_to_fit();
            made.unions = std::mem::take(&mut work.unions);
            share.zones.push(made);
        }

        share.account = work.tools.signer.account();
        share.account.add(work.tools.union.account());
        share
    }

    /// Joins the shares, which must be in order.
    pub fn finish(self, shares: Vec<Share>) -> Signed {
        self.accounted(shares).0
    }

    /// Like [`Signing::finish`], but also reports how many signatures were reused and how many are
    /// new.
    pub fn accounted(mut self, mut shares: Vec<Share>) -> (Signed, Account) {
        let mut account = Account::default();
        shares
            .iter_mut()
            .for_each(|share| account.add(std::mem::take(&mut share.account)));
        let due = account
            .due_in
            .map(|seconds| Duration::from_secs(seconds.into()).max(RENEWAL_MIN));
        let due = due
            .and_then(|due| self.now.checked_add(due).ok())
            .unwrap_or(Timestamp::MAX);
        for ZoneShare {
            number,
            part,
            updated,
            unions,
        } in shares.into_iter().flat_map(|share| share.zones)
        {
            let Some(zone) = &mut self.zones[usize::from(number)] else {
                continue;
            };

            let file: &mut FileSignatures =
                Arc::get_mut(&mut zone.file).expect("this job has created it");
            file.parts
                .extend(Some(part).filter(|part| !part.is_empty()));
            file.unions.extend(unions);
            updated
                .into_iter()
                .for_each(|(name, blocks)| zone.updated.set(&name, Some(blocks)));
            zone.renew_at = zone.renew_at.min(due);
        }

        let zones = self
            .zones
            .into_iter()
            .map(|zone| zone.map(Arc::new))
            .collect();
        let mut signed = Signed {
            zones,
            epoch: self.now.as_nanosecond() as u64,
        };
        signed.follow(self.image, self.services);
        (signed, account)
    }
}

impl Signed {
    /// Signs the names that updates have changed since these signatures were made. The image must
    /// have the same files.
    pub fn follow(&mut self, image: &Image, services: &Named<ServiceId, Service>) {
        let mut work = Work::new(services, Tools::default());
        for (zone, new) in self.zones.iter_mut().zip(&image.zones) {
            let Some(zone) = zone.as_mut().filter(|zone| !Arc::ptr_eq(&zone.image, new)) else {
                continue;
            };

            let zone = Arc::make_mut(zone);
            let old = std::mem::replace(&mut zone.image, Arc::clone(new));
            zone.negative_ttl = u32::from_be_bytes(new.apex().negative.ttl());
            for name in new.changed.changed_names(&old.changed, usize::MAX) {
                let blocks = new
                    .changed
                    .get(name)
                    .map(|changed| work.updated(zone, changed));
                zone.updated.set(name, blocks);
                zone.soa.take_if(|_| name.len() == new.apex_len);
            }
        }
    }

    /// Whether these are the signatures of this very version of the zones.
    pub fn is_for(&self, image: &Image) -> bool {
        self.zones.iter().zip(&image.zones).all(|(zone, new)| {
            zone.as_ref()
                .is_none_or(|zone| Arc::ptr_eq(&zone.image, new))
        })
    }

    /// Whether [`Signed::follow`] would sign more than this many names.
    pub fn lags_by_more_than(&self, names: usize, image: &Image) -> bool {
        let zones = self
            .zones
            .iter()
            .zip(&image.zones)
            .filter_map(|(zone, new)| Some((zone.as_ref()?, new)));
        zones
            .map(|(zone, new)| {
                new.changed
                    .changed_names(&zone.image.changed, names + 1)
                    .len()
            })
            .sum::<usize>()
            > names
    }

    /// Signs the SOA records of the zones whose serial is not that of the image. `serial` returns
    /// it for those.
    pub fn renumber(self: &mut Arc<Self>, image: &Image, serial: impl Fn(u16) -> Option<Serial>) {
        for number in 0..self.zones.len() as u16 {
            let Some(zone) = self.zone(number) else {
                continue;
            };

            let wanted = serial(number);
            if zone.soa.as_ref().map(|(signed, _)| *signed) == wanted {
                continue;
            }

            let soa = wanted.map(|wanted| {
                (
                    wanted,
                    sign_soa(zone, &soa_with_serial(&image.soa(number), wanted)),
                )
            });
            if let Some(zone) = &mut Arc::make_mut(self).zones[usize::from(number)] {
                Arc::make_mut(zone).soa = soa;
            }
        }
    }
}

/// The RRSIG records over an SOA record.
fn sign_soa(zone: &SignedZone, soa: &[u8]) -> Arc<[u8]> {
    let mut signatures = Vec::new();
    for soa in RecordList(soa) {
        let name = SetName {
            owner: soa.owner(),
            rtype: RecordType::SOA,
            ttl: soa.ttl(),
        };
        Signer::default().sign(
            &zone.keys,
            name,
            std::iter::once(soa.rdata()),
            zone.validity,
            |head, signature| {
                super::push_record(
                    &mut signatures,
                    RecordType::RRSIG,
                    name.ttl,
                    &[head, signature],
                );
            },
        );
    }

    signatures.into()
}

/// The record types that a service provides in any of its regions. An alias target may have
/// addresses of either family.
fn dynamic_types(service: &Service) -> BTreeSet<RecordType> {
    let given = service
        .answers
        .values()
        .flat_map(Records::sets)
        .map(|(rtype, _)| rtype);
    let followed: &[_] = if service.aliases.is_empty() {
        &[]
    } else {
        &ADDRESSES
    };
    given.chain(followed.iter().copied()).collect()
}

/// Signs one node after the other.
struct Work<'a> {
    services: &'a Named<ServiceId, Service>,
    unions: Vec<(SetDigest, Box<[u8]>)>,
    /// The block of the last node.
    block: BlockWriter,
    tools: Tools,
}

/// Signers and buffers, reused for each node.
#[derive(Default)]
struct Tools {
    signer: Signer,
    canonical: Canonical,
    nsec: Vec<u8>,
    types: Vec<RecordType>,
    union: UnionSigner,
}

impl Tools {
    fn knowing(kept: Arc<SignatureCache>) -> Self {
        let signer = Signer::with_cache(Arc::clone(&kept));
        Self {
            signer,
            union: UnionSigner::knowing(kept),
            ..Self::default()
        }
    }
}

impl<'a> Work<'a> {
    fn new(services: &'a Named<ServiceId, Service>, tools: Tools) -> Self {
        Self {
            services,
            unions: Vec::new(),
            block: BlockWriter::default(),
            tools,
        }
    }

    /// The blocks of a name that updates have changed.
    fn updated(&mut self, zone: &SignedZone, changed: &Changed) -> Box<[u8]> {
        let mut blocks = Vec::new();
        for node in
            Node::all(&changed.octets, zone.image.number, true).skip(usize::from(!changed.exists))
        {
            self.node(zone, &node);
            self.block.write(node.at, &mut blocks);
        }
        blocks.into()
    }

    fn node(&mut self, zone: &SignedZone, node: &Node<'_>) {
        let flags = node.flags();
        self.block.clear();
        let mut types = std::mem::take(&mut self.tools.types);
        types.clear();
        for set in node.sets() {
            let is_ours = !flags.has(Flags::CUT) || set.rtype == RecordType::DS;
            if is_ours {
                self.set(zone, node, &set);
            }
            if is_ours || set.rtype == RecordType::NS {
                types.push(set.rtype);
            }
        }

        if flags.has(Flags::APEX) {
            self.keys(zone, node, &mut types);
        }

        let services = self.services;
        let dynamic = match node.service() {
            Some(id) => {
                self.service(zone, node, &services[id]);
                dynamic_types(&services[id])
            }
            None if flags.has(Flags::ALIAS) => ADDRESSES.into(),
            None => BTreeSet::new(),
        };

        self.denials(zone, node, dynamic, &mut types);
        self.tools.types = types;
    }

    fn set(&mut self, zone: &SignedZone, node: &Node<'_>, set: &Set<'_>) {
        let name = SetName {
            owner: node.name(),
            rtype: set.rtype,
            ttl: u32::from_be_bytes(set.ttl()),
        };
        let Tools {
            signer, canonical, ..
        } = &mut self.tools;
        canonical.take(node.name(), set);
        self.block.begin(Kind::Signature, set.rtype);
        let block = &mut self.block;
        signer.sign(
            &zone.keys,
            name,
            canonical.rdatas(),
            zone.validity,
            |head, signature| {
                block.record(RecordType::RRSIG, name.ttl, &[head, signature]);
            },
        );
    }

    /// Adds and signs the sets that publish the zone's keys.
    fn keys(&mut self, zone: &SignedZone, node: &Node<'_>, types: &mut Vec<RecordType>) {
        let keys = &zone.keys;
        for (rtype, rdatas) in [
            (RecordType::DNSKEY, keys.dnskeys()),
            (RecordType::CDS, keys.cds()),
            (RecordType::CDNSKEY, keys.cdnskeys()),
        ] {
            if rdatas.is_empty() {
                continue;
            }

            types.push(rtype);
            let name = SetName {
                owner: node.name(),
                rtype,
                ttl: keys.dnskey_ttl(),
            };
            let block = &mut self.block;
            block.begin(Kind::Set, rtype);
            for rdata in rdatas {
                block.record(rtype, name.ttl, &[rdata]);
            }

            block.begin(Kind::Signature, rtype);
            let rdatas = rdatas.iter().map(|rdata| &**rdata);
            self.tools
                .signer
                .sign(keys, name, rdatas, zone.validity, |head, signature| {
                    block.record(RecordType::RRSIG, name.ttl, &[head, signature]);
                });
        }
    }

    /// Signs a service's possible answers region by region, so that a flip does not wait for a
    /// signature. It also signs the [`likely_answers`]. Services with alias targets are signed once
    /// the addresses are known (see `union`).
    fn service(&mut self, zone: &SignedZone, node: &Node<'_>, service: &Service) {
        if !service.aliases.is_empty() {
            return;
        }

        let regions: Vec<_> = service.answers.keys().copied().collect();
        let ttl = original_ttl(service);
        let audience = Audience::unlocated(service);
        let whole = PoolAddresses::default();
        for region in regions
            .iter()
            .filter(|region| whole.is_as_configured(service, **region))
        {
            let answers =
                Answers::compile(service, &audience, &Choice::of(Pick::certain(*region), ttl));
            for (id, set) in answers.sets() {
                let Ok(id) = u16::try_from(id.0) else {
                    continue;
                };

                let name = SetName {
                    owner: node.name(),
                    rtype: set.rtype,
                    ttl,
                };
                let Tools {
                    signer, canonical, ..
                } = &mut self.tools;
                canonical.take(node.name(), &set);
                let block = &mut self.block;
                block.begin(Kind::Drawn, RecordType(id));
                signer.sign(
                    &zone.keys,
                    name,
                    canonical.rdatas(),
                    zone.validity,
                    |head, signature| {
                        block.record(RecordType::RRSIG, ttl, &[head, signature]);
                    },
                );
            }
        }

        let mut seen = BTreeSet::new();
        for answers in likely_answers(service, &whole) {
            for (_, set) in unions(service, &answers) {
                let Tools { union, .. } = &mut self.tools;
                let digest = union.take(node.name(), ttl, &set);
                if !seen.insert(digest) {
                    continue;
                }
                let records = union.sign(zone, node.name(), ttl, set.rtype);
                self.unions.push((digest, records));
            }
        }
    }

    /// Makes the NSEC records that deny types at a name. For a service's name, such a record lists
    /// every type that the service may ever provide, except the one that a question found missing.
    /// So what a cache concludes about the other types stays true after the next flip, and what it
    /// concludes about the missing one lasts no longer than the service's TTL. CNAME is never
    /// listed: with it, the record would prove nothing about other types (RFC 6840 §4.3).
    fn denials(
        &mut self,
        zone: &SignedZone,
        node: &Node<'_>,
        dynamic: BTreeSet<RecordType>,
        types: &mut Vec<RecordType>,
    ) {
        types.extend(dynamic.iter().filter(|rtype| **rtype != RecordType::CNAME));
        self.denial(
            zone,
            node,
            types,
            (Kind::Set, Kind::Signature, RecordType::NSEC),
        );
        for lacking in dynamic
            .into_iter()
            .filter(|rtype| *rtype != RecordType::CNAME)
        {
            let mut types: Vec<_> = types
                .iter()
                .copied()
                .filter(|rtype| *rtype != lacking)
                .collect();
            self.denial(
                zone,
                node,
                &mut types,
                (Kind::Lack, Kind::LackSignature, lacking),
            );
        }
    }

    fn denial(
        &mut self,
        zone: &SignedZone,
        node: &Node<'_>,
        types: &mut Vec<RecordType>,
        (kind, signature_kind, rtype): (Kind, Kind, RecordType),
    ) {
        let Tools { signer, nsec, .. } = &mut self.tools;
        let mut bitmap = Vec::new();
        push_bitmap(types, &mut bitmap);
        nsec.clear();
        push_nsec(node.name(), &bitmap, nsec);
        let name = SetName {
            owner: node.name(),
            rtype: RecordType::NSEC,
            ttl: zone.negative_ttl,
        };
        let block = &mut self.block;
        block.begin(kind, rtype);
        block.record(RecordType::NSEC, name.ttl, &[nsec]);
        block.begin(signature_kind, rtype);
        signer.sign(
            &zone.keys,
            name,
            std::iter::once(&nsec[..]),
            zone.validity,
            |head, signature| {
                block.record(RecordType::RRSIG, name.ttl, &[head, signature]);
            },
        );
    }
}
