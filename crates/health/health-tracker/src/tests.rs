use std::collections::VecDeque;

use pointsman_base::Now;
use pointsman_check::{Finding, Sample};
use pointsman_cluster::{CanaryFacts, Facts, Linearizable, LinearizableResult, NodeView, Round};
use pointsman_config::CheckKind;
use pointsman_region::assess;

use super::*;

fn config() -> Config {
    use pointsman_config::{Environment, parse};
    let text = "version: 1\nmode: act\nsite: {name: a}\nlisten: {dns: ['127.0.0.1:53']}\n\
         defaults: {check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}}\nregions:\n  \
         eu: {layers: {reach: [{tcp: {address: 'a:1', rise: 2}}, {tcp: {address: 'a:2', fall: \
         3}}]}}\n  \
         us: {layers: {reach: {any: [{tcp: {address: 'b:1'}}, {tcp: {address: 'b:2', fall: \
         1}}]}}}\n";
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    parse(
        &pointsman_base::SourceText::new("c.yaml", text.to_owned()),
        &around,
    )
    .expect("it is in order")
    .0
}

/// Skipping the assessment after unremarkable results, and for regions without new results, gives
/// the same health as assessing all regions after each result.
#[test]
fn skipped_assessments_change_nothing() {
    let config = config();
    let mut rng = fastrand::Rng::with_seed(11);
    let mut quiet = 0;
    let mut loud = 0;
    for _ in 0..200 {
        let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
        let mut now = Now {
            mono: Mono::default(),
            wall: pointsman_base::Timestamp::UNIX_EPOCH,
        };
        for _ in 0..100 {
            let check = CheckId(rng.u32(0..4));
            let description = rng.u32(..).to_string();
            let finding = match rng.u32(0..20) {
                0..=1 => Finding::Fail(description),
                2 => Finding::Unknown(description),
                3 => Finding::Hold(description),
                _ => Finding::Pass(description),
            };
            now = now.after(Duration::from_millis(rng.u64(1..500)));
            let responded = rng.u32(0..10) > 0;
            let took = Duration::from_millis(1);

            // What time alone decides is decided at the next tick.
            health_tracker.settle(now.mono);
            health_tracker.sample(
                &Sample {
                    check,
                    finding,
                    responded,
                    depends_on_date: false,
                    replied: false,
                    took,
                },
                now,
            );
            if !health_tracker.has_news() {
                quiet += 1;
                let mut eager = health_tracker.clone();
                eager.stale_regions = config.regions.ids().collect();
                assert!(
                    eager.settle(now.mono) == SelfCheckChanges::default(),
                    "nothing is decided by it"
                );
                let turns = eager.reassess(&config, now);
                assert!(turns.regions.is_empty(), "{:?}", turns.regions);
                assert_eq!(
                    eager.times_to_change.values().collect::<Vec<_>>(),
                    health_tracker.times_to_change.values().collect::<Vec<_>>()
                );
                continue;
            }

            loud += 1;
            health_tracker.settle(now.mono);
            health_tracker.reassess(&config, now);
            for (region, spec) in config.regions.iter() {
                if health_tracker.assessment_while_blind().is_none() {
                    let health = assess(&spec.layers, &health_tracker.checks).health;
                    assert_eq!(health_tracker.regions[region].health(), health);
                }
                assert_eq!(
                    health_tracker.times_to_change[region],
                    health_tracker.time_to_change(&spec.layers, &health_tracker.regions[region])
                );
            }
        }
    }

    assert!(quiet > 1000 && loud > 1000, "{quiet} and {loud}");
}

