//! Why dynamic updates are refused, and the rate-limited log of those refusals.

use std::collections::HashMap;
use std::time::Duration;

use pointsman_log::warn;
use pointsman_query::update_zone;
use pointsman_serve::UpdateRequest;
use pointsman_wire::{Rcode, ShowName};
use tokio::time::Instant;

/// The parent module's log target, so that operators' filters do not depend on this module's name.
const LOG_TARGET: &str = "pointsman::control::updates";
/// Shortest time between two log lines with the same cause. Any client can cause such lines.
const LOG_EVERY: Duration = Duration::from_secs(1);

/// The kind of reason for which an update was refused.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub(super) enum Cause {
    Unsigned,
    Malformed,
    UnknownKey,
    WrongAlgorithm,
    WrongSecret,
    ClockSkew,
    UnknownZone,
    Overload,
    Timeout,
    /// The zone's rules or content forbid the update, or its order has failed. Holds the response
    /// code.
    Decided(u16),
}

impl Cause {
    fn as_str(self) -> &'static str {
        match self {
            Self::Unsigned => "unsigned",
            Self::Malformed => "malformed",
            Self::UnknownKey => "unknown_key",
            Self::WrongAlgorithm => "wrong_algorithm",
            Self::WrongSecret => "wrong_secret",
            Self::ClockSkew => "clock_skew",
            Self::UnknownZone => "unknown_zone",
            Self::Overload => "overload",
            Self::Timeout => "timeout",
            Self::Decided(code) if code == Rcode::SERVFAIL.0 => "failed",
            Self::Decided(_) => "rejected",
        }
    }
}

/// The log entry for an update that was refused.
pub(super) struct Refusal {
    cause: Cause,
    /// The message of the log line.
    text: String,
    zone: String,
    client: String,
}

impl Refusal {
    pub(super) fn new(request: &UpdateRequest, cause: Cause, why: &str) -> Self {
        const ROOT: &[u8] = &[0];
        let zone = ShowName(update_zone(&request.message).unwrap_or(ROOT)).to_string();
        let client = request.client.to_string();
        Self {
            cause,
            text: format!("an update of {zone} by {client} was refused: {why}"),
            zone,
            client,
        }
    }

    /// The entry for updates that did not fit into the queue. Their zones and clients are unknown.
    pub(super) fn of_dropped(dropped: u64) -> Self {
        Self {
            cause: Cause::Overload,
            text: format!("overload: {dropped} updates were dropped without an answer"),
            zone: String::new(),
            client: String::new(),
        }
    }
}

/// Logs refusals, but at most one for each cause every [`LOG_EVERY`].
#[derive(Default)]
pub(super) struct RefusalLog {
    logged_at: HashMap<Cause, Instant>,
}

impl RefusalLog {
    pub(super) fn log(&mut self, refusal: Refusal) {
        let Refusal {
            cause,
            text,
            zone,
            client,
        } = refusal;
        if let Some(logged_at) = self.logged_at.get(&cause)
            && logged_at.elapsed() < LOG_EVERY
        {
            return;
        }

        warn!(
            target: LOG_TARGET,
            event = "update.refused",
            %zone,
            %client,
            cause = cause.as_str(),
            "{text}"
        );
        self.logged_at.insert(cause, Instant::now());
    }
}
