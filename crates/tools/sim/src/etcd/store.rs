//! A model of the sites' shared etcd cluster: it serves requests one at a time, and has leases and
//! a history of all changes.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_store_protocol::{Attempt, Campaign, Changes, KeyChange};

/// How long a lease lasts without being renewed, by default.
pub const LEASE: Duration = Duration::from_secs(5);
/// Maximum number of operations in one etcd transaction.
const OPERATIONS_MAX: usize = 128;
const REQUEST_OCTETS_MAX: usize = 3 << 19;
/// The error of a store that has reached its quota.
pub(super) const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";

/// A key, and its value at some revision.
type Witness = (String, Option<KeyChange>);

/// A site's request to the store.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are those of the real session")]
pub enum Ask {
    /// Reads the content unless the store had these keys at this revision, uses this lease or gets
    /// a new one, and claims the site's name. `replaces`: also from another lease of the same
    /// instance.
    Begin {
        witnesses: Option<(u64, Vec<Witness>)>,
        lease: Option<i64>,
        site: String,
        instance: String,
        replaces: bool,
    },
    Keep {
        lease: i64,
    },
    /// Writes keys that end with the lease.
    Own {
        lease: i64,
        changes: Changes,
    },
    Campaign {
        lease: i64,
        campaign: Campaign,
    },
    /// `decided`: when the site decided on it.
    Write {
        attempt: Attempt,
        decided: Mono,
    },
}

/// The store's answer to a request.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are those of the real session")]
pub enum Answer {
    /// `content`: everything, with its revision, if it was read. `claimed`: the revision of the
    /// site's name.
    Begun {
        lease: i64,
        content: Option<(u64, Vec<KeyChange>)>,
        claimed: u64,
    },
    /// Whether the lease was still there.
    Kept(bool),
    Done,
    /// The value of `head` afterwards.
    Written(Option<String>),
}

/// The keys, leases and history of the cluster.
#[derive(Clone, Debug, Default)]
pub struct Store {
    /// The newest revision.
    pub revision: u64,
    /// The revision before which the history was discarded.
    pub compacted: u64,
    /// It has raised the alarm NOSPACE: it refuses puts and new leases, and renews the old ones.
    pub is_full: bool,
    keys: BTreeMap<String, KeyChange>,
    leases: BTreeMap<i64, Mono>,
    granted: i64,
    /// `None`: [`LEASE`].
    lease: Option<Duration>,
    /// All changes, in order.
    pub log: Vec<KeyChange>,
    /// A request that a real etcd would always refuse.
    pub wrong: Option<String>,
    /// The newest accepted write of a leader, for the rules to check.
    pub taken: Option<(Changes, Mono)>,
}

impl Store {
    /// An empty store whose leases last this long.
    pub fn new(lease: Duration) -> Self {
        Self {
            lease: Some(lease),
            ..Self::default()
        }
    }

    fn lease(&self) -> Duration {
        self.lease.unwrap_or(LEASE)
    }

    /// The value of a key.
    pub fn text(&self, key: &str) -> Option<&str> {
        self.keys.get(key).and_then(|value| value.text.as_deref())
    }

    /// Orders and answers that have not been consumed yet.
    pub fn orders(&self) -> Vec<&String> {
        self.keys
            .keys()
            .filter(|key| key.starts_with("orders/") || key.starts_with("answers/"))
            .collect()
    }

    fn revision_of(&self, key: &str) -> u64 {
        self.keys.get(key).map_or(0, |value| value.revision)
    }

    /// Replaces the store by a snapshot. As in etcd, its leases begin again, and its revisions are
    /// used a second time.
    pub fn restore(&mut self, snapshot: &Self, now: Mono) {
        let leases = snapshot
            .leases
            .keys()
            .map(|lease| (*lease, now + self.lease()))
            .collect();
        *self = Self {
            granted: self.granted,
            leases,
            ..snapshot.clone()
        };
    }

    /// Deletes all keys in one revision. The leases stay.
    pub fn delete_prefix(&mut self) {
        self.commit(
            &self
                .keys
                .keys()
                .map(|key| (key.clone(), None))
                .collect::<Changes>(),
            0,
        );
    }

    /// Writes or deletes a key as another program would, such as a guard.
    pub fn set(&mut self, key: &str, text: Option<&str>) {
        self.commit(&[(key.to_owned(), text.map(str::to_owned))], 0);
    }

    /// A clone of a site's running machine claims the site's name, and then stops responding.
    pub fn clone_site(&mut self, site: &str, now: Mono) {
        let key = format!("names/{site}");
        if let Some(instance) = self.text(&key).map(str::to_owned) {
            let lease = self.grant(now);
            self.commit(&[(key, Some(instance))], lease);
        }
    }

    fn grant(&mut self, now: Mono) -> i64 {
        self.granted += 1;
        self.leases.insert(self.granted, now + self.lease());
        self.granted
    }

    /// Whether a key had this value at a revision.
    fn had(&self, revision: u64, key: &str, expected: Option<&KeyChange>) -> bool {
        let then = self
            .log
            .iter()
            .rev()
            .find(|change| change.key == key && change.revision <= revision);
        (self.compacted..=self.revision).contains(&revision)
            && then.filter(|then| then.text.is_some()) == expected
    }

