//! Later versions must keep what a released version accepted, printed and stored: see
//! `tests/released/README.md`.
#![allow(
    clippy::unwrap_used,
    clippy::disallowed_methods,
    reason = "tests read the clock and fail loudly"
)]

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_report::history::Topic;
use pointsman_report::past::GapKind;
use pointsman_store::Reader;
use pointsman_workflow::State;
use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};

use crate::common::daemon::{BINARY, CommandOutput, Daemon, at_time, tested, with_system_resolver};
use crate::common::net::Net;
use crate::common::{Scratch, find_foreign, ports, until};
use crate::history::{explain, history, topics};
use crate::upgrade::install;

const PATIENCE: Duration = Duration::from_secs(20);
const TRANSCRIPT: &str = "transcript.jsonl";
const EVENTS: &str = "events.json";
/// The time at which the samples were made: orders in them have not expired, and their keys are
/// still in the same phase.
const THEN: &str = "2026-12-20T02:30:00Z";

fn samples() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/released")
}

/// The binary of a released commit.
pub fn release(commit: &str) -> PathBuf {
    let variable = format!("POINTSMAN_TEST_{}", commit.to_uppercase());
    let given = std::env::var_os(&variable).map(PathBuf::from);
    given.unwrap_or_else(|| {
        find_foreign(
            &format!("pointsman-{commit}"),
            &format!("{variable} or a build of that commit"),
        )
    })
}

/// Prepares a daemon with the released state. `which` selects the state after an orderly stop or
/// after a kill.
fn on_the_state(name: &str, which: &str) -> Daemon {
    let mut daemon = Daemon::prepare(name);
    let mut tar = Command::new("tar");
    tar.args(["xz", "--strip-components=1", "-C"])
        .arg(daemon.directory());
    assert!(
        tar.arg("-f")
            .arg(samples().join("state.tar.gz"))
            .status()
            .unwrap()
            .success()
    );
    if which != "state" {
        std::fs::remove_dir_all(daemon.directory().join("state")).unwrap();
        std::fs::rename(
            daemon.directory().join(which),
            daemon.directory().join("state"),
        )
        .unwrap();
    }

    let [dns, http] = [(); 2].map(|()| ports::free_for_both());
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    assert!(config.contains("127.0.0.1:21610") && config.contains("127.0.0.1:21611"));
    let config = config.replace("127.0.0.1:21610", &format!("127.0.0.1:{dns}"));
    daemon.write(
        "pointsman.yaml",
        &config.replace("127.0.0.1:21611", &format!("127.0.0.1:{http}")),
    );
    daemon.http = Some(([127, 0, 0, 1], http).into());
    daemon
}

/// A command that runs a program at the samples' time.
fn at_that_time(program: &Path) -> Command {
    at_time(program, THEN.parse().unwrap())
}

/// Checks everything that the samples' README lists about the state.
#[track_caller]
fn is_whole(daemon: &Daemon) {
    assert_eq!(daemon.region("us")["duty"], "drained");
    assert_eq!(daemon.addresses("www.gtm.test"), ["192.0.2.1"]);
    assert_eq!(daemon.addresses("held.gtm.test"), ["192.0.2.13"]);
    assert_eq!(daemon.addresses("cart.gtm.test"), ["192.0.2.32"]);
    let status = daemon.get("/v1/status");
    let mut services = status["services"].as_array().unwrap().iter();
    let shop = services
        .find(|service| service["name"] == "shop")
        .unwrap()
        .to_string();
    assert!(shop.contains("dialled by ops"), "{shop}");
    assert!(status["generation"].as_u64().unwrap() > 1000, "{status}");

    let states: BTreeMap<_, _> = daemon
        .executions()
        .into_iter()
        .map(|view| (view.id.to_string(), view.state))
        .collect();
    let expected = [
        ("cancelled-34-yge7", State::Cancelled),
        ("finishes-17-7re7", State::Succeeded),
        ("paused-32-463e", State::Paused),
        ("runs-20-mrcu", State::Running),
        ("stuck-29-52pb", State::Paused),
    ];
    assert_eq!(
        states,
        expected.map(|(id, state)| (id.to_owned(), state)).into()
    );

    let keys = daemon.cli(&["keys", "list"]);
    for tag in ["49455", "31999", "29073", "39262"] {
        assert!(keys.out.contains(tag), "{keys}");
    }

    // The serial continues from 9 after the daemon's restart, whatever the file says.
    let serial = status["zones"]
        .as_array()
        .unwrap()
        .iter()
        .find(|zone| zone["name"] == "counted.test.");
    assert!(
        serial.unwrap()["serial"].as_u64().unwrap() >= 9,
        "{}",
        status["zones"]
    );
}

