//! Decides what a service answers, from health, dials and its policy.

pub(crate) mod assignment;

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use pointsman_base::{Expiry, Health, Mono, Named, RegionId, Token};
use pointsman_config::{AllDown, Failback, Region, Service, SwitchedBy};

use super::choice::{PolicyOutcome, Rule, StickyPick};
use super::{
    Assignment, Choice, Eligibility, Grade, Isolation, Membership, Pick, SPILL_ROUND, Serving,
    Steer, Tree,
};
use crate::ramp::step_span;

/// The inputs of a choice.
#[derive(Clone, Copy, Debug)]
pub struct Scene<'a> {
    /// All regions; used for their names.
    pub regions: &'a Named<RegionId, Region>,
    /// Health and operators' orders, for each region.
    pub eligibility: &'a Named<RegionId, Eligibility>,
    /// Whether each region of the policy is a member of the service at present.
    pub members: &'a BTreeMap<RegionId, Membership>,
    /// The shares that a workflow or an operator has set; `None` if none were.
    pub dial: Option<&'a Dial>,
    /// Where a service without a dial stays, although its policy prefers other regions.
    pub stays_in: Option<&'a Assignment>,
    /// What the service answered last.
    pub serving: Serving<'a>,
    /// A workflow will dial this service, and not sooner than this.
    pub change_ahead: Option<Duration>,
    /// The site has no shared state, so the service may have a dial that the site does not know.
    pub lacks_orders: bool,
    /// The region of a promotion that the site's copy of the shared state lacks.
    pub promoted: Option<RegionId>,
    /// Set while the site is cut off in a region that has lost its database.
    pub isolation: Option<&'a Isolation>,
    /// The regions that were fit until that partition silenced them.
    pub out_of_sight: &'a [RegionId],
    /// The state of its ramps, floor and spill.
    pub steer: Steer<'a>,
    /// The present time.
    pub now: Mono,
}

impl Scene<'_> {
    /// The grade of a region.
    pub fn grade(&self, region: RegionId) -> Grade {
        let is_member = self.members.get(&region).is_none_or(Membership::is_in);
        match Grade::of(&self.eligibility[region], is_member) {
            Grade::Dead if self.out_of_sight.contains(&region) => Grade::Silent,
            grade => grade,
        }
    }
}

/// The shares of traffic that a workflow or an operator has set.
#[derive(Clone, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub struct Dial {
    /// Region names and their shares; a region that is not listed gets none.
    pub shares: BTreeMap<String, u32>,
    /// The token of the call that set the dial; calls with an older token are refused.
    pub token: Token,
    /// Who set the dial: an execution and its stage, or an operator.
    pub by: String,
    /// Reason given for the dial.
    pub reason: String,
    /// When the dial ends and the policy decides again; `None`: once an operator releases it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<Expiry>,
}

impl Dial {
    /// This dial without shares, so that the policy decides. The fencing token is kept, so that an
    /// older call is still refused.
    #[must_use]
    pub fn released(&self) -> Self {
        Self {
            shares: BTreeMap::new(),
            expires: None,
            ..self.clone()
        }
    }

    /// The share of a region; 0 if it is not listed.
    pub fn share(&self, region: &str) -> u32 {
        self.shares.get(region).copied().unwrap_or(0)
    }
}

/// The share of a region that gets all clients before the first dial.
const WHOLE: u32 = 100;
/// With more classes than this, equal outcomes are found by hash instead of by a linear search.
const FEW: usize = 16;

