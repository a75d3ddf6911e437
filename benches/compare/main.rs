//! Runs the main measurements for this build and another one, interleaved, and prints their ratios.
//!
//! Both programs are used only from outside, with configurations that every release accepts.
//!
//! `cargo bench --bench compare -- BASELINE [CASE…] [--rounds N] [--program PROGRAM]`
#![allow(clippy::print_stdout, reason = "a bench prints what it measured")]
#![allow(
    clippy::unwrap_used,
    reason = "a bench that cannot continue has failed"
)]
#![allow(clippy::disallowed_methods, reason = "a bench reads the clock")]

use std::process::ExitCode;

mod cases;
#[allow(dead_code, reason = "gdnsd and pools are measured by `checks`")]
#[path = "../checks/checker.rs"]
mod checker;
#[path = "../common/mod.rs"]
mod common;
mod daemon;
#[path = "../checks/target.rs"]
mod target;

use cases::{CASES, Case, Figure};
use common::{median, spread};

const ROUNDS: usize = 6;

fn main() -> ExitCode {
    let mut program = env!("CARGO_BIN_EXE_pointsman").to_owned();
    let mut rounds = ROUNDS;
    let mut operands = Vec::new();
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        match arg.as_str() {
            "--target" => target::serve(),
            "--bench" => {}
            "--program" => program = args.next().unwrap_or_default(),
            "--rounds" => rounds = args.next().and_then(|it| it.parse().ok()).unwrap_or(0),
            _ => operands.push(arg),
        }
    }

    let names = CASES.map(|case| case.name);
    let is_known = |name: &String| names.contains(&name.as_str());
    let Some((baseline, wanted)) = operands
        .split_first()
        .filter(|it| rounds > 1 && it.1.iter().all(is_known))
    else {
        println!("usage: compare BASELINE [CASE…] [--rounds N] [--program PROGRAM]");
        println!(
            "BASELINE is a program, N is at least 2, and the cases are {}",
            names.join(", ")
        );
        return ExitCode::FAILURE;
    };

    let programs = [&program, baseline].map(|path| {
        let path = std::fs::canonicalize(path).unwrap_or_else(|why| panic!("{path}: {why}"));
        path.to_string_lossy().into_owned()
    });
    println!(
        "Medians of {rounds} rounds. Below 1, this build is better; the range is a 95 % \
         interval.\n"
    );
    println!("| measurement | this build | baseline | ratio | |\n|---|---|---|---|---|");
    for case in CASES
        .iter()
        .filter(|case| wanted.is_empty() || wanted.iter().any(|it| it == case.name))
    {
        compare(case, &programs, rounds);
    }

    ExitCode::SUCCESS
}

fn compare(case: &Case, programs: &[String; 2], rounds: usize) {
    let mut runs: [Vec<Vec<Figure>>; 2] = Default::default();
    for round in 0..rounds {
        // The order alternates, so that neither build always finds the caches warm.
        for build in [round % 2, 1 - round % 2] {
            runs[build].push((case.measure)(&programs[build]));
        }
    }

    for (nth, Figure { name, unit, .. }) in runs[0][0].iter().enumerate() {
        let [ours, theirs] = runs
            .each_ref()
            .map(|runs| runs.iter().map(move |run| run[nth].value));

        // Logarithms make "twice" and "half" cancel out.
        let (mean, margin) = spread(ours.clone().zip(theirs.clone()).map(|(a, b)| (a / b).ln()));
        let [low, ratio, high] = [mean - margin, mean, mean + margin].map(f64::exp);
        let verdict = match (low > 1.0, high < 1.0) {
            (true, _) => "worse",
            (_, true) => "better",
            _ => "",
        };
        let [ours, theirs] = [ours, theirs].map(|values| median(values).unwrap().0);
        println!(
            "| {name} | {ours:.1} {unit} | {theirs:.1} {unit} | {ratio:.2} ({low:.2} to {high:.2}) \
             | {verdict} |"
        );
    }
}
