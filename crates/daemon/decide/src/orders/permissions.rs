//! Decides whether roles allow an order.
//!
//! An order needs some [actions](Action), and has a [`RequestReach`]. For each action, one single
//! role must allow it and cover the whole reach: limits of different roles are never combined.
//! Everything else is denied.

use std::collections::BTreeMap;
use std::fmt;

use pointsman_base::{ClusterId, Now, listed};
use pointsman_config::{Action, ApiRole, Scope};
use pointsman_order::{OrderKind, OrderRequest};
use pointsman_policy::Override;
use pointsman_routing::DatabaseServices;
use pointsman_workflow::{ExecutionId, ExecutionView, Moved, Op, Subject};

use crate::orders::idempotency::Answers;
use crate::situation::Situation;
use crate::workflows::planner::Planner;

/// The things that a request can affect.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RequestReach {
    services: Scope,
    regions: Scope,
    workflows: Scope,
    /// The parameters with which the caller replaces a service or a database that the workflow's
    /// entry sets.
    replaced: Vec<String>,
    /// A database that the caller's parameters add, and that no service uses.
    unowned_database: Option<String>,
}

impl RequestReach {
    /// Only a role without limits covers this.
    pub const EVERYTHING: Self = Self::of(Scope::All, Scope::All, Scope::All);
    const NOTHING: Self = Self::of(Scope::NONE, Scope::NONE, Scope::NONE);

    const fn of(services: Scope, regions: Scope, workflows: Scope) -> Self {
        Self {
            services,
            regions,
            workflows,
            replaced: Vec::new(),
            unowned_database: None,
        }
    }

    /// A workflow, without a move between regions.
    pub fn of_workflow(name: &str) -> Self {
        let mut reach = Self::NOTHING;
        reach.workflows.add(name);
        reach
    }

    /// A region, with all its services.
    pub fn of_region(name: &str) -> Self {
        let mut reach = Self {
            services: Scope::All,
            ..Self::NOTHING
        };
        reach.regions.add(name);
        reach
    }

    /// Whether one of the roles allows the action for all of this reach.
    pub fn is_allowed<'a>(
        &self,
        action: Action,
        mut roles: impl Iterator<Item = &'a ApiRole>,
    ) -> bool {
        // `override_guards` goes with any order, so the limits of its role must fit the kind of
        // order too.
        let kind = if self.workflows == Scope::NONE {
            Action::Dial
        } else {
            Action::Run
        };
        roles.any(|role| {
            // Such a role says nothing about services, so only the entry's parameters keep it from
            // those of other teams.
            let is_limited_by_entry = role.workflows != Scope::All && role.services == Scope::All;
            role.has(action)
                && (self.replaced.is_empty() || !is_limited_by_entry)
                && role.conflict(kind).is_none()
                && role.services.covers(&self.services)
                && role.regions.covers(&self.regions)
                && role.workflows.covers(&self.workflows)
        })
    }
}

impl fmt::Display for RequestReach {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kinds = [
            ("workflow", &self.workflows),
            ("service", &self.services),
            ("region", &self.regions),
        ];
        let parts = kinds.into_iter().filter_map(|(kind, scope)| match scope {
            Scope::All => Some(format!("all {kind}s")),
            Scope::Only(names) if names.is_empty() => None,
            Scope::Only(names) => {
                let plural = if names.len() == 1 { "" } else { "s" };
                Some(format!("{kind}{plural} {}", listed(&Vec::from_iter(names))))
            }
        });
        f.write_str(&parts.collect::<Vec<_>>().join("; "))?;

        if let Some(database) = &self.unowned_database {
            write!(
                f,
                ". No service uses the database {database}, so only a role without limits may \
                 select it"
            )
        } else if !self.replaced.is_empty() {
            let names = listed(&self.replaced);
            write!(
                f,
                ". The workflow's entry sets {names}; to replace that, a role must list the \
                 services"
            )
        } else {
            Ok(())
        }
    }
}