#[test]
fn a_released_state_directory_loads_completely() {
    for which in ["state", "state-killed"] {
        let mut daemon = on_the_state("released-state", which);
        let command = at_that_time(&tested());
        daemon.start_by(command);
        until("cancelled to be over", PATIENCE, || {
            daemon
                .executions()
                .iter()
                .any(|view| view.state == State::Cancelled)
        });
        is_whole(&daemon);

        // The same from the store that this version has written.
        daemon.kill();
        daemon.start_by(at_that_time(&tested()));
        is_whole(&daemon);
    }
}

#[test]
fn the_history_has_what_a_released_version_stored() {
    let mut daemon = on_the_state("released-history", "state-killed");
    let command = at_that_time(&tested());
    daemon.start_by(command);
    let history = history(&daemon, "");
    assert_eq!(history.warnings, [""; 0]);
    for topic in [
        Topic::Override,
        Topic::Dial,
        Topic::ExecutionStart,
        Topic::Steer,
        Topic::ExecutionEnd,
    ] {
        assert!(topics(&history).contains(&topic), "{topic:?}: {history:?}");
    }

    let view = explain(&daemon, "www", history.recorded_from.unwrap());
    assert_eq!(view.gap.unwrap().kind, GapKind::TooOld);
}

#[test]
fn configurations_are_still_accepted() {
    let scratch = Scratch::new("released-configurations");
    let copied = Command::new("cp")
        .arg("-r")
        .arg(samples().join("configurations"))
        .arg(scratch.path())
        .status()
        .unwrap();
    assert!(copied.success());
    let configurations = scratch.path().join("configurations");

    // The reference configuration names data files of the tests.
    let tests = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests");
    std::os::unix::fs::symlink(tests, configurations.join("shipped/tests")).unwrap();
    let mut count = 0;
    for name in [
        "shipped/config/pointsman.yaml",
        "shipped/config/reference.yaml",
        "odd/pointsman.yaml",
    ] {
        let output: CommandOutput = Command::new(tested())
            .arg("check")
            .arg(configurations.join(name))
            .output()
            .unwrap()
            .into();
        assert_eq!(output.code, Some(0), "{name}: {output}");
        count += output.out.lines().count();
    }

    assert!(count > 50, "it says what they guarantee");
}

// ── commands and requests with their answers ──

/// Runs a command or a request; returns its exit code or status, and the output.
fn ask(daemon: &Daemon, time: Timestamp, step: &Value) -> (i64, String) {
    if let Some(arguments) = step["cli"].as_array() {
        let arguments = arguments.iter().map(|argument| argument.as_str().unwrap());
        let mut command = at_time(&tested(), time);
        command
            .current_dir(daemon.directory())
            .args(["--config", "pointsman.yaml"])
            .args(arguments);
        let output = CommandOutput::from(command.output().unwrap());
        return (
            output.code.unwrap().into(),
            if output.out.is_empty() {
                output.err
            } else {
                output.out
            },
        );
    }

    if let Some(arguments) = step["curl"].as_array() {
        let mut curl = Command::new("curl");
        curl.current_dir(daemon.directory()).args([
            "-s",
            "-m",
            "60",
            "--cacert",
            "ca.pem",
            "-w",
            "\n%{http_code}",
        ]);
        let output = CommandOutput::from(
            curl.args(arguments.iter().map(|it| it.as_str().unwrap()))
                .output()
                .unwrap(),
        );
        let (body, code) = output.out.rsplit_once('\n').unwrap();
        return (code.parse().unwrap(), body.to_owned());
    }

    let answer = match step["order"].as_str() {
        // Orders are accepted only over the control socket.
        Some(path) if step["body"].is_null() => daemon.control_request("POST", path, ""),
        Some(path) => daemon.control_request("POST", path, &step["body"].to_string()),
        None => daemon.request("GET", step["get"].as_str().unwrap(), ""),
    };
    answer.map_or((0, String::new()), |(code, body)| (code.into(), body))
}

/// Newer guards may refuse an old order and name the flag that overrides them: the order is then
/// repeated with that flag.
fn ask_all_the_same(daemon: &Daemon, time: Timestamp, step: &Value) -> (i64, String) {
    let (code, output) = ask(daemon, time, step);
    let flag = output
        .split_whitespace()
        .find(|word| word.starts_with("--even-if-"));
    let Some(flag) = flag else {
        return (code, output);
    };
    if step["code"] == code {
        return (code, output);
    }

    let mut step = step.clone();
    match step["cli"].as_array_mut() {
        Some(arguments) => arguments.push(json!(flag)),
        None => {
            let order = step["body"]["what"]
                .as_object_mut()
                .and_then(|what| what.values_mut().next());
            order.unwrap()[flag.trim_start_matches('-').replace('-', "_")] = json!(true);
        }
    }

    ask(daemon, time, &step)
}

