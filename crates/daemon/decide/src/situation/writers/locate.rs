//! Records where writers are, and answers questions about them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{ClusterId, GroupId, Mono, Now, RegionId, ServiceId, Timestamp};
use pointsman_cluster::{DatabaseFacts, Facts, NodeView};
use pointsman_config::Trigger;
use pointsman_routing::{Setup, Traffic};
use pointsman_store_protocol::StateKey;
use pointsman_workflow::{Departures, Occasion, Promotion, Workflow};

use super::Writer;
use crate::situation::Situation;
use crate::situation::writers::Writers;
use crate::storage::Storage;

/// How long a move waits for its promotion to become known. The default cooldown is over by then.
const EXPLAINED_WITHIN: Duration = Duration::from_secs(3600);

/// The role of a region's server in its cluster. Of several servers the highest role counts, in
/// this order.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) enum Role {
    Standby,
    Silent,
    Fenced,
    Writer,
}

impl Role {
    fn of(view: &NodeView) -> Self {
        match view {
            NodeView::Answered(Facts::Database(DatabaseFacts { standby: true, .. })) => {
                Self::Standby
            }
            NodeView::Answered(Facts::Database(DatabaseFacts { fenced: true, .. })) => Self::Fenced,
            NodeView::Answered(Facts::Database(_)) => Self::Writer,
            _ => Self::Silent,
        }
    }
}

impl Writers {
    /// Forgets that writers have left a region.
    pub(crate) fn end_cooldown(&mut self, storage: &mut Storage, region: &str) {
        for (cluster, writer) in &mut self.known {
            if writer.left.forget(|it| it == region) {
                storage.put_local(StateKey::Writer(cluster), writer);
            }
        }
    }

    /// Processes the promotions since the last conclusion.
    pub(crate) fn note_promotions(&mut self, storage: &mut Storage, now: Now) {
        for (cluster, region) in std::mem::take(&mut self.promoted) {
            self.note_writer(storage, &cluster, &region, now);
            self.unasked.insert(cluster, now.mono);
        }
    }

    /// Records where the writer of a cluster is, if exactly one server writes. `began`: when its
    /// newest round began.
    pub(crate) fn locate_writer(
        &mut self,
        setup: &Setup,
        storage: &mut Storage,
        cluster: ClusterId,
        roles: BTreeMap<RegionId, Role>,
        began: Mono,
        now: Now,
    ) {
        let name = &**setup.config.clusters.name(cluster);

        // A round that began before a promotion may still show the old writer.
        if self
            .unasked
            .get(name)
            .is_some_and(|promoted| began < *promoted)
        {
            return;
        }

        self.unasked.remove(name);

        let mut writers = roles.into_iter().filter(|(_, role)| *role == Role::Writer);
        if let (Some((region, _)), None) = (writers.next(), writers.next()) {
            let config = &setup.config;
            let cluster = config.clusters.name(cluster).clone();
            let region = config.regions.name(region).clone();
            self.note_writer(storage, &cluster, &region, now);
        }
    }

    /// Records that the writer of a cluster is in this region.
    pub(crate) fn note_writer(
        &mut self,
        storage: &mut Storage,
        cluster: &str,
        region: &str,
        now: Now,
    ) {
        let known = self.known.get(cluster);
        if known.is_some_and(|known| known.region == region) {
            return;
        }

        let mut left = known.map(|known| known.left.clone()).unwrap_or_default();
        if let Some(known) = known {
            left.leave(&known.region, now.wall);
            self.relocated.push(cluster.to_owned());
            self.unexplained.insert(cluster.to_owned());
        }

        left.forget(|it| it == region);

        let writer = Writer {
            region: region.to_owned(),
            left,
            moved: known.map(|_| now.wall),
        };
        storage.put_local(StateKey::Writer(cluster), &writer);
        self.known.insert(cluster.to_owned(), writer);
    }

    pub(crate) fn take_relocated(&mut self) -> Vec<String> {
        std::mem::take(&mut self.relocated)
    }

