//! Importing another store's journal.

use super::platter::{Fault, Platter};
use super::*;
use crate::{Import, ImportedJournal, Reader, ReplayedRecord, StoredRecord};

/// A journal with a closed thread 1, a record that ends thread 2 and opens thread 4, and an open
/// thread 5.
fn foreign(next: u64) -> Import {
    let record = |index: u64, threads: &[Thread]| {
        let kind = "foreign".to_owned();
        let body = index.to_string();
        (
            StoredRecord {
                index,
                epoch: 40 + index,
                at: at(100 + index as i64),
                kind,
                body,
            },
            threads.to_vec(),
        )
    };

    let records = vec![
        record(3, &[Thread::Closes(1)]),
        record(4, &[Thread::Ends(2), Thread::Opens]),
        record(5, &[Thread::Opens]),
        record(6, &[Thread::Continues(5)]),
    ];
    let puts = vec![
        ("last".to_owned(), None),
        ("imported".to_owned(), Some("true".to_owned())),
    ];
    Import {
        puts,
        journal: Some(ImportedJournal {
            records,
            next,
            epoch: 50,
        }),
    }
}

fn replayed(replay: &[ReplayedRecord]) -> Vec<(u64, u64, bool)> {
    replay
        .iter()
        .map(|it| (it.record.index, it.record.epoch, it.open))
        .collect()
}

const FOREIGN: [(u64, u64, bool); 4] =
    [(3, 43, false), (4, 44, true), (5, 45, true), (6, 46, false)];

/// Writes an open thread and nine further records.
fn fill(owner: &mut Owner) {
    owner.append(threaded("own", &[Thread::Opens])).unwrap();
    owner.append(numbered(1, 9)).unwrap();
}

#[test]
fn imported_records_keep_their_indices_and_own_records_follow_them() {
    // The other journal may be shorter or longer than this one.
    for (next, first_own) in [(7, 10), (5000, 5000)] {
        let scratch = Scratch::new();
        fill(&mut Owner::open(&scratch).unwrap());
        let mut owner =
            Owner::on(|notify| EmbeddedStore::open_with(&scratch, notify, |_| Some(foreign(next))))
                .unwrap();
        assert_eq!(
            (owner.store.epoch(), replayed(&owner.replay)),
            (50, FOREIGN.to_vec())
        );
        assert_eq!(owner.state, [("imported".to_owned(), "true".to_owned())]);
        let own = owner.store.reader().records(first_own, 10).unwrap();
        assert_eq!(
            (own.len(), own[0].body.as_str(), own[9].at),
            (10, "\"own\"", at(9))
        );
        assert_eq!(
            owner.append(threaded("end", &[Thread::Closes(5)])),
            Ok(first_own + 10)
        );
        drop(owner);

        let owner = Owner::open(&scratch).unwrap();
        assert_eq!(
            replayed(&owner.replay),
            [FOREIGN[0], FOREIGN[1], (first_own + 10, 50, false)]
        );
        assert_eq!(
            (
                owner.store.epoch(),
                owner.store.reader().verify().unwrap().records
            ),
            (51, 13)
        );
    }
}

#[test]
fn a_reader_imports_without_changing_the_file() {
    let scratch = Scratch::new();
    fill(&mut Owner::open(&scratch).unwrap());
    let reader = Reader::open(&scratch).unwrap();
    reader.import_in_memory(foreign(7)).unwrap();
    assert_eq!(replayed(&reader.replay().unwrap()), FOREIGN);
    drop(reader);
    assert_eq!(
        replayed(&Owner::open(&scratch).unwrap().replay),
        [(0, 1, true)]
    );
}

#[test]
fn a_power_cut_leaves_all_of_an_import_or_nothing() {
    let open = |platter: &Platter, import: Option<Import>| {
        let path = Path::new("platter");
        Owner::on(|notify| {
            EmbeddedStore::open_on_with(platter.clone(), None, path, 100, notify, |_| import)
        })
    };
    let filled = |faults: &[(u64, Fault)]| {
        let platter = Platter::with(faults);
        fill(&mut open(&platter, None).unwrap());
        platter
    };
    let whole = filled(&[]);
    let first = whole.operations();
    drop(open(&whole, Some(foreign(7))).unwrap());
    let mut rng = fastrand::Rng::with_seed(1);
    let mut outcomes = std::collections::BTreeSet::new();
    for operation in first..whole.operations() {
        let platter = filled(&[(operation, Fault::Crash)]);
        let acknowledged = open(&platter, Some(foreign(7))).is_ok();
        let owner = open(&platter.reboot(&mut rng), None).unwrap();
        owner.store.reader().verify().unwrap();
        let imported = owner.state[0].0 == "imported";
        let expected = if imported {
            FOREIGN.to_vec()
        } else {
            vec![(0, 1, true)]
        };
        assert_eq!(replayed(&owner.replay), expected, "operation {operation}");
        assert!(imported || !acknowledged, "operation {operation}");
        outcomes.insert(imported);
    }

    assert_eq!(
        outcomes.len(),
        2,
        "the power was cut both before and after the commit"
    );
}
