//! A region whose addresses are checked one by one.

use std::net::IpAddr;

use super::admin_state::Override;

/// The most addresses in a pool.
pub const MEMBERS_MAX: usize = 128;
/// Stands for each address in the check of a pool.
pub const ADDRESS: &str = "${address}";

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Pool {
    pub members: Vec<PoolMember>,
    /// Whether an answer has one address, chosen by weight, instead of all healthy ones.
    pub is_weighted: bool,
    /// The check in YAML.
    pub check: String,
    /// A percentage in YAML.
    pub at_least: String,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PoolMember {
    pub address: IpAddr,
    pub weight: u64,
    /// The entry of `admin_state` that forces the address DOWN.
    pub drained: Option<Override>,
}

impl Pool {
    /// The members of each address family that has any.
    pub fn families(&self) -> Vec<Vec<PoolMember>> {
        let (v4, v6): (Vec<PoolMember>, _) = self
            .members
            .iter()
            .partition(|member| member.address.is_ipv4());
        [v4, v6]
            .into_iter()
            .filter(|family| !family.is_empty())
            .collect()
    }

    /// The number of addresses in the larger family.
    pub fn largest_family(&self) -> usize {
        self.families().iter().map(Vec::len).max().unwrap_or(0)
    }

    /// Weighted answers with one address of each family, in which every address keeps its share of
    /// its family.
    pub fn weighted_answers(&self) -> Vec<(u64, Vec<IpAddr>)> {
        let total =
            |family: &Vec<PoolMember>| family.iter().map(|member| member.weight).sum::<u64>();
        let mut families = self.families();

        // With equal totals, both families are used up in the same step.
        let common: u64 = families.iter().map(total).product();
        for family in &mut families {
            let factor = common / total(family);
            family.iter_mut().for_each(|member| member.weight *= factor);
        }

        let mut answers = Vec::new();
        while let Some(weight) = families
            .iter()
            .filter_map(|family| Some(family.first()?.weight))
            .min()
        {
            answers.push((
                weight,
                families.iter().map(|family| family[0].address).collect(),
            ));
            for family in &mut families {
                family[0].weight -= weight;
                family.retain(|member| member.weight > 0);
            }
        }

        answers
    }
}

/// Writes `up_thresh` as a percentage that requires the same weight as gdnsd in each family, given
/// as its needed and its total weight. `None` if the families need different percentages.
///
/// gdnsd rounds up a floating-point product, so that 0.55 of 100 is 56. The percentage is then
/// moved slightly.
pub fn percentage(share: f64, families: &[(u64, u64)]) -> Option<String> {
    let candidates = [0.0, 1.0, -1.0].map(|step| ((share * 1e10).round() + step) / 1e8);
    let is_exact = |percent: &f64| {
        families.iter().all(|&(needed, total)| {
            let suffices = |weight: u64| weight as f64 * 100.0 >= total as f64 * percent;
            suffices(needed) && !suffices(needed - 1)
        })
    };
    candidates
        .into_iter()
        .find(is_exact)
        .map(|percent| format!("{percent}%"))
}