impl Planner<'_> {
    /// The things that an order can affect.
    ///
    /// # Errors
    /// The order names something that does not exist, or its workflow cannot be planned.
    pub fn reach_of(&self, what: &OrderKind, now: Now) -> Result<RequestReach, String> {
        match what {
            OrderKind::Override { region, .. } | OrderKind::Release { region } => {
                Ok(RequestReach::of_region(region))
            }
            OrderKind::DrainPart { target, .. } | OrderKind::ReleasePart { target } => {
                let config = &self.situation.setup.config;
                let mut reach = RequestReach::NOTHING;
                for (service, region) in pointsman_routing::places_of(config, target) {
                    reach.services.add(config.services.name(service));
                    reach.regions.add(config.regions.name(region));
                }

                // The leader's configuration may have a target that this site lacks.
                Ok(if reach == RequestReach::NOTHING {
                    RequestReach::EVERYTHING
                } else {
                    reach
                })
            }
            OrderKind::Dial { service, .. } | OrderKind::ReleaseDial { service } => {
                let mut reach = RequestReach::NOTHING;
                self.situation.add_service_to(&mut reach, service);
                Ok(reach)
            }
            OrderKind::Run {
                workflow,
                activate,
                deactivate,
                parameters,
                ..
            } => self.reach_of_run(workflow, activate.as_deref(), deactivate, parameters),
            OrderKind::Drill {
                workflow,
                activate,
                deactivate,
                ..
            } => self.reach_of_run(workflow, activate.as_deref(), deactivate, &BTreeMap::new()),
            OrderKind::Steer {
                of: Subject::Execution(id) | Subject::Stage { execution: id, .. },
                ..
            } => self.situation.reach_of_execution(id, now),
            OrderKind::Steer {
                of: Subject::Obligation(id),
                ..
            } => {
                let obligation = self
                    .situation
                    .obligations(now)
                    .into_iter()
                    .find(|obligation| obligation.id == *id);
                let obligation =
                    obligation.ok_or_else(|| format!("there is no open obligation {id}"))?;
                let mut reach = self
                    .situation
                    .reach_of_execution(&obligation.execution, now)?;
                reach
                    .regions
                    .add(obligation.within.as_ref().unwrap_or(&obligation.region));
                Ok(reach)
            }
            OrderKind::AutomationOff { .. }
            | OrderKind::AutomationOn
            | OrderKind::DrainSite { .. }
            | OrderKind::ReleaseSite { .. }
            | OrderKind::Adopt
            | OrderKind::AdoptCopy { .. }
            | OrderKind::ConfirmStandby { .. }
            | OrderKind::Evacuate { .. }
            | OrderKind::SteerEvacuation { .. }
            | OrderKind::Revoke(_)
            | OrderKind::Reinstate(_)
            | OrderKind::StartEmpty
            | OrderKind::RollWithout { .. }
            | OrderKind::ResetUpdates { .. }
            | OrderKind::EndDrill { .. }
            | OrderKind::Update { .. }
            | OrderKind::ShareKeys { .. } => Ok(RequestReach::EVERYTHING),
        }
    }

    fn reach_of_run(
        &self,
        workflow: &str,
        activate: Option<&str>,
        deactivate: &str,
        parameters: &BTreeMap<String, String>,
    ) -> Result<RequestReach, String> {
        let plan = self.plan(workflow, activate, deactivate, parameters)?;
        let mut reach = RequestReach::of_workflow(&plan.workflow);

        // The choice of the target depends on health, which may change before the order is carried
        // out.
        if activate.is_none() {
            reach.regions = Scope::All;
        }

        for region in plan
            .uses()
            .chain([plan.activate.as_str(), plan.deactivate.as_str()])
        {
            reach.regions.add(region);
        }

        for stage in plan.all_stages() {
            if let Op::Dial(dial) = stage.op.inner() {
                dial.services()
                    .for_each(|service| self.situation.add_service_to(&mut reach, service));
            }
            if let Some(database) = stage.op.database() {
                reach.regions.add(&database.region);
            }
        }

        let changes = self
            .situation
            .setup
            .parameter_changes(workflow, parameters)?;
        for cluster in changes.added_databases {
            self.situation.add_database_to(&mut reach, cluster);
        }

        reach.replaced = changes.replaced;
        Ok(reach)
    }
}

