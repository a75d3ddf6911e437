//! Members that reported no facts: how many, why, and what their absence proves.

use pointsman_config::SilentMeans;

use super::case::Case;
use super::{Evidence, NodeView, Standing};

/// How many members failed to answer, by kind of failure.
#[derive(Default, Debug)]
pub(super) struct Absent {
    pub(super) refused: usize,
    pub(super) silent: usize,
    pub(super) denied: usize,
    pub(super) malformed: usize,
    pub(super) unmeasured: usize,
}

impl Absent {
    pub(super) fn count<'a>(views: impl IntoIterator<Item = &'a NodeView>) -> Self {
        let mut absent = Self::default();
        for view in views {
            match view {
                NodeView::Answered(_) => {}
                NodeView::Refused(_) => absent.refused += 1,
                NodeView::Silent(_) => absent.silent += 1,
                NodeView::Denied(_) => absent.denied += 1,
                NodeView::Malformed(_) => absent.malformed += 1,
                NodeView::Unmeasured(_) => absent.unmeasured += 1,
            }
        }

        absent
    }

    /// The number of members that are alive but do not report their state (denied, invalid
    /// response), or could not be probed at all, for instance because a name does not resolve.
    pub(super) fn unobservable(&self) -> usize {
        self.denied + self.malformed + self.unmeasured
    }

    /// Whether the voters that do not refuse connections are too few for a majority. Of four
    /// voters, for example, two refusals are enough.
    pub(super) fn rules_out_majority(&self, majority: usize, voters: usize) -> bool {
        voters.saturating_sub(self.refused) < majority
    }

    /// The counts as text, such as "1 refused, 2 silent"; empty if no member is absent.
    pub(super) fn describe(&self) -> String {
        let counts = [
            (self.refused, "refused"),
            (self.silent, "silent"),
            (self.denied, "denied access"),
            (self.malformed, "sent an invalid response"),
            (self.unmeasured, "could not be probed"),
        ];
        let parts: Vec<_> = counts
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, failure)| format!("{count} {failure}"))
            .collect();
        parts.join(", ")
    }

    /// The counts in brackets, to append to another text; empty if no member is absent.
    pub(super) fn bracketed(&self) -> String {
        let description = self.describe();
        if description.is_empty() {
            description
        } else {
            format!(" ({description})")
        }
    }

    /// The counts after a semicolon, to append to another text; empty if no member is absent.
    pub(super) fn after_semicolon(&self) -> String {
        let description = self.describe();
        if description.is_empty() {
            description
        } else {
            format!("; {description}")
        }
    }

    /// The standing of a group that can commit: `quorum` if the group [`is_intact`], and otherwise
    /// `degraded`, with the absent members added to the description.
    pub(super) fn standing_with_margin(
        &self,
        is_intact: bool,
        description: String,
    ) -> (Standing, String) {
        if is_intact {
            return (Standing::Quorum, description);
        }

        let reason = format!("{description}; none can be spared{}", self.bracketed());
        (Standing::Degraded, reason)
    }
}

/// Whether a group that can commit could also survive the loss of a voter.
///
/// A group of one or two voters never could, so it counts as intact while it is complete. It would
/// otherwise always be degraded, and its region would never get clients back.
pub(super) fn is_intact(case: &Case<'_>, evidence: &Evidence) -> bool {
    let is_complete =
        evidence.agreeing == evidence.voters && case.round.views.iter().all(NodeView::is_answered);
    evidence.margin > 0 || (evidence.voters <= 2 && is_complete)
}

/// The standing of a region whose members reported no facts, while the group has a quorum.
///
/// If all members of the region refuse connections, their processes are dead. That is not a
/// partition, so clients in the region still reach the other members.
pub(super) fn standing_without_reports(case: &Case<'_>, local: &[usize]) -> (Standing, String) {
    let absent = Absent::count(case.views_of(local));
    if absent.refused == local.len() {
        let reason = "its members refuse connections; the group is still working";
        return (Standing::Degraded, reason.to_owned());
    }

    let reason = format!(
        "its members: {}; the group is still working",
        absent.describe()
    );
    (Standing::Unknown, reason)
}

/// The standing of a group in which no member answered. This site cannot reach the group, which
/// says nothing about its quorum. `noun` is what the members are called, such as "voter".
pub(super) fn standing_without_answers(
    noun: &str,
    absent: &Absent,
    views: &[NodeView],
) -> (Standing, String) {
    let description = absent.describe();

    // A rejected password is why the group cannot be judged, even if another member is down.
    let denied = views.iter().filter(|view| view.is_denied());
    let error = error_suffix(denied.chain(views));

    if absent.unobservable() == 0 {
        let reason = format!("no {noun} answers ({description}){error}");
        (Standing::Unreachable, reason)
    } else {
        let reason = format!("no {noun} could be judged ({description}){error}");
        (Standing::Unknown, reason)
    }
}

/// The number of voters in a group, how many of them make a majority, and how many answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turnout {
    pub(super) voters: usize,
    pub(super) majority: usize,
    pub(super) answered: usize,
}

impl Turnout {
    /// The turnout of a group in which more than half of the voters are a majority.
    pub(super) fn simple_majority(voters: usize, answered: usize) -> Self {
        Self {
            voters,
            majority: voters / 2 + 1,
            answered,
        }
    }
}

/// Whether the group may have a quorum that only this site cannot see, because the voters that
/// neither answered nor refused could be a majority.
pub(super) fn may_have_hidden_quorum(case: &Case<'_>, absent: &Absent, turnout: Turnout) -> bool {
    let unaccounted = turnout
        .voters
        .saturating_sub(turnout.answered + absent.refused);

    let possibly_working = match case.cluster.silent_means.unwrap_or_default() {
        SilentMeans::NoQuorum => unaccounted.min(absent.unobservable()),

        // Inside one region, a silent voter counts as lost if another voter reports that it is cut
        // off: two observers, that voter and this site, then fail to reach the silent one.
        //
        // This does not apply if an absent voter is known to be alive. The cut-off voter cannot
        // reach the live one either, so its report proves nothing. Nor does it apply if a probe
        // could not be sent, which leaves only one observer.
        SilentMeans::Unknown if !case.spans_regions() && absent.unobservable() == 0 => 0,
        SilentMeans::Unknown => unaccounted,
    };

    possibly_working >= turnout.majority
}

/// The standing of a region whose answering members are out of the group. The region is lost,
/// unless it has another member whose state cannot be read, since that member may be in the group.
pub(super) fn lost_unless_unobservable(
    case: &Case<'_>,
    local: &[usize],
    description: String,
) -> (Standing, String) {
    let absent = Absent::count(case.views_of(local));
    if absent.unobservable() == 0 {
        return (Standing::NoQuorum, description);
    }

    let reason = format!(
        "{description}; other members there do not report their state{}",
        absent.bracketed()
    );
    (Standing::Unknown, reason)
}

/// The first error among `views` after a colon, to append to another text; empty if there is none.
pub(super) fn error_suffix<'a>(views: impl IntoIterator<Item = &'a NodeView>) -> String {
    match views.into_iter().find_map(NodeView::error) {
        Some(error) => format!(": {error}"),
        None => String::new(),
    }
}
