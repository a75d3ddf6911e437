//! A small client for etcd: transactions, leases and watches, over gRPC.

mod administration;
mod census;
mod client;
mod connection;

pub use client::{Client, status_error};
pub use connection::Connection;
pub use pointsman_etcd_protocol::messages::EtcdMember;
pub use pointsman_etcd_protocol::{EtcdError, EtcdErrorKind, below, messages};
