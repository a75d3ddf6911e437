//! Reads what an earlier process left in the store, so that the daemon can resume from it.

use std::collections::BTreeMap;
use std::path::Path;

use pointsman_base::{Now, Timestamp};
use pointsman_decide::databases::add_stored_losses;
use pointsman_decide::{
    Ahead, Conversion, ConversionKind, Restored, SharedJournal, StoreMode, convert,
};
use pointsman_log::{info, warn};
use pointsman_store::{
    self as store, Contents, EmbeddedStore, Import, ImportedJournal, Reader, ReplayedRecord,
    StoreError,
};
use pointsman_workflow::{self as workflow, Engine, ExecutionView, Thread};
use serde_json::Value;

/// Store key of the time at which a daemon was last known to be alive.
pub(super) const ALIVE: &str = "alive";

/// Store key of the name that identifies the state directory among those of all sites.
pub(super) const INSTANCE: &str = "instance";

/// The store at the start of the control loop, and what it held.
#[derive(Debug)]
pub(super) struct Opened {
    /// The store, or why it cannot be written to.
    pub(super) store: Result<EmbeddedStore, String>,
    /// State restored from the store.
    pub(super) restored: Restored,
    /// Identifies the state directory among those of all sites; `None` if it has no name yet.
    pub(super) instance: Option<String>,
    /// When the previous process was last known to be alive.
    pub(super) last_alive: Option<Timestamp>,
    /// The directory was empty: this is a first start, or everything was lost.
    pub(super) is_new: bool,
    /// The store can be read but not written to. This may be temporary, so it is retried.
    pub(super) is_retryable: bool,
}

/// Opens the store, takes a new epoch, and reads back the state and the executions that are not
/// over.
///
/// If the store cannot be written to, DNS is served from what can be read of it: a full disk must
/// not bring back a region that was dialled away or drained.
///
/// A site that has stopped sharing an etcd first turns its copy of the shared store into its own
/// state.
///
/// # Errors
/// [`StoreError::InUse`]: another daemon owns the store and knows the dials. A second daemon that
/// does not know them could send clients back to a former writer.
pub(super) fn open(
    directory: &Path,
    mode: StoreMode,
    on_event: impl FnMut(store::WriterEvent) + Send + 'static,
    now: Now,
) -> Result<Opened, StoreError> {
    let mut is_new = false;
    let mut converted = Ok(None);
    let opened = EmbeddedStore::open_with(directory, on_event, |contents| {
        is_new = contents.epoch == 1 && contents.state.is_empty();
        plan_import(mode, contents, &mut converted)
    });
    let unreadable = |why: StoreError| Opened {
        is_new,
        ..Opened::unreadable(why.to_string())
    };

    let (store, contents) = match opened {
        Ok(opened) => {
            if let Ok(Some(kind)) = &converted {
                log_conversion(kind);
            }

            let epoch = opened.store.epoch();
            let head = match opened.store.reader().head() {
                Ok(head) => head,
                Err(why) => return Ok(unreadable(why)),
            };
            let contents = RawContents {
                epoch,
                next_index: head.next,
                replay: opened.replay,
                state: opened.state,
            };
            (Ok(opened.store), contents)
        }
        Err(why @ StoreError::InUse { .. }) => return Err(why),
        Err(why) => match read_unwritable(directory, mode, &mut converted) {
            Ok(contents) => (Err(why.to_string()), contents),
            // The error of opening the store for writing is more useful than that of reading it.
            Err(_) => return Ok(unreadable(why)),
        },
    };

    // Retry only a store whose state was read and converted. Otherwise a daemon that does not know
    // that state would overwrite it later.
    let is_retryable = store.is_err() && converted.is_ok();

    let ParsedContents {
        mut restored,
        last_alive,
        journal_error,
    } = contents.parse(now);

    if let Ok(Some(ConversionKind::Export(journal))) = &converted {
        // The site's own records now follow the shared ones. A database that remembers a token with
        // one of their indices got it from a leader after this copy was made, and that must disarm
        // role changes.
        restored.head = journal.next.saturating_sub(1);
    }

    // A store whose journal or conversion has an error is closed, so that nothing is added to it.
    let store = match journal_error.or(converted.err()) {
        Some(why) => Err(why),
        None => store,
    };

    let instance = restored
        .state
        .get(INSTANCE)
        .and_then(|name| name.as_str())
        .map(str::to_owned);
    Ok(Opened {
        store,
        restored,
        instance,
        last_alive,
        is_new,
        is_retryable,
    })
}

