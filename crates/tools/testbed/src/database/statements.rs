//! What the statements of an attempt do at a server, as in `agent::database::{postgres, mysql,
//! redis}`.

use std::sync::Arc;
use std::time::Duration;

use pointsman_attempt::Fencing;
use pointsman_base::Token;
use pointsman_cluster::{GtidSet, Offsets};
use pointsman_promotion::{Counted, FenceRecord, Log, Notes, RejoinStage, WriteRole, execution_of};
use pointsman_workflow::TookOver;

use super::cluster::Cluster;
use super::log::{Change, Product};
use super::server::Server;

/// An attempt's session at a server.
#[derive(Clone, Debug)]
pub(super) struct Caller {
    pub at: usize,
    /// The name of the server's region.
    pub region: String,
    pub key: String,
    pub token: Token,
}

/// Why a statement has failed.
pub(super) type Refusal = &'static str;

impl Caller {
    /// Shuts applications out. Returns whether the fence gets a record.
    pub fn begin_fence(&self, cluster: &mut Cluster, fencing: Fencing) -> Result<bool, Refusal> {
        let server = &cluster.servers[self.at];
        let is_recorded = fencing.record
            || (server.product == Product::Postgres && server.role() != WriteRole::Fenced);

        // A fenced Valkey server accepts no record.
        if is_recorded && (server.product != Product::Valkey || server.is_open()) {
            self.write_record(cluster, RejoinStage::Fencing, None, fence_notes(fencing))?;
        }
        cluster.servers[self.at].is_read_only = true;
        Ok(is_recorded)
    }

    /// Proves the fence, and records that.
    pub fn finish_fence(
        &self,
        cluster: &mut Cluster,
        fencing: Fencing,
        is_recorded: bool,
    ) -> Result<(), Refusal> {
        if cluster.servers[self.at].is_open() {
            return Err("applications can still write");
        }
        if is_recorded && cluster.product != Product::Valkey {
            self.write_record(cluster, RejoinStage::Fenced, None, fence_notes(fencing))?;
        }
        Ok(())
    }

    /// Ends a standby's replication, and returns what it had.
    pub fn promote(&self, cluster: &mut Cluster) -> Result<TookOver, Refusal> {
        let server = &mut cluster.servers[self.at];
        if server.is_primary() {
            return Err("it is no standby");
        }

        server.replayed = server.log.len();
        let cut = cut(server);
        cluster.promote(self.at);
        Ok(cut)
    }

    pub fn let_applications_in(
        &self,
        cluster: &mut Cluster,
        number: Option<u32>,
        notes: Notes,
    ) -> Result<(), Refusal> {
        // Valkey's record is the first write of the new stream.
        if cluster.product == Product::Valkey && cluster.servers[self.at].is_primary() {
            cluster.make_writable(self.at);
        }
        self.write_record(cluster, RejoinStage::Writer, number, notes)?;
        cluster.make_writable(self.at);
        Ok(())
    }

    /// Commits, and records that the commit was acknowledged.
    pub fn prove(
        &self,
        cluster: &mut Cluster,
        number: Option<u32>,
        notes: Notes,
    ) -> Result<(), Refusal> {
        if cluster.product == Product::Postgres {
            cluster.write(self.at, Change::Proof);
        }
        self.write_record(
            cluster,
            RejoinStage::Writer,
            number,
            Notes {
                written: true,
                ..notes
            },
        )
    }

