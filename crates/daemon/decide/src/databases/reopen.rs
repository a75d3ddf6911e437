//! Decides when to try to reopen a MySQL or MariaDB writer that has restarted, and reports the
//! result. The agent applies the rules that need the servers' locks.

use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_cluster::GtidSet;
use pointsman_database::Databases;
use pointsman_store_protocol::guards::PrimaryState;
use pointsman_workflow::{Call, Gate, NodeRole, Outcome, Owed, Reopening};

use super::Oversight;
use super::database::{Database, HiddenRegion};
use crate::Event;
use crate::events::database::DatabaseEvent;
use crate::events::notice::{Notice, Output};
use crate::situation::Situation;
use crate::storage::Storage;

/// Maximum number of attempts for one restart.
const ATTEMPTS_MAX: u32 = 3;
/// Time between the starts of two attempts.
const RETRY_AFTER: Duration = Duration::from_secs(3);
/// How long an attempt may act on the round that has caused it.
const EXPIRES_AFTER: Duration = Duration::from_secs(30);

/// The attempts to reopen a writer after one restart.
#[derive(Clone, Copy, Debug)]
pub(super) struct ReopenAttempts {
    restart_noticed_at: Option<Mono>,
    /// Every other server has answered as a standby before one of these attempts.
    had_all_standbys: bool,
    count: u32,
    last_began: Mono,
}

/// A writer that is read-only because it has restarted.
struct Restart {
    server: usize,
    /// The transactions that it is known to have had before.
    position: GtidSet,
    /// `None` if only its guard has noticed the restart.
    noticed_at: Option<Mono>,
}

impl Oversight {
    /// The obligation that reopens the restarted writer of a cluster, if an attempt is due after
    /// the newest round. The caller must open it.
    pub(crate) fn take_reopening(
        &mut self,
        situation: Situation<'_>,
        cluster: &str,
        now: Now,
    ) -> Option<Owed> {
        let database = self.databases.get_mut(cluster)?;
        let restart = find_restart(situation, database)?;
        if !may_reopen(situation, database, restart.server) {
            return None;
        }

        let record = situation
            .sites
            .and_then(|sites| sites.writer_record(cluster));
        database.reopen_attempts = Some(next_attempt(
            database,
            &restart,
            record.is_some(),
            now.mono,
        )?);

        let op = &database.scope.op;
        let node = &op.nodes[restart.server];
        let reopening = Reopening {
            server: node.target.address.clone(),
            position: restart.position.to_string(),
            expires: now.wall + EXPIRES_AFTER,
        };
        Some(Owed::reopening(op, node, reopening))
    }
}

/// The restart that this site has seen. A site that has started since, as after a power cut of all
/// hosts, takes the word of the recorded writer's guard.
fn find_restart(situation: Situation<'_>, database: &Database) -> Option<Restart> {
    let op = &database.scope.op;
    if !op.properties().restarts_read_only {
        return None;
    }
    let model = situation.databases.get(&op.cluster)?;

    if let Some(seen) = model.writer_restart() {
        let mut position = seen.position.clone();
        if let Some((_, published)) = published_by_guard(situation, database, seen.server) {
            position = position.and(published);
        }
        return Some(Restart {
            server: seen.server,
            position,
            noticed_at: Some(seen.noticed_at),
        });
    }
    if model.has_seen_writer() {
        return None;
    }

    database.with_role(NodeRole::Fenced).find_map(|server| {
        let (state, position) = published_by_guard(situation, database, server)?;
        let has_restarted = matches!(state, PrimaryState::Restarted | PrimaryState::Rebooted);
        has_restarted.then_some(Restart {
            server,
            position,
            noticed_at: None,
        })
    })
}

/// What the guard of a server has last published, if the record names that server.
fn published_by_guard(
    situation: Situation<'_>,
    database: &Database,
    server: usize,
) -> Option<(PrimaryState, GtidSet)> {
    let cluster = &database.scope.op.cluster;
    let topology = database.topology();
    let region = topology.region(server);
    let sites = situation.sites?;
    if !sites
        .writer_record(cluster)?
        .names(region, Some(&topology.address(server)))
    {
        return None;
    }

    // The guards of the region's replicas have deleted their positions.
    let guards = sites.guard_roster(cluster, region)?.vouching;
    let mut positions = guards.into_iter().filter_map(|guard| guard.position);
    let position = positions.next()?;
    if positions.next().is_some() {
        return None;
    }

    let like = topology.facts(server)?.gtids.as_ref()?;
    Some((position.state, like.parse_alike(&position.log?.gtids?)?))
}

