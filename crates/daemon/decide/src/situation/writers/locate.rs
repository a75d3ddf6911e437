//! Records where writers are, and answers questions about them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{ClusterId, GroupId, Mono, Now, RegionId, ServiceId, Timestamp};
use pointsman_cluster::{DatabaseFacts, Facts, NodeView};
use pointsman_routing::{Setup, Traffic};
use pointsman_store_protocol::StateKey;
use pointsman_workflow::Workflow;

use super::Writer;
use crate::situation::Situation;
use crate::situation::writers::Writers;
use crate::storage::Storage;

/// The role of a region's server in its cluster. Of several servers the highest role counts, in this order.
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
            NodeView::Answered(Facts::Database(DatabaseFacts { standby: true, .. })) => Self::Standby,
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
            if writer.left.remove(region).is_some() {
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

    /// Records where the writer of a cluster is, if exactly one server writes. `began`: when its newest round began.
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
        if self.unasked.get(name).is_some_and(|promoted| began < *promoted) {
            return;
        }
        self.unasked.remove(name);

        let mut writers = roles.into_iter().filter(|(_, role)| *role == Role::Writer);
        if let (Some((region, _)), None) = (writers.next(), writers.next()) {
            let config = &setup.config;
            let (cluster, region) =
                (config.clusters.name(cluster).clone(), config.regions.name(region).clone());
            self.note_writer(storage, &cluster, &region, now);
        }
    }

    /// Records that the writer of a cluster is in this region.
    pub(crate) fn note_writer(&mut self, storage: &mut Storage, cluster: &str, region: &str, now: Now) {
        let known = self.known.get(cluster);
        if known.is_some_and(|known| known.region == region) {
            return;
        }
        let mut left = known.map(|known| known.left.clone()).unwrap_or_default();
        left.extend(known.map(|known| (known.region.clone(), now.wall)));
        left.remove(region);
        self.relocated.extend(known.map(|_| cluster.to_owned()));
        let writer = Writer { region: region.to_owned(), left, moved: known.map(|_| now.wall) };
        storage.put_local(StateKey::Writer(cluster), &writer);
        self.known.insert(cluster.to_owned(), writer);
    }

    pub(crate) fn take_relocated(&mut self) -> Vec<String> {
        std::mem::take(&mut self.relocated)
    }

    /// Whether a service or a writer has left a region so recently that a trigger may not move it back.
    pub(crate) fn has_cooldown(
        &self,
        setup: &Setup,
        traffic: &Traffic,
        region: RegionId,
        now: Timestamp,
    ) -> bool {
        let config = &setup.config;
        let name = &**config.regions.name(region);
        let triggers = config.workflows.iter().flat_map(|use_| &use_.when);
        let cooldown = triggers.map(|trigger| trigger.cooldown).max().unwrap_or_default();
        let services = config.services.ids().filter_map(|service| traffic.left(service, name));
        let writers = self.known.values().filter_map(|writer| writer.left.get(name).copied());
        services.chain(writers).any(|left| is_within(left, cooldown, now))
    }
}

