//! Counts one thread's answers by service and region.
//!
//! Unlike [`Counts`](super::Counts), these counters are too many to copy after each batch, so other
//! threads read them in place. Each has one writer, so a plain load and store is enough to add to
//! it.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use pointsman_base::{Index, ServiceId};
use pointsman_table::{CounterLayout, Table, Variant};
use pointsman_wire::RecordType;

use super::reply::LINKS_MAX;

/// The counters of one thread for one configuration. They wrap around, so a reader must take
/// differences, at least once in 2³² answers.
#[derive(Debug)]
pub struct Sheet {
    pub(super) layout: Arc<CounterLayout>,
    pub(super) counters: Arc<[AtomicU32]>,
}

/// The writing side of a [`Sheet`]. It counts nothing until [`SheetWriter::follow`] is called, so
/// that answers for `pointsman query` and the like are not counted.
#[derive(Debug, Default)]
pub struct SheetWriter {
    layout: Option<Arc<CounterLayout>>,
    /// See [`CounterLayout::firsts`]; empty if nothing is counted.
    firsts: Arc<[u32]>,
    counters: Arc<[AtomicU32]>,
    /// The counters for the reply under construction. Whether it is sent whole is known only at the
    /// end.
    pending: Box<[u32]>,
    pending_len: usize,
}

impl SheetWriter {
    /// Prepares for answering from this table. After a reload, this allocates and returns a new
    /// sheet, which the caller passes to the [`AnswerTotals`](super::AnswerTotals).
    #[inline]
    pub fn follow(&mut self, table: &Table) -> Option<Sheet> {
        let layout = table.dns_runtime().counter_layout.as_ref();
        if layout.map(Arc::as_ptr) == self.layout.as_ref().map(Arc::as_ptr) {
            return None;
        }
        self.restart(layout)
    }

    #[cold]
    fn restart(&mut self, layout: Option<&Arc<CounterLayout>>) -> Option<Sheet> {
        *self = Self::default();
        let layout = layout?;

        // Each CNAME of a chain comes from one region. Only the last set can come from several.
        let widest = layout
            .services()
            .iter()
            .map(|service| service.counters().len())
            .max();
        self.pending = vec![0; 2 * LINKS_MAX + widest.unwrap_or_default()].into();
        self.layout = Some(Arc::clone(layout));
        self.firsts = Arc::clone(layout.firsts());
        self.counters = (0..layout.counters()).map(|_| AtomicU32::new(0)).collect();
        Some(Sheet {
            layout: Arc::clone(layout),
            counters: Arc::clone(&self.counters),
        })
    }

    /// Notes that the answer section has a service's records of this type.
    #[inline]
    pub(super) fn note(&mut self, service: ServiceId, drawn: &Variant<'_>, rtype: RecordType) {
        let first = match self.firsts.get(service.position()) {
            None | Some(&CounterLayout::NOT_COUNTED) => return,
            Some(first) => *first,
        };
        self.push(first);
        for position in drawn.sources(rtype) {
            self.push(first + 1 + u32::from(position));
        }
    }

    #[inline]
    fn push(&mut self, counter: u32) {
        if let Some(free) = self.pending.get_mut(self.pending_len) {
            *free = counter;
            self.pending_len += 1;
        }
    }

    /// Counts what was noted for a reply if `is_delivered`, and otherwise forgets it.
    #[inline]
    pub(super) fn settle(&mut self, is_delivered: impl FnOnce() -> bool) {
        if self.pending_len == 0 {
            return;
        }

        let pending = self
            .pending
            .iter()
            .take(std::mem::take(&mut self.pending_len));
        if is_delivered() {
            for counter in pending.filter_map(|number| self.counters.get(*number as usize)) {
                counter.store(
                    counter.load(Ordering::Relaxed).wrapping_add(1),
                    Ordering::Relaxed,
                );
            }
        }
    }
}
