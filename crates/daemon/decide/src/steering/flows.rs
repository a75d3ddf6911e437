//! Derives from the policies where the clients of a region can go.
//!
//! Pointsman knows the load of a region, but not which service or class of clients causes it. So a
//! flow is a range: its ends are the cases in which all of the load comes from the class that moves
//! least or most in that direction.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use pointsman_base::{Health, Index as _, Mono, Named, RegionId, ServiceId};
use pointsman_config::{Service, SwitchedBy};
use pointsman_policy::{
    Audience, Choice, Eligibility, Grade, Membership, Pick, Portion, Rule, Scene, Steer, Tree,
    choose,
};
use pointsman_routing::{Setup, Traffic};

/// The part of a region's load that goes to one other region.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Flow {
    /// The smallest fraction over the classes of clients.
    pub low: f64,
    /// The largest fraction over the classes of clients.
    pub high: f64,
    /// The mean over the classes of clients.
    pub likely: f64,
    /// The regions to which spill can move any client of the receiving region.
    pub outlets: BTreeSet<RegionId>,
}

/// The flows from one region, by the receiving region.
pub(super) type Flows = BTreeMap<RegionId, Flow>;

/// How regions go out of service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Departure {
    /// They will fail, and workflows will move the services that they switch.
    Loss,
    /// They are being drained, which does not move the services that workflows switch.
    Drain,
    /// They have just left the answers.
    Past,
}

/// One service for each distinct way of routing clients. Thousands of services usually share a few
/// policies, so the others need not be visited.
pub(crate) struct Routes<'a> {
    setup: &'a Setup,
    traffic: &'a Traffic,
    services: Vec<ServiceId>,
    now: Mono,
}

impl<'a> Routes<'a> {
    pub(crate) fn new(setup: &'a Setup, traffic: &'a Traffic, now: Mono) -> Self {
        let mut routes = Self {
            setup,
            traffic,
            services: Vec::new(),
            now,
        };

        let mut digests = HashSet::new();
        let mut audience_hashes = HashMap::new();
        for id in setup.config.services.ids() {
            if traffic.choice(id).is_some()
                && digests.insert(routes.digest(id, &mut audience_hashes))
            {
                routes.services.push(id);
            }
        }

        routes
    }

    /// A hash of everything that decides where the clients of a service go. `audience_hashes`
    /// caches the hashes of the classes of clients, which many services share.
    fn digest(&self, id: ServiceId, audience_hashes: &mut HashMap<*const Audience, u64>) -> u64 {
        let service = &self.setup.config.services[id];
        let scene = self.scene(id);
        let mut hasher = DefaultHasher::new();

        match self.trees(id) {
            [only] => only.hash_shares(&mut hasher),
            trees => {
                let audience = Arc::as_ptr(&self.setup.audiences[id.position()]);
                let trees_hash = audience_hashes
                    .entry(audience)
                    .or_insert_with(|| hash_trees(trees));
                trees_hash.hash(&mut hasher);
            }
        }

        (service.switched_by == SwitchedBy::Health).hash(&mut hasher);
        service.steering.spill.hash(&mut hasher);
        scene.dial.map(|dial| &dial.shares).hash(&mut hasher);
        scene.steer.readmitted.hash(&mut hasher);

        for &region in scene.members.keys() {
            scene.grade(region).hash(&mut hasher);
            scene.eligibility[region].known.hash(&mut hasher);
            scene.steer.returns.portion(region).hash(&mut hasher);
        }

        hasher.finish()
    }

