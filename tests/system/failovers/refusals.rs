//! A promotion tries a dead writer only once if the checks have found it dead for long enough.
//! It makes one more try before it asks an operator.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use pointsman_base::Token;
use pointsman_workflow::{DatabaseOp, Op, Outcome};
use tokio::io::AsyncReadExt as _;
use tokio::net::TcpListener;

use crate::common::deployment::runtime;
use crate::common::replicated::{Replicated, Setup, is_fenced, postgres};
use crate::database::{PROMOTE, Pair, applied, apply, unasked};

/// The writer may have returned while the standby was inspected.
const TRIES_BEFORE_QUESTION: usize = 1;

/// Takes the port of a dead server, and closes every connection without an answer, which counts as
/// a refusal. Returns the number of logins by stages so far; checks and tests of readiness have no
/// fencing token.
async fn refuse(port: u16) -> impl Fn() -> usize {
    let listener = TcpListener::bind(("127.0.0.1", port)).await.unwrap();
    let logins = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&logins);
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let Ok(length) = stream.read_u32().await else {
                continue;
            };

            let mut message = vec![0; length as usize - 4];
            let _ = stream.read_exact(&mut message).await;
            let message = String::from_utf8_lossy(&message);
            let token = message
                .split('\0')
                .find_map(|value| Token::parse(value.strip_prefix("pointsman ")?));
            if token.is_some_and(|token| token != Token::default()) {
                counted.fetch_add(1, Ordering::SeqCst);
            }
        }
    });
    move || logins.load(Ordering::SeqCst)
}

#[test]
fn a_triggered_promotion_tries_the_dead_writer_once() {
    let [mut fra, ams] = postgres(&[]);
    let setup = Setup {
        options: "interval: 3s",
        triggers: &["fra"],
        ..Setup::default()
    };

    // Without TLS the first message of a connection is the login.
    let members =
        [&fra, &ams].map(|server| format!("{} user=pointsman sslmode=disable", server.place()));
    let world = Replicated::with_members("postgres", &members, "", setup);
    fra.kill();
    let logins = runtime().block_on(refuse(fra.port));
    world.asks();
    assert_eq!(logins(), 1 + TRIES_BEFORE_QUESTION);
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_checks_of_the_same_server_replace_tries() {
    let mut pair = Pair::start();
    pair.east.kill();
    let logins = refuse(pair.east.port).await;
    for (refusing, tries) in [(&pair.west, 3), (&pair.east, 1)] {
        let before = logins();
        let refusing = vec![refusing.target().address];
        let outcome = apply(
            PROMOTE,
            DatabaseOp {
                refusing,
                ..pair.writer("west")
            },
        )
        .await;
        assert!(matches!(outcome, Outcome::Ask { .. }), "{outcome:?}");
        assert_eq!(logins() - before, tries + TRIES_BEFORE_QUESTION);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_writer_that_has_returned_since_the_last_check_is_fenced() {
    let pair = Pair::start();
    let op = DatabaseOp {
        refusing: vec![pair.east.target().address],
        ..pair.writer("west")
    };
    let promotion = applied(apply(PROMOTE, unasked(op, &pair.east)).await, "");
    assert!(promotion.owed.is_none() && is_fenced(&pair.east));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_obligation_does_not_keep_the_results_of_checks() {
    let mut pair = Pair::start();
    let op = DatabaseOp {
        refusing: vec![pair.east.target().address],
        ..pair.writer("west")
    };
    let op = unasked(op, &pair.east);
    pair.east.kill();
    let owed = applied(apply(PROMOTE, op).await, "")
        .owed
        .expect("the fence is owed");
    assert!(matches!(owed.op, Op::Database(op) if op.refusing.is_empty()));
}
