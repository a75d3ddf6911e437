//! Plans for a database that several workflows share, and that one of them may have promoted
//! already.

use pointsman_base::{ClusterId, Now, RegionId, listed};
use pointsman_order::{OrderKind, command};
use pointsman_routing::Setup;
use pointsman_workflow::{Direction, Plan, Promotion};

use crate::{Planner, Situation};

impl<'a> Planner<'a> {
    /// The last promotion of a database and its region, if its stage has ended and that server is
    /// the only writer.
    pub(crate) fn finished_promotion(
        &self,
        cluster: ClusterId,
    ) -> Option<(&'a Promotion, RegionId)> {
        let Situation { setup, engine, .. } = self.situation;
        let name = setup.config.clusters.name(cluster);
        let promotion = self.oversight.last_promotion(engine, name)?;
        if engine.promoter(name).is_some() {
            return None;
        }
        let writer = self.situation.sole_writer(cluster)?;
        (**setup.config.regions.name(writer) == promotion.region).then_some((promotion, writer))
    }

    /// The promotions that other workflows have made for a move, and that have left its clients
    /// behind.
    pub(crate) fn promotions_for(
        &self,
        workflow: usize,
        direction: Direction,
    ) -> impl Iterator<Item = (ClusterId, &'a Promotion)> {
        self.situation.setup.fleet[workflow]
            .promoted
            .iter()
            .filter_map(move |&cluster| {
                let (promotion, writer) = self.finished_promotion(cluster)?;
                (writer == direction.activate
                    && self
                        .situation
                        .is_left_in(workflow, promotion, direction.deactivate))
                .then_some((cluster, promotion))
            })
    }

    /// Leaves those promotions out of a plan, whoever starts it.
    pub(crate) fn leave_out_promoted(&self, plan: &mut Plan) {
        let Setup { config, fleet, .. } = &**self.situation.setup;
        let direction = config
            .regions
            .id(plan.writer_target())
            .zip(config.regions.id(&plan.deactivate));
        let Some((workflow, (activate, deactivate))) =
            fleet.position(&plan.workflow).zip(direction)
        else {
            return;
        };

        for (cluster, promotion) in self.promotions_for(
            workflow,
            Direction {
                activate,
                deactivate,
            },
        ) {
            plan.follow(config.clusters.name(cluster), promotion);
        }
    }
}

impl Situation<'_> {
    /// Whether a workflow has clients in a region that the execution of a promotion was not meant
    /// to move.
    pub(crate) fn is_left_in(
        &self,
        workflow: usize,
        promotion: &Promotion,
        region: RegionId,
    ) -> bool {
        let Setup { config, fleet, .. } = &**self.setup;
        let Some(promoter) = promotion.execution.workflow().and_then(|it| fleet.get(it)) else {
            return false;
        };

        let mut others = fleet[workflow].services.difference(&promoter.services);
        others.any(|id| {
            config.services[*id].regions.contains(&region)
                && self.traffic.is_dialled_to(config, *id, region)
        })
    }

    /// A warning if a planned run takes a database away from other services, with the command that
    /// moves them all.
    pub(crate) fn warn_of_stranding(&self, plan: &Plan, now: Now) -> Option<String> {
        let Setup { config, fleet, .. } = &**self.setup;
        let member = fleet.get(&plan.workflow)?;
        let from = config.regions.id(&plan.deactivate).filter(|it| {
            !self
                .for_triggers_of(&plan.workflow)
                .agreed(*it)
                .last_health()
                .is_bad()
        })?;
        member
            .shared
            .iter()
            .filter(|it| {
                !plan
                    .ties
                    .follows
                    .contains_key(&**config.clusters.name(**it))
            })
            .find_map(|&cluster| {
                let left = fleet.users(cluster).filter(|id| {
                    !member.services.contains(id) && self.traffic.is_dialled_to(config, *id, from)
                });
                let left = Vec::from_iter(left.map(|id| &**config.services.name(id)));
                let cluster = config.clusters.name(cluster);
                let all = command(
                    &OrderKind::move_database(cluster, &plan.deactivate),
                    "…",
                    now.wall,
                );
                (!left.is_empty()).then(|| {
                    format!(
                        "the clients of {} stay in {}, where `{cluster}` will take no writes; \
                         `{all}` moves them all",
                        listed(&left),
                        plan.deactivate
                    )
                })
            })
    }
}
