//! Counts the round trips for which clients wait during a planned move.

use std::sync::atomic::{AtomicBool, Ordering::SeqCst};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use super::rejoin::{ON_RETURN, rejoin_stage, start_with};
use crate::common::distance::{Observer, far_away};
use crate::common::replicated::{Setup, postgres};

/// Long enough for all statements of a batch to be sent before the first is answered.
const ONE_WAY: Duration = Duration::from_millis(40);
/// An idle machine needs 31 with both servers together. A busy one may split a batch.
const ROUND_TRIPS_MAX: usize = 38;

/// The requests of each round trip of the sessions that hold a lock.
type RoundTrips = Arc<Mutex<Vec<String>>>;

#[derive(Default)]
struct Session {
    round_trips: RoundTrips,
    holds_lock: AtomicBool,
    /// Shared by all sessions, so that requests to both servers at once count as one round trip.
    is_answered: Arc<AtomicBool>,
}

impl Observer for Session {
    fn on_request(&self, bytes: &[u8]) {
        let text = String::from_utf8_lossy(bytes);
        if text.contains("pg_try_advisory_lock") {
            self.holds_lock.store(true, SeqCst);
        }
        if !self.holds_lock.load(SeqCst) {
            return;
        }

        let mut round_trips = self.round_trips.lock().unwrap();
        if self.is_answered.swap(false, SeqCst) || round_trips.is_empty() {
            round_trips.push(String::new());
        }
        round_trips.last_mut().unwrap().push_str(&text);
    }

    fn on_answer(&self) {
        if self.holds_lock.load(SeqCst) {
            self.is_answered.store(true, SeqCst);
        }
    }
}

/// The first words of some requests.
fn beginning(requests: &str) -> String {
    let words = requests.split(|letter: char| !letter.is_ascii_graphic());
    Vec::from_iter(words.filter(|it| it.len() > 1).take(8)).join(" ")
}

#[test]
fn a_planned_move_needs_few_round_trips_without_a_writer() {
    let mut servers = postgres::<2>(&[]);
    let round_trips = RoundTrips::default();
    let is_answered = Arc::new(AtomicBool::new(false));
    for server in &mut servers {
        let round_trips = round_trips.clone();
        let is_answered = is_answered.clone();
        let relay = far_away(server.port, ONE_WAY, move || Session {
            round_trips: round_trips.clone(),
            is_answered: is_answered.clone(),
            ..Session::default()
        });
        server.reach_at(relay);
    }

    // The distance alone takes most of the usual limits.
    let patient = Setup {
        options: "interval: 3s, timeout: 2500ms",
        single_attempt: Some("1m"),
        ..Setup::default()
    };
    let (world, _hosts) = start_with(&servers, patient, ON_RETURN, &rejoin_stage(""));
    world.order(&["switchover", "--to", "ams"]);
    let execution = world.daemon.get("/v1/executions").to_string();
    assert!(execution.contains("shut down cleanly"), "{execution}");

    let round_trips = round_trips.lock().unwrap();
    let first_with = |text| round_trips.iter().position(|it| it.contains(text)).unwrap();
    let pause = &round_trips[first_with("\" NOLOGIN;")..=first_with("\"written\":true")];
    let mut beginnings = Vec::from_iter(pause.iter().map(|it| beginning(it)));

    // How often the attempt polls depends on the machine.
    beginnings.dedup();
    assert!(beginnings.len() <= ROUND_TRIPS_MAX, "{beginnings:#?}");
}
