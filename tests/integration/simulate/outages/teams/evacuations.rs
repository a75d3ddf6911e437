//! One order empties a region, and one brings everything back.

use fastrand::Rng;
use pointsman_base::RegionId;
use pointsman_decide::{EvacuationState, EvacuationVerb, EvacuationView, Goal, OrderKind};
use pointsman_test_support::seeds;
use pointsman_workflow::OrderVerb;

use super::world::{DATABASES, HOOK_TAKES, Teams};
use super::{CART_ASKS, EU, Installation, OneSite, REGIONS, Standby, ThreeSites, US, all, dial};

const DRAIN: Goal = Goal::DrainFor(3600);

impl Installation<Teams> {
    pub(super) fn evacuate(&mut self, goal: Goal, parallel: u32) {
        self.order(OrderKind::evacuate(REGIONS[EU], goal, parallel));
    }

    fn steer(&mut self, action: EvacuationVerb) {
        self.order(OrderKind::SteerEvacuation {
            region: REGIONS[EU].to_owned(),
            action,
        });
    }

    fn evacuation(&self) -> EvacuationView {
        self.daemon()
            .evacuations()
            .views(self.daemon().planner())
            .pop()
            .unwrap()
    }

    fn is_drained(&self) -> bool {
        self.daemon().traffic().override_of(RegionId(0)).is_some()
    }

    #[track_caller]
    pub(super) fn reaches(&mut self, state: EvacuationState) {
        self.within(300, |it| it.evacuation().state != EvacuationState::Running);
        assert_eq!(self.evacuation().state, state, "{:#?}", self.evacuation());
    }
}

#[test]
fn each_workflow_runs_once_in_order_and_within_the_bound_whatever_happens_to_the_leader() {
    for seed in seeds(3) {
        eprintln!("seed {seed}");
        let mut rng = Rng::with_seed(seed);
        let mut it = Installation::teams(rng.choice([OneSite, ThreeSites]).unwrap(), &[]);
        let parallel = rng.u32(1..5);
        it.order(dial("www", US));
        for (goal, moved) in [(DRAIN, all()), (Goal::Return, vec!["www"])] {
            it.hooks.clear();
            it.evacuate(goal.clone(), parallel);
            it.disturb(&mut rng);
            it.within(300, |it| {
                assert!(
                    it.daemon().engine().len() <= parallel as usize
                        && (!it.is_drained() || it.moved() == all())
                );
                it.evacuation().state == EvacuationState::Succeeded
            });
            DATABASES
                .iter()
                .for_each(|name| it.set(name, if goal == DRAIN { EU } else { US }, Standby));
            it.ends_with(&moved);
            it.check_order();
            assert_eq!(it.is_drained(), goal == DRAIN);
        }

        assert!(
            it.executions().len() == 14
                && it.promotions.len() <= 6
                && it.times_paged("7 of 7 moved") >= 2,
            "{:#?}",
            it.pages
        );
    }
}

#[test]
fn a_failure_holds_its_dependants_with_their_database_and_a_repetition_moves_the_rest() {
    let mut it = Installation::teams(ThreeSites, &[]);
    it.broken_hook = "www";
    it.evacuate(DRAIN, 8);
    it.reaches(EvacuationState::Failed);
    it.ends_with(&["shop", "cart", "search", "wiki", "login"]);
    assert!(
        !it.is_drained() && it.times_paged("5 of 8 moved, 1 failed, 2 held") == 1,
        "{:#?}",
        it.pages
    );
    it.broken_hook = "";
    it.evacuate(DRAIN, 8);
    it.reaches(EvacuationState::Succeeded);
    DATABASES.iter().for_each(|name| it.set(name, EU, Standby));
    it.pass(20);
    it.evacuate(Goal::Return, 8);
    it.ends_with(&[]);
}

#[test]
fn a_pause_outlasts_a_restart_and_a_question_holds_no_other_team() {
    let mut it = Installation::teams(OneSite, &[CART_ASKS]);
    it.evacuate(DRAIN, 1);
    it.steer(EvacuationVerb::Pause);
    it.evacuate(DRAIN, 1);
    it.restart(0);
    it.ends_with(&["login"]);
    assert!(
        it.try_order(OrderKind::evacuate(REGIONS[US], DRAIN, 1))
            .is_err()
    );
    it.steer(EvacuationVerb::Resume);
    it.reaches(EvacuationState::Waiting);
    assert_eq!(it.moved().len(), 6, "{:#?}", it.evacuation());
    it.answer(OrderVerb::Approve);
    it.reaches(EvacuationState::Succeeded);
}

#[test]
fn nothing_more_moves_after_a_cancellation_or_into_a_lost_target() {
    for state in [EvacuationState::Cancelled, EvacuationState::Failed] {
        let mut it = Installation::teams(OneSite, &[]);
        it.evacuate(DRAIN, 1);
        if state == EvacuationState::Cancelled {
            it.steer(EvacuationVerb::Cancel);
        } else {
            it.steer(EvacuationVerb::Pause);
            it.pass(10);
            it.lost_region = Some(US);
            it.pass(10);
            it.steer(EvacuationVerb::Resume);
        }

        it.reaches(state);

        // What has already moved into the lost target fails over again.
        it.ends_with(if state == EvacuationState::Cancelled {
            &["login"]
        } else {
            &[]
        });
        assert!(!it.is_drained());
    }
}

#[test]
fn a_service_that_has_come_back_prevents_the_drain() {
    let mut it = Installation::teams(OneSite, &[]);
    it.evacuate(DRAIN, 1);
    it.within(60, |it| it.moved().len() > 1);
    it.order(dial("login", EU));
    it.reaches(EvacuationState::Failed);
    assert!(!it.is_drained() && it.evacuation().why.contains("login"));
}

#[test]
fn a_pause_that_strands_services_pages_with_the_way_to_resume() {
    let mut it = Installation::teams(OneSite, &[]);
    it.evacuate(Goal::Database("db".to_owned()), 1);
    it.steer(EvacuationVerb::Pause);
    it.within(60, |it| it.was_paged("evacuation resume eu-west"));
}

#[test]
fn as_many_hooks_overlap_as_were_asked_for() {
    for parallel in [1, 2] {
        let mut it = Installation::teams(OneSite, &[]);
        it.evacuate(DRAIN, parallel);
        it.reaches(EvacuationState::Succeeded);
        let running_at = |at| {
            it.hooks
                .iter()
                .filter(|(_, began)| (*began..*began + HOOK_TAKES).contains(&at))
                .count()
        };
        assert_eq!(
            it.hooks.iter().map(|(_, at)| running_at(*at)).max(),
            Some(parallel as usize)
        );
    }
}
