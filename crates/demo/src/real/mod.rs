//! The programs that `demo --real` uses instead of simulated ones: etcd and PostgreSQL, on loopback, with
//! small settings. They end with the demo.

mod etcd;
mod postgres;
mod program;
mod tools;

pub use etcd::Etcd;
pub use postgres::Servers;
pub use tools::Tools;
