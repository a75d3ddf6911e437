//! What a Redis or Valkey server reports about its role and its replication, for probes and
//! workflows.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_cluster::{Offsets, StreamOffset};
use pointsman_config::HostPort;

use super::{Reply, Session, invalid_response};
use crate::{Contact, Failure};

/// The source of a fenced server. Nothing can listen on port 0, so the server stays a read-only
/// replica that keeps its data.
pub const NO_SOURCE: [&str; 2] = ["127.0.0.1", "0"];

/// The function library that holds the fence record. Like a key, a library is replicated and saved.
/// Unlike a key, it is neither evicted nor flushed, and applications do not see it among their
/// data.
const LIBRARY: &str = "pointsman";
/// The start of the line with the record.
const COMMENT: &str = "-- ";
/// Redis 7.0 has function libraries, and keeps its replicas connected when it becomes a replica
/// itself. Valkey reports version 7.2.
const VERSION_MIN: u32 = 7;

const RECORD: &[&str] = &["FUNCTION", "LIST", "LIBRARYNAME", LIBRARY, "WITHCODE"];

/// The code of the library that holds `record`, which is one line of text. A library must have a
/// function.
pub fn record_library(record: &str) -> String {
    format!(
        "#!lua name={LIBRARY}\n{COMMENT}{record}\n\
         redis.register_function('pointsman_fence', function() end)\n"
    )
}

/// The role of a server.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ServerRole {
    /// It accepts writes, and has no source.
    Primary,
    /// It is a replica that accepts writes (`replica-read-only no`).
    WritableReplica,
    /// It is a read-only replica of [`NO_SOURCE`].
    Fenced,
    /// It is a read-only replica of another server.
    Replica,
}

/// The server that a replica is set to follow.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Source {
    /// Its address, as the replica names it.
    pub address: HostPort,
    /// The age of the last message; `None` while the replica is not connected, or still receives
    /// its first copy.
    pub silent_for: Option<Duration>,
    /// The replica receives a full copy.
    pub copying: bool,
}

impl Source {
    /// Why the replica does not replicate; `None` if it does.
    pub fn trouble(&self) -> Option<String> {
        match (self.silent_for, self.copying) {
            (Some(_), _) => None,
            (None, true) => Some(format!(
                "it is still receiving a full copy from {}",
                self.address
            )),
            (None, false) => Some(format!("its link to {} is down", self.address)),
        }
    }
}

/// The state of a server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerState {
    /// Identifies the server's process.
    pub run_id: String,
    /// Its role.
    pub role: ServerRole,
    /// `None` on a primary, and on a fenced server.
    pub source: Option<Source>,
    /// Its replication history.
    pub offsets: Offsets,
    /// The number of replicas that are connected to it.
    pub replicas: u64,
    /// It is a primary that refuses writes for lack of replicas (`min-replicas-to-write`).
    pub lacks_replicas: bool,
    /// The lowest offset that its backlog covers with half of the backlog to spare; `None` if it
    /// has no backlog.
    pub backlog_from: Option<u64>,
    /// It is a replica with `replica-priority 0`.
    pub no_failover: bool,
    /// The bytes that count against its `maxmemory`.
    pub used_memory: u64,
    /// Its `maxmemory`; zero: there is no limit.
    pub maxmemory: u64,
    /// It has evicted keys since it started.
    pub has_evicted: bool,
    /// It was started with a configuration file.
    pub has_config_file: bool,
    /// The fence record, as JSON.
    pub record: Option<String>,
}

impl ServerState {
    /// The number of promotions that the fence record counts.
    pub fn promotions(&self) -> u32 {
        let record = self
            .record
            .as_deref()
            .and_then(|text| serde_json::from_str::<serde_json::Value>(text).ok());
        record
            .and_then(|record| u32::try_from(record["timeline"].as_u64()?).ok())
            .unwrap_or_default()
    }
}

