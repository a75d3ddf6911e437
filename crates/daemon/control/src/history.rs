//! Reads the history and the recorded answers from the store. The control loop only hands out a
//! [`HistorySource`]; the reading blocks, and runs on another thread.

use std::sync::Arc;

use pointsman_base::Timestamp;
use pointsman_decide::{Daemon, Setup};
use pointsman_report::history::{Entries, Entry, Filter, History, Listing};
use pointsman_report::past::{Causes, Caveat, GapKind, PastView, Question, locate, replay};
use pointsman_report::past::{Strip, StripOf};
use pointsman_store::{JournalReach, Reader};

use super::handle::Running;

/// What is needed to read the past, as of one moment.
#[derive(Debug)]
pub struct HistorySource {
    setup: Arc<Setup>,
    journal: Reader,
    entries: Entries,
    is_recording: bool,
    unrecorded_since: Option<Timestamp>,
    warnings: Vec<String>,
}

impl HistorySource {
    /// Copies what is needed from the control loop.
    ///
    /// # Errors
    /// The daemon has no store.
    pub fn of(daemon: &Daemon, running: &Running) -> Result<Self, String> {
        let journal = running.journal.clone().ok_or_else(|| {
            format!(
                "the daemon has no store: {}",
                daemon
                    .storage()
                    .store_trouble()
                    .unwrap_or("it is being upgraded")
            )
        })?;
        let trouble = daemon
            .storage()
            .store_trouble()
            .map(|why| format!("the newest entries may be missing: {why}"));
        let lost = Some(daemon.storage().facts_given_up()).filter(|count| *count > 0);
        let lost = lost
            .map(|count| format!("{count} records were dropped before the store could write them"));
        Ok(Self {
            setup: Arc::clone(daemon.setup()),
            journal,
            entries: Entries::of(daemon, running.now),
            is_recording: daemon.recorder().is_recording(),
            unrecorded_since: daemon.storage().unrecorded_since(),
            warnings: trouble.into_iter().chain(lost).collect(),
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

    /// What a name was answered with at a time that is not in the future.
    ///
    /// # Errors
    /// Why the store cannot be read.
    pub fn explain(mut self, question: &Question, at: Timestamp) -> Result<PastView, String> {
        let is_stored = self
            .unrecorded_since
            .is_none_or(|since| at.as_millisecond() < since.as_millisecond());
        let found = self.journal.frames(|heads, epoch| {
            let located = locate(heads, at, epoch, self.is_recording && is_stored);
            (located.frames.clone(), located)
        });
        let (frames, located) = found.map_err(|why| why.to_string())?;
        let has_stopped = located
            .gap
            .as_ref()
            .is_some_and(|gap| gap.kind == GapKind::NotRunning);
        let mut answer = if has_stopped {
            None
        } else {
            replay(&frames, question, &self.setup)?
        };
        if let Some(answer) = &mut answer {
            let mut causes = Causes::new(
                answer,
                located.gap.as_ref().and_then(|gap| gap.from).unwrap_or(at),
            );
            self.scan(|entry| causes.offer(entry))?;
            answer.causes = causes.finish();
            answer
                .caveats
                .extend(located.is_repeated.then_some(Caveat::TimeRepeated));
        }

        let (answer, last_known) = if located.gap.is_none() {
            (answer, None)
        } else {
            (None, answer)
        };
        let site = self.setup.config.site.name.clone();
        Ok(PastView {
            site,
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
    pub fn strip(self, of: &StripOf, now: Timestamp) -> Result<Strip, String> {
        let (frames, ()) = self
            .journal
            .frames(|heads, _| (Strip::frames(heads, now), ()))
            .map_err(|why| why.to_string())?;
        Strip::read(
            &frames,
            of,
            self.is_recording,
            self.unrecorded_since.unwrap_or(now),
        )
    }

    fn scan(&mut self, mut take: impl FnMut(Entry)) -> Result<JournalReach, String> {
        let entries = &mut self.entries;
        entries.take().for_each(&mut take);
        let scanned = self.journal.scan(Entries::wants, |record| {
            entries.read(record.index, record.at, &record.kind, &record.body);
            entries.take().for_each(&mut take);
        });
        scanned.map_err(|why| why.to_string())
    }
}
