//! Remembers which requests an API server has asked to delay, with status 429 and `Retry-After`.

use std::collections::HashMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use hyper::Method;
use pointsman_base::Mono;
use reqwest::Url;

use crate::Clock;

/// A wrong header must not stop the requests for hours.
const SECONDS_MAX: u64 = 300;

/// Requests that are delayed together: all writes to a server, or the reads of one path. A server
/// also answers 429 for a single kind whose cache it cannot fill.
#[derive(Clone, PartialEq, Eq, Hash, Debug)]
pub(crate) struct Lane(String);

impl Lane {
    pub fn of(server: &Url, method: &Method, path: &str) -> Self {
        let path = if method == Method::GET {
            path.split('?').next()
        } else {
            None
        };
        Self(format!("{server} {}", path.unwrap_or_default()))
    }
}

#[derive(Clone, Default, Debug)]
pub(crate) struct Throttle(Arc<Mutex<HashMap<Lane, Mono>>>);

impl Throttle {
    pub(crate) fn delay(&self, lane: Lane, seconds: Option<u64>) {
        let mut lanes = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let now = Clock.mono();
        lanes.retain(|_, until| *until > now);
        lanes.insert(
            lane,
            now + Duration::from_secs(seconds.unwrap_or(1).clamp(1, SECONDS_MAX)),
        );
    }

    /// How long the next request must wait.
    pub(crate) fn left(&self, lane: &Lane) -> Option<Duration> {
        let until = *self
            .0
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
            .get(lane)?;
        Some(until.since(Clock.mono())).filter(|left| !left.is_zero())
    }
}
