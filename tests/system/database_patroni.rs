//! The database agent and regions that Patroni runs: neither gets in the other's way.
#![allow(clippy::unwrap_used, missing_docs, reason = "tests")]

use std::time::Duration;

use pointsman::base::SecretRef;
use pointsman::cluster::{LogMark, WriterLog};
use pointsman::config::{MaximumLag, PatroniRest, UnreachableWriter};
use pointsman::io::Clock;
use pointsman::workflow::{ApplicationOp, DatabaseNode, DatabaseOp, DatabaseRole, Retry};

use crate::common::patroni::Region;
use crate::common::postgres::ROLES;
use crate::common::{Scratch, until};
use crate::database::{DEMOTE, PROMOTE, applied, apply, asks, not_applied, observe};

/// A region that has the writer, and one that follows it.
struct Regions {
    east: Region,
    west: Region,
    scratch: Scratch,
}

impl Regions {
    fn start() -> Option<Self> {
        let east = Region::start("east", None)?;
        east.sql(ROLES);
        let west = Region::start("west", Some(&east.wait_for_leader()))?;
        Some(Self { east, west, scratch: Scratch::new("patroni-secrets") })
    }

    fn secret(&self, name: &str, value: &str) -> SecretRef {
        let path = self.scratch.path().join(name);
        std::fs::write(&path, value).unwrap();
        SecretRef::File(path)
    }

    fn op(&self, role: DatabaseRole, region: &str) -> DatabaseOp {
        let nodes = [("east", &self.east), ("west", &self.west)].into_iter().flat_map(|(region, servers)| {
            servers.targets().map(|target| DatabaseNode { region: region.to_owned(), target })
        });
        let login = Some(("admin".to_owned(), self.secret("patroni", "patroni")));
        DatabaseOp {
            cluster: "petstore-db".to_owned(),
            role,
            region: region.to_owned(),
            nodes: nodes.collect(),
            password: Some(self.secret("points", "points")),
            ca: None,
            identity: None,
            patroni: Some(Box::new(PatroniRest {
                port: 8008,
                tls: false,
                ca: None,
                identity: None,
                login,
                spans_regions: false,
            })),
            mysql: None,
            application: ApplicationOp::default(),
            unreachable_writer: UnreachableWriter::Ask,
            maximum_lag: MaximumLag::default(),
            writer_log: None,
        }
    }

    fn writer(&self, region: &str) -> DatabaseOp {
        self.op(DatabaseRole::Writer, region)
    }
}

/// Whether the leader is a primary; false while it restarts.
fn writes(region: &Region) -> bool {
    region.leader().is_some() && region.try_sql("SELECT pg_is_in_recovery()").as_deref() == Ok("f")
}

/// Whether the leader receives the log of another region.
fn follows(region: &Region) -> bool {
    const FOLLOWS: &str = "SELECT pg_is_in_recovery() AND EXISTS (SELECT FROM pg_stat_wal_receiver)";
    region.leader().is_some() && region.try_sql(FOLLOWS).as_deref() == Ok("t")
}

fn orders(region: &Region) -> String {
    region.sql("SELECT count(*) FROM orders")
}

/// The command that a text ends with.
fn command(text: &str) -> &str {
    &text[text.find("patronictl").unwrap_or_else(|| panic!("no command in: {text}"))..]
}

#[tokio::test(flavor = "multi_thread")]
async fn the_writer_moves_there_and_back_and_each_region_fails_over_by_itself() {
    let Some(mut regions) = Regions::start() else { return };
    regions.east.sql("INSERT INTO orders (note) SELECT 'before' FROM generate_series(1, 100)");

    // A user who may not change Patroni's configuration is refused before anything is fenced.
    let mut stranger = regions.writer("west");
    stranger.patroni.as_mut().unwrap().login = None;
    not_applied(apply(PROMOTE, stranger).await, Retry::Never, "restapi.authentication");
    regions.east.sql("SET ROLE app; INSERT INTO orders (note) VALUES ('still let in')");

    let moved = applied(apply(PROMOTE, regions.writer("west")).await, "west was promoted");
    assert!(moved.detail.contains("east is fenced"), "{}", moved.detail);
    assert!(moved.owed.is_none());
    assert!(writes(&regions.west));
    assert_eq!(orders(&regions.west), "101", "nothing was lost");
    applied(observe(PROMOTE, regions.writer("west")).await, "");

    // Patroni replaces the writer within its region; the region stays the writer.
    let first = regions.west.wait_for_leader();
    regions.west.kill_leader();
    until("west to have another writer", Duration::from_secs(60), || {
        regions.west.leader().is_some_and(|leader| leader != first) && writes(&regions.west)
    });
    applied(apply(PROMOTE, regions.writer("west")).await, "west was");

    // The region that was left is made a follower by the command that the stage prints.
    let left = applied(apply(DEMOTE, regions.op(DatabaseRole::Reader, "east")).await, "patronictl");
    regions.east.patronictl(command(&left.detail));
    until("east to follow", Duration::from_secs(60), || follows(&regions.east));

    // West loses its store: Patroni takes the writer away there, and could choose one at any time.
    let log = log_of(&regions.west);
    regions.west.kill_store();
    until("west to be without a leader", Duration::from_secs(60), || regions.west.leader().is_none());
    asks(apply(PROMOTE, regions.writer("east")).await, "Patroni has no leader in west");
    let unasked = DatabaseOp {
        unreachable_writer: UnreachableWriter::Promote,
        writer_log: Some(Box::new(log)),
        ..regions.writer("east")
    };
    let back = applied(apply(PROMOTE, unasked).await, "east was promoted");
    let owed = back.owed.expect("west is to be fenced as soon as it has a leader");
    assert_eq!(owed.region, "west");
    let pointsman::workflow::Op::Database(fence) = owed.op else { panic!("{:?}", owed.op) };

    // Its store is back, and with it a second primary, which nobody can write to once the fence is up.
    regions.west.start_store();
    until("west to have a primary", Duration::from_secs(60), || writes(&regions.west));
    applied(apply(DEMOTE, fence).await, "west is fenced");
    let shut = "SELECT count(*) FROM pg_roles WHERE rolname IN ('app', 'web') AND rolcanlogin";
    assert_eq!(regions.west.sql(shut), "0");
    assert_eq!(regions.east.sql(shut), "2");
}

fn log_of(region: &Region) -> WriterLog {
    let number = |sql: &str| region.sql(sql).parse::<i64>().unwrap();
    let position = u64::try_from(number("SELECT (pg_current_wal_lsn() - '0/0'::pg_lsn)::bigint")).unwrap();
    let timeline = number("SELECT ('x' || left(pg_walfile_name(pg_current_wal_lsn()), 8))::bit(32)::bigint");
    let system = number("SELECT system_identifier FROM pg_control_system()").cast_unsigned();
    WriterLog::new(system, u32::try_from(timeline).unwrap(), LogMark { position, at: Clock.now().wall })
}
