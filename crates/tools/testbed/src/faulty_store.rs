//! The model of etcd, with the faults and the checks that only tests need.

use pointsman_base::Mono;
use pointsman_etcd_protocol::messages::{Operation, Range, Transaction};
use pointsman_etcd_protocol::{EtcdError, EtcdRequest, EtcdResponse, below};
use pointsman_sim::etcd::{Endpoint, FromEtcd, Packet, Store, ToEtcd};
use pointsman_store_protocol::Changes;

/// The default prefix of an installation's keys.
pub const PREFIX: &str = "/pointsman/";
/// The default of a site's `lease`.
pub const SITE_LEASE: std::time::Duration = std::time::Duration::from_secs(5);
/// etcd's default limits for one transaction.
const OPERATIONS_MAX: usize = 128;
const REQUEST_OCTETS_MAX: usize = 3 << 19;

/// An etcd whose keys are given without the installation's prefix.
#[derive(Clone, Debug, Default)]
pub struct FaultyStore {
    /// The keys, leases and history.
    pub store: Store,
    /// It has raised the alarm NOSPACE: it refuses puts and new leases, and renews the old ones.
    pub is_full: bool,
    /// A request that a real etcd would always refuse.
    pub wrong: Option<String>,
    /// The newest accepted write of a leader.
    pub taken: Option<Changes>,
}

impl FaultyStore {
    /// The value of a key.
    pub fn text(&self, key: &str) -> Option<&str> {
        let pair = self
            .store
            .pairs(&Range::key(format!("{PREFIX}{key}")))
            .next()?;
        Some(pair.texts()?.1)
    }

    /// The keys that begin with a prefix, which ends with a slash.
    pub fn keys_below(&self, prefix: &str) -> Vec<&str> {
        let pairs = self.store.pairs(&below(&format!("{PREFIX}{prefix}")));
        pairs
            .filter_map(|pair| pair.texts()?.0.strip_prefix(PREFIX))
            .collect()
    }

    /// Writes or deletes a key as another program would.
    pub fn set(&mut self, key: &str, text: Option<&str>) {
        let key = format!("{PREFIX}{key}");
        self.change(match text {
            Some(text) => Operation::put(key, text.to_owned(), 0),
            None => Operation::Delete(Range::key(key)),
        });
    }

    /// Deletes all keys in one revision. The leases stay.
    pub fn delete_prefix(&mut self) {
        self.change(Operation::Delete(below(PREFIX)));
    }

    /// Another client writes outside the prefix, and the whole history is compacted.
    pub fn compact(&mut self) {
        for _ in 0..3 {
            self.change(Operation::put("/other".to_owned(), String::new(), 0));
        }
        let _ = self
            .store
            .serve(EtcdRequest::Compact(self.store.revision()), Mono::default());
    }

    /// Replaces the store by a snapshot. Its revisions are used a second time.
    pub fn restore(&mut self, snapshot: &Self, now: Mono) {
        let last_lease = self.store.last_lease();
        self.store = snapshot.store.clone();
        self.store.take_over(last_lease, now);
    }

    /// A clone of a site's running machine claims the site's name, and then stops responding.
    pub fn clone_site(&mut self, site: &str, now: Mono) {
        let key = format!("names/{site}");
        if let Some(instance) = self.text(&key).map(str::to_owned)
            && let Ok(EtcdResponse::Granted(lease)) =
                self.store.serve(EtcdRequest::Grant(SITE_LEASE), now)
        {
            self.change(Operation::put(format!("{PREFIX}{key}"), instance, lease));
        }
    }

    /// Returns the answer to a message of a site.
    pub fn receive(
        &mut self,
        endpoint: &mut Endpoint,
        packet: Packet<ToEtcd>,
        now: Mono,
    ) -> Packet<FromEtcd> {
        let mut write = None;
        if let ToEtcd::Request(id, request) = &packet.body {
            if self.is_full && needs_space(request) {
                let error =
                    EtcdError::reported("etcdserver: mvcc: database space exceeded".to_owned());
                return Packet {
                    connection: packet.connection,
                    body: FromEtcd::Response(*id, Err(error)),
                };
            }
            if let EtcdRequest::Transaction(transaction) = request {
                let changes = changes(transaction);
                self.wrong = self.wrong.take().or_else(|| refusal(&changes));
                write = changes
                    .iter()
                    .any(|(key, _)| key == "head")
                    .then_some(changes);
            }
        }

        let answer = endpoint.receive(&mut self.store, packet, now);
        if matches!(&answer.body, FromEtcd::Response(_, Ok(EtcdResponse::Done(done))) if done.succeeded)
        {
            self.taken = write;
        }
        answer
    }

    /// No lease ends at the time zero.
    fn change(&mut self, operation: Operation) {
        let _ = self.store.serve(
            EtcdRequest::Transaction(Transaction::of([operation])),
            Mono::default(),
        );
    }
}

fn needs_space(request: &EtcdRequest) -> bool {
    match request {
        EtcdRequest::Grant(_) => true,
        EtcdRequest::Transaction(transaction) => {
            changes(transaction).iter().any(|(_, text)| text.is_some())
        }
        _ => false,
    }
}

fn changes(transaction: &Transaction) -> Changes {
    let text = |octets: &[u8]| String::from_utf8_lossy(octets).into_owned();
    let key = |octets: &[u8]| text(octets.strip_prefix(PREFIX.as_bytes()).unwrap_or(octets));

    let operations = transaction
        .then
        .iter()
        .filter_map(|step| step.operation.as_ref());
    operations
        .filter_map(|operation| match operation {
            Operation::Put(put) => Some((key(&put.key), Some(text(&put.value)))),
            Operation::Delete(range) => Some((key(&range.key), None)),
            Operation::Get(_) | Operation::Transaction(_) => None,
        })
        .collect()
}

/// A transaction must not be too large, nor touch a key twice.
fn refusal(changes: &Changes) -> Option<String> {
    let octets: usize = changes
        .iter()
        .map(|(key, text)| key.len() + text.as_ref().map_or(0, String::len))
        .sum();
    if changes.len() > OPERATIONS_MAX || octets > REQUEST_OCTETS_MAX {
        return Some(format!(
            "a write has {} operations and {octets} octets",
            changes.len()
        ));
    }

    for (nth, (key, text)) in changes.iter().enumerate() {
        let is_deleted_below =
            |other: &str| text.is_none() && key.ends_with('/') && other.starts_with(key.as_str());
        let mut others = changes
            .iter()
            .enumerate()
            .filter(|(other, _)| *other != nth);
        if others.any(|(_, (other, _))| other == key || is_deleted_below(other)) {
            return Some(format!("a write touches {key} twice"));
        }
    }
    None
}
