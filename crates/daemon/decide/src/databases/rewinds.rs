//! Shares the rewinds of databases between the sites, and ends them after a rebuild or by an
//! operator's order.

use pointsman_base::{Now, no_such};
use pointsman_order::{Refused, RefusedKind};
use pointsman_workflow::{Call, Op, Outcome, REBUILT};

use super::Oversight;
use crate::situation::log_positions::Positions;
use crate::storage::Storage;

/// A server that has the data of another one, by their configured addresses.
#[derive(Debug)]
pub(super) struct Rebuilt {
    cluster: String,
    server: String,
    source: String,
}

impl Oversight {
    /// Follows the shared record. The leader site adds what only it has seen.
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

    pub(super) fn note_rebuilt(&mut self, call: &Call, outcome: &Outcome) {
        let (Op::Rejoin(op), Outcome::Applied { outputs, .. }) = (call.op.inner(), outcome) else {
            return;
        };

        let each = outputs
            .get(REBUILT)
            .into_iter()
            .flat_map(|all| all.split(", "));
        self.rebuilt
            .extend(
                each.filter_map(|one| one.split_once(" from "))
                    .map(|(server, source)| Rebuilt {
                        cluster: op.database.cluster.clone(),
                        server: server.to_owned(),
                        source: source.to_owned(),
                    }),
            );
    }

    pub(crate) fn settle_rebuilt(
        &mut self,
        positions: &mut Positions,
        storage: &Storage,
        now: Now,
    ) {
        for Rebuilt {
            cluster,
            server,
            source,
        } in std::mem::take(&mut self.rebuilt)
        {
            self.share_rewinds(positions, storage, &cluster);
            if let Some((database, rewinds)) = self
                .databases
                .get(&cluster)
                .zip(positions.rewinds_mut(&cluster))
            {
                rewinds.settle(&database.scope.op.addresses(), &server, &source, now.wall);
            }

            self.share_rewinds(positions, storage, &cluster);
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
        let missing = |what, name, known: Vec<&str>| {
            RefusedKind::NotFound.because(no_such(what, name, &known))
        };
        let database = self
            .databases
            .get(cluster)
            .ok_or_else(|| missing("database", cluster, self.watched_databases().collect()))?;
        let servers = database.scope.op.addresses();
        let standby = servers.iter().position(|known| known == server);
        let standby = standby.ok_or_else(|| {
            missing(
                "server",
                server,
                servers.iter().map(String::as_str).collect(),
            )
        })?;
        let round = database.replication();
        let writer = round
            .only_writer()
            .filter(|writer| round.follows(standby, *writer))
            .ok_or_else(|| {
                RefusedKind::Conflict.because(format!(
                "{server} is not seen to stream from the only writer of `{cluster}`: rebuild it as \
                 a standby first"
            ))
            })?;
        let source = servers[writer].clone();
        let what = format!("{server} counts as a copy of {source}, the writer of `{cluster}`");
        self.rebuilt.push(Rebuilt {
            cluster: cluster.to_owned(),
            server: server.to_owned(),
            source,
        });
        self.settle_rebuilt(positions, storage, now);

        // The reply waits for the next write, which must have the record.
        self.rewinds
            .take_changes()
            .into_iter()
            .for_each(|(key, value)| storage.remember(&key, value.as_ref()));
        Ok(what)
    }
}
