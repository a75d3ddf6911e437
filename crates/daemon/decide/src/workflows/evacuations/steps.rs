//! Finds the workflows and dials that an evacuation consists of, and their order.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, Health, Now, RegionId, no_such};
use pointsman_evacuation::{Departed, EvacuationStep};
use pointsman_order::{OrderKind, Refused, RefusedKind};
use pointsman_routing::Setup;

use crate::Situation;
use crate::workflows::left_in_region::Staying;

impl Situation<'_> {
    /// The steps that move out of a region everything that a drain would leave there. Adds what
    /// they move to `departed`, so that a return can move it back.
    pub(super) fn steps_to_leave(
        &self,
        region: RegionId,
        departed: &mut Departed,
        now: Now,
    ) -> Result<Vec<EvacuationStep>, Refused> {
        let config = &self.setup.config;
        let staying = self.left_by_drain(region);
        for &service in &staying.services {
            departed
                .services
                .insert(config.services.name(service).to_string());
        }
        for &cluster in &staying.clusters {
            departed
                .databases
                .insert(config.clusters.name(cluster).to_string());
        }

        // A service that a dial moves is recorded with its current shares, which a return restores.
        let steps = self.steps_to_move(staying, region, None, now)?;
        for step in steps.iter().filter(|step| step.shares.is_some()) {
            let service = config.services.id(&step.name);
            let shares = match service.and_then(|id| self.traffic.dial(id)) {
                Some(dial) => dial.shares.clone(),
                None => BTreeMap::from([(step.from.clone(), 100)]),
            };
            departed.services.remove(&step.name);
            departed.dials.insert(step.name.clone(), shares);
        }

        Ok(steps)
    }

    /// The steps that move back what has departed from `home`, wherever it is now.
    pub(super) fn steps_to_return(
        &self,
        home: RegionId,
        departed: &Departed,
        now: Now,
    ) -> Result<Vec<EvacuationStep>, Refused> {
        let config = &self.setup.config;
        let service_still_away = |name: &String| {
            let service = config.services.id(name)?;
            let is_home = self.traffic.is_dialled_to(config, service, home);
            (!is_home).then_some(service)
        };
        let wanted = Staying {
            services: departed
                .services
                .iter()
                .filter_map(service_still_away)
                .collect(),
            clusters: departed
                .databases
                .iter()
                .filter_map(|name| config.clusters.id(name))
                .collect(),
        };

        let mut steps = Vec::new();
        for from in config.regions.ids().filter(|&region| region != home) {
            let staying = self.staying_part(wanted.clone(), from);
            steps.extend(self.steps_to_move(staying, from, Some(home), now)?);
        }

        // The dials of those steps lead to any other region, so they are redirected.
        for step in &mut steps {
            if let Some(shares) = &mut step.shares {
                *shares = BTreeMap::from([(config.regions.name(home).to_string(), 100)]);
            }
        }

        for (name, shares) in &departed.dials {
            if service_still_away(name).is_some() {
                steps.push(EvacuationStep {
                    name: name.clone(),
                    shares: Some(shares.clone()),
                    ..EvacuationStep::default()
                });
            }
        }

        Ok(steps)
    }

    /// The steps that move one database and its services out of a region.
    pub(super) fn steps_to_move_database(
        &self,
        name: &str,
        from: RegionId,
        now: Now,
    ) -> Result<Vec<EvacuationStep>, Refused> {
        let clusters = &self.setup.config.clusters;
        let Some(cluster) = clusters.id(name) else {
            let known = Vec::from_iter(clusters.names());
            return Err(RefusedKind::NotFound.because(no_such("cluster", name, &known)));
        };

        let wanted = Staying {
            clusters: BTreeSet::from([cluster]),
            services: BTreeSet::new(),
        };
        self.steps_to_move(self.staying_part(wanted, from), from, None, now)
    }

    /// The part of `wanted` that is in a region. It is extended by the databases there that move
    /// together with the wanted ones, and by the services there that use any of these databases.
    fn staying_part(&self, wanted: Staying, region: RegionId) -> Staying {
        let fleet = &self.setup.fleet;
        let in_region = self.left_by_drain(region);

        let clusters = fleet.linked(wanted.clusters);
        let services = clusters
            .iter()
            .flat_map(|&cluster| fleet.users(cluster))
            .chain(wanted.services)
            .filter(|service| in_region.services.contains(service))
            .collect();

        Staying {
            services,
            clusters: &clusters & &in_region.clusters,
        }
    }

    /// One step for each order that moves a part of `staying` out of a region.
    ///
    /// # Errors
    /// Some part cannot be moved.
    fn steps_to_move(
        &self,
        staying: Staying,
        from: RegionId,
        home: Option<RegionId>,
        now: Now,
    ) -> Result<Vec<EvacuationStep>, Refused> {
        let source = self.setup.config.regions.name(from);
        let mut steps = Vec::new();

        for planned in self.plan_moves_out(staying, from, home, now) {
            let step = match planned.order {
                Some(OrderKind::Run {
                    workflow,
                    activate: Some(to),
                    ..
                }) => EvacuationStep {
                    was_healthy: self.health_for(&workflow, from) == Health::Healthy,
                    name: workflow,
                    from: source.to_string(),
                    to,
                    ..EvacuationStep::default()
                },
                Some(OrderKind::Dial {
                    service, shares, ..
                }) => EvacuationStep {
                    name: service,
                    from: source.to_string(),
                    shares: Some(shares),
                    ..EvacuationStep::default()
                },
                _ => {
                    let why = planned.why;
                    return Err(Refused::conflict(format!(
                        "nothing was moved, because {} cannot be moved: {why}",
                        planned.what.join(" and ")
                    )));
                }
            };
            steps.push(step);
        }

        Ok(steps)
    }
}

/// Adds the dependencies and the groups to the steps that run workflows, and sorts all steps.
pub(super) fn link_and_sort(setup: &Setup, mut steps: Vec<EvacuationStep>) -> Vec<EvacuationStep> {
    let Setup { config, fleet, .. } = setup;

    let mut step_of_workflow = BTreeMap::new();
    for (position, step) in steps.iter().enumerate() {
        if step.shares.is_none()
            && let Some(workflow) = fleet.position(&step.name)
        {
            step_of_workflow.insert(workflow, position);
        }
    }

    // Databases that move together form a group, which is named after the first one that is found.
    let mut group_of_database: BTreeMap<ClusterId, ClusterId> = BTreeMap::new();
    for (&workflow, &position) in &step_of_workflow {
        let step = &mut steps[position];
        step.after = fleet.dependencies(workflow, |other| step_of_workflow.get(&other).copied());

        let Some(&database) = fleet[workflow].shared.first() else {
            continue;
        };
        if !group_of_database.contains_key(&database) {
            for linked in fleet.linked(BTreeSet::from([database])) {
                group_of_database.insert(linked, database);
            }
        }
        step.group = Some(
            config
                .clusters
                .name(group_of_database[&database])
                .to_string(),
        );
    }

    EvacuationStep::sorted(steps)
}