/// Decides what a service answers. `trees`: its policy for each class of clients.
pub fn choose(service: &Service, trees: &[Tree], scene: &Scene<'_>) -> Choice {
    let mut outcomes: Vec<PolicyOutcome> = Vec::with_capacity(1);
    let mut known: HashMap<PolicyOutcome, u16> = HashMap::new();
    let mut classes = Vec::with_capacity(if trees.len() > 1 { trees.len() } else { 0 });
    for (class, tree) in trees.iter().enumerate() {
        let outcome = decide(service, tree, class, scene);
        let there = match trees.len() {
            0..=FEW => outcomes
                .iter()
                .position(|there| *there == outcome)
                .map(|at| at as u16),
            _ => known.get(&outcome).copied(),
        };

        let position = there.unwrap_or_else(|| {
            if trees.len() > FEW {
                known.insert(outcome.clone(), outcomes.len() as u16);
            }
            outcomes.push(outcome);
            (outcomes.len() - 1) as u16
        });
        if trees.len() > 1 {
            classes.push(position);
        }
    }

    if outcomes.len() == 1 {
        classes.clear();
    }

    let mut choice = Choice {
        outcomes,
        classes,
        ttl: 0,
        addresses: Default::default(),
    };
    choice.ttl = ttl(service, scene, &choice);
    choice
}

fn decide(service: &Service, tree: &Tree, class: usize, scene: &Scene<'_>) -> PolicyOutcome {
    let (pick, rule) = match service.switched_by {
        SwitchedBy::Workflow => by_workflow(service, tree, scene),
        SwitchedBy::Health => by_health(service, tree, class, scene),
    };
    PolicyOutcome { pick, rule }
}

/// What a policy prefers if every region is fit: the answer of a workflow-switched service before
/// its first dial. Regions that the policy would answer together are drawn at random instead, as a
/// dial does; of `several`, the first is answered.
pub fn initial(tree: &Tree) -> Pick {
    if let Tree::Several { of, .. } = tree {
        return initial(of);
    }
    match tree.prefer(&|_| true, &|_| true) {
        Some(Pick::All(regions)) => {
            Pick::One(regions.into_iter().map(|region| (region, WHOLE)).collect())
        }
        Some(pick) => pick
            .only()
            .map_or(pick, |region| Pick::One(vec![(region, WHOLE)])),
        None => Pick::Servfail,
    }
}

/// The dial decides, unless the site has reason to think that its copy of the dial is out of date.
fn by_workflow(service: &Service, tree: &Tree, scene: &Scene<'_>) -> (Pick, Rule) {
    let (pick, rule) = by_dial(service, tree, scene);

    if let Some(writer) = scene.promoted.filter(|writer| !pick.has(*writer)) {
        return (Pick::Servfail, Rule::OutdatedDial { writer });
    }

    let Some(&Isolation::MayHaveMoved { home }) = scene.isolation else {
        return (pick, rule);
    };
    if !pick.has(home) {
        return (pick, rule);
    }

    // A partition can break both regions of a divided dial. If each site then answered SERVFAIL,
    // none would be left.
    let share = |region: RegionId| {
        scene
            .dial
            .map_or(WHOLE, |dial| dial.share(scene.regions.name(region)).max(1))
    };
    let others = pick.regions().into_iter().filter(|region| *region != home);
    let others = divided(others.map(|region| (region, share(region))).collect(), tree);
    (others.unwrap_or(Pick::Servfail), Rule::Isolated { home })
}

/// Answers follow the dial alone: a healthy standby must never get clients before a workflow has
/// promoted it.
fn by_dial(service: &Service, tree: &Tree, scene: &Scene<'_>) -> (Pick, Rule) {
    match dialled(&service.regions, tree, scene, |_| true) {
        Some(pick) => (pick, Rule::Dial { dialled: true }),
        None if scene.lacks_orders => (Pick::Servfail, Rule::UnknownDial),
        None => match at_home(service, tree, scene) {
            Some(pick) => (pick, Rule::Stays),
            None => (initial(tree), Rule::Dial { dialled: false }),
        },
    }
}

/// The answer of a service that stays where it was before its policy changed.
fn at_home(service: &Service, tree: &Tree, scene: &Scene<'_>) -> Option<Pick> {
    let home = scene.stays_in?;
    let share = |region: RegionId| home.share(scene.regions.name(region));

    // The home does not say which clients were where, so the new policy divides them among the old
    // regions.
    let located = home
        .depends_on_location()
        .then(|| tree.prefer(&|it| share(it).is_some(), &|_| true));
    located.flatten().or_else(|| {
        let shares = service
            .regions
            .iter()
            .filter_map(|region| Some((*region, share(*region)?.max(1))));
        divided(shares.collect(), tree)
    })
}

