//! An application in each region that tries to write to the region's server all the time. It
//! ignores DNS, and no cut separates it from its server. So every server that accepts writes gets
//! some.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex};

use crate::layout::Product;
use crate::mocks::Background;
use crate::server::Server;
use crate::sql::Session;
use crate::story::{now, sleep};

/// Seconds between two attempts: after a commit, after a failure, and during a burst.
const PAUSE: f64 = 0.15;
const PAUSE_AFTER_FAILURE: f64 = 0.4;
const PAUSE_IN_BURST: f64 = 0.005;

/// An acknowledged commit of one row.
#[derive(Clone, Copy, Debug)]
pub struct Commit {
    pub row: u64,
    pub region: usize,
    pub sent: f64,
    pub acknowledged: f64,
}

#[derive(Default)]
struct Ledger {
    commits: Vec<Commit>,
    last_row: u64,
    /// For each region, whether the newest attempt there has succeeded.
    accepts: [bool; 3],
    burst_until: f64,
    /// How many more transactions are prepared and left open.
    prepares: usize,
}

pub struct Applications {
    ledger: Arc<Mutex<Ledger>>,
    _threads: Vec<Background>,
}

impl Applications {
    pub fn start(servers: &[Arc<Server>]) -> Self {
        let ledger = Arc::<Mutex<Ledger>>::default();
        let start = |server: &Arc<Server>| {
            let server = Arc::clone(server);
            let ledger = Arc::clone(&ledger);
            let mut session = None;
            Background::repeat(move |_| sleep(write_once(&server, &mut session, &ledger)))
        };
        Self {
            _threads: servers.iter().map(start).collect(),
            ledger,
        }
    }

    /// Writes at a high rate for a moment, so that commits are under way when a fence goes up.
    pub fn burst(&self) {
        self.ledger.lock().unwrap().burst_until = now() + 1.0;
    }

    /// Leaves every third transaction prepared, until there are this many. A prepared transaction
    /// counts as a commit.
    pub fn prepare(&self, count: usize) {
        self.ledger.lock().unwrap().prepares = count;
    }

    /// All commits, in the order of their acknowledgements.
    pub fn commits(&self) -> Vec<Commit> {
        self.ledger.lock().unwrap().commits.clone()
    }

    /// Drops commits whose loss has been judged, so that later rounds do not find them again.
    pub fn forget(&self, rows: &BTreeSet<u64>) {
        self.ledger
            .lock()
            .unwrap()
            .commits
            .retain(|commit| !rows.contains(&commit.row));
    }

    /// The regions in which the newest attempt has succeeded.
    pub fn writers(&self) -> Vec<usize> {
        let accepts = self.ledger.lock().unwrap().accepts;
        (0..accepts.len())
            .filter(|region| accepts[*region])
            .collect()
    }
}

/// Tries to commit one row. Returns the pause before the next attempt.
fn write_once(server: &Server, session: &mut Option<Session>, ledger: &Mutex<Ledger>) -> f64 {
    let (row, prepares) = {
        let mut ledger = ledger.lock().unwrap();
        ledger.last_row += 1;
        (
            ledger.last_row,
            ledger.prepares > 0 && ledger.last_row.is_multiple_of(3),
        )
    };

    let open = session.take().map_or_else(
        || Session::open(server.product, &server.host.address, "app"),
        Ok,
    );
    let sent = now();
    let committed = open.is_ok_and(|mut open| {
        let result = open.query(&match server.product {
            Product::Valkey => format!("SADD orders {row}"),
            _ if prepares => {
                format!(
                    "BEGIN; INSERT INTO shop.orders VALUES ({row}); PREPARE TRANSACTION '{row}'"
                )
            }
            _ => format!("INSERT INTO shop.orders VALUES ({row})"),
        });

        // A session with a read-only server stays open, as in a connection pool.
        if result
            .as_ref()
            .err()
            .is_none_or(|error| error.contains("read-only") || error.starts_with("READONLY"))
        {
            *session = Some(open);
        }

        result.is_ok()
    });
    let mut ledger = ledger.lock().unwrap();
    ledger.accepts[server.region] = committed;
    if committed {
        ledger.prepares = ledger.prepares.saturating_sub(prepares.into());
        ledger.commits.push(Commit {
            row,
            region: server.region,
            sent,
            acknowledged: now(),
        });
    }

    match (now() < ledger.burst_until, committed) {
        (true, true) => PAUSE_IN_BURST,
        (true, false) if session.is_some() => 4.0 * PAUSE_IN_BURST,
        (_, true) => PAUSE,
        (_, false) if session.is_some() => PAUSE_AFTER_FAILURE,
        // A login costs the server many times as much as a statement.
        (_, false) => 2.0 * PAUSE_AFTER_FAILURE,
    }
}
