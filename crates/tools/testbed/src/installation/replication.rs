//! Streams the writer's log to its standby, with a lag.

use std::time::Duration;

use super::layout::{EU, US};
use super::network::Node;
use super::{Fault, Installation};
use crate::database::server::Connection;

impl Installation {
    pub(super) fn replicate(&mut self) {
        for standby in [EU, US] {
            let congestion = self.active_faults().find_map(|fault| match fault {
                Fault::Lag(region, lag) if region == standby => Some(lag),
                _ => None,
            });
            self.stream_to(
                standby,
                self.conditions.replication_lag + congestion.unwrap_or_default(),
            );
        }
    }

    /// Sends a server's whole log to its standby, if that is connected.
    pub(super) fn flush_log(&mut self, source: usize) {
        self.stream_to(1 - source, Duration::ZERO);
    }

    /// Whether a server has a connection to the other one, as its standby.
    pub fn is_streaming(&self, standby: usize) -> bool {
        self.cluster.servers[standby].connection.is_some()
    }

    fn stream_to(&mut self, standby: usize, lag: Duration) {
        let Some(source) = self.cluster.servers[standby].source else {
            return;
        };
        if !self.is_server_responding(standby) {
            return;
        }

        let is_linked = self.are_linked(Node::Database(standby), Node::Database(source));
        if is_linked && self.is_server_responding(source) {
            if self.is_streaming(standby) || self.connect_standby(standby, source) {
                self.receive_log(standby, source, lag);
            }
            return;
        }

        // Only a host that works closes the connection of a server that has ended.
        let is_closed = is_linked && !self.cluster.servers[source].is_running();
        let cluster = &mut self.cluster;
        let connection = cluster.servers[standby].connection;
        if is_closed
            || connection.is_some_and(|open| cluster.age(open.heard_at) >= cluster.stream_timeout)
        {
            cluster.servers[standby].connection = None;
        }
    }

    fn connect_standby(&mut self, standby: usize, source: usize) -> bool {
        if self.now < self.hosts[standby].reconnects_at {
            return false;
        }
        self.hosts[standby].reconnects_at = self.now + self.conditions.reconnect_interval;

        let servers = &self.cluster.servers;
        servers[standby]
            .log
            .can_follow(self.cluster.product, source, &servers[source].log)
    }

    /// A message names the end of the sender's log, however far behind its data is.
    fn receive_log(&mut self, standby: usize, source: usize, lag: Duration) {
        let cluster = &self.cluster;
        let log = &cluster.servers[source].log;
        let connection = Connection {
            heard_at: cluster.now,
            position: log.end().position,
        };

        let missing = log
            .entries()
            .iter()
            .skip(cluster.servers[standby].log.len());
        let arrived: Vec<_> = missing
            .take_while(|entry| cluster.age(entry.at) >= lag)
            .cloned()
            .collect();

        let server = &mut self.cluster.servers[standby];
        server.connection = Some(connection);
        for entry in arrived {
            server.log.push(entry);
        }
        server.replayed = server.log.len();
    }
}