impl<'a> Situation<'a> {
    pub(crate) fn shortened_override(
        &self,
        answers: &Answers,
        request: &OrderRequest,
        now: Now,
    ) -> Option<&'a Override> {
        let OrderKind::Override {
            region,
            kind,
            expires,
            ..
        } = &request.order.what
        else {
            return None;
        };

        let current = self
            .traffic
            .override_of(self.setup.config.regions.id(region)?)?;
        let is_shortened = current.kind == *kind && *expires < current.expires.at;
        (is_shortened && answers.would_repeat(*self, request, now) != Ok(true)).then_some(current)
    }

    /// A dial also takes clients from the regions that it does not name, so it reaches all regions
    /// of its service.
    fn add_service_to(&self, reach: &mut RequestReach, name: &str) {
        reach.services.add(name);
        let config = &self.setup.config;
        match config.services.get(name) {
            Some(service) => {
                service
                    .regions
                    .iter()
                    .for_each(|id| reach.regions.add(config.regions.name(*id)));
            }
            None => reach.regions = Scope::All,
        }
    }

    /// Adds a database that the workflow's entry does not select: to move it affects all of its
    /// services.
    fn add_database_to(&self, reach: &mut RequestReach, cluster: ClusterId) {
        let config = &self.setup.config;
        match self.setup.services_of(cluster) {
            DatabaseServices::Only(services) => {
                services
                    .into_iter()
                    .for_each(|id| self.add_service_to(reach, config.services.name(id)));
            }
            DatabaseServices::All => {
                config
                    .services
                    .names()
                    .for_each(|name| self.add_service_to(reach, name));
            }
            DatabaseServices::Unknown => {
                let unowned_database = Some(config.clusters.name(cluster).to_string());
                *reach = RequestReach {
                    unowned_database,
                    ..RequestReach::EVERYTHING
                };
            }
        }
    }

    /// The database with this name, if the entry of the workflow does not select it.
    fn foreign_database(&self, workflow: &str, name: &str) -> Option<ClusterId> {
        let configured = &self.setup.workflows[self.setup.fleet.position(workflow)?];
        self.setup
            .config
            .clusters
            .id(name)
            .filter(|id| !configured.affected_clusters().contains(id))
    }

    fn reach_of_execution(&self, id: &ExecutionId, now: Now) -> Result<RequestReach, String> {
        // A workflow's name also finds an execution, but may mean another one when the order is
        // carried out.
        let view = self
            .engine
            .execution(&id.0, now)
            .filter(|view| view.id == *id);
        let view = view.ok_or_else(|| format!("there is no execution `{id}`"))?;
        Ok(self.reach_of_view(&view))
    }

    /// The things that an order for this execution can affect.
    pub fn reach_of_view(&self, view: &ExecutionView) -> RequestReach {
        let workflow = self.workflow_of(view);
        let mut reach = RequestReach::of_workflow(workflow);
        reach.regions.add(&view.activate);
        reach.regions.add(&view.deactivate);
        for each in &view.moves {
            each.to.iter().for_each(|region| reach.regions.add(region));
            match &each.what {
                Moved::Service(service) => self.add_service_to(&mut reach, service),
                Moved::Database(name) => {
                    if let Some(cluster) = self.foreign_database(workflow, name) {
                        self.add_database_to(&mut reach, cluster);
                    }
                }
            }
        }

        reach
    }

    /// One line for each approval by a revoked person that a second person could still complete.
    pub(crate) fn warn_of_revoked_approvals(&self, now: Now) -> String {
        let mut warnings = String::new();
        for execution in self.engine.executions(now) {
            let waiting = execution
                .stages
                .iter()
                .filter(|stage| stage.ended.is_none());
            let approvers = waiting.flat_map(|stage| &stage.approved_by);
            for approver in
                approvers.filter(|it| self.storage.revocations().barring_owner(it).is_some())
            {
                let id = &execution.id;
                warnings += &format!(
                    "\nwarning: the approval of {id} by {approver} still counts; `pointsman \
                     workflow decline {id}` discards it"
                );
            }
        }

        warnings
    }
}