    /// Marks the moves of writers that were routine. Each site sees a writer move by its own
    /// probes, and learns the reason from the leader site before or after that.
    pub(crate) fn explain_moves<'a>(
        &mut self,
        storage: &mut Storage,
        last_promotion: impl Fn(&str) -> Option<&'a Promotion>,
        now: Timestamp,
    ) {
        self.unexplained.retain(|cluster| {
            let Some(writer) = self.known.get_mut(cluster) else {
                return false;
            };
            let Some(moved) = writer.moved else {
                return false;
            };
            let Some(promotion) = last_promotion(cluster).filter(|it| it.region == writer.region)
            else {
                return now.duration_since(moved).unsigned_abs() < EXPLAINED_WITHIN;
            };

            if promotion.occasion == Some(Occasion::Routine) && writer.left.mark_routine(moved) {
                storage.put_local(StateKey::Writer(cluster), writer);
            }

            false
        });
    }

    /// The departures of all services and writers.
    fn all_departures<'a>(
        &'a self,
        setup: &'a Setup,
        traffic: &'a Traffic,
    ) -> impl Iterator<Item = &'a Departures> {
        let services = setup
            .config
            .services
            .ids()
            .map(|service| traffic.departures(service));
        services.chain(self.known.values().map(|writer| &writer.left))
    }

    /// Whether a service or a writer has left a region so recently that a trigger may not move it
    /// back.
    pub(crate) fn has_cooldown(
        &self,
        setup: &Setup,
        traffic: &Traffic,
        region: RegionId,
        now: Timestamp,
    ) -> bool {
        let name = &**setup.config.regions.name(region);
        let longest = |is_own: bool| {
            let triggers = setup
                .config
                .workflows
                .iter()
                .flat_map(|workflow_entry| &workflow_entry.when);
            triggers
                .filter(|trigger| trigger.has_own_cooldown == is_own)
                .max_by_key(|trigger| trigger.cooldown)
        };

        let mut triggers = [longest(false), longest(true)].into_iter().flatten();
        triggers.any(|trigger| {
            self.all_departures(setup, traffic)
                .any(|it| it.cooldown_since(name, trigger, now).is_some())
        })
    }
}

