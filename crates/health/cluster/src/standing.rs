//! The standing of a group and of each of its regions.

use std::collections::BTreeMap;

use pointsman_base::RegionId;

/// The standing of a whole group, or of one region in it.
///
/// The variants are ordered from good to bad. The last two mean that nothing was measured.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, serde::Serialize, serde::Deserialize,
)]
#[serde(rename_all = "snake_case")]
pub enum Standing {
    /// The group can commit, and can afford to lose a voter.
    Quorum,
    /// The group can commit, but would not survive the loss of another voter.
    Degraded,
    /// The group has had no leader for less than `time_to_truth`.
    Electing,
    /// The group can commit again, but has not caught up yet.
    Recovering,
    /// The group answers reads and refuses writes.
    ReadOnly,
    /// The group cannot commit.
    NoQuorum,
    /// Two sides commit, or think they do.
    SplitBrain,
    /// No voter can be reached.
    Unreachable,
    /// The state of the group could not be measured.
    Unknown,
}

impl Standing {
    /// All standings.
    pub const ALL: [Standing; 9] = [
        Standing::Quorum,
        Standing::Degraded,
        Standing::Electing,
        Standing::Recovering,
        Standing::ReadOnly,
        Standing::NoQuorum,
        Standing::SplitBrain,
        Standing::Unreachable,
        Standing::Unknown,
    ];

    /// Whether enough was seen for a verdict.
    pub fn is_measured(self) -> bool {
        !matches!(self, Self::Unknown | Self::Unreachable)
    }

    /// Whether clients can be served.
    pub(crate) fn serves(self) -> bool {
        matches!(self, Self::Quorum | Self::Degraded)
    }

    /// Whether commits are possible, although members may have to catch up first.
    pub(crate) fn commits(self) -> bool {
        self.serves() || self == Self::Recovering
    }

    /// Whether a loss is proven.
    pub(crate) fn is_lost(self) -> bool {
        matches!(self, Self::ReadOnly | Self::NoQuorum | Self::SplitBrain)
    }

    /// Name of the standing in labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Degraded => "degraded",
            Self::Electing => "electing",
            Self::Recovering => "recovering",
            Self::ReadOnly => "read_only",
            Self::NoQuorum => "no_quorum",
            Self::SplitBrain => "split_brain",
            Self::Unreachable => "unreachable",
            Self::Unknown => "unknown",
        }
    }
}

/// The standing of each region, with the reason that is shown to operators.
pub(crate) type RegionStandings = BTreeMap<RegionId, (Standing, String)>;

/// The best standing among the regions that could be measured, with its reason.
pub(crate) fn best_measured(regions: &RegionStandings) -> Option<&(Standing, String)> {
    regions
        .values()
        .filter(|(standing, _)| standing.is_measured())
        .min()
}

/// The verdict on a group and on each of its regions.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Judgement {
    /// Standing of the group as a whole.
    pub verdict: Standing,
    /// Reason shown to operators.
    pub reason: String,
    /// The numbers that the verdict rests on.
    pub evidence: Evidence,
    /// Standing and reason of each region that has voters in the group.
    pub regions: BTreeMap<RegionId, (Standing, String)>,
}

impl Judgement {
    /// A verdict on the group as a whole. Each region gets the same standing, unless the judge adds
    /// another one to `regions`.
    pub(crate) fn of_group(verdict: Standing, reason: String, evidence: Evidence) -> Self {
        Self {
            verdict,
            reason,
            evidence,
            regions: BTreeMap::new(),
        }
    }

    /// The standing of the group and its reason, for a region that shares them.
    pub(crate) fn group_standing(&self) -> (Standing, String) {
        (self.verdict, self.reason.clone())
    }
}

/// The numbers that a judgement rests on.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Evidence {
    /// Voters, as configured or as the system lists them.
    pub voters: usize,
    /// Voters that answered.
    pub reached: usize,
    /// Voters that agree on one leader in one term.
    pub agreeing: usize,
    /// How many more can be lost before the group cannot commit; negative when it cannot.
    pub margin: i64,
    /// The leader, by its endpoint or by the name that the voters give it.
    pub leader: Option<String>,
    /// The term (raft), or the timeline (PostgreSQL).
    pub term: Option<u64>,
    /// How far the slowest voter that answered is behind the leader: log entries, bytes, or
    /// (MongoDB) microseconds of its oplog.
    pub lag_max: Option<u64>,
    /// Number of sides: members that answer and hear one another, but not the members of other
    /// sides. If there are several, each misses what the others write. `None` where the system does
    /// not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sides: Option<u64>,
    /// Parts of a sharded system: queues, partitions, tablets, ranges.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts_total: Option<u64>,
    /// Parts that cannot take a write.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts_lost: Option<u64>,
    /// Parts that take writes, and would not after one more loss.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub parts_critical: Option<u64>,
    /// What each voter reported; empty until requested
    /// ([`Memory::member_reports`](super::Memory::member_reports)).
    #[serde(rename = "told", default, skip_serializing_if = "Vec::is_empty")]
    pub member_reports: Vec<MemberReport>,
}

/// The newest report of one voter.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct MemberReport {
    /// The voter, as configured.
    pub voter: String,
    /// A short label for what the voter reported in this round, or for why there is no report.
    pub says: String,
    /// The full report, truncated if it is very long.
    #[serde(rename = "words")]
    pub description: String,
    /// Seconds since the voter last answered; `None` if it never has since this process started.
    pub answered_ago: Option<u64>,
    /// The leader in its last answer; `None` if it knew of none, or the system does not report it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<String>,
    /// The term, epoch, view or timeline in its last answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub term: Option<u64>,
    /// The end of its log in its last answer.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub position: Option<u64>,
    /// How far the voter is behind the longest log that any voter reported.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub behind: Option<u64>,
    /// Seconds since its log last grew; `None` if it was never seen to grow.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub grew_ago: Option<u64>,
}
