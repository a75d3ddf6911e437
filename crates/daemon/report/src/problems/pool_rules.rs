//! The problems of pools, and the drains within a region. There can be thousands of pools, so those
//! of a region form one problem.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Timestamp, listed};
use pointsman_decide::view::{AddressState, PartDrainView, PoolView};
use pointsman_decide::{OrderKind, moment, suggested};

use super::entry::Severity;
use super::problem::{Problem, ProblemKind, Subject};

pub(super) fn pools(pools: &[PoolView]) -> Vec<Problem> {
    let mut regions: BTreeMap<&str, Vec<&PoolView>> = BTreeMap::new();
    for pool in pools {
        regions.entry(&pool.region).or_default().push(pool);
    }

    let mut found: Vec<_> = regions
        .iter()
        .filter_map(|(region, pools)| below_minimum(region, pools))
        .collect();
    for state in [AddressState::Failed, AddressState::Unknown] {
        found.extend(
            regions
                .iter()
                .filter_map(|(region, pools)| addresses(region, pools, state)),
        );
    }

    found
}

fn below_minimum(region: &str, pools: &[&PoolView]) -> Option<Problem> {
    let short: Vec<_> = pools.iter().filter(|pool| pool.below_minimum).collect();
    let (summary, detail) = match short.as_slice() {
        [] => return None,
        [
            PoolView {
                name,
                usable,
                total,
                at_least,
                ..
            },
        ] => (
            format!("pool {name} in {region} is below its minimum"),
            format!(
                "{usable} of {total} addresses can be used, and each address family needs \
                 {at_least}"
            ),
        ),
        _ => (
            format!("{} pools in {region} are below their minimum", short.len()),
            listed(&Vec::from_iter(short.iter().map(|pool| &pool.name))),
        ),
    };

    let about = Subject::Region(region.to_owned());
    Some(Problem::new(ProblemKind::PoolMinimum, Severity::Critical, about, summary).because(detail))
}

fn addresses(region: &str, pools: &[&PoolView], state: AddressState) -> Option<Problem> {
    let all = || pools.iter().flat_map(|pool| pool.in_state(state));
    let first = all().next()?;

    // Several pools can have the same address.
    let addresses: BTreeSet<_> = all().map(|it| it.address).collect();
    let (who, has, detail) = match addresses.len() {
        1 => (first.address.to_string(), "has", first.why.clone()),
        count => (
            format!("{count} addresses"),
            "have",
            listed(&Vec::from_iter(addresses.iter().map(ToString::to_string))),
        ),
    };

    let summary = match state {
        AddressState::Failed => format!("{who} in {region} {has} failed"),
        _ => format!("the health of {who} in {region} is unknown"),
    };
    let about = Subject::Region(region.to_owned());
    Some(
        Problem::new(
            ProblemKind::PoolAddresses,
            Severity::Warning,
            about,
            summary,
        )
        .because(detail),
    )
}

pub(super) fn drain(view: &PartDrainView, now: Timestamp) -> Problem {
    let PartDrainView {
        target,
        regions,
        owner,
        reason,
        expires,
        ..
    } = view;
    let (about, summary) = match (regions.first(), target.place()) {
        (None, _) => (
            Subject::Daemon,
            format!("the drain of {target} has no effect in this configuration"),
        ),
        (Some(_), Some((service, region))) => (
            Subject::Service(service.to_owned()),
            format!("{region} is drained for {service}"),
        ),
        (Some(region), None) => (
            Subject::Region(region.clone()),
            format!("{target} is drained"),
        ),
    };

    let problem = Problem::new(ProblemKind::PartDrain, Severity::Warning, about, summary).because(
        format!("drain by {owner} until {}: {reason}", moment(*expires)),
    );
    Problem {
        commands: vec![suggested(
            &OrderKind::ReleasePart {
                target: target.clone(),
            },
            now,
        )],
        ..problem
    }
}
