//! Finds out when etcd is lost because the certificates of its members expire.

use std::time::Duration;

use futures_util::future::join_all;
use pointsman_base::Timestamp;
use pointsman_config::{EtcdStore, HostPort};
use pointsman_io::{Contact, Net, TrustFiles, watched_server_ends};

const HANDSHAKE_MAX: Duration = Duration::from_secs(5);
/// Hundreds of guards may ask the same members.
const ASK_EVERY: Duration = Duration::from_secs(600);
/// Near the expiry, a renewal must be noticed soon, because a failover asks until then.
const ASK_NEAR_END_EVERY: Duration = Duration::from_secs(20);

/// When the certificate of each member expires; `None` if that is unknown, or far away.
#[derive(Clone, Default)]
pub(super) struct MemberCertificates(Vec<Option<Timestamp>>);

impl MemberCertificates {
    /// Asks the members. One that does not answer keeps its last date.
    pub async fn read_again(self, store: &EtcdStore) -> Self {
        let net = Net::new();
        let login = TrustFiles {
            ca: None,
            identity: store.access.identity.clone(),
        };

        let ask = async |url: &str| {
            if !url.starts_with("https:") {
                return None;
            }
            let member = HostPort::of_url(url)?;
            let mut contact = Contact::new(HANDSHAKE_MAX);
            watched_server_ends(&mut contact, &net, &member, &login)
                .await
                .ok()
        };
        let answers = join_all(store.endpoints.iter().map(|url| ask(url.as_str()))).await;

        let last = |at: usize| self.0.get(at).copied().flatten();
        let ends = answers.into_iter().enumerate();
        Self(
            ends.map(|(at, answer)| answer.unwrap_or(last(at)))
                .collect(),
        )
    }

    /// When too few members are left for a quorum.
    pub fn quorum_ends(&self) -> Option<Timestamp> {
        let mut ends = Vec::from_iter(self.0.iter().flatten().copied());
        ends.sort();

        let spare = self.0.len().checked_sub(self.0.len() / 2 + 1)?;
        ends.get(spare).copied()
    }

    /// How long to wait before the members are asked again.
    pub fn pause(&self, now: Timestamp) -> Duration {
        if self
            .quorum_ends()
            .is_some_and(|it| it < now + 2 * ASK_EVERY)
        {
            ASK_NEAR_END_EVERY
        } else {
            ASK_EVERY
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_quorum_ends_with_the_first_member_that_it_cannot_spare() {
        let at = |second| Timestamp::from_second(second).ok();
        let ends =
            |members: &[Option<Timestamp>]| MemberCertificates(members.to_vec()).quorum_ends();

        assert_eq!(ends(&[]), None);
        assert_eq!(ends(&[at(5)]), at(5));
        assert_eq!(ends(&[at(7), at(5)]), at(5));
        assert_eq!(ends(&[at(9), at(5), at(7)]), at(7));
        assert_eq!(ends(&[None, at(5), None]), None);
    }
}
