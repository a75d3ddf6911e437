use pointsman_base::{CheckId, Health, Now, RegionId, SourceSpan, SourceText, Timestamp};
use pointsman_check::{Finding, Sample};
use pointsman_config::{self as config, Config, Environment};
use pointsman_region::{Assessment, RegionState, Why};

use super::*;
use pointsman_health_tracker::HealthTracker;

const SECOND: Duration = Duration::from_secs(1);
const REGION: RegionId = RegionId(0);

impl TriggerState {
    fn step(&mut self, trigger: &Trigger, region: Agreed<'_>, now: Mono) -> Option<u64> {
        self.observe(trigger, region, now);
        self.due(trigger, WriterOutlook::Unremarkable, region, now)
    }
}

/// A trigger, the region that it watches, and a clock.
struct Bench {
    trigger: Trigger,
    state: TriggerState,
    region: RegionState,
    now: Now,
}

impl Bench {
    /// A trigger that waits for a region to turn bad, with a hold-down of two seconds.
    fn new() -> Self {
        Self::on(&[Health::NoQuorum, Health::Unreachable])
    }

    fn on(turns: &[Health]) -> Self {
        Self {
            trigger: Trigger {
                region: REGION,
                turns: turns.to_vec(),
                hold: 2 * SECOND,
                cooldown: Duration::ZERO,
                has_own_cooldown: true,
                lost_host_skips_cooldown: false,
                activate: None,
                deactivate: None,
                place: SourceSpan::whole(&SourceText::new("", "")),
            },
            state: TriggerState::default(),
            region: RegionState::default(),
            now: Now {
                mono: Mono(100 * SECOND),
                wall: Timestamp::UNIX_EPOCH,
            },
        }
    }

    fn due_in(&self) -> Option<Duration> {
        self.state
            .due_in(&self.trigger, WriterOutlook::Unremarkable, self.now.mono)
    }

    /// Takes one letter per second for the region's health: `h`ealthy, `d`egraded, `n`o_quorum,
    /// `u`nreachable, `?` unknown; `U` while its newest results contradict that. Returns one
    /// letter per second for the trigger: `.` idle, `h`olding, `b`locked, `!` due and started,
    /// `r` ran.
    fn run(&mut self, healths: &str) -> String {
        self.run_if(healths, |_| None)
    }

    /// Like `run`; `against` may return a reason to block the start.
    fn run_if(&mut self, healths: &str, against: impl Fn(&Self) -> Option<String>) -> String {
        let mut seen = String::new();
        for letter in healths.chars() {
            self.now = self.now.after(SECOND);
            let health = match letter.to_ascii_lowercase() {
                'h' => Health::Healthy,
                'd' => Health::Degraded,
                'n' => Health::NoQuorum,
                'u' => Health::Unreachable,
                _ => Health::Unknown,
            };

            let why = Why {
                description: "seen".to_owned(),
                ..Why::default()
            };
            self.region
                .record_assessment(REGION, Assessment { health, why }, self.now);
            let wavers = letter == 'U';
            let due = self.state.step(
                &self.trigger,
                Agreed::by_only_site(&self.region, wavers),
                self.now.mono,
            );
            let mut mark = None;
            if let Some(occasion) = due {
                match against(self) {
                    Some(why) => self.state.block(why),
                    None => {
                        self.state.ran(occasion);
                        mark = Some('!');
                    }
                }
            }

            seen.push(mark.unwrap_or(match self.state {
                TriggerState::Idle | TriggerState::Left { .. } => '.',
                TriggerState::Holding { .. } => 'h',
                TriggerState::Blocked { .. } => 'b',
                TriggerState::Ran { .. } => 'r',
            }));
        }

        seen
    }
}

#[test]
fn starts_when_the_hold_down_is_over_and_once_per_episode() {
    assert_eq!(Bench::new().run("hhnnnnn"), "..hh!rr");
    // It starts once, however the region's health changes while it is bad.
    assert_eq!(Bench::new().run("hnunnunu"), ".hh!rrrr");
    // A return to serving ends the episode; the next loss is another.
    assert_eq!(Bench::new().run("hnnnnhnnn"), ".hh!r.hh!");
    assert_eq!(Bench::new().run("hnnnndnnn"), ".hh!r.hh!");
}