/// The dial's shares above zero, among those of `regions` that `may` serve; `None` if none is left.
fn dialled(
    regions: &[RegionId],
    tree: &Tree,
    scene: &Scene<'_>,
    may: impl Fn(RegionId) -> bool,
) -> Option<Pick> {
    let dial = scene.dial?;
    let mut shares = Vec::new();
    for region in regions {
        let share = dial.share(scene.regions.name(*region));
        if share > 0 && may(*region) {
            shares.push((*region, share));
        }
    }

    divided(shares, tree)
}

/// If the policy itself is sticky, each client keeps drawing the same region.
fn divided(shares: Vec<(RegionId, u32)>, tree: &Tree) -> Option<Pick> {
    if shares.is_empty() {
        return None;
    }

    if let Tree::Sticky {
        among,
        prefix,
        salt,
    } = tree
    {
        let label = |region: RegionId| {
            among
                .iter()
                .find(|(_, _, part)| *part == Tree::Region(region))
                .map(|(label, ..)| *label)
        };
        let bound = shares
            .iter()
            .map(|(region, share)| Some((label(*region)?, *share, Pick::certain(*region))));
        if let Some(among) = bound.collect() {
            return Pick::sticky(StickyPick {
                among,
                prefix: *prefix,
                salt: *salt,
            });
        }
    }

    Some(Pick::One(shares))
}

/// The policy chooses among its regions of the best grade, and those that the floor has
/// re-admitted. If all others fail, `all_down` decides.
fn by_health(service: &Service, tree: &Tree, class: usize, scene: &Scene<'_>) -> (Pick, Rule) {
    let is_readmitted = |region: RegionId| scene.steer.readmitted.contains(&region);
    let has_clients =
        |id: RegionId| scene.serving.has(class, tree, id) || scene.steer.reinstated.contains(&id);
    let is_dialled = |id: RegionId| {
        scene
            .dial
            .is_some_and(|dial| dial.share(scene.regions.name(id)) > 0)
    };
    let grade = |region: RegionId| match scene.grade(region) {
        // An unknown result changes nothing, so a silent API server takes no clients away.
        Grade::Remembered if has_clients(region) || is_dialled(region) => Grade::InService,
        Grade::Dead if is_readmitted(region) => Grade::Erroring,
        grade => grade,
    };
    let mut among = Grade::Excluded;
    tree.each(0, &mut |region, _| {
        if among != Grade::InService {
            among = among.min(grade(region));
        }
    });
    let may =
        |region: RegionId| (among.passes() && grade(region) == among) || is_readmitted(region);

    // A degraded region keeps the clients it has, but gets no new ones while a healthy region
    // exists. The same holds for one that waits for failback, or else a flapping region would move
    // all clients on every flap. An unready region may stay so for ever, and has no failback that
    // would restore the policy's order.
    let stays = |region: RegionId| {
        let follows_order = matches!(among, Grade::InService | Grade::Remembered | Grade::Unready)
            && scene.eligibility[region].known != Some(Health::Degraded);
        follows_order || is_readmitted(region) || has_clients(region)
    };

    // For a service that follows health, a dial only changes shares: it never empties the answer,
    // and never leads clients to a region that their policy does not have.
    if let Some(pick) = scene
        .dial
        .and_then(|_| dialled(&tree.regions(), tree, scene, may))
    {
        return (
            pick,
            Rule::Policy {
                among,
                dialled: true,
            },
        );
    }

    match tree.prefer(&may, &stays) {
        Some(pick) => (
            scene.steer.divide(tree, pick, &may, &stays),
            Rule::Policy {
                among,
                dialled: false,
            },
        ),
        None => (all_down(service, scene, tree.regions()), Rule::AllDown),
    }
}

