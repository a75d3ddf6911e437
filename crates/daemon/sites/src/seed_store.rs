//! Writes a site's copy to the store: to seed a new store, or to restore one that has lost content.
//!
//! This is called a *fill*. A copy does not fit into one transaction, so the first write sets
//! [`StateKey::Filling`] and the last one removes it. No site applies the store's content in
//! between, so a fill that is interrupted can begin again.

mod sites;

use std::collections::VecDeque;

use pointsman_base::Now;
use pointsman_store_protocol::{Ahead, Changes, Head, Key, Limit, StateKey, Unverified};

use crate::content::{Content, change_size, head_change, to_json};
use crate::copy_report::{Choice, CopyReport, Counters};
use crate::lineage::Version;

/// The size of one write. Etcd takes 128 operations and 1.5 MiB in one request.
const BATCH_MAX: Limit = Limit {
    values: 100,
    octets: 512 << 10,
};

/// A fill that is under way.
#[derive(Debug)]
pub(super) struct Fill {
    /// The operator's order that chose this copy; `None` if it was chosen automatically.
    pub choice: Option<Choice>,
    /// What the store must have afterwards, apart from its head.
    target: Content,
    /// The store has lost content, as opposed to being new.
    is_restore: bool,
    /// The head of the write that was sent last.
    head: Head,
    /// The remaining writes; `None` until the store has reported the first write.
    batches: Option<VecDeque<Changes>>,
}

impl Fill {
    /// Plans to write `copy` over the content of `store`.
    ///
    /// - `head`: where the copy's journal continues.
    /// - `reported`: the copies that the sites have reported; empty when a new store is seeded.
    /// - `term`: the revision of this site's key `leader`.
    /// - `id`: a random number, for the lineage.
    fn new(
        copy: &Content,
        head: Head,
        reported: &[&CopyReport],
        store: &Content,
        term: u64,
        id: u64,
    ) -> Self {
        let is_restore = !reported.is_empty();
        let copy_version = copy.version().unwrap_or_default();
        let store_version = store.version();
        let replaced: Vec<&Version> = reported
            .iter()
            .filter_map(|report| report.version.as_ref())
            .chain(&store_version)
            .collect();

        // New fencing tokens must be above those of every known history.
        let highest_epoch = replaced
            .iter()
            .map(|version| version.head.epoch)
            .chain(store.head().map(|head| head.epoch))
            .fold(head.epoch, u64::max);
        let ahead = copy
            .get::<Ahead>(StateKey::Ahead)
            .unwrap_or_default()
            .above(term, highest_epoch);
        let epoch = term + ahead.by;

        // Serials and flip numbers must not decrease, even if this fill discards newer writes.
        let mut target = copy.clone();
        for report in reported {
            if let Some(version) = &report.version
                && !copy_version.includes(version)
            {
                report.counters.raise(&mut target);
            }
        }
        if let Some(version) = &store_version
            && !copy_version.includes(version)
        {
            Counters::of(store).raise(&mut target);
        }

        let lineage = if is_restore {
            copy_version.restored(&replaced, epoch, id)
        } else {
            copy_version.continued(epoch, id)
        };
        let unverified = copy.get(StateKey::Unverified).unwrap_or(Unverified::Copy);
        target.set(StateKey::Lineage, &lineage);
        target.set(StateKey::Ahead, &ahead);
        target.set(StateKey::Unverified, &unverified);

        Self {
            choice: reported.iter().find_map(|report| report.choice.clone()),
            target,
            is_restore,
            head: Head {
                epoch,
                write: 0,
                next: head.next,
            },
            batches: None,
        }
    }

    /// The next write; `None` until the store has reported the previous one, and after the last.
    fn next(&mut self, site: &str, store: &Content, now: Now) -> Option<Changes> {
        let is_first_write = self.head.write == 0;
        if !is_first_write && store.head() != Some(self.head) {
            return None;
        }

        let mut changes = if is_first_write {
            vec![(StateKey::Filling.shared(), Some(to_json(&site)))]
        } else {
            // The batches are the difference from the store's content. They are computed only after
            // the first write has arrived, because until then an earlier write may be on its way.
            self.batches
                .get_or_insert_with(|| plan_batches(store, &self.target, self.is_restore))
                .pop_front()?
        };

        self.head.write += 1;
        changes.push(head_change(self.head, None, now.wall));
        Some(changes)
    }
}

