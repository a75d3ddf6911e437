//! The shipped binary with real servers, resolvers and networks, each on loopback or in network namespaces of
//! its own.
//!
//! Each module is an area: `make test ONLY=upgrade` runs one.

#[path = "../common/mod.rs"]
mod common;
#[path = "../zoo/mod.rs"]
mod zoo;

mod acme;
mod agents;
mod alertmanager;
mod aliases;
mod answer_counts;
mod anycast;
mod api;
mod bus;
mod changes;
mod checks;
mod conformance;
mod containers;
mod convert;
mod crashes;
mod database;
mod database_mysql;
mod database_patroni;
mod database_ready;
mod database_redis;
mod database_risk;
mod database_several;
mod database_way_back;
mod delegated;
mod demo;
mod dnssec;
mod dnstap;
mod edns;
mod failover;
mod failover_mysql;
mod failovers;
mod follow;
mod geo;
mod global_services;
mod guard;
mod guard_rollback;
mod helm;
mod included;
mod hints;
mod history;
mod keys;
mod kubernetes;
mod latency;
mod load;
mod octodns;
mod operations;
mod orders;
mod output;
mod package;
mod page;
mod primaries;
mod prometheus_check;
mod push;
mod questions;
mod readiness;
mod release;
mod released;
mod released_databases;
mod reload_guard;
mod remote_agents;
mod route53;
mod schedule;
mod schema;
mod seconds;
mod sites;
mod sockets;
mod starts;
mod steering;
mod streams;
mod top;
mod traces;
mod transfer;
mod update_cases;
mod updates;
mod upgrade;
mod upgrade_stages;
mod views;
mod what_if;
mod zone_files;
