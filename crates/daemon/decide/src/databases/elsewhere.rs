//! Compares this site's view of each database with those of the other sites.
//!
//! An answer proves more than silence. So if a single site sees a writer, a promotion asks for
//! approval, and a second writer is fenced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use pointsman_config::Config;
use pointsman_failover::HiddenDatabase;
use pointsman_sites::{DatabaseRoles, LastWrites, RegionRoles, Sites};
use pointsman_workflow::{Engine, NodeRole, Plan};

use super::Oversight;
use super::database::{Database, HiddenRegion};

/// Maximum number of databases whose roles a site reports, so that its report fits into one request
/// to etcd.
const REPORTED_MAX: usize = 5000;

/// How long another site may report a role that a server has lost: until its next round has ended,
/// or until its lease has expired if it was lost with the server.
pub(super) fn report_lifetime(config: &Config, database: &Database) -> Duration {
    let schedule = config.clusters[database.scope.id].schedule;
    let lease = config
        .store
        .etcd
        .as_ref()
        .map_or(Duration::ZERO, |etcd| etcd.lease);
    schedule.interval + schedule.timeout + lease
}

/// The role of each region in the newest round: the highest role of its servers.
fn region_roles(database: &Database) -> RegionRoles {
    let mut roles = RegionRoles::new();
    for (server, probed) in database.probed().iter().enumerate() {
        let region = database.region_of(server).to_owned();
        let role = roles.entry(region).or_insert(probed.role);
        *role = probed.role.max(*role);
    }

    roles
}

/// Finds the regions that answer only other sites, and updates since when each has been cut off
/// from this site. `roles` is this site's view.
fn find_hidden_regions(
    database: &mut Database,
    roles: &RegionRoles,
    config: &Config,
    sites: &Sites,
    now: Mono,
) -> BTreeMap<String, HiddenRegion> {
    let cluster = &database.scope.op.cluster;
    let previous_cut_offs = std::mem::take(&mut database.cut_off_since);

    let mut hidden = BTreeMap::new();
    for (region, &role) in roles {
        if role.answers() {
            continue;
        }

        // A region in which a standby answers this site is hidden only if another site sees a
        // writer there.
        let seen_by = sites.other_sites_seeing(cluster, region, NodeRole::answers);
        let writer_seen_by =
            sites.other_sites_seeing(cluster, region, |role| role == NodeRole::Writer);
        let has_standby = database.has_role_in(region, NodeRole::Standby);
        let is_hidden = !seen_by.is_empty() && (!has_standby || !writer_seen_by.is_empty());

        // A crashing writer alternates between answering the other sites and refusing their
        // connections. This site is cut off throughout, so the time must not start again.
        let is_cut_off =
            is_hidden || (role == NodeRole::Silent && refuses_other_sites(sites, cluster, region));
        let since = previous_cut_offs.get(region).copied().unwrap_or(now);
        if is_cut_off {
            database.cut_off_since.insert(region.clone(), since);
        }

        if is_hidden {
            let hidden_region = HiddenRegion {
                seen_by,
                writer_seen_by,
                has_lasted: now.since(since) >= report_lifetime(config, database),
                is_agreed_absent: sites.agree_on_absence(config, cluster, region),
            };
            hidden.insert(region.clone(), hidden_region);
        }
    }

    hidden
}

