//! What is particular to each clustered system: one file per system, or per family of them.

mod canaries;
mod canary;
mod cassandra;
mod cloud_service;
mod cloudnative_pg;
mod cockroachdb;
mod consul;
mod galera;
mod kafka;
mod mongodb;
mod monitor;
mod mysql;
mod mysql_gr;
mod nats;
mod nomad;
mod patroni;
mod rabbitmq;
mod raft_http;
mod readers;
mod redis;
mod redis_cluster;
mod redis_sentinel;
mod search;
mod sentinels;
mod tikv;
mod vault;
mod yugabytedb;
mod zookeeper;

use std::time::Duration;

use pointsman_base::{SecretRef, show_span};

use super::Binder;
use crate::model::{Endpoint, MysqlLogin, Schedule};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    /// `host:port` of a member.
    fn host(&mut self, text: &Placed<String>) -> Option<Endpoint> {
        self.host_port(text).map(Endpoint::Port)
    }

    /// Reads a MySQL login.
    pub(super) fn mysql_login(
        &mut self,
        user: String,
        password: Option<SecretRef>,
        tls: Option<spec::Tls>,
    ) -> MysqlLogin {
        let tls = tls.map(|tls| self.access(Some(tls)));
        MysqlLogin {
            user,
            password: password.map(|secret| self.secret(secret)),
            tls,
        }
    }

    /// Reads the timeout of a quorum probe. `why` explains why it must not be shorter than the
    /// local probe's.
    fn quorum_probe_timeout(
        &mut self,
        given: Option<Placed<spec::Span>>,
        default: Duration,
        times: &Schedule,
        why: &str,
    ) -> Duration {
        match given {
            None => default,
            Some(span) if span.value.0 < times.timeout => {
                let timeout = show_span(times.timeout);
                self.diagnostics
                    .error(
                        &span.place,
                        format!(
                            "`linearizable_timeout` is shorter than the local probe's {timeout}"
                        ),
                    )
                    .help(why.to_owned());
                default
            }
            Some(span) => span.value.0,
        }
    }
}
