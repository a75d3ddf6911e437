//! Answers repeated orders, and stores the answers to new ones.

use pointsman_base::{Now, Timestamp};
use pointsman_workflow::{Receipt, Record, Subject};

use super::{Answered, Claim, FirstAnswer, displaced};
use crate::journal::Values;
use crate::keys::StateKey;
use crate::{Daemon, OrderKind, OrderRequest, OrderResult};

/// The reply of the workflow engine to an order that concerns no execution.
const DONE: &str = "done";

impl Daemon {
    /// The claim of an order to its key; `None` if it has no key.
    ///
    /// # Errors
    /// The key could not prevent a second execution of this order.
    pub(crate) fn claim(&self, request: &OrderRequest, now: Now) -> Result<Option<Claim>, String> {
        let OrderRequest { order, idempotency_key: Some(key), received } = request else { return Ok(None) };
        if !order.what.takes_idempotency_key() {
            return Err("this order takes no idempotency key: give it without one".to_owned());
        }
        let starts = matches!(
            order.what,
            OrderKind::Run { .. } | OrderKind::Drill { .. } | OrderKind::EndDrill { .. }
        );
        if starts && self.sites.is_none() && self.setup.config.sites.len() > 1 {
            return Err(
                "the sites share no store, so an idempotency key cannot prevent another site from starting \
                        the workflow again: give the order without a key, and at one site only"
                    .to_owned(),
            );
        }
        Ok(Some(Claim::new(key, order, *received, now.wall)))
    }

    /// Whether a request that was just answered has done nothing, because another request has used its key.
    ///
    /// Only the stored answer can tell: two sites can receive the same order before either knows of the other.
    pub fn was_repetition(&self, request: &OrderRequest, now: Now) -> bool {
        let Ok(Some(claim)) = self.claim(&request.legible(), now) else { return false };
        self.first_answer(&claim, now.wall).is_some_and(|first| first.received != claim.received)
    }

    /// The result of an order that was given at this site, if it repeats an earlier one.
    ///
    /// # Errors
    /// The key was used for another order.
    pub(crate) fn repeated(
        &mut self,
        claim: &Claim,
        what: &OrderKind,
        now: Now,
    ) -> Result<Option<OrderResult>, String> {
        match self.local_answer(claim, now.wall) {
            Some(answered) => self.answer_again(claim, answered, what).map(Some),
            None => self.repeated_at_any_site(claim, what, now),
        }
    }

    /// Like [`Self::repeated`], but ignores what this site has carried out without the shared store.
    pub(crate) fn repeated_at_any_site(
        &mut self,
        claim: &Claim,
        what: &OrderKind,
        now: Now,
    ) -> Result<Option<OrderResult>, String> {
        if let Some(answered) = self.shared_answer(claim, now.wall) {
            return self.answer_again(claim, answered, what).map(Some);
        }
        let receipt = self.answers.receipt();
        let waiting = self.answers.waiting.values_mut().find(|(first, _)| first.key == claim.key);
        let Some((first, repetitions)) = waiting else { return Ok(None) };
        claim.check_repeats(&first.fingerprint)?;
        repetitions.push(receipt);
        Ok(Some(OrderResult::Later(receipt)))
    }

    /// Whether an order repeats one that was carried out.
    ///
    /// # Errors
    /// The key was used for another order.
    pub(crate) fn is_repeated(&self, claim: &Claim, now: Now) -> Result<bool, String> {
        let first = self.first_answer(claim, now.wall);
        first.map_or(Ok(false), |first| claim.check_repeats(&first.fingerprint).map(|()| true))
    }

    fn first_answer(&self, claim: &Claim, now: Timestamp) -> Option<Answered> {
        self.local_answer(claim, now).or_else(|| self.shared_answer(claim, now))
    }

    fn local_answer(&self, claim: &Claim, now: Timestamp) -> Option<Answered> {
        let stored = self.answers.local.get(&claim.key).filter(|answered| !answered.is_expired(now));
        stored.cloned().or_else(|| {
            // This site has lost leadership before it could write the answer.
            let (owed, site) = (self.sites.as_ref()?.owed_claim(&claim.key)?, &self.setup.config.site.name);
            let message = format!("the order applies only at {site}; the next leader gets it");
            Some(owed.answered(FirstAnswer::Message(message), now))
        })
    }

