//! Reads and changes the record that names the writer.
//!
//! Every change is conditional on the revision that was read, so a request that arrives late changes
//! nothing. The record also has the token of the last attempt, so an attempt that was frozen cannot
//! read it again and then overwrite it.

use pointsman_etcd_protocol::messages::{Compare, Expected, Operation, Range, Transaction};
use pointsman_promotion::ServerId;
use pointsman_store_protocol::guards::WriterRecord;
use pointsman_workflow::{Call, DatabaseOp};

use super::ClusterGuards;
use crate::etcd;
use crate::platform::{GuardStore, Platform};

/// The key of the record, as it was read or written.
#[derive(Clone, Debug)]
pub(crate) struct SeenRecord {
    /// `None` if the key is missing, or belongs to another series.
    pub record: Option<WriterRecord>,
    /// `None` if the key is missing.
    revision: Option<i64>,
    series: u64,
}

impl SeenRecord {
    /// Whether the record names this server.
    pub fn names(&self, op: &DatabaseOp, id: ServerId) -> bool {
        let node = &op.nodes[id];
        let address = node.target.address.to_string();
        self.record
            .as_ref()
            .is_some_and(|record| record.names(&node.region, Some(&address)))
    }

    /// The record with which a call names this server.
    pub fn naming(&self, op: &DatabaseOp, id: ServerId, call: &Call) -> WriterRecord {
        let node = &op.nodes[id];

        // A fence that a promotion by hand has left is still owed.
        let current = self
            .record
            .as_ref()
            .filter(|record| record.region == node.region);
        WriterRecord {
            series: self.series,
            region: node.region.clone(),
            server: op.recorded_address(node),
            token: call.token,
            unfenced: current.and_then(|record| record.unfenced.clone()),
        }
    }
}

impl<P: Platform> ClusterGuards<'_, P> {
    /// Reads the record for an attempt; `None` if the leader keeps none for this database.
    pub(crate) async fn record_of(&self, op: &DatabaseOp) -> Result<Option<SeenRecord>, String> {
        match op.context.record_series {
            Some(series) if self.agents.guard_store().is_some() => {
                self.read_record(series).await.map(Some)
            }
            _ => Ok(None),
        }
    }

    pub(crate) async fn read_record(&self, series: u64) -> Result<SeenRecord, String> {
        let found = etcd::read(self.agents, Range::key(self.record_key()?)).await?;
        let pair = found.pairs.first();
        let text = pair.and_then(|pair| pair.texts());
        Ok(SeenRecord {
            record: text.and_then(|(_, text)| WriterRecord::read(text, series)),
            revision: pair.map(|pair| pair.revision),
            series,
        })
    }

    /// Replaces the record, unless it has changed since it was `seen`, or a newer attempt has
    /// written it.
    pub(crate) async fn write_record(
        &self,
        seen: &SeenRecord,
        record: WriterRecord,
    ) -> Result<SeenRecord, String> {
        if let Some(current) = &seen.record
            && current.token > record.token
        {
            return Err(format!(
                "a newer attempt ({}) has written it",
                current.token
            ));
        }

        let done = etcd::write(self.agents, self.record_change(seen, Some(&record))?).await?;
        if !done.succeeded {
            return Err("it has changed meanwhile".to_owned());
        }
        Ok(SeenRecord {
            record: Some(record),
            revision: Some(done.revision()),
            series: seen.series,
        })
    }

    /// The transaction that replaces or deletes the record, if it is still as `seen`.
    pub(crate) fn record_change(
        &self,
        seen: &SeenRecord,
        record: Option<&WriterRecord>,
    ) -> Result<Transaction, String> {
        let key = self.record_key()?;
        let unchanged = seen
            .revision
            .map_or(Expected::Version(0), Expected::Revision);
        let when = vec![Compare::new(&key, unchanged)];

        let operation = match record {
            Some(record) => Operation::put(key, serde_json::json!(record).to_string(), 0),
            None => Operation::Delete(Range::key(key)),
        };
        Ok(Transaction {
            when,
            ..Transaction::of([operation])
        })
    }

    fn record_key(&self) -> Result<String, String> {
        let prefix = &etcd::store_of(self.agents)?.settings().prefix;
        Ok(WriterRecord::key(prefix, self.cluster))
    }
}
