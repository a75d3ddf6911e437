//! Decides which symptoms belong to one fault.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{RegionId, ServiceId};
use pointsman_workflow::{ExecutionView, Moved};

use super::database::DatabaseFault;
use super::{Fault, RegionLoss};
use crate::view::IncidentChoice;
use crate::workflows::planner::Planner;

impl<'a> Planner<'a> {
    /// All faults, in the order of their regions. `is_confirmed` says whether the trouble of a
    /// database has lasted long enough to be shown.
    pub(super) fn faults(self, is_confirmed: impl Fn(&str) -> bool) -> Vec<Fault<'a>> {
        let situation = self.situation;
        let config = &situation.setup.config;

        let mut databases: BTreeMap<RegionId, Vec<DatabaseFault<'a>>> = BTreeMap::new();
        let confirmed = self
            .oversight
            .watched_databases()
            .filter(|it| is_confirmed(it));
        for fault in confirmed.filter_map(|cluster| DatabaseFault::of(self, cluster)) {
            databases.entry(fault.region).or_default().push(fault);
        }

        let mut services: BTreeMap<RegionId, Vec<ServiceId>> = BTreeMap::new();
        for (service, settings) in config.services.iter() {
            for &region in &settings.regions {
                if situation.fails_in(service, region) {
                    services.entry(region).or_default().push(service);
                }
            }
        }

        let mut faults = Vec::new();
        for region in config.regions.ids() {
            let fault = Fault {
                situation,
                region,
                loss: RegionLoss::of(situation, region),
                databases: databases.remove(&region).unwrap_or_default(),
                services: services.remove(&region).unwrap_or_default(),
            };
            faults.extend(fault.without_local_loss().split());
        }
        faults
    }

    /// The fault that an execution responds to, limited to what the execution moves.
    pub(super) fn fault_of_execution(self, view: &ExecutionView) -> Option<Fault<'a>> {
        let config = &self.situation.setup.config;
        let mut services = BTreeSet::new();
        let mut clusters = Vec::new();
        for movement in &view.moves {
            match &movement.what {
                Moved::Service(name) => services.extend(config.services.id(name)),
                Moved::Database(name) => clusters.push(name.as_str()),
            }
        }

        // A rejoin moves nothing, and is about the server that it repairs.
        let plan = self.situation.engine.plan(&view.id);
        if let Some(plan) = plan.filter(|plan| plan.only_rejoins()) {
            clusters.extend(plan.clusters());
        }

        let region = config.regions.id(&view.deactivate)?;
        self.fault_of(&view.workflow, region, &services, &clusters)
    }

    /// The fault that a workflow's trigger for a region responds to.
    pub(crate) fn fault_of_workflow(self, position: usize, region: RegionId) -> Option<Fault<'a>> {
        let setup = self.situation.setup;
        let workflow = &setup.workflows[position];
        let clusters = workflow.clusters().into_iter();
        let clusters = Vec::from_iter(clusters.map(|id| &**setup.config.clusters.name(id)));
        self.fault_of(&workflow.name, region, &workflow.services(), &clusters)
    }

    /// The trouble of a database, with the loss of the region in which it has that trouble.
    pub(super) fn fault_of_database(self, cluster: &str) -> Option<Fault<'a>> {
        let database = DatabaseFault::of(self, cluster)?;
        let fault = Fault {
            situation: self.situation,
            region: database.region,
            loss: RegionLoss::of(self.situation, database.region),
            databases: vec![database],
            services: Vec::new(),
        };
        Some(fault.without_local_loss())
    }

    /// What makes the health of a region known again, if a database's probe is the reason.
    pub(crate) fn remedy_for_unknown(self, region: &str) -> Option<IncidentChoice> {
        let situation = self.situation;
        let config = &situation.setup.config;
        let why = situation
            .local_region_state(config.regions.id(region)?)
            .why();
        let cluster = config.clusters.name(situation.cluster_behind(&why)?);

        DatabaseFault::of(self, cluster)?.remedy()
    }

    fn fault_of(
        self,
        workflow: &str,
        source: RegionId,
        services: &BTreeSet<ServiceId>,
        clusters: &[&str],
    ) -> Option<Fault<'a>> {
        let situation = self.situation;
        let config = &situation.setup.config;

        let clusters = BTreeSet::from_iter(clusters);
        let faults = clusters.into_iter().map(|it| DatabaseFault::of(self, it));
        let mut databases = Vec::from_iter(faults.flatten());

        // The source matters most, unless a database that clients need has failed elsewhere.
        let scoped = situation.for_triggers_of(workflow);
        let is_source_lost = RegionLoss::of(scoped, source).is_some();
        let region = match databases.iter().min_by_key(|fault| fault.kind) {
            Some(worst) if worst.kind.affects_clients() || !is_source_lost => worst.region,
            _ => source,
        };
        databases.retain(|fault| fault.region == region);
        for fault in &mut databases {
            if !services.is_empty() {
                fault.services = services.iter().copied().collect();
            }
        }

        let fails = |service: &ServiceId| {
            config.services[*service].regions.contains(&region)
                && situation.fails_in(*service, region)
        };
        let fault = Fault {
            situation,
            region,
            loss: RegionLoss::of(situation, region).or_else(|| RegionLoss::of(scoped, region)),
            databases,
            services: services.iter().copied().filter(fails).collect(),
        };
        (!fault.is_empty()).then(|| fault.without_local_loss())
    }
}

impl Fault<'_> {
    /// Everything that fails in a lost region is one fault. In a region that works, databases with
    /// different trouble are different faults, and so are the services that use none of them.
    fn split(mut self) -> Vec<Self> {
        if self.loss.is_some() {
            return vec![self];
        }

        let mut by_kind: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for database in std::mem::take(&mut self.databases) {
            by_kind.entry(database.kind).or_default().push(database);
        }

        let mut faults = Vec::new();
        for (kind, databases) in by_kind {
            // A stopped standby is not the reason why a service fails.
            let mut users: BTreeSet<ServiceId> = BTreeSet::new();
            if kind.affects_clients() {
                users.extend(databases.iter().flat_map(|it| &it.services));
            }

            let services = self.services.extract_if(.., |it| users.contains(&*it));
            faults.push(Self {
                situation: self.situation,
                region: self.region,
                loss: None,
                services: services.collect(),
                databases,
            });
        }

        if !self.is_empty() {
            faults.push(self);
        }
        faults
    }
}