impl Tree {
    /// The policy's pick among regions that `may` serve; `None` if there are none. Regions for
    /// which `stays` is false are passed over in a failover list as long as it has something
    /// better.
    ///
    /// Weight 0 is a last resort of the whole policy, and not only of the weighted part that it is
    /// in: the rest of a failover list and the next geo rule come first, and a weight of 0 nested
    /// in another comes last.
    pub(super) fn prefer(
        &self,
        may: &impl Fn(RegionId) -> bool,
        stays: &impl Fn(RegionId) -> bool,
    ) -> Option<Pick> {
        self.pick_within(0, may, stays).or_else(|| {
            let most = self.preferences().last().map_or(0, |(_, zeros)| *zeros);
            (1..=most).find_map(|zeros| self.pick_within(zeros, may, stays))
        })
    }

    /// Like `prefer`, but considers only regions behind at most `zeros` nested weights of 0.
    pub(super) fn pick_within(
        &self,
        zeros: usize,
        may: &impl Fn(RegionId) -> bool,
        stays: &impl Fn(RegionId) -> bool,
    ) -> Option<Pick> {
        let weighted = |weight: u32, part: &Self| match weight {
            0 => part.pick_within(zeros.checked_sub(1)?, may, stays),
            _ => part.pick_within(zeros, may, stays),
        };
        match self {
            Self::Region(region) => may(*region).then(|| Pick::certain(*region)),
            Self::Rule(inner) => inner.pick_within(zeros, may, stays),
            Self::First(parts) => {
                let mut passed: Vec<Pick> = Vec::new();
                for part in parts {
                    match part {
                        Self::Region(region) if !may(*region) => {}
                        Self::Region(region) if stays(*region) => {
                            return Some(Pick::certain(*region));
                        }
                        part => {
                            // With a share in a later part, a region that was passed over would
                            // next count as having these clients, and get all of them.
                            let is_left =
                                |region| may(region) && !passed.iter().any(|pick| pick.has(region));
                            let Some(pick) = part.pick_within(
                                zeros,
                                &(&is_left as &dyn Fn(RegionId) -> bool),
                                stays,
                            ) else {
                                continue;
                            };

                            if pick.any(stays) {
                                return Some(pick);
                            }

                            passed.push(pick);
                        }
                    }
                }

                passed.into_iter().next()
            }
            Self::Weighted(parts) => {
                let fit = parts
                    .iter()
                    .filter_map(|(weight, part)| Some((weighted(*weight, part)?, *weight)));
                Pick::weighted(weighed(fit.collect(), |(_, weight)| weight))
            }
            Self::Sticky {
                among,
                prefix,
                salt,
            } => {
                let fit = among.iter().filter_map(|(label, weight, part)| {
                    Some((*label, *weight, weighted(*weight, part)?))
                });
                let among = weighed(fit.collect(), |(_, weight, _)| weight);
                Pick::sticky(StickyPick {
                    among,
                    prefix: *prefix,
                    salt: *salt,
                })
            }
            Self::Several { count, of } => of.several(*count, zeros, may, stays),
            Self::All(parts) => {
                let mut regions = Vec::new();
                for region in parts
                    .iter()
                    .filter_map(|part| part.pick_within(zeros, may, stays))
                    .flat_map(|pick| pick.regions())
                {
                    if !regions.contains(&region) {
                        regions.push(region);
                    }
                }

                (!regions.is_empty()).then_some(Pick::All(regions))
            }
        }
    }
}

/// Keeps the parts with a weight above 0. If there are none, all parts get the same weight.
fn weighed<P>(mut parts: Vec<P>, weight: impl Fn(&mut P) -> &mut u32) -> Vec<P> {
    if parts.iter_mut().any(|part| *weight(part) > 0) {
        parts.retain_mut(|part| *weight(part) > 0);
    } else {
        parts.iter_mut().for_each(|part| *weight(part) = 1);
    }
    parts
}

