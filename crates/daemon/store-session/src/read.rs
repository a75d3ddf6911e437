//! Reads the store's content in pages.

use std::time::Duration;

use pointsman_etcd_protocol::below;
use pointsman_etcd_protocol::messages::{Found, Page, Pair, Range};
use pointsman_store_protocol::KeyChange;

/// Number of keys in the first page.
const FIRST_KEYS: i64 = 256;
/// Pages grow until they reach this size or take this long. Etcd walks through all remaining keys
/// for each page, so small pages would take quadratic time.
const PAGE_OCTETS: usize = 16 << 20;
const PAGE_TIME: Duration = Duration::from_secs(2);

/// The number of keys to ask for after a full page.
fn next_limit(keys: i64, octets: usize, took: Duration) -> i64 {
    let room = (PAGE_OCTETS as f64 / octets as f64).min(PAGE_TIME.div_duration_f64(took));
    // Most of a page's time can be that walk, so a slow page is no reason for smaller ones.
    (keys as f64 * room.clamp(1.0, 8.0)) as i64
}

/// A key below `prefix`, without that prefix. `exists`: it was not deleted.
pub(super) fn change(prefix: &str, pair: &Pair, exists: bool) -> KeyChange {
    let key = String::from_utf8_lossy(&pair.key);
    KeyChange {
        key: key.strip_prefix(prefix).unwrap_or(&key).to_owned(),
        text: exists.then(|| String::from_utf8_lossy(&pair.value).into_owned()),
        revision: pair.revision.unsigned_abs(),
        lease: pair.lease,
    }
}

/// A read of all keys below a prefix at one revision.
#[derive(Debug)]
pub struct PagedRead {
    prefix: String,
    page: Page,
    /// The most keys in one page.
    keys_max: i64,
    content: Vec<KeyChange>,
}

impl PagedRead {
    /// A read that has no page yet. `keys_max`: the most keys in one page, if there is a limit.
    pub fn new(prefix: &str, keys_max: Option<i64>) -> Self {
        let keys_max = keys_max.unwrap_or(i64::MAX);
        let Range { key, end } = below(prefix);
        let page = Page {
            key,
            end,
            limit: FIRST_KEYS.min(keys_max),
            revision: 0,
        };
        Self {
            prefix: prefix.to_owned(),
            page,
            keys_max,
            content: Vec::new(),
        }
    }

    /// The page to ask for.
    pub fn next_page(&self) -> Page {
        self.page.clone()
    }

    /// Adds a page that took this long. After the last page, returns the revision and all keys.
    pub fn add(&mut self, found: &Found, took: Duration) -> Option<(u64, Vec<KeyChange>)> {
        let octets = found
            .pairs
            .iter()
            .map(|pair| pair.key.len() + pair.value.len())
            .sum();
        self.page.limit = next_limit(self.page.limit, octets, took).min(self.keys_max);
        if self.page.revision == 0 {
            self.page.revision = found.header.as_ref().map_or(0, |header| header.revision);
        }

        self.content.extend(
            found
                .pairs
                .iter()
                .map(|pair| change(&self.prefix, pair, true)),
        );
        match found.pairs.last() {
            Some(last) if found.more => {
                self.page.key = [last.key.as_slice(), &[0]].concat();
                None
            }
            _ => Some((
                self.page.revision.unsigned_abs(),
                std::mem::take(&mut self.content),
            )),
        }
    }

    /// The limit for the next read, after a page has failed. The link may be too slow for the page.
    /// A connection that fails at once says nothing about that, unless the page was a large one.
    pub(crate) fn smaller_limit(&self, took: Duration) -> Option<i64> {
        let may_be_too_large = took >= PAGE_TIME || self.page.limit > FIRST_KEYS;
        may_be_too_large.then(|| (self.page.limit / 4).max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_grow_until_they_are_large_or_slow() {
        let fifth_page = |octets: usize, took: Duration| {
            (1..5).fold(FIRST_KEYS, |keys, _| {
                next_limit(keys, keys as usize * octets, took)
            })
        };
        assert_eq!(fifth_page(256, Duration::from_millis(50)), 65_536);
        assert_eq!(fifth_page(1 << 14, Duration::ZERO), 1024);
        assert_eq!(fifth_page(256, PAGE_TIME * 2), FIRST_KEYS);
    }
}
