//! Decides which addresses of a pool are answered, and whether enough of them are left.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use pointsman_base::{CheckId, Health, Named};
use pointsman_check::Verdict;
use pointsman_config::{Pool, PoolMember, PoolMinimum};
use pointsman_region::{CheckState, Fault};
use serde::{Deserialize, Serialize};

use crate::{Eligibility, Grade};

/// A set of members of a pool, with one bit for each position.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct MemberSet(u128);

const _: () = assert!(Pool::MEMBERS_MAX <= u128::BITS as usize);

impl MemberSet {
    /// All members.
    pub fn all(pool: &Pool) -> Self {
        Self(u128::MAX >> (u128::BITS as usize - pool.members.len()))
    }

    /// The members of the pool that are in the set.
    pub fn of(self, pool: &Pool) -> impl Iterator<Item = &PoolMember> + Clone {
        pool.members
            .iter()
            .enumerate()
            .filter(move |(position, _)| (self.0 >> position) & 1 == 1)
            .map(|(_, member)| member)
    }

    fn without(self, pool: &Pool, is_removed: impl Fn(&IpAddr) -> bool) -> Self {
        let mut bits = self.0;
        for (position, member) in pool.members.iter().enumerate() {
            if is_removed(&member.address) {
                bits &= !(1 << position);
            }
        }
        Self(bits)
    }

    fn union(self, other: Self) -> Self {
        Self(self.0 | other.0)
    }

    fn intersection(self, other: Self) -> Self {
        Self(self.0 & other.0)
    }

    pub(crate) fn is_subset(self, other: Self) -> bool {
        self.0 & !other.0 == 0
    }

    fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// This set, or `fallback` if this set is empty.
    fn or(self, fallback: Self) -> Self {
        if self.is_empty() { fallback } else { self }
    }

    /// Whether this subset of `whole` meets the pool's `at_least`. The whole set always does.
    fn meets_minimum(self, pool: &Pool, whole: Self) -> bool {
        if self == whole {
            return true;
        }

        match pool.at_least {
            PoolMinimum::Count(count) => self.0.count_ones() as usize >= count,
            PoolMinimum::Percent(percent) => {
                self.weight(pool) * 100.0 >= whole.weight(pool) * percent
            }
        }
    }

    fn weight(self, pool: &Pool) -> f64 {
        self.of(pool).map(|member| f64::from(member.weight)).sum()
    }
}

/// What the checks say about the addresses of a pool. The default is that all of them pass.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PoolHealth {
    /// The addresses whose last verdict was a failure.
    pub failed: BTreeSet<IpAddr>,
    /// The addresses that cannot be measured now, and so keep their last verdict.
    pub unknown: BTreeSet<IpAddr>,
    /// The addresses that were added to the pool and have no verdict yet.
    pub untested: BTreeSet<IpAddr>,
    /// How the failed addresses fail.
    pub fault: Fault,
    /// The shortest time in which a verdict could change.
    #[serde(skip)]
    could_change_in: Duration,
}

impl PoolHealth {
    /// The health of a pool in which these addresses have failed.
    pub fn with_failed(failed: BTreeSet<IpAddr>) -> Self {
        Self {
            failed,
            ..Self::default()
        }
    }

    /// Applies the verdicts of the checks. Returns the members that have failed or recovered, or
    /// `None` if there is nothing new to store.
    pub fn update(
        &mut self,
        pool: &Pool,
        checks: &Named<CheckId, CheckState>,
        is_blind: bool,
    ) -> Option<Vec<PoolMember>> {
        let before = std::mem::take(self);
        self.could_change_in = Duration::MAX;

        let mut changed = Vec::new();
        for member in &pool.members {
            let address = member.address;
            let check = &checks[member.check];
            let failed_before = before.failed.contains(&address);

            // An unknown result changes nothing, so the address keeps its last verdict.
            let is_unknown = is_blind || check.verdict() == Verdict::Unknown;
            let fails = if is_unknown {
                failed_before
            } else {
                check.verdict() == Verdict::Fail
            };

            if is_unknown {
                self.unknown.insert(address);
                if before.untested.contains(&address) {
                    self.untested.insert(address);
                }
            }
            if fails {
                let fault = if is_unknown {
                    Fault::Unclear
                } else {
                    check.fault()
                };
                self.failed.insert(address);
                self.fault = self.fault.max(fault);
            }
            if fails != failed_before {
                changed.push(*member);
            }

            self.could_change_in = self.could_change_in.min(check.window().could_change_in());
        }

        let is_fully_measured_again = self.unknown.is_empty() && !before.unknown.is_empty();
        let must_store =
            !changed.is_empty() || self.untested != before.untested || is_fully_measured_again;
        must_store.then_some(changed)
    }
}

/// What follows from a pool's health and the drains of its addresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PoolVerdict {
    /// The addresses to answer if the clients must stay in the region. No address family is empty.
    working: MemberSet,
    /// The addresses to answer otherwise. They are those of `working`, except that a family below
    /// the minimum has all of its addresses that are not drained.
    spread: MemberSet,
    /// An address family is below the minimum.
    is_short: bool,
    /// The pool would be below its minimum even without drains.
    has_failed: bool,
    /// All addresses of a family are drained.
    is_drained: bool,
    /// Whether the pool is below its minimum depends on addresses that cannot be measured.
    is_unsure: bool,
    /// See [`Eligibility::pool_grade`]. It applies only while the pool is short.
    grade: Option<Grade>,
    fault: Fault,
    could_change_in: Duration,
}

