//! The stream of changes, as server-sent events.
//!
//! Each event is the difference between what the client has and the newest state. No events are
//! queued, so a slow client skips states, and never falls behind.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use axum::body::{Body, Bytes};
use futures_util::{StreamExt as _, stream};
use pointsman_io::Clock;
use tokio::sync::OwnedSemaphorePermit;

use super::Feed;
use super::listing::{Listing, Listings};

/// The longest silence, so that a client can detect a dead connection.
const HEARTBEAT_EVERY: Duration = Duration::from_secs(5);
const HEARTBEAT: Bytes = Bytes::from_static(b":\n\n");

struct Subscriber {
    feed: Feed,
    listings: Listings,
    /// The version that the client had when it connected.
    resumes: Option<String>,
    sent: Option<Arc<Listing>>,
    _permit: OwnedSemaphorePermit,
}

pub(super) fn body(
    feed: Feed,
    listings: Listings,
    resumes: Option<String>,
    permit: OwnedSemaphorePermit,
) -> Body {
    let subscriber = Subscriber {
        feed,
        listings,
        resumes,
        sent: None,
        _permit: permit,
    };
    let events = stream::unfold(subscriber, |mut it| async move {
        Some((stream::iter(it.next().await?), it))
    });
    Body::from_stream(events.flatten().map(Ok::<_, Infallible>))
}

impl Subscriber {
    /// The parts of the next event; `None` if the client must connect again.
    async fn next(&mut self) -> Option<Vec<Bytes>> {
        let heartbeat = Clock.deadline(HEARTBEAT_EVERY);
        loop {
            let state = self.feed.borrow_and_update().clone();
            if state.is_replaced {
                return None;
            }

            if let Some(event) = state
                .snapshot
                .and_then(|snapshot| self.event(&self.listings.of(snapshot)))
            {
                return Some(event);
            }

            match heartbeat.bound(self.feed.changed()).await {
                Ok(changed) => changed.ok()?,
                Err(_) => return Some(vec![HEARTBEAT]),
            }
        }
    }

    fn event(&mut self, now: &Arc<Listing>) -> Option<Vec<Bytes>> {
        let (kind, data) = match self.sent.replace(Arc::clone(now)) {
            Some(sent) if sent.version() == now.version() => return None,
            Some(sent) => ("change", now.since(&sent)),
            None if self.resumes.as_deref() == Some(now.version()) => return Some(vec![HEARTBEAT]),
            None => ("state", now.whole()),
        };
        Some(vec![
            format!("event: {kind}\nid: {}\ndata: ", now.version()).into(),
            data,
            "\n\n".into(),
        ])
    }
}
