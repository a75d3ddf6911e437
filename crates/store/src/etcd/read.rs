//! Reads the store's content, and checks that it continues what a site has seen.

use pointsman_decide::{Feed, KeyChange};
use pointsman_io::etcd::messages::{Page, Pair, Range};
use pointsman_io::etcd::{Client, Refusal, below};

/// Maximum number of keys in one page.
pub(super) const PAGE_KEYS: i64 = 256;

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

/// All keys below a prefix at one revision, and that revision. `limit`: most keys in one page.
pub(super) async fn all(client: &Client, prefix: &str, limit: i64) -> Result<(u64, Vec<KeyChange>), String> {
    let Range { key, end } = below(prefix);
    let (mut page, mut all) = (Page { key, end, limit, revision: 0 }, Vec::new());
    loop {
        let found = client.page(page.clone()).await?;
        if page.revision == 0 {
            page.revision = found.header.map_or(0, |header| header.revision);
        }
        all.extend(found.pairs.iter().map(|pair| change(prefix, pair, true)));
        match found.pairs.last().filter(|_| found.more) {
            Some(last) => page.key = [last.key.as_slice(), &[0]].concat(),
            None => return Ok((page.revision.unsigned_abs(), all)),
        }
    }
}

/// Whether a watch can continue from the feed's position.
pub(super) async fn continues(client: &Client, prefix: &str, feed: &Feed) -> Result<bool, String> {
    let Some(revision) = feed.position().map(u64::cast_signed) else { return Ok(false) };
    for (key, expected) in feed.witnesses() {
        let page = Page { key: format!("{prefix}{key}").into(), end: Vec::new(), limit: 1, revision };
        match client.page(page).await {
            Ok(found) if found.pairs.first().map(|pair| change(prefix, pair, true)).as_ref() == expected => {}
            Ok(_) => return Ok(false),
            Err(why) if matches!(Refusal::of(&why), Some(Refusal::Compacted | Refusal::FutureRevision)) => {
                return Ok(false);
            }
            Err(why) => return Err(why),
        }
    }
    Ok(true)
}