/// The fields of a reply to `INFO`.
#[derive(Debug)]
pub struct Info<'a>(BTreeMap<&'a str, &'a str>);

impl<'a> Info<'a> {
    /// Splits the text into fields.
    pub fn new(text: &'a str) -> Self {
        Self(
            text.lines()
                .filter_map(|line| line.trim().split_once(':'))
                .collect(),
        )
    }

    /// The value of a field.
    pub fn text(&self, name: &str) -> Option<&'a str> {
        self.0.get(name).copied()
    }

    /// The value of a field that is a number of zero or more.
    pub fn number(&self, name: &str) -> Option<u64> {
        self.text(name)?.parse().ok()
    }

    /// Why the writer of such a server cannot be moved.
    fn unsupported(&self) -> Option<&'static str> {
        let major = self
            .text("redis_version")
            .and_then(|version| version.split('.').next()?.parse().ok());
        match self.text("redis_mode").or(self.text("server_mode")) {
            Some("cluster") => Some(
                "is a node of a Redis Cluster, whose primaries no workflow moves: monitor it with \
                 `redis_cluster`",
            ),
            Some("sentinel") => Some("is a Sentinel: list only the data servers under `redis`"),
            _ => major
                .filter(|major: &u32| *major < VERSION_MIN)
                .map(|_| "is older than Redis 7.0"),
        }
    }

    fn state(&self, record: Option<String>) -> Option<ServerState> {
        let is_replica = self.text("role")? != "master";
        let has_source = is_replica && self.text("master_port")? != NO_SOURCE[1];
        let source = if has_source {
            Some(Source {
                address: HostPort {
                    host: self.text("master_host")?.to_owned(),
                    port: self.text("master_port")?.parse().ok()?,
                },
                silent_for: (self.text("master_link_status")? == "up").then(|| {
                    Duration::from_secs(
                        self.number("master_last_io_seconds_ago")
                            .unwrap_or_default(),
                    )
                }),
                copying: self.number("master_sync_in_progress") == Some(1),
            })
        } else {
            None
        };

        let role = match (is_replica, has_source) {
            (false, _) => ServerRole::Primary,
            (true, _) if self.number("slave_read_only")? == 0 => ServerRole::WritableReplica,
            (true, false) => ServerRole::Fenced,
            (true, true) => ServerRole::Replica,
        };
        let count = |name| self.number(name).unwrap_or_default();
        Some(ServerState {
            run_id: self.text("run_id")?.to_owned(),
            role,
            source,
            offsets: self.offsets()?,
            replicas: self.number("connected_slaves")?,
            lacks_replicas: !is_replica && self.number("min_slaves_good_slaves") == Some(0),
            backlog_from: self.backlog_from(),
            no_failover: self.number("slave_priority") == Some(0),
            used_memory: count("used_memory").saturating_sub(count("mem_not_counted_for_evict")),
            maxmemory: count("maxmemory"),
            has_evicted: count("evicted_keys") > 0,
            has_config_file: self
                .text("config_file")
                .is_some_and(|path| !path.is_empty()),
            record,
        })
    }

    fn backlog_from(&self) -> Option<u64> {
        let first = self
            .number("repl_backlog_first_byte_offset")?
            .checked_sub(1)?;
        let recent = self
            .number("master_repl_offset")?
            .saturating_sub(self.number("repl_backlog_size")? / 2);
        (self.number("repl_backlog_active")? == 1).then(|| first.max(recent))
    }

    fn offsets(&self) -> Option<Offsets> {
        let stream = |id: &str, offset| {
            Some(StreamOffset {
                id: self.text(id)?.to_owned(),
                offset,
            })
        };
        let offset = self.number("master_repl_offset")?;

        // A disconnected replica that could not resume at this offset may not have the data either.
        if self.text("master_link_status") == Some("down")
            && self.number("slave_repl_offset") != Some(offset)
        {
            return Some(Offsets {
                current: stream("run_id", 0)?,
                previous: None,
            });
        }

        // Without a backlog, writes do not advance the offset, so it does not show how far the
        // server has diverged.
        let previous = if self.number("repl_backlog_active") == Some(1) {
            self.number("second_repl_offset")
                .and_then(|next| stream("master_replid2", next.checked_sub(1)?))
        } else {
            None
        };
        Some(Offsets {
            current: stream("master_replid", offset)?,
            previous,
        })
    }
}