/// A certificate that has expired only by a clock that was just set has not expired.
#[test]
fn a_clock_step_withdraws_no_region() {
    let config = config();
    let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
    let wall = |days: i64, seconds: i64| {
        pointsman_base::Timestamp::from_second(1_700_000_000 + days * 86_400 + seconds)
            .expect("a date")
    };
    let mut second = 0;
    let mut see = |finding: Finding, depends_on_date: bool, days: i64| {
        second += 5;
        let now = Now {
            mono: Mono(Duration::from_secs(second)),
            wall: wall(days, second as i64),
        };
        let sample = Sample {
            check: CheckId(0),
            finding,
            responded: true,
            depends_on_date,
            replied: false,
            took: Duration::ZERO,
        };
        health_tracker.sample(&sample, now);
        (
            health_tracker.checks[CheckId(0)].verdict(),
            health_tracker.checks[CheckId(0)].reason().to_owned(),
        )
    };

    let expired = || Finding::Fail("certificate expired".to_owned());
    assert_eq!(
        see(Finding::Pass("fine".to_owned()), false, 0).0,
        Verdict::Pass
    );
    let seen: Vec<_> = (0..4).map(|_| see(expired(), true, 60)).collect();
    assert!(
        seen.iter().all(|(verdict, _)| *verdict != Verdict::Fail),
        "{seen:?}"
    );
    assert!(
        seen[3]
            .1
            .contains("certificate expired; our own clock was set ahead by 60 d"),
        "{seen:?}"
    );

    // Failures that have nothing to do with dates count as usual.
    see(Finding::Fail("status 500".to_owned()), false, 60);
    assert_eq!(
        see(Finding::Fail("status 500".to_owned()), false, 60).0,
        Verdict::Fail
    );

    // Once the clock is set back, it is trusted again, and so are the dates.
    (0..2).for_each(|_| drop(see(Finding::Pass("fine".to_owned()), false, 0)));
    assert_eq!(
        see(Finding::Pass("fine".to_owned()), false, 0).0,
        Verdict::Pass
    );
    see(expired(), true, 0);
    assert_eq!(see(expired(), true, 0).0, Verdict::Fail);
}

/// Members that answer but refuse the read that would prove a quorum: the verdict stays, and the
/// problem is reported.
#[test]
fn a_quorum_probe_that_all_members_deny_counts_as_unknown() {
    use pointsman_cluster::{Facts, RaftFacts};
    use pointsman_config::{Environment, parse};
    let text = "version: 1\nmode: act\nsite: {name: a}\nlisten: {dns: ['127.0.0.1:53']}\n\
         defaults: {check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}}\nclusters:\n  \
         kv: {etcd: {inside: {eu: ['http://a:1', 'http://a:2', 'http://a:3']}}}\nregions:\n  \
         eu: {layers: {quorum: [kv]}}\n";
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let config = parse(
        &pointsman_base::SourceText::new("c.yaml", text.to_owned()),
        &around,
    )
    .expect("in order")
    .0;
    let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
    let check = config.checks.id("eu/quorum/kv").expect("it is there");
    let mut second = 0;
    let mut see = |result: LinearizableResult| {
        second += 5;
        let now = Now {
            mono: Mono(Duration::from_secs(second)),
            wall: pointsman_base::Timestamp::UNIX_EPOCH,
        };
        let views = (1..=3).map(|member: u32| {
            NodeView::Answered(Facts::Raft(RaftFacts {
                cluster: "kv".to_owned(),
                member: member.to_string(),
                leader: Some("1".to_owned()),
                term: 2,
                ..RaftFacts::default()
            }))
        });
        let linearizable = Some(Linearizable {
            at: now.mono,
            member: 0,
            result,
        });
        let round = Round {
            linearizable,
            ..Round::of(GroupId(0), views.collect())
        };
        health_tracker.round(&config, &round, Default::default(), now);
        assert_eq!(health_tracker.checks[check].verdict(), Verdict::Pass);
        health_tracker.unmeasured(&config, check, now.mono)
    };

    let denied = || LinearizableResult::Unmeasured("authentication failed".to_owned());
    assert_eq!(see(LinearizableResult::Passed), None);

    // A single member may refuse for a reason of its own.
    assert_eq!(
        (
            see(denied()),
            see(denied()),
            see(LinearizableResult::Passed)
        ),
        (None, None, None)
    );
    let reports: Vec<_> = (0..16).map(|_| see(denied())).collect();
    assert!(reports[..4].iter().all(Option::is_none), "{reports:?}");
    let (span, description) = reports[15].as_ref().expect("it has been denied for long");
    assert!(
        *span > Duration::from_secs(50)
            && description.ends_with("is inconclusive: authentication failed"),
        "{reports:?}"
    );
    assert_eq!(see(LinearizableResult::Passed), None);
}

