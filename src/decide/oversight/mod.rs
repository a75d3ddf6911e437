//! Keeps watching every database that a workflow moves, also after the execution has ended.

mod rules;

pub use rules::{Assessment, Problem, Route, Server, Snapshot, Successor, assess};
