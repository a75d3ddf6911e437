//! Finds what stays in a region until an operator or a workflow moves it, and the orders that do
//! so.
//!
//! Health moves neither writers nor their clients. Before a region is taken out of service,
//! workflows must move them.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, Now, RegionId, ServiceId};
use pointsman_config::SwitchedBy;
use pointsman_order::{EvenIf, OrderGuard, OrderKind, command};
use pointsman_workflow::Plan;
use pointsman_workflow::{RequestedDirection, Workflow};
use serde::{Deserialize, Serialize};

use crate::safety::refusal::BlockerKind;
use crate::safety::workflow_start::Initiator;
use crate::situation::Situation;

/// Things that stay in a region, and the order that moves them out.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct WayOut {
    /// Names of services with clients there, and of clusters with their writer there.
    pub what: Vec<String>,
    /// The order that moves them; `None` if that is impossible now.
    pub order: Option<OrderKind>,
    /// Why there is no such order; empty if there is one.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub why: String,
}

/// The services and writers that are still in a region.
#[derive(Clone, Default)]
pub(crate) struct Staying {
    pub services: BTreeSet<ServiceId>,
    pub clusters: BTreeSet<ClusterId>,
}

impl Staying {
    /// Removes what a workflow moves, and returns it; `None` if it moves nothing of this.
    fn take(&mut self, workflow: &Workflow) -> Option<Self> {
        let mut services = workflow.services();
        let mut clusters = workflow.clusters();
        services.retain(|id| self.services.remove(id));
        clusters.retain(|id| self.clusters.remove(id));
        (!services.is_empty() || !clusters.is_empty()).then_some(Self { services, clusters })
    }
}

