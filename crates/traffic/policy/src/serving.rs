//! Where the clients of a service are now. Some regions keep the clients that they have, but get no
//! others.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

use super::{Choice, Grade, PolicyOutcome, Rule, Tree};

/// What the service answered last.
#[derive(Clone, Copy, Debug)]
pub enum Serving<'a> {
    /// The previous choice. The classes of clients are still the same.
    Choice(&'a Choice),
    /// The previous regions. The classes of clients may have changed since.
    Before(&'a Placement),
}

/// The regions that clients get, in a form that stays valid when the classes of clients change. A
/// service may have thousands of classes, so clients are grouped by the first region of their
/// policy. The key `None` stands for all clients.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placement(BTreeMap<Option<RegionId>, Vec<RegionId>>);

impl Serving<'_> {
    /// Whether a region has clients of this class that it may keep.
    pub(crate) fn has_clients(&self, class: usize, tree: &Tree, region: RegionId) -> bool {
        match self {
            Self::Choice(choice) => choice
                .outcome(class as u16)
                .is_some_and(|outcome| keeps_clients(outcome) && outcome.pick.has(region)),
            Self::Before(Placement(groups)) => match groups.get(&first_region(tree)) {
                Some(regions) => regions.contains(&region),
                None => self.answers(region),
            },
        }
    }

    /// Whether any client gets a region.
    pub fn answers(&self, region: RegionId) -> bool {
        match self {
            Self::Choice(choice) => choice.has(region),
            Self::Before(Placement(groups)) => {
                groups.values().any(|regions| regions.contains(&region))
            }
        }
    }
}

/// Whether the regions of an outcome may keep its clients. A region that got them only by its
/// remembered readiness must give them up to a region of a better grade.
fn keeps_clients(outcome: &PolicyOutcome) -> bool {
    !matches!(
        outcome.rule,
        Rule::Policy {
            among: Grade::Remembered,
            ..
        }
    )
}

fn first_region(tree: &Tree) -> Option<RegionId> {
    let mut first = None;
    tree.visit_regions(&mut |region, _| first = first.or(Some(region)));
    first
}

impl Placement {
    /// The placement of a choice. `trees` has the policy of each class.
    pub fn of(choice: &Choice, trees: &[Tree]) -> Self {
        let mut placement = Self::default();
        for (tree, class) in trees.iter().zip(0..) {
            let regions = placement.0.entry(first_region(tree)).or_default();
            if let Some(outcome) = choice.outcome(class)
                && keeps_clients(outcome)
            {
                outcome.pick.add_regions_to(regions);
            }
        }

        placement
    }

    /// A placement in which any client may be in any of these regions.
    pub fn anywhere(regions: Vec<RegionId>) -> Self {
        Self([(None, regions)].into())
    }

    /// The first region of each policy, with the regions that the clients of that policy get.
    pub fn iter(&self) -> impl Iterator<Item = (Option<RegionId>, &[RegionId])> {
        self.0
            .iter()
            .map(|(first, regions)| (*first, regions.as_slice()))
    }
}

impl FromIterator<(Option<RegionId>, Vec<RegionId>)> for Placement {
    fn from_iter<I: IntoIterator<Item = (Option<RegionId>, Vec<RegionId>)>>(groups: I) -> Self {
        let mut placement = Self::default();
        for (first, regions) in groups {
            placement.0.entry(first).or_default().extend(regions);
        }
        placement
    }
}