/// The regions to answer when none is fit. Drained and quarantined regions are excluded while any
/// other region is left. After that, drained regions are preferred, because a quarantined region
/// may have a second writer. Dead regions are left out while a pool has working addresses.
pub fn last_resort(
    mut regions: Vec<RegionId>,
    eligibility: &Named<RegionId, Eligibility>,
) -> Vec<RegionId> {
    let barred = |region: &RegionId| {
        (
            eligibility[*region].quarantined,
            eligibility[*region].drained,
        )
    };
    let least = regions.iter().map(barred).min();
    regions.retain(|region| Some(barred(region)) == least);
    let grade = |region: &RegionId| Grade::of(&eligibility[*region], false);
    if regions.iter().any(|region| grade(region) < Grade::Erroring) {
        regions.retain(|region| grade(region) != Grade::Dead);
        regions.sort_by_key(grade);
    }

    regions
}

/// Whether a region has records or an alias target for a service. Only a Kubernetes object can lack
/// both.
pub fn has_records(service: &Service, region: RegionId) -> bool {
    service.aliases.contains_key(&region)
        || service
            .answers
            .get(&region)
            .is_some_and(|it| !it.is_empty())
}

/// The answer when no region is fit. If none of the client's `regions` has records, the service's
/// other regions are offered, because the table would answer with those.
fn all_down(service: &Service, scene: &Scene<'_>, regions: Vec<RegionId>) -> Pick {
    let with_records = |regions: &[RegionId]| {
        let left: Vec<_> = regions
            .iter()
            .copied()
            .filter(|region| has_records(service, *region))
            .collect();
        (!left.is_empty()).then_some(left)
    };

    let offered = with_records(&regions)
        .or_else(|| with_records(&service.regions))
        .unwrap_or(regions);
    let among = last_resort(offered, scene.eligibility);
    match service.all_down {
        AllDown::ServeAll => Pick::All(among),
        AllDown::ServeFirst => Pick::One(
            among
                .first()
                .map(|region| (*region, 1))
                .into_iter()
                .collect(),
        ),
        AllDown::Nodata => Pick::Nodata,
        AllDown::Servfail => Pick::Servfail,
    }
}

/// The TTL is the time in which the answer cannot change, within the service's bounds. So a cache
/// that honours it never adds more delay than detection itself takes. (gdnsd's monitors work this
/// way.)
fn ttl(service: &Service, scene: &Scene<'_>, choice: &Choice) -> u32 {
    if let Some(left) = scene.change_ahead {
        return left
            .clamp(service.ttl.before_move, service.ttl.min)
            .as_secs() as u32;
    }

    let ramp = if scene.steer.returns.any_ramps() {
        service.steering.ramp
    } else {
        None
    };
    let mut soonest = ramp.map_or(Duration::MAX, step_span);
    if service.steering.spill {
        soonest = soonest.min(SPILL_ROUND);
    }

    // A re-admitted region is withdrawn at its first failure without a reply.
    if scene.steer.readmitted.is_empty() {
        for region in &service.regions {
            let eligibility = &scene.eligibility[*region];
            let change = match scene.members.get(region) {
                _ if choice.has(*region) || scene.steer.outages.is_brief(*region) => {
                    eligibility.could_change_in
                }
                Some(member @ Membership::Out { .. })
                    if service.switched_by == SwitchedBy::Health =>
                {
                    let failback = scene.steer.returns.failback(service, *region);
                    match (member.returns_in(failback, scene.now), failback) {
                        (Some(left), _) => left,
                        (None, Failback::Auto { after }) => {
                            eligibility.could_change_in.saturating_add(after)
                        }
                        (None, Failback::Manual) => Duration::MAX,
                    }
                }
                // The region is a member, but another one is preferred, so its changes do not
                // affect the answer.
                _ => Duration::MAX,
            };

            soonest = soonest.min(change);
        }
    } else {
        soonest = Duration::ZERO;
    }

    soonest.clamp(service.ttl.min, service.ttl.max).as_secs() as u32
}

#[cfg(test)]
mod tests {
    use pointsman_base::{SourceSpan, SourceText};
    use pointsman_config::{Objectives, Policy, Records, StickyPrefix, TtlBounds};

    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const A: RegionId = RegionId(0);
    const B: RegionId = RegionId(1);
    const C: RegionId = RegionId(2);

