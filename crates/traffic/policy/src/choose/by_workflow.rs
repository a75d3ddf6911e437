//! Chooses the regions of a service that a workflow switches.

use pointsman_base::RegionId;
use pointsman_config::Service;

use super::dial::{pick_by_dial, pick_by_shares};
use crate::{Assignment, Isolation, Pick, PolicyOutcome, Rule, Scene, Tree};

/// The share of a region that gets all clients before the first dial.
const FULL_SHARE: u32 = 100;

/// The dial decides, unless the site has reason to think that its copy of the dial is out of date.
pub(super) fn decide(service: &Service, tree: &Tree, scene: &Scene<'_>) -> PolicyOutcome {
    let outcome = follow_dial(service, tree, scene);

    if let Some(writer) = scene.promoted
        && !outcome.pick.has(writer)
    {
        return PolicyOutcome {
            pick: Pick::Servfail,
            rule: Rule::OutdatedDial { writer },
        };
    }

    if let Some(&Isolation::MayHaveMoved { home }) = scene.isolation
        && outcome.pick.has(home)
    {
        // A dial may divide the clients between two regions, and a partition may break both. If
        // each site then answered SERVFAIL, clients would get no answer at all. So the site removes
        // only its own region.
        let pick = without_region(&outcome.pick, home, tree, scene).unwrap_or(Pick::Servfail);
        return PolicyOutcome {
            pick,
            rule: Rule::Isolated { home },
        };
    }

    outcome
}

/// Follows the dial and ignores health, because a healthy standby must never get clients before a
/// workflow has promoted it.
fn follow_dial(service: &Service, tree: &Tree, scene: &Scene<'_>) -> PolicyOutcome {
    if let Some(pick) = pick_by_dial(&service.regions, tree, scene, |_| true) {
        return PolicyOutcome {
            pick,
            rule: Rule::Dial { dialled: true },
        };
    }

    if scene.lacks_orders {
        return PolicyOutcome {
            pick: Pick::Servfail,
            rule: Rule::UnknownDial,
        };
    }

    if let Some(assignment) = scene.stays_in
        && let Some(pick) = pick_by_assignment(assignment, service, tree, scene)
    {
        return PolicyOutcome {
            pick,
            rule: Rule::Stays,
        };
    }

    PolicyOutcome {
        pick: initial(tree),
        rule: Rule::Dial { dialled: false },
    }
}

/// Divides the clients among the other regions of a pick; `None` if it has no other region.
fn without_region(pick: &Pick, removed: RegionId, tree: &Tree, scene: &Scene<'_>) -> Option<Pick> {
    let mut shares = Vec::new();
    for region in pick.regions() {
        if region != removed {
            let share = scene.dialled_share(region).unwrap_or(FULL_SHARE);
            shares.push((region, share.max(1)));
        }
    }

    pick_by_shares(shares, tree)
}

/// The pick of a service that stays in the regions that it had before its policy changed. Returns
/// `None` if the service has none of those regions any more.
fn pick_by_assignment(
    assignment: &Assignment,
    service: &Service,
    tree: &Tree,
    scene: &Scene<'_>,
) -> Option<Pick> {
    let share_of = |region: RegionId| assignment.share(scene.regions.name(region));

    // An assignment does not record which clients were in which region, so the new policy divides
    // them among the old regions.
    if assignment.depends_on_location()
        && let Some(pick) = tree.prefer(&|region| share_of(region).is_some(), &|_| true)
    {
        return Some(pick);
    }

    let mut shares = Vec::new();
    for &region in &service.regions {
        if let Some(share) = share_of(region) {
            shares.push((region, share.max(1)));
        }
    }

    pick_by_shares(shares, tree)
}

/// What a policy prefers if every region is fit. A service that a workflow switches answers this
/// before its first dial.
///
/// Regions that the policy would answer together are drawn at random instead, as under a dial. A
/// `several` policy gives only its first region.
pub fn initial(tree: &Tree) -> Pick {
    if let Tree::Several { of: inner, .. } = tree {
        return initial(inner);
    }

    let Some(pick) = tree.prefer(&|_| true, &|_| true) else {
        return Pick::Servfail;
    };

    if let Pick::All(regions) = pick {
        Pick::One(
            regions
                .into_iter()
                .map(|region| (region, FULL_SHARE))
                .collect(),
        )
    } else if let Some(region) = pick.only() {
        Pick::One(vec![(region, FULL_SHARE)])
    } else {
        pick
    }
}
