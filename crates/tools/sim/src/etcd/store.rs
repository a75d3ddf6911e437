//! A model of etcd's keys, leases and history. It serves one request at a time.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_etcd_protocol::messages::{
    Compare, Done, Event, Expected, Found, Header, MemberStatus, Nothing, Operation, Page, Pair,
    Range, ResponseOp, Result as StepResult, Transaction, Watched,
};
use pointsman_etcd_protocol::{EtcdError, EtcdRequest, EtcdResponse};

/// The keys, leases and history of the cluster.
#[derive(Clone, Debug)]
pub struct Store {
    revision: i64,
    /// The revision before which the history was discarded.
    compacted: i64,
    keys: BTreeMap<Vec<u8>, Key>,
    /// All changes, in order.
    history: Vec<Change>,
    leases: BTreeMap<i64, Lease>,
    last_lease: i64,
    /// The size that its status shows.
    bytes: i64,
}

#[derive(Clone, Debug)]
struct Key {
    pair: Pair,
    /// The number of writes since the key was created.
    version: i64,
}

#[derive(Clone, Debug)]
struct Change {
    pair: Pair,
    exists: bool,
}

#[derive(Clone, Copy, Debug)]
struct Lease {
    length: Duration,
    ends: Mono,
}

impl Default for Store {
    /// An empty etcd has the revision 1.
    fn default() -> Self {
        Self {
            revision: 1,
            compacted: 0,
            keys: BTreeMap::new(),
            history: Vec::new(),
            leases: BTreeMap::new(),
            last_lease: 0,
            bytes: 0,
        }
    }
}

impl Store {
    /// The newest revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// Sets the size that its status shows.
    pub fn report_size(&mut self, bytes: i64) {
        self.bytes = bytes;
    }

