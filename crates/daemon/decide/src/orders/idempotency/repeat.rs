//! Replies to repeated orders, and stores the replies to new ones.

use pointsman_base::{Now, Timestamp};
use pointsman_order::{
    Accepted, AcceptedKind, Order, OrderKind, OrderRequest, Refused, RefusedKind, Reply,
};
use pointsman_routing::Setup;
use pointsman_store_protocol::{StateKey, Values};
use pointsman_workflow::{Engine, ExecutionOrder, Receipt, Record, Subject};

use super::{CacheEntry, FirstReply, KeyClaim, ReplyCache, keys_to_evict, prefix_and_limit};
use crate::orders::reply::Replies;
use crate::storage::{Pending, Storage};

/// The reply of the workflow engine to an order that concerns no execution.
const DONE: &str = "done";

impl Storage {
    /// The claim of an order to the idempotency key that its client has chosen; `None` if it has no
    /// key.
    ///
    /// # Errors
    /// The key could not prevent a second execution of this order.
    pub(crate) fn claim(
        &self,
        setup: &Setup,
        request: &OrderRequest,
        now: Now,
    ) -> Result<Option<KeyClaim>, Refused> {
        let OrderRequest {
            order,
            idempotency_key: Some(key),
            received,
        } = request
        else {
            return Ok(None);
        };

        if !order.what.takes_idempotency_key() {
            return Err(RefusedKind::Invalid
                .because("this order takes no idempotency key: give it without one"));
        }

        let starts_workflow = matches!(
            order.what,
            OrderKind::Run { .. } | OrderKind::Drill { .. } | OrderKind::EndDrill { .. }
        );
        if starts_workflow && !self.is_shared() && setup.config.sites.len() > 1 {
            return Err(RefusedKind::Invalid.because(
                "the sites share no store, so an idempotency key cannot prevent another site from \
                 starting the workflow again: give the order without a key, and at one site only",
            ));
        }

        Ok(Some(KeyClaim::chosen(key, order, *received, now.wall)))
    }

    /// Generates a claim for an order without a key. Returns `None` if no site would repeat the
    /// order.
    pub(crate) fn generate_claim(
        &self,
        setup: &Setup,
        rng: &mut fastrand::Rng,
        order: &Order,
        now: Now,
    ) -> Option<KeyClaim> {
        if !self.is_shared() || !order.what.takes_idempotency_key() {
            return None;
        }

        let site = &setup.config.site.name;
        Some(KeyClaim::generated(site, rng.u64(..), order, now.wall))
    }

    fn shared_entry(&self, claim: &KeyClaim, now: Timestamp) -> Option<CacheEntry> {
        self.sites()?
            .value::<CacheEntry>(StateKey::Other(&claim.key))
            .filter(|entry| !entry.is_expired(now))
    }
}

impl ReplyCache {
    /// Whether a request that is about to get its reply has done nothing, because another request
    /// has used its key.
    ///
    /// Only the stored reply shows this, because two sites can receive the same order before either
    /// knows of the other.
    pub(crate) fn was_repetition(
        &self,
        setup: &Setup,
        storage: &Storage,
        claim: &KeyClaim,
        now: Now,
    ) -> bool {
        self.find_entry(setup, storage, claim, now.wall)
            .is_some_and(|first| first.received != claim.received)
    }

    /// The result of the earlier order with the same key, for an order that was given at this site;
    /// `None` if the key is new.
    ///
    /// # Errors
    /// The key was used for another order.
    pub(crate) fn first_result(
        &self,
        setup: &Setup,
        engine: &Engine,
        storage: &Storage,
        claim: &KeyClaim,
        order: &OrderKind,
        now: Now,
    ) -> Result<Option<Pending>, Refused> {
        let Some(entry) = self.local_entry(setup, storage, claim, now.wall) else {
            return self.first_shared_result(engine, storage, claim, order, now);
        };

        let is_only_here =
            setup.config.sites.len() > 1 && storage.shared_entry(claim, now.wall).is_none();
        let kind = if is_only_here {
            AcceptedKind::Local
        } else {
            AcceptedKind::Stored
        };
        repeat_result(engine, storage, claim, entry, kind, order).map(Some)
    }

