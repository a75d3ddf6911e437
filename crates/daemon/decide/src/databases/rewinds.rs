//! Shares the rewinds of databases between the sites, and ends them after a rebuild or by an
//! operator's order.
//!
//! A rewind is a writer's log going backwards, as after a restore. Its standbys then count as
//! diverged until they are rebuilt, or an operator confirms that they have the writer's data.

use pointsman_base::{Now, no_such};
use pointsman_order::{Refused, RefusedKind};
use pointsman_workflow::{Call, Op, Outcome, REBUILT};

use super::Oversight;
use crate::situation::log_positions::Positions;
use crate::storage::Storage;

/// A server that has become a copy of `source`. Both are named by their configured addresses.
#[derive(Debug)]
pub(super) struct Rebuilt {
    cluster: String,
    server: String,
    source: String,
}

impl Oversight {
    /// Applies the shared record of rewinds. The leader site adds the rewinds that only it has
    /// seen.
    pub(crate) fn share_rewinds(
        &mut self,
        positions: &mut Positions,
        storage: &Storage,
        cluster: &str,
    ) {
        let Some(rewinds) = positions.rewinds_mut(cluster) else {
            return;
        };
        if let Some(record) = rewinds.reconcile(self.rewinds.get(cluster))
            && storage.decides()
        {
            self.rewinds.set(cluster, Some(record.clone()));
            self.role_changes += 1;
        }
    }

    /// Queues the servers that a rejoin has rebuilt for [`Self::settle_rebuilt`].
    pub(super) fn queue_rebuilt(&mut self, call: &Call, outcome: &Outcome) {
        let (Op::Rejoin(op), Outcome::Applied { outputs, .. }) = (call.op.inner(), outcome) else {
            return;
        };
        let Some(rebuilds) = outputs.get(REBUILT) else {
            return;
        };

        for rebuild in rebuilds.split(", ") {
            if let Some((server, source)) = rebuild.split_once(" from ") {
                self.rebuilt.push(Rebuilt {
                    cluster: op.database.cluster.clone(),
                    server: server.to_owned(),
                    source: source.to_owned(),
                });
            }
        }
    }

    /// Records that the queued servers no longer differ from their sources.
    pub(crate) fn settle_rebuilt(
        &mut self,
        positions: &mut Positions,
        storage: &Storage,
        now: Now,
    ) {
        for rebuilt in std::mem::take(&mut self.rebuilt) {
            // Start from the shared record, change it, and then share the result.
            let cluster = &rebuilt.cluster;
            self.share_rewinds(positions, storage, cluster);

            if let Some(database) = self.databases.get(cluster)
                && let Some(rewinds) = positions.rewinds_mut(cluster)
            {
                let servers = database.scope.op.addresses();
                rewinds.settle(&servers, &rebuilt.server, &rebuilt.source, now.wall);
            }

            self.share_rewinds(positions, storage, cluster);
        }
    }

    /// Carries out `database confirm`, and describes it. It needs no rewind on record, because only
    /// another site may have seen one.
    pub(crate) fn confirm_standby(
        &mut self,
        positions: &mut Positions,
        storage: &mut Storage,
        cluster: &str,
        server: &str,
        now: Now,
    ) -> Result<String, Refused> {
        let Some(database) = self.databases.get(cluster) else {
            let known: Vec<&str> = self.watched_databases().collect();
            return Err(RefusedKind::NotFound.because(no_such("database", cluster, &known)));
        };

        let addresses = database.scope.op.addresses();
        let Some(standby) = addresses.iter().position(|address| address == server) else {
            let known: Vec<&str> = addresses.iter().map(String::as_str).collect();
            return Err(RefusedKind::NotFound.because(no_such("server", server, &known)));
        };

        let replication = database.replication();
        let followed_writer = replication
            .only_writer()
            .filter(|&writer| replication.follows(standby, writer));
        let Some(writer) = followed_writer else {
            return Err(RefusedKind::Conflict.because(format!(
                "{server} is not seen to stream from the only writer of `{cluster}`: rebuild it as \
                 a standby first"
            )));
        };

        let source = addresses[writer].clone();
        let reply = format!("{server} counts as a copy of {source}, the writer of `{cluster}`");
        self.rebuilt.push(Rebuilt {
            cluster: cluster.to_owned(),
            server: server.to_owned(),
            source,
        });
        self.settle_rebuilt(positions, storage, now);

        // The reply is sent after the next write to the store, so that write must have the record.
        for (key, value) in self.rewinds.take_changes() {
            storage.remember(&key, value.as_ref());
        }

        Ok(reply)
    }
}
