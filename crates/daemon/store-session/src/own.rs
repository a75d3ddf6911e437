//! Writes the keys of this site's own: its report, its orders and the like.
//!
//! Each write replaces the key `sent/SITE`, and needs the revision that the write before has given
//! it. So a write that is sent twice is applied once, and one that a member delivers late, after
//! the site has continued through another member, is refused. An order would otherwise be carried
//! out again.

use std::collections::BTreeMap;

use pointsman_etcd_protocol::below;
use pointsman_etcd_protocol::messages::{Compare, Done, Expected, Operation, Range, Transaction};
use pointsman_store_protocol::Changes;

/// Maximum number of keys in one write, and the size after which no key is added.
const KEYS_MAX: usize = 60;
const OCTETS_MAX: usize = 256 << 10;

#[derive(Debug, Default)]
pub(super) struct OwnKeys {
    waiting: BTreeMap<String, Option<String>>,
    /// Until it is certain that these are written, they are sent again.
    sending: Changes,
    number: u64,
    /// The revision of `sent/SITE`; 0 if there is none.
    last: i64,
}

impl OwnKeys {
    /// Queues changes, in place of older ones of the same keys.
    pub(super) fn extend(&mut self, changes: Changes) {
        self.waiting.extend(changes);
    }

    /// Drops what ends with the lease. The caller counts orders that were not written as not given,
    /// and reports again.
    pub(super) fn lose(&mut self) {
        self.waiting.retain(|_, text| text.is_none());
        self.sending = Changes::new();
        self.last = 0;
    }

    /// The next write; `None` if nothing waits.
    pub(super) fn transaction(
        &mut self,
        prefix: &str,
        site: &str,
        lease: i64,
    ) -> Option<Transaction> {
        if self.sending.is_empty() {
            let mut octets = 0;
            let next = self.waiting.iter().take(KEYS_MAX).take_while(|(_, text)| {
                let before = octets;
                octets += text.as_ref().map_or(0, String::len);
                before < OCTETS_MAX
            });
            self.sending = next
                .map(|(key, text)| (key.clone(), text.clone()))
                .collect();
            self.sending.first()?;
            self.number += 1;
        }

        let mark = (format!("sent/{site}"), Some(self.mark(lease)));
        let key = format!("{prefix}{}", mark.0);
        Some(Transaction {
            when: vec![Compare::new(&key, Expected::Revision(self.last))],
            then: self
                .sending
                .iter()
                .chain([&mark])
                .map(|change| operation(prefix, change, lease).into())
                .collect(),
            otherwise: vec![Operation::Get(Range::key(key)).into()],
        })
    }

    fn mark(&self, lease: i64) -> String {
        format!("{lease}-{}", self.number)
    }

    /// Processes the answer to [`Self::transaction`].
    pub(super) fn answered(&mut self, done: &Done, lease: i64) {
        let found = done.pairs().next();
        self.last = if done.succeeded {
            done.revision()
        } else {
            found.map_or(0, |mark| mark.revision)
        };

        // An earlier attempt may have succeeded although its answer was lost.
        if done.succeeded || found.is_some_and(|mark| mark.value == self.mark(lease).as_bytes()) {
            let sent = std::mem::take(&mut self.sending);
            // Values that have changed since are written again.
            self.waiting
                .retain(|key, text| !sent.iter().any(|sent| (&sent.0, &sent.1) == (key, text)));
        }
    }
}

/// The operation that makes a change. `lease`: 0 for a key that outlasts this site.
pub(super) fn operation(
    prefix: &str,
    (key, text): &(String, Option<String>),
    lease: i64,
) -> Operation {
    let full = format!("{prefix}{key}");
    match text {
        Some(text) => Operation::put(full, text.clone(), lease),
        None if key.ends_with('/') => Operation::Delete(below(&full)),
        None => Operation::Delete(Range::key(full)),
    }
}
