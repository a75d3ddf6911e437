//! A small client for etcd: transactions, leases and watches, over gRPC.

mod client;
pub mod messages;

pub use client::{Client, Refusal, below, describe_status};
