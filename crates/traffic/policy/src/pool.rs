//! Decides which addresses of a pool are answered, and whether enough of them are left.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use pointsman_base::{CheckId, Health, Named};
use pointsman_check::Verdict;
use pointsman_config::{Pool, PoolMember, PoolMinimum};
use serde::{Deserialize, Serialize};

use crate::{Eligibility, Grade};
use pointsman_region::{CheckState, Fault};

/// Some members of a pool, by their positions.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct MemberSet(u128);

const _: () = assert!(Pool::MEMBERS_MAX <= u128::BITS as usize);

impl MemberSet {
    /// All members.
    pub fn all(pool: &Pool) -> Self {
        Self(u128::MAX >> (u128::BITS as usize - pool.members.len()))
    }

    /// Its members.
    pub fn of(self, pool: &Pool) -> impl Iterator<Item = &PoolMember> + Clone {
        pool.members
            .iter()
            .enumerate()
            .filter(move |(at, _)| self.0 >> at & 1 == 1)
            .map(|(_, member)| member)
    }

    fn without(self, pool: &Pool, is_out: impl Fn(&IpAddr) -> bool) -> Self {
        let out = pool
            .members
            .iter()
            .enumerate()
            .filter(|(_, member)| is_out(&member.address));
        Self(out.fold(self.0, |bits, (at, _)| bits & !(1 << at)))
    }

    pub(crate) fn is_within(self, other: Self) -> bool {
        self.0 & !other.0 == 0
    }

    fn is_empty(self) -> bool {
        self.0 == 0
    }

    fn or(self, other: Self) -> Self {
        if self.is_empty() { other } else { self }
    }

    fn suffices(self, pool: &Pool, family: Self) -> bool {
        let weight = |set: Self| {
            set.of(pool)
                .map(|member| f64::from(member.weight))
                .sum::<f64>()
        };
        self == family
            || match pool.at_least {
                PoolMinimum::Count(count) => self.0.count_ones() as usize >= count,
                PoolMinimum::Percent(percent) => weight(self) * 100.0 >= weight(family) * percent,
            }
    }
}

/// What the checks say about the addresses of a pool. The default is that all of them pass.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct PoolHealth {
    /// Their last verdict was a failure.
    pub failed: BTreeSet<IpAddr>,
    /// They cannot be measured now, so their last verdict stays.
    pub unknown: BTreeSet<IpAddr>,
    /// They were added to the pool, and they have no verdict yet.
    pub untested: BTreeSet<IpAddr>,
    /// How the failed ones fail.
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

    /// Takes the verdicts of the checks. Returns the members that have failed or recovered; `None`
    /// if there is nothing new to store.
    pub fn update(
        &mut self,
        pool: &Pool,
        checks: &Named<CheckId, CheckState>,
        is_blind: bool,
    ) -> Option<Vec<PoolMember>> {
        let before = std::mem::take(self);
        let mut changed = Vec::new();
        self.could_change_in = Duration::MAX;
        for &member @ PoolMember { address, check, .. } in &pool.members {
            let check = &checks[check];
            let has_failed = before.failed.contains(&address);
            let is_unknown = is_blind || check.verdict() == Verdict::Unknown;
            let fails = if is_unknown {
                has_failed
            } else {
                check.verdict() == Verdict::Fail
            };
            if is_unknown {
                self.unknown.insert(address);
                self.untested.extend(before.untested.get(&address));
            }

            if fails {
                self.failed.insert(address);
                self.fault = self.fault.max(if is_unknown {
                    Fault::Unclear
                } else {
                    check.fault()
                });
            }

            changed.extend((fails != has_failed).then_some(member));
            self.could_change_in = self.could_change_in.min(check.window().could_change_in());
        }

        let is_tested = self.untested != before.untested
            || (self.unknown.is_empty() && !before.unknown.is_empty());
        (is_tested || !changed.is_empty()).then_some(changed)
    }
}

/// What follows from a pool's health and the drains of its addresses.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct PoolVerdict {
    /// What a service answers that cannot leave the region. No family is empty.
    working: MemberSet,
    /// Like `working`, but a family below the minimum has all addresses that are not drained.
    spread: MemberSet,
    is_short: bool,
    /// It would be short even without drains.
    has_failed: bool,
    /// All addresses of a family are drained.
    is_drained: bool,
    /// Addresses that cannot be measured decide `is_short`.
    is_unsure: bool,
    /// See [`Eligibility::pool_grade`]. It applies only while the pool is short.
    grade: Option<Grade>,
    fault: Fault,
    could_change_in: Duration,
}

impl PoolVerdict {
    /// Judges each address family on its own.
    pub fn of(pool: &Pool, health: &PoolHealth, is_drained: impl Fn(&IpAddr) -> bool) -> Self {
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
        let families = [IpAddr::is_ipv6, IpAddr::is_ipv4]
            .map(|other| MemberSet::all(pool).without(pool, other));
        let mut is_surely_short = false;
        for (nth, family) in families
            .into_iter()
            .filter(|family| !family.is_empty())
            .enumerate()
        {
            let suffices = |set: MemberSet| set.suffices(pool, family);
            let passing = |set: MemberSet| set.without(pool, |it| health.failed.contains(it));
            let undrained = family.without(pool, &is_drained);
            let healthy = passing(undrained);
            let tested = healthy.without(pool, |it| health.untested.contains(it));

            // An untested address may never be measurable, and must not keep clients in a pool
            // whose other addresses are gone. So it counts neither for nor against the minimum.
            let counted = family
                .without(pool, |it| health.untested.contains(it))
                .or(family);
            let is_enough = |set: MemberSet| MemberSet(set.0 & counted.0).suffices(pool, counted);
            let last_resort = undrained.or(passing(family)).or(family);
            let working = if suffices(tested) {
                tested
            } else {
                healthy.or(last_resort)
            };
            verdict.working.0 |= working.0;
            verdict.spread.0 |= if is_enough(healthy) {
                working.0
            } else {
                last_resort.0
            };
            verdict.is_short |= !is_enough(healthy);

            // IPv4 comes first, because nearly all clients can fall back to it.
            let grade = match nth {
                0 if is_enough(healthy) => Grade::Ipv4Only,
                0 => Grade::Short,
                _ => Grade::Ipv6Only,
            };
            verdict.grade = verdict
                .grade
                .or((healthy.0 & counted.0 != 0).then_some(grade));
            verdict.has_failed |= !is_enough(passing(family));
            verdict.is_drained |= undrained.is_empty();
            verdict.is_unsure |=
                !is_enough(healthy.without(pool, |it| health.unknown.contains(it)));
            is_surely_short |= !is_enough(undrained.without(pool, |it| {
                health.failed.contains(it) && !health.unknown.contains(it)
            }));
        }

        verdict.is_unsure &= !is_surely_short;
        verdict
    }

    /// Whether a family is below the minimum.
    pub fn is_short(&self) -> bool {
        self.is_short
    }

    /// Whether only drains keep it below the minimum.
    pub fn is_short_by_order(&self) -> bool {
        self.is_short && !self.has_failed
    }

    /// The members to answer with. `must_stay`: a workflow or an operator keeps the clients in this
    /// region.
    pub fn answered(&self, must_stay: bool) -> MemberSet {
        if must_stay { self.working } else { self.spread }
    }

    /// Adds the pool to the evidence on its region, for one service. `is_only_evidence`: there are
    /// no other checks.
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
            region.pool_grade = if region.known.is_some_and(Health::is_bad) {
                None
            } else {
                self.grade
            };
            region.known = Some(Health::Unreachable);
            region.fault = region.fault.max(self.fault);
        }
    }
}