/// Whether a client that could read the old answer can read the new one: every key is still there,
/// with a value of the same type.
fn keeps(old: &Value, new: &Value, at: &str, lost: &mut Vec<String>) {
    match (old, new) {
        (Value::Null, _) | (_, Value::Null) => {}
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in old {
                match new.get(key) {
                    Some(new) => keeps(value, new, &format!("{at}/{key}"), lost),
                    None if value.is_null() => {}
                    // Every release omits the time of the next attempt while an attempt is running.
                    None if key == "next" && at.contains("obligations") => {}
                    None => lost.push(format!("{at}/{key} is gone")),
                }
            }
        }
        (Value::Array(old), Value::Array(new)) => {
            if new.len() < old.len() {
                lost.push(format!("{at} has {} entries of {}", new.len(), old.len()));
            }
            for (number, (old, new)) in old.iter().zip(new).enumerate() {
                keeps(old, new, &format!("{at}/{number}"), lost);
            }
        }
        _ if std::mem::discriminant(old) == std::mem::discriminant(new) => {}
        _ => lost.push(format!("{at} was {old} and is {new}")),
    }
}

/// Metrics with their types and the names of their labels.
fn series(metrics: &str) -> BTreeSet<String> {
    let name = |line: &str| {
        let (series, _) = line.rsplit_once(' ')?;
        let Some((name, labels)) = series.split_once('{') else {
            return Some(series.to_owned());
        };

        let labels = labels
            .trim_end_matches('}')
            .split("\",")
            .filter_map(|label| label.split_once('='));
        Some(format!(
            "{name}{{{}}}",
            labels.map(|(name, _)| name).collect::<Vec<_>>().join(",")
        ))
    };

    let kinds = metrics
        .lines()
        .filter(|line| line.starts_with("# TYPE"))
        .map(str::to_owned);
    kinds
        .chain(
            metrics
                .lines()
                .filter(|line| !line.starts_with('#'))
                .filter_map(name),
        )
        .collect()
}

/// The log's events, with the fields that each of them always had.
fn events(log: &str) -> BTreeMap<String, BTreeSet<String>> {
    let mut events = BTreeMap::<String, BTreeSet<String>>::new();
    for line in log
        .lines()
        .filter_map(|line| serde_json::from_str::<Value>(line).ok())
    {
        let Some(event) = line["event"].as_str() else {
            continue;
        };
        let fields: BTreeSet<_> = line.as_object().unwrap().keys().cloned().collect();
        events
            .entry(event.to_owned())
            .and_modify(|known| known.retain(|it| fields.contains(it)))
            .or_insert(fields);
    }

    events
}

#[test]
fn transcript() {
    let mut daemon = on_the_state("released-transcript", "state");
    let command = at_that_time(&tested());
    daemon.start_by(command);
    until("the regions to be known", PATIENCE, || {
        ["eu", "us", "ap"]
            .iter()
            .all(|region| daemon.health(region) == "healthy")
    });
    replay(&mut daemon, &samples(), THEN.parse().unwrap());
}

/// Repeats the requests of a folder's transcript, stops the daemon, and compares answers and log
/// events with the recorded ones. With `POINTSMAN_BLESS` it records them instead.
pub fn replay(daemon: &mut Daemon, folder: &Path, time: Timestamp) {
    let file = folder.join(TRANSCRIPT);
    let text = std::fs::read_to_string(&file).unwrap();
    let bless = std::env::var_os("POINTSMAN_BLESS").is_some();
    let mut written = String::new();
    let mut lost = Vec::new();
    for line in text.lines() {
        let mut step: Value = serde_json::from_str(line).unwrap();
        let (code, output) = ask_all_the_same(daemon, time, &step);
        let output = match serde_json::from_str::<Value>(&output) {
            Ok(value) if value.is_object() || value.is_array() => value,
            _ if step["get"] == "/metrics" => json!(series(&output)),
            _ => json!(output),
        };
        if bless {
            step["code"] = json!(code);
            step["said"] = output;
            written += &format!("{step}\n");
            continue;
        }

        let asked = step
            .as_object()
            .unwrap()
            .iter()
            .next()
            .map(|(kind, what)| format!("{kind} {what}"))
            .unwrap();
        if step["code"] != code {
            lost.push(format!(
                "{asked}: {code}, and was {}: {output}",
                step["code"]
            ));
        }

        if step["get"] == "/metrics" {
            let entries =
                |value: &Value| serde_json::from_value::<BTreeSet<String>>(value.clone()).unwrap();
            lost.extend(
                entries(&step["said"])
                    .difference(&entries(&output))
                    .cloned(),
            );
        } else {
            keeps(&step["said"], &output, &asked, &mut lost);
        }
    }

    daemon.stop();
    let events = events(&daemon.log());
    if bless {
        std::fs::write(file, written).unwrap();
        return std::fs::write(
            folder.join(EVENTS),
            serde_json::to_string_pretty(&events).unwrap(),
        )
        .unwrap();
    }

    let old = std::fs::read_to_string(folder.join(EVENTS)).unwrap();
    for (event, fields) in serde_json::from_str::<BTreeMap<String, BTreeSet<String>>>(&old).unwrap()
    {
        match events.get(&event) {
            Some(new) => lost.extend(
                fields
                    .difference(new)
                    .map(|field| format!("event {event}: no `{field}`")),
            ),
            None => lost.push(format!("event {event} is not logged")),
        }
    }

    assert!(lost.is_empty(), "{}", lost.join("\n"));
}

