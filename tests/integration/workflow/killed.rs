//! Engine and store together in a process that is killed (`kill -9`) again and again. The targets
//! are files, so that they keep a record of what was really done.

#![allow(
    clippy::disallowed_methods,
    reason = "processes are killed on real time"
)]

use std::collections::BTreeMap;
use std::fs::OpenOptions;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::sync::mpsc::channel;
use std::time::{Duration, SystemTime};

use pointsman_base::{Mono, Now, Timestamp};
use pointsman_store::{Batch, EmbeddedStore, Opened, Reader, WriterEvent, marks, workflow_records};
use pointsman_workflow::{
    Act, Call, Engine, EngineAction, ExecutionView, Gate, OrderVerb, Outcome, Record, Recovery,
    RetryAdvice, State, Subject, recovery,
};

use crate::workflow::auditor::Auditor;
use crate::workflow::flows::{by, flip, plan};
use pointsman_test_support::times;

const DIRECTORY: &str = "POINTSMAN_TEST_ENGINE";
const EXECUTIONS: u32 = 6;
const KILLS_MAX: u32 = 60;

const FLOW: &str = r#"
version: 1
name: brisk
defaults: {retry: {max_attempts: 9, initial_interval: 100ms, max_interval: 100ms}}
stages:
  prescale: {agent: capacity, needs: []}
  promote: {agent: database, needs: [], spec: {cluster: petstore, role: writer}}
  flush: {agent: exec, needs: [promote], spec: {command: [flush]}}
  warm: {agent: exec, needs: [promote], spec: {command: [warm], observe: [is-warm]}}
  dial: {agent: dial, needs: [prescale, warm, flush], spec: {service: petstore}}
  demote: {agent: database, needs: [dial], spec: {cluster: petstore, role: reader}}
  tell: {agent: notify, needs: [demote], spec: {channel: on-call, message: done}}
"#;

/// A target's record: one line for each time that something was done.
struct Log(PathBuf);

impl Log {
    fn lines(&self) -> Vec<String> {
        let text = std::fs::read_to_string(&self.0).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    }

    fn add(&self, line: &str) {
        let mut file = OpenOptions::new()
            .append(true)
            .create(true)
            .open(&self.0)
            .unwrap();
        // A single write, so that a kill leaves the whole line or nothing.
        file.write_all(format!("{line}\n").as_bytes()).unwrap();
    }
}

/// Not a test of its own: the child process, which runs until its execution is over.
#[test]
fn runs_until_it_is_killed() {
    let Ok(directory) = std::env::var(DIRECTORY) else {
        return;
    };

    let directory = PathBuf::from(directory);
    let log = Log(directory.join("targets"));
    let mut rng = fastrand::Rng::new();
    let started = SystemTime::now();
    let now = || Now {
        mono: Mono(started.elapsed().unwrap()),
        wall: Timestamp::try_from(SystemTime::now()).unwrap(),
    };
    let (sender, events) = channel();
    let Opened {
        mut store,
        replay,
        state,
    } = EmbeddedStore::open(&directory, move |event| drop(sender.send(event))).unwrap();
    let state = state
        .iter()
        .map(|(key, value)| (key.as_str(), value.as_str()));
    let records = workflow_records(&replay).unwrap();
    let mut engine = Engine::restore(store.epoch(), marks(state), records, now().mono).unwrap();
    let plan = plan(FLOW);
    let gate = Gate::Open;
    for _ in 0..10_000 {
        let _ = engine.start(plan.clone(), flip(1), &gate, &mut rng);
        let steps = engine.advance(now(), &gate, &mut rng);
        if steps.is_empty() {
            let views: Vec<_> = engine.executions(now()).collect();
            if views.is_empty() {
                return;
            }

            match views
                .iter()
                .find_map(|view| Some((view, view.decisions.first()?)))
            {
                Some((view, decision)) => {
                    let stage = decision.stage.clone().unwrap();
                    let done = log.lines().contains(&format!("{}/{stage}", view.id));
                    let word = if done {
                        OrderVerb::Applied
                    } else {
                        OrderVerb::NotApplied
                    };
                    let of = Subject::Stage {
                        execution: view.id.clone(),
                        stage,
                    };
                    engine.order(of, word, by("I looked")).unwrap();
                }
                None => std::thread::sleep(Duration::from_millis(3)),
            }

            continue;
        }

        for step in steps {
            match step {
                EngineAction::Append(entries) => {
                    let mut batch = Batch::default();
                    batch.workflow(entries);
                    store.append(batch).unwrap();
                    match events.recv().unwrap() {
                        WriterEvent::Stored { first, .. } => {
                            drop(engine.stored(first, now().mono).unwrap());
                        }
                        other => panic!("{other:?}"),
                    }
                }
                EngineAction::Perform(call) => {
                    let outcome = perform(&log, &call, &mut rng);
                    engine.outcome(&call, outcome);
                }
                EngineAction::Refuse(..) => {}
            }
        }
    }

    panic!("it never ends");
}