#[test]
fn recovery_within_the_hold_down_triggers_nothing() {
    assert_eq!(Bench::new().run("hnnhnnhnn"), ".hh.hh.hh");
    // Each turn has a hold-down of its own: times are not added up.
    assert_eq!(Bench::new().run("hnnhnnn"), ".hh.hh!");
}

#[test]
fn unknown_and_recovering_regions_keep_holding() {
    assert_eq!(Bench::new().run("h????"), ".....");
    assert_eq!(
        Bench::new().run("hn????n"),
        ".hhhhh!",
        "due as soon as it can be measured"
    );
    assert_eq!(Bench::new().run("h??nnn"), "...hh!");

    // A region that answers again may be back before the role has moved.
    assert_eq!(Bench::new().run("huuUUUu"), ".hhhhh!");
    assert_eq!(Bench::new().run("huuUUh"), ".hhhh.");
    assert_eq!(Bench::new().run("hn??h"), ".hhh.");
}

#[test]
fn a_region_that_is_unhealthy_from_the_start_triggers_nothing() {
    assert_eq!(
        Bench::new().run("nnnnn"),
        "hhhhh",
        "it shows, and is never due"
    );
    assert_eq!(Bench::new().run("?nnnn"), ".hhhh");

    // Nor does it start when the region is bad in another way later: it never served.
    assert_eq!(Bench::new().run("nnuuu"), "hhhhh");
    assert_eq!(Bench::new().run("nnhnnn"), "hh.hh!");
    assert_eq!(Bench::new().run("ddnnnn"), "..hhhh");
}

#[test]
fn after_a_restart_it_is_measured_first_and_held_in_full() {
    let mut before = Bench::new();
    assert_eq!(before.run("hnn"), ".hh");
    let known = before.region.known().unwrap().clone();
    let mut after = Bench {
        region: RegionState::restored(known),
        ..Bench::new()
    };
    for seconds in [0, 60] {
        let now = after.now.mono + seconds * SECOND;
        assert_eq!(
            after
                .state
                .step(&after.trigger, Agreed::by_vote(&after.region), now),
            None
        );
        assert_eq!(
            after.state.as_str(),
            "holding",
            "an earlier process's word starts nothing"
        );
    }

    assert_eq!(after.run("???"), "hhh");
    assert_eq!(after.run("nnn"), "!rr");

    // The turn has the number that the first process gave it, so the journal knows it.
    assert_eq!(after.state, TriggerState::Ran { occasion: 1 });
}

#[test]
fn a_trigger_on_other_turns_counts_every_turn() {
    let mut bench = Bench::on(&[Health::Degraded]);
    assert_eq!(bench.run("hdddhddd"), ".hh!.hh!");
    assert_eq!(bench.state, TriggerState::Ran { occasion: 3 });
    assert_eq!(Bench::on(&[Health::Degraded]).run("hnnn"), "....");
    // A trigger on `healthy` moves things back.
    assert_eq!(Bench::on(&[Health::Healthy]).run("hhhnnhhhh"), ".....hh!r");
}

#[test]
fn stays_blocked_while_there_is_a_blocker() {
    let mut bench = Bench::new();
    let against = |_: &Bench| Some("the store fails".to_owned());
    assert_eq!(bench.run_if("hnnnn", against), ".hhbb");
    let TriggerState::Blocked { why, .. } = &bench.state else {
        panic!("{:?}", bench.state)
    };

    assert_eq!(why, "the store fails");
    assert_eq!(bench.due_in(), None, "nothing to wake up for");

    // When the reason is gone, the trigger does not hold again; when the region is healthy, it
    // is not blocked any more.
    assert_eq!(bench.run("nn"), "!r");
    let mut bench = Bench::new();
    bench.run_if("hnnnn", against);
    assert_eq!(bench.run_if("hnn", against), ".hh");
}

#[test]
fn says_when_it_is_due() {
    let mut bench = Bench::new();
    bench.run("hn");
    assert_eq!(bench.due_in(), Some(2 * SECOND));
    bench.run("n");
    assert_eq!(bench.due_in(), Some(SECOND));
    bench.run("nn");
    assert_eq!(bench.due_in(), None, "it ran");
}

