//! The semaphores' keys in etcd. Each change is one transaction, which compares what its decision
//! was based on.
//!
//! ```text
//! PREFIX calls/EXECUTION/STAGE/request   the newest call                       daemon
//!                              started   the last call that was begun          agent
//!                              lock      an agent runs it (its lease)          agent
//!                              result    the outcome                           agent
//!        leases/ID                       the lease of one day's calls          daemon
//! ```

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_config::EtcdStore;
use pointsman_io::Clock;
use pointsman_io::etcd::messages::{
    Compare, Expected, Keep, Operation, Pair, Put, Range, Transaction,
};
use pointsman_io::etcd::{Client, below};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::task::JoinSet;

use super::semaphore::{Concluded, Kept, Request, Seen, Started};

/// How long the keys of a call are kept: no execution takes as long.
const KEPT: Duration = Duration::from_secs(61 * 24 * 3600);
/// Calls share a lease for this long.
const LEASE_SHARED: Duration = Duration::from_secs(24 * 3600);
/// An agent that does not renew its lease for this long counts as gone.
const SILENT_MAX: Duration = Duration::from_secs(5);
/// Time until the next attempt after etcd has not answered.
const AGAIN: Duration = Duration::from_millis(200);
/// A watch that delivers no event for this long may be broken.
const WATCH_MAX: Duration = Duration::from_secs(10);

/// A connection to etcd. Clones share the connection until one of them reconnects.
#[derive(Clone, Debug)]
pub(super) struct Keys {
    options: EtcdStore,
    client: Client,
}

/// A lease that the keys of calls are bound to.
#[derive(Serialize, Deserialize)]
struct CallLease {
    id: i64,
    granted: Timestamp,
}

impl CallLease {
    /// `None` if a clock that was ahead has dated the lease.
    fn age(&self, now: Timestamp) -> Option<Duration> {
        Duration::try_from(now.duration_since(self.granted)).ok()
    }

    fn is_overdue(&self, now: Timestamp) -> bool {
        self.age(now).is_some_and(|age| age > KEPT)
    }

    /// A lease of unknown age may be about to expire, and would take the keys of a running call
    /// with it.
    fn takes_new_calls(&self, now: Timestamp) -> bool {
        self.age(now).is_some_and(|age| age < LEASE_SHARED)
    }
}

/// A lease that is renewed for as long as this exists.
#[derive(Debug)]
pub(super) struct Lease {
    pub id: i64,
    renewing: JoinSet<()>,
}

impl Lease {
    /// Waits until the lease has expired despite the renewals.
    pub async fn lost(&mut self) {
        self.renewing.join_next().await;
    }
}

impl Keys {
    pub async fn connect(options: &EtcdStore) -> Result<Self, String> {
        let client = Client::connect(options)
            .await
            .map_err(|why| format!("etcd: {why}"))?;
        Ok(Self {
            options: options.clone(),
            client,
        })
    }

    /// Waits a moment, and then connects to a member that answers, if there is one.
    pub async fn reconnect(&mut self) {
        tokio::time::sleep(AGAIN).await;
        if let Ok(client) = Client::connect(&self.options).await {
            self.client = client;
        }
    }

    // ── calls ──

    fn call(&self, call: &str) -> String {
        format!("{}calls/{call}/", self.options.prefix)
    }

    /// All that is known of a call. `call`: its idempotency key.
    pub async fn read(&self, call: &str) -> Result<Seen, String> {
        let place = self.call(call);
        let found = self.client.all(below(&place)).await?;
        let mut seen = Seen {
            revision: found.header.map_or(0, |header| header.revision),
            ..Seen::default()
        };
        for pair in &found.pairs {
            let key = pair
                .texts()
                .and_then(|(key, _)| key.strip_prefix(&place))
                .unwrap_or_default();
            match key {
                "request" => seen.request = Some(kept(pair)?),
                "started" => seen.started = Some(kept(pair)?),
                "result" => seen.result = Some(kept(pair)?),
                "lock" => seen.locked = true,
                _ => {}
            }
        }

        Ok(seen)
    }

    /// Waits until something of a call may have changed since it was `seen`.
    pub async fn changed(&self, call: &str, seen: &Seen) -> Result<(), String> {
        self.changed_in(&format!("calls/{call}/"), seen.revision)
            .await
    }

