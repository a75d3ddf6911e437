//! Role `standby` for MySQL and MariaDB: repoint the server, or give it a new copy.
//!
//! GTIDs show which transactions only the server has. They do not show whether the writer still has
//! the binary logs, so a server without such transactions is repointed, and the result of that
//! [`Trial`] decides. A repoint that the writer refuses changes no data.

use pointsman_cluster::GtidSet;
use pointsman_workflow::{LostCommits, RetryAdvice};

use super::{Method, Next, Replacement, approved};
use crate::loss::Counted;
use crate::request::{Case, Request};
use crate::snapshot::{Log, ReportedState, ServerId, Snapshot};
use crate::verdict::AttemptVerdict;

/// The result of this attempt's repoint.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trial {
    /// The attempt has not repointed the server.
    NotMade,
    /// The writer had refused the server before this attempt. If the writer was restored, it may
    /// have given the server's GTIDs to other transactions since, so that a repoint would succeed.
    RefusedEarlier,
    /// A recorded rewind separates the server from the writer, so a repoint that succeeds would
    /// prove nothing.
    Diverged,
    /// Replication has not failed for good.
    Running,
    /// The writer cannot send its binary log from the server's position.
    Refused,
    /// A transaction of the writer does not fit the server's rows, which were changed outside the
    /// binary log.
    Conflicts,
}

/// The replication of the rejoining server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Replication {
    /// What happened when it was pointed at the writer.
    pub trial: Trial,
    /// It neither receives nor applies transactions.
    pub is_detached: bool,
}

/// The next step for a server that runs.
///
/// # Errors
/// An operator must approve the loss, or the servers are not of the same product.
pub fn next(
    snapshot: &Snapshot,
    request: &Request<'_>,
    (id, writer): (ServerId, ServerId),
    replication: Replication,
    policy: LostCommits,
) -> Result<Next, AttemptVerdict> {
    let case = Case { snapshot, request };
    let (Some(own), Some(state)) = (snapshot.state(id), snapshot.state(writer)) else {
        return Ok(Next::AwaitAnswer);
    };

    let follows = follows(snapshot, id, writer);
    let Some(lost) = surplus(own, state, follows) else {
        let why = format!(
            "{} and {} are different database products",
            case.name(id),
            case.name(writer)
        );
        return Err(AttemptVerdict::refuse(why, RetryAdvice::Never));
    };

    let lost = match replication.trial {
        Trial::NotMade if lost.is_nothing() && !follows => return Ok(Next::Repoint),
        Trial::NotMade | Trial::Running if lost.is_nothing() => return Ok(Next::CatchUp),
        Trial::NotMade | Trial::Running | Trial::Refused => lost,
        Trial::RefusedEarlier | Trial::Diverged | Trial::Conflicts => Counted {
            exact: false,
            ..lost
        },
    };

    approved(case, (id, writer), lost, policy)?;

    // GTIDs do not cover changes outside the binary log, so even a count of zero proves nothing
    // about the old data.
    let replacement = Replacement {
        method: Method::Copy,
        is_compared: false,
        lost,
    };
    Ok(if replication.is_detached {
        Next::Replace(replacement)
    } else {
        Next::Detach(replacement)
    })
}

/// Whether the server replicates from the writer, directly or through other replicas.
pub fn follows(snapshot: &Snapshot, id: ServerId, writer: ServerId) -> bool {
    snapshot.state(id).is_some_and(|own| {
        let mut working = snapshot
            .chain((id, own))
            .take_while(|(_, state)| state.stalled.is_none());
        working.any(|(upstream, _)| upstream == writer)
    })
}

/// Whether a copy whose log ends at `position` was made of the writer, which had the transactions
/// `before` when the copy began and has `after` now.
pub fn is_copy_of(position: &GtidSet, before: &GtidSet, after: &GtidSet) -> bool {
    let is_recent = position.clone().and(before.clone()).count() == position.count();
    is_recent && after.lacks(position) == 0
}

/// The transactions that only `own` has; `None` if the two logs cannot be compared.
fn surplus(own: &ReportedState, writer: &ReportedState, follows: bool) -> Option<Counted> {
    let (
        Log::Gtids { received: ours, .. },
        Log::Gtids {
            executed: theirs, ..
        },
    ) = (&own.log, &writer.log)
    else {
        return None;
    };

    let (transactions, is_doubtful) = match (ours, theirs) {
        (GtidSet::Mysql(_), GtidSet::Mysql(_)) => {
            // A writer sends a transaction before it lists it, and refuses a replica that really
            // has more of its own.
            let settled = series(ours, |name| !follows || !is_of(name, writer));
            let is_writer_restored =
                theirs.lacks(&series(&settled, |name| is_of(name, writer))) > 0;
            let is_restored = ours.lacks(&series(theirs, |name| is_of(name, own))) > 0;
            (theirs.lacks(&settled), is_restored || is_writer_restored)
        }
        // If the server's last source was promoted again, it may have given the same GTIDs to other
        // transactions.
        (GtidSet::Mariadb(_), GtidSet::Mariadb(_)) => {
            let has_missed_promotions = own.timeline().saturating_add(1) < writer.timeline();
            // A restored server uses the numbers of its lost transactions again.
            let is_either_restored = own.lacks_own(writer) || writer.lacks_own(own);
            let is_doubtful =
                has_missed_promotions || is_either_restored || hides_errant(own, ours, theirs);
            (theirs.lacks(ours), is_doubtful)
        }
        _ => return None,
    };

    // Nothing shows where the data of a server without GTIDs comes from.
    let is_anonymous = ours.count() == 0 && !follows;
    Some(Counted {
        transactions,
        bytes: None,
        exact: !is_doubtful && !is_anonymous,
    })
}

/// Whether a series of MySQL's GTIDs was committed by this server.
fn is_of(series: &str, server: &ReportedState) -> bool {
    server.names.iter().any(|uuid| series.starts_with(uuid))
}

fn series(set: &GtidSet, is_kept: impl Fn(&str) -> bool) -> GtidSet {
    let mut set = set.clone();
    if let GtidSet::Mysql(series) = &mut set {
        series.retain(|name, _| is_kept(name));
    }
    set
}

/// Whether a MariaDB server has a transaction that the writer lacks, and has replicated past it.
/// Its position then looks like that of a good replica.
fn hides_errant(own: &ReportedState, ours: &GtidSet, theirs: &GtidSet) -> bool {
    let (GtidSet::Mariadb(ours), GtidSet::Mariadb(theirs)) = (ours, theirs) else {
        return false;
    };
    ours.iter().any(|(domain, servers)| {
        let known = |server: &u32| theirs.get(domain)?.get(server).copied();
        let shared = servers
            .iter()
            .filter_map(|(server, number)| Some(known(server)?.min(*number)))
            .max();
        let mut passed = servers
            .iter()
            .filter(|(_, number)| Some(**number) <= shared);

        // A writer that was built from a backup does not list the servers that wrote before the
        // backup.
        passed.any(|(server, number)| match known(server) {
            Some(last) => last < *number,
            None => own.names.contains(&server.to_string()),
        })
    })
}