/// The attempts for a restart, including one that begins now; `None` if none is due.
fn next_attempt(
    database: &Database,
    restart: &Restart,
    has_record: bool,
    now: Mono,
) -> Option<ReopenAttempts> {
    let others = database.probed().len() - 1;
    let standbys = database.with_role(NodeRole::Standby).count();
    let absent = database
        .probed()
        .iter()
        .filter(|it| !it.role.answers())
        .count();
    let has_all_standbys = standbys == others;

    let mut attempts = ReopenAttempts {
        restart_noticed_at: restart.noticed_at,
        had_all_standbys: has_all_standbys,
        count: 1,
        last_began: now,
    };

    // The first attempt is made in any case, so that the log says why the writer stays read-only.
    let earlier = database.reopen_attempts;
    let Some(earlier) = earlier.filter(|it| it.restart_noticed_at == restart.noticed_at) else {
        return Some(attempts);
    };

    // The others are kept until they can succeed. Only the record can rule out an absent replica.
    let can_succeed = has_all_standbys || (has_record && standbys + absent == others);
    if !can_succeed || now.since(earlier.last_began) < RETRY_AFTER {
        return None;
    }

    // The return of the last replica begins the count again.
    if earlier.had_all_standbys || !has_all_standbys {
        attempts.count += earlier.count;
    }
    attempts.had_all_standbys |= earlier.had_all_standbys;
    (attempts.count <= ATTEMPTS_MAX).then_some(attempts)
}

/// Whether this site may change roles now, and knows of nothing that has replaced the server or is
/// about to.
fn may_reopen(situation: Situation<'_>, database: &Database, server: usize) -> bool {
    let op = &database.scope.op;
    let cluster = &op.cluster;
    let engine = situation.engine;

    let kind = &situation.setup.config.clusters[database.scope.id].kind;
    let is_configured = kind.reopens_restarted_writer();
    let may_change_roles =
        situation.storage.decides() && situation.gate() == Gate::Open && engine.is_armed();
    let is_busy = situation.is_reopening(cluster)
        || engine.holder(cluster).is_some()
        || op.nodes.iter().any(|node| engine.owes_fence(cluster, node));
    let is_replaced = situation
        .last_promotion(cluster)
        .is_some_and(|promotion| !database.successor(promotion).servers.contains(&server));
    let has_rival = database.hidden().values().any(HiddenRegion::has_writer);

    // After a partition, the server can run for some seconds before its guard has a lease again.
    // The attempts would be used up by then.
    let awaits_guard = situation.sites.is_some_and(|sites| {
        let guards = sites.guards_in(cluster, database.region_of(server));
        guards.registered > 0 && guards.with_lease == 0
    });

    is_configured && may_change_roles && !is_busy && !is_replaced && !has_rival && !awaits_guard
}

/// Records the outcome of a call that was to reopen a writer, and returns what to log and send.
///
/// The channels learn only of a success. A failure leads to a failover or to the alert `no_writer`,
/// and both notify them.
#[must_use]
pub(crate) fn report_reopening(
    model: &mut Databases,
    storage: &Storage,
    call: &Call,
    outcome: &Outcome,
) -> Vec<Output> {
    let Some(op) = call.op.database().filter(|op| op.reopening().is_some()) else {
        return Vec::new();
    };
    let Outcome::Applied {
        detail, outputs, ..
    } = outcome
    else {
        return Vec::new();
    };

    let cluster = &op.cluster;
    let event = |kind| Event::Database {
        cluster: cluster.clone(),
        what: kind,
        description: detail.clone(),
    };
    if !outputs.contains_key(Reopening::REOPENED) {
        return vec![event(DatabaseEvent::NotReopened).into()];
    }

    model.note_ended_call(cluster);
    model.note_reopening(cluster);

    let mut reports = vec![event(DatabaseEvent::Reopened).into()];
    if storage.decides() {
        let incident = format!("{cluster}-reopened-{}", call.token.index);
        let notice = Notice::new(&incident, "reopened", detail, true);
        reports.push(notice.for_database(cluster).stored().into());
    }

    reports
}