/// A program's report on a canary is indirect. While no other region responds, a failure withdraws
/// no region.
#[test]
fn a_failed_canary_program_counts_only_while_another_region_responds() {
    use pointsman_config::{Environment, parse};
    let text = "version: 1\nmode: act\nsite: {name: a}\nlisten: {dns: ['127.0.0.1:53']}\n\
                defaults: {check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}}\n\
                clusters: {parcels: {canary_exec: {inside: {eu: [one]}, argv: [/usr/lib/x], \
                time_to_truth: 5s}}}\n\
                regions:\n  eu: {layers: {quorum: [parcels]}}\n  \
                us: {layers: {reach: [{tcp: {address: 'b:1'}}]}}\n";
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let (config, _) = parse(
        &pointsman_base::SourceText::new("c.yaml", text.to_owned()),
        &around,
    )
    .unwrap_or_else(|diagnostics| panic!("{}", diagnostics.render(false)));
    let tcp = config
        .checks
        .iter()
        .find(|(_, check)| matches!(check.kind, CheckKind::Tcp(_)))
        .unwrap()
        .0;
    let run = |answers: &dyn Fn(u64) -> bool| {
        let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
        let mut found = Vec::new();
        for second in (100..200).step_by(5) {
            let now = Now {
                mono: Mono(Duration::from_secs(second)),
                wall: pointsman_base::Timestamp::UNIX_EPOCH,
            };
            let well = second < 130;
            let (responded, finding) = if well || answers(second) {
                (true, Finding::Pass("connected".to_owned()))
            } else {
                (false, Finding::Fail("no answer".to_owned()))
            };
            health_tracker.sample(
                &Sample {
                    check: tcp,
                    finding,
                    responded,
                    depends_on_date: false,
                    replied: false,
                    took: Duration::ZERO,
                },
                now,
            );
            let facts = if well {
                CanaryFacts::Passed
            } else {
                CanaryFacts::Failed("no answer".to_owned())
            };
            let views = vec![NodeView::Answered(Facts::Canary(facts))];
            let round = Round::of(GroupId(0), views);
            health_tracker.round(&config, &round, Default::default(), now);
            health_tracker.settle(now.mono);
            found.push(
                health_tracker.groups[GroupId(0)]
                    .judgement
                    .as_ref()
                    .unwrap()
                    .0
                    .verdict,
            );
        }

        let is_lost = |standing: &Standing| *standing == Standing::NoQuorum;
        (
            found.iter().any(is_lost),
            found.last().is_some_and(is_lost),
            health_tracker.assessment_while_blind().is_some(),
        )
    };

    assert_eq!(run(&|_| true), (true, true, false), "somebody else answers");
    assert_eq!(run(&|_| false), (false, false, true));
    assert_eq!(
        run(&|second| second != 140),
        (true, true, false),
        "one lost packet elsewhere takes nothing back"
    );
    assert_eq!(
        run(&|second| second != 130),
        (true, true, false),
        "nor one at the beginning"
    );
}