impl Situation<'_> {
    /// Whether workflows may not move back to a region yet.
    pub fn has_cooldown(&self, region: RegionId, now: Timestamp) -> bool {
        self.writers.has_cooldown(self.setup, self.traffic, region, now)
    }

    /// The region in which the writer of a cluster was last seen.
    pub fn writer_of(&self, cluster: ClusterId) -> Option<RegionId> {
        let config = &self.setup.config;
        config.regions.id(&self.writers.known.get(&**config.clusters.name(cluster))?.region)
    }

    /// The region of the only server that accepts writes now.
    pub(crate) fn sole_writer(&self, cluster: ClusterId) -> Option<RegionId> {
        if self.writers.unasked.contains_key(&**self.setup.config.clusters.name(cluster)) {
            return self.writer_of(cluster);
        }
        let mut writers = self.nodes.of(self.setup.config.clusters.name(cluster))?.writers();
        let (region, _) = writers.next().filter(|_| writers.next().is_none())?;
        self.setup.config.regions.id(region)
    }

    /// When the writer of a cluster has come to its region; `None` if it was never seen elsewhere.
    pub(crate) fn writer_moved(&self, cluster: ClusterId) -> Option<Timestamp> {
        self.writers.known.get(&**self.setup.config.clusters.name(cluster))?.moved
    }

    /// The things that a workflow moves and that are in a region, as text: services with clients there, and writers.
    /// `None`: the workflow moves nothing whose place is known, so it always has something to do.
    pub fn still_in(&self, workflow: &Workflow, region: RegionId) -> Option<Vec<String>> {
        let config = &self.setup.config;
        let (services, clusters) = (workflow.services(), workflow.clusters());
        if services.is_empty() && clusters.is_empty() {
            return None;
        }
        // A writer that was never seen is assumed to be where the clients are.
        let writes = |cluster: &ClusterId| match self.writer_of(*cluster) {
            Some(writer) => writer == region,
            None => services.is_empty(),
        };
        let dialled = services.iter().filter(|service| self.traffic.is_dialled_to(config, **service, region));
        let dialled = dialled.map(|service| config.services.name(*service).to_string());
        let writers = clusters.iter().filter(|cluster| writes(cluster));
        let writers = writers.map(|cluster| format!("the writer of {}", config.clusters.name(*cluster)));
        Some(dialled.chain(writers).collect())
    }

    /// When something that the workflow moves last left a region; `None` if that was longer ago than `span`.
    pub(crate) fn left_within(
        &self,
        workflow: &Workflow,
        region: RegionId,
        span: Duration,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let config = &self.setup.config;
        let region = &**config.regions.name(region);
        let services = workflow.services().into_iter();
        let services = services.filter_map(|service| self.traffic.left(service, region));
        let clusters = workflow.clusters().into_iter();
        let writers = clusters.filter_map(|id| self.writers.known.get(&**config.clusters.name(id)));
        let left = services.chain(writers.filter_map(|writer| writer.left.get(region).copied())).max()?;
        is_within(left, span, now).then_some(left)
    }

    /// The clusters whose writer moves along with a service: those that are changed by a workflow which dials it.
    pub fn clusters_of(&self, service: ServiceId) -> BTreeSet<ClusterId> {
        self.writers.clusters.get(&service).cloned().unwrap_or_default()
    }

    /// Why clients that write to a cluster must not be sent to a region: its server there takes no writes, as far as
    /// is known. `None` if it does, or if the cluster has no server there.
    pub(crate) fn takes_no_writes(&self, cluster: ClusterId, region: RegionId) -> Option<String> {
        let config = &self.setup.config;
        let (name, here) = (config.clusters.name(cluster), config.regions.name(region));
        let group = self.servers(cluster)?;
        config.groups[group].members.iter().find(|member| member.region == region)?;
        if let Some(writer) = self.writer_of(cluster).filter(|_| self.writers.unasked.contains_key(&**name)) {
            let there = config.regions.name(writer);
            return (writer != region).then(|| {
                format!("`{name}` in {here} takes no writes: its writer has just moved to {there}")
            });
        }
        if self.senses.groups[group].round.is_none() && self.writer_of(cluster) != Some(region) {
            return Some(format!(
                "`{name}` in {here} may be a standby: no server has been asked yet since the daemon started"
            ));
        }
        let roles = self.roles(cluster);
        let writer = roles.iter().find(|(_, role)| **role == Role::Writer).map(|(there, _)| *there);
        let stands = match roles.get(&region)? {
            Role::Writer => return None,
            Role::Standby => "is a standby",
            Role::Fenced => "is fenced",
            Role::Silent if writer.is_some() => "does not answer",
            Role::Silent => return None,
        };
        let writer = writer.map(|writer| format!("; its writer is in {}", config.regions.name(writer)));
        Some(format!("`{name}` in {here} {stands}{}", writer.unwrap_or_default()))
    }

    /// The group of a cluster's servers that spans regions; `None` if there is none.
    pub fn servers(&self, cluster: ClusterId) -> Option<GroupId> {
        let config = &self.setup.config;
        config.clusters[cluster].groups.iter().copied().find(|group| config.groups[*group].inside.is_none())
    }

    /// The role that each region has in a PostgreSQL cluster over regions, as of its newest round.
    pub(crate) fn roles(&self, cluster: ClusterId) -> BTreeMap<RegionId, Role> {
        let mut roles = BTreeMap::new();
        let Some(group) = self.servers(cluster) else { return roles };
        let Some(round) = &self.senses.groups[group].round else { return roles };
        for (member, view) in self.setup.config.groups[group].members.iter().zip(&round.views) {
            let role = Role::of(view);
            roles.entry(member.region).and_modify(|known| *known = role.max(*known)).or_insert(role);
        }
        roles
    }
}

/// Whether `at` is less than `span` away from now. Either direction counts, so that a clock that was set back cannot
/// extend the span for long.
fn is_within(at: Timestamp, span: Duration, now: Timestamp) -> bool {
    now.duration_since(at).unsigned_abs() < span
}
