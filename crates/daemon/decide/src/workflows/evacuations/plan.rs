//! Turns the order for an evacuation into its steps.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{ClusterId, Health, Now, RegionId, no_such};
use pointsman_evacuation::{Departed, Evacuation, EvacuationStep};
use pointsman_order::{
    Goal, OVERRIDE_SPAN_MAX, Order, OrderGuard, OrderKind, Refused, RefusedKind,
};
use pointsman_routing::Setup;
use pointsman_workflow::EXECUTIONS_MAX;

use super::Evacuations;
use crate::workflows::left_in_region::Staying;
use crate::{Situation, WayOut};

/// An evacuation and its report are one value of the store, and etcd takes 1.5 MiB in a request.
const OCTETS_MAX: usize = 600 << 10;

impl Evacuations {
    /// The evacuation that an order would begin. Changes nothing.
    pub(crate) fn plan(
        &self,
        situation: Situation<'_>,
        order: &Order,
        now: Now,
    ) -> Result<Evacuation, Refused> {
        let OrderKind::Evacuate {
            region,
            goal,
            parallel,
            authorised,
            even_if_empty,
            even_if_overloaded,
        } = order.what.clone()
        else {
            return Err(RefusedKind::Invalid.because("the order begins no evacuation"));
        };

        let config = &situation.setup.config;
        let id = situation.region(&region)?;
        if !(1..=EXECUTIONS_MAX).contains(&(parallel as usize)) {
            return Err(RefusedKind::Invalid.because(format!(
                "`--parallel` must be between 1 and {EXECUTIONS_MAX}"
            )));
        }

        if let Some(open) = self.open().filter(|it| !it.is_like(&region, &goal)) {
            return Err(Refused::conflict(format!(
                "{} is not over: {}, or run `pointsman evacuation cancel {} --reason \"…\"`",
                open.title(),
                if open.is_paused {
                    "resume it"
                } else {
                    "wait for it"
                },
                open.region
            )));
        }

        // What has left long ago may be elsewhere for other reasons by now.
        let earlier = self.stored.get(&region).filter(|it| {
            !matches!(goal, Goal::DrainFor(_))
                || now.wall < it.started + OVERRIDE_SPAN_MAX
                || situation.traffic.override_of(id).is_some()
        });
        let mut departed = earlier.map(|it| it.departed.clone()).unwrap_or_default();
        let steps = match &goal {
            Goal::DrainFor(_) => situation
                .steps_out(id, &mut departed, now)
                .map_err(Refused::conflict)?,
            Goal::Return if departed == Departed::default() => {
                return Err(Refused::conflict(format!(
                    "no evacuation has moved anything out of {region}: release it without `--move`"
                )));
            }
            Goal::Return => situation
                .steps_home(id, &departed, now)
                .map_err(Refused::conflict)?,
            Goal::Database(name) => {
                let unknown = || {
                    RefusedKind::NotFound.because(no_such(
                        "cluster",
                        name,
                        &Vec::from_iter(config.clusters.names()),
                    ))
                };

                let clusters = [config.clusters.id(name).ok_or_else(unknown)?].into();
                let staying = situation.staying_of(
                    Staying {
                        clusters,
                        ..Staying::default()
                    },
                    id,
                );
                let steps = situation
                    .steps_for(staying, id, None, now)
                    .map_err(Refused::conflict)?;
                if steps.is_empty() {
                    return Err(Refused::conflict(format!(
                        "no workflow has anything of `{name}` to move out of {region}"
                    )));
                }

                steps
            }
        };

        let evacuation = Evacuation {
            region,
            goal,
            owner: order.owner.clone(),
            reason: order.reason.clone(),
            parallel,
            even_if_empty,
            even_if_overloaded,
            started: now.wall,
            first_index: situation.storage.head() + 1,
            steps: linked(situation.setup, steps),
            departed,
            is_paused: false,
            end: None,
        };
        if authorised.is_some_and(|digest| digest != evacuation.digest()) {
            return Err(RefusedKind::Conflict.because(
                "the moves have changed since your permissions were checked: give the order again",
            ));
        }

        situation
            .check_evacuation(&evacuation, now)
            .map(|()| evacuation)
    }
}

