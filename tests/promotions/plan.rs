//! The faults that a seed chooses for a round, and their moments.

use std::fmt;

use fastrand::Rng;

use crate::layout::{Layout, Product};
use crate::quirks::Quirk;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Fault {
    Kill,
    Stop,
    Freeze,
    /// Kills the server and starts it at once.
    Crash,
    /// Stops the server cleanly and starts it at once.
    Restart,
    /// Cuts the region off and kills its server.
    LoseRegion,
    /// Cuts the region off. Its application continues to write.
    Isolate,
    CutFromSites,
    CutReplication,
    /// Makes the region's service check fail, while its database stays reachable.
    FailService,
    /// Undoes the faults of the region.
    Heal,
    PromoteByHand,
    /// Replaces the server's data with a copy from before the round.
    Restore,
    /// Starts a planned move from the region in DNS to the next region.
    Move,
    Approve,
    Cancel,
    Retry,
    /// Kills the daemon that runs workflows.
    KillDaemon,
    /// Kills that daemon and all agents, and starts them at once.
    RestartDaemon,
    /// Cuts the daemon that runs workflows off from etcd.
    CutDaemonFromStore,
}

/// The region that a fault hits.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Target {
    /// The region that had the writer when the round began.
    Old,
    /// The region that the newest execution moves to.
    New,
    /// Neither of the two, if there are three regions.
    Third,
    /// The region in DNS.
    Current,
}

/// What a fault waits for. If that does not happen, the fault comes after a timeout.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Moment {
    Now,
    /// The daemon calls the agent of a stage.
    Call,
    /// The old writer refuses the application.
    Fenced,
    /// Another server than the old writer acknowledges a commit.
    Promoted,
    /// An execution has ended or waits for an operator.
    Idle,
}

#[derive(Clone, Copy, Debug)]
pub struct Step {
    pub moment: Moment,
    /// Seconds between the moment and the fault.
    pub delay: f64,
    pub fault: Fault,
    pub target: Target,
}

#[derive(Clone, Debug)]
pub struct Plan {
    pub quirks: Vec<Quirk>,
    pub steps: Vec<Step>,
    /// The operator approves a question that is open after the last step, before the faults are
    /// undone. Otherwise the operator declines the first question.
    pub approves: bool,
    /// Planned moves go to the previous region instead of the next one.
    pub backwards: bool,
    /// Chooses the kills during the rejoins.
    pub kills: Rng,
}

impl Plan {
    pub fn of(seed: u64, round: u64, layout: Layout) -> Self {
        let mut random = Rng::with_seed(seed << 8 | round);
        let mut steps = opening(&mut random);
        let planned = steps.last().is_some_and(|step| step.fault == Fault::Move);
        for _ in 0..random.usize(..=3) {
            steps.push(complication(&mut random, planned));
        }

        steps.retain(|step| match step.fault {
            Fault::Restore => !layout.product.has_patroni(),
            Fault::CutDaemonFromStore => layout.shares_store(),
            Fault::Approve => layout.product != Product::SpanningPatroni,
            _ => true,
        });
        let approves = random.u8(..4) > 0;
        let backwards = random.bool();
        let mut quirks = Quirk::choose(&mut random, layout);

        // Only a round without faults can show that `workflow ready` was right.
        if random.u8(..if quirks.is_empty() { 8 } else { 3 }) == 0 {
            steps = vec![Step {
                moment: Moment::Now,
                delay: 0.0,
                fault: Fault::Move,
                target: Target::Current,
            }];
        }

        quirks.extend(Quirk::choose_past(&mut random, layout, &quirks));

        // The writer is restored, and works for a while before the other faults.
        if random.u8(..6) == 0 && matches!(layout.product, Product::Postgres | Product::Mariadb) {
            steps[0].delay += 8.0;
            steps.insert(
                0,
                Step {
                    moment: Moment::Now,
                    delay: 3.0,
                    fault: Fault::Restore,
                    target: Target::Current,
                },
            );
        }

        Self {
            quirks,
            steps,
            approves,
            backwards,
            kills: random,
        }
    }

