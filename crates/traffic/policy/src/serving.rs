//! Where the clients of a service are now. Some regions keep the clients that they have, but get no
//! others.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

use super::{Choice, Grade, PolicyOutcome, Rule, Tree};

/// What the service answered last.
#[derive(Clone, Copy, Debug)]
pub enum Serving<'a> {
    /// This choice, with the same classes of clients.
    Choice(&'a Choice),
    /// These regions; the classes of clients may have been different ones.
    Before(&'a Placement),
}

/// The regions that clients get, in a form that outlives their classes. A service may have
/// thousands of classes, so clients are grouped by their *home*: the first region of their policy.
/// `None` means any home.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Placement(BTreeMap<Option<RegionId>, Vec<RegionId>>);

impl Serving<'_> {
    /// Whether a region has clients of this class that it may keep.
    pub(crate) fn has(&self, class: usize, tree: &Tree, region: RegionId) -> bool {
        match self {
            Self::Choice(choice) => choice
                .outcome(class as u16)
                .is_some_and(|outcome| binds(outcome) && outcome.pick.has(region)),
            Self::Before(Placement(assignments)) => assignments
                .get(&home(tree))
                .map_or_else(|| self.answers(region), |own| own.contains(&region)),
        }
    }

    /// Whether any client gets a region.
    pub fn answers(&self, region: RegionId) -> bool {
        match self {
            Self::Choice(choice) => choice.has(region),
            Self::Before(Placement(assignments)) => assignments
                .values()
                .any(|regions| regions.contains(&region)),
        }
    }
}

/// A region that got clients by its remembered readiness must not keep them from a better grade.
fn binds(outcome: &PolicyOutcome) -> bool {
    !matches!(
        outcome.rule,
        Rule::Policy {
            among: Grade::Remembered,
            ..
        }
    )
}

fn home(tree: &Tree) -> Option<RegionId> {
    let mut first = None;
    tree.each(0, &mut |region, _| first = first.or(Some(region)));
    first
}

impl Placement {
    /// The placement of a choice. `trees`: the policy of each class.
    pub fn of(choice: &Choice, trees: &[Tree]) -> Self {
        let mut placement = Self::default();
        for (tree, class) in trees.iter().zip(0..) {
            let regions = placement.0.entry(home(tree)).or_default();
            if let Some(outcome) = choice.outcome(class).filter(|outcome| binds(outcome)) {
                outcome
                    .pick
                    .each_region(&mut |it| regions.extend((!regions.contains(&it)).then_some(it)));
            }
        }

        placement
    }

    /// Any client may be in any of these regions.
    pub fn anywhere(regions: Vec<RegionId>) -> Self {
        Self([(None, regions)].into())
    }

    /// Each home with the regions of its clients.
    pub fn iter(&self) -> impl Iterator<Item = (Option<RegionId>, &[RegionId])> {
        self.0
            .iter()
            .map(|(home, regions)| (*home, regions.as_slice()))
    }
}

impl FromIterator<(Option<RegionId>, Vec<RegionId>)> for Placement {
    fn from_iter<I: IntoIterator<Item = (Option<RegionId>, Vec<RegionId>)>>(
        assignments: I,
    ) -> Self {
        let mut placement = Self::default();
        assignments
            .into_iter()
            .for_each(|(home, regions)| placement.0.entry(home).or_default().extend(regions));
        placement
    }
}
