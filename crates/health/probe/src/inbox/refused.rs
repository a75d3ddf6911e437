//! Counts refused messages, so that a check's status can show why reports are missing.

use std::time::Duration;

use pointsman_base::{Mono, show_span};

/// Refusals since a message was last accepted.
#[derive(Clone, Default, Debug)]
pub(super) struct Refusals(Option<Refused>);

#[derive(Clone, Debug)]
struct Refused {
    times: u64,
    at: Mono,
    description: String,
}

impl Refusals {
    /// Adds a refusal.
    pub(super) fn note(&mut self, description: &str, now: Mono) {
        let times = self
            .0
            .as_ref()
            .map_or(0, |refused| refused.times)
            .saturating_add(1);
        self.0 = Some(Refused {
            times,
            at: now,
            description: description.to_owned(),
        });
    }

    /// Whether there were none.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_none()
    }

    /// Clears them, because a message was accepted.
    pub(super) fn forget(&mut self) {
        self.0 = None;
    }

    /// Formats them as "; 3 refused since, the last 2s ago: …"; empty if there were none.
    pub(super) fn describe(&self, now: Mono) -> String {
        match &self.0 {
            Some(Refused {
                times,
                at,
                description,
            }) => {
                format!(
                    "; {times} refused since, the last {} ago: {description}",
                    show_age(now.since(*at))
                )
            }
            None => String::new(),
        }
    }
}

/// Formats a duration in whole seconds, which is enough for ages.
pub(super) fn show_age(span: Duration) -> String {
    show_span(Duration::from_secs(span.as_secs()))
}