/// How the store was converted when it was opened, or why it could not be.
type Converted = Result<Option<ConversionKind>, String>;

/// The import that a store needs before it is used in this mode. The outcome is noted in
/// `converted`.
fn plan_import(
    mode: StoreMode,
    contents: Contents<'_>,
    converted: &mut Converted,
) -> Option<Import> {
    // An unreadable journal is reported when the engine is restored.
    let records = store::workflow_records(contents.replay).ok()?;
    let Conversion { state, kind } = match convert(mode, contents.state, &records, contents.epoch) {
        Ok(Some(conversion)) => conversion,
        Ok(None) => return None,
        Err(why) => {
            *converted = Err(format!(
                "this site's copy of the shared store cannot be converted: {why}"
            ));
            return None;
        }
    };

    let journal = match &kind {
        ConversionKind::Export(journal) => Some(journal_to_import(journal)),
        ConversionKind::Bookkeeping | ConversionKind::DiscardStale => None,
    };
    *converted = Ok(Some(kind));
    Some(Import {
        puts: state,
        journal,
    })
}

/// The journal of the shared store, in the form of the embedded store.
fn journal_to_import(journal: &SharedJournal) -> ImportedJournal {
    let mut records = Vec::with_capacity(journal.records.len());
    for replayed in &journal.records {
        let workflow::Replayed {
            stamp,
            record,
            open,
        } = replayed;

        let threads = record
            .threads()
            .into_iter()
            .filter(|thread| *open || *thread != Thread::Opens)
            .collect();
        let stored = store::StoredRecord {
            index: stamp.token.index,
            epoch: stamp.token.epoch,
            at: stamp.at,
            kind: record.kind().to_owned(),
            body: record.body(),
        };
        records.push((stored, threads));
    }

    ImportedJournal {
        records,
        next: journal.next,
        epoch: journal.epoch,
    }
}

fn log_conversion(kind: &ConversionKind) {
    match kind {
        ConversionKind::Bookkeeping => {}
        ConversionKind::Export(_) => info!(
            event = "store.converted",
            "`store.etcd` is no longer configured: this site continues from its copy of the shared \
             store"
        ),
        ConversionKind::DiscardStale => warn!(
            event = "store.copy_discarded",
            "this site's copy of the shared store was discarded: the site has since run workflows \
             or accepted dynamic updates without etcd, and continues from that newer state"
        ),
    }
}

impl Opened {
    /// A store of which nothing could be read.
    pub(super) fn unreadable(why: String) -> Self {
        Self {
            store: Err(why),
            restored: Restored::nothing(),
            instance: None,
            last_alive: None,
            is_new: false,
            is_retryable: false,
        }
    }
}

/// What the store holds, not yet parsed.
struct RawContents {
    epoch: u64,
    /// The index that the next journal record gets.
    next_index: u64,
    replay: Vec<ReplayedRecord>,
    state: Vec<(String, String)>,
}

struct ParsedContents {
    restored: Restored,
    /// When the previous process was last known to be alive.
    last_alive: Option<Timestamp>,
    /// Why the executions could not be restored.
    journal_error: Option<String>,
}

