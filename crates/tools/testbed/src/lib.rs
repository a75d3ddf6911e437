//! Simulators that only the project's own tests use. The binary does not contain them.
//!
//! - [`run()`] plays the scripts in `tests/cases` on [`pointsman_sim`], and returns their
//!   transcripts.
//! - [`database`] runs the rules that move a database's writer against a model of its servers.

pub mod database;
mod reported;
mod run;
mod scenario;

pub use run::{Load, run};
pub use scenario::{Scenario, parse};