impl Situation<'_> {
    /// What stays in a region when it is drained, as text.
    pub fn stays_in(&self, region: RegionId) -> Vec<String> {
        self.names_of(&self.staying(region))
    }

    /// The orders that move what a drain leaves in a region, or why none can.
    pub fn ways_out(&self, region: &str, now: Now) -> Result<Vec<WayOut>, String> {
        let region = self.region(region)?;
        Ok(self.ways_for(self.staying(region), region, None, now))
    }

    /// The orders that move these things out of a region. `home`: the region that they return to.
    pub(crate) fn ways_for(
        &self,
        mut staying: Staying,
        region: RegionId,
        home: Option<RegionId>,
        now: Now,
    ) -> Vec<WayOut> {
        // The services of a shared database must all go where it goes.
        let mut targets: BTreeMap<ClusterId, RegionId> = BTreeMap::new();
        let mut ways = Vec::new();
        let mut stuck = Vec::new();

        // First the workflows that are meant for this way home, then those that a loss of the
        // region would start.
        let uses = self
            .setup
            .workflows
            .iter()
            .zip(&self.setup.config.workflows);
        let mut workflows: Vec<_> = uses.collect();
        workflows.sort_by_key(|(_, use_)| {
            (
                home.is_none() || use_.activate != home,
                !use_
                    .when
                    .iter()
                    .any(|trigger| trigger.region == region && trigger.leaves()),
            )
        });
        for (workflow, _) in workflows {
            let Some(moved) = staying.take(workflow) else {
                continue;
            };

            let shared = || {
                self.setup
                    .fleet
                    .get(&workflow.name)
                    .into_iter()
                    .flat_map(|it| it.shared.iter().copied())
            };

            let target = shared().find_map(|id| {
                targets
                    .get(&id)
                    .copied()
                    .or(self.writer_of(id).filter(|it| *it != region))
            });
            match self.way_to(
                workflow,
                RequestedDirection {
                    deactivate: Some(region),
                    activate: home.or(target),
                },
                home.is_some(),
                now,
            ) {
                Ok((order, to)) => {
                    targets.extend(shared().map(|id| (id, to)));
                    let what = self.names_of(&moved);
                    ways.push(WayOut {
                        what,
                        order: Some(order),
                        why: String::new(),
                    });
                }
                // Another workflow may be able to move it.
                Err(why) => {
                    staying.services.extend(&moved.services);
                    staying.clusters.extend(&moved.clusters);
                    stuck.push((workflow, why));
                }
            }
        }

        for (workflow, why) in stuck {
            let Some(left) = staying.take(workflow) else {
                continue;
            };
            ways.push(WayOut {
                what: self.names_of(&left),
                order: None,
                why,
            });
        }

        for service in staying.services {
            let what = vec![self.setup.config.services.name(service).to_string()];
            ways.push(match self.way_by_dial(service, region, now) {
                Ok(order) => WayOut {
                    what,
                    order: Some(order),
                    why: String::new(),
                },
                Err(why) => WayOut {
                    what,
                    order: None,
                    why,
                },
            });
        }

        ways
    }

    /// The message for an operator who drains a region: what stays there, and how to move it.
    pub(crate) fn describe_ways_out(&self, region: &str, reason: &str, now: Now) -> String {
        let ways = self.ways_out(region, now).unwrap_or_default();
        let description = ways.into_iter().map(|WayOut { what, order, why }| {
            let what = what.join(" and ");
            let order = order.map(|order| command(&order, reason, now.wall));
            match order {
                Some(order) => format!("\nstill there until you move it: {what}\n  {order}"),
                None => format!("\nstill there, and cannot be moved now: {what}: {why}"),
            }
        });
        description.collect()
    }

    /// Services that only a dial moves and that have clients in a region, and writers there that
    /// workflows move.
    pub(crate) fn staying(&self, region: RegionId) -> Staying {
        let config = &self.setup.config;
        let services = config.services.iter().filter(|(id, service)| {
            service.switched_by == SwitchedBy::Workflow
                && self.traffic.is_dialled_to(config, *id, region)
        });
        let clusters = self.setup.workflows.iter().flat_map(Workflow::clusters);
        let writes = |cluster: &ClusterId| self.writer_of(*cluster) == Some(region);
        Staying {
            services: services.map(|(id, _)| id).collect(),
            clusters: clusters.filter(writes).collect(),
        }
    }

    fn names_of(&self, staying: &Staying) -> Vec<String> {
        let config = &self.setup.config;
        let services = staying
            .services
            .iter()
            .map(|id| config.services.name(*id).to_string());
        let clusters = staying.clusters.iter();
        services
            .chain(clusters.map(|id| format!("the writer of {}", config.clusters.name(*id))))
            .collect()
    }

    /// A run of a workflow that moves things out of a region, or why the guards would refuse it.
    pub fn way_by(
        &self,
        workflow: &Workflow,
        region: RegionId,
        now: Now,
    ) -> Result<OrderKind, String> {
        self.way_to(
            workflow,
            RequestedDirection {
                deactivate: Some(region),
                activate: None,
            },
            false,
            now,
        )
        .map(|(order, _)| order)
    }

    /// Also returns the target. `releases`: the target's drain ends before the run.
    fn way_to(
        &self,
        workflow: &Workflow,
        requested: RequestedDirection,
        releases: bool,
        now: Now,
    ) -> Result<(OrderKind, RegionId), String> {
        let config = &self.setup.config;
        let direction = self.direction(workflow, requested, &|_| true)?;
        let plan = workflow
            .plan(config, direction)
            .map_err(|why| why.to_string())?;

        // The order is for later, so an execution that is in the way now or a closed gate is no
        // reason to omit it.
        let against = self
            .against_start(&plan, Initiator::Inquiry, now)
            .into_iter();
        let against = against
            .filter(|against| !matches!(against.kind, BlockerKind::Closed | BlockerKind::Busy));
        let will_be_fit = releases
            && self.traffic.override_of(direction.activate).is_some()
            && self
                .for_targets_of(&workflow.name)
                .agreement()
                .health(direction.activate)
                .serves();
        let against =
            against.filter(|it| !will_be_fit || it.kind != BlockerKind::Guard(OrderGuard::Unfit));
        let against: Vec<_> = against.map(|against| against.why).collect();
        if against.is_empty() {
            Ok((run_of(plan), direction.activate))
        } else {
            Err(against.join("; "))
        }
    }

    /// A run of a workflow out of a region, if nothing but a guard would refuse it now.
    pub fn possible_run(
        &self,
        workflow: &Workflow,
        region: RegionId,
        now: Now,
    ) -> Option<OrderKind> {
        let config = &self.setup.config;
        let requested = RequestedDirection {
            deactivate: Some(region),
            activate: None,
        };
        let direction = self
            .direction(workflow, requested, &|_| true)
            .or_else(|_| workflow.direction(config, requested, &|_| true))
            .ok()?;
        let plan = workflow.plan(config, direction).ok()?;
        let is_possible = self
            .against_start(&plan, Initiator::Inquiry, now)
            .iter()
            .all(|it| matches!(it.kind, BlockerKind::Guard(_)));
        is_possible.then(|| run_of(plan))
    }

    /// A dial that moves a service out of a region: to where its other clients are, else to the
    /// first region of its policy that no guard objects to.
    pub fn way_by_dial(
        &self,
        service: ServiceId,
        region: RegionId,
        now: Now,
    ) -> Result<OrderKind, String> {
        let config = &self.setup.config;
        let name = |region: RegionId| config.regions.name(region).to_string();
        let dialled = self
            .traffic
            .dial(service)
            .map(|dial| dial.shares.clone())
            .unwrap_or_default();
        let others: BTreeMap<String, u32> = dialled
            .into_iter()
            .filter(|(other, share)| *share > 0 && *other != name(region))
            .collect();
        let regions = config.services[service]
            .regions
            .iter()
            .filter(|other| **other != region);
        let each = regions.map(|other| BTreeMap::from([(name(*other), 100)]));
        let mut why = "no other region serves it".to_owned();
        for shares in Some(others)
            .filter(|others| !others.is_empty())
            .into_iter()
            .chain(each)
        {
            let service = config.services.name(service).to_string();
            let dial = OrderKind::Dial {
                service,
                shares,
                expires: None,
                even_if: EvenIf::default(),
            };
            match self.against(&dial, now).into_iter().next() {
                None => return Ok(dial),
                Some(against) => why = against.why,
            }
        }

        Err(why)
    }
}

fn run_of(plan: Plan) -> OrderKind {
    OrderKind::Run {
        workflow: plan.workflow,
        activate: Some(plan.activate),
        deactivate: plan.deactivate,
        parameters: Default::default(),
        even_if: EvenIf::default(),
    }
}