impl PoolVerdict {
    /// Judges each address family on its own. A disabled address counts as drained.
    pub fn of(pool: &Pool, health: &PoolHealth, is_drained: impl Fn(&IpAddr) -> bool) -> Self {
        let is_drained = |address: &IpAddr| is_drained(address) || pool.has_disabled(*address);
        let fault = if health.failed.is_empty() {
            Fault::Other
        } else {
            health.fault
        };
        let mut verdict = Self {
            fault,
            could_change_in: health.could_change_in,
            ..Self::default()
        };

        // IPv4 comes first and decides the grade, because nearly all clients can fall back to it.
        let ipv4 = MemberSet::all(pool).without(pool, IpAddr::is_ipv6);
        let ipv6 = MemberSet::all(pool).without(pool, IpAddr::is_ipv4);
        let families = [ipv4, ipv6]
            .into_iter()
            .filter(|members| !members.is_empty());

        let mut is_surely_short = false;
        for (position, members) in families.enumerate() {
            let family = Family::new(pool, health, members, is_drained);
            let is_short = !family.is_enough(family.healthy);
            let working = family.working();
            let spread = if is_short {
                family.last_resort()
            } else {
                working
            };

            verdict.working = verdict.working.union(working);
            verdict.spread = verdict.spread.union(spread);
            verdict.is_short |= is_short;
            verdict.has_failed |= !family.is_enough(family.passing);
            verdict.is_drained |= family.undrained.is_empty();
            verdict.is_unsure |= !family.is_enough(family.surely_healthy());
            is_surely_short |= !family.is_enough(family.possibly_healthy());

            if verdict.grade.is_none() && family.has_healthy_address() {
                verdict.grade = Some(match position {
                    0 if is_short => Grade::Short,
                    0 => Grade::Ipv4Only,
                    _ => Grade::Ipv6Only,
                });
            }
        }

        verdict.is_unsure &= !is_surely_short;
        verdict
    }

    /// Whether an address family is below the minimum.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Whether only drains keep the pool below its minimum.
    pub fn is_short_only_by_drains(&self) -> bool {
        self.is_short && !self.has_failed
    }

    /// The members to answer with. `must_stay` means that a workflow or an operator keeps the
    /// clients in this region.
    pub fn answered(&self, must_stay: bool) -> MemberSet {
        if must_stay { self.working } else { self.spread }
    }

    /// Adds the verdict to the eligibility of the pool's region for one service. `is_only_evidence`
    /// means that the region has no other checks.
    pub fn apply(&self, region: &mut Eligibility, follows_health: bool, is_only_evidence: bool) {
        region.could_change_in = region.could_change_in.min(self.could_change_in);
        if !follows_health {
            return;
        }

        if is_only_evidence {
            region.known.get_or_insert(Health::Healthy);
            region.unmeasured = false;
        }

        region.unmeasured |= self.is_unsure;
        region.drained |= self.is_drained;

        if self.is_short {
            let fails_other_checks = region.known.is_some_and(Health::is_bad);
            region.pool_grade = if fails_other_checks { None } else { self.grade };
            region.known = Some(Health::Unreachable);
            region.fault = region.fault.max(self.fault);
        }
    }
}

/// The members of a pool that have one address family, IPv4 or IPv6.
struct Family<'a> {
    pool: &'a Pool,
    health: &'a PoolHealth,
    all: MemberSet,
    /// The members that have not failed.
    passing: MemberSet,
    undrained: MemberSet,
    /// The members that have not failed and are not drained.
    healthy: MemberSet,
    /// The members to which the minimum applies.
    counted: MemberSet,
}

impl<'a> Family<'a> {
    fn new(
        pool: &'a Pool,
        health: &'a PoolHealth,
        all: MemberSet,
        is_drained: impl Fn(&IpAddr) -> bool,
    ) -> Self {
        let passing = all.without(pool, |address| health.failed.contains(address));
        let undrained = all.without(pool, is_drained);

        // An untested address may never be measurable, and must not keep clients in a pool whose
        // other addresses are gone. So it counts neither for nor against the minimum.
        let tested = all.without(pool, |address| health.untested.contains(address));

        Self {
            pool,
            health,
            all,
            passing,
            undrained,
            healthy: passing.intersection(undrained),
            counted: tested.or(all),
        }
    }

    /// Whether these members would meet the pool's minimum.
    fn is_enough(&self, members: MemberSet) -> bool {
        members
            .intersection(self.counted)
            .meets_minimum(self.pool, self.counted)
    }

    fn has_healthy_address(&self) -> bool {
        !self.healthy.intersection(self.counted).is_empty()
    }

    /// The best members to answer with, never none. Untested addresses are left out if the others
    /// meet the minimum.
    fn working(&self) -> MemberSet {
        let tested = self
            .healthy
            .without(self.pool, |address| self.health.untested.contains(address));

        if tested.meets_minimum(self.pool, self.all) {
            tested
        } else {
            self.healthy.or(self.last_resort())
        }
    }

    /// The members to answer with when too few are healthy, never none.
    fn last_resort(&self) -> MemberSet {
        self.undrained.or(self.passing).or(self.all)
    }

    /// The members that are healthy if every address that cannot be measured has failed.
    fn surely_healthy(&self) -> MemberSet {
        self.healthy
            .without(self.pool, |address| self.health.unknown.contains(address))
    }

    /// The members that are healthy if every address that cannot be measured works.
    fn possibly_healthy(&self) -> MemberSet {
        self.undrained.without(self.pool, |address| {
            self.health.failed.contains(address) && !self.health.unknown.contains(address)
        })
    }
}
