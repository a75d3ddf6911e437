//! Estimates which part of the old writer's log a promotion loses, as far as that can be known while the old writer is
//! away.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use tokio_postgres::types::PgLsn;

use super::Task;
use super::node::Node;
use super::record::{self, TookOver};
use super::scene::Scene;
use super::words::{amount, bytes_between};
use crate::base::{Timestamp, show_span};
use crate::cluster::{LogGap, LogMark, WriterLog};
use crate::config::{Lag, LagUnit, MaximumLag};
use crate::io::Clock;
use crate::io::postgres::SqlFailure;
use crate::workflow::DatabaseOp;

/// What the new writer lacks, at least.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) struct Loss {
    lack: LogGap,
    /// The old writer's last known position in its log …
    known: u64,
    /// … and when it was there.
    at: Timestamp,
}

impl Loss {
    /// What is lost if the target is promoted now. `None` if no position of the old writer is known that could be
    /// compared with the target's.
    pub(super) fn of(task: &Task, scene: &Scene) -> Option<Self> {
        let (target, now) = (&scene.target.facts, Clock.now().wall);
        let known = task.op.writer_log.as_deref().cloned();
        let mut log = known.filter(|log| log.system == target.system && log.timeline == target.timeline);
        let standbys = scene.standbys.iter().chain([&scene.target]);
        let standbys: Vec<&Node> = standbys.filter(|node| node.facts.timeline == target.timeline).collect();
        // What one standby hears from another is no news of the writer.
        for facts in standbys.iter().filter(|node| !scene.cascades(node)).map(|node| &node.facts) {
            let Some(receiver) = &facts.receiver else { continue };
            let Some((told, ago)) = receiver.told.zip(receiver.heard_ago) else { continue };
            let at = now.saturating_sub(ago).unwrap_or(now);
            let mark = LogMark { position: told.into(), at };
            match &mut log {
                Some(log) => log.note(mark),
                None => log = Some(WriterLog::new(target.system, target.timeline, mark)),
            }
        }
        let mut log = log?;
        // The writer has got as far as any standby; when, nobody knows.
        for node in standbys {
            log.note(LogMark { position: node.facts.received.into(), at: log.last().at });
        }
        Some(Self::since(&log, target.received.into()))
    }

    /// What a standby that has the log up to `received` lacks of it.
    pub(super) fn since(log: &WriterLog, received: u64) -> Self {
        let last = log.last();
        Self { lack: log.lacked_by(received), known: last.position, at: last.at }
    }

    /// Whether it is more than may be lost without asking an operator.
    pub(super) fn exceeds(&self, most: MaximumLag) -> bool {
        self.lack.bytes > most.log || self.lack.behind > most.time
    }

    fn age(&self) -> Duration {
        let age = Clock.now().wall.duration_since(self.at);
        Duration::from_secs(Duration::try_from(age).unwrap_or_default().as_secs())
    }

    /// A description for operators; `new` is the region of the new writer.
    pub(super) fn words(&self, op: &DatabaseOp, new: &str) -> String {
        let LogGap { bytes, behind } = self.lack;
        if op.unit() != LagUnit::Bytes {
            return format!(
                "at least {} of the old writer are lost, {new} being at least {} behind; how many it had is known as of {} ago, and what it wrote since nobody knows",
                amount(bytes, op.unit()),
                show_span(Duration::from_secs(behind.as_secs())),
                show_span(self.age())
            );
        }
        let size = if bytes < 10_240 { String::new() } else { format!(" ({})", Lag::Bytes(bytes)) };
        format!(
            "at least {bytes} bytes{size} of the old writer's log are lost, {new} being at least {} behind; its last known position, {}, is {} old, and what it wrote since nobody knows",
            show_span(Duration::from_secs(behind.as_secs())),
            PgLsn::from(self.known),
            show_span(self.age())
        )
    }

    /// Adds the figures to the outputs of the stage.
    pub(super) fn report(&self, op: &DatabaseOp, outputs: &mut BTreeMap<String, String>) {
        let (lost, known, age) = match op.unit() {
            LagUnit::Bytes => ("lost_bytes_at_least", "old_writer_lsn", "old_writer_lsn_age_seconds"),
            _ => (
                "lost_transactions_at_least",
                "old_writer_transactions",
                "old_writer_transactions_age_seconds",
            ),
        };
        let position = match op.unit() {
            LagUnit::Bytes => PgLsn::from(self.known).to_string(),
            _ => self.known.to_string(),
        };
        let put = [
            (lost, self.lack.bytes.to_string()),
            ("lost_seconds_at_least", self.lack.behind.as_secs().to_string()),
            (known, position),
            (age, self.age().as_secs().to_string()),
        ];
        outputs.extend(put.map(|(key, value)| (key.to_owned(), value)));
    }
}

/// Most transactions that are checked one by one.
const COUNTED_MAX: i64 = 1_000_000;

/// Counts exactly what an old writer that can be read again has committed and the new one has not: a description, and
/// outputs of the stage. `None` if the new one did not take over past it, or that is not recorded.
pub(super) async fn exactly(
    old: &Node,
    new: &Node,
    task: &Task,
) -> Result<Option<(String, BTreeMap<String, String>)>, SqlFailure> {
    // Transactions that were open when the new writer took over, and were not committed there.
    const OPEN: &str = "
        SELECT coalesce(array_agg(xid), '{}')
          FROM generate_series(greatest(txid_snapshot_xmin($1::text::txid_snapshot),
                                        txid_snapshot_xmax($1::text::txid_snapshot) - $2::bigint),
                               txid_snapshot_xmax($1::text::txid_snapshot) - 1) AS xid
         WHERE txid_status(xid) IS DISTINCT FROM 'committed'";
    const LOST: &str = "
        SELECT count(*)
          FROM (SELECT unnest($1::bigint[])
                UNION ALL
                SELECT generate_series(txid_snapshot_xmax($2::text::txid_snapshot),
                                       least(txid_snapshot_xmax(txid_current_snapshot()),
                                             txid_snapshot_xmax($2::text::txid_snapshot) + $4::bigint) - 1)) AS late (xid)
         WHERE txid_status(xid) = 'committed' AND xid <> ALL ($3::bigint[])";
    let took_over = new.record.as_ref().and_then(|record| record.notes.took_over.as_ref());
    let Some(TookOver { position, snapshot }) = took_over else { return Ok(None) };
    // Transactions that wrote this program's own fence record are no loss.
    let own = record::read(&old.session, &task.op.cluster, task.statement()).await?;
    let own = own.map_or_else(Vec::new, |record| record.notes.own);
    let open: Vec<i64> = new.session.row(OPEN, &[snapshot, &COUNTED_MAX], task.statement()).await?.get(0);
    let lost = old.session.row(LOST, &[&open, snapshot, &own, &COUNTED_MAX], task.statement()).await?;
    let lost: i64 = lost.get(0);
    let bytes = bytes_between(PgLsn::from(*position), old.facts.received);
    let (from, to) = (old.region(), new.region());
    let words = match lost {
        0 => format!("nothing that {from} had committed is missing in {to}"),
        1 => {
            format!("1 transaction that {from} had committed is missing in {to}, in {bytes} bytes of its log")
        }
        _ => format!(
            "{lost} transactions that {from} had committed are missing in {to}, in {bytes} bytes of its log"
        ),
    };
    let bytes = if lost == 0 { 0 } else { bytes };
    let outputs = [("lost_transactions", lost.to_string()), ("lost_bytes", bytes.to_string())];
    Ok(Some((words, outputs.map(|(key, value)| (key.to_owned(), value)).into())))
}
