//! Simulators that only the project's own tests use. The binary does not contain them.
//!
//! - [`run()`] plays the scripts in `tests/cases` on [`pointsman_sim`], and returns their
//!   transcripts.
//! - [`database`] runs the rules that move a database's writer against a model of its servers.
//! - [`installation`] joins the daemons, their promotions and the guards with models of etcd, the
//!   network, the hosts and the clients.
//! - [`history`] plays random faults on an installation.

pub mod database;
pub mod faulty_store;
pub mod history;
pub mod installation;
mod reported;
mod run;
mod scenario;

pub use run::{Load, run};
pub use scenario::{Scenario, parse};