/// A Prometheus without a result, or an Alertmanager in which an alert was silenced, does not show
/// that this site's network works.
#[test]
fn a_reporter_without_data_does_not_end_blindness() {
    use pointsman_config::{Environment, parse};
    let text = "version: 1\nmode: act\nsite: {name: a}\nlisten: {dns: ['127.0.0.1:53']}\n\
                defaults: {check: {interval: 5s, timeout: 2s, fall: 2, rise: 3}}\nregions:\n  \
                eu: {layers: {service: [{exec: {argv: [/usr/lib/x, eu]}}]}}\n  \
                us: {layers: {service: [{exec: {argv: [/usr/lib/x, us]}}]}}\n";
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let (config, _) = parse(
        &pointsman_base::SourceText::new("c.yaml", text.to_owned()),
        &around,
    )
    .expect("in order");
    let run = |letters: &[&str]| {
        let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
        let mut now = Now {
            mono: Mono(Duration::from_secs(100)),
            wall: pointsman_base::Timestamp::UNIX_EPOCH,
        };
        let mut lost = 0;
        for letters in letters {
            now = now.after(Duration::from_secs(5));
            for (check, letter) in letters.chars().enumerate() {
                let finding = match letter {
                    'p' => Finding::Pass(String::new()),
                    'f' => Finding::Fail(String::new()),
                    _ => Finding::Unknown(String::new()),
                };
                let check = CheckId(check as u32);
                health_tracker.sample(
                    &Sample {
                        check,
                        finding,
                        responded: true,
                        depends_on_date: false,
                        replied: false,
                        took: Duration::ZERO,
                    },
                    now,
                );
            }

            health_tracker.settle(now.mono);
            lost += health_tracker
                .reassess(&config, now)
                .regions
                .iter()
                .filter(|flip| flip.to.is_bad())
                .count();
        }

        (health_tracker.self_check.blind().is_some(), lost)
    };

    let mut letters = vec!["pp", "pp", "ff", "ff", "ff"];
    assert_eq!(run(&letters), (true, 0));
    letters.extend(["f?"; 20]);
    assert_eq!(run(&letters), (true, 0));
    assert_eq!(run(&["??"; 20]), (false, 0), "they never knew anything yet");
}