impl Situation<'_> {
    /// Whether workflows may not move back to a region yet.
    pub fn has_cooldown(&self, region: RegionId, now: Timestamp) -> bool {
        self.writers
            .has_cooldown(self.setup, self.traffic, region, now)
    }

    /// Whether a region has a cooldown, or would have one if a routine move began one.
    pub(crate) fn was_left_recently(&self, region: RegionId, now: Timestamp) -> bool {
        let config = &self.setup.config;
        let triggers = config
            .workflows
            .iter()
            .flat_map(|workflow_entry| &workflow_entry.when);
        let cooldown = triggers
            .map(|trigger| trigger.cooldown)
            .max()
            .unwrap_or_default();

        let mut all = self.writers.all_departures(self.setup, self.traffic);
        all.any(|departures| {
            departures
                .left_within(config.regions.name(region), cooldown, now)
                .is_some()
        })
    }

    /// The region in which the writer of a cluster was last seen.
    pub fn writer_of(&self, cluster: ClusterId) -> Option<RegionId> {
        let config = &self.setup.config;
        config.regions.id(&self
            .writers
            .known
            .get(&**config.clusters.name(cluster))?
            .region)
    }

    /// The region of the only server that accepts writes now.
    pub(crate) fn sole_writer(&self, cluster: ClusterId) -> Option<RegionId> {
        if self
            .writers
            .unasked
            .contains_key(&**self.setup.config.clusters.name(cluster))
        {
            return self.writer_of(cluster);
        }

        let mut writers = self
            .nodes
            .of(self.setup.config.clusters.name(cluster))?
            .writers();
        let (region, _) = writers.next()?;
        if writers.next().is_some() {
            return None;
        }

        self.setup.config.regions.id(region)
    }

    /// When the writer of a cluster has come to its region; `None` if it was never seen elsewhere.
    pub(crate) fn writer_moved(&self, cluster: ClusterId) -> Option<Timestamp> {
        self.writers
            .known
            .get(&**self.setup.config.clusters.name(cluster))?
            .moved
    }

    /// The things that a workflow moves and that are in a region, as text: services with clients
    /// there, and writers. `None`: the workflow moves nothing whose place is known, so it always
    /// has something to do.
    pub fn still_in(&self, workflow: &Workflow, region: RegionId) -> Option<Vec<String>> {
        let config = &self.setup.config;
        let services = workflow.services();
        let clusters = workflow.clusters();
        if services.is_empty() && clusters.is_empty() {
            return None;
        }

        // A writer that was never seen is assumed to be where the clients are.
        let writes = |cluster: &ClusterId| match self.writer_of(*cluster) {
            Some(writer) => writer == region,
            None => services.is_empty(),
        };
        let dialled = services
            .iter()
            .filter(|service| self.traffic.is_dialled_to(config, **service, region));
        let dialled = dialled.map(|service| config.services.name(*service).to_string());
        let writers = clusters.iter().filter(|cluster| writes(cluster));
        let writers =
            writers.map(|cluster| format!("the writer of {}", config.clusters.name(*cluster)));
        Some(dialled.chain(writers).collect())
    }

    /// When something that the workflow moves last left a region.
    pub(crate) fn last_left(&self, workflow: &Workflow, region: RegionId) -> Option<Timestamp> {
        let region = self.setup.config.regions.name(region);
        self.departures_of(workflow)
            .filter_map(|departures| departures.left(region))
            .max()
    }

    /// When the cooldown began that keeps a trigger from moving to a region; `None` if there is
    /// none.
    pub(crate) fn cooldown_since(
        &self,
        workflow: &Workflow,
        trigger: &Trigger,
        region: RegionId,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let region = self.setup.config.regions.name(region);
        self.departures_of(workflow)
            .filter_map(|it| it.cooldown_since(region, trigger, now))
            .max()
    }

    fn departures_of(&self, workflow: &Workflow) -> impl Iterator<Item = &Departures> {
        let services = workflow
            .services()
            .into_iter()
            .map(|service| self.traffic.departures(service));
        let clusters = workflow
            .clusters()
            .into_iter()
            .map(|id| self.setup.config.clusters.name(id));
        let writers = clusters.filter_map(|cluster| self.writers.known.get(&**cluster));
        services.chain(writers.map(|writer| &writer.left))
    }

    /// The clusters whose writer moves along with a service: those that are changed by a workflow
    /// which dials it.
    pub fn clusters_of(&self, service: ServiceId) -> BTreeSet<ClusterId> {
        self.writers
            .clusters
            .get(&service)
            .cloned()
            .unwrap_or_default()
    }

    /// Why clients that write to a cluster must not be sent to a region: its server there takes no
    /// writes, as far as is known. `None` if it does, or if the cluster has no server there.
    pub(crate) fn takes_no_writes(&self, cluster: ClusterId, region: RegionId) -> Option<String> {
        let config = &self.setup.config;
        let name = config.clusters.name(cluster);
        let here = config.regions.name(region);
        let group = self.servers(cluster)?;
        config.groups[group]
            .members
            .iter()
            .find(|member| member.region == region)?;
        if let Some(writer) = self.writer_of(cluster)
            && self.writers.unasked.contains_key(&**name)
        {
            let there = config.regions.name(writer);
            return (writer != region).then(|| {
                format!("`{name}` in {here} takes no writes: its writer has just moved to {there}")
            });
        }

        if self.health_tracker.groups[group].round.is_none()
            && self.writer_of(cluster) != Some(region)
        {
            return Some(format!(
                "`{name}` in {here} may be a standby: no server has been asked yet since the \
                 daemon started"
            ));
        }

        let roles = self.roles(cluster);
        let writer = roles
            .iter()
            .find(|(_, role)| **role == Role::Writer)
            .map(|(there, _)| *there);
        let stands = match roles.get(&region)? {
            Role::Writer => return None,
            Role::Standby => "is a standby",
            Role::Fenced => "is fenced",
            Role::Silent if writer.is_some() => "does not answer",
            Role::Silent => return None,
        };

        let writer =
            writer.map(|writer| format!("; its writer is in {}", config.regions.name(writer)));
        Some(format!(
            "`{name}` in {here} {stands}{}",
            writer.unwrap_or_default()
        ))
    }

    /// The group of a cluster's servers that spans regions; `None` if there is none.
    pub fn servers(&self, cluster: ClusterId) -> Option<GroupId> {
        let config = &self.setup.config;
        config.clusters[cluster]
            .groups
            .iter()
            .copied()
            .find(|group| config.groups[*group].inside.is_none())
    }

    /// The role that each region has in a PostgreSQL cluster over regions, as of its newest round.
    pub(crate) fn roles(&self, cluster: ClusterId) -> BTreeMap<RegionId, Role> {
        let mut roles = BTreeMap::new();
        let Some(group) = self.servers(cluster) else {
            return roles;
        };
        let Some(round) = &self.health_tracker.groups[group].round else {
            return roles;
        };

        for (member, view) in self.setup.config.groups[group]
            .members
            .iter()
            .zip(&round.views)
        {
            let role = Role::of(view);
            roles
                .entry(member.region)
                .and_modify(|known| *known = role.max(*known))
                .or_insert(role);
        }

        roles
    }
}