    /// Waits until something in a folder below the prefix may have changed since a revision.
    pub async fn changed_in(&self, folder: &str, revision: i64) -> Result<(), String> {
        let place = format!("{}{folder}", self.options.prefix);
        let (_watch, mut changes) = self.client.watch(&place, revision + 1).await?;
        let change = async {
            while let Ok(Some(change)) = changes.message().await {
                if !change.events.is_empty() {
                    return Ok(());
                }
            }
            Err("the watch has ended".to_owned())
        };

        tokio::time::timeout(WATCH_MAX, change)
            .await
            .unwrap_or(Ok(()))
    }

    /// The lease for the keys of a new call.
    ///
    /// Old leases are revoked here, because etcd restarts the time of all leases whenever it elects
    /// a leader.
    pub async fn grant(&self) -> Result<i64, String> {
        let now = Clock.now().wall;
        let (leases, _) = self.list::<CallLease>("leases/").await?;
        for lease in leases.values().filter(|lease| lease.is_overdue(now)) {
            // If this fails, the next call tries again.
            let _ = self.client.revoke(lease.id).await;
        }

        if let Some(lease) = leases.values().find(|lease| lease.takes_new_calls(now)) {
            return Ok(lease.id);
        }

        let id = self.client.grant(KEPT).await?;
        self.publish(&format!("leases/{id}"), &CallLease { id, granted: now }, id)
            .await?;
        Ok(id)
    }

    /// Makes a call the newest one, or closes it. `false`: something has changed since it was
    /// `seen`.
    pub async fn request(
        &self,
        call: &str,
        seen: &Seen,
        request: &Request,
    ) -> Result<bool, String> {
        let put = self.put(call, "request", request, request.lease);
        self.transact(self.unchanged(call, seen), vec![put])
            .await
            .map(|revision| revision.is_some())
    }

    /// Takes the lock for performing a call, and returns the revision of that write; `None` if the
    /// keys have changed.
    pub async fn start(
        &self,
        call: &str,
        seen: &Seen,
        started: &Started,
        lease: &Lease,
    ) -> Result<Option<i64>, String> {
        let mut when = self.unchanged(call, seen);
        when.push(Compare::new(
            &format!("{}lock", self.call(call)),
            Expected::Version(0),
        ));
        let lock = self.put(call, "lock", &started.agent, lease.id);
        self.transact(
            when,
            vec![lock, self.put(call, "started", started, kept_by(seen))],
        )
        .await
    }

    /// Writes the outcome of a call that was started at this revision. Returns `false` if another
    /// agent has started since.
    pub async fn conclude(
        &self,
        call: &str,
        seen: &Seen,
        started: i64,
        result: &Concluded,
    ) -> Result<bool, String> {
        let place = self.call(call);
        let when = vec![Compare::new(
            &format!("{place}started"),
            Expected::Revision(started),
        )];
        let lock = Operation::Delete(Range {
            key: format!("{place}lock").into(),
            end: Vec::new(),
        });
        let then = vec![self.put(call, "result", result, kept_by(seen)), lock];
        self.transact(when, then)
            .await
            .map(|revision| revision.is_some())
    }

    /// Answers a call without carrying it out. `false`: something has changed since it was `seen`.
    pub async fn answer(
        &self,
        call: &str,
        seen: &Seen,
        result: &Concluded,
    ) -> Result<bool, String> {
        let put = self.put(call, "result", result, kept_by(seen));
        self.transact(self.unchanged(call, seen), vec![put])
            .await
            .map(|revision| revision.is_some())
    }

    fn unchanged(&self, call: &str, seen: &Seen) -> Vec<Compare> {
        let place = self.call(call);
        let revisions = [
            ("request", seen.request.as_ref().map(|kept| kept.revision)),
            ("started", seen.started.as_ref().map(|kept| kept.revision)),
            ("result", seen.result.as_ref().map(|kept| kept.revision)),
        ];
        let same = revisions.map(|(key, revision)| {
            let expected = revision.map_or(Expected::Version(0), Expected::Revision);
            Compare::new(&format!("{place}{key}"), expected)
        });
        same.into()
    }

