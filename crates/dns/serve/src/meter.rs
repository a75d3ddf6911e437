//! Reads the threads' counts of answers by service and region.

use std::sync::{Arc, Mutex, PoisonError};

use arc_swap::ArcSwap;
use pointsman_base::Mono;
use pointsman_io::Clock;
use pointsman_query::AnswerTotals;
use pointsman_table::{CounterLayout, Table};

use super::published::Published;

/// The answers that a server has counted. All clones share one [`AnswerTotals`], whose lock no DNS
/// thread takes. The default has no answers, for a daemon that does not serve.
#[derive(Clone, Debug, Default)]
pub struct AnswerMeter(Arc<Mutex<State>>);

#[derive(Debug, Default)]
struct State {
    ledger: AnswerTotals,
    table: Option<Arc<ArcSwap<Table>>>,
    threads: Vec<Arc<Published>>,
}

impl AnswerMeter {
    pub(super) fn new(table: Arc<ArcSwap<Table>>, threads: Vec<Arc<Published>>) -> Self {
        Self(Arc::new(Mutex::new(State {
            ledger: AnswerTotals::default(),
            table: Some(table),
            threads,
        })))
    }

    /// Brings the ledger up to date, and passes it to `look` with the current time. This reads
    /// every counter of every thread, so it belongs on a thread that may block.
    pub fn read<T>(&self, look: impl FnOnce(&AnswerTotals, Mono) -> T) -> T {
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let layout = state.catch_up();
        let now = Clock.mono();
        state.ledger.collect(layout.as_ref(), now);
        look(&state.ledger, now)
    }

    /// Whether [`AnswerMeter::read`] must be called now; see [`AnswerTotals::is_due`]. It does not
    /// wait for other readers.
    pub fn is_due(&self, now: Mono) -> bool {
        self.0.try_lock().is_ok_and(|mut state| {
            let layout = state.catch_up();
            state.ledger.is_due(layout.as_ref(), now)
        })
    }
}

impl State {
    /// Takes the new sheets, and only then the layout, which is therefore not older than any of
    /// them.
    fn catch_up(&mut self) -> Option<Arc<CounterLayout>> {
        for sheet in self.threads.iter().flat_map(|thread| thread.take_sheets()) {
            self.ledger.add(sheet);
        }
        self.table
            .as_ref()?
            .load()
            .dns_runtime()
            .counter_layout
            .clone()
    }
}
