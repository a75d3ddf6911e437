//! How many rounds a case has, when the failure of each happens, and the summary of all.

use std::time::Duration;

use crate::measure::median;

/// The value of `--rounds`.
pub fn wanted(args: &[String], default: usize) -> usize {
    let Some(at) = args.iter().position(|arg| arg == "--rounds") else {
        return default;
    };
    let rounds = args.get(at + 1).and_then(|rounds| rounds.parse().ok());
    rounds
        .filter(|rounds| *rounds > 0)
        .expect("--rounds takes a positive number")
}

/// A random point of an interval. Each round draws from its own equal part, so that a few rounds
/// cover all of it.
pub fn random_point(interval: Duration, round: usize, rounds: usize) -> Duration {
    interval.mul_f64((round as f64 + fastrand::f64()) / rounds as f64)
}

/// Prints the median, the least and the most of these seconds.
pub fn print_row(name: &str, mut times: Vec<f64>) {
    times.sort_by(f64::total_cmp);
    let least = times[0];
    let most = times[times.len() - 1];
    println!(
        "| {name} | {:.2} s | {least:.2} s | {most:.2} s |",
        median(times).unwrap().0
    );
}
