//! A cloud provider promotes late or never, while sites restart, operators cancel, and the old
//! writer returns.

use fastrand::Rng;
use pointsman_decide::OrderKind;
use pointsman_test_support::seeds;
use pointsman_testbed::database::Fault;
use pointsman_workflow::{OrderVerb, RequestState, Subject, Survival};

use super::installation::{EU, Installation, Layout, US};
use super::modelled::Modelled;
use super::{move_to, run_failover};

type Trial = Installation<Modelled>;

/// The seconds for which a writer may commit during a request. They include a change of leader.
const FENCED_WITHIN: u64 = 30;
/// The stage's timeout, and one check.
const ASKED_WITHIN: u64 = 720;
/// Seeds that have found defects.
const FOUND: &[u64] = &[23534];

fn start(layout: Layout, reply: Option<RequestState>, delay: Option<u64>) -> Trial {
    let keys =
        "unreachable_writer: promote\n      time_to_truth: 10s\n      promote_with: [promote]";
    let mut it = Installation::modelled(layout, false, &[("unreachable_writer: ask", keys)]);
    let cloud = it.database.cloud();
    cloud.reply = reply;
    cloud.delay = delay;
    it
}

impl Trial {
    fn steer(&mut self, verb: OrderVerb) -> bool {
        let of = Subject::Execution(self.executions().pop().unwrap().id);
        self.try_order(OrderKind::Steer {
            of,
            verb,
            question: None,
            even_if: Default::default(),
        })
        .is_ok()
    }

    fn until_requested(&mut self) {
        for _ in 0..120 {
            if self.database.cloud().requests > 0 {
                return;
            }
            self.pass(1);
        }
        panic!("no request: {:#?}", self.story);
    }

    fn gives_role_back(&mut self) -> bool {
        self.try_order(move_to(EU)).is_ok()
    }
}

#[test]
fn a_request_is_sent_once_and_ends_with_one_writer() {
    for seed in FOUND.iter().copied().chain(seeds(12)) {
        let rng = &mut Rng::with_seed(seed);
        let layout = if rng.bool() {
            Layout::OneSite
        } else {
            Layout::ThreeSites
        };
        let reply = if rng.bool() {
            RequestState::Accepted
        } else {
            RequestState::Unconfirmed
        };
        let delay = [5, 40, 120][rng.usize(..3)];
        let mut it = start(layout, Some(reply), Some(delay));
        match rng.u32(..3) {
            0 => it.order(run_failover()),
            1 => it.database.set_fault(EU, Some(Fault::Crashed)),
            _ => it.database.set_fault(EU, Some(Fault::PoweredOff)),
        }

        it.until_requested();
        let mut when =
            || [0, rng.u64(..delay), rng.u64(delay..delay + 15), u64::MAX][rng.usize(..4)];
        let restart = when();
        let returns = when();
        let cancel = when();
        let mut unfenced = 0;
        let mut is_cancelled = false;
        for second in 0..delay + 90 {
            if second == restart {
                it.restart(it.leader().unwrap());
            }
            if second == returns {
                it.database.set_fault(EU, None);
            }

            if second >= cancel
                && !is_cancelled
                && it.leader().is_some()
                && it.database.cloud().is_promoting()
            {
                is_cancelled = it.steer(OrderVerb::Cancel);
                let is_replica = !it.database.is_open(US) && second + 5 < delay;
                assert!(
                    !is_replica || !it.gives_role_back(),
                    "seed {seed}: {:#?}",
                    it.story
                );
            }

            it.pass(1);
            unfenced += u64::from(it.database.commits(EU));
        }

        let requests = it.database.cloud().requests;
        let facts = (
            requests,
            it.database.commits(EU),
            it.database.commits(US),
            unfenced <= FENCED_WITHIN,
        );
        assert_eq!(
            facts,
            (1, false, true, true),
            "seed {seed}: {:#?}",
            it.story
        );
        assert!(
            it.serves() || (is_cancelled && it.was_paged("pointsman dial")),
            "seed {seed}: {:#?}",
            it.story
        );
        it.database.set_fault(EU, None);
        it.pass(FENCED_WITHIN);
        assert!(!it.database.commits(EU), "seed {seed}: {:#?}", it.story);
    }
}

