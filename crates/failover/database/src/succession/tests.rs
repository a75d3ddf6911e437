use pointsman_cluster::{DatabaseFacts, Facts, NodeView};
use pointsman_database_types::DatabaseOp;
use serde_json::json;

use super::*;

/// In place of a round: the site is down for a while.
const GAP: &str = "gap";

/// Redis with the servers 0 and 1 in one region, and 2 and 3 in another.
struct Redis {
    op: DatabaseOp,
    views: Vec<NodeView>,
    succession: Succession,
}

impl Redis {
    /// Plays rounds with one letter for each server: `w` writes and `-` is silent. A digit is a
    /// replica of the stream that this server has written.
    fn after(rounds: &[&str]) -> Self {
        let nodes = ["a", "a", "b", "b"].iter().zip(0..).map(|(region, port)| {
            let address = json!({"host": "db", "port": port});
            let target = json!({"address": address, "user": "", "database": "", "tls": "disable"});
            json!({"region": region, "target": target})
        });
        let op = json!({
            "cluster": "db", "role": "reader", "region": "a", "nodes": nodes.collect::<Vec<_>>(),
            "application": {"roles": []}, "unreachable_writer": "ask", "redis": true,
        });
        let op = serde_json::from_value(op).unwrap();

        let mut views = Vec::new();
        let mut succession = Succession::default();
        for round in rounds {
            if *round == GAP {
                succession.note_gap();
                continue;
            }

            views = round.char_indices().map(view).collect();
            succession.record_round(Topology::new(&op, &views), false, 0, Timestamp::UNIX_EPOCH);

            // Every round is followed by a restart.
            succession = serde_json::from_value(json!(succession)).unwrap();
        }

        Self {
            op,
            views,
            succession,
        }
    }

    fn topology(&self) -> Topology<'_> {
        Topology::new(&self.op, &self.views)
    }
}

fn view((server, letter): (usize, char)) -> NodeView {
    let facts = match letter {
        '-' => return NodeView::Silent(String::new()),
        'w' => DatabaseFacts {
            name: format!("stream {server}"),
            ..DatabaseFacts::default()
        },
        source => DatabaseFacts {
            name: format!("replica {server}"),
            standby: true,
            streaming: true,
            source: Some(format!("stream {source}")),
            ..DatabaseFacts::default()
        },
    };
    NodeView::Answered(Facts::Database(facts))
}

#[test]
fn a_replica_of_a_dead_primary_follows_a_former_writer_once_another_server_writes() {
    for (rounds, former) in [
        (&["w000"][..], None),
        (&["w000", "-000"], None),
        (&["w000", "-000", "-w00"], Some(0)),
        (&["w000", "-w00", "-w11"], None),
        (&["w000", "-w00", "ww00"], None),
        (&["w000", "-w00", "1w11"], None),
        (&["w000", "-w-0"], None),
        // The site has never seen the server that these replicas follow.
        (&["-w00"], None),
    ] {
        let redis = Redis::after(rounds);
        let found = redis
            .succession
            .former_writer_followed_by(redis.topology(), 2);
        assert_eq!(found, former, "{rounds:?}");
    }
}

#[test]
fn of_two_writers_the_one_that_was_alone_last_has_the_acknowledged_writes() {
    use AcknowledgedWrites::{OnServer, Split, Unknown};

    for (rounds, expected) in [
        (&["w000", "ww00"][..], OnServer(0)),
        (&["w000", "-w00", "ww00"], OnServer(1)),
        (&["w000", "-w00", "1w11", "w000", "ww00"], OnServer(0)),
        (&["w000", "-w00", "w-00", "ww00"], Split),
        // Server 0 may have kept its clients while it was out of sight.
        (&["w000", "ww00", "-w00", "ww00"], Split),
        (&["w000", "ww00", "w000", "-w00", "ww00"], OnServer(1)),
        (&["w000", "ww00", "1w11", "ww00"], OnServer(1)),
        (&["ww00"], Unknown),
        // Server 1 may have been promoted, and have had the clients, between two rounds.
        (&["w000", "-000", "ww00"], Unknown),
        (&["w000", GAP, "ww00"], Unknown),
        (&["w000", GAP, "w000", "ww00"], OnServer(0)),
        (&["22w2", "ww-2"], Unknown),
    ] {
        let redis = Redis::after(rounds);
        let found = redis
            .succession
            .acknowledged_writes(redis.topology(), &[0, 1]);
        assert_eq!(found, expected, "{rounds:?}");
    }
}

#[test]
fn a_local_upstream_is_remembered_until_it_is_given_up_on_purpose() {
    // The rounds, and whether server 1 is to follow server 0 afterwards.
    for (rounds, is_remembered) in [
        (&["w000", "--w2"][..], true),
        (&["w000", "-2w2"], true),
        (&["w000", "22w2"], true),
        // The writer moves on before server 0 has returned.
        (&["w000", "-2w2", "-33w"], true),
        // Server 0 was back, and server 1 was left as it is.
        (&["w000", "22w2", "333w"], false),
        (&["w000", "-w11"], false),
        (&["22w2"], false),
    ] {
        let redis = Redis::after(rounds);
        let upstream = redis.succession.local_upstreams().get("db:1");
        assert_eq!(
            upstream.map(String::as_str),
            is_remembered.then_some("db:0"),
            "{rounds:?}"
        );
    }
}

#[test]
fn a_writer_that_is_seen_for_the_first_time_may_have_been_restored() {
    assert!(!Redis::after(&["w000", "w000"]).succession.may_be_restored());
    assert!(Redis::after(&["w000", "22w2"]).succession.may_be_restored());
}

#[test]
fn a_move_is_never_later_than_the_end_of_the_journal() {
    let mut redis = Redis::after(&["w000"]);
    let moved: Vec<NodeView> = "-w00".char_indices().map(view).collect();
    let succession = &mut redis.succession;
    succession.record_round(
        Topology::new(&redis.op, &moved),
        false,
        90,
        Timestamp::UNIX_EPOCH,
    );

    for (journal_index, expected) in [(95, 90), (7, 7), (12, 7)] {
        succession.limit_journal_index(journal_index);
        assert_eq!(succession.last_move().unwrap().journal_index, expected);
    }
}
