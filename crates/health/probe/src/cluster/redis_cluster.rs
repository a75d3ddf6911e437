//! Redis Cluster and Valkey Cluster: each node reports its view with `CLUSTER INFO` and
//! `CLUSTER NODES`.
//!
//! Only masters that own slots vote. A node that reaches no majority of them refuses requests once
//! `cluster-node-timeout` has passed, so a node counts as live only while it reaches one.
//!
//! A slot is lost if it has no master, or a majority has declared its master failed. One node's
//! suspicion (`fail?`) is not enough, because the worst report counts. With
//! `cluster-require-full-coverage`, the default, one lost slot stops all of them, which
//! `cluster_state` shows.

use std::time::Duration;

use pointsman_cluster::{Facts, PeerFacts, Shards};
use pointsman_config::{HostPort, RedisClusterOptions};
use pointsman_io::redis::{Login, Reply, ask};
use pointsman_io::{Contact, Failure, Net, TrustFiles};

const SLOTS: u64 = 16_384;
/// Most masters that a reason names.
const NAMES_MAX: usize = 3;

/// Reads a node's view of the cluster.
pub(super) async fn status(
    net: &Net,
    options: &RedisClusterOptions,
    address: &HostPort,
    timeout: Duration,
) -> Result<Facts, Failure> {
    let tls = options.tls.as_ref().map(|tls| TrustFiles {
        ca: tls.ca.clone(),
        identity: tls.identity.clone(),
    });
    let user = options.login.user.as_deref();
    let password = options.login.password.as_ref();
    let login = Login {
        address,
        user,
        password,
        tls: tls.as_ref(),
    };
    let commands: [&[&str]; 2] = [&["CLUSTER", "INFO"], &["CLUSTER", "NODES"]];
    let invalid_response = || {
        Failure::malformed(format!(
            "{address} does not answer like a node of a Redis Cluster"
        ))
    };
    match ask(&mut Contact::new(timeout), net, &login, &commands)
        .await?
        .as_slice()
    {
        [Reply::Text(info), Reply::Text(nodes)] => facts(info, nodes)
            .map(Facts::Peer)
            .ok_or_else(invalid_response),
        [Reply::Error(description), _] => {
            Err(Failure::malformed(format!("{address} says: {description}")))
        }
        _ => Err(invalid_response()),
    }
}

/// A line of `CLUSTER NODES`.
struct Node<'a> {
    id: &'a str,
    address: &'a str,
    flags: &'a str,
    /// The id of the master that it replicates; `-` if there is none.
    master: &'a str,
    is_linked: bool,
    slots: u64,
}

impl<'a> Node<'a> {
    fn read(line: &'a str) -> Option<Self> {
        let fields: Vec<&str> = line.split(' ').collect();
        let [
            id,
            address,
            flags,
            master,
            _ping,
            _pong,
            _epoch,
            link,
            ref ranges @ ..,
        ] = fields[..]
        else {
            return None;
        };

        let size = |range: &&str| {
            let (first, last) = range.split_once('-').unwrap_or((range, range));
            Some(u64::from(last.parse::<u16>().ok()?.checked_sub(first.parse().ok()?)?) + 1)
        };

        // A slot in brackets is being migrated, and is also listed with its present owner.
        let slots = ranges
            .iter()
            .filter(|range| !range.starts_with('['))
            .map(size)
            .sum::<Option<u64>>()?;
        let address = address.split(['@', ',']).next()?;
        Some(Self {
            id,
            address,
            flags,
            master,
            is_linked: link == "connected",
            slots,
        })
    }

    fn has(&self, flag: &str) -> bool {
        self.flags.split(',').any(|own| own == flag)
    }

    fn is_reached(&self) -> bool {
        self.is_linked && !self.has("fail") && !self.has("fail?")
    }
}