    /// Like [`Self::first_result`], but ignores what this site has carried out without the shared
    /// store.
    pub(crate) fn first_shared_result(
        &self,
        engine: &Engine,
        storage: &Storage,
        claim: &KeyClaim,
        order: &OrderKind,
        now: Now,
    ) -> Result<Option<Pending>, Refused> {
        if let Some(entry) = storage.shared_entry(claim, now.wall) {
            return repeat_result(engine, storage, claim, entry, AcceptedKind::Stored, order)
                .map(Some);
        }

        // The first order may still wait for the engine. Its repetition then waits with it.
        let waiting = self
            .waiting
            .iter()
            .find(|(_, first)| first.key == claim.key);
        let Some((receipt, first)) = waiting else {
            return Ok(None);
        };

        claim.check_repeats(&first.fingerprint)?;
        Ok(Some(Pending::Engine(*receipt)))
    }

    /// Whether an order repeats one that was carried out.
    ///
    /// # Errors
    /// The key was used for another order.
    pub(crate) fn is_repeated(
        &self,
        setup: &Setup,
        storage: &Storage,
        claim: &KeyClaim,
        now: Now,
    ) -> Result<bool, Refused> {
        let Some(first) = self.find_entry(setup, storage, claim, now.wall) else {
            return Ok(false);
        };

        claim.check_repeats(&first.fingerprint)?;
        Ok(true)
    }

    fn find_entry(
        &self,
        setup: &Setup,
        storage: &Storage,
        claim: &KeyClaim,
        now: Timestamp,
    ) -> Option<CacheEntry> {
        self.local_entry(setup, storage, claim, now)
            .or_else(|| storage.shared_entry(claim, now))
    }

    /// The entry of an order that this site has carried out without the shared store.
    fn local_entry(
        &self,
        setup: &Setup,
        storage: &Storage,
        claim: &KeyClaim,
        now: Timestamp,
    ) -> Option<CacheEntry> {
        if let Some(entry) = self.local.get(&claim.key)
            && !entry.is_expired(now)
        {
            return Some(entry.clone());
        }

        // This site may have carried out the order as the leader, and lost leadership before it
        // could write the reply. It then still owes the order to the next leader.
        let owed = storage.sites()?.owed_claim(&claim.key)?;
        let site = &setup.config.site.name;
        let message = format!("the order applies only at {site}; the next leader gets it");
        Some(CacheEntry::new(owed, FirstReply::Message(message), now))
    }

    /// Stores a reply. The leader writes it to the shared store, and any other site to its own.
    fn insert(
        &mut self,
        storage: &mut Storage,
        claim: &KeyClaim,
        reply: FirstReply,
        now: Timestamp,
    ) {
        let entry = CacheEntry::new(claim, reply, now);
        let (prefix, limit) = prefix_and_limit(claim);

        if let Some(sites) = storage.leader_mut() {
            for key in keys_to_evict(&sites.values_below(prefix), limit, now) {
                sites.share(StateKey::Other(&key), None::<&()>);
            }
            sites.share(StateKey::Other(&claim.key), Some(&entry));
            return;
        }

        for key in keys_to_evict(&self.local, limit, now) {
            self.local.remove(&key);
            storage.remove_local(key);
        }
        storage.put_local(&claim.key, &entry);
        self.local.insert(claim.key.clone(), entry);
    }

    /// The replies that must be written together with the engine's next records.
    pub(crate) fn replies_in_batch(&self, engine: &Engine, storage: &Storage, now: Now) -> Values {
        let mut values = Values::new();
        for (receipt, record) in engine.receipts_in_batch() {
            let Some(claim) = self.waiting.get(&receipt) else {
                continue;
            };

            let key = if storage.is_shared() {
                StateKey::Other(&claim.key).shared()
            } else {
                claim.key.clone()
            };
            let entry = CacheEntry::new(claim, reply_to_record(record, storage.head()), now.wall);
            values.push((key, Some(serde_json::json!(entry))));
        }
        values
    }

