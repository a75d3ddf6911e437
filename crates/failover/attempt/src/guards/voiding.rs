//! Keeps the bar of an interrupted attempt from taking effect after its failover has stopped.
//!
//! A later attempt writes its number into the region's key `voided`. Every bar is written only if
//! that key is as its attempt has read it, and names no later attempt of the same stage.

use pointsman_etcd_protocol::messages::{Compare, Expected, Operation, Transaction};
use pointsman_guard::{StoredGuards, VOIDED, Voided};
use pointsman_workflow::{Call, RetryAdvice};

use super::ClusterGuards;
use crate::etcd;
use crate::outcome::{CallResult, not_applied};
use crate::platform::Platform;

impl<P: Platform> ClusterGuards<'_, P> {
    /// Returns `true` if a region has no bar, and no earlier attempt of the call's stage can still
    /// write one.
    pub(crate) async fn void_earlier_bars(&self, region: &str, call: &Call) -> CallResult<bool> {
        let failed = |why: String| {
            not_applied(
                format!("cannot tell whether an earlier attempt has barred {region}: {why}"),
                RetryAdvice::Backoff,
            )
        };

        // Without guards, no attempt writes a bar to etcd.
        if !self.exist().await.map_err(failed)? {
            return Ok(true);
        }

        let text = Voided::text(&call.idempotency_key(), call.attempt);
        let transaction = Transaction {
            when: vec![Compare::new(&self.bar_key(region), Expected::Version(0))],
            ..Transaction::of([Operation::put(self.voided_key(region), text, 0)])
        };
        let done = etcd::write(self.agents, transaction).await;
        Ok(done.map_err(failed)?.succeeded)
    }

    /// The condition that no later attempt voids this call's bar after `stored` was read.
    ///
    /// # Errors
    /// A later attempt has done so already.
    pub(super) fn unless_voided(
        &self,
        region: &str,
        call: &Call,
        stored: &StoredGuards,
    ) -> Result<Compare, String> {
        let key = self.voided_key(region);
        let Some(voided) = &stored.voided else {
            return Ok(Compare::new(&key, Expected::Version(0)));
        };

        if voided.by == call.idempotency_key() && voided.attempt > call.attempt {
            return Err(format!("attempt {} has taken over", voided.attempt));
        }
        Ok(Compare::new(&key, Expected::Revision(voided.revision)))
    }

    fn voided_key(&self, region: &str) -> String {
        format!("{}{VOIDED}", self.prefix_of(region))
    }
}
