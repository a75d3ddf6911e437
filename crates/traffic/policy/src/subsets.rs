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
use crate::svcb_hints::with_answered_hints;

/// The distance between two points.
const UNIT: u64 = 1 << 28;

/// The addresses that a service answers from its pools. Only the pools that lack an address are
/// listed, so the default is all addresses.
#[derive(Clone, PartialEq, Eq, Hash, Debug, Default)]
pub struct PoolAddresses(Box<[(RegionId, MemberSet)]>);

impl PoolAddresses {
    /// `answered` returns the members of a pool that may be answered.
    #[inline]
    pub fn new(service: &Service, answered: impl Fn(&Pool) -> MemberSet) -> Self {
        let mut incomplete = Vec::new();
        for pool in service.pools.values() {
            let members = answered(pool);
            if members != MemberSet::all(pool) {
                incomplete.push((pool.region, members));
            }
        }

        Self(incomplete.into_boxed_slice())
    }

    /// The members of a pool that may be answered.
    pub fn members<'a>(
        &self,
        pool: &'a Pool,
    ) -> impl Iterator<Item = &'a PoolMember> + Clone + use<'a> {
        self.member_set(pool).of(pool)
    }

    /// Whether these addresses include a member of the pool that `other` lacks.
    pub fn exceed(&self, other: &Self, pool: &Pool) -> bool {
        !self.member_set(pool).is_subset(other.member_set(pool))
    }

    fn member_set(&self, pool: &Pool) -> MemberSet {
        match self.0.iter().find(|(region, _)| *region == pool.region) {
            Some((_, members)) => *members,
            None => MemberSet::all(pool),
        }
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

        let addresses = self.members(pool).map(|member| member.address);
        Cow::Owned(with_addresses(&service.answers[&region], addresses))
    }

    /// Whether a region answers with exactly its configured records, which need no
    /// [subsets](Self::subsets).
    #[inline]
    pub fn is_as_configured(&self, service: &Service, region: RegionId) -> bool {
        let Some(pool) = service.pools.get(&region) else {
            return true;
        };

        let lacks_addresses = self.0.iter().any(|(other, _)| *other == region);
        if lacks_addresses {
            return false;
        }

        service.answers[&region]
            .sets()
            .all(|(rtype, rdatas)| !rtype.is_binding() && rdatas.len() <= pool.answer_at_most)
    }

    /// The answers of regions that serve together, each with its weight.
    pub fn subsets(&self, service: &Service, regions: &[RegionId]) -> Vec<(Records, u32)> {
        // A region without a pool has no line.
        let lines: Vec<Option<Vec<Stretch>>> = regions
            .iter()
            .map(|region| service.pools.get(region).map(|pool| self.line(pool)))
            .collect();

        // The answer changes only at the offsets where a stretch begins.
        let mut offsets = vec![0, UNIT];
        for line in lines.iter().flatten() {
            offsets.extend(line.iter().map(|stretch| stretch.start % UNIT));
        }
        offsets.sort_unstable();
        offsets.dedup();

        let mut subsets = Vec::with_capacity(offsets.len() - 1);
        for pair in offsets.windows(2) {
            let offset = pair[0];
            let weight = (pair[1] - offset) as u32;
            let records = regions
                .iter()
                .zip(&lines)
                .filter_map(|(region, line)| records_at(offset, service, *region, line.as_deref()))
                .reduce(merge_records)
                .unwrap_or_default();
            subsets.push((records, weight));
        }

        subsets
    }

    /// The stretches of a pool's answered addresses. Each address family is laid out separately.
    fn line(&self, pool: &Pool) -> Vec<Stretch> {
        let (ipv4, ipv6) = self
            .members(pool)
            .partition(|member| member.address.is_ipv4());

        let mut line = lay_out_family(ipv4, pool.answer_at_most);
        line.extend(lay_out_family(ipv6, pool.answer_at_most));
        line
    }
}

/// The part of the line that belongs to one address.
#[derive(Clone, Copy)]
struct Stretch {
    address: IpAddr,
    start: u64,
    length: u64,
}

impl Stretch {
    /// Whether the stretch contains one of the points `offset`, `offset + UNIT`, and so on.
    fn covers(&self, offset: u64) -> bool {
        (offset + UNIT - self.start % UNIT) % UNIT < self.length
    }
}

/// Lays out the addresses of one family on the line, for answers of up to `answer_at_most`
/// addresses.
fn lay_out_family(mut members: Vec<&PoolMember>, answer_at_most: usize) -> Vec<Stretch> {
    members.sort_by_key(|member| Reverse(member.weight));

    let mut slots = answer_at_most.min(members.len()) as u64;
    let mut total_weight: u64 = members.iter().map(|member| u64::from(member.weight)).sum();
    let mut placed_weight = 0;
    let mut line = Vec::with_capacity(members.len());
    for member in members {
        let address = member.address;
        let weight = u64::from(member.weight);

        // An address can be in an answer only once. So an address with at least the weight of a
        // whole slot is in every answer, and the others share the remaining slots.
        if weight * slots >= total_weight {
            slots -= 1;
            total_weight -= weight;
            line.push(Stretch {
                address,
                start: 0,
                length: UNIT,
            });
            continue;
        }

        let start = placed_weight * slots * UNIT / total_weight;
        placed_weight += weight;
        let end = placed_weight * slots * UNIT / total_weight;
        line.push(Stretch {
            address,
            start,
            length: end - start,
        });
    }

    line
}

/// A region's records in the answer whose first point is at `offset`. `line` is `None` if the
/// region has no pool.
fn records_at(
    offset: u64,
    service: &Service,
    region: RegionId,
    line: Option<&[Stretch]>,
) -> Option<Records> {
    let configured = service.answers.get(&region)?;
    let Some(line) = line else {
        return Some(configured.clone());
    };

    let addresses = line
        .iter()
        .filter(|stretch| stretch.covers(offset))
        .map(|stretch| stretch.address);
    Some(with_addresses(configured, addresses))
}

fn merge_records(mut merged: Records, more: Records) -> Records {
    for (rtype, rdatas) in more.sets() {
        for rdata in rdatas {
            merged.add(rtype, rdata);
        }
    }
    merged
}

/// A region's records with these addresses in place of the whole pool.
fn with_addresses(configured: &Records, addresses: impl Iterator<Item = IpAddr>) -> Records {
    let mut records = Records::default();
    for address in addresses {
        records.add_address(address);
    }

    for (rtype, rdatas) in configured.sets() {
        if matches!(rtype, RecordType::A | RecordType::AAAA) {
            continue;
        }

        for rdata in rdatas {
            if rtype.is_binding()
                && let Some(rewritten) = with_answered_hints(rdata, configured, &records)
            {
                records.add(rtype, &rewritten);
            } else {
                records.add(rtype, rdata);
            }
        }
    }

    records
}
