//! Notifies the channels while the shared store lacks state that the sites have.

use std::time::Duration;

use pointsman_base::Now;
use pointsman_sites::{RECOVERY_INCIDENT, Sites};

use crate::incidents::{Condition, Finding, Incidents, Message, Opening, Reporter, Source};

/// Reports a recovery that waits for an operator.
pub(crate) struct StoreRecovery<'a> {
    /// `None` if the site no longer shares a store.
    pub sites: Option<&'a Sites>,
    pub now: Now,
}

impl<'a> Reporter for StoreRecovery<'a> {
    /// The state of the recovery.
    type Detail = &'a str;

    const SOURCE: Source = Source::Store;

    fn findings(&self, _: &Incidents) -> Vec<Finding<&'a str>> {
        let overdue = self.sites.and_then(Sites::overdue_recovery);
        Vec::from_iter(overdue.map(|it| Finding::new(Condition::StoreBehind, Duration::ZERO, it)))
    }

    /// After a restart, only the store's content can show that it is no longer behind.
    fn is_undecided(&self, _: &Condition) -> bool {
        self.sites
            .is_some_and(|sites| sites.is_recovering() || !sites.has_joined())
    }

    fn describe(&self, due: &[Finding<&'a str>]) -> Option<Opening> {
        Some(Opening {
            incident: RECOVERY_INCIDENT.to_owned(),
            since: self.now.wall,
            message: Message::new(
                "behind",
                format!("No failover can start: {}.", due.first()?.detail),
            ),
        })
    }

    fn describe_end(&self, _: &[Condition]) -> Message {
        let text = match self.sites {
            Some(sites) => sites.describe_restored_state(),
            None => "This site no longer uses the shared store.".to_owned(),
        };
        Message::new("restored", text)
    }
}
