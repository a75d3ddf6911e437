//! Decides when a request is sent again, and over which connections.
//!
//! After a partition, a connection with unacknowledged data is in TCP's exponential backoff: if the
//! partition lasted 7 s, the next retransmission can be 6 s away. A new connection works at once.
//! So a request that is overdue is also sent over new connections, again and again, and the first
//! answer counts.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::Mono;

use crate::error::EtcdError;

/// The connection over which a request is sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConnectionChoice {
    /// The connection that has answered last. The request fails at once if there is none.
    Kept,
    /// The same connection, for a request that must be sent only once. etcd's refusal of such a
    /// request says nothing about the connection, so it stays in use.
    KeptForWrite,
    /// A new connection to the member at this position among the endpoints. If it answers, it
    /// becomes the kept connection.
    New(usize),
}

/// A request that does no harm if several members get it, even late.
#[derive(Clone, Debug)]
pub struct Repetition {
    members: usize,
    /// When the newest attempt began; `None` if the next one is due at once.
    last_began: Option<Mono>,
    /// The last error of each member that has failed.
    failures: BTreeMap<usize, EtcdError>,
}

impl Repetition {
    /// A request that is being sent over the kept connection.
    pub fn new(members: usize, now: Mono) -> Self {
        Self {
            members,
            last_began: Some(now),
            failures: BTreeMap::new(),
        }
    }

    /// When the request is next sent to all members.
    pub fn due_at(&self, overdue_after: Duration) -> Mono {
        self.last_began
            .map_or(Mono::default(), |began| began + overdue_after)
    }

    /// The connections over which to send the request now. Earlier attempts continue.
    pub fn take_due(&mut self, now: Mono, overdue_after: Duration) -> Vec<ConnectionChoice> {
        if now < self.due_at(overdue_after) {
            return Vec::new();
        }

        self.last_began = Some(now);
        (0..self.members).map(ConnectionChoice::New).collect()
    }

    /// Records that an attempt has failed.
    pub fn failed(&mut self, connection: ConnectionChoice, error: EtcdError) {
        match connection {
            // The failure of an old connection says little about its member.
            ConnectionChoice::Kept | ConnectionChoice::KeptForWrite => self.last_began = None,
            ConnectionChoice::New(member) => {
                self.failures.insert(member, error);
            }
        }
    }

    /// Whether every member has failed since the last [`Repetition::take_error`].
    pub fn has_failed_everywhere(&self) -> bool {
        self.failures.len() >= self.members
    }

    /// Why there is no answer yet. The request can still be continued afterwards.
    pub fn take_error(&mut self) -> EtcdError {
        let failures = std::mem::take(&mut self.failures);
        if failures.is_empty() {
            return EtcdError::other("etcd does not answer in time");
        }

        let messages: Vec<String> = failures.into_values().map(String::from).collect();
        EtcdError::other(messages.join("; "))
    }
}

#[cfg(test)]
mod tests {
    use super::ConnectionChoice::{Kept, New};
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn an_overdue_request_goes_to_all_members_again_and_again() {
        let mut request = Repetition::new(2, Mono(SECOND));
        let sent = [1500, 2000, 2999, 3000]
            .map(|millis| request.take_due(Mono(Duration::from_millis(millis)), SECOND));
        assert_eq!(
            sent,
            [vec![], vec![New(0), New(1)], vec![], vec![New(0), New(1)]]
        );
    }

    #[test]
    fn only_new_connections_count_against_their_members() {
        let mut request = Repetition::new(1, Mono(SECOND));
        request.failed(Kept, EtcdError::other("closed"));
        assert!(!request.has_failed_everywhere());
        assert_eq!(request.take_due(Mono(SECOND), SECOND), [New(0)]);

        request.failed(New(0), EtcdError::other("refused"));
        assert!(request.has_failed_everywhere());
        assert_eq!(request.take_error().to_string(), "refused");
        assert!(!request.has_failed_everywhere());
    }
}
