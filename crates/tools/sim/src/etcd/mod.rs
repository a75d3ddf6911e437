//! A model of the etcd cluster that sites share, and of the gRPC connection to it. The session that
//! uses the connection is the daemon's own.

mod client;
mod endpoint;
mod store;

pub(crate) use client::Client;
pub use endpoint::{Endpoint, FromEtcd, Packet, ToEtcd};
pub use store::Store;