fn perform(log: &Log, call: &Call, rng: &mut fastrand::Rng) -> Outcome {
    let key = call.idempotency_key();
    let pause =
        |rng: &mut fastrand::Rng| std::thread::sleep(Duration::from_micros(rng.u64(..1500)));
    let applied = || Outcome::Applied {
        detail: call.token.to_string(),
        outputs: BTreeMap::new(),
        owed: None,
        also_owed: Vec::new(),
    };
    pause(rng);
    if call.act == Act::Observe {
        let done = log.lines().contains(&key);
        return if done {
            applied()
        } else {
            Outcome::not_applied("not there", RetryAdvice::Backoff)
        };
    }

    if rng.u8(..6) == 0 {
        return Outcome::not_applied("not now", RetryAdvice::Backoff);
    }

    log.add(&key);
    pause(rng);
    if rng.u8(..6) == 0 {
        return Outcome::Unknown {
            reason: "no answer in time".into(),
            shut: None,
        };
    }

    applied()
}

struct Child(std::process::Child);

impl Drop for Child {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Scratch(PathBuf);

impl Drop for Scratch {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.0);
    }
}

#[test]
fn killed_at_any_instant_the_execution_finishes_and_nothing_is_done_twice() {
    let mut rng = fastrand::Rng::with_seed(3);

    // `haste` grows while executions end before their first kill, which happens on a fast and idle
    // machine.
    let mut kills = 0;
    let mut haste = 1;
    for round in 0..10 * times(EXECUTIONS) {
        if round >= times(EXECUTIONS) && kills >= EXECUTIONS {
            break;
        }

        let kills_before = kills;
        let name = format!("pointsman-engine-{}-{round}", std::process::id());
        let scratch = Scratch(std::env::temp_dir().join(name));
        let mut over = false;
        for _ in 0..KILLS_MAX {
            let child = Command::new(std::env::current_exe().unwrap())
                .args([
                    "--exact",
                    "workflow::killed::runs_until_it_is_killed",
                    "--nocapture",
                    "--test-threads=1",
                ])
                .env(DIRECTORY, &scratch.0)
                .stdout(Stdio::null())
                .stderr(Stdio::null())
                .spawn()
                .unwrap();
            let mut child = Child(child);

            // Long enough to make progress, but too short to finish; it grows, so that the process
            // finishes in the end.
            let patience =
                Duration::from_micros(rng.u64(20_000..160_000)) * (1 + kills / 40) / haste;
            let since = SystemTime::now();
            while since.elapsed().unwrap() < patience && !over {
                if let Some(status) = child.0.try_wait().unwrap() {
                    assert!(status.success(), "round {round}: the child failed");
                    over = true;
                }
                std::thread::sleep(Duration::from_millis(2));
            }

            drop(child);
            if over {
                break;
            }

            kills += 1;
        }

        if !over {
            // The last run is not killed.
            let status = Command::new(std::env::current_exe().unwrap())
                .args([
                    "--exact",
                    "workflow::killed::runs_until_it_is_killed",
                    "--nocapture",
                    "--test-threads=1",
                ])
                .env(DIRECTORY, &scratch.0)
                .stdout(Stdio::null())
                .status()
                .unwrap();
            assert!(status.success(), "round {round}: the child failed");
        }

        check(&scratch.0, round);
        haste += u32::from(kills == kills_before);
    }

    assert!(
        kills >= EXECUTIONS,
        "{kills} kills: too few to mean anything"
    );
}

fn check(directory: &Path, round: u32) {
    let reader = Reader::open(directory).unwrap();
    reader.verify().unwrap();
    let mut auditor = Auditor::default();
    let mut last: Option<ExecutionView> = None;
    for record in reader.records(0, usize::MAX).unwrap() {
        let stamp = pointsman_workflow::Stamp {
            token: pointsman_workflow::Token {
                epoch: record.epoch,
                index: record.index,
            },
            at: record.at,
        };
        let record = Record::read(&record.kind, &record.body).unwrap().unwrap();
        auditor.record(stamp, &record);
        if let Record::Settled(view) = record {
            last = Some(*view);
        }
    }

    let view = last.unwrap_or_else(|| panic!("round {round}: it never ended"));
    assert_eq!(auditor.settled, 1, "round {round}");
    assert_eq!(view.state, State::Succeeded, "round {round}: {view:#?}");
    let done = Log(directory.join("targets")).lines();
    let key = |stage: &str| format!("{}/{stage}", view.id);
    for stage in plan(FLOW).stages {
        let times = done
            .iter()
            .filter(|line| **line == key(&stage.name))
            .count();
        let redo = matches!(
            recovery(&stage.op),
            Recovery::Redo | Recovery::CheckThenRedo
        );
        assert!(
            times == 1 || (times > 1 && redo),
            "round {round}: `{}` was done {times} times",
            stage.name
        );
    }

    let first = |stage: &str| done.iter().position(|line| *line == key(stage)).unwrap();
    let last = |stage: &str| done.iter().rposition(|line| *line == key(stage)).unwrap();
    for (before, after) in [
        ("promote", "flush"),
        ("warm", "dial"),
        ("prescale", "dial"),
        ("dial", "demote"),
        ("demote", "tell"),
    ] {
        assert!(
            last(before) < first(after),
            "round {round}: {before} before {after}: {done:?}"
        );
    }
}
