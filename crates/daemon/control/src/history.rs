//! Reads the history and the recorded answers from the store. The control loop only hands out a
//! [`HistorySource`]; the reading blocks, and runs on another thread.

use std::sync::Arc;

use pointsman_base::Timestamp;
use pointsman_decide::{Daemon, Setup};
use pointsman_report::history::{Entries, Entry, Filter, History, Listing};
use pointsman_report::past::{
    Causes, Caveat, GapKind, PastView, Question, Strip, StripOf, locate, replay,
};
use pointsman_store::{JournalReach, Reader};

use super::handle::Running;

/// What is needed to read the past, as of one moment.
#[derive(Debug)]
pub struct HistorySource {
    setup: Arc<Setup>,
    journal: Reader,
    entries: Entries,
    /// Whether the daemon records its answers.
    is_recording: bool,
    /// The time from which the recorded answers are missing in the store, if any are.
    unrecorded_since: Option<Timestamp>,
    /// Why the history may be incomplete.
    warnings: Vec<String>,
}

impl HistorySource {
    /// Copies what is needed from the control loop.
    ///
    /// # Errors
    /// The daemon has no store.
    pub fn of(daemon: &Daemon, running: &Running) -> Result<Self, String> {
        let storage = daemon.storage();
        let Some(journal) = running.journal.clone() else {
            let why = storage.store_trouble().unwrap_or("it is being upgraded");
            return Err(format!("the daemon has no store: {why}"));
        };

        let mut warnings = Vec::new();
        if let Some(why) = storage.store_trouble() {
            warnings.push(format!("the newest entries may be missing: {why}"));
        }
        let count = storage.dropped_journal_events();
        if count > 0 {
            warnings.push(format!(
                "{count} records were dropped before the store could write them"
            ));
        }

        Ok(Self {
            setup: Arc::clone(daemon.setup()),
            journal,
            entries: Entries::of(daemon, running.now),
            is_recording: daemon.recorder().is_recording(),
            unrecorded_since: storage.unrecorded_since(),
            warnings,
        })
    }

    /// The entries that match a filter.
    ///
    /// # Errors
    /// Why the journal cannot be read.
    pub fn list(mut self, filter: &Filter) -> Result<History, String> {
        let config = Arc::clone(&self.setup.config);
        let mut listing = Listing::new(filter, &config);
        let reach = self.scan(|entry| listing.offer(entry))?;

        let mut history = listing.finish(reach.from, reach.pruned);
        history.warnings.append(&mut self.warnings);
        if self.entries.unreadable > 0 {
            let count = self.entries.unreadable;
            history.warnings.push(format!(
                "{count} records cannot be read; a later release may have written them"
            ));
        }

        Ok(history)
    }

    /// The answer that was served for a name at the time `at`, and its causes. `at` must not be in
    /// the future.
    ///
    /// # Errors
    /// Why the store cannot be read.
    pub fn explain(mut self, question: &Question, at: Timestamp) -> Result<PastView, String> {
        let is_stored = self
            .unrecorded_since
            .is_none_or(|since| at.as_millisecond() < since.as_millisecond());
        let (frames, located) = self
            .journal
            .frames(|heads, epoch| {
                let located = locate(heads, at, epoch, self.is_recording && is_stored);
                (located.frames.clone(), located)
            })
            .map_err(|why| why.to_string())?;

        let gap = located.gap.as_ref();
        let was_stopped = gap.is_some_and(|gap| gap.kind == GapKind::NotRunning);
        let mut replayed = if was_stopped {
            None
        } else {
            replay(&frames, question, &self.setup)?
        };

        if let Some(answer) = &mut replayed {
            let answered_at = gap.and_then(|gap| gap.from).unwrap_or(at);
            let mut causes = Causes::new(answer, answered_at);
            self.scan(|entry| causes.offer(entry))?;
            answer.causes = causes.finish();
            if located.is_repeated {
                answer.caveats.push(Caveat::TimeRepeated);
            }
        }

        // If `at` falls into a gap of the recording, the frames describe only the time before the
        // gap.
        let (answer, last_known) = match gap {
            None => (replayed, None),
            Some(_) => (None, replayed),
        };
        Ok(PastView {
            site: self.setup.config.site.name.clone(),
            at,
            recorded_from: located.recorded_from,
            gap: located.gap,
            answer,
            last_known,
        })
    }

    /// The last hours of a region or a service.
    ///
    /// # Errors
    /// Why the store cannot be read.
    pub fn strip(self, subject: &StripOf, now: Timestamp) -> Result<Strip, String> {
        let (frames, ()) = self
            .journal
            .frames(|heads, _| (Strip::frames(heads, now), ()))
            .map_err(|why| why.to_string())?;

        let recorded_until = self.unrecorded_since.unwrap_or(now);
        Strip::read(&frames, subject, self.is_recording, recorded_until)
    }

    /// Reads the journal, and passes each entry of the history to `visit`.
    fn scan(&mut self, mut visit: impl FnMut(Entry)) -> Result<JournalReach, String> {
        let entries = &mut self.entries;
        entries.take().for_each(&mut visit);

        let scanned = self.journal.scan(Entries::wants, |record| {
            entries.read(record.index, record.at, &record.kind, &record.body);
            entries.take().for_each(&mut visit);
        });
        scanned.map_err(|why| why.to_string())
    }
}