    fn put(&self, call: &str, key: &str, value: &impl Serialize, lease: i64) -> Operation {
        let value = serde_json::to_vec(value).expect("texts, numbers and lists always serialise");
        Operation::Put(Put {
            key: format!("{}{key}", self.call(call)).into(),
            value,
            lease,
        })
    }

    /// The revision of what was written; `None` if a condition did not hold.
    async fn transact(
        &self,
        when: Vec<Compare>,
        then: Vec<Operation>,
    ) -> Result<Option<i64>, String> {
        let then = then.into_iter().map(Into::into).collect();
        let done = self
            .client
            .transact(Transaction {
                when,
                then,
                otherwise: Vec::new(),
            })
            .await?;
        if !done.succeeded {
            return Ok(None);
        }

        Ok(done.header.map(|header| header.revision))
    }

    // ── agents ──

    /// A lease that ends soon after this process.
    pub async fn lease(&self) -> Result<Lease, String> {
        let id = self.client.grant(SILENT_MAX).await?;
        let mut renewing = JoinSet::new();
        renewing.spawn(renew(self.clone(), id));
        Ok(Lease { id, renewing })
    }

    /// Gives a lease back, with all that is bound to it.
    pub async fn release(&self, lease: Lease) {
        // If that fails, it expires.
        let _ = self.client.revoke(lease.id).await;
    }

    /// Writes a key below the prefix, for as long as a lease lasts.
    pub async fn publish(
        &self,
        key: &str,
        value: &impl Serialize,
        lease: i64,
    ) -> Result<(), String> {
        let value = serde_json::to_vec(value).expect("texts, numbers and lists always serialise");
        let put = Operation::Put(Put {
            key: format!("{}{key}", self.options.prefix).into(),
            value,
            lease,
        });
        self.transact(Vec::new(), vec![put]).await.map(drop)
    }

    /// The readable values in a folder below the prefix, by name, and the revision at which they
    /// were read.
    pub async fn list<T: DeserializeOwned>(
        &self,
        folder: &str,
    ) -> Result<(BTreeMap<String, T>, i64), String> {
        let place = format!("{}{folder}", self.options.prefix);
        let found = self.client.all(below(&place)).await?;
        let values = found.pairs.iter().filter_map(|pair| {
            Some((
                pair.texts()?.0.strip_prefix(&place)?.to_owned(),
                kept(pair).ok()?.value,
            ))
        });
        Ok((
            values.collect(),
            found.header.map_or(0, |header| header.revision),
        ))
    }
}

/// Renews a lease until it has expired.
async fn renew(mut keys: Keys, id: i64) {
    loop {
        if let Ok((ask, mut answers)) = keys.client.renew(id).await {
            loop {
                match tokio::time::timeout(SILENT_MAX / 4, answers.message()).await {
                    Ok(Ok(Some(granted))) if granted.seconds > 0 => {}
                    Ok(Ok(Some(_))) => return,
                    _ => break,
                }

                tokio::time::sleep(SILENT_MAX / 4).await;
                if ask.send(Keep { id }).await.is_err() {
                    break;
                }
            }
        }
        keys.reconnect().await;
    }
}

fn kept_by(seen: &Seen) -> i64 {
    seen.request
        .as_ref()
        .map_or(0, |request| request.value.lease)
}

fn kept<T: DeserializeOwned>(pair: &Pair) -> Result<Kept<T>, String> {
    let value = serde_json::from_slice(&pair.value)
        .map_err(|why| format!("{}: {why}", String::from_utf8_lossy(&pair.key)))?;
    Ok(Kept {
        value,
        revision: pair.revision,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_takes_new_calls_only_on_its_first_day() {
        let day = |number: i64| Timestamp::from_second(number * 24 * 3600).unwrap();
        let lease = CallLease {
            id: 1,
            granted: day(100),
        };
        let state = |today| {
            (
                lease.takes_new_calls(day(today)),
                lease.is_overdue(day(today)),
            )
        };
        assert_eq!(
            [100, 101, 161, 162].map(state),
            [(true, false), (false, false), (false, false), (false, true)]
        );
        assert_eq!(
            state(40),
            (false, false),
            "the lease was dated by a clock that was ahead"
        );
    }
}