/// Two regions with many checks each. Some of the second region's checks are silent at any time.
#[test]
fn a_dead_region_of_many_checks_leaves_in_time_and_costs_little() {
    use pointsman_config::{Environment, parse};
    /// Checks per region. One in each region is probed at each step, and again after ten seconds.
    const CHECKS: usize = 200;
    const STEP: Duration = Duration::from_millis(50);
    const TICK: usize = 20;
    const TIMEOUT: usize = 40;
    /// The step at which the first region dies, and the step by which all of its checks fail.
    const DIES: usize = 400;
    const IS_DEAD: usize = 1000;
    const ENDS: usize = 2000;
    let tcp = |region: usize, n: usize| format!("{{tcp: {{address: 'r{region}:{}'}}}}", n + 1);
    let checks = |region: usize| {
        (0..CHECKS)
            .map(|n| tcp(region, n))
            .collect::<Vec<_>>()
            .join(", ")
    };
    let text = format!(
        "version: 1\nmode: act\nsite: {{name: a}}\nlisten: {{dns: ['127.0.0.1:53']}}\n\
         defaults: {{check: {{interval: 10s, timeout: 2s, fall: 2, rise: 3}}}}\nregions:\n  \
         eu: {{layers: {{reach: {{any: [{}]}}}}}}\n  us: {{layers: {{reach: {{any: [{}]}}}}}}\n",
        checks(0),
        checks(1)
    );
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let (config, _) =
        parse(&pointsman_base::SourceText::new("c.yaml", text), &around).expect("in order");
    let eu = RegionId(0);
    struct Seen {
        /// Regions that were withdrawn, and at which step.
        left: Vec<(RegionId, usize)>,
        /// The most checks of the first region that failed at the same time.
        failed: usize,
        /// From step `IS_DEAD` on: `news` counts steps between ticks at which something was
        /// decided, `deaf` counts ticks at which a workflow would have been held up.
        news: usize,
        deaf: usize,
        blind: bool,
    }

    let run = |is_dead: &dyn Fn(usize, usize) -> bool| {
        let mut rng = fastrand::Rng::with_seed(7);
        let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
        let mut now = Now {
            mono: Mono(Duration::from_secs(100)),
            wall: pointsman_base::Timestamp::UNIX_EPOCH,
        };
        let mut late = VecDeque::new();
        let mut seen = Seen {
            left: Vec::new(),
            failed: 0,
            news: 0,
            deaf: 0,
            blind: false,
        };
        for step in 0..ENDS {
            now = now.after(STEP);
            let mut hear = |check: CheckId, responded: bool| {
                let (finding, took) = if responded {
                    (Finding::Pass("connected".to_owned()), Duration::ZERO)
                } else {
                    (Finding::Fail("no answer".to_owned()), STEP * TIMEOUT as u32)
                };
                health_tracker.sample(
                    &Sample {
                        check,
                        finding,
                        responded,
                        depends_on_date: false,
                        replied: false,
                        took,
                    },
                    now,
                );
            };

            for region in 0..2 {
                let check = CheckId((region * CHECKS + step % CHECKS) as u32);
                if is_dead(region, step) || (region == 1 && rng.u32(0..100) < 2) {
                    late.push_back((step + TIMEOUT, check));
                } else {
                    hear(check, true);
                }
            }

            while late.front().is_some_and(|(at, _)| *at == step)
                && let Some((_, check)) = late.pop_front()
            {
                hear(check, false);
            }

            let ticks = step % TICK == 0;
            if ticks || health_tracker.has_news() {
                health_tracker.settle(now.mono);
                let turns = health_tracker.reassess(&config, now).regions;
                seen.left.extend(
                    turns
                        .iter()
                        .filter(|turn| turn.to.is_bad())
                        .map(|turn| (turn.region, step)),
                );
                seen.news += usize::from(!ticks && step >= IS_DEAD);
                seen.deaf +=
                    usize::from(ticks && step >= IS_DEAD && health_tracker.may_be_cut_off(eu));
                let failed = health_tracker
                    .checks
                    .values()
                    .take(CHECKS)
                    .filter(|check| check.verdict() == Verdict::Fail);
                seen.failed = seen.failed.max(failed.count());
            }
        }

        seen.blind = health_tracker.self_check.blind().is_some();
        seen
    };

    let seen = run(&|region, step| region == 0 && step >= DIES);
    assert!(
        matches!(seen.left[..], [(region, step)] if region == eu && step < DIES + 500),
        "{:?}",
        seen.left
    );
    assert!(seen.news < 100, "{} of 1000 steps", seen.news);
    assert!(
        seen.deaf < 25 && !seen.blind,
        "a workflow may start at most ticks, and not at {} of 50",
        seen.deaf
    );
    let seen = run(&|_, step| step >= DIES);
    assert!(
        seen.left.is_empty() && seen.blind && seen.news < 100,
        "{:?}, {}",
        seen.left,
        seen.news
    );

    // This site's network fails repeatedly, for less time than a probe takes to fail.
    let mut rng = fastrand::Rng::with_seed(3);
    let outages: Vec<usize> = (0..ENDS / 100).map(|_| rng.usize(0..70)).collect();
    let seen = run(&|_, step| step >= DIES && (step % 100).wrapping_sub(outages[step / 100]) < 30);
    assert!(
        seen.left.is_empty() && seen.failed < 10,
        "{:?}, {}",
        seen.left,
        seen.failed
    );
}

