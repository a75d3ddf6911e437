//! Decides what a service answers, from health, dials and its policy.

mod all_down;
pub(crate) mod assignment;
mod by_health;
mod by_workflow;
mod dial;
mod scene;
mod ttl;

use std::collections::HashMap;

use pointsman_config::{Service, SwitchedBy};

pub use self::all_down::{has_records, last_resort};
pub use self::by_workflow::initial;
pub use self::dial::Dial;
pub use self::scene::Scene;
use crate::{Choice, PolicyOutcome, Tree};

/// With more classes than this, equal outcomes are found by hash instead of by a linear search.
const LINEAR_SEARCH_MAX: usize = 16;

/// Decides what a service answers. `trees` has the service's policy for each class of clients.
pub fn choose(service: &Service, trees: &[Tree], scene: &Scene<'_>) -> Choice {
    let has_classes = trees.len() > 1;
    let mut distinct = DistinctOutcomes::for_classes(trees.len());
    let mut classes = Vec::with_capacity(if has_classes { trees.len() } else { 0 });

    for (class, tree) in trees.iter().enumerate() {
        let outcome = match service.switched_by {
            SwitchedBy::Workflow => by_workflow::decide(service, tree, scene),
            SwitchedBy::Health => by_health::decide(service, tree, class, scene),
        };

        let position = distinct.insert(outcome);
        if has_classes {
            classes.push(position);
        }
    }

    if distinct.outcomes.len() == 1 {
        classes.clear();
    }

    let mut choice = Choice {
        outcomes: distinct.outcomes,
        classes,
        ttl: 0,
        addresses: Default::default(),
    };
    choice.ttl = ttl::in_seconds(service, scene, &choice);
    choice
}

/// A list of outcomes without duplicates.
struct DistinctOutcomes {
    outcomes: Vec<PolicyOutcome>,
    /// The position of each outcome; `None` if there are so few classes that a search is quicker.
    positions: Option<HashMap<PolicyOutcome, u16>>,
}

impl DistinctOutcomes {
    fn for_classes(class_count: usize) -> Self {
        Self {
            outcomes: Vec::with_capacity(1),
            positions: (class_count > LINEAR_SEARCH_MAX).then(HashMap::new),
        }
    }

    /// Adds an outcome unless the list has it already, and returns its position.
    fn insert(&mut self, outcome: PolicyOutcome) -> u16 {
        if let Some(position) = self.position(&outcome) {
            return position;
        }

        let position = self.outcomes.len() as u16;
        if let Some(positions) = &mut self.positions {
            positions.insert(outcome.clone(), position);
        }
        self.outcomes.push(outcome);
        position
    }

    fn position(&self, outcome: &PolicyOutcome) -> Option<u16> {
        if let Some(positions) = &self.positions {
            return positions.get(outcome).copied();
        }

        let position = self.outcomes.iter().position(|other| other == outcome)?;
        Some(position as u16)
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::time::Duration;

    use pointsman_base::{Health, Mono, Named, RegionId, SourceSpan, SourceText};
    use pointsman_config::{
        AllDown, Failback, Objectives, Policy, Records, Region, StickyPrefix, TtlBounds,
    };

    use super::*;
    use crate::{Eligibility, Membership, Pick, Serving, Steer};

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
