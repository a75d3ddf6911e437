//! Takes back the orders that this site has forwarded and that no leader has answered.

use std::time::Duration;

use pointsman_base::{Mono, Now};
use pointsman_order::Refused;
use pointsman_sites::{ForwardedOrder, LEADER_WAIT, UNCONFIRMED};

use crate::daemon::Daemon;
use crate::storage::Pending;

impl Daemon {
    /// Withdraws the orders that have waited too long, and those that an earlier leader took
    /// without replying. Then forwards again the orders that this site has applied alone.
    pub(in crate::daemon) fn withdraw_unanswered(&mut self, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        let etcd = self.setup.config.store.etcd.as_ref();
        let timeout = etcd.map_or(Duration::ZERO, |etcd| etcd.lease) + LEADER_WAIT;
        let orphans = sites.take_unanswerable_orders();
        self.withdraw_orders(
            |key, forwarded_at| {
                orphans.contains_key(key) || now.mono.since(forwarded_at) >= timeout
            },
            now,
        );

        if let Some(sites) = self.storage.sites_mut() {
            sites.forward_owed_orders(now);
        }
    }

    /// Withdraws all forwarded orders, because no leader can reply now.
    pub(in crate::daemon) fn withdraw_all_orders(&mut self, now: Now) {
        self.withdraw_orders(|_, _| true, now);
    }

    /// Stops waiting for the leader's replies. `is_withdrawn` selects orders by their key and the
    /// time at which they were forwarded.
    fn withdraw_orders(&mut self, is_withdrawn: impl Fn(&str, Mono) -> bool, now: Now) {
        let Some(sites) = self.storage.sites_mut() else {
            return;
        };

        for (key, handed) in sites.withdraw(is_withdrawn) {
            // An order that this site has applied alone has had its reply already.
            if handed.alone_since.is_some() {
                continue;
            }

            let next = self
                .continue_unanswered(&handed, now)
                .unwrap_or_else(Pending::from);
            self.replies.end_leader_wait(&key, next);
        }
    }

    /// Decides what becomes of an order that no leader has answered. If the shared state has its
    /// result, that is the reply. Otherwise an order on traffic is applied at this site alone,
    /// unless it could replace a later order.
    fn continue_unanswered(
        &mut self,
        handed: &ForwardedOrder,
        now: Now,
    ) -> Result<Pending, Refused> {
        if let Some(claim) = handed.claim()
            && let Some(mut first) = self.first_shared_result(claim, &handed.order.what, now)?
        {
            if let Pending::Write(accepted, _) = &mut first {
                accepted.message.push_str(UNCONFIRMED);
            }
            return Ok(first);
        }

        let may_apply_alone = self
            .storage
            .sites()
            .is_some_and(|sites| sites.may_apply_alone(handed));
        if !may_apply_alone {
            return Err(Refused::outcome_unknown("no leader has answered"));
        }

        let given_at = handed.given.unwrap_or(now.wall);
        self.carry_out_own_order(&handed.order, handed.claim(), given_at, now)
    }
}
