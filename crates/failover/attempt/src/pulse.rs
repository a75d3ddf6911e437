//! Detects whether messages arrive on a standby's connection. One attempt may be too short to see a
//! message, so the first observation is kept for the later attempts of a stage.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_promotion::{ServerId, Stream};

/// How long after its timeout a standby may take to close a silent connection.
const CLOSES_WITHIN: Duration = Duration::from_secs(2);
/// The maximum number of connections that are remembered.
const REMEMBERED_MAX: usize = 1000;

/// One observation of a connection.
#[derive(Clone, Copy, PartialEq, Debug)]
pub struct Pulse {
    /// Changes if the standby connects again.
    pub connection: i32,
    /// Grows with every message; `None` if it is not visible.
    pub counter: Option<f64>,
}

/// The observations of each connection, by stage and standby.
#[derive(Clone, Default, Debug)]
pub(crate) struct Pulses(Arc<Mutex<HashMap<(String, ServerId), Observed>>>);

#[derive(Clone, Copy, Debug)]
struct Observed {
    first: (Pulse, Mono),
    /// The last change, and when it was seen.
    last: (Pulse, Mono),
}

impl Pulses {
    /// Completes a stream with what the comparison of `pulse` with earlier observations shows.
    pub(super) fn compare(
        &self,
        key: (String, ServerId),
        pulse: Pulse,
        now: Mono,
        stream: &mut Stream,
    ) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() > REMEMBERED_MAX {
            all.clear();
        }

        let observed = all.entry(key).or_insert(Observed {
            first: (pulse, now),
            last: (pulse, now),
        });
        if observed.last.0 != pulse {
            observed.last = (pulse, now);
        }

        let (first, since) = observed.first;
        let arrived = match first.counter.zip(pulse.counter) {
            Some((first, last)) => last > first,
            // A standby that receives nothing closes the connection in time.
            None => !stream.timeout.is_zero() && now.since(since) > stream.timeout + CLOSES_WITHIN,
        };

        // A new connection shows that the sender has accepted it.
        stream.active = arrived || first.connection != pulse.connection;

        // MySQL counts messages, and does not say when the last one came.
        stream.silent_for = stream
            .silent_for
            .or(pulse.counter.map(|_| now.since(observed.last.1)));
    }
}
