//! The one request to etcd that a guard waits for, with all of its attempts.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_etcd_protocol::{ConnectionChoice, EtcdAnswer, EtcdError, EtcdRequest, Repetition};

use super::output::{GuardOutput, GuardRequestId};

/// The guard's outputs, and the request that is under way.
#[derive(Debug, Default)]
pub(super) struct Exchange {
    outputs: VecDeque<GuardOutput>,
    last_id: u64,
    attempts: BTreeMap<GuardRequestId, Attempt>,
    /// `None` for a request that is sent only once.
    repetition: Option<Repetition>,
}

#[derive(Clone, Copy, Debug)]
struct Attempt {
    connection: ConnectionChoice,
    sent: Sent,
}

/// The circumstances in which an attempt was sent.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sent {
    /// A permission that follows from the answer counts from this time.
    pub at: Mono,
    /// The end of the guard's permission to write, as it was known then.
    pub permitted_until: Option<Mono>,
}

impl Sent {
    /// Whether the permission had not run out when the attempt was sent.
    pub fn is_permitted(self) -> bool {
        self.permitted_until.is_some_and(|until| self.at < until)
    }

    pub fn delayed_by(self, delay: Duration) -> Self {
        Self {
            at: self.at + delay,
            ..self
        }
    }
}

impl Exchange {
    pub fn output(&mut self, output: GuardOutput) {
        self.outputs.push_back(output);
    }

    pub fn next_output(&mut self) -> Option<GuardOutput> {
        self.outputs.pop_front()
    }

    /// Sends a request once, over the connection that has just answered.
    pub fn send_once(&mut self, request: EtcdRequest, sent: Sent) {
        self.cancel();
        self.send(ConnectionChoice::KeptForWrite, request, sent);
    }

    /// Sends a request that [`Exchange::repeat_if_due`] may send again.
    pub fn send_repeatedly(&mut self, request: EtcdRequest, members: usize, sent: Sent) {
        self.cancel();
        self.send(ConnectionChoice::Kept, request, sent);
        self.repetition = Some(Repetition::new(members, sent.at));
    }

    /// When a repeated request is sent again.
    pub fn repeats_at(&self, overdue_after: Duration) -> Option<Mono> {
        Some(self.repetition.as_ref()?.due_at(overdue_after))
    }

    /// Sends an overdue request to all members.
    pub fn repeat_if_due(&mut self, request: &EtcdRequest, overdue_after: Duration, sent: Sent) {
        let Some(repetition) = &mut self.repetition else {
            return;
        };
        for connection in repetition.take_due(sent.at, overdue_after) {
            self.send(connection, request.clone(), sent);
        }
    }

    /// Returns the result of the request once there is one: its first answer, or the errors of all
    /// members. After such an error, the other attempts of a repeated request continue.
    pub fn receive(
        &mut self,
        id: GuardRequestId,
        response: Result<EtcdAnswer, EtcdError>,
    ) -> Option<Result<(EtcdAnswer, Sent), EtcdError>> {
        let attempt = self.attempts.remove(&id)?;
        match (response, &mut self.repetition) {
            (Ok(response), _) => {
                self.cancel();
                Some(Ok((response, attempt.sent)))
            }
            (Err(error), None) => Some(Err(error)),
            (Err(error), Some(repetition)) => {
                repetition.failed(attempt.connection, error);
                repetition
                    .has_failed_everywhere()
                    .then(|| Err(repetition.take_error()))
            }
        }
    }

    /// Why a repeated request has no answer yet.
    pub fn take_error(&mut self) -> Option<EtcdError> {
        self.repetition.as_mut().map(Repetition::take_error)
    }

    /// Forgets the request. A late answer to it is ignored.
    pub fn cancel(&mut self) {
        self.repetition = None;
        if !self.attempts.is_empty() {
            self.attempts.clear();
            self.output(GuardOutput::CancelRequests);
        }
    }

    fn send(&mut self, connection: ConnectionChoice, request: EtcdRequest, sent: Sent) {
        self.last_id += 1;
        let id = GuardRequestId(self.last_id);
        self.attempts.insert(id, Attempt { connection, sent });
        self.output(GuardOutput::Send {
            id,
            connection,
            request,
        });
    }
}
