//! Derives from the policies where the clients of a region can go.
//!
//! Pointsman knows the load of a region, but not which service or class of clients causes it. So a
//! flow is a range: its ends are the cases in which all of the load comes from the class that moves
//! least or most in that direction.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::Arc;

use pointsman_base::{Health, Index as _, Mono, RegionId, ServiceId};
use pointsman_config::SwitchedBy;
use pointsman_policy::{
    Audience, Choice, Eligibility, Grade, Membership, Pick, Portion, Rule, Scene, Steer, Tree,
    choose,
};
use pointsman_routing::{Setup, Traffic};

/// The part of a region's load that goes to one other region.
#[derive(Clone, PartialEq, Debug)]
pub(crate) struct Flow {
    pub low: f64,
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

/// The services that route differently from each other. Thousands of services usually have a few
/// policies.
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
        let mut seen = HashSet::new();
        let mut shapes = HashMap::new();
        let decided = setup
            .config
            .services
            .ids()
            .filter(|id| traffic.choice(*id).is_some());
        routes.services = decided
            .filter(|id| seen.insert(routes.digest(*id, &mut shapes)))
            .collect();
        routes
    }

    /// A hash of everything that decides where the clients of a service go. `shapes` caches the
    /// hashes of the classes that services share.
    fn digest(&self, id: ServiceId, shapes: &mut HashMap<*const Audience, u64>) -> u64 {
        let service = &self.setup.config.services[id];
        let scene = self.scene(id);
        let mut hasher = DefaultHasher::new();
        match self.trees(id) {
            [only] => only.hash_shares(&mut hasher),
            trees => {
                let shape = shapes
                    .entry(Arc::as_ptr(&self.setup.audiences[id.position()]))
                    .or_insert_with(|| {
                        let mut hasher = DefaultHasher::new();
                        trees.iter().for_each(|tree| tree.hash_shares(&mut hasher));
                        hasher.finish()
                    });
                shape.hash(&mut hasher);
            }
        }

        (
            service.switched_by == SwitchedBy::Health,
            service.steering.spill,
        )
            .hash(&mut hasher);
        (scene.dial.map(|dial| &dial.shares), scene.steer.readmitted).hash(&mut hasher);
        for &region in scene.members.keys() {
            (
                scene.grade(region),
                scene.eligibility[region].known,
                scene.steer.returns.portion(region),
            )
                .hash(&mut hasher);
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
        let spilling = self
            .services
            .iter()
            .filter(|id| self.setup.config.services[**id].steering.spill);
        for (_, mut pool) in spilling.flat_map(|id| self.reaches(*id, self.scene(*id))) {
            if pool.len() > 1 {
                let overlapping: Vec<_> = pools
                    .extract_if(.., |other| !other.is_disjoint(&pool))
                    .collect();
                pool.extend(overlapping.into_iter().flatten());
                pools.push(pool);
            }
        }

        pools
    }

    /// For each class of clients: its pick without spill, and the regions among which spill can
    /// place it.
    fn reaches(&self, id: ServiceId, scene: Scene<'_>) -> Vec<(Pick, BTreeSet<RegionId>)> {
        let service = &self.setup.config.services[id];
        let scene = Scene {
            steer: Steer {
                allowances: &[],
                ..scene.steer
            },
            ..scene
        };
        let choice = choose(service, self.trees(id), &scene);
        let takes = |home: &Pick, region: &RegionId| {
            let is_member = scene.grade(*region) == Grade::InService;
            let is_degraded = scene.eligibility[*region].known == Some(Health::Degraded);
            home.has(*region)
                || scene.steer.readmitted.contains(region)
                || (is_member && !is_degraded)
        };

        let each = self.trees(id).iter().zip(0..).filter_map(|(tree, class)| {
            let outcome = choice.outcome(class)?;
            let is_free = matches!(outcome.rule, Rule::Policy { dialled: false, .. });
            let reach = if is_free && service.steering.spill {
                tree.spill_reach(&outcome.pick)
            } else {
                Vec::new()
            };
            Some((
                outcome.pick.clone(),
                reach
                    .into_iter()
                    .filter(|region| takes(&outcome.pick, region))
                    .collect(),
            ))
        });
        each.collect()
    }

    /// Where the load of each of these regions goes if all of them leave together. Empty for a
    /// region whose clients have nowhere to go, or that has none.
    pub(crate) fn flows(
        &self,
        gone: &[RegionId],
        departure: Departure,
    ) -> BTreeMap<RegionId, Flows> {
        let mut cases: BTreeMap<RegionId, Vec<Shares>> = BTreeMap::new();
        let mut outlets: BTreeMap<RegionId, BTreeSet<RegionId>> = BTreeMap::new();
        for &id in &self.services {
            let service = &self.setup.config.services[id];
            let present = self.scene(id);
            let Some(chosen) = self.traffic.choice(id) else {
                continue;
            };

            let readmitted: Vec<_> = present
                .steer
                .readmitted
                .iter()
                .copied()
                .filter(|id| !gone.contains(id))
                .collect();
            let mut steer = Steer {
                readmitted: &readmitted,
                ..present.steer
            };

            // The ramps end when a region with clients leaves.
            if gone.iter().any(|region| chosen.has(*region)) {
                steer.returns = Steer::NONE.returns;
            }

            // All of the regions are out of service, except for `serving`.
            let assume = |serving: Option<RegionId>| {
                let mut eligibility = present.eligibility.clone();
                let mut members = present.members.clone();
                for &region in gone
                    .iter()
                    .filter(|region| service.regions.contains(region))
                {
                    let (known, member) = if serving == Some(region) {
                        (Some(Health::Healthy), Membership::In)
                    } else {
                        (Some(Health::Unreachable), Membership::restored_out())
                    };
                    let drained = false;
                    let forced = false;
                    let quarantined = false;
                    eligibility[region] = Eligibility {
                        known,
                        drained,
                        forced,
                        quarantined,
                        ..eligibility[region]
                    };
                    members.insert(region, member);
                }

                (eligibility, members)
            };

            let (eligibility, members) = assume(None);
            let assumed = Scene {
                eligibility: &eligibility,
                members: &members,
                steer,
                ..present
            };
            let after =
                (departure != Departure::Past).then(|| choose(service, self.trees(id), &assumed));
            let after = after.as_ref().unwrap_or(chosen);
            let classes = self.trees(id).len();
            let mut all_moves = moves(chosen, after, gone, classes);

            // A region that has just left the answers still has the clients that it would get if it
            // served.
            let has_left =
                |region: &&RegionId| !chosen.has(**region) && !present.eligibility[**region].fit();
            if departure != Departure::Loss {
                for &from in gone.iter().filter(has_left) {
                    let (eligibility, members) = assume(Some(from));
                    let before = choose(
                        service,
                        self.trees(id),
                        &Scene {
                            eligibility: &eligibility,
                            members: &members,
                            ..assumed
                        },
                    );
                    all_moves.extend(moves(&before, after, &[from], classes));
                }
            }

            let is_left = |region: &RegionId| !gone.contains(region) && eligibility[*region].fit();
            let targets: Vec<RegionId> = match (service.switched_by, departure) {
                (SwitchedBy::Workflow, Departure::Loss) => {
                    service.regions.iter().copied().filter(is_left).collect()
                }
                _ => Vec::new(),
            };
            for (from, shares) in all_moves {
                let cases = cases.entry(from).or_default();
                match targets.as_slice() {
                    [] => cases.push(
                        shares
                            .into_iter()
                            .filter(|(to, _)| is_left(to) || readmitted.contains(to))
                            .collect(),
                    ),
                    targets => cases.extend(targets.iter().map(|to| Shares::from([(*to, 1.0)]))),
                }
            }

            let mut narrow = |region: RegionId, reach: &BTreeSet<RegionId>| {
                let known = outlets.entry(region).or_insert_with(|| reach.clone());
                known.retain(|other| *other != region && reach.contains(other));
            };
            for (home, mut reach) in self.reaches(id, assumed) {
                // A ramp comes before spill.
                reach.retain(|region| steer.returns.portion(*region) == Portion::ALL);
                home.regions()
                    .into_iter()
                    .for_each(|region| narrow(region, &reach));
            }

            targets
                .into_iter()
                .for_each(|region| narrow(region, &BTreeSet::new()));
        }

        cases
            .into_iter()
            .map(|(from, cases)| (from, ranges(&cases, &outlets)))
            .collect()
    }
}

