//! A guard's exchange with etcd: it reads its keys, renews its lease, and pauses.

use std::time::Duration;

use pointsman_base::Mono;
use pointsman_etcd_protocol::{EtcdAnswer, EtcdError, EtcdErrorKind, EtcdRequest};

use super::{Guard, Phase};
use crate::exchange::Sent;
use crate::output::{GuardOutput, GuardRequestId};
use crate::patroni::PatroniCluster;
use crate::reading;
use crate::renewal::{Next, Renewal};
use crate::rules::MAY_RUN;
use crate::terms::ASK_MAX;
use crate::trust::Permission;

impl Guard {
    /// The result of [`GuardOutput::Send`].
    pub fn handle_response(
        &mut self,
        id: GuardRequestId,
        response: Result<EtcdAnswer, EtcdError>,
        now: Mono,
    ) {
        let is_denied = matches!(&response, Err(error) if error.kind() == EtcdErrorKind::Permanent);
        if is_denied
            && matches!(self.phase, Phase::Reading { .. })
            && self.recorded_writer.is_asked_for()
        {
            self.recorded_writer.note_denial(now);
            self.begin_read(now);
            return self.advance(now);
        }

        match (self.exchange.receive(id, response), &mut self.phase) {
            (Some(Ok((answer, issued))), Phase::Reading { .. }) => {
                self.begin_renewal(answer, issued, now);
            }
            (Some(Err(error)), Phase::Reading { .. }) => self.read_failed(error.into(), now),
            (Some(result), Phase::Renewing { renewal, .. }) => {
                let response = result
                    .map(|(answer, _)| answer.response)
                    .map_err(String::from);
                let next = renewal.answered(&mut self.state, response);
                self.continue_renewal(next, now);
            }
            _ => {}
        }
        self.advance(now);
    }

    pub(super) fn begin_read(&mut self, now: Mono) {
        self.has_news = false;
        self.recorded_writer.begin_read(now);
        self.phase = Phase::Reading {
            fails_at: now + ASK_MAX,
        };

        let sent = self.state.sent_at(now);
        self.exchange
            .send_repeatedly(self.read_request(sent), self.state.terms.members, sent);
    }

    fn read_request(&self, sent: Sent) -> EtcdRequest {
        EtcdRequest::Transaction(reading::transaction(
            &self.state.terms,
            !sent.is_permitted(),
            self.recorded_writer.is_asked_for(),
        ))
    }

    pub(super) fn repeat_if_overdue(&mut self, now: Mono) {
        let overdue_after = self.overdue_after(now);
        if self
            .exchange
            .repeats_at(overdue_after)
            .is_none_or(|at| now < at)
        {
            return;
        }

        let sent = self.state.sent_at(now);
        let request = match &self.phase {
            Phase::Reading { .. } => Some(self.read_request(sent)),
            Phase::Renewing { renewal, .. } => renewal.repeated_request(&self.state),
            Phase::Pausing { .. } | Phase::Ended => None,
        };
        if let Some(request) = request {
            self.exchange.repeat_if_due(&request, overdue_after, sent);
        }
    }

    /// The attempts that are under way continue.
    pub(super) fn read_failed(&mut self, why: String, now: Mono) {
        if self.state.held.is_leaving && self.may_leave() {
            self.exchange.output(GuardOutput::RecordRemains(why));
            return self.exit(Ok(()));
        }

        self.note_failure(why);
        self.phase = Phase::Reading {
            fails_at: now + ASK_MAX,
        };
    }

    fn begin_renewal(&mut self, answer: EtcdAnswer, issued: Sent, now: Mono) {
        let read = issued.delayed_by(answer.sent_after);
        // A guard whose permission ran out before the read was sent must see the sites' reports,
        // which this read did not ask for.
        let lacks_reports = issued.is_permitted() && !read.is_permitted();
        let done = match answer.response.done() {
            Ok(done) if !lacks_reports => done,
            _ => return self.begin_read(now),
        };

        let (stored, reading) = reading::interpret(&self.state.terms, &done);
        self.note_record(&reading, now);
        self.positions.note_revision(reading.position.revision);

        let mut permission = self.trust.judge(&reading, read.is_permitted(), now);
        self.follow_forced_order(&stored, &reading, &permission);
        self.set_start_condition();
        if permission == Permission::Granted
            && let Some(why) = self.refusal_of_first_start(&reading)
        {
            permission = Permission::Refused(why);
        }

        self.weigh_stand_down(&reading, &permission, read.is_permitted(), now);
        self.state.note_leases(&stored, now);
        let (renewal, next) = Renewal::begin(&mut self.state, stored, read, permission);
        self.phase = Phase::Renewing {
            renewal: Box::new(renewal),
            fails_at: now + ASK_MAX,
            is_last: self.state.held.is_leaving,
        };
        self.continue_renewal(next, now);
    }

    pub(super) fn continue_renewal(&mut self, next: Next, now: Mono) {
        let sent = self.state.sent_at(now);
        match next {
            Next::Send(request) => self.exchange.send_once(request, sent),
            Next::KeepAlive(lease) => {
                self.exchange.send_repeatedly(
                    EtcdRequest::Renew(lease),
                    self.state.terms.members,
                    sent,
                );
            }
            Next::StartWatchdogAndArm => {
                self.state.may_have_started = true;
                self.report(true, MAY_RUN.to_owned(), now);
                self.exchange.output(GuardOutput::Arm(true));
            }
            Next::Arm(is_armed) => self.exchange.output(GuardOutput::Arm(is_armed)),
            Next::Done(result) => self.end_renewal(result, now),
        }
    }

    pub(super) fn end_renewal(&mut self, result: Result<Permission, String>, now: Mono) {
        let Phase::Renewing {
            renewal, is_last, ..
        } = &self.phase
        else {
            return;
        };
        let read_at = renewal.read_at();
        let is_last = *is_last;
        self.exchange.cancel();
        self.conclude_stand_down();
        if result == Ok(Permission::Granted) && !is_last {
            self.publish_position(now);
        }

        if is_last && self.may_leave() {
            if let Err(why) = result {
                self.exchange.output(GuardOutput::RecordRemains(why));
            }
            return self.exit(Ok(()));
        }

        let terms = &self.state.terms;
        let pause = match &result {
            // The guard was asked to stop during this renewal, and the next one withdraws.
            _ if self.state.held.is_leaving && !is_last => Duration::ZERO,
            // Without a permission, each read includes the sites' large reports, and a bar can last
            // for months.
            Ok(Permission::Barred(_) | Permission::Refused(_))
                if !is_last && !self.state.held.has_earlier_lease =>
            {
                terms.idle_beat()
            }
            Ok(_) => terms.beat(),
            Err(_) => self.overdue_after(now),
        };
        self.phase = Phase::Pausing {
            until: read_at + pause,
        };

        if result == Ok(Permission::Granted) {
            self.patroni = PatroniCluster::default();
        }
        match result {
            Ok(permission) => self
                .state
                .held
                .note_permission(permission, read_at + terms.lease),
            Err(why) => self.note_failure(why),
        }
    }

    fn note_failure(&mut self, why: String) {
        self.trust.interrupt();
        self.state.held.doubt = None;
        self.state.held.trouble = Some(why);
    }
}
