//! Members that reported no facts: how many, and why.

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
    pub(super) fn hidden(&self) -> usize {
        self.denied + self.malformed + self.unmeasured
    }

    /// Whether the voters that do not refuse connections are too few for a majority. Of four
    /// voters, for example, two refusals are enough.
    pub(super) fn leaves_no(&self, majority: usize, voters: usize) -> bool {
        voters.saturating_sub(self.refused) < majority
    }

    /// "2 silent, 1 refused", or an empty text.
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
            .filter(|(n, _)| *n > 0)
            .map(|(n, what)| format!("{n} {what}"))
            .collect();
        parts.join(", ")
    }

    /// Standing of a group that can commit. `description` is the reason.
    pub(super) fn standing_with_margin(
        &self,
        is_intact: bool,
        description: String,
    ) -> (Standing, String) {
        if is_intact {
            (Standing::Quorum, description)
        } else {
            (
                Standing::Degraded,
                format!("{description}; none can be spared{}", self.bracketed()),
            )
        }
    }

    /// The counts in brackets, to append to another text; empty if no member is absent.
    pub(super) fn bracketed(&self) -> String {
        match self.describe() {
            description if description.is_empty() => description,
            description => format!(" ({description})"),
        }
    }
}

/// Whether a group that can commit can also lose a voter, or is too small for that and complete. A
/// group of one or two voters would otherwise always be degraded, and its region would never get
/// clients back.
pub(super) fn is_intact(case: &Case<'_>, evidence: &Evidence) -> bool {
    let all_answer = case
        .round
        .views
        .iter()
        .all(|view| matches!(view, NodeView::Answered(_)));
    evidence.margin > 0
        || (evidence.voters <= 2 && evidence.agreeing == evidence.voters && all_answer)
}

/// Standing of a region whose members reported no facts, while the group has a quorum. If all of
/// them refuse connections, their processes are dead. That is not a partition: clients in the
/// region still reach the other members.
pub(super) fn standing_without_reports<'a>(
    local: impl IntoIterator<Item = &'a NodeView>,
) -> (Standing, String) {
    let local: Vec<_> = local.into_iter().collect();
    let absent = Absent::count(local.iter().copied());
    if absent.refused == local.len() {
        (
            Standing::Degraded,
            "its members refuse connections; the group is still working".to_owned(),
        )
    } else {
        (
            Standing::Unknown,
            format!(
                "its members: {}; the group is still working",
                absent.describe()
            ),
        )
    }
}

/// Standing of a group none of whose members answered. It cannot be reached from here, which says
/// nothing about its quorum. `they` is what the members are called, such as "voter".
pub(super) fn standing_without_answers(
    they: &str,
    absent: &Absent,
    views: &[NodeView],
) -> (Standing, String) {
    let description = absent.describe();

    // A rejected password is why the group cannot be judged, even if another member is down.
    let denied = views
        .iter()
        .filter(|view| matches!(view, NodeView::Denied(_)));
    let error = first_error(denied.chain(views)).map_or(String::new(), |why| format!(": {why}"));
    match absent.hidden() {
        0 => (
            Standing::Unreachable,
            format!("no {they} answers ({description}){error}"),
        ),
        _ => (
            Standing::Unknown,
            format!("no {they} could be judged ({description}){error}"),
        ),
    }
}

/// Number of voters in a group, how many of them make a majority, and how many answered.
#[derive(Clone, Copy, Debug)]
pub(super) struct Turnout {
    pub(super) voters: usize,
    pub(super) majority: usize,
    pub(super) answered: usize,
}

impl Turnout {
    /// The turnout of a group where more than half of the voters are a majority.
    pub(super) fn of(voters: usize, answered: usize) -> Self {
        Self {
            voters,
            majority: voters / 2 + 1,
            answered,
        }
    }
}

/// Whether the group may have a quorum that only we cannot see: the voters that neither answered
/// nor refused could be a majority.
///
/// Inside one region, a silent voter counts as lost if another voter there reports that it is cut
/// off, because two observers (that voter and this site) cannot reach the silent one. This does not
/// apply if an absent voter is known to be alive without reporting its state: the cut-off voter
/// cannot reach that one either, so its report proves nothing. Nor does it apply if we could not
/// send a probe, which leaves only one observer.
pub(super) fn may_have_hidden_quorum(case: &Case<'_>, absent: &Absent, turnout: Turnout) -> bool {
    let unheard = turnout
        .voters
        .saturating_sub(turnout.answered + absent.refused);
    let others = match case.cluster.silent_means.unwrap_or_default() {
        SilentMeans::NoQuorum => unheard.min(absent.hidden()),
        SilentMeans::Unknown if case.group.inside.is_some() && absent.hidden() == 0 => 0,
        SilentMeans::Unknown => unheard,
    };
    others >= turnout.majority
}

/// Standing of a region whose answering members are out of the group: lost, unless another member
/// there is alive without reporting its state, since that one may still be in the group.
pub(super) fn lost_unless_hidden(there: &Absent, description: String) -> (Standing, String) {
    match there.hidden() {
        0 => (Standing::NoQuorum, description),
        _ => (
            Standing::Unknown,
            format!(
                "{description}; other members there do not report their state{}",
                there.bracketed()
            ),
        ),
    }
}

/// The reason given by the first view that brought no facts.
pub(super) fn first_error<'a>(views: impl IntoIterator<Item = &'a NodeView>) -> Option<&'a str> {
    views.into_iter().find_map(|view| match view {
        NodeView::Answered(_) => None,
        NodeView::Refused(why)
        | NodeView::Silent(why)
        | NodeView::Denied(why)
        | NodeView::Malformed(why)
        | NodeView::Unmeasured(why) => Some(why.as_str()),
    })
}