// ── downgrades and failed upgrades ──

/// A daemon with the released state whose program file can be replaced, and its process group,
/// which all successors belong to.
struct Replaceable {
    daemon: Daemon,
    group: Pid,
}

impl Replaceable {
    fn start(name: &str, program: &Path) -> Self {
        let mut daemon = on_the_state(name, "state");
        if program != Path::new(BINARY) {
            let config = std::fs::read_to_string(daemon.config()).unwrap();
            std::fs::write(daemon.config(), with_system_resolver(&config)).unwrap();
        }

        install(&daemon, program);
        daemon.start_by(at_that_time(&daemon.directory().join("pointsman")));
        let group = Pid::from_raw(daemon.pid() as i32).unwrap();
        until("cancelled to be over", PATIENCE, || {
            daemon
                .executions()
                .iter()
                .any(|view| view.state == State::Cancelled)
        });
        is_whole(&daemon);
        Self { daemon, group }
    }
}

impl Drop for Replaceable {
    fn drop(&mut self) {
        let _ = kill_process_group(self.group, Signal::KILL);
    }
}

/// Upgrades to a program that opens the store and answers, but dies before it reports that it
/// serves: the old process must continue as before.
fn goes_on_after_a_failed_upgrade(name: &str, old: &Path) {
    let mut it = Replaceable::start(name, old);
    let daemon = &mut it.daemon;
    let config = std::fs::read_to_string(daemon.config()).unwrap();
    install(daemon, BINARY.as_ref());

    // The successor cannot create its control socket, which it does last.
    let nowhere = config.replace(
        "control: control.sock",
        "control: pointsman.yaml/control.sock",
    );
    std::fs::write(daemon.config(), nowhere).unwrap();
    let control = daemon.control();
    let output = daemon.cli(&["upgrade", "--control", control.to_str().unwrap()]);
    std::fs::write(daemon.config(), config).unwrap();
    assert!(
        output.code == Some(1) && output.err.contains("ended before it was serving"),
        "{output}"
    );
    is_whole(daemon);
    assert!(
        daemon.status().automation.enabled,
        "{:?}",
        daemon.status().automation
    );

    // The old process still accepts orders and writes them.
    let output = daemon.cli(&["region", "release", "us", "--reason", "looked at it"]);
    assert!(output.succeeded(), "{output}");

    // The successor had opened the store, but left nothing in the journal that an old version would
    // have to read.
    daemon.stop();
    let reader = Reader::open(&daemon.directory().join("state")).unwrap();
    let epochs: BTreeSet<u64> = reader
        .records(0, usize::MAX)
        .unwrap()
        .iter()
        .map(|it| it.epoch)
        .collect();
    let epoch = reader.head().unwrap().epoch;
    assert!(
        epochs.contains(&epoch) && epochs.contains(&(epoch - 2)),
        "{epochs:?}"
    );
    assert!(
        !epochs.contains(&(epoch - 1)),
        "the successor wrote: {epochs:?}"
    );
}

#[test]
fn a_successor_that_fails_with_the_store_open_leaves_it_as_it_was() {
    goes_on_after_a_failed_upgrade("released-back", BINARY.as_ref());
}

/// The same with the released program itself, which then hands over to a successor that does serve.
#[test]
#[ignore = "long: make test-long builds the released version"]
fn the_released_version_survives_a_failed_upgrade_and_completes_the_next() {
    let released = release("90f9a3a");
    // That release cannot be kept from asking the system's resolver.
    let net = Net::start(1);
    net.host(0).run(|| {
        goes_on_after_a_failed_upgrade("released-program", &released);
        is_upgraded(&released);
    });
}

fn is_upgraded(released: &Path) {
    let mut it = Replaceable::start("released-upgrade", released);
    install(&it.daemon, BINARY.as_ref());
    let output = it.daemon.cli(&["upgrade"]);
    assert!(output.succeeded(), "{output}");
    assert!(it.daemon.ends_well());
    is_whole(&it.daemon);
    let output = it
        .daemon
        .cli(&["region", "release", "us", "--reason", "looked at it"]);
    assert!(output.succeeded(), "{output}");
}