    fn service(policy: Policy, switched_by: SwitchedBy) -> Service {
        Service {
            pools: BTreeMap::new(),
            names: Vec::new(),
            publish: Default::default(),
            answers: [A, B, C].map(|region| (region, Records::default())).into(),
            aliases: BTreeMap::new(),
            regions: policy.regions(),
            layers: BTreeMap::new(),
            nearest: Vec::new(),
            rules: Vec::new(),
            policy,
            ecs: true,
            salt: 0,
            digest: None,
            switched_by,
            ttl: TtlBounds::between(5 * SECOND, 60 * SECOND),
            all_down: AllDown::ServeAll,
            failback: Failback::Auto { after: 30 * SECOND },
            steering: pointsman_config::Steering::default(),
            objectives: Objectives::default(),
            place: SourceSpan::whole(&SourceText::new("", "")),
        }
    }

    /// Chooses among three regions, given as one letter each: `h`ealthy, `d`egraded, `n`o quorum,
    /// `u`nknown but last known healthy, `w`aiting for failback, `D`egraded and out, `q`uarantined,
    /// `?` never measured.
    fn try_it(
        service: &Service,
        states: &str,
        dial: Option<&Dial>,
        serving: &[RegionId],
    ) -> (PolicyOutcome, u32) {
        let mut regions = Named::default();
        let mut eligibility = Named::default();
        let mut members = BTreeMap::new();
        for (id, (name, state)) in [A, B, C]
            .into_iter()
            .zip(["a", "b", "c"].into_iter().zip(states.chars()))
        {
            let place = SourceSpan::whole(&SourceText::new("", ""));
            let region = Region {
                location: None,
                capacity: None,
                load: None,
                capacity_hook: None,
                kubernetes: None,
                layers: pointsman_config::Layers::new(),
                place,
            };
            regions.push(name, region).ok();
            let known = match state {
                'h' | 'u' | 'w' | 'q' | 'x' => Some(Health::Healthy),
                'd' | 'D' => Some(Health::Degraded),
                '?' => None,
                _ => Some(Health::NoQuorum),
            };
            let own = Eligibility {
                known,
                unmeasured: matches!(state, 'u' | '?'),
                drained: state == 'x',
                quarantined: state == 'q',
                could_change_in: 10 * SECOND,
                ..Eligibility::HEALTHY
            };
            eligibility.push(name, own).ok();
            let fit_since = (state == 'w').then_some(Mono(SECOND));
            let out = Membership::Out {
                was_member: true,
                fit_since,
                released: false,
            };
            members.insert(
                id,
                if "hdu?".contains(state) {
                    Membership::In
                } else {
                    out
                },
            );
        }

        let scene = Scene {
            regions: &regions,
            eligibility: &eligibility,
            members: &members,
            dial,
            serving: Serving::Before(&crate::Placement::anywhere(serving.to_vec())),
            change_ahead: None,
            lacks_orders: false,
            promoted: None,
            isolation: None,
            out_of_sight: &[],
            stays_in: None,
            steer: Steer::NONE,
            now: Mono(11 * SECOND),
        };
        let tree = Tree::of(service, &pointsman_geo::NetworkFacts::default());
        let choice = choose(service, &[tree], &scene);
        (choice.outcomes[0].clone(), choice.ttl)
    }

    fn list() -> Policy {
        Policy::Failover([A, B, C].map(Policy::Region).into())
    }

    fn weights(weights: [u32; 3]) -> Policy {
        Policy::Weighted(
            weights
                .into_iter()
                .zip([A, B, C].map(Policy::Region))
                .collect(),
        )
    }

    fn failover(states: &str, serving: &[RegionId]) -> Vec<RegionId> {
        let service = service(list(), SwitchedBy::Health);
        try_it(&service, states, None, serving).0.pick.regions()
    }