/// The writes that turn the store's content into `target`. The last one removes
/// [`StateKey::Filling`].
fn plan_batches(store: &Content, target: &Content, is_restore: bool) -> VecDeque<Changes> {
    let mut batches = VecDeque::new();
    let mut batch = Changes::new();
    let mut batch_octets = 0;
    for (key, text) in store.changes_to(target) {
        // The fill sets these two keys itself.
        if matches!(Key::parse(&key), Key::Head | Key::State(StateKey::Filling)) {
            continue;
        }

        let octets = change_size(&key, text.as_deref());
        let fits = batch.len() < BATCH_MAX.values && batch_octets + octets <= BATCH_MAX.octets;
        if !fits && !batch.is_empty() {
            batches.push_back(std::mem::take(&mut batch));
            batch_octets = 0;
        }
        batch.push((key, text));
        batch_octets += octets;
    }

    // A snapshot of etcd can contain waiting orders that were carried out after it was taken.
    // Remove all orders and replies, so that the next leader does not carry them out again.
    if is_restore {
        batch.push(("orders/".to_owned(), None));
        batch.push(("answers/".to_owned(), None));
    }

    batch.push((StateKey::Filling.shared(), None));
    batches.push_back(batch);
    batches
}

#[cfg(test)]
mod tests {
    use pointsman_base::{Mono, Timestamp};

    use serde_json::{Value, json};

    use super::*;

    const NOW: Now = Now {
        mono: Mono(std::time::Duration::ZERO),
        wall: Timestamp::UNIX_EPOCH,
    };

    fn content(epoch: u64, values: impl IntoIterator<Item = (String, Value)>) -> Content {
        let mut content = Content::of(
            values
                .into_iter()
                .map(|(key, value)| (format!("state/{key}"), to_json(&value))),
        );
        content.apply(&[head_change(
            Head {
                epoch,
                write: 1,
                next: 1,
            },
            None,
            NOW.wall,
        )]);
        content
    }

    fn report(content: &Content) -> CopyReport {
        CopyReport {
            version: content.version(),
            summary: String::new(),
            is_unused: false,
            counters: Counters::of(content),
            choice: None,
        }
    }

    /// Fills a store, and checks each write.
    fn filled(copy: &Content, others: &[&Content], mut store: Content) -> Content {
        let others: Vec<CopyReport> = others.iter().copied().map(report).collect();
        let mut fill = Fill::new(
            copy,
            copy.head().unwrap(),
            &Vec::from_iter(&others),
            &store,
            2,
            7,
        );
        while let Some(changes) = fill.next("a", &store, NOW) {
            let octets: usize = changes
                .iter()
                .map(|(key, text)| key.len() + text.as_ref().map_or(0, String::len))
                .sum();
            assert!(
                changes.len() <= 128 && octets < 3 << 19,
                "{} changes of {octets} octets",
                changes.len()
            );
            assert_eq!(fill.next("a", &store, NOW), None, "one write at a time");
            store.apply(&changes);
            assert_eq!(
                store.version().is_some(),
                fill.batches.as_ref().is_some_and(VecDeque::is_empty)
            );
        }

        store
    }

    #[test]
    fn a_large_copy_is_written_in_parts_and_counts_only_as_a_whole() {
        let large = (0..3).map(|nth| (format!("large/{nth}"), json!("x".repeat(1 << 20))));
        let copy = content(
            40,
            (0..500)
                .map(|nth| (format!("small/{nth}"), json!(nth)))
                .chain(large),
        );
        let store = filled(&copy, &[&copy], content(9, [("gone".to_owned(), json!(1))]));
        let changed: Vec<String> = copy
            .changes_to(&store)
            .into_iter()
            .map(|(key, _)| key)
            .collect();
        assert_eq!(
            changed,
            [
                "head",
                "state/store/ahead",
                "state/store/lineage",
                "state/store/unverified"
            ]
        );
        assert!(
            store.head().unwrap().epoch > 40
                && store.version().unwrap().includes(&copy.version().unwrap())
        );
    }

    #[test]
    fn numbers_keep_growing_if_an_older_copy_is_chosen() {
        let zone = |serial: u32| ("zone/z.".to_owned(), json!({"serial": serial, "digest": 1}));
        let health = |generation: u32| ("health/eu".to_owned(), json!({"generation": generation}));
        let older = content(5, [zone(3), health(1)]);
        let newer = content(
            80,
            [
                zone(9),
                health(4),
                ("update/z.".to_owned(), json!({"serial": 6, "sets": []})),
            ],
        );
        let store = filled(&older, &[&older, &newer], Content::default());
        assert_eq!(
            json!(Counters::of(&store)),
            json!({"zone/z.": 10, "update/z.": 7, "health/eu": 4})
        );
        assert!(store.head().unwrap().epoch > 80);
    }
}
