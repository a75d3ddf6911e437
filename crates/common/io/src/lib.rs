//! Network and system access for probes, agents and stores: clocks, secrets, name resolution,
//! connections, TLS, child processes, and clients for AMQP, CQL, DNS, etcd, gRPC, HTTP, Kafka,
//! Kubernetes, MongoDB, MySQL, PostgreSQL and Redis.
//!
//! Every operation is bounded in time by a [`Deadline`] and in memory by a named limit. Errors are
//! classified in one place, as a [`Failure`]. Proxies from the environment are never used, because
//! a check through a proxy would test the proxy.

pub mod amqp;
mod authority;
pub mod bson;
mod causes;
mod certificate;
mod cleanups;
mod client_ca;
mod clock;
mod contact;
pub mod cql;
mod crypto;
pub mod dns;
pub mod etcd;
mod expiry;
pub mod failure;
pub mod google;
pub mod grpc;
mod held;
pub mod http;
pub mod icmp;
pub mod kafka;
mod kube_access;
pub mod kubernetes;
mod meter;
mod missing_names;
pub mod mongodb;
pub mod mysql;
mod name_constraints;
mod net;
mod passwords;
pub mod postgres;
pub mod program;
mod proxy;
pub mod redis;
mod replace;
mod reserved_sessions;
mod resolve;
mod scram;
mod secret;
pub mod sigv4;
pub mod smtp;
mod stream;
mod tls;
mod tls_causes;
mod tls_errors;
mod tls_refusal;
mod tokens;
mod verifier;
pub mod web;
pub mod wire;

pub use certificate::{Certificate, PemFiles, TlsIdentity, Unusable, is_open_to_everybody};
pub use cleanups::Cleanups;
pub use client_ca::{ClientCa, https_config};
pub use clock::{Clock, Deadline};
pub use contact::{Addresses, Close, Contact, ContactNote, Phases};
pub use crypto::crypto_provider;
pub use expiry::{watched_ca_ends, watched_file_ends, watched_server_ends};
pub use failure::{Failure, FailureClass};
pub use held::{ConnectionHolder, Ending, Held};
pub(crate) use meter::{Meter, Metered};
pub use net::Net;
pub use passwords::OtherPassword;
pub use pointsman_base::{Late, show_measured as show};
pub use replace::replace_file;
pub use resolve::Resolver;
pub use secret::{is_withheld, read_secret, read_secret_now};
pub use tls::{Trust, TrustFiles, not_after};
pub use tls_refusal::explain_tls_failure;
pub use tokens::{TokenPlace, Tokens};
pub(crate) use verifier::Verification;