    #[test]
    fn failover_picks_the_first_member() {
        assert_eq!(failover("hhh", &[]), [A]);
        assert_eq!(failover("nhh", &[A]), [B]);
        assert_eq!(failover("nnh", &[A]), [C]);

        // An unmeasured region stays a member, and so does one that was never measured.
        assert_eq!(failover("uhh", &[A]), [A]);
        assert_eq!(failover("???", &[]), [A]);

        // While a healthy region waits for failback, another one serves.
        assert_eq!(failover("whh", &[B]), [B]);

        // Among regions that all wait, or are all degraded, the one that serves keeps serving.
        assert_eq!(failover("wwn", &[B]), [B]);
        assert_eq!(failover("DDn", &[B]), [B]);
        assert_eq!(failover("wwn", &[C]), [A]);
    }

    #[test]
    fn a_degraded_region_keeps_its_clients_but_gets_no_new_ones() {
        assert_eq!(failover("dhh", &[A]), [A]);
        assert_eq!(failover("ndh", &[A]), [C]);
        assert_eq!(failover("ndn", &[A]), [B]);
        assert_eq!(failover("Dhh", &[B]), [B]);
    }

    #[test]
    fn never_empty() {
        assert_eq!(failover("nwn", &[A]), [B]);
        assert_eq!(failover("nDn", &[A]), [B]);
        assert_eq!(failover("nnn", &[A]), [A, B, C]);

        // Quarantined regions are left out as long as any other is left.
        assert_eq!(failover("qnn", &[]), [B, C]);
        assert_eq!(failover("qqq", &[]), [A, B, C]);

        // So are drained ones (`x`), but they come before the quarantined.
        assert_eq!(failover("xnn", &[]), [B, C]);
        assert_eq!(failover("xqn", &[]), [C]);
        assert_eq!(failover("qxq", &[]), [B]);

        // Every combination of states answers something.
        let letters = "hdnuwDq?";
        for (a, b, c) in letters.chars().flat_map(|a| {
            letters
                .chars()
                .flat_map(move |b| letters.chars().map(move |c| (a, b, c)))
        }) {
            let states = String::from_iter([a, b, c]);
            for policy in [
                list(),
                Policy::All([A, B, C].map(Policy::Region).into()),
                weights([5, 0, 1]),
            ] {
                for switched_by in [SwitchedBy::Health, SwitchedBy::Workflow] {
                    let dial = Dial {
                        shares: [("b".to_owned(), 100)].into(),
                        ..Dial::default()
                    };
                    for dial in [None, Some(&dial)] {
                        let service = service(policy.clone(), switched_by);
                        let (choice, _) = try_it(&service, &states, dial, &[]);
                        assert!(!choice.pick.regions().is_empty(), "{states} {policy:?}");
                        let total: u32 = match &choice.pick {
                            Pick::One(shares) => shares.iter().map(|(_, share)| share).sum(),
                            _ => 1,
                        };
                        assert!(total > 0, "{states} {policy:?}");
                    }
                }
            }
        }
    }

    #[test]
    fn weights_count_among_the_fit() {
        let service = service(weights([3, 1, 0]), SwitchedBy::Health);
        let pick = |states: &str| try_it(&service, states, None, &[]).0.pick;
        assert_eq!(pick("hhh"), Pick::One(vec![(A, 3), (B, 1)]));
        assert_eq!(pick("nhh"), Pick::One(vec![(B, 1)]));
        assert_eq!(pick("nnh"), Pick::One(vec![(C, 1)]));
    }

