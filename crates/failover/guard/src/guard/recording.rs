//! What a guard does with the record of the writer, and with its own server's position.

use std::time::Duration;

use pointsman_base::{Mono, Timestamp};
use pointsman_etcd_protocol::EtcdRequest;
use pointsman_stored_state::guards::GuardedLog;

use super::{Guard, Phase};
use crate::activity::ServerActivity;
use crate::output::GuardOutput;
use crate::position::Sign;
use crate::recorded_writer::refusal_because_of;
use crate::role::{GuardedRole, ServerPlacement};
use crate::trust::Reading;

/// No position follows a renewal that has taken this long. If etcd's disk is slow, each write
/// delays the renewals of all guards.
const SLOW_RENEWAL: Duration = Duration::from_secs(2);

impl Guard {
    /// Records where the server's log ends. `at` is the time on the host's wall clock. The position
    /// is published after the next renewal.
    pub fn set_log(&mut self, log: GuardedLog, at: Timestamp, now: Mono) {
        self.positions.note_log(log, at, now);
    }

    pub(super) fn note_sign(&mut self, now: Mono) {
        // A MySQL server keeps its last role until it answers again.
        let is_down = self.state.placement == ServerPlacement::Stopped
            || self
                .activity
                .is_some_and(|it| it != ServerActivity::Running);
        let sign = match self.observed_role {
            _ if is_down => Sign::Down,
            GuardedRole::Writer if self.is_responsive => Sign::Primary,
            GuardedRole::Reader if self.is_responsive => Sign::Reader,
            _ => return,
        };

        if sign == Sign::Primary && self.positions.is_reader() {
            self.recorded_writer.note_promotion(now);
        }
        self.positions.note_sign(sign);
    }

    /// Applies the record that a read has found.
    pub(super) fn note_record(&mut self, reading: &Reading, now: Mono) {
        if let Some(until) = self.trust.rollback_shows_by(reading, now) {
            self.recorded_writer.note_rollback(reading, until);
        }
        if let Some(record) = self.recorded_writer.note_reading(reading, now) {
            self.exchange.output(GuardOutput::PassOnRecord(record));
        }
        self.state.is_record_denied = self.recorded_writer.is_denied();
    }

    /// The service manager must learn of a new record before the guard lets the server start.
    pub(super) fn set_start_condition(&mut self) {
        // Under Patroni, the files at the unit's start do not say which role the server will get.
        let terms = &self.state.terms;
        let refuses = !terms.is_under_patroni
            && !self.state.held.is_forced
            && self.recorded_writer.refusal(terms).is_some();
        if refuses != self.refuses_primary {
            self.refuses_primary = refuses;
            self.exchange.output(GuardOutput::RefusePrimary(refuses));
        }
    }

    /// Whether the service manager would refuse to start the server as it is.
    pub(super) fn is_start_refused(&self) -> bool {
        self.refuses_primary && self.state.role == GuardedRole::Writer
    }

    /// Why this process must not let its stopped server start; `None` if it may, or already has.
    pub(super) fn refusal_of_first_start(&self, reading: &Reading) -> Option<String> {
        let state = &self.state;
        let would_be_primary = if state.terms.is_under_patroni {
            self.patroni.is_primary_cluster()
        } else {
            state.role == GuardedRole::Writer
        };

        let waits = state.placement == ServerPlacement::Stopped && !state.may_have_started;
        if !waits || !would_be_primary || state.held.is_forced {
            return None;
        }

        // After an outage of etcd, the record may not have followed an operator's promotion yet.
        let seen_by_site = || {
            let region = reading.writer_elsewhere.as_ref()?;
            (!reading.overridden).then(|| refusal_because_of(region, &state.terms))
        };
        self.recorded_writer
            .refusal(&state.terms)
            .or_else(seen_by_site)
    }

    /// Call this when a renewal has given the permission.
    pub(super) fn publish_position(&mut self, now: Mono) {
        let Phase::Renewing { renewal, .. } = &self.phase else {
            return;
        };
        if !self.state.held.vouches || now.since(renewal.read_at()) >= SLOW_RENEWAL {
            return;
        }

        let terms = &self.state.terms;
        let has_other_writer = self.recorded_writer.other(terms).is_some();
        if let Some(change) = self
            .positions
            .change(terms, renewal.stored(), has_other_writer)
        {
            let request = EtcdRequest::Transaction(change);
            self.exchange.output(GuardOutput::Publish(request));
        }
    }
}