impl Situation<'_> {
    /// Why the daemon cannot carry out any evacuation now.
    pub fn blocker_to_evacuations(&self) -> Option<String> {
        let older = self.sites.and_then(|it| it.site_without_evacuations());
        let older = older.map(|site| {
            format!("{site} runs a release that cannot continue an evacuation: upgrade it")
        });
        older.or_else(|| {
            self.storage
                .store_trouble()
                .map(|why| format!("an evacuation cannot be stored: {why}"))
        })
    }

    fn check_evacuation(&self, evacuation: &Evacuation, now: Now) -> Result<(), Refused> {
        if let Some(why) = self
            .blocker_to_evacuations()
            .or_else(|| self.blocker_to_steps(evacuation))
        {
            return Err(RefusedKind::Unavailable.because(why));
        }

        if self.sites.is_some() && serde_json::json!(evacuation).to_string().len() > OCTETS_MAX {
            return Err(RefusedKind::Invalid.because(
                "the list of moves is too long for etcd: \
                 first move some services with `pointsman database move`",
            ));
        }

        // The moves may end the blockers of the drain's guards, so those apply only at the end.
        let drain = if evacuation.goal == Goal::Return {
            None
        } else {
            evacuation.region_order(now.wall)
        };
        let drain = drain.map(|it| {
            if evacuation.steps.is_empty() {
                it
            } else {
                OrderGuard::ALL.into_iter().fold(it, OrderKind::overriding)
            }
        });
        drain.map_or(Ok(()), |it| {
            self.validate_order(&evacuation.signed(it), now).map(drop)
        })
    }

    /// Why no workflow of an evacuation can start now.
    pub(super) fn blocker_to_steps(&self, evacuation: &Evacuation) -> Option<String> {
        if evacuation.steps.iter().any(|it| it.shares.is_none()) {
            self.automation().because.into_iter().next()
        } else {
            None
        }
    }

    fn steps_out(
        &self,
        region: RegionId,
        departed: &mut Departed,
        now: Now,
    ) -> Result<Vec<EvacuationStep>, String> {
        let config = &self.setup.config;
        let staying = self.staying(region);
        departed.services.extend(
            staying
                .services
                .iter()
                .map(|id| config.services.name(*id).to_string()),
        );
        departed.databases.extend(
            staying
                .clusters
                .iter()
                .map(|id| config.clusters.name(*id).to_string()),
        );
        let steps = self.steps_for(staying, region, None, now)?;
        for step in steps.iter().filter(|it| it.shares.is_some()) {
            let dial = config
                .services
                .id(&step.name)
                .and_then(|id| self.traffic.dial(id));
            departed.services.remove(&step.name);
            departed.dials.insert(
                step.name.clone(),
                dial.map_or_else(|| [(step.from.clone(), 100)].into(), |it| it.shares.clone()),
            );
        }

        Ok(steps)
    }

    fn steps_home(
        &self,
        home: RegionId,
        departed: &Departed,
        now: Now,
    ) -> Result<Vec<EvacuationStep>, String> {
        let config = &self.setup.config;
        let away = |name: &String| {
            config
                .services
                .id(name)
                .filter(|id| !self.traffic.is_dialled_to(config, *id, home))
        };
        let wanted = Staying {
            services: departed.services.iter().filter_map(away).collect(),
            clusters: departed
                .databases
                .iter()
                .filter_map(|it| config.clusters.id(it))
                .collect(),
        };
        let mut steps = Vec::new();
        for from in config.regions.ids().filter(|it| *it != home) {
            steps.extend(self.steps_for(
                self.staying_of(wanted.clone(), from),
                from,
                Some(home),
                now,
            )?);
        }

        for shares in steps.iter_mut().filter_map(|it| it.shares.as_mut()) {
            *shares = [(config.regions.name(home).to_string(), 100)].into();
        }

        let dials = departed
            .dials
            .iter()
            .filter(|(name, _)| away(name).is_some());
        steps.extend(dials.map(|(name, shares)| EvacuationStep {
            name: name.clone(),
            shares: Some(shares.clone()),
            ..EvacuationStep::default()
        }));
        Ok(steps)
    }

    /// The part of `wanted` that is in a region, with all there that shares its databases.
    fn staying_of(&self, wanted: Staying, region: RegionId) -> Staying {
        let fleet = &self.setup.fleet;
        let all = self.staying(region);
        let clusters = fleet.linked(wanted.clusters);
        let services = clusters
            .iter()
            .flat_map(|id| fleet.users(*id))
            .chain(wanted.services);
        Staying {
            services: services.filter(|id| all.services.contains(id)).collect(),
            clusters: &clusters & &all.clusters,
        }
    }

    fn steps_for(
        &self,
        staying: Staying,
        from: RegionId,
        home: Option<RegionId>,
        now: Now,
    ) -> Result<Vec<EvacuationStep>, String> {
        let step = |name| EvacuationStep {
            name,
            from: self.setup.config.regions.name(from).to_string(),
            ..EvacuationStep::default()
        };
        let each = self.ways_for(staying, from, home, now).into_iter().map(
            |WayOut { what, order, why }| match order {
                Some(OrderKind::Run {
                    workflow,
                    activate: Some(to),
                    ..
                }) => {
                    let was_healthy = self.health_for(&workflow, from) == Health::Healthy;
                    Ok(EvacuationStep {
                        to,
                        was_healthy,
                        ..step(workflow)
                    })
                }
                Some(OrderKind::Dial {
                    service, shares, ..
                }) => Ok(EvacuationStep {
                    shares: Some(shares),
                    ..step(service)
                }),
                _ => Err(format!(
                    "nothing was moved, because {} cannot be moved: {why}",
                    what.join(" and ")
                )),
            },
        );
        each.collect()
    }
}

/// Adds the dependencies and the groups, and sorts the steps.
fn linked(
    Setup { config, fleet, .. }: &Setup,
    mut steps: Vec<EvacuationStep>,
) -> Vec<EvacuationStep> {
    let runs = steps
        .iter()
        .enumerate()
        .filter(|(_, it)| it.shares.is_none());
    let by_workflow =
        BTreeMap::from_iter(runs.filter_map(|(at, it)| Some((fleet.position(&it.name)?, at))));
    let mut groups: BTreeMap<ClusterId, ClusterId> = BTreeMap::new();
    for (&workflow, &at) in &by_workflow {
        steps[at].after = fleet.dependencies(workflow, |it| by_workflow.get(&it).copied());
        let Some(&first) = fleet[workflow].shared.first() else {
            continue;
        };

        if !groups.contains_key(&first) {
            groups.extend(
                fleet
                    .linked(BTreeSet::from([first]))
                    .into_iter()
                    .map(|it| (it, first)),
            );
        }

        steps[at].group = Some(config.clusters.name(groups[&first]).to_string());
    }

    EvacuationStep::sorted(steps)
}
