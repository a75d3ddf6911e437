//! The workflow engine against a model of its targets that records what was really done to them.
//!
//! - `run` drives an engine through crashes, lost answers, store failures and operators' orders.
//! - `world` models the targets.
//! - `auditor` reads the journal independently of the engine, and checks the rules.
//! - `matrix` kills an execution at every point, `chance` tries random interleavings, and `killed`
//!   kills a real process with engine and store.
//! - `parts` tests what comes after the stages, `questions` executions that wait for an operator,
//!   `rules` one rule at a time, and `article` the workflow file from the article.

#![allow(clippy::unwrap_used)] // tests

mod arming;
mod article;
mod auditor;
mod chance;
mod exceptions;
mod fences;
mod flows;
mod killed;
mod matrix;
mod parts;
mod questions;
mod rules;
mod run;
mod shown;
mod world;
