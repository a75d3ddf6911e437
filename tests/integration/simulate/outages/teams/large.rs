//! Installations that are large enough to pause between their surveys of all triggers, and to queue
//! for the journal.

use std::collections::BTreeSet;
use std::time::Duration;

use fastrand::Rng;
use pointsman_decide::{Daemon, EvacuationState, Goal};
use pointsman_test_support::seeds;
use pointsman_workflow::State;

use super::world::{DATABASES, SERVICES, Teams};
use super::{Crashed, EU, Installation, ThreeSites, US};

/// What has moved, which workflows have run how often, and which databases were promoted.
type Ending = (Vec<&'static str>, Vec<(String, State)>, BTreeSet<String>);

impl Installation<Teams> {
    /// Three sites with `more` further services, each with a hook and a dial.
    fn with_more_services(more: usize) -> Self {
        let mut services = "services:\n".to_owned();
        let mut entries = "workflows:\n".to_owned();
        for n in 0..more {
            services += &format!(
                "  s{n}: {{names: s{n}.gtm.example.com, policy: {{failover: [eu-west, us-east]}}, \
                 switched_by: workflow, answers: {{eu-west: 10.1.3.1, us-east: 10.2.3.1}}}}\n"
            );
            entries += &format!(
                "  - {{name: s{n}, file: 0.yaml, parameters: {{service: s{n}}}, \
                 when: [{{region: eu-west, turns: [unreachable], for: 10s}}]}}\n"
            );
        }

        let edits = [("services:\n", &*services), ("workflows:\n", &*entries)];
        Self::teams(ThreeSites, &edits)
    }

    fn daemons(&self) -> impl Iterator<Item = &Daemon> {
        self.sites.iter().filter_map(|site| site.daemon())
    }

    fn has_left_at_all_sites(&self) -> bool {
        self.daemons().all(|daemon| {
            let mut services = daemon.setup().config.services.ids();
            services.all(|id| daemon.traffic().choice(id).unwrap().regions()[0].0 as usize == US)
        })
    }

    /// The workflow and the state of each execution that a site knows.
    fn executions_at(&self, daemon: &Daemon) -> Vec<(String, State)> {
        let views = daemon.executions(self.sites[0].now(self.now), usize::MAX);
        let mut states = Vec::from_iter(views.into_iter().map(|it| (it.workflow, it.state)));
        states.sort_by(|one, other| one.0.cmp(&other.0));
        states
    }

    #[track_caller]
    fn assert_each_has_run_once(&self, workflows: usize) {
        let hooked = BTreeSet::from_iter(self.hooks.iter().map(|(workflow, _)| workflow));
        assert_eq!((self.hooks.len(), hooked.len()), (workflows, workflows));

        for daemon in self.daemons() {
            let executions = self.executions_at(daemon);
            assert_eq!(executions.len(), workflows);
            assert!(executions.iter().all(|(_, state)| state.is_over()));
        }
    }
}

/// The same random faults, with this pause between surveys.
fn play(seed: u64, pause: Duration) -> Ending {
    let mut rng = Rng::with_seed(seed);
    let mut it = Installation::teams(ThreeSites, &[]);
    for site in 0..it.sites.len() {
        it.sites[site].survey_pause = Some(pause);
        it.restart(site);
        it.pass(15);
    }

    for _ in 0..2 {
        match rng.u8(..4) {
            0 => it.lose_region(),
            1 => it.set(rng.choice(DATABASES).unwrap(), EU, Crashed),
            _ => drop(it.failing.insert((rng.choice(SERVICES).unwrap().0, EU))),
        }
        it.pass(70);
    }

    let executions = it.executions_at(it.daemon());
    for daemon in it.daemons() {
        assert_eq!(it.executions_at(daemon), executions, "the sites differ");
    }
    let promoted = it.promotions.iter().cloned().collect();
    (it.moved(), executions, promoted)
}

#[test]
fn pauses_between_surveys_miss_no_failover_that_constant_surveys_make() {
    let mut failovers = 0;
    for seed in seeds(4) {
        let constant = play(seed, Duration::ZERO);
        assert_eq!(
            play(seed, Duration::from_millis(500)),
            constant,
            "seed {seed}"
        );
        failovers += constant.1.len();
    }
    assert!(failovers > 0, "no seed has caused a failover");
}

#[test]
fn starts_that_queue_for_a_distant_store_are_no_stall() {
    const MORE: usize = 400;
    let mut it = Installation::with_more_services(MORE);

    // Each write then takes over half a second, so the last start waits for longer than a stall may.
    it.round_trip = Duration::from_millis(700);
    it.lose_region();
    it.within(400, |it| {
        for (site, daemon) in it.sites.iter().zip(it.daemons()) {
            let stalls = daemon
                .triggers()
                .stalls(daemon.situation(), site.now(it.now));
            assert!(stalls.is_empty(), "{}: {:?}", site.name, stalls[0]);
        }
        it.has_left_at_all_sites()
    });

    it.pass(30);
    it.assert_each_has_run_once(MORE + SERVICES.len());
}

#[test]
fn a_large_evacuation_keeps_its_order_and_its_bound() {
    const MORE: usize = 250;
    const PARALLEL: u32 = 100;
    let mut it = Installation::with_more_services(MORE);

    it.evacuate(Goal::DrainFor(3600), PARALLEL);
    it.within(120, |it| {
        assert!(it.daemon().engine().len() <= PARALLEL as usize);
        it.has_left_at_all_sites()
    });
    it.reaches(EvacuationState::Succeeded);

    it.pass(5);
    it.check_order();
    it.assert_each_has_run_once(MORE + SERVICES.len());
}

#[test]
fn rehearsals_give_way_only_in_a_large_installation_whose_workflows_run() {
    for (more, is_large) in [(0, false), (250, true)] {
        let mut it = Installation::with_more_services(more);
        let is_under_load =
            |it: &Installation<Teams>| it.daemon().is_under_load(it.sites[0].now(it.now));
        assert!(!is_under_load(&it));

        it.order(super::run("login", EU));
        assert_eq!(is_under_load(&it), is_large);
        it.within(30, |it| it.daemon().engine().is_empty());
        assert!(!is_under_load(&it));
    }
}

#[test]
fn an_execution_says_that_it_waits_for_the_hook_of_a_former_leader() {
    let mut it = Installation::teams(ThreeSites, &[]);
    let is_explained = |it: &Installation<Teams>| {
        let mut executions = it.executions().into_iter();
        executions.any(|view| {
            view.headline
                .contains("former leader site began the stage `hook`")
        })
    };

    it.order(super::run("login", EU));
    it.within(5, |it| !it.hooks.is_empty());
    assert!(!is_explained(&it));

    let leader = it.leader().unwrap();
    it.sites[leader].kill(true);
    it.within(40, is_explained);
    it.ends_with(&["login"]);
    assert!(!is_explained(&it));
}