    fn shared_answer(&self, claim: &Claim, now: Timestamp) -> Option<Answered> {
        self.sites.as_ref()?.answered(&claim.key).filter(|answered| !answered.is_expired(now))
    }

    fn answer_again(
        &mut self,
        claim: &Claim,
        first: Answered,
        what: &OrderKind,
    ) -> Result<OrderResult, String> {
        claim.check_repeats(&first.fingerprint)?;
        let reply = match first.answer {
            // The first order may not be written yet, so this answer waits for the store too.
            FirstAnswer::Message(message) => {
                return Ok(OrderResult::Done { message, ticket: self.ticket(what).of_repetition() });
            }
            FirstAnswer::Reply(reply) => reply,
            FirstAnswer::Started { workflow, tag, after } => {
                let id = self.engine.started_after(after, &workflow, &tag);
                let gone = || {
                    format!(
                        "the order has started `{workflow}` already, and that execution is no longer stored"
                    )
                };
                id.ok_or_else(gone)?.to_string()
            }
        };
        let receipt = self.answers.receipt();
        self.replies.push((receipt, Ok(reply)));
        Ok(OrderResult::Later(receipt))
    }

    /// Remembers the result of an order that was just carried out.
    pub(crate) fn keep_result(&mut self, claim: &Claim, what: &OrderKind, result: &OrderResult, now: Now) {
        match result {
            OrderResult::Done { message, .. } => {
                self.keep_answer(&claim.key, claim.answered(FirstAnswer::message(message), now.wall));
                self.tie_to_effect(&claim.key, what, now);
            }
            OrderResult::Later(receipt) => {
                drop(self.answers.waiting.insert(*receipt, (claim.clone(), Vec::new())))
            }
            OrderResult::Asked(_) => {}
        }
    }

    fn keep_answer(&mut self, key: &str, answered: Answered) {
        if let Some(sites) = self.sites.as_mut().filter(|sites| sites.leads()) {
            for old in displaced(&sites.all_answered(), answered.at) {
                sites.share_answered(&old, None);
            }
            return sites.share_answered(key, Some(&answered));
        }
        for old in displaced(&self.answers.local, answered.at) {
            self.answers.local.remove(&old);
            self.outbox.remove(old);
        }
        self.outbox.put(key, &answered);
        self.answers.local.insert(key.to_owned(), answered);
    }

    /// The answers that must be written together with the engine's next records.
    pub(crate) fn answers_in_batch(&self, now: Now) -> Values {
        let answers = self.engine.receipts_in_batch().filter_map(|(receipt, record)| {
            let (claim, _) = self.answers.waiting.get(&receipt)?;
            let answer = match record {
                Record::Started(started) => FirstAnswer::Started {
                    workflow: started.plan.workflow.clone(),
                    tag: started.tag.clone(),
                    after: self.head,
                },
                Record::Order(pointsman_workflow::Order {
                    of: Subject::Execution(id) | Subject::Stage { execution: id, .. },
                    ..
                }) => FirstAnswer::Reply(id.to_string()),
                _ => FirstAnswer::Reply(DONE.to_owned()),
            };
            let key =
                if self.sites.is_some() { StateKey::Other(&claim.key).shared() } else { claim.key.clone() };
            Some((key, Some(serde_json::json!(claim.answered(answer, now.wall)))))
        });
        answers.collect()
    }

    /// Replies to an order that the engine has journaled, and to its repetitions.
    pub(crate) fn reply_stored(&mut self, receipt: Receipt, execution: Option<String>, now: Now) {
        // Scripts and callers of webhooks parse this reply.
        let reply = execution.unwrap_or_else(|| DONE.to_owned());
        if let Some((claim, _)) = self.answers.waiting.get(&receipt).cloned() {
            self.keep_answer(&claim.key, claim.answered(FirstAnswer::Reply(reply.clone()), now.wall));
        }
        self.reply(receipt, &Ok(reply));
    }

    /// Replies to an order that has waited for the engine, and to its repetitions.
    pub(crate) fn reply(&mut self, receipt: Receipt, result: &Result<String, String>) {
        let repetitions = self.answers.waiting.remove(&receipt).map(|(_, repetitions)| repetitions);
        let receipts = std::iter::once(receipt).chain(repetitions.into_iter().flatten());
        self.replies.extend(receipts.map(|receipt| (receipt, result.clone())));
    }
}
