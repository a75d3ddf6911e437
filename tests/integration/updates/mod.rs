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
    let text = format!(
        "version: 1\nmode: answer\nsite: {{name: a}}\nlisten: {{dns: [], control: c}}\n{lines}"
    );
    let around = Environment {
        directory: PathBuf::new(),
        state: None,
        runtime: None,
        processors: 1,
        site: None,
    };
    config::parse(&SourceText::new("config", text), &around)
        .unwrap_or_else(|wrong| panic!("{wrong}"))
        .0
}
