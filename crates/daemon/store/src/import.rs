//! A change that is applied in one transaction while the store is opened, before its owner reads
//! anything.

use redb::{Database, Durability};

use super::batch::{Batch, ImportedJournal, ReplayedRecord};
use super::fault::Fault;
use super::tables::{Limits, Tables};

/// What a store holds, for deciding whether it needs an [`Import`].
#[derive(Clone, Copy, Debug)]
pub struct Contents<'a> {
    /// The epoch of this process.
    pub epoch: u64,
    /// All records of open threads, and the last record of each closed one, in order.
    pub replay: &'a [ReplayedRecord],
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

/// Applies an import completely or not at all.
pub(super) fn apply(database: &Database, limits: Limits, import: Import) -> Result<(), Fault> {
    let mut transaction = database.begin_write()?;
    transaction.set_durability(Durability::Immediate)?;
    {
        let mut tables = Tables::open(&transaction, limits)?;
        if let Some(journal) = &import.journal {
            tables.import(journal)?;
        }

        tables.batch(&Batch {
            puts: import.puts,
            ..Batch::default()
        })?;
        tables.finish(0)?;
    }

    Ok(transaction.commit()?)
}