fn refuses_other_sites(sites: &Sites, cluster: &str, region: &str) -> bool {
    let refused = sites.other_sites_seeing(cluster, region, |role| role == NodeRole::Refuses);
    !refused.is_empty()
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

        let roles = region_roles(database);
        let hidden = find_hidden_regions(database, &roles, config, sites, now);
        if hidden.values().any(|region| region.has_lasted) {
            self.partly_hidden.insert(cluster.to_owned());
        } else {
            self.partly_hidden.remove(cluster);
        }
        database.set_hidden(hidden);

        let must_publish = match self.reported.get(cluster) {
            Some(reported) => *reported != roles,
            None => self.reported.len() < REPORTED_MAX,
        };
        if must_publish {
            Arc::make_mut(&mut self.reported).insert(cluster.to_owned(), roles);
        }
    }

    /// The roles that this site has seen itself.
    pub(crate) fn reported_roles(&self) -> DatabaseRoles {
        Arc::clone(&self.reported)
    }

    /// Publishes when this site has last seen the writer, once it no longer does. A site that was
    /// cut off from both of them meanwhile has no other way to learn how long the writer has lived.
    pub(super) fn publish_last_write(&mut self, cluster: &str, now: Timestamp) {
        let Some(database) = self.databases.get_mut(cluster) else {
            return;
        };
        let is_published = self.last_writes.contains_key(cluster);

        let topology = database.topology();
        if topology
            .servers()
            .any(|it| topology.role(it) == NodeRole::Writer)
        {
            database.wrote_at = Some(now);
            if is_published {
                Arc::make_mut(&mut self.last_writes).remove(cluster);
            }
        } else if let Some(at) = database.wrote_at.take()
            && self.last_writes.len() < REPORTED_MAX
        {
            Arc::make_mut(&mut self.last_writes).insert(cluster.to_owned(), at);
        }
    }

    pub(crate) fn reported_last_writes(&self) -> LastWrites {
        Arc::clone(&self.last_writes)
    }

    /// The regions in which only other sites see a writer, each with those sites.
    pub(crate) fn sighted_writers(
        &self,
        cluster: &str,
        is_crashing: bool,
    ) -> Vec<(String, Vec<String>)> {
        let Some(database) = self.databases.get(cluster) else {
            return Vec::new();
        };

        let mut sighted = Vec::new();
        for (region, hidden) in database.hidden() {
            // During a crash loop, some site has always just seen the writer. If the server now
            // refuses this site's connections, such a report counts only once it has lasted.
            let may_predate_crash = is_crashing
                && !hidden.has_lasted
                && database.has_role_in(region, NodeRole::Refuses);
            if hidden.has_writer() && !may_predate_crash {
                sighted.push((region.clone(), hidden.writer_seen_by.clone()));
            }
        }

        sighted
    }

    /// The databases of a plan of which other sites see more than this site.
    pub(crate) fn hidden_databases(&self, config: &Config, plan: &Plan) -> Vec<HiddenDatabase> {
        let mut found = Vec::new();
        for cluster in plan.clusters() {
            let Some(database) = self.databases.get(cluster) else {
                continue;
            };

            let target = database.hidden().get(plan.writer_target());
            let source = database.hidden().get(&plan.deactivate);
            let writer = source.filter(|source| source.has_writer());
            if target.is_some() || writer.is_some() {
                found.push(HiddenDatabase {
                    name: cluster.to_owned(),
                    site: config.site.name.clone(),
                    target_seen_by: target.map(|target| target.seen_by.clone()),
                    writer_seen_by: writer.map(|source| source.writer_seen_by.clone()),
                    report_lifetime: report_lifetime(config, database),
                });
            }
        }

        found
    }

    /// Whether only other sites reach some database in a region.
    pub(crate) fn misses_database_in(&self, region: &str) -> bool {
        self.lasting_hidden_regions()
            .any(|(_, hidden)| hidden == region)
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

    /// Whether only other sites reach a server that the leader site has to act on.
    pub(crate) fn misses_needed_server(&self, engine: &Engine) -> bool {
        self.lasting_hidden_regions().any(|(database, region)| {
            is_needed_by_execution(engine, database, region)
                || has_one_of_several_writers(database, region)
        })
    }

    /// The regions that only other sites have reached for some time, each with its database.
    fn lasting_hidden_regions(&self) -> impl Iterator<Item = (&Database, &str)> {
        self.partly_hidden
            .iter()
            .filter_map(|cluster| self.databases.get(cluster))
            .flat_map(|database| {
                database
                    .hidden()
                    .iter()
                    .filter(|(_, hidden)| hidden.has_lasted)
                    .map(move |(region, _)| (database, region.as_str()))
            })
    }
}

/// Whether the execution that holds a database promotes a server in a region, or waits for an
/// operator and has to fence a working writer there.
fn is_needed_by_execution(engine: &Engine, database: &Database, region: &str) -> bool {
    let Some(holder) = engine.holder(&database.scope.op.cluster) else {
        return false;
    };
    let Some(plan) = engine.plan(holder.id) else {
        return false;
    };

    let needs_fence = !holder.runs && database.writes_for_other_sites();
    plan.writer_target() == region || (needs_fence && plan.deactivate == region)
}

fn has_one_of_several_writers(database: &Database, region: &str) -> bool {
    database.with_role(NodeRole::Writer).count() > 1
        && database.has_role_in(region, NodeRole::Writer)
}