fn facts(info: &str, nodes: &str) -> Option<PeerFacts> {
    let serves = info
        .lines()
        .find_map(|line| line.strip_prefix("cluster_state:"))?
        == "ok";
    let nodes: Vec<Node<'_>> = nodes.lines().map(Node::read).collect::<Option<_>>()?;
    let masters = || nodes.iter().filter(|node| node.slots > 0);
    let has_majority =
        masters().filter(|master| master.is_reached()).count() > masters().count() / 2;
    let (failed, working): (Vec<&Node<'_>>, Vec<&Node<'_>>) =
        masters().partition(|master| master.has("fail"));
    let covered: u64 = working.iter().map(|master| master.slots).sum();

    // A cluster that was built without replicas must not be permanently degraded.
    let has_lost_a_node = nodes.iter().any(|node| node.has("fail"));
    let has_replica = |master: &Node<'_>| {
        nodes
            .iter()
            .any(|node| node.master == master.id && !node.has("fail"))
    };
    let bare: Vec<&Node<'_>> = working
        .into_iter()
        .filter(|master| serves && has_lost_a_node && !has_replica(master))
        .collect();
    let named = if failed.is_empty() { &bare } else { &failed };
    let shards = Shards {
        total: SLOTS,
        lost: if serves {
            SLOTS.saturating_sub(covered)
        } else {
            SLOTS
        },
        critical: bare.iter().map(|master| master.slots).sum(),
        names: named
            .iter()
            .take(NAMES_MAX)
            .map(|master| format!("those of {}", master.address))
            .collect(),
        ..Shards::default()
    };
    let sees = nodes.iter().filter(|node| node.is_reached());
    Some(PeerFacts {
        member: nodes.iter().find(|node| node.has("myself"))?.id.to_owned(),
        live: Some(if has_majority {
            sees.clone().count() as u64
        } else {
            0
        }),
        sees: sees.map(|node| node.id.to_owned()).collect(),
        shards: Some(shards),
        ..PeerFacts::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const NODES: &str = "\
a 10.0.0.1:6379@16379,one myself,master - 0 0 1 connected 0-5460 [5461-<-b]
b 10.0.0.2:6379@16379 master - 0 1 2 connected 5461-10922
c 10.0.0.3:6379@16379 master - 0 1 3 connected 10923 10924-16383
d 10.0.0.4:6379@16379 slave a 0 1 1 connected
e 10.0.0.5:6379@16379 slave b 0 1 2 connected
";

    /// Whether the node is live, and how many slots are lost and critical, after these edits of its
    /// view.
    fn seen(state: &str, edits: &[(&str, &str)]) -> (bool, u64, u64) {
        let nodes = edits.iter().fold(NODES.to_owned(), |nodes, (from, to)| {
            nodes.replace(from, to)
        });
        let facts = facts(&format!("cluster_state:{state}\r\n"), &nodes).unwrap();
        let shards = facts.shards.unwrap();
        (facts.live > Some(0), shards.lost, shards.critical)
    }

    #[test]
    fn masters_vote_and_slots_are_counted() {
        assert_eq!(seen("ok", &[]), (true, 0, 0));
        assert_eq!(
            seen("ok", &[("slave b", "slave,fail b")]),
            (true, 0, 10_923)
        );
        assert_eq!(
            seen("ok", &[("master - 0 1 3", "master,fail? - 0 1 3")]),
            (true, 0, 0)
        );
        let failed = ("master - 0 1 3", "master,fail - 0 1 3");
        assert_eq!(seen("ok", &[failed]), (true, 5461, 0));
        assert_eq!(seen("fail", &[failed]), (true, SLOTS, 0));
        assert_eq!(seen("ok", &[(" 10923", "")]), (true, 1, 0));

        // Three of five nodes are left, but only one of three masters.
        assert!(!seen("ok", &[("2 connected 5461", "2 disconnected 5461"), failed]).0);
        assert_eq!(facts("cluster_state:ok", "a b c"), None);
    }
}
