//! The part of etcd's protocol that is used here (`etcdserverpb`, version 3).
#![allow(missing_docs, reason = "etcd's API reference documents these messages")]

use std::fmt;

use prost::{Message, Oneof};

#[derive(Clone, PartialEq, Message)]
pub struct Header {
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Pair {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The revision at which the key was last written.
    #[prost(int64, tag = "3")]
    pub revision: i64,
    #[prost(bytes = "vec", tag = "5")]
    pub value: Vec<u8>,
    /// The lease that the key is bound to; 0 if there is none.
    #[prost(int64, tag = "6")]
    pub lease: i64,
}

impl Pair {
    /// Key and value, if both are UTF-8. Pointsman writes only UTF-8.
    pub fn texts(&self) -> Option<(&str, &str)> {
        Some((
            std::str::from_utf8(&self.key).ok()?,
            std::str::from_utf8(&self.value).ok()?,
        ))
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Range {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    /// The first key after the range; empty for a single key.
    #[prost(bytes = "vec", tag = "2")]
    pub end: Vec<u8>,
}

impl Range {
    /// The range of a single key.
    pub fn key(key: impl Into<Vec<u8>>) -> Self {
        Self {
            key: key.into(),
            end: Vec::new(),
        }
    }
}

/// A [`Range`] with a limit, as it was at a revision.
#[derive(Clone, PartialEq, Message)]
pub struct Page {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub end: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub limit: i64,
    /// 0: the newest.
    #[prost(int64, tag = "4")]
    pub revision: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Found {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
    #[prost(message, repeated, tag = "2")]
    pub pairs: Vec<Pair>,
    /// The range has more keys than the limit.
    #[prost(bool, tag = "3")]
    pub more: bool,
}

/// Discards the history before a revision.
#[derive(Clone, PartialEq, Message)]
pub struct Compact {
    #[prost(int64, tag = "1")]
    pub revision: i64,
}

/// A member of a cluster.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct EtcdMember {
    /// Its ID.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// Its name; empty if it was added, and has not started yet.
    #[prost(string, tag = "2")]
    pub name: String,
    /// Where the other members reach it.
    #[prost(string, repeated, tag = "3")]
    pub peer_urls: Vec<String>,
    /// Where clients reach it; empty until it has been part of a quorum.
    #[prost(string, repeated, tag = "4")]
    pub client_urls: Vec<String>,
    /// It copies the data, and does not vote.
    #[prost(bool, tag = "5")]
    pub is_learner: bool,
}

impl EtcdMember {
    /// Whether it advertises this URL to clients.
    pub fn is_at(&self, url: &str) -> bool {
        let mut advertised = self.client_urls.iter();
        advertised.any(|it| it.trim_end_matches('/') == url)
    }
}

impl fmt::Display for EtcdMember {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let urls = self.peer_urls.join(", ");
        if self.name.is_empty() {
            write!(f, "{:x} ({urls})", self.id)
        } else {
            write!(f, "{} ({urls})", self.name)
        }
    }
}

/// The state of a member.
#[derive(Clone, PartialEq, Message)]
pub struct MemberStatus {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
    /// The version of its program, such as `3.5.16`.
    #[prost(string, tag = "2")]
    pub version: String,
    #[prost(int64, tag = "3")]
    pub size: i64,
    /// Errors of the member, including the cluster's alarms.
    #[prost(string, repeated, tag = "8")]
    pub errors: Vec<String>,
    /// 0 before etcd 3.6.
    #[prost(int64, tag = "12")]
    pub quota: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Put {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub value: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub lease: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Nothing {}

#[derive(Clone, PartialEq, Oneof)]
pub enum Operation {
    #[prost(message, tag = "1")]
    Get(Range),
    #[prost(message, tag = "2")]
    Put(Put),
    #[prost(message, tag = "3")]
    Delete(Range),
    #[prost(message, tag = "4")]
    Transaction(Transaction),
}

impl Operation {
    /// `lease`: 0 for a key that does not expire.
    pub fn put(key: String, value: String, lease: i64) -> Self {
        Self::Put(Put {
            key: key.into(),
            value: value.into(),
            lease,
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct RequestOp {
    #[prost(oneof = "Operation", tags = "1, 2, 3, 4")]
    pub operation: Option<Operation>,
}

impl From<Operation> for RequestOp {
    fn from(operation: Operation) -> Self {
        Self {
            operation: Some(operation),
        }
    }
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Expected {
    /// Number of writes since the key was created; 0 if it is not there.
    #[prost(int64, tag = "4")]
    Version(i64),
    #[prost(int64, tag = "6")]
    Revision(i64),
    #[prost(bytes, tag = "7")]
    Value(Vec<u8>),
}

/// A condition: the key is as expected.
#[derive(Clone, PartialEq, Message)]
pub struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "vec", tag = "3")]
    pub key: Vec<u8>,
    #[prost(oneof = "Expected", tags = "4, 6, 7")]
    pub expected: Option<Expected>,
}

impl Compare {
    pub fn new(key: &str, expected: Expected) -> Self {
        let target = match expected {
            Expected::Version(_) => 0,
            Expected::Revision(_) => 2,
            Expected::Value(_) => 3,
        };
        Self {
            target,
            key: key.into(),
            expected: Some(expected),
        }
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Transaction {
    #[prost(message, repeated, tag = "1")]
    pub when: Vec<Compare>,
    #[prost(message, repeated, tag = "2")]
    pub then: Vec<RequestOp>,
    #[prost(message, repeated, tag = "3")]
    pub otherwise: Vec<RequestOp>,
}

impl Transaction {
    /// A transaction without a condition.
    pub fn of(operations: impl IntoIterator<Item = Operation>) -> Self {
        Self {
            when: Vec::new(),
            then: operations.into_iter().map(Into::into).collect(),
            otherwise: Vec::new(),
        }
    }
}

#[derive(Clone, PartialEq, Oneof)]
pub enum Result {
    #[prost(message, tag = "1")]
    Found(Found),
    #[prost(message, tag = "2")]
    Put(Nothing),
    #[prost(message, tag = "3")]
    Deleted(Nothing),
    #[prost(message, tag = "4")]
    Transaction(Done),
}

#[derive(Clone, PartialEq, Message)]
pub struct ResponseOp {
    #[prost(oneof = "Result", tags = "1, 2, 3, 4")]
    pub result: Option<Result>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Done {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
    #[prost(bool, tag = "2")]
    pub succeeded: bool,
    #[prost(message, repeated, tag = "3")]
    pub steps: Vec<ResponseOp>,
}

impl Done {
    /// The store's revision after the transaction.
    pub fn revision(&self) -> i64 {
        self.header.as_ref().map_or(0, |header| header.revision)
    }

    /// The keys that the transaction has read.
    pub fn pairs(&self) -> impl Iterator<Item = &Pair> {
        self.steps.iter().flat_map(|step| match &step.result {
            Some(Result::Found(found)) => found.pairs.as_slice(),
            _ => &[],
        })
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct WatchFrom {
    #[prost(bytes = "vec", tag = "1")]
    pub key: Vec<u8>,
    #[prost(bytes = "vec", tag = "2")]
    pub end: Vec<u8>,
    #[prost(int64, tag = "3")]
    pub revision: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct Watch {
    #[prost(message, optional, tag = "1")]
    pub create: Option<WatchFrom>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Event {
    /// 1: the key was deleted.
    #[prost(int32, tag = "1")]
    kind: i32,
    #[prost(message, optional, tag = "2")]
    pair: Option<Pair>,
}

impl Event {
    pub fn new(pair: Pair, exists: bool) -> Self {
        Self {
            kind: i32::from(!exists),
            pair: Some(pair),
        }
    }

    /// The key as it is now, and whether it exists.
    pub fn pair(&self) -> Option<(&Pair, bool)> {
        Some((self.pair.as_ref()?, self.kind == 0))
    }
}

#[derive(Clone, PartialEq, Message)]
pub struct Watched {
    #[prost(message, optional, tag = "1")]
    pub header: Option<Header>,
    #[prost(bool, tag = "4")]
    pub cancelled: bool,
    /// The oldest revision that the store still has, if the watch would begin before it.
    #[prost(int64, tag = "5")]
    pub compacted: i64,
    #[prost(string, tag = "6")]
    pub reason: String,
    #[prost(message, repeated, tag = "11")]
    pub events: Vec<Event>,
}

#[derive(Clone, PartialEq, Message)]
pub struct Grant {
    #[prost(int64, tag = "1")]
    pub seconds: i64,
}

/// A lease: the answer to [`Grant`] and to [`Keep`], unless that revokes it.
#[derive(Clone, PartialEq, Message)]
pub struct Granted {
    #[prost(int64, tag = "2")]
    pub id: i64,
    /// Seconds that it is valid from now; 0 or less if it has ended.
    #[prost(int64, tag = "3")]
    pub seconds: i64,
}

/// Renews or revokes a lease, or asks how long it lasts.
#[derive(Clone, PartialEq, Message)]
pub struct Keep {
    #[prost(int64, tag = "1")]
    pub id: i64,
}

#[derive(Clone, PartialEq, Message)]
pub struct LogIn {
    #[prost(string, tag = "1")]
    pub name: String,
    #[prost(string, tag = "2")]
    pub password: String,
}

#[derive(Clone, PartialEq, Message)]
pub struct LoggedIn {
    #[prost(string, tag = "2")]
    pub token: String,
}