    #[test]
    fn weight_0_is_the_last_resort_of_the_whole_policy() {
        let weighted = |parts: &[(u32, Policy)]| Policy::Weighted(parts.to_vec());
        let [a, b, c] = [A, B, C].map(Policy::Region);
        let drained = weighted(&[(0, a.clone()), (100, b.clone())]);
        let list = Policy::Failover(vec![drained.clone(), c.clone()]);
        let pick = |policy: &Policy, states: &str, dial: Option<&Dial>| {
            try_it(
                &service(policy.clone(), SwitchedBy::Health),
                states,
                dial,
                &[],
            )
            .0
            .pick
            .regions()
        };

        assert_eq!(pick(&list, "hhh", None), [B]);
        assert_eq!(pick(&list, "hnh", None), [C]);
        assert_eq!(pick(&list, "hnn", None), [A]);

        // A region of weight 0 comes before one that waits for failback.
        assert_eq!(pick(&list, "hnw", None), [A]);
        let dial = Dial {
            shares: [("b".to_owned(), 100)].into(),
            ..Dial::default()
        };
        assert_eq!(pick(&list, "hhh", Some(&dial)), [B]);
        assert_eq!(pick(&list, "hnh", Some(&dial)), [C]);
        assert_eq!(pick(&list, "hnw", Some(&dial)), [A]);

        // An operator may dial to a region of weight 0.
        let dial = Dial {
            shares: [("a".to_owned(), 100)].into(),
            ..Dial::default()
        };
        assert_eq!(pick(&list, "hhh", Some(&dial)), [A]);

        // In a weighted policy, the other part gets all clients.
        assert_eq!(
            pick(
                &weighted(&[(1, drained.clone()), (1, c.clone())]),
                "hnh",
                None
            ),
            [C]
        );

        // A weight of 0 nested in another comes last.
        let twice = weighted(&[(0, list.clone()), (1, b.clone())]);
        assert_eq!(pick(&twice, "hnh", None), [C]);
        assert_eq!(pick(&twice, "hnn", None), [A]);
        let sticky = Policy::Sticky(pointsman_config::Sticky {
            among: vec![(0, "a".to_owned(), a), (1, "b".to_owned(), b)],
            prefix: StickyPrefix::default(),
            salt: None,
        });
        let list = Policy::Failover(vec![sticky, c]);
        assert_eq!(pick(&list, "hnh", None), [C]);
        assert_eq!(pick(&list, "hnn", None), [A]);
        let mut first = service(list, SwitchedBy::Health);
        first.all_down = AllDown::ServeFirst;
        assert_eq!(try_it(&first, "nnn", None, &[]).0.pick.regions(), [B]);
    }

    #[test]
    fn a_workflow_switched_service_follows_the_dial_alone() {
        let service = service(list(), SwitchedBy::Workflow);
        assert_eq!(try_it(&service, "nhh", None, &[]).0.pick.regions(), [A]);
        let dial = Dial {
            shares: [("b".to_owned(), 100), ("a".to_owned(), 0)].into(),
            ..Dial::default()
        };
        assert_eq!(
            try_it(&service, "hnh", Some(&dial), &[]).0.pick.regions(),
            [B]
        );

        // A dial that names no known region has no effect.
        let stranger = Dial {
            shares: [("z".to_owned(), 100)].into(),
            ..Dial::default()
        };
        assert_eq!(
            try_it(&service, "hhh", Some(&stranger), &[])
                .0
                .pick
                .regions(),
            [A]
        );
    }

    #[test]
    fn a_dial_changes_shares_but_never_empties_the_answer() {
        let service = service(list(), SwitchedBy::Health);
        let dial = Dial {
            shares: [("b".to_owned(), 70), ("c".to_owned(), 30)].into(),
            ..Dial::default()
        };
        let pick = |states: &str| try_it(&service, states, Some(&dial), &[]).0.pick;
        assert_eq!(pick("hhh"), Pick::One(vec![(B, 70), (C, 30)]));
        assert_eq!(pick("hnh"), Pick::One(vec![(C, 30)]));
        assert_eq!(pick("hnn"), Pick::One(vec![(A, 1)]));
    }

    #[test]
    fn the_ttl_is_the_time_in_which_nothing_can_change() {
        let health = service(list(), SwitchedBy::Health);
        let ttl = |states: &str| try_it(&health, states, None, &[]).1;
        assert_eq!(ttl("hhh"), 10, "A may break");
        assert_eq!(ttl("whh"), 10, "A returns in 20, B may break in 10");
        let mut slow = service(list(), SwitchedBy::Health);
        slow.ttl = TtlBounds::between(15 * SECOND, 60 * SECOND);
        assert_eq!(
            try_it(&slow, "hhh", None, &[]).1,
            15,
            "never below the minimum"
        );
        slow.ttl = TtlBounds::between(SECOND, 3 * SECOND);
        assert_eq!(
            try_it(&slow, "hhh", None, &[]).1,
            3,
            "never above the maximum"
        );
    }
}