impl Session {
    /// Reads the server's state.
    ///
    /// # Errors
    /// The server does not answer, refuses a command, is loading its data, or is of a kind that is
    /// not supported.
    pub async fn state(&mut self, contact: &Contact) -> Result<ServerState, Failure> {
        let replies = self.send(contact, &[RECORD, &["INFO"]]).await?;
        let peer = self.peer();
        let [libraries, info] = replies.as_slice() else {
            return Err(invalid_response(peer));
        };

        self.accepted(&["INFO"], info)?;
        let Reply::Text(info) = info else {
            return Err(invalid_response(peer));
        };

        let info = Info::new(info);
        if let Some(why) = info.unsupported() {
            return Err(Failure::malformed(format!("{peer} {why}")));
        }

        self.accepted(RECORD, libraries)?;
        info.state(record(libraries))
            .ok_or_else(|| invalid_response(peer))
    }
}

/// The record in a reply to `FUNCTION LIST`.
fn record(libraries: &Reply) -> Option<String> {
    let Reply::Array(libraries) = libraries else {
        return None;
    };
    let Reply::Array(fields) = libraries.first()? else {
        return None;
    };

    let code = fields
        .as_chunks::<2>()
        .0
        .iter()
        .find_map(|field| match field {
            [Reply::Text(name), Reply::Text(code)] if name == "library_code" => Some(code),
            _ => None,
        });
    code?
        .lines()
        .find_map(|line| line.strip_prefix(COMMENT))
        .map(str::to_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPLICA: &str = "run_id:r\nrole:slave\nmaster_host:east\nmaster_port:6379\n\
         master_link_status:down\n\
         slave_repl_offset:208\nslave_read_only:1\nconnected_slaves:0\nmaster_replid:b\n\
         master_replid2:a\n\
         master_repl_offset:208\nsecond_repl_offset:139\nrepl_backlog_active:1\n";

    fn state(from: &str, to: &str) -> (ServerRole, String) {
        let state = Info::new(&REPLICA.replace(from, to)).state(None).unwrap();
        (state.role, state.offsets.to_string())
    }

    #[test]
    fn reads_the_role_and_trusts_only_offsets_that_describe_the_data() {
        let whole = || "b:208,a:138".to_owned();
        assert_eq!(state("east", "west"), (ServerRole::Replica, whole()));
        assert_eq!(state("6379", "0"), (ServerRole::Fenced, whole()));
        assert_eq!(
            state("only:1", "only:0"),
            (ServerRole::WritableReplica, whole())
        );
        assert_eq!(
            state("role:slave", "role:master"),
            (ServerRole::Primary, whole())
        );
        assert_eq!(state("139", "-1").1, "b:208");
        assert_eq!(state("active:1", "active:0").1, "b:208");
        assert_eq!(
            state("slave_repl_offset:208", "slave_repl_offset:1").1,
            "r:0"
        );
    }

    #[test]
    fn names_the_servers_that_are_not_supported() {
        for (info, why) in [
            ("redis_version:6.2.14\nredis_mode:standalone", Some("older")),
            (
                "redis_version:7.2.4\nserver_mode:cluster",
                Some("Redis Cluster"),
            ),
            (
                "redis_version:7.0.15\nredis_mode:sentinel",
                Some("Sentinel"),
            ),
            ("redis_version:10.0.0\nredis_mode:standalone", None),
        ] {
            let found = Info::new(info).unsupported();
            assert!(
                why.map_or(found.is_none(), |why| found.unwrap().contains(why)),
                "{info}"
            );
        }
    }
}