    fn write_record(
        &self,
        cluster: &mut Cluster,
        stage: RejoinStage,
        number: Option<u32>,
        notes: Notes,
    ) -> Result<(), Refusal> {
        let server = &cluster.servers[self.at];
        let known = server.applied().record.as_deref();
        if !server.is_primary() {
            return Err("it is a standby");
        }
        if server.is_stuck {
            return Err("the commit hangs");
        }
        if known.is_some_and(|known| known.token > self.token) {
            return Err("a newer attempt has written its record");
        }

        let earlier = known
            .filter(|known| known.is_of(&self.key))
            .map(|known| known.notes.clone());
        let promoted = known.map_or(Some(Token::default()), FenceRecord::promotion);
        let earlier = Notes {
            promoted,
            ..earlier.unwrap_or_default()
        };
        let mut own = earlier.own.clone();
        own.push(server.applied().transactions.cast_signed() + 1);
        let timeline = if server.product == Product::Postgres {
            None
        } else {
            number
        };
        let record = FenceRecord {
            token: self.token,
            key: self.key.clone(),
            stage,
            region: self.region.clone(),
            timeline: timeline.unwrap_or(server.timeline()),
            owed: None,
            // Two servers do not write their records in the same microsecond.
            since: cluster.wall() + Duration::from_micros(self.at as u64),
            notes: Notes {
                of: execution_of(&self.key).to_owned(),
                own,
                ..notes
            }
            .over(earlier),
        };
        cluster.write(
            self.at,
            Change::Record {
                record: Arc::new(record),
                can_login: stage == RejoinStage::Writer,
            },
        );
        Ok(())
    }
}

fn fence_notes(fencing: Fencing) -> Notes {
    Notes {
        was_writer: Some(fencing.was_writer),
        ..Notes::default()
    }
}

/// Whether a standby has replayed a log. PostgreSQL compares only positions.
pub(super) fn has_replayed(server: &Server, log: &Log) -> bool {
    match log {
        Log::Wal { received, .. } => !server.is_primary() && server.applied().position >= *received,
        Log::Gtids { received, .. } => {
            server.applied().gtid_set(server.product).lacks(received) == 0
        }
        Log::Offsets(offsets) => server.offsets().lacks(offsets) == Some(0),
    }
}

/// The transactions that a server has now.
pub(super) fn cut(server: &Server) -> TookOver {
    let applied = server.applied();
    let snapshot = match server.product {
        Product::Postgres => applied.transactions.to_string(),
        Product::Valkey => server.offsets().to_string(),
        product => applied.gtid_set(product).to_string(),
    };
    let timeline = (server.product == Product::Postgres).then_some(1 + applied.forks);
    TookOver {
        position: applied.position,
        snapshot,
        timeline,
        ..TookOver::default()
    }
}

/// The same for a primary whose promotion the attempt did not observe.
pub(super) fn late_cut(server: &Server) -> TookOver {
    let cut = cut(server);
    let record = server.applied().record.as_ref();
    let is_recorded =
        record.is_some_and(|record| !record.is_fence() && record.timeline == server.timeline());
    let fork = if is_recorded { None } else { server.forked_at };

    TookOver {
        position: fork.unwrap_or(cut.position),
        timeline: cut
            .timeline
            .map(|timeline| timeline - u32::from(fork.is_some())),
        late: server.product == Product::Postgres,
        ..cut
    }
}

/// Counts a server's commits beyond a cut. `log`: what the session has last read there.
pub(super) fn count(server: &Server, log: &Log, cut: &TookOver) -> Counted {
    match (log, Offsets::parse(&cut.snapshot)) {
        (Log::Gtids { received, .. }, _) => {
            let read = if server.product == Product::Mysql {
                GtidSet::mysql
            } else {
                GtidSet::mariadb
            };
            let transactions = read(&cut.snapshot).map_or(u64::MAX, |cut| cut.lacks(received));
            Counted {
                transactions,
                bytes: None,
                exact: !cut.late,
            }
        }
        (Log::Offsets(own), Some(cut)) => Counted::by_offsets(own, server.is_primary(), &cut),
        _ => count_by_ids(server, cut),
    }
}

/// Counts what a PostgreSQL server has committed beyond a cut.
pub(super) fn count_by_ids(server: &Server, cut: &TookOver) -> Counted {
    let applied = server.applied();
    let own = applied
        .record
        .as_ref()
        .map_or(&[][..], |record| &record.notes.own);
    let last: i64 = cut.snapshot.parse().unwrap_or_default();
    let beyond = last + 1..=applied.transactions.cast_signed();
    let counted = Counted {
        transactions: beyond
            .filter(|transaction| !own.contains(transaction))
            .count() as u64,
        bytes: Some(server.log.end().position.saturating_sub(cut.position)),
        exact: server.replayed == server.log.len() && !cut.late,
    };
    counted.by_ids(
        cut,
        server.timeline(),
        server.is_primary(),
        applied.transactions.cast_signed() >= last,
    )
}