/// Fractions of some clients, by region.
type Shares = BTreeMap<RegionId, f64>;

/// For each class of clients and each of the regions that it leaves: where these clients go.
fn moves(
    before: &Choice,
    after: &Choice,
    gone: &[RegionId],
    classes: usize,
) -> Vec<(RegionId, Shares)> {
    let mut moves = Vec::new();
    for class in (0..=u16::MAX).take(classes) {
        let [before, after] =
            [before, after].map(|choice| choice.outcome(class).map(|it| shares(&it.pick)));
        let (Some(before), Some(mut gains)) = (before, after) else {
            continue;
        };

        let leaving: f64 = gone.iter().filter_map(|region| before.get(region)).sum();
        gains.retain(|region, share| {
            *share = (*share - before.get(region).unwrap_or(&0.0)) / leaving;
            *share > 1e-9
        });
        moves.extend(
            gone.iter()
                .filter(|region| before.contains_key(region))
                .map(|from| (*from, gains.clone())),
        );
    }

    moves
}

/// Clients that get several regions together are assumed to use them equally.
fn shares(pick: &Pick) -> Shares {
    let shares = pick.shares();
    let total: f64 = shares.iter().map(|(_, share)| share).sum();
    shares
        .into_iter()
        .map(|(region, share)| (region, share / total))
        .collect()
}

fn ranges(cases: &[Shares], outlets: &BTreeMap<RegionId, BTreeSet<RegionId>>) -> Flows {
    let targets: BTreeSet<RegionId> = cases.iter().flat_map(Shares::keys).copied().collect();
    let flow = |to: RegionId| {
        let shares = || {
            cases
                .iter()
                .map(move |case| case.get(&to).map_or(0.0, |share| share.min(1.0)))
        };
        Flow {
            low: shares().fold(1.0, f64::min),
            high: shares().fold(0.0, f64::max),
            likely: shares().sum::<f64>() / cases.len() as f64,
            outlets: outlets.get(&to).cloned().unwrap_or_default(),
        }
    };

    targets.into_iter().map(|to| (to, flow(to))).collect()
}
