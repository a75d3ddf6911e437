//! The programs that `demo --real` uses instead of simulated ones: etcd, PostgreSQL and its agents,
//! on loopback, with small settings. They end with the demo.

mod agent;
mod etcd;
mod postgres;
mod program;
mod tools;

pub use etcd::Etcd;
pub use postgres::Servers;
pub use tools::Tools;
