//! Judges a group in which the voters that this site can see have no quorum.

use super::absent::{Absent, Turnout, lost_unless_unobservable, may_have_hidden_quorum};
use super::case::Case;
use super::past::Past;
use super::{Judgement, NodeView, Standing};

/// Limits a `no_quorum` judgement to what this site can prove.
///
/// The judgement stays, unless the voters that neither answer nor refuse may have a quorum. In that
/// case the group becomes unknown, and only the regions whose own members report the loss are lost.
pub(super) fn limit_to_proven_loss(
    case: &Case<'_>,
    past: &mut Past,
    absent: &Absent,
    turnout: Turnout,
    judgement: &mut Judgement,
) {
    limit_to_proven_loss_among(case, past, absent, turnout, |_| true, judgement);
}

/// Like [`limit_to_proven_loss`], for groups with non-voting members. Their reports prove no loss,
/// because they may be cut off while the voters keep their quorum.
pub(super) fn limit_to_proven_loss_among(
    case: &Case<'_>,
    past: &mut Past,
    absent: &Absent,
    turnout: Turnout,
    has_vote: impl Fn(usize) -> bool,
    judgement: &mut Judgement,
) {
    if !may_have_hidden_quorum(case, absent, turnout) {
        return;
    }

    if case.spans_regions() {
        for (region, mut voters) in case.group.by_region() {
            voters.retain(|position| has_vote(*position));
            if voters.is_empty() {
                continue;
            }

            let standing = if case.views_of(&voters).any(NodeView::is_answered) {
                past.mark_cut_off(region, case.now);
                lost_unless_unobservable(case, &voters, judgement.reason.clone())
            } else {
                let absent_voters = Absent::count(case.views_of(&voters)).describe();
                let reason = format!(
                    "its voters: {absent_voters}; the voters that answer elsewhere are too few for \
                     a majority"
                );
                (Standing::Unknown, reason)
            };
            judgement.regions.insert(region, standing);
        }
    }

    judgement.verdict = Standing::Unknown;
    judgement.reason = format!("{}; the others may still have a quorum", judgement.reason);
}
