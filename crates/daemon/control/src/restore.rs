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

/// What the store held.
#[derive(Debug)]
pub(super) struct Opened {
    /// The store, or why it cannot be written to.
    pub(super) store: Result<EmbeddedStore, String>,
    /// State restored from the store.
    pub(super) restored: Restored,
    /// Identifies the state directory among those of all sites; `None` if it has no name yet.
    pub(super) instance: Option<String>,
    /// When the previous process was last known to be alive.
    pub(super) alive: Option<Timestamp>,
    /// The directory was empty: this is a first start, or everything was lost.
    pub(super) new: bool,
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
/// [`StoreError::InUse`]: another daemon owns the store and knows the dials. A second daemon that does not
/// know them could send clients back to a former writer.
pub(super) fn open(
    directory: &Path,
    mode: StoreMode,
    on_event: impl FnMut(store::WriterEvent) + Send + 'static,
    now: Now,
) -> Result<Opened, StoreError> {
    let mut new = false;
    let mut is_retryable = false;
    let mut converted = Ok(None);
    let opened = EmbeddedStore::open_with(directory, on_event, |contents| {
        new = contents.epoch == 1 && contents.state.is_empty();
        plan_import(mode, contents, &mut converted)
    });
    let (store, kept) = match opened {
        Ok(opened) => {
            if let Ok(Some(kind)) = &converted {
                log_conversion(kind);
            }

            let epoch = opened.store.epoch();
            let head = opened.store.reader().head();
            let kept = head.map(|head| Kept {
                epoch,
                next: head.next,
                replay: opened.replay,
                state: opened.state,
            });
            (Ok(opened.store), kept.map_err(|why| why.to_string()))
        }
        Err(why @ StoreError::InUse { .. }) => return Err(why),
        Err(why) => {
            let kept = read(directory, mode, &mut converted);
            // Retry only a store whose state was read: otherwise a daemon that does not know that
            // state would overwrite it later.
            is_retryable = kept.is_ok() && converted.is_ok();
            (Err(why.to_string()), kept.map_err(|why| why.to_string()))
        }
    };

    let kept = match (kept, &store) {
        (Ok(kept), _) => kept,
        (Err(why), Ok(_)) => {
            return Ok(Opened::nothing(Err(why), new, is_retryable));
        }
        // The reason why it cannot be written to says more than the reason why it cannot be read.
        (Err(_), Err(_)) => {
            return Ok(Opened::nothing(store, new, is_retryable));
        }
    };

    let (mut restored, alive, validity) = kept.parse(now);
    if let Ok(Some(ConversionKind::Export(journal))) = &converted {
        // The site's own records now follow the shared ones. A database that remembers a token with
        // one of their indices got it from a leader after this copy was made, and that must disarm
        // role changes.
        restored.head = journal.next.saturating_sub(1);
    }

    let validity = validity.and(converted.map(drop));
    let instance = restored
        .state
        .get(INSTANCE)
        .and_then(|name| name.as_str())
        .map(str::to_owned);
    Ok(Opened {
        store: validity.and(store),
        restored,
        instance,
        alive,
        new,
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
    let conversion = convert(mode, contents.state, &records, contents.epoch);
    let Conversion { state, kind } = match conversion {
        Ok(conversion) => conversion?,
        Err(why) => {
            *converted = Err(format!(
                "this site's copy of the shared store cannot be converted: {why}"
            ));
            return None;
        }
    };

    let journal = match &kind {
        ConversionKind::Export(journal) => Some(imported(journal)),
        ConversionKind::Bookkeeping | ConversionKind::DiscardStale => None,
    };
    *converted = Ok(Some(kind));
    Some(Import {
        puts: state,
        journal,
    })
}

fn imported(journal: &SharedJournal) -> ImportedJournal {
    let records = journal.records.iter().map(
        |workflow::Replayed {
             stamp,
             record,
             open,
         }| {
            let threads = record
                .threads()
                .into_iter()
                .filter(|thread| *open || *thread != Thread::Opens);
            let index = stamp.token.index;
            let epoch = stamp.token.epoch;
            let kind = record.kind().to_owned();
            let body = record.body();
            (
                store::StoredRecord {
                    index,
                    epoch,
                    at: stamp.at,
                    kind,
                    body,
                },
                threads.collect(),
            )
        },
    );
    ImportedJournal {
        records: records.collect(),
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
    pub(super) fn nothing(
        store: Result<EmbeddedStore, String>,
        new: bool,
        is_retryable: bool,
    ) -> Self {
        Self {
            store,
            restored: Restored::nothing(),
            instance: None,
            alive: None,
            new,
            is_retryable,
        }
    }
}

/// What the store holds, not yet parsed.
struct Kept {
    epoch: u64,
    next: u64,
    replay: Vec<ReplayedRecord>,
    state: Vec<(String, String)>,
}

/// Reads a store that cannot be opened for writing, unless another daemon owns it.
fn read(directory: &Path, mode: StoreMode, converted: &mut Converted) -> Result<Kept, StoreError> {
    let reader = Reader::open(directory)?;
    let epoch = reader.head()?.epoch + 1;
    let replay = reader.replay()?;
    let state = reader.state()?;
    *converted = Ok(None);

    // A full disk must not hide the dynamic updates and quarantines that only the copy has.
    if let Some(import) = plan_import(
        mode,
        Contents {
            epoch,
            replay: &replay,
            state: &state,
        },
        converted,
    ) && let Err(why) = reader.import_in_memory(import)
    {
        *converted = Err(why.to_string());
        return Ok(Kept {
            epoch,
            next: reader.head()?.next,
            replay,
            state,
        });
    }

    let head = reader.head()?;

    // Nothing is written under this epoch, so the next process that can write may take the same
    // one.
    Ok(Kept {
        epoch: head.epoch + 1,
        next: head.next,
        replay: reader.replay()?,
        state: reader.state()?,
    })
}

impl Kept {
    /// Parses the state, the executions and the time of the last sign of life. A journal that
    /// cannot be parsed leaves the rest of the state intact, but no workflow resumes from it.
    fn parse(self, now: Now) -> (Restored, Option<Timestamp>, Result<(), String>) {
        let Self {
            epoch,
            next,
            replay,
            state,
        } = self;
        let broken = |index: u64, why: String| {
            format!("record {index} of the journal cannot be read: {why}")
        };
        let marks = store::marks(
            state
                .iter()
                .map(|(key, value)| (key.as_str(), value.as_str())),
        );
        let state: BTreeMap<String, Value> = state
            .into_iter()
            // A value that is not JSON stays as text, so that the daemon reports it instead of
            // missing it.
            .map(|(key, text)| {
                (
                    key,
                    serde_json::from_str(&text).unwrap_or(Value::String(text)),
                )
            })
            .collect();
        let epoch = epoch + Ahead::read(&state).by;
        let replayed = store::workflow_records(&replay).map_err(|(index, why)| broken(index, why));
        let records = replayed.clone().unwrap_or_default();
        let engine = replayed.and_then(|records| {
            Engine::restore(epoch, marks, records, now.mono).map_err(|why| why.to_string())
        });
        let (engine, validity) = match engine {
            Ok(engine) => (engine, Ok(())),
            Err(why) => (Engine::new(epoch), Err(why)),
        };
        let alive = state
            .get(ALIVE)
            .and_then(|value| serde_json::from_value(value.clone()).ok());
        let head = next.saturating_sub(1);
        (
            Restored {
                epoch,
                head,
                state,
                engine,
                replayed: records,
            },
            alive,
            validity,
        )
    }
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
    let state = reader.state().map_err(|why| why.to_string())?.into_iter();
    let state = state.filter_map(|(key, text)| Some((key, serde_json::from_str(&text).ok()?)));
    add_stored_losses(&state.collect(), &mut views);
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
