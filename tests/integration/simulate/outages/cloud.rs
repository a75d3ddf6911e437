//! A cloud provider promotes late or never, while sites restart, operators cancel, and the old
//! writer returns.

use fastrand::Rng;
use pointsman_test_support::seeds;
use pointsman_workflow::{OrderVerb, RequestState, Survival};

use pointsman_testbed::installation::{Conditions, EU, Fault, Installation, Layout, US};

/// The seconds for which a writer may commit during a request. They include a change of leader.
const FENCED_WITHIN: u64 = 30;
/// The stage's timeout, and one check.
const ASKED_WITHIN: u64 = 720;
/// Seeds that have found defects.
const FOUND: &[u64] = &[23534];

fn start(layout: Layout, reply: Option<RequestState>, delay: Option<u64>) -> Installation {
    let keys =
        "unreachable_writer: promote\n      time_to_truth: 10s\n      promote_with: [promote]";
    let mut it = Installation::new(
        Conditions::usual(layout, false),
        &[("unreachable_writer: ask", keys)],
    );
    let cloud = &mut it.cloud;
    cloud.reply = reply;
    cloud.delay = delay;
    it
}

/// Returns whether the order is accepted.
fn steer(it: &mut Installation, verb: OrderVerb) -> bool {
    it.try_order(it.steering(verb).unwrap()).unwrap().is_ok()
}

fn until_requested(it: &mut Installation) {
    it.within(120, |it| it.cloud.requests > 0);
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
            0 => it.order(Installation::move_to(US)),
            1 => it.begin(Fault::ServerCrash(EU)),
            _ => it.begin(Fault::PowerCut(EU)),
        }

        until_requested(&mut it);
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
                it.repair();
            }

            if second >= cancel && !is_cancelled && it.leader().is_some() && it.cloud.is_promoting()
            {
                is_cancelled = steer(&mut it, OrderVerb::Cancel);
                let is_replica = !it.is_open(US) && second + 5 < delay;
                assert!(
                    !is_replica || it.try_order(Installation::move_to(EU)).unwrap().is_err(),
                    "seed {seed}: {:#?}",
                    it.story
                );
            }

            it.pass(1);
            unfenced += u64::from(it.can_commit(EU));
        }

        let requests = it.cloud.requests;
        let facts = (
            requests,
            it.can_commit(EU),
            it.can_commit(US),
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
        it.repair();
        it.pass(FENCED_WITHIN);
        assert!(!it.can_commit(EU), "seed {seed}: {:#?}", it.story);
    }
}

#[test]
fn a_promotion_may_outlast_every_timeout() {
    let mut it = start(Layout::OneSite, Some(RequestState::Accepted), Some(200));
    it.edit("stages:", "timeout: 90s\nstages:");
    it.order(Installation::move_to(US));
    until_requested(&mut it);
    it.within(260, Installation::serves);
}

#[test]
fn a_request_without_effect_is_repeated_only_by_an_operator() {
    for (reply, asked_within) in [
        (RequestState::Accepted, ASKED_WITHIN),
        (RequestState::Unconfirmed, 10),
    ] {
        let mut it = start(Layout::ThreeSites, Some(reply), None);
        it.begin(Fault::PowerCut(EU));
        until_requested(&mut it);
        it.within(asked_within, |it| {
            it.was_paged("only if the provider shows")
        });
        assert!(!steer(&mut it, OrderVerb::Skip) && !steer(&mut it, OrderVerb::Applied));
        steer(&mut it, OrderVerb::Retry);
        it.pass(300);
        assert_eq!(
            (
                it.cloud.requests,
                it.times_paged("only if the provider shows")
            ),
            (1, 1)
        );
        it.cloud.delay = Some(20);
        assert!(steer(&mut it, OrderVerb::NotApplied));
        it.within(120, Installation::serves);
    }
}

#[test]
fn a_resolved_request_leaves_a_returning_writer_alone() {
    let mut it = start(Layout::OneSite, Some(RequestState::Unconfirmed), None);
    it.begin(Fault::ServerCrash(EU));
    until_requested(&mut it);
    it.pass(5);
    assert!(steer(&mut it, OrderVerb::Cancel) && steer(&mut it, OrderVerb::NotApplied));
    it.repair();
    it.pass(60);
    assert!(it.serves() && it.clients() == Some(EU), "{:#?}", it.story);
}

#[test]
fn a_refused_request_gives_the_role_back() {
    let mut it = start(Layout::OneSite, None, None);
    it.order(Installation::move_to(US));
    it.within(300, |it| !it.executions()[0].decisions.is_empty());
    assert!(it.serves() && it.clients() == Some(EU), "{:#?}", it.story);
}

#[test]
fn the_predicted_time_includes_the_provider() {
    let mut it = start(Layout::OneSite, Some(RequestState::Accepted), Some(550));
    let rehearsal = it
        .rehearse()
        .unwrap()
        .into_iter()
        .find(|it| it.lost.writer_of.is_some())
        .unwrap();
    assert_eq!(rehearsal.result, Survival::Recovers, "{rehearsal:?}");
    it.begin(Fault::PowerCut(EU));
    it.within(rehearsal.within_seconds.unwrap(), Installation::serves);
}

#[test]
fn a_failover_outwaits_a_busy_provider() {
    let mut it = start(Layout::OneSite, None, Some(5));
    it.begin(Fault::ServerCrash(EU));
    it.pass(300);
    it.cloud.reply = Some(RequestState::Accepted);
    it.within(90, Installation::serves);
}

#[test]
fn a_promotion_by_hand_completes_a_failover_that_has_given_up() {
    let mut it = start(Layout::OneSite, None, None);
    it.begin(Fault::ServerCrash(EU));
    it.within(2 * ASKED_WITHIN, |it| it.was_paged("given up"));
    it.cloud.promote_unasked(US);

    // Nothing has bounded the loss of that promotion.
    it.within(90, |it| it.was_paged("promote is asking"));
    assert!(steer(&mut it, OrderVerb::Approve));
    it.within(90, Installation::serves);
    it.repair();
    it.pass(FENCED_WITHIN);
    assert!(!it.can_commit(EU), "{:#?}", it.story);
}
