//! Answers repeated orders, and stores the answers to new ones.

use pointsman_base::{Now, Timestamp};
use pointsman_order::{
    Accepted, AcceptedKind, Order, OrderKind, OrderRequest, Refused, RefusedKind, Reply,
};
use pointsman_routing::Setup;
use pointsman_store_protocol::{StateKey, Values};
use pointsman_workflow::{Engine, Receipt, Record, Subject};

use super::{Answered, FirstAnswer, KeyClaim, displaced};
use crate::orders::idempotency::Answers;
use crate::orders::reply::Replies;
use crate::storage::Pending;
use crate::storage::Storage;

/// The reply of the workflow engine to an order that concerns no execution.
const DONE: &str = "done";

impl Storage {
    /// The claim of an order to its key; `None` if it has no key.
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

        let starts = matches!(
            order.what,
            OrderKind::Run { .. } | OrderKind::Drill { .. } | OrderKind::EndDrill { .. }
        );
        if starts && !self.is_shared() && setup.config.sites.len() > 1 {
            return Err(RefusedKind::Invalid.because(
                "the sites share no store, so an idempotency key cannot prevent another site from \
                 starting the workflow again: give the order without a key, and at one site only",
            ));
        }

        Ok(Some(KeyClaim::chosen(key, order, *received, now.wall)))
    }

    /// The claim of an order without a key; `None` if no site would repeat the order.
    pub(crate) fn generate_claim(
        &self,
        setup: &Setup,
        rng: &mut fastrand::Rng,
        order: &Order,
        now: Now,
    ) -> Option<KeyClaim> {
        (self.is_shared() && order.what.takes_idempotency_key())
            .then(|| KeyClaim::generated(&setup.config.site.name, rng.u64(..), order, now.wall))
    }

    fn shared_answer(&self, claim: &KeyClaim, now: Timestamp) -> Option<Answered> {
        self.sites()?
            .value::<Answered>(StateKey::Other(&claim.key))
            .filter(|answered| !answered.is_expired(now))
    }
}

impl Answers {
    /// Whether a request that was just answered has done nothing, because another request has used
    /// its key.
    ///
    /// Only the stored answer can tell: two sites can receive the same order before either knows of
    /// the other.
    pub(crate) fn was_repetition(
        &self,
        setup: &Setup,
        storage: &Storage,
        claim: &KeyClaim,
        now: Now,
    ) -> bool {
        self.first_answer(setup, storage, claim, now.wall)
            .is_some_and(|first| first.received != claim.received)
    }

    /// The result of an order that was given at this site, if it repeats an earlier one.
    ///
    /// # Errors
    /// The key was used for another order.
    pub(crate) fn repeated(
        &self,
        setup: &Setup,
        engine: &Engine,
        storage: &Storage,
        claim: &KeyClaim,
        what: &OrderKind,
        now: Now,
    ) -> Result<Option<Pending>, Refused> {
        match self.local_answer(setup, storage, claim, now.wall) {
            Some(answered) => {
                let is_local = setup.config.sites.len() > 1
                    && storage.shared_answer(claim, now.wall).is_none();
                let kind = if is_local {
                    AcceptedKind::Local
                } else {
                    AcceptedKind::Stored
                };
                answer_again(engine, storage, claim, answered, kind, what).map(Some)
            }
            None => self.repeated_at_any_site(engine, storage, claim, what, now),
        }
    }

    /// Like [`Self::repeated`], but ignores what this site has carried out without the shared
    /// store.
    pub(crate) fn repeated_at_any_site(
        &self,
        engine: &Engine,
        storage: &Storage,
        claim: &KeyClaim,
        what: &OrderKind,
        now: Now,
    ) -> Result<Option<Pending>, Refused> {
        if let Some(answered) = storage.shared_answer(claim, now.wall) {
            return answer_again(engine, storage, claim, answered, AcceptedKind::Stored, what)
                .map(Some);
        }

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
        let first = self.first_answer(setup, storage, claim, now.wall);
        first.map_or(Ok(false), |first| {
            claim.check_repeats(&first.fingerprint).map(|()| true)
        })
    }

    fn first_answer(
        &self,
        setup: &Setup,
        storage: &Storage,
        claim: &KeyClaim,
        now: Timestamp,
    ) -> Option<Answered> {
        self.local_answer(setup, storage, claim, now)
            .or_else(|| storage.shared_answer(claim, now))
    }

    fn local_answer(
        &self,
        setup: &Setup,
        storage: &Storage,
        claim: &KeyClaim,
        now: Timestamp,
    ) -> Option<Answered> {
        let stored = self
            .local
            .get(&claim.key)
            .filter(|answered| !answered.is_expired(now));
        stored.cloned().or_else(|| {
            // This site has lost leadership before it could write the answer.
            let owed = storage.sites()?.owed_claim(&claim.key)?;
            let site = &setup.config.site.name;
            let message = format!("the order applies only at {site}; the next leader gets it");
            Some(Answered::new(owed, FirstAnswer::Message(message), now))
        })
    }

