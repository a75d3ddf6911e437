//! Canaries: a small write to a system and a read back, by various protocols. This module has what
//! they share: judging the result.
//!
//! The value written is the time of writing, so that an old value is distinguished from the one
//! just written. Where each site has a key of its own, the read must return what this site wrote in
//! this round.

pub(super) mod dynamodb;
pub(super) mod etcd;
pub(super) mod exec;
pub(super) mod http;
pub(super) mod mysql;
pub(super) mod postgres;
pub(super) mod redis;
mod result;
pub(super) mod spanner;

use std::time::Duration;

use pointsman_cluster::Facts;
use pointsman_config::{Canary, Endpoint, Member};
use pointsman_io::{Failure, Net};

/// Writes to one member and reads the value back.
pub(super) async fn status(
    net: &Net,
    canary: &Canary,
    member: &Member,
    timeout: Duration,
) -> Result<Facts, Failure> {
    match (canary, &member.endpoint) {
        (Canary::Http(options), Endpoint::Http(url)) => {
            http::status(net, options, url, timeout).await
        }
        (Canary::Dynamodb(options), Endpoint::Http(url)) => {
            dynamodb::status(net, options, url, timeout).await
        }
        (Canary::Exec(check), Endpoint::Named(name)) => {
            exec::status(net, check, name, timeout).await
        }
        (Canary::Postgres(canary), Endpoint::Postgres(target)) => {
            postgres::status(net, canary, target, timeout).await
        }
        (Canary::Mysql(canary), Endpoint::Port(address)) => {
            mysql::status(net, canary, address, timeout).await
        }
        (Canary::Redis(canary), Endpoint::Port(address)) => {
            redis::status(net, canary, address, timeout).await
        }
        (Canary::Etcd(canary), Endpoint::Http(url)) => {
            etcd::status(net, canary, url, timeout).await
        }
        (Canary::Spanner(canary), Endpoint::Http(url)) => {
            spanner::status(net, canary, url, timeout).await
        }
        _ => Err(Failure::unmeasured(format!(
            "{} is not an endpoint for a {}",
            member.endpoint,
            canary.as_str()
        ))),
    }
}
