//! Tests of every clustered system, with real members where they can be installed: what each member
//! reports in each state, and the verdict that follows.
//!
//! Each module is an area: `make test ONLY=patroni` runs one.

#[path = "../common/mod.rs"]
mod common;

mod canary;
mod cassandra;
mod etcd;
mod etcd_status;
mod galera;
mod kafka;
mod logins;
mod mongodb;
mod mongodb_real;
mod mysql;
mod mysql_gr;
mod partition;
mod patroni;
mod postgres;
mod rabbitmq;
mod raft;
mod ranges;
mod redis_cluster;
mod redis_sentinel;
mod truth;