/// Reads a store that cannot be opened for writing, unless another daemon owns it.
fn read_unwritable(
    directory: &Path,
    mode: StoreMode,
    converted: &mut Converted,
) -> Result<RawContents, StoreError> {
    let reader = Reader::open(directory)?;
    let epoch = reader.head()?.epoch + 1;
    let replay = reader.replay()?;
    let state = reader.state()?;

    // Convert in memory: a full disk must not hide the dynamic updates and quarantines that only
    // the copy of the shared store has.
    *converted = Ok(None);
    let contents = Contents {
        epoch,
        replay: &replay,
        state: &state,
    };
    if let Some(import) = plan_import(mode, contents, converted)
        && let Err(why) = reader.import_in_memory(import)
    {
        *converted = Err(why.to_string());
        return Ok(RawContents {
            epoch,
            next_index: reader.head()?.next,
            replay,
            state,
        });
    }

    // Read everything again, because the import may have changed it. Nothing is written under this
    // epoch, so the next process that can write may take the same epoch.
    let head = reader.head()?;
    Ok(RawContents {
        epoch: head.epoch + 1,
        next_index: head.next,
        replay: reader.replay()?,
        state: reader.state()?,
    })
}

impl RawContents {
    /// Parses the state and restores the executions. A journal that cannot be parsed leaves the
    /// rest of the state intact, but no workflow resumes from it.
    fn parse(self, now: Now) -> ParsedContents {
        let entries = self.state.iter();
        let marks = store::marks(entries.map(|(key, value)| (key.as_str(), value.as_str())));
        let state = parse_state(self.state);
        let epoch = self.epoch + Ahead::read(&state).by;

        let records = store::workflow_records(&self.replay)
            .map_err(|(index, why)| format!("record {index} of the journal cannot be read: {why}"));
        let replayed = records.clone().unwrap_or_default();
        let engine = records.and_then(|records| {
            Engine::restore(epoch, marks, records, now.mono).map_err(|why| why.to_string())
        });
        let (engine, journal_error) = match engine {
            Ok(engine) => (engine, None),
            Err(why) => (Engine::new(epoch), Some(why)),
        };

        let last_alive = state
            .get(ALIVE)
            .and_then(|value| serde_json::from_value(value.clone()).ok());
        ParsedContents {
            restored: Restored {
                epoch,
                head: self.next_index.saturating_sub(1),
                state,
                engine,
                replayed,
            },
            last_alive,
            journal_error,
        }
    }
}

/// Parses the stored values. A value that is not JSON stays as text, so that the daemon reports it
/// as invalid instead of treating it as absent.
fn parse_state(entries: Vec<(String, String)>) -> BTreeMap<String, Value> {
    entries
        .into_iter()
        .map(|(key, text)| {
            let value = serde_json::from_str(&text).unwrap_or(Value::String(text));
            (key, value)
        })
        .collect()
}

/// Reads executions, running and finished, from the journal while no daemon runs.
///
/// # Errors
/// Why the journal cannot be read, for example because a running daemon owns it.
pub fn executions_on_disk(directory: &Path, now: Now) -> Result<Vec<ExecutionView>, String> {
    let reader = Reader::open(directory).map_err(|why| why.to_string())?;
    let head = reader.head().map_err(|why| why.to_string())?;
    let replay = reader.replay().map_err(|why| why.to_string())?;
    let records = store::workflow_records(&replay)
        .map_err(|(index, why)| format!("record {index}: {why}"))?;
    let engine =
        Engine::restore(head.epoch + 1, [], records, now.mono).map_err(|why| why.to_string())?;

    let mut views: Vec<ExecutionView> = engine.settled().cloned().collect();
    views.extend(engine.executions(now));

    let entries = reader.state().map_err(|why| why.to_string())?;
    let state = entries
        .into_iter()
        .filter_map(|(key, text)| Some((key, serde_json::from_str(&text).ok()?)))
        .collect();
    add_stored_losses(&state, &mut views);
    Ok(views)
}

#[cfg(test)]
mod tests {
    use pointsman_io::Clock;

    use super::*;

    /// A daemon that could not read the dials must not overwrite them once the disk works again.
    #[test]
    fn an_unreadable_store_is_not_retried() {
        let directory =
            std::env::temp_dir().join(format!("pointsman-unreadable-{}", std::process::id()));
        std::fs::create_dir_all(&directory).unwrap();
        std::fs::write(directory.join("pointsman.redb"), "no store").unwrap();
        let opened = open(&directory, StoreMode::Single, |_| {}, Clock.now()).unwrap();
        assert!(opened.store.is_err() && !opened.is_retryable);
        std::fs::remove_dir_all(&directory).unwrap();
    }
}
