//! `init` and `doctor`, as a newcomer uses them.
#![allow(clippy::unwrap_used, reason = "tests")]

mod applications;
mod bundles;
pub(crate) mod console_ca;
mod cycle;
mod detection;
mod doctor;
mod faults;
mod files;
mod hints;
mod journey;
mod predictions;
mod released;
mod website;
mod world;

use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::common::daemon::{CommandOutput, command_of, tested};

/// A shell that runs a line in a directory, with the tested binary in its `PATH`.
fn shell(directory: &Path, line: &str) -> Command {
    let mut shell = command_of(Path::new("/bin/sh"));
    shell.env(
        "PATH",
        format!(
            "{}:/usr/bin:/bin:/usr/sbin",
            tested().parent().unwrap().display()
        ),
    );
    shell.current_dir(directory).args(["-c", line]);
    shell
}

fn run(directory: &Path, line: &str) -> CommandOutput {
    shell(directory, line).output().unwrap().into()
}

#[track_caller]
pub(crate) fn succeed(directory: &Path, line: &str) -> CommandOutput {
    let output = run(directory, line);
    assert!(output.succeeded(), "{line}\n{output}");
    output
}

#[track_caller]
fn json(output: &CommandOutput) -> Value {
    serde_json::from_str(&output.out).unwrap_or_else(|why| panic!("{why}: {output}"))
}

/// The findings in the JSON output of `doctor`.
fn findings(output: &CommandOutput) -> Vec<Value> {
    json(output)["areas"]
        .as_array()
        .unwrap()
        .iter()
        .flat_map(|area| area["findings"].as_array().unwrap().clone())
        .collect()
}

/// The arguments with which `doctor` examines only these areas, and fails on a warning.
fn doctor_of(areas: &str) -> String {
    let others = pointsman_doctor::Area::ALL
        .map(|it| it.as_str())
        .into_iter()
        .filter(|it| !areas.contains(it));
    format!(
        "doctor -o json --fail-on warning --skip {}",
        Vec::from_iter(others).join(",")
    )
}
