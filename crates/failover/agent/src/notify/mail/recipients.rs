//! Which recipients still need a mail, and in which order they are tried. This is kept between the
//! attempts to send the mail, so that a retry for one recipient sends no second copy to the others.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, PoisonError};

use lettre::Address;
use pointsman_base::Mono;

/// The maximum number of unfinished mails that are remembered. A mail that is no longer retried
/// stays until it is the oldest.
const UNFINISHED_MAX: usize = 10_000;

/// The result of an attempt for one recipient.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Verdict {
    Accepted,
    /// The server has refused the recipient permanently, with this reply.
    Refused(String),
    /// A later attempt may succeed.
    Deferred(String),
}

#[derive(Clone, Default, Debug)]
struct Recipient {
    verdict: Option<Verdict>,
    tries: u32,
    /// It may have spoiled a transaction for the other recipients, so it gets transactions of its
    /// own.
    is_isolated: bool,
}

impl Recipient {
    fn is_waiting(&self) -> bool {
        matches!(self.verdict, None | Some(Verdict::Deferred(_)))
    }
}

/// The recipients of one mail.
#[derive(Default, Debug)]
pub(super) struct Recipients(BTreeMap<Address, Recipient>);

impl Recipients {
    /// Follows the configuration, which may have been reloaded since the last attempt.
    pub fn limit_to(&mut self, addresses: &[Address]) {
        self.0.retain(|address, _| addresses.contains(address));
        for address in addresses {
            self.0.entry(address.clone()).or_default();
        }
    }

    /// The recipients of each transaction of the next attempt. Those with the fewest tries come
    /// first, so that a recipient for which the server is slow cannot use up the time of every
    /// attempt.
    pub fn transactions(&self) -> Vec<Vec<Address>> {
        let mut waiting = Vec::from_iter(self.0.iter().filter(|(_, it)| it.is_waiting()));
        waiting.sort_by_key(|(_, it)| it.tries);

        let mut shared = Vec::new();
        let mut transactions = Vec::new();
        for (address, recipient) in waiting {
            if recipient.is_isolated {
                transactions.push(vec![address.clone()]);
            } else {
                shared.push(address.clone());
            }
        }

        if !shared.is_empty() {
            transactions.insert(0, shared);
        }

        transactions
    }

    pub fn note(&mut self, address: &Address, verdict: Verdict) {
        let recipient = self.0.entry(address.clone()).or_default();
        recipient.verdict = Some(verdict);
        recipient.tries += 1;
    }

    /// Defers a recipient, and keeps it out of the transactions of the others.
    pub fn isolate(&mut self, address: &Address, why: String) {
        self.note(address, Verdict::Deferred(why));
        self.0.entry(address.clone()).or_default().is_isolated = true;
    }

    pub fn is_any_accepted(&self) -> bool {
        self.0
            .values()
            .any(|it| it.verdict == Some(Verdict::Accepted))
    }

    pub fn is_any_waiting(&self) -> bool {
        self.0.values().any(Recipient::is_waiting)
    }

    /// Each recipient that lacks the mail, with the reason.
    pub fn describe_missing(&self) -> Vec<String> {
        let missing = self.0.iter().filter_map(|(address, it)| match &it.verdict {
            Some(Verdict::Accepted) => None,
            Some(Verdict::Refused(why) | Verdict::Deferred(why)) => {
                Some(format!("{address}: {why}"))
            }
            None => Some(format!("{address}: not sent yet")),
        });
        missing.collect()
    }
}

/// The recipients of the mails that need another attempt, with the time of the last one.
#[derive(Clone, Default, Debug)]
pub(crate) struct UnfinishedMails(Arc<Mutex<HashMap<String, (Recipients, Mono)>>>);

impl UnfinishedMails {
    pub(super) fn take(&self, key: &str) -> Option<Recipients> {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.remove(key).map(|(recipients, _)| recipients)
    }

    pub(super) fn keep(&self, key: String, recipients: Recipients, now: Mono) {
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if all.len() >= UNFINISHED_MAX
            && let Some(oldest) = all
                .iter()
                .min_by_key(|(_, (_, at))| *at)
                .map(|(key, _)| key.clone())
        {
            all.remove(&oldest);
        }

        all.insert(key, (recipients, now));
    }
}