    fn scene(&self, id: ServiceId) -> Scene<'a> {
        self.traffic.scene(&self.setup.config, id, self.now)
    }

    fn trees(&self, id: ServiceId) -> &'a [Tree] {
        self.setup.audiences[id.position()].trees()
    }

    /// The groups of regions between which spill can move clients now. Each has at least two
    /// regions.
    pub(super) fn pools(&self) -> Vec<BTreeSet<RegionId>> {
        let mut pools: Vec<BTreeSet<RegionId>> = Vec::new();
        for &id in &self.services {
            if !self.setup.config.services[id].steering.spill {
                continue;
            }

            for SpillReach {
                regions: mut pool, ..
            } in self.spill_reaches(id, self.scene(id))
            {
                if pool.len() <= 1 {
                    continue;
                }

                // Pools that share a region are merged.
                let overlapping: Vec<_> = pools
                    .extract_if(.., |other| !other.is_disjoint(&pool))
                    .collect();
                pool.extend(overlapping.into_iter().flatten());
                pools.push(pool);
            }
        }

        pools
    }

    /// Where spill can place each class of a service's clients.
    fn spill_reaches(&self, id: ServiceId, mut scene: Scene<'_>) -> Vec<SpillReach> {
        let service = &self.setup.config.services[id];
        scene.steer.allowances = &[];
        let choice_without_spill = choose(service, self.trees(id), &scene);

        let accepts_spill = |region: RegionId| {
            let is_in_service = scene.grade(region) == Grade::InService;
            let is_degraded = scene.eligibility[region].known == Some(Health::Degraded);
            scene.steer.readmitted.contains(&region) || (is_in_service && !is_degraded)
        };

        let mut reaches = Vec::new();
        for (tree, class) in self.trees(id).iter().zip(0..) {
            let Some(outcome) = choice_without_spill.outcome(class) else {
                continue;
            };

            let home = outcome.pick.clone();
            let follows_policy = matches!(outcome.rule, Rule::Policy { dialled: false, .. });
            let regions = if follows_policy && service.steering.spill {
                tree.spill_reach(&home)
                    .into_iter()
                    .filter(|region| home.has(*region) || accepts_spill(*region))
                    .collect()
            } else {
                BTreeSet::new()
            };
            reaches.push(SpillReach { home, regions });
        }

        reaches
    }

    /// Where the load of each of these regions goes if all of them leave together. Empty for a
    /// region whose clients have nowhere to go, or that has none.
    pub(crate) fn flows(
        &self,
        gone: &[RegionId],
        departure: Departure,
    ) -> BTreeMap<RegionId, Flows> {
        let mut cases = FlowCases::default();
        for &id in &self.services {
            self.add_cases_of_service(id, gone, departure, &mut cases);
        }

        cases.into_flows()
    }

    /// Adds where the clients of one service go if the regions in `gone` leave, and where they can
    /// spill afterwards.
    fn add_cases_of_service(
        &self,
        id: ServiceId,
        gone: &[RegionId],
        departure: Departure,
        cases: &mut FlowCases,
    ) {
        let service = &self.setup.config.services[id];
        let current = self.scene(id);
        let Some(current_choice) = self.traffic.choice(id) else {
            return;
        };

        let mut readmitted = current.steer.readmitted.to_vec();
        readmitted.retain(|region| !gone.contains(region));
        let mut steer = Steer {
            readmitted: &readmitted,
            ..current.steer
        };

        // The ramps end when a region with clients leaves.
        if gone.iter().any(|region| current_choice.has(*region)) {
            steer.returns = Steer::NONE.returns;
        }

        let scene = Scene { steer, ..current };
        let all_gone = AssumedRegions::new(service, &scene, gone, None);
        let scene_after = all_gone.applied_to(scene);

        let remains =
            |region: &RegionId| !gone.contains(region) && all_gone.eligibility[*region].fit();
        let workflow_targets: Vec<RegionId> =
            if service.switched_by == SwitchedBy::Workflow && departure == Departure::Loss {
                service.regions.iter().copied().filter(remains).collect()
            } else {
                Vec::new()
            };

        let moves = self.moves_of_service(id, current_choice, scene, scene_after, gone, departure);
        for ClientMove { from, mut to } in moves {
            let destinations = cases.destinations.entry(from).or_default();
            if workflow_targets.is_empty() {
                to.retain(|region, _| remains(region) || readmitted.contains(region));
                destinations.push(to);
            } else {
                // A workflow moves all clients to one region, which may be any of these.
                for &target in &workflow_targets {
                    destinations.push(Shares::from([(target, 1.0)]));
                }
            }
        }

        for SpillReach { home, mut regions } in self.spill_reaches(id, scene_after) {
            // A ramp comes before spill, so a region that is ramping up is no outlet.
            regions.retain(|region| steer.returns.portion(*region) == Portion::ALL);
            for region in home.regions() {
                cases.limit_outlets(region, &regions);
            }
        }

        // Clients that a workflow has dialled do not spill.
        for target in workflow_targets {
            cases.limit_outlets(target, &BTreeSet::new());
        }
    }

    /// The moves of a service's clients out of the regions in `gone`. `scene` has the current
    /// health of the regions, and `scene_after` assumes that those in `gone` are out of service.
    fn moves_of_service(
        &self,
        id: ServiceId,
        current_choice: &Choice,
        scene: Scene<'_>,
        scene_after: Scene<'_>,
        gone: &[RegionId],
        departure: Departure,
    ) -> Vec<ClientMove> {
        let service = &self.setup.config.services[id];
        let trees = self.trees(id);
        let choice_after = match departure {
            Departure::Past => current_choice,
            Departure::Loss | Departure::Drain => &choose(service, trees, &scene_after),
        };

        let mut moves = moves_between(current_choice, choice_after, gone, trees.len());
        if departure == Departure::Loss {
            return moves;
        }

        // A region that has just left the answers still has the clients that it would get if it
        // served.
        for &region in gone {
            let has_left = !current_choice.has(region) && !scene.eligibility[region].fit();
            if has_left {
                let still_serving = AssumedRegions::new(service, &scene, gone, Some(region));
                let choice_before = choose(service, trees, &still_serving.applied_to(scene));
                moves.extend(moves_between(
                    &choice_before,
                    choice_after,
                    &[region],
                    trees.len(),
                ));
            }
        }

        moves
    }
}

fn hash_trees(trees: &[Tree]) -> u64 {
    let mut hasher = DefaultHasher::new();
    for tree in trees {
        tree.hash_shares(&mut hasher);
    }

    hasher.finish()
}

