//! How many rounds a case has, and when the failure of each happens.

use std::time::Duration;

/// The value of `--rounds`.
pub fn wanted(args: &[String], default: usize) -> usize {
    let Some(at) = args.iter().position(|arg| arg == "--rounds") else { return default };
    let rounds = args.get(at + 1).and_then(|rounds| rounds.parse().ok());
    rounds.filter(|rounds| *rounds > 0).expect("--rounds takes a positive number")
}

/// A random point of an interval. Each round draws from its own equal part, so that a few rounds cover all of it.
pub fn random_point(interval: Duration, round: usize, rounds: usize) -> Duration {
    interval.mul_f64((round as f64 + fastrand::f64()) / rounds as f64)
}
