//! Reads the store's content, and checks that it continues what a site has seen.

use std::time::Duration;

use pointsman_io::Clock;
use pointsman_io::etcd::messages::{Page, Pair, Range};
use pointsman_io::etcd::{Client, EtcdError, EtcdErrorKind, below};
use pointsman_store_protocol::{Feed, KeyChange};

/// Number of keys in the first page.
const FIRST_KEYS: i64 = 256;
/// Pages grow until they reach this size or take this long. Etcd walks through all remaining keys
/// for each page, so small pages would take quadratic time.
const PAGE_OCTETS: usize = 16 << 20;
const PAGE_TIME: Duration = Duration::from_secs(2);

/// The most keys in one page. It shrinks when a page fails, because the link may be too slow for
/// it.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageLimit(i64);

impl PageLimit {
    pub(super) const NONE: Self = Self(i64::MAX);
}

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

/// All keys below a prefix at one revision, and that revision.
pub(super) async fn all(
    client: &Client,
    prefix: &str,
    most: &mut PageLimit,
) -> Result<(u64, Vec<KeyChange>), EtcdError> {
    let Range { key, end } = below(prefix);
    let mut page = Page {
        key,
        end,
        limit: FIRST_KEYS.min(most.0),
        revision: 0,
    };
    let mut all = Vec::new();
    loop {
        let asked = Clock.mono();
        let found = client.page(page.clone()).await.inspect_err(|_| {
            // A connection that fails at once says nothing about the size, unless the page was a
            // large one.
            if Clock.mono().since(asked) >= PAGE_TIME || page.limit > FIRST_KEYS {
                most.0 = (page.limit / 4).max(1);
            }
        })?;
        let octets = found
            .pairs
            .iter()
            .map(|pair| pair.key.len() + pair.value.len())
            .sum();
        page.limit = next_limit(page.limit, octets, Clock.mono().since(asked)).min(most.0);
        if page.revision == 0 {
            page.revision = found.header.map_or(0, |header| header.revision);
        }

        all.extend(found.pairs.iter().map(|pair| change(prefix, pair, true)));
        match found.pairs.last() {
            Some(last) if found.more => page.key = [last.key.as_slice(), &[0]].concat(),
            _ => return Ok((page.revision.unsigned_abs(), all)),
        }
    }
}

/// Whether a watch can continue from the feed's position.
pub(super) async fn continues(
    client: &Client,
    prefix: &str,
    feed: &Feed,
) -> Result<bool, EtcdError> {
    let Some(revision) = feed.position().map(u64::cast_signed) else {
        return Ok(false);
    };

    for (key, expected) in feed.witnesses() {
        let page = Page {
            key: format!("{prefix}{key}").into(),
            end: Vec::new(),
            limit: 1,
            revision,
        };
        match client.page(page).await {
            Ok(found)
                if found
                    .pairs
                    .first()
                    .map(|pair| change(prefix, pair, true))
                    .as_ref()
                    == expected => {}
            Ok(_) => return Ok(false),
            Err(why)
                if matches!(
                    why.kind(),
                    EtcdErrorKind::Compacted | EtcdErrorKind::FutureRevision
                ) =>
            {
                return Ok(false);
            }
            Err(why) => return Err(why),
        }
    }

    Ok(true)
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
