//! A rejoined standby returns to the server of its own region that it has followed before.

use pointsman_base::Mono;

use super::*;
use crate::rejoin::{Cascade, CascadeResult};

/// Server 1 is to follow server 0, and server 2 is the writer.
const SERVERS: (ServerId, ServerId) = (1, 2);

fn with_cascade() -> DatabaseOp {
    let mut op = op("aab");
    op.context.local_upstreams = [("db1:1".to_owned(), "db0:1".to_owned())].into();
    op
}

/// The writer, and two standbys with these sources.
fn following(sources: [Option<ServerId>; 2]) -> Snapshot {
    let server = |id: ServerId, role, source: Option<ServerId>| {
        let stream = source.map(|source| Stream {
            from: Some(source.to_string()),
            position: None,
            silent_for: None,
            active: true,
            timeout: Duration::ZERO,
            setting: "",
        });
        Some(ReportedState {
            names: vec![id.to_string()],
            stream,
            ..wal(role, 2, 100)
        })
    };

    snapshot([
        server(0, WriteRole::Standby, sources[0]),
        server(1, WriteRole::Standby, sources[1]),
        server(2, WriteRole::Writer, None),
    ])
}

#[test]
fn a_standby_leaves_the_writer_only_for_an_upstream_that_gets_the_log_without_it() {
    use CascadeResult::{Awaited, Restored};

    for (sources, to_try, result) in [
        ([Some(2), Some(2)], Some(0), Awaited(0)),
        ([None, Some(2)], None, Awaited(0)),
        ([Some(1), Some(2)], None, Awaited(0)),
        ([Some(2), Some(0)], None, Restored(0)),
    ] {
        let snapshot = following(sources);
        let op = with_cascade();
        let cascade = Cascade::default();

        assert_eq!(cascade.upstream_to_try(&snapshot, &op, SERVERS), to_try);
        assert_eq!(cascade.result(&snapshot, &op, SERVERS), Some(result));
    }
}

#[test]
fn a_standby_that_does_not_replicate_returns_to_the_writer_and_stays_there() {
    let second = |count| Mono(Duration::from_secs(count));
    let connected = following([Some(2), Some(0)]);
    let upstream_cut_off = following([None, Some(0)]);

    let mut cascade = Cascade::default();
    cascade.note_repointed();
    assert!(!cascade.has_failed(&upstream_cut_off, SERVERS, second(0)));
    assert!(!cascade.has_failed(&connected, SERVERS, second(30)));
    assert!(!cascade.has_failed(&upstream_cut_off, SERVERS, second(31)));
    assert!(cascade.has_failed(&upstream_cut_off, SERVERS, second(51)));

    cascade.give_up("no log".to_owned());
    let flat = following([Some(2), Some(2)]);
    let op = with_cascade();
    assert_eq!(cascade.upstream_to_try(&flat, &op, SERVERS), None);
    assert_eq!(
        cascade.result(&flat, &op, SERVERS),
        Some(CascadeResult::Refused(0, "no log".to_owned()))
    );
}
