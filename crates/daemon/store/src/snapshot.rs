//! Copies the store as one transaction sees it, while the writer continues.

use std::fs::File;

use redb::backends::FileBackend;
use redb::{
    Database, Key, ReadTransaction, ReadableTable, TableDefinition, TableError, Value,
    WriteTransaction,
};

use super::database::CACHE_BYTES;
use super::fault::Fault;
use super::frames::FRAMES;
use super::tables::{CLOSED, HELD, JOURNAL, META, STATE, THREADS};

/// Writes a store with the same content into an empty file.
pub(super) fn write(source: &ReadTransaction, file: File) -> Result<(), Fault> {
    let created = Database::builder()
        .set_cache_size(CACHE_BYTES)
        .create_with_backend(FileBackend::new(file));
    let database =
        created.map_err(|why| Fault::Unreadable(format!("its copy cannot be created: {why}")))?;
    let target = database.begin_write()?;
    copy(source, &target, META)?;
    copy(source, &target, STATE)?;
    copy(source, &target, JOURNAL)?;
    copy(source, &target, THREADS)?;
    copy(source, &target, CLOSED)?;
    copy(source, &target, HELD)?;
    copy(source, &target, FRAMES)?;
    if source.list_tables()?.count() != target.list_tables()?.count() {
        return Err(Fault::Unreadable(
            "it has tables of a later release, which this one cannot copy".to_owned(),
        ));
    }

    Ok(target.commit()?)
}

fn copy<K: Key + 'static, V: Value + 'static>(
    source: &ReadTransaction,
    target: &WriteTransaction,
    table: TableDefinition<'_, K, V>,
) -> Result<(), Fault> {
    let rows = match source.open_table(table) {
        Err(TableError::TableDoesNotExist(_)) => return Ok(()),
        opened => opened?,
    };
    let mut copy = target.open_table(table)?;
    for row in rows.iter()? {
        let (key, value) = row?;
        copy.insert(key.value(), value.value())?;
    }

    Ok(())
}