/// Where spill can place one class of clients.
struct SpillReach {
    /// The regions that the class gets without spill.
    home: Pick,
    /// The regions among which spill can place the class; empty if it does not spill.
    regions: BTreeSet<RegionId>,
}

/// The state of a service's regions, under the assumption that some are out of service.
struct AssumedRegions {
    eligibility: Named<RegionId, Eligibility>,
    members: BTreeMap<RegionId, Membership>,
}

impl AssumedRegions {
    /// Assumes that the regions in `gone` are unreachable, except that `serving` is healthy. Their
    /// drains, forces and quarantines are ignored.
    fn new(
        service: &Service,
        scene: &Scene<'_>,
        gone: &[RegionId],
        serving: Option<RegionId>,
    ) -> Self {
        let mut eligibility = scene.eligibility.clone();
        let mut members = scene.members.clone();
        for &region in gone {
            if !service.regions.contains(&region) {
                continue;
            }

            let (health, membership) = if serving == Some(region) {
                (Health::Healthy, Membership::In)
            } else {
                (Health::Unreachable, Membership::restored_out())
            };
            eligibility[region] = Eligibility {
                known: Some(health),
                drained: false,
                forced: false,
                quarantined: false,
                ..eligibility[region]
            };
            members.insert(region, membership);
        }

        Self {
            eligibility,
            members,
        }
    }

    fn applied_to<'a>(&'a self, scene: Scene<'a>) -> Scene<'a> {
        Scene {
            eligibility: &self.eligibility,
            members: &self.members,
            ..scene
        }
    }
}

/// Fractions of some clients, by region.
type Shares = BTreeMap<RegionId, f64>;

/// Where the clients of one class go when they leave one region.
struct ClientMove {
    from: RegionId,
    to: Shares,
}

/// The moves out of the regions in `gone` when one choice replaces another, for each class of
/// clients.
fn moves_between(
    before: &Choice,
    after: &Choice,
    gone: &[RegionId],
    classes: usize,
) -> Vec<ClientMove> {
    let mut moves = Vec::new();
    for class in (0..=u16::MAX).take(classes) {
        let (Some(before), Some(after)) = (before.outcome(class), after.outcome(class)) else {
            continue;
        };
        let shares_before = normalized_shares(&before.pick);
        let leaving: f64 = gone
            .iter()
            .filter_map(|region| shares_before.get(region))
            .sum();

        // What each region gains, as a fraction of the clients that leave.
        let mut gains = normalized_shares(&after.pick);
        for (region, share) in &mut gains {
            *share = (*share - shares_before.get(region).unwrap_or(&0.0)) / leaving;
        }
        gains.retain(|_, gain| *gain > 1e-9);

        for &from in gone {
            if shares_before.contains_key(&from) {
                moves.push(ClientMove {
                    from,
                    to: gains.clone(),
                });
            }
        }
    }

    moves
}

/// The shares of a pick, scaled so that they add up to 1. Clients that get several regions together
/// are assumed to use them equally.
fn normalized_shares(pick: &Pick) -> Shares {
    let shares = pick.shares();
    let total: f64 = shares.iter().map(|(_, share)| share).sum();
    shares
        .into_iter()
        .map(|(region, share)| (region, share / total))
        .collect()
}

/// The possible moves of clients, collected from all services and their classes of clients.
#[derive(Default)]
struct FlowCases {
    /// For each region that leaves: where its clients go, in each case.
    destinations: BTreeMap<RegionId, Vec<Shares>>,
    /// For each region that gets clients: the regions to which spill can move every one of them.
    outlets: BTreeMap<RegionId, BTreeSet<RegionId>>,
}

impl FlowCases {
    /// Records that some clients of a region can spill only within `reach`. Their part of the load
    /// is unknown, so only the outlets that all clients have in common count.
    fn limit_outlets(&mut self, region: RegionId, reach: &BTreeSet<RegionId>) {
        let outlets = self.outlets.entry(region).or_insert_with(|| reach.clone());
        outlets.retain(|outlet| *outlet != region && reach.contains(outlet));
    }

    fn into_flows(self) -> BTreeMap<RegionId, Flows> {
        let mut all_flows = BTreeMap::new();
        for (from, cases) in &self.destinations {
            let receivers: BTreeSet<RegionId> =
                cases.iter().flat_map(Shares::keys).copied().collect();
            let flows = receivers
                .into_iter()
                .map(|to| (to, self.flow_to(to, cases)));
            all_flows.insert(*from, flows.collect());
        }

        all_flows
    }

    /// The smallest, largest and mean share that a region gets in these cases.
    fn flow_to(&self, region: RegionId, cases: &[Shares]) -> Flow {
        let shares = cases
            .iter()
            .map(|case| case.get(&region).map_or(0.0, |share| share.min(1.0)));

        Flow {
            low: shares.clone().fold(1.0, f64::min),
            high: shares.clone().fold(0.0, f64::max),
            likely: shares.sum::<f64>() / cases.len() as f64,
            outlets: self.outlets.get(&region).cloned().unwrap_or_default(),
        }
    }
}
