//! The programs that `demo --real` uses instead of simulated ones: etcd and PostgreSQL, on loopback, with
//! small settings. They end with the demo.

mod etcd;
mod postgres;
mod program;
mod tools;

pub use etcd::Etcd;
pub use postgres::Servers;
pub use tools::Tools;

/// How often to check whether a program has started.
const LOOK_EVERY: std::time::Duration = std::time::Duration::from_millis(50);
/// How long a program may take to start, even on a busy machine.
const START_MAX: std::time::Duration = std::time::Duration::from_secs(30);
