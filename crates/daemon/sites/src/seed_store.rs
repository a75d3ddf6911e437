//! Writes a site's copy to the store: to seed a new store, or to restore one that has lost content.
//!
//! A copy does not fit into one transaction. The first write therefore sets [`StateKey::Filling`]
//! and the last one removes it. No site applies the store's content in between, so a fill that is
//! interrupted can begin again.

mod sites;

use std::collections::VecDeque;

use pointsman_base::Now;
use pointsman_order::{describe_shares, moment};
use pointsman_policy::Override;
use pointsman_routing::StoredDial;
use pointsman_store_protocol::updates::ZoneHead;
use pointsman_store_protocol::{Ahead, Changes, Head, Key, Limit, StateKey, Unverified};

use super::content::{Content, head_change, read, text};
use super::copy_report::{Choice, CopyReport, Counters};
use super::lineage::Version;

/// Etcd takes 128 operations and 1.5 MiB in one request.
const BATCH_MAX: Limit = Limit {
    values: 100,
    octets: 512 << 10,
};
/// Maximum number of facts in the summary of a copy.
const FACTS_MAX: usize = 12;

/// A fill that is under way.
#[derive(Debug)]
pub(super) struct Fill {
    /// The order behind it; `None` if it is automatic.
    pub choice: Option<Choice>,
    /// What the store must have afterwards, apart from its head.
    target: Content,
    is_restore: bool,
    /// The head of the write that was sent last.
    head: Head,
    /// The writes that are left; `None` until the store is known to be marked.
    batches: Option<VecDeque<Changes>>,
}

impl Fill {
    /// Plans to write `copy`. `head`: where its journal continues. `others`: the copies that it
    /// replaces, and the store's own content; empty for a seed. `term`: the revision of this site's
    /// key `leader`.
    fn new(
        copy: &Content,
        head: Head,
        others: &[&CopyReport],
        store: &Content,
        term: u64,
        id: u64,
    ) -> Self {
        let own = copy.version().unwrap_or_default();
        let stored = store.version();
        let versions: Vec<&Version> = others
            .iter()
            .filter_map(|other| other.version.as_ref())
            .chain(&stored)
            .collect();
        let heads = versions
            .iter()
            .map(|version| version.head)
            .chain(store.head())
            .chain([head]);
        let ahead = copy.get::<Ahead>(StateKey::Ahead).unwrap_or_default();
        let ahead = ahead.above(term, heads.map(|head| head.epoch).max().unwrap_or_default());
        let epoch = term + ahead.by;
        let mut target = copy.clone();
        let is_lost = |version: &Option<Version>| {
            version
                .as_ref()
                .is_some_and(|version| !own.includes(version))
        };
        others
            .iter()
            .filter(|other| is_lost(&other.version))
            .for_each(|other| other.counters.raise(&mut target));
        if is_lost(&stored) {
            Counters::of(store).raise(&mut target);
        }

        let is_restore = !others.is_empty();
        let lineage = if is_restore {
            own.restored(&versions, epoch, id)
        } else {
            own.continued(epoch, id)
        };
        target.set(StateKey::Lineage, &lineage);
        target.set(StateKey::Ahead, &ahead);
        target.set(
            StateKey::Unverified,
            &copy.get(StateKey::Unverified).unwrap_or(Unverified::Copy),
        );
        let choice = others.iter().find_map(|other| other.choice.clone());
        Self {
            choice,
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

    /// The next write; `None` while the store has not reported the last one.
    fn next(&mut self, site: &str, store: &Content, now: Now) -> Option<Changes> {
        let mut changes = match self.head.write {
            0 => vec![(StateKey::Filling.shared(), Some(text(&site)))],
            _ if store.head() != Some(self.head) => return None,
            // Only now is it certain that no earlier write is still on its way.
            _ => self
                .batches
                .get_or_insert_with(|| batches(store, &self.target, self.is_restore))
                .pop_front()?,
        };

        self.head.write += 1;
        changes.push(head_change(self.head, now.wall));
        Some(changes)
    }
}

/// The writes that turn a marked store into `target`.
fn batches(store: &Content, target: &Content, is_restore: bool) -> VecDeque<Changes> {
    let is_marker =
        |key: &str| matches!(Key::parse(key), Key::Head | Key::State(StateKey::Filling));
    let mut batches = vec![Changes::new()];
    let mut octets = 0;
    for change in store
        .changes_to(target)
        .into_iter()
        .filter(|(key, _)| !is_marker(key))
    {
        let size = change.0.len() + change.1.as_ref().map_or(0, String::len);
        match batches.last_mut() {
            Some(batch)
                if batch.is_empty()
                    || (batch.len() < BATCH_MAX.values && octets + size <= BATCH_MAX.octets) =>
            {
                batch.push(change);
                octets += size;
            }
            _ => {
                batches.push(vec![change]);
                octets = size;
            }
        }
    }

    // A snapshot can bring back orders that were carried out after it was taken.
    let mail: &[&str] = if is_restore {
        &["orders/", "answers/"]
    } else {
        &[]
    };
    if let Some(last) = batches.last_mut() {
        last.extend(
            mail.iter()
                .copied()
                .map(str::to_owned)
                .chain([StateKey::Filling.shared()])
                .map(|key| (key, None)),
        );
    }

    batches.into()
}

/// What an operator needs to know of a copy in order to compare it with others.
pub(super) fn summary(content: &Content, now: Now) -> String {
    let Some(head) = content.head() else {
        return "no shared state".to_owned();
    };

    let at = content
        .written_at()
        .map_or_else(String::new, |at| format!(" at {}", moment(at)));
    let mut facts: Vec<String> = Vec::new();
    if let Ok(engine) = content.engine(u64::MAX, [].into(), now) {
        facts.extend(engine.open().iter().map(|id| format!("{id} open")));
        facts.extend(
            engine
                .settled()
                .next_back()
                .map(|view| format!("{} {}", view.id, view.state.describe())),
        );
    }

    facts.extend(content.states().filter_map(|(key, text)| match key {
        StateKey::Dial(service) => {
            let dial = read::<StoredDial>(text)?
                .dial
                .filter(|dial| !dial.shares.is_empty())?;
            Some(format!(
                "{service} dialled to {}",
                describe_shares(&dial.shares)
            ))
        }
        StateKey::Override(region) | StateKey::Drain(region) => Some(format!(
            "{} of {region}",
            read::<Override>(text)?.kind.as_str()
        )),
        StateKey::Automation => Some("automation off".to_owned()),
        StateKey::Update(zone) => Some(format!(
            "{zone} updated to serial {}",
            read::<ZoneHead>(text)?.serial
        )),
        _ => None,
    }));
    let more = facts.len().saturating_sub(FACTS_MAX);
    facts.truncate(FACTS_MAX);
    facts.extend((more > 0).then(|| format!("{more} more")));
    facts.insert(
        0,
        format!("write {} of epoch {}{at}", head.write, head.epoch),
    );
    facts.join("; ")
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
                .map(|(key, value)| (format!("state/{key}"), text(&value))),
        );
        content.apply(&[head_change(
            Head {
                epoch,
                write: 1,
                next: 1,
            },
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