    /// Replies to an order that the engine has journaled, and to its repetitions.
    pub(crate) fn reply_stored(
        &mut self,
        replies: &mut Replies,
        storage: &mut Storage,
        receipt: Receipt,
        execution: Option<String>,
        now: Now,
    ) {
        // Scripts and callers of webhooks parse this reply, so it has no other text.
        let reply = execution.unwrap_or_else(|| DONE.to_owned());
        if let Some(claim) = self.waiting.remove(&receipt) {
            self.insert(storage, &claim, FirstReply::Reply(reply.clone()), now.wall);
        }
        self.reply(replies, receipt, &Ok(Accepted::stored(reply)));
    }

    /// Replies to an order that has waited for the engine, and to its repetitions.
    pub(crate) fn reply(&mut self, replies: &mut Replies, receipt: Receipt, reply: &Reply) {
        self.waiting.remove(&receipt);
        replies.end_engine_wait(receipt, reply);
    }

    /// Keeps an order's result for its repetitions. Returns whether it has queued a reply, which
    /// must be written together with the order's effect.
    pub(crate) fn note_result(
        &mut self,
        storage: &mut Storage,
        claim: &KeyClaim,
        result: &Pending,
        now: Now,
    ) -> bool {
        match result {
            Pending::Write(accepted, _) => {
                // Only the leader stores the reply for a generated key. If the leader's write has
                // no room for the reply, the time of the order still reveals a repetition.
                let must_store =
                    claim.is_chosen() || (storage.decides() && storage.has_room_for_reply());
                if must_store {
                    let reply = FirstReply::message(&accepted.message);
                    self.insert(storage, claim, reply, now.wall);
                }
                must_store
            }
            Pending::Engine(receipt) => {
                self.waiting.insert(*receipt, claim.clone());
                false
            }
            Pending::OtherSites { .. } | Pending::Leader(_) | Pending::Ready(_) => false,
        }
    }
}

/// The reply to the order that a record journals. `head` is the index of the newest stored record.
fn reply_to_record(record: &Record, head: u64) -> FirstReply {
    match record {
        Record::Started(started) => FirstReply::Started {
            workflow: started.plan.workflow.clone(),
            tag: started.tag.clone(),
            after: head,
        },
        Record::Order(ExecutionOrder {
            of: Subject::Execution(id) | Subject::Stage { execution: id, .. },
            ..
        }) => FirstReply::Reply(id.to_string()),
        _ => FirstReply::Reply(DONE.to_owned()),
    }
}

/// Gives a repeated order the result of the first one.
fn repeat_result(
    engine: &Engine,
    storage: &Storage,
    claim: &KeyClaim,
    first: CacheEntry,
    kind: AcceptedKind,
    order: &OrderKind,
) -> Result<Pending, Refused> {
    claim.check_repeats(&first.fingerprint)?;

    match first.reply {
        // The first order may not be written yet, so this reply waits for the store too.
        FirstReply::Message(message) => {
            let accepted = Accepted {
                kind,
                ..Accepted::stored(message)
            };
            let ticket = storage.ticket(order).of_repetition();
            Ok(Pending::Write(accepted, ticket))
        }
        FirstReply::Reply(reply) => Ok(Pending::Ready(Ok(Accepted::stored(reply)))),
        FirstReply::Started {
            workflow,
            tag,
            after,
        } => {
            let Some(id) = engine.started_after(after, &workflow, &tag) else {
                return Err(Refused::conflict(format!(
                    "the order has started `{workflow}` already, and that execution is no longer \
                     stored"
                )));
            };
            Ok(Pending::Ready(Ok(Accepted::stored(id.to_string()))))
        }
    }
}
