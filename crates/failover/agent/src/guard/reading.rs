//! Reads all inputs of a guard's decision in one transaction.

use pointsman_io::etcd::messages::{Found, Operation, Result as StepResult};
use pointsman_io::etcd::{Client, EtcdError, below as beginning_with};

use super::trust::{Doubt, Position, Reading};
use super::{Stored, all, key};

/// The sites' keys, below the prefix. Every write of a leader replaces `head`.
const HEAD: &str = "head";
/// Present while a leader writes a site's copy back.
const FILLING: &str = "state/store/filling";
/// Present from the end of that until the bars are rebuilt.
const UNVERIFIED: &str = "state/store/unverified";
/// Prefix of the sites' reports, which end with the sites' leases.
const SITES: &str = "sites/";
/// A report has this field while its site has a newer copy than the store.
const COPY: &str = "copy";

/// `below`: the prefix of the region's keys. `with_sites`: whether to read the sites' reports too.
/// They are large, and do not matter to a guard that has its permission.
pub(super) async fn read(
    client: &Client,
    prefix: &str,
    below: &str,
    with_sites: bool,
) -> Result<(Stored, Reading), EtcdError> {
    let single = [HEAD, FILLING, UNVERIFIED].map(|name| key(format!("{prefix}{name}")));
    let sites = with_sites.then(|| beginning_with(&format!("{prefix}{SITES}")));
    let ranges = single
        .into_iter()
        .chain(sites)
        .chain([beginning_with(below)]);
    let done = client.transact(all(ranges.map(Operation::Get))).await?;
    let pairs = done.steps.into_iter().flat_map(|step| match step.result {
        Some(StepResult::Found(found)) => found.pairs,
        _ => Vec::new(),
    });
    let found = Found {
        header: done.header,
        pairs: pairs.collect(),
        more: false,
    };
    let stored = Stored::read(&found, below);
    let head = format!("{prefix}{HEAD}");
    let position = Position {
        revision: found.header.as_ref().map_or(0, |header| header.revision),
        head: found
            .pairs
            .iter()
            .find(|pair| pair.key == head.as_bytes())
            .map_or(0, |pair| pair.revision),
    };
    let texts = found.pairs.iter().filter_map(|pair| pair.texts());
    let keys: Vec<_> = texts
        .filter_map(|(key, text)| Some((key.strip_prefix(prefix)?, text)))
        .collect();
    let reading = Reading {
        position,
        bar: stored.barred.clone(),
        doubt: doubt(&keys),
        overridden: stored.allowed,
    };
    Ok((stored, reading))
}

/// The reason for doubting the store that follows from the sites' keys, if there is one.
fn doubt(keys: &[(&str, &str)]) -> Option<Doubt> {
    let has = |wanted: &str| keys.iter().any(|(key, _)| *key == wanted);
    let reports = || {
        keys.iter()
            .filter(|(key, _)| key.starts_with(SITES))
            .map(|(_, text)| *text)
    };
    let has_copy = |report: &str| {
        serde_json::from_str::<serde_json::Value>(report)
            .is_ok_and(|report| !report[COPY].is_null())
    };
    if has(FILLING) || reports().any(has_copy) {
        Some(Doubt::Restoring)
    } else if !has(HEAD) {
        Some(Doubt::Empty)
    } else if has(UNVERIFIED) {
        Some(Doubt::Unverified)
    } else {
        reports().next().is_none().then_some(Doubt::NoSite)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_phase_of_a_rollback_is_a_reason_for_doubt() {
        let head = ("head", "{}");
        let site = ("sites/a", r#"{"serving": true}"#);
        let table = [
            (vec![head, site], None),
            (vec![site], Some(Doubt::Empty)),
            (vec![head], Some(Doubt::NoSite)),
            (
                vec![head, site, ("sites/b", r#"{"copy": {}}"#)],
                Some(Doubt::Restoring),
            ),
            (
                vec![head, site, ("state/store/filling", "true")],
                Some(Doubt::Restoring),
            ),
            (
                vec![head, site, ("state/store/unverified", "true")],
                Some(Doubt::Unverified),
            ),
        ];
        for (keys, expected) in table {
            assert_eq!(doubt(&keys), expected, "{keys:?}");
        }
    }
}
