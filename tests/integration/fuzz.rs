//! The fuzz targets on the stable toolchain, with a limited number of inputs: the seeds, mutated
//! seeds, and random bytes. `make fuzz` runs cargo-fuzz for as long as you like; put the inputs
//! that it finds into `seeds/`.
#![allow(clippy::unwrap_used, reason = "a test may")]

use std::path::Path;

use fastrand::Rng;

#[path = "../fuzz/replies.rs"]
mod replies;
#[path = "../fuzz/tables.rs"]
mod tables;
#[path = "../fuzz/targets.rs"]
mod targets;
use pointsman_test_support::{seed, times};

/// Number of mutated inputs for each target.
const PACKETS: u32 = 40_000;
const ZONE_FILES: u32 = 2_500;
const SIGNATURES: u32 = 20_000;
const PROXY_HEADERS: u32 = 40_000;
const UPDATES: u32 = 5_000;
const REPLIES: u32 = 1_500;
/// Longest generated input, in bytes.
const INPUT_OCTETS_MAX: usize = 4096;

/// The seeds of a target, in the order of their file names.
fn seeds(target: &str) -> Vec<Vec<u8>> {
    let directory = Path::new(env!("CARGO_MANIFEST_DIR"))
        .join("tests/fuzz/seeds")
        .join(target);
    let mut paths: Vec<_> = std::fs::read_dir(&directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    paths.sort();
    assert!(
        paths.len() > 3,
        "there are seeds in {}",
        directory.display()
    );
    paths
        .iter()
        .map(|path| std::fs::read(path).unwrap())
        .collect()
}

/// Mutates one or several seeds as fuzzers do: replaces, inserts, deletes and doubles bytes, and
/// inserts pieces of other seeds.
fn mutate(rng: &mut Rng, seeds: &[Vec<u8>]) -> Vec<u8> {
    let pick = |rng: &mut Rng| seeds[rng.usize(..seeds.len())].clone();
    let mut input = pick(rng);
    for _ in 0..rng.usize(1..=6) {
        let at = rng.usize(..=input.len());
        let to = (at + rng.usize(..16)).min(input.len());
        match rng.u8(..8) {
            0..=2 => {
                if let Some(octet) = input.get_mut(at) {
                    *octet = match rng.u8(..3) {
                        0 => *octet ^ (1 << rng.u8(..8)),
                        1 => [0, 1, 0x3f, 0x40, 0x7f, 0x80, 0xc0, 0xff][rng.usize(..8)],
                        _ => rng.u8(..),
                    };
                }
            }
            3 => input.insert(at, rng.u8(..)),
            4 => drop(input.drain(at..to)),
            5 => {
                let piece = input[at..to].to_vec();
                input.splice(at..at, piece);
            }
            6 => {
                let other = pick(rng);
                let start = rng.usize(..=other.len());
                let piece = other[start..(start + rng.usize(..32)).min(other.len())].to_vec();
                input.splice(at..to, piece);
            }
            _ => input.truncate(at),
        }
    }

    input.truncate(INPUT_OCTETS_MAX);
    input
}

/// Runs a target on its inputs; an input that makes it fail is printed in full.
fn feed(target: &str, inputs: u32, function: impl Fn(&[u8]) + std::panic::RefUnwindSafe) {
    let seeds = seeds(target);
    let mut rng = Rng::with_seed(seed());
    let made = (0..times(inputs)).map(|_| mutate(&mut rng, &seeds));
    for input in seeds.iter().cloned().chain(made) {
        if std::panic::catch_unwind(|| function(&input)).is_err() {
            panic!("{target} fails on b\"{}\"", input.escape_ascii());
        }
    }
}

#[test]
fn packets() {
    let tables = std::panic::AssertUnwindSafe(tables::tables());
    feed("packet", PACKETS, |input| targets::packet(&tables, input));
}

#[test]
fn zone_files() {
    feed("zone_file", ZONE_FILES, targets::zone_file);
}

#[test]
fn signatures() {
    // Some seeds must have valid signatures, because mutation never produces one.
    assert_eq!(
        seeds("tsig")
            .iter()
            .filter(|seed| targets::is_signed_well(seed))
            .count(),
        4
    );
    feed("tsig", SIGNATURES, targets::tsig);
}

#[test]
fn updates() {
    assert!(
        seeds("update")
            .iter()
            .all(|seed| targets::changes_something(seed))
    );
    feed("update", UPDATES, targets::update);
}

#[test]
fn proxy_headers() {
    feed("proxy", PROXY_HEADERS, targets::proxy);
}

#[test]
fn replies_of_databases_and_brokers() {
    for (target, understands) in [
        ("database", replies::database as fn(&[u8]) -> bool),
        ("broker", replies::broker),
    ] {
        seeds(target)
            .iter()
            .for_each(|seed| assert!(understands(seed), "{}", seed.escape_ascii()));
        feed(target, REPLIES, |input| _ = understands(input));
    }
}
