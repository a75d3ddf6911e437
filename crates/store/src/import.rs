//! A change that is applied in one transaction while the store is opened, before its owner reads anything.

use pointsman_workflow::Thread;
use redb::{Database, Durability};

use super::batch::{Batch, Record, Replayed};
use super::tables::{Fault, Limits, Tables};

/// What a store holds, for deciding whether it needs an [`Import`].
#[derive(Clone, Copy, Debug)]
pub struct Contents<'a> {
    /// The epoch of this process.
    pub epoch: u64,
    /// All records of open threads, and the last record of each closed one, in order.
    pub replay: &'a [Replayed],
    /// The keys of the state and their values, as JSON.
    pub state: &'a [(String, String)],
}

/// State, and optionally a journal, that come from another store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Import {
    /// Keys of the state with their new values, as JSON; `None` removes a key.
    pub puts: Vec<(String, Option<String>)>,
    /// Replaces the records that a restart reads back.
    pub journal: Option<ImportedJournal>,
}

/// The records of another journal that a restart needs.
///
/// They keep their indices and epochs, because execution IDs and fencing tokens consist of those. The store's own records
/// may have the same indices, so they are renumbered to follow the imported ones, and remain as history only.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ImportedJournal {
    /// The records with their threads, ordered by index.
    pub records: Vec<(Record, Vec<Thread>)>,
    /// The lowest index that the other journal has not used.
    pub next: u64,
    /// The store's epoch is raised to this value, which must be above the epochs of all records.
    pub epoch: u64,
}

/// Applies an import completely or not at all.
pub(super) fn apply(database: &Database, limits: Limits, import: Import) -> Result<(), Fault> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    {
        let mut tables = Tables::open(&transaction, limits)?;
        if let Some(journal) = &import.journal {
            tables.import(journal)?;
        }
        tables.batch(&Batch { entries: Vec::new(), puts: import.puts })?;
        tables.finish(0)?;
    }
    Ok(transaction.commit()?)
}
