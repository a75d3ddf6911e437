//! The outputs of database stages, and the fences that their outcomes report.

use std::collections::BTreeMap;

use pointsman_base::Timestamp;

use super::call::Shut;
use super::{DatabaseOp, DatabaseRole, Op, Outcome};

/// Output of a promotion: for how many seconds writes were unavailable.
pub(super) const GAP: &str = "seconds_without_writer";

/// Output of a promotion: the region whose writer was stopped by its guard.
pub const STOPPED_BY_GUARD: &str = "stopped_by_guard";

/// Output of a promotion: the token under which the database records it, as `EPOCH.INDEX`.
pub const PROMOTION: &str = "promotion";

/// Output of a promotion or a fence: how many transactions of the replaced servers the new writer
/// lacks.
pub const LOST_TRANSACTIONS: &str = "lost_transactions";

/// Output that accompanies [`LOST_TRANSACTIONS`] if that count is only a lower bound.
pub const LOST_AT_LEAST: &str = "lost_count_is_lower_bound";

/// Output of a rejoin: what the server had, and the writer lacks.
pub const ONLY_THERE: &str = "only_there";

/// The diverged servers that a rejoin has rebuilt, each as `ADDRESS from ADDRESS`, separated by
/// commas.
pub const REBUILT: &str = "rebuilt";

/// Output of a rejoin: the first and the last log file that the archive lacks.
pub const ARCHIVE_GAP: &str = "archive_gap";

/// Whether a stage with these outputs has fenced a server: the outputs then have the log position
/// of the fence.
pub(super) fn has_fenced(outputs: &BTreeMap<String, String>) -> bool {
    ["fence_lsn", "fence_gtids", "fence_offset"]
        .iter()
        .any(|name| outputs.contains_key(*name))
}

impl Shut {
    /// What an outcome says about applications that are shut out, whether the attempt succeeded or
    /// not.
    pub(super) fn reported(
        outcome: &Outcome,
        op: &Op,
        description: &str,
        at: Timestamp,
    ) -> Option<Self> {
        let database = op.database()?;
        if let Outcome::Applied { outputs, .. } = outcome {
            let fenced = database.role == DatabaseRole::Reader && has_fenced(outputs);
            let region = Some(database.region.clone());
            return fenced.then(|| Self {
                region,
                ..Self::since(at)
            });
        }

        match outcome.shut() {
            Some(Self {
                request: Some(_),
                region: None,
                ..
            }) => None,
            Some(shut) => shut.promoted.is_none().then(|| shut.clone()),
            None => Self::from_text(database, description, at),
        }
    }

    /// Journals and agents of release 0.1 report a fence only in the outcome's text.
    fn from_text(database: &DatabaseOp, description: &str, at: Timestamp) -> Option<Self> {
        let statements = description.split(ALTER).skip(1).filter_map(|rest| {
            let role = &rest[..identifier(rest)];
            rest[role.len()..]
                .starts_with(LOGIN)
                .then(|| format!("{ALTER}{role}{LOGIN}"))
        });
        let unlocked = description
            .contains(WRITES_ON)
            .then(|| WRITES_ON.to_owned());
        let way_back = statements.chain(unlocked).collect::<Vec<_>>().join("; ");
        let named = |region: &&str| {
            let before = |statement: &&str| description.contains(&format!("{region}: {statement}"));
            [ALTER, WRITES_ON].iter().any(before) || description.contains(&format!("on {region} ("))
        };
        let regions = database.nodes.iter().map(|node| node.region.as_str());
        let region = regions.into_iter().find(named).map(str::to_owned);
        (!way_back.is_empty()).then_some(Self {
            since: at,
            region,
            way_back,
            lifted: false,
            promoted: None,
            request: None,
        })
    }
}

/// Start and end of a statement that gives a role its login back.
const ALTER: &str = "ALTER ROLE ";

const LOGIN: &str = " LOGIN";

/// The statement that lets applications of MySQL or MariaDB write again.
const WRITES_ON: &str = "SET GLOBAL read_only = OFF";

/// The length of the SQL identifier that a text begins with.
fn identifier(text: &str) -> usize {
    let Some(quoted) = text.strip_prefix('"') else {
        return text
            .find(|c: char| !c.is_alphanumeric() && c != '_')
            .unwrap_or(text.len());
    };

    // A quote within it is doubled.
    let mut ends = quoted.match_indices('"').map(|(at, _)| at);
    while let Some(at) = ends.next() {
        if !quoted[at + 1..].starts_with('"') {
            return at + 2;
        }
        ends.next();
    }

    text.len()
}