#[test]
fn the_clock_of_a_database_can_both_prolong_and_end_the_hold_down() {
    let mut bench = Bench::new();
    bench.run("hn");
    let now = bench.now.mono;
    let absent = |seconds| WriterOutlook::Absent {
        lost_at: now + SECOND * seconds,
        setting: FailoverAfter::USUAL,
    };
    let due_in = |writers: &[WriterOutlook]| {
        let writers = WriterOutlook::of_all(writers.iter().copied());
        bench.state.due_in(&bench.trigger, writers, now).unwrap()
    };

    assert_eq!(due_in(&[]), 2 * SECOND);
    assert_eq!(due_in(&[absent(1)]), 7 * SECOND);
    assert_eq!(due_in(&[absent(9), absent(7)]), 15 * SECOND);
    assert_eq!(due_in(&[absent(9), WriterOutlook::Lost]), Duration::ZERO);
    assert_eq!(due_in(&[absent(600)]), 24 * SECOND);

    // After the writer's return, the application's checks get time to pass.
    let mut writers = absent(9);
    writers.update(WriterOutlook::Unremarkable, now + SECOND * 5);
    writers.update(WriterOutlook::Unremarkable, now + SECOND * 14);
    assert_eq!(due_in(&[writers]), 15 * SECOND);
    writers.update(WriterOutlook::Unremarkable, now + SECOND * 15);
    assert_eq!(writers, WriterOutlook::Unremarkable);
}

const CONFIG: &str = "\
version: 1
mode: act
site: {name: fra1}
listen: {dns: [\"127.0.0.1:0\"]}
defaults: {check: {interval: 1s, timeout: 500ms, fall: 2, rise: 3}}
regions:
  eu-west: {layers: {reach: [{tcp: {address: \"127.0.0.1:9\"}}]}}
  us-east: {layers: {reach: [{tcp: {address: \"127.0.0.1:10\"}}]}}
store: {embedded: {path: state}}
";

fn config() -> Config {
    let around = Environment {
        directory: "/etc/pointsman".into(),
        state: None,
        runtime: None,
        processors: 2,
        site: None,
    };
    match config::parse(&SourceText::new("pointsman.yaml", CONFIG), &around) {
        Ok((config, _)) => config,
        Err(diagnostics) => panic!("{}", diagnostics.render(false)),
    }
}

/// A region may be recovering if the newest results of a failed check pass, or are unknown.
#[test]
fn a_region_may_be_recovering_while_new_results_contradict_its_loss() {
    let config = config();
    let mut health_tracker = HealthTracker::new(&config, |_| None, |_| None, |_| None);
    let mut now = Now {
        mono: Mono(100 * SECOND),
        wall: Timestamp::UNIX_EPOCH,
    };
    let mut may_be_recovering = |letters: &str| {
        letters
            .chars()
            .map(|letter| {
                now = now.after(SECOND);
                let description = String::new();
                let finding = match letter {
                    'p' => Finding::Pass(description),
                    'f' => Finding::Fail(description),
                    _ => Finding::Unknown(description),
                };
                health_tracker.sample(
                    &Sample {
                        check: CheckId(0),
                        finding,
                        responded: true,
                        depends_on_date: false,
                        replied: false,
                        took: SECOND,
                    },
                    now,
                );
                assert!(
                    !health_tracker.may_be_recovering(&config, None, RegionId(1)),
                    "nothing was heard of the other region"
                );
                if health_tracker.may_be_recovering(&config, None, REGION) {
                    'm'
                } else {
                    '.'
                }
            })
            .collect::<String>()
    };

    assert_eq!(
        may_be_recovering("pppf"),
        "....",
        "it serves: what wavers is not its loss"
    );
    assert_eq!(may_be_recovering("ff"), "..");
    assert_eq!(
        may_be_recovering("pp"),
        "mm",
        "three passes make it healthy"
    );
    assert_eq!(
        may_be_recovering("f"),
        ".",
        "and one failure takes that back"
    );
    assert_eq!(may_be_recovering("?f"), "m.");
    assert_eq!(may_be_recovering("ppp"), "mm.", "it is back");
}