    /// Removes the keys of expired leases. Returns when the next lease expires.
    pub fn expire(&mut self, now: Mono) -> Option<Mono> {
        let over: Vec<i64> = self
            .leases
            .iter()
            .filter(|(_, end)| **end <= now)
            .map(|(id, _)| *id)
            .collect();
        for lease in over {
            self.leases.remove(&lease);
            let bound = self.keys.iter().filter(|(_, value)| value.lease == lease);
            let bound: Changes = bound.map(|(key, _)| (key.clone(), None)).collect();
            self.commit(&bound, 0);
        }

        self.leases.values().min().copied()
    }

    /// Executes a request, or returns the reason for refusing it.
    pub fn take(&mut self, ask: Ask, now: Mono) -> Result<Answer, String> {
        self.expire(now);
        let lost = || "requested lease not found".to_owned();
        match ask {
            Ask::Begin { .. } | Ask::Own { .. } | Ask::Campaign { .. } | Ask::Write { .. }
                if self.is_full =>
            {
                Err(NO_SPACE.to_owned())
            }
            Ask::Begin {
                witnesses,
                lease,
                site,
                instance,
                replaces,
            } => {
                let continues = witnesses.is_some_and(|(revision, keys)| {
                    keys.iter()
                        .all(|(key, expected)| self.had(revision, key, expected.as_ref()))
                });
                let content =
                    (!continues).then(|| (self.revision, self.keys.values().cloned().collect()));
                let key = format!("names/{site}");
                let is_free = |holder: &KeyChange| Some(holder.lease) == lease || replaces;
                self.keys
                    .get(&key)
                    .is_none_or(is_free)
                    .then_some(())
                    .ok_or("another daemon has the name")?;
                let lease = match lease {
                    Some(lease) => self.leases.get(&lease).map(|_| lease).ok_or_else(lost)?,
                    None => self.grant(now),
                };
                self.commit(&[(key, Some(instance))], lease);
                Ok(Answer::Begun {
                    lease,
                    content,
                    claimed: self.revision,
                })
            }
            Ask::Keep { lease } => {
                let renewed = now + self.lease();
                Ok(Answer::Kept(
                    self.leases
                        .get_mut(&lease)
                        .map(|end| *end = renewed)
                        .is_some(),
                ))
            }
            Ask::Own { lease, changes } => {
                self.leases.get(&lease).ok_or_else(lost)?;
                self.commit(&changes, lease);
                Ok(Answer::Done)
            }
            Ask::Campaign { lease, campaign } => {
                self.leases.get(&lease).ok_or_else(lost)?;
                let (expected, value) = match campaign {
                    Campaign::Stand { before, value } => (before, Some(value)),
                    Campaign::Resign(term) => (term, None),
                };
                if self.revision_of("leader") == expected {
                    self.commit(&[("leader".to_owned(), value)], lease);
                }

                Ok(Answer::Done)
            }
            Ask::Write {
                attempt:
                    Attempt {
                        term,
                        head,
                        changes,
                    },
                decided,
            } => {
                if self.revision_of("leader") == term && self.revision_of("head") == head {
                    self.check(&changes);
                    self.commit(&changes, 0);
                    self.taken = Some((changes, decided));
                }
                Ok(Answer::Written(self.text("head").map(str::to_owned)))
            }
        }
    }

    /// A transaction must not be too large, nor touch a key twice.
    fn check(&mut self, changes: &Changes) {
        let octets: usize = changes
            .iter()
            .map(|(key, text)| key.len() + text.as_ref().map_or(0, String::len))
            .sum();
        if changes.len() > OPERATIONS_MAX || octets > REQUEST_OCTETS_MAX {
            self.wrong = Some(format!(
                "a write has {} operations and {octets} octets",
                changes.len()
            ));
        }

        for (nth, (key, text)) in changes.iter().enumerate() {
            let below = |other: &str| {
                text.is_none() && key.ends_with('/') && other.starts_with(key.as_str())
            };
            let mut others = changes
                .iter()
                .enumerate()
                .filter(|(other, _)| *other != nth);
            if others.any(|(_, (other, _))| other == key || below(other)) {
                self.wrong = Some(format!("a write touches {key} twice"));
            }
        }
    }

    fn commit(&mut self, changes: &[(String, Option<String>)], lease: i64) {
        let revision = self.revision + 1;
        for (key, text) in changes {
            let mut log = |key: &str, text: Option<String>| {
                self.revision = revision;
                self.log.push(KeyChange {
                    revision,
                    key: key.to_owned(),
                    text,
                    lease,
                });
            };
            match text {
                Some(text) => {
                    log(key, Some(text.clone()));
                    self.keys.insert(
                        key.clone(),
                        KeyChange {
                            key: key.clone(),
                            text: Some(text.clone()),
                            revision,
                            lease,
                        },
                    );
                }
                None => {
                    let is_gone = |known: &str| {
                        known == key || (key.ends_with('/') && known.starts_with(key))
                    };
                    let gone: Vec<String> = self
                        .keys
                        .keys()
                        .filter(|known| is_gone(known))
                        .cloned()
                        .collect();
                    for key in gone {
                        self.keys.remove(&key);
                        log(&key, None);
                    }
                }
            }
        }
    }
}