    fn keep_answer(
        &mut self,
        storage: &mut Storage,
        claim: &KeyClaim,
        answer: FirstAnswer,
        now: Timestamp,
    ) {
        let answered = Answered::new(claim, answer, now);
        let (prefix, limit) = super::pool(claim);
        if let Some(sites) = storage.leader_mut() {
            for old in displaced(&sites.values_below(prefix), limit, now) {
                sites.share(StateKey::Other(&old), None::<&()>);
            }
            return sites.share(StateKey::Other(&claim.key), Some(&answered));
        }

        for old in displaced(&self.local, limit, now) {
            self.local.remove(&old);
            storage.remove_local(old);
        }

        storage.put_local(&claim.key, &answered);
        self.local.insert(claim.key.clone(), answered);
    }

    /// The answers that must be written together with the engine's next records.
    pub(crate) fn answers_in_batch(&self, engine: &Engine, storage: &Storage, now: Now) -> Values {
        let answers = engine.receipts_in_batch().filter_map(|(receipt, record)| {
            let claim = self.waiting.get(&receipt)?;
            let answer = match record {
                Record::Started(started) => FirstAnswer::Started {
                    workflow: started.plan.workflow.clone(),
                    tag: started.tag.clone(),
                    after: storage.head(),
                },
                Record::Order(pointsman_workflow::ExecutionOrder {
                    of: Subject::Execution(id) | Subject::Stage { execution: id, .. },
                    ..
                }) => FirstAnswer::Reply(id.to_string()),
                _ => FirstAnswer::Reply(DONE.to_owned()),
            };

            let key = if storage.is_shared() {
                StateKey::Other(&claim.key).shared()
            } else {
                claim.key.clone()
            };
            Some((
                key,
                Some(serde_json::json!(Answered::new(claim, answer, now.wall))),
            ))
        });
        answers.collect()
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
        // Scripts and callers of webhooks parse this reply.
        let reply = execution.unwrap_or_else(|| DONE.to_owned());
        if let Some(claim) = self.waiting.remove(&receipt) {
            self.keep_answer(storage, &claim, FirstAnswer::Reply(reply.clone()), now.wall);
        }
        self.reply(replies, receipt, &Ok(Accepted::stored(reply)));
    }

    /// Replies to an order that has waited for the engine, and to its repetitions.
    pub(crate) fn reply(&mut self, replies: &mut Replies, receipt: Receipt, reply: &Reply) {
        self.waiting.remove(&receipt);
        replies.end_engine_wait(receipt, reply);
    }

    /// Keeps an order's result for its repetitions. Returns whether it must be written together
    /// with the order's effect.
    pub(crate) fn note_result(
        &mut self,
        storage: &mut Storage,
        claim: &KeyClaim,
        result: &Pending,
        now: Now,
    ) -> bool {
        match result {
            // Only a leader is asked for a generated key. Without room, the order's time alone
            // prevents a repetition.
            Pending::Write(..)
                if !(claim.is_chosen() || (storage.decides() && storage.has_room_for_answer())) => {
            }
            Pending::Write(accepted, _) => {
                self.keep_answer(
                    storage,
                    claim,
                    FirstAnswer::message(&accepted.message),
                    now.wall,
                );
                return true;
            }
            Pending::Engine(receipt) => drop(self.waiting.insert(*receipt, claim.clone())),
            Pending::Sites(..) | Pending::Leader(_) | Pending::Nothing(_) => {}
        }
        false
    }
}

fn answer_again(
    engine: &Engine,
    storage: &Storage,
    claim: &KeyClaim,
    first: Answered,
    kind: AcceptedKind,
    what: &OrderKind,
) -> Result<Pending, Refused> {
    claim.check_repeats(&first.fingerprint)?;
    let reply = match first.answer {
        // The first order may not be written yet, so this answer waits for the store too.
        FirstAnswer::Message(message) => {
            let accepted = Accepted {
                kind,
                ..Accepted::stored(message)
            };
            return Ok(Pending::Write(
                accepted,
                storage.ticket(what).of_repetition(),
            ));
        }
        FirstAnswer::Reply(reply) => reply,
        FirstAnswer::Started {
            workflow,
            tag,
            after,
        } => {
            let id = engine.started_after(after, &workflow, &tag);
            let gone = || {
                format!(
                    "the order has started `{workflow}` already, and that execution is no longer \
                     stored"
                )
            };
            id.ok_or_else(gone).map_err(Refused::conflict)?.to_string()
        }
    };

    Ok(Pending::Nothing(Ok(Accepted::stored(reply))))
}
