//! Turns the addresses of pools into a bounded number of answers.
//!
//! There are too many subsets of N addresses to sign them all, so this is systematic sampling. The
//! addresses lie on a line of length N, each with a stretch of at most 1 that follows its weight.
//! An answer has the addresses under N points that are 1 apart. It changes only where a stretch
//! ends, so there are no more answers than addresses.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::net::IpAddr;

use pointsman_base::RegionId;
use pointsman_config::{Pool, PoolMember, Records, Service};
use pointsman_wire::RecordType;

use crate::MemberSet;

/// The distance between two points.
const UNIT: u64 = 1 << 28;
/// The keys of `ipv4hint` and `ipv6hint` (RFC 9460 §14.3.2), with the type and length of their
/// addresses.
const HINTS: [(u16, RecordType, usize); 2] = [(4, RecordType::A, 4), (6, RecordType::AAAA, 16)];

/// The addresses that a service answers from its pools. The default is all of them.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct PoolAddresses(Box<[(RegionId, MemberSet)]>);

impl PoolAddresses {
    /// `answered`: the members of each pool.
    #[inline]
    pub fn new(service: &Service, answered: impl Fn(&Pool) -> MemberSet) -> Self {
        let each = service.pools.values().map(|pool| (pool, answered(pool)));
        Self(
            each.filter(|(pool, set)| *set != MemberSet::all(pool))
                .map(|(pool, set)| (pool.region, set))
                .collect(),
        )
    }

    /// The members of a pool that may be answered.
    pub fn members<'a>(
        &self,
        pool: &'a Pool,
    ) -> impl Iterator<Item = &'a PoolMember> + Clone + use<'a> {
        self.set(pool).of(pool)
    }

    /// Whether they have a member of this pool that the other addresses lack.
    pub fn exceed(&self, other: &Self, pool: &Pool) -> bool {
        !self.set(pool).is_within(other.set(pool))
    }

    fn set(&self, pool: &Pool) -> MemberSet {
        let own = self.0.iter().find(|(region, _)| *region == pool.region);
        own.map_or_else(|| MemberSet::all(pool), |(_, set)| *set)
    }

    /// All records that a region may answer with.
    pub fn records<'a>(&self, service: &'a Service, region: RegionId) -> Cow<'a, Records> {
        let Some(pool) = service.pools.get(&region) else {
            return service
                .answers
                .get(&region)
                .map(Cow::Borrowed)
                .unwrap_or_default();
        };
        Cow::Owned(with_addresses(
            &service.answers[&region],
            self.members(pool).map(|member| member.address),
        ))
    }

    /// Whether a region answers with exactly its configured records, which need no
    /// [subsets](Self::subsets).
    #[inline]
    pub fn is_as_configured(&self, service: &Service, region: RegionId) -> bool {
        service.pools.get(&region).is_none_or(|pool| {
            let is_whole = |(rtype, rdatas): (RecordType, &[Box<[u8]>])| {
                !rtype.is_binding() && rdatas.len() <= pool.answer_at_most
            };
            self.0.iter().all(|(lacking, _)| *lacking != region)
                && service.answers[&region].sets().all(is_whole)
        })
    }

    /// The answers of regions that serve together, each with its weight.
    pub fn subsets(&self, service: &Service, regions: &[RegionId]) -> Vec<(Records, u32)> {
        let lines = regions.iter().map(|region| {
            let pool = service.pools.get(region)?;
            let family = |is_v4| {
                self.members(pool)
                    .filter(|it| it.address.is_ipv4() == is_v4)
                    .collect()
            };
            Some(
                [true, false]
                    .map(|is_v4| stretches(family(is_v4), pool.answer_at_most))
                    .concat(),
            )
        });
        let lines: Vec<Option<Vec<Stretch>>> = lines.collect();
        let mut points: Vec<u64> = lines
            .iter()
            .flatten()
            .flatten()
            .map(|it| it.start % UNIT)
            .chain([0, UNIT])
            .collect();
        points.sort_unstable();
        points.dedup();
        let subset = |point: u64| {
            let each = regions.iter().zip(&lines).filter_map(|(region, line)| {
                let given = service.answers.get(region)?;
                let Some(line) = line else {
                    return Some(given.clone());
                };

                Some(with_addresses(
                    given,
                    line.iter()
                        .filter(|it| it.covers(point))
                        .map(|it| it.address),
                ))
            });
            each.reduce(united).unwrap_or_default()
        };

        points
            .windows(2)
            .map(|pair| (subset(pair[0]), (pair[1] - pair[0]) as u32))
            .collect()
    }
}

