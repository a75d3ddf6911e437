//! What a loss applies to: a whole group, or one of its regions.

use pointsman_base::RegionId;

use crate::case::Case;
use crate::{Judgement, NodeView, Standing};

/// What is lost.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Extent {
    /// The whole group, and with it all its regions.
    Group,
    Region(RegionId),
}

impl Extent {
    /// Whether `other` is this extent, or a part of it.
    pub(super) fn covers(self, other: Self) -> bool {
        self == Self::Group || self == other
    }

    /// Whether the member at `position` lies in this extent.
    pub(super) fn has_member(self, case: &Case<'_>, position: usize) -> bool {
        let member = case.group.members.get(position);
        member.is_some_and(|member| self.covers(Self::Region(member.region)))
    }

    /// The views of the members in this extent that have answered.
    pub(super) fn answers<'a>(self, case: &Case<'a>) -> impl Iterator<Item = &'a NodeView> {
        case.round
            .views
            .iter()
            .enumerate()
            .filter(move |(position, view)| self.has_member(case, *position) && view.is_answered())
            .map(|(_, view)| view)
    }

    /// The standing that `judgement` gives to this extent.
    pub(super) fn standing_in(self, judgement: &Judgement) -> Standing {
        if let Self::Region(region) = self
            && let Some((standing, _)) = judgement.regions.get(&region)
        {
            *standing
        } else {
            judgement.verdict
        }
    }
}