    /// The keys of a range, in order.
    pub fn pairs<'a>(&'a self, range: &Range) -> impl Iterator<Item = &'a Pair> + use<'a> {
        let keys = if range.end.is_empty() {
            self.keys.range(range.key.clone()..=range.key.clone())
        } else {
            self.keys.range(range.key.clone()..range.end.clone())
        };
        keys.map(|(_, key)| &key.pair)
    }

    /// Executes a request.
    ///
    /// # Errors
    /// The request names a lease or a revision that the store does not have.
    pub fn serve(&mut self, request: EtcdRequest, now: Mono) -> Result<EtcdResponse, EtcdError> {
        self.expire(now);
        Ok(match request {
            EtcdRequest::Range(range) => EtcdResponse::Found(self.find(&range)),
            EtcdRequest::Page(page) => EtcdResponse::Found(self.page(page)?),
            EtcdRequest::Transaction(transaction) => {
                EtcdResponse::Done(self.transact(transaction)?)
            }
            EtcdRequest::Grant(length) => {
                self.last_lease += 1;
                self.leases.insert(
                    self.last_lease,
                    Lease {
                        length,
                        ends: now + length,
                    },
                );
                EtcdResponse::Granted(self.last_lease)
            }
            EtcdRequest::Renew(lease) => EtcdResponse::Renewed {
                exists: self.renew(lease, now).is_some(),
            },
            EtcdRequest::TimeToLive(lease) => {
                let ends = self.leases.get(&lease).map_or(now, |lease| lease.ends);
                EtcdResponse::TimeLeft(Duration::from_secs(ends.since(now).as_secs()))
            }
            EtcdRequest::Revoke(lease) => {
                self.leases.get(&lease).ok_or_else(no_such_lease)?;
                self.end_lease(lease);
                EtcdResponse::Empty
            }
            EtcdRequest::Status => EtcdResponse::Status(MemberStatus {
                size: self.bytes,
                ..MemberStatus::default()
            }),
            EtcdRequest::Compact(revision) => {
                self.check_revision(revision)?;
                self.compacted = revision;
                EtcdResponse::Empty
            }
        })
    }

    /// Renews a lease. Returns its length; `None` if it has ended.
    pub fn renew(&mut self, lease: i64, now: Mono) -> Option<Duration> {
        self.expire(now);
        let lease = self.leases.get_mut(&lease)?;
        lease.ends = now + lease.length;
        Some(lease.length)
    }

    /// Removes the keys of expired leases. Returns when the next lease expires.
    pub fn expire(&mut self, now: Mono) -> Option<Mono> {
        while let Some((&id, _)) = self.leases.iter().find(|(_, lease)| lease.ends <= now) {
            self.end_lease(id);
        }
        self.leases.values().map(|lease| lease.ends).min()
    }

    /// Continues in place of another store, or of itself, under a new leader. As in etcd, every
    /// lease begins again, and no lease gets the ID of an earlier one.
    pub fn take_over(&mut self, last_lease: i64, now: Mono) {
        self.last_lease = self.last_lease.max(last_lease);
        for lease in self.leases.values_mut() {
            lease.ends = now + lease.length;
        }
    }

    /// The ID of the newest lease.
    pub fn last_lease(&self) -> i64 {
        self.last_lease
    }

    /// What a watch on a range reports from a revision on; `None` if nothing has changed there.
    pub(super) fn watch(&self, range: &Range, from: i64) -> Option<Watched> {
        if from < self.compacted {
            return Some(Watched {
                compacted: self.compacted,
                cancelled: true,
                ..Watched::default()
            });
        }

        let first = self
            .history
            .partition_point(|change| change.pair.revision < from);
        let changes = self.history[first..]
            .iter()
            .filter(|change| contains(range, &change.pair.key));
        let events: Vec<Event> = changes
            .map(|change| Event::new(change.pair.clone(), change.exists))
            .collect();
        (!events.is_empty()).then(|| Watched {
            header: self.header(),
            events,
            ..Watched::default()
        })
    }

    fn header(&self) -> Option<Header> {
        Some(Header {
            revision: self.revision,
        })
    }

    fn find(&self, range: &Range) -> Found {
        Found {
            header: self.header(),
            pairs: self.pairs(range).cloned().collect(),
            more: false,
        }
    }

    fn page(
        &self,
        Page {
            key,
            end,
            limit,
            revision,
        }: Page,
    ) -> Result<Found, EtcdError> {
        let range = Range { key, end };
        let mut found = self.find(&range);
        if revision != 0 && revision != self.revision {
            self.check_revision(revision)?;
            found.pairs = self.pairs_at(&range, revision);
        }

        let limit = usize::try_from(limit).unwrap_or(usize::MAX);
        found.more = found.pairs.len() > limit;
        found.pairs.truncate(limit);
        Ok(found)
    }

    fn pairs_at(&self, range: &Range, revision: i64) -> Vec<Pair> {
        let known = self
            .history
            .iter()
            .take_while(|change| change.pair.revision <= revision);
        let last_changes: BTreeMap<&[u8], &Change> = known
            .filter(|change| contains(range, &change.pair.key))
            .map(|change| (change.pair.key.as_slice(), change))
            .collect();
        last_changes
            .into_values()
            .filter(|change| change.exists)
            .map(|change| change.pair.clone())
            .collect()
    }

    fn check_revision(&self, revision: i64) -> Result<(), EtcdError> {
        if revision < self.compacted {
            return Err(reported("mvcc: required revision has been compacted"));
        }
        if revision > self.revision {
            return Err(reported("mvcc: required revision is a future revision"));
        }
        Ok(())
    }

    fn transact(&mut self, transaction: Transaction) -> Result<Done, EtcdError> {
        let succeeded = transaction.when.iter().all(|compare| self.holds(compare));
        let steps = if succeeded {
            transaction.then
        } else {
            transaction.otherwise
        };
        let operations: Vec<Operation> = steps
            .into_iter()
            .filter_map(|step| step.operation)
            .collect();

        for operation in &operations {
            if let Operation::Put(put) = operation
                && put.lease != 0
            {
                self.leases.get(&put.lease).ok_or_else(no_such_lease)?;
            }
        }

        let revision = self.revision + 1;
        let mut steps = Vec::new();
        for operation in operations {
            steps.push(ResponseOp {
                result: Some(self.apply(operation, revision)?),
            });
        }
        Ok(Done {
            header: self.header(),
            succeeded,
            steps,
        })
    }

    fn holds(&self, compare: &Compare) -> bool {
        let key = self.keys.get(&compare.key);
        match &compare.expected {
            Some(Expected::Version(version)) => key.map_or(0, |key| key.version) == *version,
            Some(Expected::Revision(revision)) => {
                key.map_or(0, |key| key.pair.revision) == *revision
            }
            Some(Expected::Value(value)) => key.is_some_and(|key| key.pair.value == *value),
            None => false,
        }
    }

    /// All changes of a transaction get the same `revision`.
    fn apply(&mut self, operation: Operation, revision: i64) -> Result<StepResult, EtcdError> {
        Ok(match operation {
            Operation::Get(range) => StepResult::Found(self.find(&range)),
            Operation::Put(put) => {
                let pair = Pair {
                    key: put.key,
                    revision,
                    value: put.value,
                    lease: put.lease,
                };
                let version = self.keys.get(&pair.key).map_or(0, |key| key.version) + 1;
                self.keys.insert(
                    pair.key.clone(),
                    Key {
                        pair: pair.clone(),
                        version,
                    },
                );
                self.history.push(Change { pair, exists: true });
                self.revision = revision;
                StepResult::Put(Nothing {})
            }
            Operation::Delete(range) => {
                self.delete(
                    self.pairs(&range).map(|pair| pair.key.clone()).collect(),
                    revision,
                );
                StepResult::Deleted(Nothing {})
            }
            Operation::Transaction(_) => {
                return Err(reported("the model has no nested transactions"));
            }
        })
    }

    fn end_lease(&mut self, lease: i64) {
        self.leases.remove(&lease);
        let bound = self.keys.values().filter(|key| key.pair.lease == lease);
        self.delete(
            bound.map(|key| key.pair.key.clone()).collect(),
            self.revision + 1,
        );
    }

    fn delete(&mut self, keys: Vec<Vec<u8>>, revision: i64) {
        for key in keys {
            self.keys.remove(&key);
            self.history.push(Change {
                pair: Pair {
                    key,
                    revision,
                    ..Pair::default()
                },
                exists: false,
            });
            self.revision = revision;
        }
    }
}

fn contains(range: &Range, key: &[u8]) -> bool {
    key == range.key || (key > range.key.as_slice() && key < range.end.as_slice())
}

fn reported(message: &str) -> EtcdError {
    EtcdError::reported(format!("etcdserver: {message}"))
}

fn no_such_lease() -> EtcdError {
    reported("requested lease not found")
}