/// Runs the rounds that the tracker asks for, at most 5 s apart, while two of three voters are
/// frozen and each round waits 2 s for them. The survivor names its leader for `names_leader_for`.
/// Returns the start of each round until the group is lost, or for two minutes.
fn rounds_with_frozen_majority(names_leader_for: Duration) -> Vec<Duration> {
    use pointsman_cluster::RaftFacts;
    use pointsman_config::{Environment, parse};
    let text = "version: 1\nmode: act\nsite: {name: a}\nlisten: {dns: ['127.0.0.1:53']}\n\
         clusters:\n  \
         kv: {etcd: {inside: {eu: ['http://a:1', 'http://a:2', 'http://a:3']}}}\nregions:\n  \
         eu: {layers: {quorum: [kv]}}\n";
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let config = parse(&pointsman_base::SourceText::new("c.yaml", text), &around)
        .expect("valid")
        .0;
    let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
    let second = Duration::from_secs(1);
    let mut starts = vec![Duration::ZERO];
    loop {
        let start = starts[starts.len() - 1];
        let leader = (start < names_leader_for).then(|| "2".to_owned());
        let facts = RaftFacts {
            cluster: "kv".to_owned(),
            member: "1".to_owned(),
            leader,
            ..RaftFacts::default()
        };
        let mut views = vec![NodeView::Silent(String::new()); 3];
        views[0] = NodeView::Answered(Facts::Raft(facts));
        let round = Round {
            took: second * 2,
            waited: second * 2,
            ..Round::of(GroupId(0), views)
        };
        let now = Now {
            mono: Mono(start + round.took),
            wall: pointsman_base::Timestamp::UNIX_EPOCH,
        };
        health_tracker.round(&config, &round, Default::default(), now);
        let verdict = health_tracker.groups[GroupId(0)]
            .judgement
            .as_ref()
            .unwrap()
            .0
            .verdict;
        if verdict == Standing::NoQuorum || start > second * 120 {
            return starts;
        }

        let asked = health_tracker
            .take_early_probes(&config)
            .into_iter()
            .map(|probe| probe.at.0);
        starts.push(asked.fold(start + second * 5, Duration::min));
    }
}

#[test]
fn the_time_to_truth_runs_between_the_answers_and_not_between_the_ends_of_rounds() {
    let starts = rounds_with_frozen_majority(Duration::ZERO);
    let deciding = starts[starts.len() - 1];
    assert!(
        deciding > Duration::from_secs(5) && deciding < Duration::from_secs(7),
        "{starts:?}"
    );
}

#[test]
fn rounds_are_frequent_only_while_the_survivor_may_still_report_the_loss() {
    let starts = rounds_with_frozen_majority(Duration::MAX);
    for pair in starts.windows(2) {
        let is_frequent = pair[1] - pair[0] < Duration::from_secs(3);
        assert_eq!(is_frequent, pair[0] < Duration::from_secs(10), "{starts:?}");
    }
}

#[test]
fn a_retry_waits_for_a_recovering_alternative_within_the_detection_bound() {
    use pointsman_config::{Environment, parse};
    let text = "version: 1\nmode: act\nsite: {name: a}\nlisten: {dns: ['127.0.0.1:53']}\n\
                regions:\n  \
                eu: {layers: {service: {any: [{http: {url: 'http://a/'}}, {http: {url: \
                'http://b/'}}]}}}\n";
    let around = Environment {
        directory: "/".into(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    let config = parse(&pointsman_base::SourceText::new("c.yaml", text), &around)
        .expect("valid")
        .0;
    let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
    let at = |millis| Mono(Duration::from_millis(millis));
    let see =
        |health_tracker: &mut HealthTracker, check, finding: fn(String) -> Finding, millis| {
            let check = CheckId(check);
            let finding = finding(String::new());
            let sample = Sample {
                check,
                finding,
                responded: true,
                depends_on_date: false,
                replied: false,
                took: Duration::ZERO,
            };
            health_tracker.sample(
                &sample,
                Now {
                    mono: at(millis),
                    wall: pointsman_base::Timestamp::UNIX_EPOCH,
                },
            );
        };

    let asked = |health_tracker: &mut HealthTracker| -> Vec<Mono> {
        health_tracker
            .take_early_probes(&config)
            .iter()
            .map(|probe| probe.at)
            .collect()
    };

    see(&mut health_tracker, 0, Finding::Fail, 0);
    see(&mut health_tracker, 1, Finding::Pass, 0);
    health_tracker.hint(&config, pointsman_check::Hint::Check(CheckId(1)), at(4_000));
    assert_eq!(asked(&mut health_tracker), [at(4_000), at(4_900)]);

    // The regular probe comes first. Its retry is late by a twentieth of the interval at most.
    see(&mut health_tracker, 1, Finding::Fail, 4_100);
    assert_eq!(asked(&mut health_tracker), [at(4_650)]);
}
