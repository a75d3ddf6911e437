//! Seeded tests of dynamic updates.
#![allow(clippy::unwrap_used, reason = "a test may")]

#[path = "../../common/update.rs"]
mod message;

mod incremental;
mod model;

use std::path::PathBuf;

use pointsman_base::SourceText;
use pointsman_config::{self as config, Config, Environment};

/// A configuration of one site with these further lines.
fn config(lines: &str) -> Config {
    let text =
        format!("version: 1\nmode: answer\nsite: {{name: a}}\nlisten: {{dns: [], control: c}}\n{lines}");
    let around =
        Environment { directory: PathBuf::new(), state: None, runtime: None, processors: 1, site: None };
    config::parse(&SourceText::new("config", text), &around).unwrap_or_else(|wrong| panic!("{wrong}")).0
}

/// The seeds of a test that takes this many of them by default.
fn seeds(count: u32) -> impl Iterator<Item = u64> {
    let first: u64 = std::env::var("PROPTEST_RNG_SEED").ok().and_then(|seed| seed.parse().ok()).unwrap_or(1);
    (0..pointsman_test_support::times(count).into()).map(move |nth: u64| first * 1000 + nth)
}