#[test]
fn a_promotion_may_outlast_every_timeout() {
    let mut it = start(Layout::OneSite, Some(RequestState::Accepted), Some(200));
    it.edit("stages:", "timeout: 90s\nstages:");
    it.order(run_failover());
    it.until_requested();
    it.within(260, Trial::serves);
}

#[test]
fn a_request_without_effect_is_repeated_only_by_an_operator() {
    for (reply, asked_within) in [
        (RequestState::Accepted, ASKED_WITHIN),
        (RequestState::Unconfirmed, 10),
    ] {
        let mut it = start(Layout::ThreeSites, Some(reply), None);
        it.database.set_fault(EU, Some(Fault::PoweredOff));
        it.until_requested();
        it.within(asked_within, |it| {
            it.was_paged("only if the provider shows")
        });
        assert!(!it.steer(OrderVerb::Skip) && !it.steer(OrderVerb::Applied));
        it.steer(OrderVerb::Retry);
        it.pass(300);
        assert_eq!(
            (
                it.database.cloud().requests,
                it.times_paged("only if the provider shows")
            ),
            (1, 1)
        );
        it.database.cloud().delay = Some(20);
        assert!(it.steer(OrderVerb::NotApplied));
        it.within(120, Trial::serves);
    }
}

#[test]
fn a_resolved_request_leaves_a_returning_writer_alone() {
    let mut it = start(Layout::OneSite, Some(RequestState::Unconfirmed), None);
    it.database.set_fault(EU, Some(Fault::Crashed));
    it.until_requested();
    it.pass(5);
    assert!(it.steer(OrderVerb::Cancel) && it.steer(OrderVerb::NotApplied));
    it.database.set_fault(EU, None);
    it.pass(60);
    assert!(it.serves() && it.clients() == EU, "{:#?}", it.story);
}

#[test]
fn a_refused_request_gives_the_role_back() {
    let mut it = start(Layout::OneSite, None, None);
    it.order(run_failover());
    it.within(300, |it| !it.executions()[0].decisions.is_empty());
    assert!(it.serves() && it.clients() == EU, "{:#?}", it.story);
}

#[test]
fn the_predicted_time_includes_the_provider() {
    let mut it = start(Layout::OneSite, Some(RequestState::Accepted), Some(550));
    let rehearsal = it
        .rehearse()
        .into_iter()
        .find(|it| it.lost.writer_of.is_some())
        .unwrap();
    assert_eq!(rehearsal.result, Survival::Recovers, "{rehearsal:?}");
    it.database.set_fault(EU, Some(Fault::PoweredOff));
    it.within(rehearsal.within_seconds.unwrap(), Trial::serves);
}

#[test]
fn a_failover_outwaits_a_busy_provider() {
    let mut it = start(Layout::OneSite, None, Some(5));
    it.database.set_fault(EU, Some(Fault::Crashed));
    it.pass(300);
    it.database.cloud().reply = Some(RequestState::Accepted);
    it.within(90, Trial::serves);
}

#[test]
fn a_promotion_by_hand_completes_a_failover_that_has_given_up() {
    let mut it = start(Layout::OneSite, None, None);
    it.database.set_fault(EU, Some(Fault::Crashed));
    it.within(2 * ASKED_WITHIN, |it| it.was_paged("given up"));
    it.database.cloud().promote_unasked(US);

    // Nothing has bounded the loss of that promotion.
    it.within(90, |it| it.was_paged("promote is asking"));
    assert!(it.steer(OrderVerb::Approve));
    it.within(90, Trial::serves);
    it.database.set_fault(EU, None);
    it.pass(FENCED_WITHIN);
    assert!(!it.database.commits(EU), "{:#?}", it.story);
}
