//! Failures that operators of replicated databases meet, played against the shipped binary and real
//! servers.
//!
//! The tests assert facts: who accepts writes, which rows exist, exit codes, obligations and DNS
//! answers. Of a message they require only that it names the role, setting or command that the
//! operator needs.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

mod administrator;
mod afterwards;
mod attached;
mod blockers;
mod cascades;
mod cloud;
mod cloud_programs;
mod cloudnative_pg;
mod disks;
mod full_standby;
mod kept;
mod local_election;
mod losses;
mod managed_replication;
mod many;
mod monitor;
mod needless;
mod notes;
mod operators;
mod ordinary;
mod outside_moves;
mod refusals;
mod rehearsed;
mod rejoin;
mod rejoin_mysql;
mod rejoin_patroni;
mod restored;
mod restored_old_writer;
mod returned_sessions;
pub mod returns;
mod rewinds;
mod role;
mod round_trips;
mod stuck;
mod subscribers;
mod synchronous;
mod unequal;
mod volumes;
mod waiting_commits;
