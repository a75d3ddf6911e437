//! Compares this site's view of each database with those of the other sites.
//!
//! An answer proves more than silence. So one site that sees a writer is enough to make a promotion
//! ask, and to have a second writer fenced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Now, Timestamp, listed};
use pointsman_config::Config;
use pointsman_sites::{DatabaseRoles, RegionRoles, Sites};
use pointsman_workflow::{Engine, NodeRole, Plan};

use super::Oversight;
use super::database::{Database, Hidden};

/// Maximum number of databases whose roles a site reports, so that its report fits into one request
/// to etcd.
const REPORTED_MAX: usize = 5000;

/// How long another site may report a role that a server has lost: until its next round has ended,
/// or until its lease has expired if it was lost with the server.
fn report_lifetime(config: &Config, database: &Database) -> Duration {
    let schedule = config.clusters[database.scope.id].schedule;
    let lease = config
        .store
        .etcd
        .as_ref()
        .map_or(Duration::ZERO, |etcd| etcd.lease);
    schedule.interval + schedule.timeout + lease
}

impl Oversight {
    /// Publishes the newest round of a database, and adds what only other sites see.
    pub(super) fn compare_with_sites(
        &mut self,
        config: &Config,
        sites: &Sites,
        cluster: &str,
        now: Mono,
    ) {
        let Some(database) = self.databases.get_mut(cluster) else {
            return;
        };

        let mut roles = RegionRoles::new();
        for (server, probed) in database.probed().iter().enumerate() {
            let role = roles
                .entry(database.region_of(server).to_owned())
                .or_insert(probed.role);
            *role = probed.role.max(*role);
        }

        let mut hidden = BTreeMap::new();
        let cut_off = std::mem::take(&mut database.cut_off);
        for (region, role) in roles.iter().filter(|(_, role)| !role.answers()) {
            let seen_by = sites.others_seeing(cluster, region, NodeRole::answers);
            let writes_for = sites.others_seeing(cluster, region, |role| role == NodeRole::Writer);
            let has_standby = database
                .having(NodeRole::Standby)
                .any(|at| database.region_of(at) == region);
            let is_hidden = !seen_by.is_empty() && (!has_standby || !writes_for.is_empty());
            let refuses_others = || {
                !sites
                    .others_seeing(cluster, region, |role| role == NodeRole::Refuses)
                    .is_empty()
            };
            let since = cut_off.get(region).copied().unwrap_or(now);
            if is_hidden || (*role == NodeRole::Silent && refuses_others()) {
                database.cut_off.insert(region.clone(), since);
            }
            if !is_hidden {
                continue;
            }

            let has_lasted = now.since(since) >= report_lifetime(config, database);
            let is_agreed_absent = sites.agree_on_absence(config, cluster, region);
            hidden.insert(
                region.clone(),
                Hidden {
                    seen_by,
                    writes_for,
                    has_lasted,
                    is_agreed_absent,
                },
            );
        }

        if hidden.values().any(|it| it.has_lasted) {
            self.partly_hidden.insert(cluster.to_owned())
        } else {
            self.partly_hidden.remove(cluster)
        };

        database.set_hidden(hidden);
        if self
            .reported
            .get(cluster)
            .map_or(self.reported.len() < REPORTED_MAX, |known| *known != roles)
        {
            Arc::make_mut(&mut self.reported).insert(cluster.to_owned(), roles);
        }
    }

    /// The roles that this site has seen itself.
    pub(crate) fn reported_roles(&self) -> DatabaseRoles {
        Arc::clone(&self.reported)
    }

    /// The regions in which only other sites see a writer, each with those sites. During a crash
    /// loop, some site has always just seen the writer.
    pub(crate) fn sighted_writers(
        &self,
        cluster: &str,
        is_crashing: bool,
    ) -> Vec<(String, Vec<String>)> {
        let Some(database) = self.databases.get(cluster) else {
            return Vec::new();
        };

        let has_crashed = |region: &str| {
            is_crashing
                && database
                    .having(NodeRole::Refuses)
                    .any(|at| database.region_of(at) == region)
        };
        let writers = database.hidden().iter().filter(|(region, hidden)| {
            !hidden.writes_for.is_empty() && (hidden.has_lasted || !has_crashed(region))
        });
        writers
            .map(|(region, hidden)| (region.clone(), hidden.writes_for.clone()))
            .collect()
    }

    /// Why a trigger should not start this plan at this site yet. `lost_at`: when the sites agreed
    /// on the loss.
    pub(crate) fn reason_to_wait(
        &self,
        config: &Config,
        plan: &Plan,
        lost_at: Timestamp,
        now: Now,
    ) -> Option<String> {
        plan.clusters().find_map(|cluster| {
            let database = self.databases.get(cluster)?;
            let target = plan.writer_target();
            if let Some(hidden) = database.hidden().get(target) {
                return Some(format!(
                    "the leader site {} cannot reach `{cluster}` in {target}, although {} can",
                    config.site.name,
                    listed(&hidden.seen_by)
                ));
            }

            // The promotion would ask because of a report that is about to expire.
            let source = database
                .hidden()
                .get(&plan.deactivate)
                .filter(|it| !it.writes_for.is_empty())?;
            (now.wall.duration_since(lost_at).unsigned_abs() < report_lifetime(config, database))
                .then(|| {
                    format!(
                        "waiting for {} to confirm that `{cluster}` still accepts writes",
                        listed(&source.writes_for)
                    )
                })
        })
    }

    /// Whether only other sites reach some database in a region.
    pub(crate) fn misses_database_in(&self, region: &str) -> bool {
        self.missed().any(|(_, missed)| missed == region)
    }

    /// Whether the other sites could fence the writer of a cluster, while this site would have to
    /// ask for approval.
    pub(crate) fn misses_writer_of(&self, cluster: &str) -> bool {
        self.partly_hidden.contains(cluster)
            && self
                .databases
                .get(cluster)
                .is_some_and(Database::writes_for_other_sites)
    }

    /// Whether only other sites reach a server that an execution promotes, a writer that a waiting
    /// execution has to fence, or one of several writers.
    pub(crate) fn misses_needed_server(&self, engine: &Engine) -> bool {
        self.missed().any(|(database, region)| {
            let holder = engine.holder(&database.scope.op.cluster);
            let needs_fence =
                holder.as_ref().is_some_and(|it| !it.runs) && database.writes_for_other_sites();
            let plan = holder.and_then(|holder| engine.plan(holder.id));
            let writers: Vec<&str> = database
                .having(NodeRole::Writer)
                .map(|at| database.region_of(at))
                .collect();
            plan.is_some_and(|plan| {
                plan.writer_target() == region || (needs_fence && plan.deactivate == region)
            }) || (writers.len() > 1 && writers.contains(&region))
        })
    }

    fn missed(&self) -> impl Iterator<Item = (&Database, &str)> {
        self.partly_hidden
            .iter()
            .filter_map(|cluster| self.databases.get(cluster))
            .flat_map(|database| {
                let lasting = database
                    .hidden()
                    .iter()
                    .filter(|(_, hidden)| hidden.has_lasted);
                lasting.map(move |(region, _)| (database, region.as_str()))
            })
    }
}