    /// Whether the round has only one planned move.
    pub fn is_faultless(&self) -> bool {
        matches!(
            self.steps[..],
            [Step {
                fault: Fault::Move,
                ..
            }]
        )
    }

    pub fn has(&self, fault: Fault) -> bool {
        self.steps.iter().any(|step| step.fault == fault)
    }
}

/// Faults that make a workflow start if they hit the writer.
const OUTAGES: [Fault; 9] = [
    Fault::Kill,
    Fault::Stop,
    Fault::Freeze,
    Fault::Crash,
    Fault::LoseRegion,
    Fault::Isolate,
    Fault::Isolate,
    Fault::CutFromSites,
    Fault::FailService,
];

/// The steps that give the daemon a reason to move the writer.
fn opening(random: &mut Rng) -> Vec<Step> {
    let at_once = |fault, target| Step {
        moment: Moment::Now,
        delay: 0.0,
        fault,
        target,
    };
    let outage = at_once(random.choice(OUTAGES).unwrap(), Target::Current);
    let planned = at_once(Fault::Move, Target::Current);
    let either = if random.u8(..3) == 0 { planned } else { outage };
    let standby = random.choice([Target::New, Target::Third]).unwrap();
    match random.u8(..16) {
        0..=3 => vec![planned],
        4..=8 => vec![outage],
        // The standbys are behind, by less or by more than `maximum_lag_time_on_failover`.
        9 | 10 => {
            let cut = at_once(
                Fault::CutReplication,
                random.choice([Target::Old, standby]).unwrap(),
            );
            vec![
                cut,
                Step {
                    delay: random.choice([0.5, 2.0, 10.0]).unwrap(),
                    ..either
                },
            ]
        }
        // The second move comes before anybody has repaired what the first one left behind.
        11 | 12 => vec![
            planned,
            Step {
                moment: Moment::Idle,
                delay: 1.5,
                ..either
            },
        ],
        13 => {
            let damage = [Fault::PromoteByHand, Fault::Restore, Fault::LoseRegion];
            vec![
                at_once(random.choice(damage).unwrap(), standby),
                Step {
                    delay: 1.5,
                    ..either
                },
            ]
        }
        // The daemon does not see the writer fail.
        14 => vec![
            at_once(Fault::KillDaemon, Target::Old),
            at_once(Fault::CutReplication, Target::Old),
            Step {
                delay: random.choice([1.0, 10.0]).unwrap(),
                ..outage
            },
            at_once(Fault::RestartDaemon, Target::Old),
        ],
        _ => vec![outage, at_once(Fault::Isolate, Target::Third)],
    }
}

/// A fault or an order that gets in the way of the move.
fn complication(random: &mut Rng, planned: bool) -> Step {
    use Fault::*;
    let fault = match random.u8(..10) {
        0..=2 => random.choice(OUTAGES),
        3 | 4 => random.choice([Restart, CutReplication, Heal, Heal, PromoteByHand, Restore]),
        5 | 6 => random.choice([KillDaemon, RestartDaemon, RestartDaemon, CutDaemonFromStore]),
        _ => random.choice([Approve, Approve, Cancel, Cancel, Retry, Move]),
    };
    let moment = match random.u8(..8) {
        0 => Moment::Now,
        1 | 2 if planned => Moment::Fenced,
        1..=4 => Moment::Call,
        5 => Moment::Promoted,
        _ => Moment::Idle,
    };

    let longest = if matches!(moment, Moment::Now | Moment::Idle) {
        3.0
    } else {
        0.4
    };
    let target = random
        .choice([
            Target::Old,
            Target::Old,
            Target::New,
            Target::New,
            Target::Third,
        ])
        .unwrap();
    Step {
        moment,
        delay: random.f64().powi(3) * longest,
        fault: fault.unwrap(),
        target,
    }
}

impl fmt::Display for Plan {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe =
            |Step {
                 moment,
                 delay,
                 fault,
                 target,
             }: &Step| { format!("{fault:?}({target:?}) at {moment:?}+{delay:.2}") };

        let quirks = self.quirks.iter().map(|quirk| format!("{quirk:?}"));
        f.write_str(
            &quirks
                .chain(self.steps.iter().map(describe))
                .collect::<Vec<_>>()
                .join(", "),
        )
    }
}