#[derive(Clone, Copy)]
struct Stretch {
    address: IpAddr,
    start: u64,
    length: u64,
}

impl Stretch {
    fn covers(&self, point: u64) -> bool {
        (point + UNIT - self.start % UNIT) % UNIT < self.length
    }
}

/// Lays out one family. An address can be in an answer only once, so the others share what a heavy
/// one cannot take.
fn stretches(mut members: Vec<&PoolMember>, at_most: usize) -> Vec<Stretch> {
    members.sort_by_key(|member| Reverse(member.weight));
    let mut places = at_most.min(members.len()) as u64;
    let mut total: u64 = members.iter().map(|member| u64::from(member.weight)).sum();
    let mut before = 0;
    let line = members.into_iter().map(
        |&PoolMember {
             address, weight, ..
         }| {
            let weight = u64::from(weight);
            if weight * places >= total {
                places -= 1;
                total -= weight;
                return Stretch {
                    address,
                    start: 0,
                    length: UNIT,
                };
            }

            let [start, end] = [before, before + weight].map(|sum| sum * places * UNIT / total);
            before += weight;
            Stretch {
                address,
                start,
                length: end - start,
            }
        },
    );
    line.collect()
}

fn united(mut all: Records, more: Records) -> Records {
    for (rtype, rdatas) in more.sets() {
        for rdata in rdatas {
            all.add(rtype, rdata);
        }
    }
    all
}

/// A region's records with these addresses in place of the whole pool.
fn with_addresses(given: &Records, addresses: impl Iterator<Item = IpAddr>) -> Records {
    let mut records = Records::default();
    addresses.for_each(|address| records.add_address(address));
    for (rtype, rdatas) in given
        .sets()
        .filter(|(rtype, _)| !matches!(*rtype, RecordType::A | RecordType::AAAA))
    {
        for rdata in rdatas {
            let hinted = rtype
                .is_binding()
                .then(|| with_hints(rdata, given, &records))
                .flatten();
            records.add(rtype, hinted.as_deref().unwrap_or(rdata));
        }
    }

    records
}

/// An HTTPS or SVCB record whose hints for the pool are the answered addresses. A hint is for the
/// pool if the record's target is its own name, or if it has one of the pool's addresses.
fn with_hints(rdata: &[u8], pool: &Records, answered: &Records) -> Option<Vec<u8>> {
    const TARGET_AT: usize = 2;
    let mut root = TARGET_AT;
    while let length @ 1.. = *rdata.get(root)? {
        root += 1 + usize::from(length);
    }

    let (head, mut parameters) = rdata.split_at(root + 1);
    let mut hinted = head.to_vec();
    while let Some((&[k0, k1, l0, l1], rest)) = parameters.split_first_chunk() {
        let (value, rest) = rest.split_at_checked(u16::from_be_bytes([l0, l1]).into())?;
        let hint = HINTS
            .iter()
            .find(|(key, ..)| key.to_be_bytes() == [k0, k1])
            .and_then(|&(_, rtype, size)| {
                let is_member = pool
                    .set(rtype)?
                    .iter()
                    .any(|member| value.chunks(size).any(|it| *it == **member));
                if is_member || root == TARGET_AT {
                    answered.set(rtype).map(<[_]>::concat)
                } else {
                    None
                }
            });
        let value = hint.as_deref().unwrap_or(value);
        hinted.extend([&[k0, k1], &(value.len() as u16).to_be_bytes(), value].concat());
        parameters = rest;
    }

    Some(hinted)
}
