//! Records in a plan what its report will need.

use pointsman_workflow::{DatabaseRole, Incident, Plan};

use crate::situation::Situation;

/// Twice the time for which standbys wait for a silent writer by default.
const SILENCE_MAX_SECONDS: i64 = 120;

impl Situation<'_> {
    pub(crate) fn add_incident(&self, plan: &mut Plan) {
        let config = &self.setup.config;
        let source = if plan.only_rejoins() {
            None
        } else {
            config.regions.id(&plan.deactivate)
        };
        let known = source
            .and_then(|id| self.for_triggers_of(&plan.workflow).agreed(id).known())
            .filter(|it| it.health.is_bad())
            .map(|it| it.since);
        let broke = source.zip(known).map(|(region, known)| {
            let seen = self
                .sites
                .and_then(|sites| sites.failing_since(config, region))
                .map_or(known, |at| at.min(known));

            // A silent writer makes its region fail only after a while. A longer silence was this
            // site's own.
            let writers = plan
                .clusters()
                .filter_map(|name| self.nodes.of(name)?.nobody_since);
            writers
                .filter(|at| seen.duration_since(*at).as_secs() <= SILENCE_MAX_SECONDS)
                .fold(seen, Ord::min)
        });
        let services = || plan.dialled().filter_map(|name| config.services.id(name));
        let ttl = |id| {
            if plan.stages.iter().any(|stage| stage.awaits_ttls) {
                u32::try_from(config.services[id].ttl.before_move.as_secs()).ok()
            } else {
                Some(self.traffic.choice(id)?.ttl)
            }
        };

        let longest = services().map(|id| config.services[id].ttl.max).max();
        let promotions = plan
            .stages
            .iter()
            .filter_map(|stage| Some((stage, stage.op.database()?)));
        let incident = Incident {
            broke,
            known,
            is_routine: plan.incident.as_ref().is_some_and(|it| it.is_routine),
            ttl: services().filter_map(ttl).max(),
            cached_until: broke
                .zip(longest)
                .and_then(|(at, ttl)| at.checked_add(ttl).ok()),
            rto: services()
                .filter_map(|id| config.services[id].objectives.rto)
                .min(),
            rpo: promotions
                .filter(|(_, op)| op.role == DatabaseRole::Writer)
                .map(|(stage, op)| (stage.name.clone(), op.cluster.clone(), op.maximum_lag))
                .collect(),
        };
        plan.incident = Some(Box::new(incident));
    }
}
