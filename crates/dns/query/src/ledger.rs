//! Adds up the threads' counts of answers, by the names of services and regions.
//!
//! Each reload numbers the counters again, and each thread changes to the new numbers with its next
//! query. The ledger therefore reads every [`Sheet`] by the layout that it was made for, until its
//! thread has let go of it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use pointsman_base::Mono;
use pointsman_table::{CountedService, CounterLayout};

use super::tally::Sheet;

/// How often the totals are remembered for rates.
const MARK_EVERY: Duration = Duration::from_secs(10);
/// How many of them are kept: rates cover the last 50 to 60 s.
const MARKS: usize = 6;
/// The owner looks for a new layout this often, so a counter can be this much older than its
/// account.
const NOTICED_WITHIN: Duration = Duration::from_secs(1);

/// The answers that all threads have counted. It keeps only the services and regions of the current
/// layout.
#[derive(Debug, Default)]
pub struct AnswerTotals {
    layout: Option<Arc<CounterLayout>>,
    /// One for each counter of the layout.
    accounts: Vec<Account>,
    /// By region: the answers that were counted while their service was beyond `series_max`.
    overflow: BTreeMap<Arc<str>, u64>,
    /// Each sheet, with the values that its counters had when they were last read.
    sheets: Vec<(Sheet, Vec<u32>)>,
    /// When each of [`Account::marks`] was made, oldest first.
    marked_at: [Mono; MARKS],
}

#[derive(Clone, Copy, Debug)]
struct Account {
    opened: Mono,
    total: u64,
    /// The part of `total` that is not in [`AnswerTotals::overflow`].
    exported: u64,
    is_overflow: bool,
    /// Earlier values of `total`.
    marks: [u64; MARKS],
}

/// The recent answers of a service.
#[derive(Clone, PartialEq, Debug)]
pub struct ServiceAnswers {
    /// Name of the service.
    pub service: Arc<str>,
    /// The time that the `recent` counts cover.
    pub window: Duration,
    /// The answers with records of any region.
    pub all: AnswerCount,
    /// The answers with records of each region. One answer can have records of several regions.
    pub regions: Vec<(Arc<str>, AnswerCount)>,
}

/// A number of answers.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AnswerCount {
    /// Since counting began.
    pub total: u64,
    /// Within [`ServiceAnswers::window`].
    pub recent: u64,
}

/// One Prometheus series.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Series<'a> {
    /// `None` for the sum of the services beyond `series_max`.
    pub service: Option<&'a str>,
    /// Name of the region.
    pub region: &'a str,
    /// The count. Each answer is in only one of a region's series.
    pub answers: u64,
}

impl AnswerTotals {
    /// Reads this sheet from now on.
    pub fn add(&mut self, sheet: Sheet) {
        let read = vec![0; sheet.counters.len()];
        self.sheets.push((sheet, read));
    }

    /// Whether [`AnswerTotals::collect`] must be called to keep the rates right and the memory
    /// bounded. To be asked every second.
    pub fn is_due(&self, layout: Option<&Arc<CounterLayout>>, now: Mono) -> bool {
        let is_in_use = self.layout.is_some() || !self.sheets.is_empty();
        !self.has(layout) || (is_in_use && self.is_mark_due(now))
    }

    /// Adds what the threads have counted since the last call. `layout` must not be older than that
    /// of any sheet.
    pub fn collect(&mut self, layout: Option<&Arc<CounterLayout>>, now: Mono) {
        if !self.has(layout) {
            self.adopt(layout, now);
        }

        let mut sheets = std::mem::take(&mut self.sheets);
        sheets.retain_mut(|(sheet, read)| {
            // Asked before the counters are read, so that the last answers of the thread are not
            // lost.
            let is_finished = Arc::get_mut(&mut sheet.counters).is_some();
            self.read(sheet, read);
            !is_finished
        });
        self.sheets = sheets;
        if self.is_mark_due(now) {
            shift(&mut self.marked_at, now);
            self.accounts
                .iter_mut()
                .for_each(|account| shift(&mut account.marks, account.total));
        }
    }

    /// The current layout; `None` if answers are not counted.
    pub fn layout(&self) -> Option<&CounterLayout> {
        self.layout.as_deref()
    }

    /// How many sheets are still read.
    pub fn sheets(&self) -> usize {
        self.sheets.len()
    }

    /// The answers of the services that have this name and this region; `None` matches all.
    pub fn answers(
        &self,
        service: Option<&str>,
        region: Option<&str>,
        now: Mono,
    ) -> Vec<ServiceAnswers> {
        let Some(layout) = &self.layout else {
            return Vec::new();
        };

        let services = match service {
            Some(name) => layout
                .service(name)
                .map(std::slice::from_ref)
                .unwrap_or_default(),
            None => layout.services(),
        };

        let has_region = |service: &&CountedService| {
            region.is_none_or(|region| service.regions.iter().any(|name| **name == *region))
        };
        let count = |counter: usize| {
            let Account {
                total,
                marks: [oldest, ..],
                ..
            } = self.accounts[counter];
            AnswerCount {
                total,
                recent: total - oldest,
            }
        };

        let answers = |service: &CountedService| {
            let age = now.since(self.accounts[service.first].opened) + NOTICED_WITHIN;
            ServiceAnswers {
                service: Arc::clone(&service.name),
                window: age.min(now.since(self.marked_at[0])).max(NOTICED_WITHIN),
                all: count(service.first),
                regions: service
                    .by_region()
                    .map(|(name, at)| (Arc::clone(name), count(at)))
                    .collect(),
            }
        };

        services.iter().filter(has_region).map(answers).collect()
    }

    /// At most `series_max` series of services, and at most one more for each region.
    pub fn series(&self) -> impl Iterator<Item = Series<'_>> {
        let own = self
            .layout
            .iter()
            .flat_map(|layout| layout.split_at_series_max().0);
        let own = own.flat_map(|service| {
            service.by_region().map(|(region, counter)| Series {
                service: Some(&service.name),
                region,
                answers: self.accounts[counter].exported,
            })
        });
        let others = self.overflow.iter();
        own.chain(others.map(|(region, answers)| Series {
            service: None,
            region,
            answers: *answers,
        }))
    }

    fn has(&self, layout: Option<&Arc<CounterLayout>>) -> bool {
        layout.map(Arc::as_ptr) == self.layout.as_ref().map(Arc::as_ptr)
    }

    fn is_mark_due(&self, now: Mono) -> bool {
        now.since(self.marked_at[MARKS - 1]) >= MARK_EVERY
    }

    /// Moves the accounts to their numbers in a new layout, and drops those that it does not have.
    fn adopt(&mut self, layout: Option<&Arc<CounterLayout>>, now: Mono) {
        let old_layout = std::mem::replace(&mut self.layout, layout.cloned());
        let old_accounts = std::mem::take(&mut self.accounts);
        let old_overflow = std::mem::take(&mut self.overflow);
        let Some(layout) = layout else { return };
        let empty = Account {
            opened: now,
            total: 0,
            exported: 0,
            is_overflow: false,
            marks: [0; MARKS],
        };
        self.accounts = vec![empty; layout.counters()];
        for old in old_layout.iter().flat_map(|old| old.services()) {
            for (from, to) in matching(old, layout) {
                self.accounts[to] = Account {
                    is_overflow: false,
                    ..old_accounts[from]
                };
            }
        }

        for (region, counter) in layout
            .split_at_series_max()
            .1
            .iter()
            .flat_map(CountedService::by_region)
        {
            self.accounts[counter].is_overflow = true;
            self.overflow.entry(Arc::clone(region)).or_default();
        }

        for region in layout
            .services()
            .iter()
            .flat_map(|service| &service.regions)
        {
            if let Some(answers) = old_overflow.get(region) {
                self.overflow.insert(Arc::clone(region), *answers);
            }
        }
    }

    fn read(&mut self, sheet: &Sheet, read: &mut [u32]) {
        let Some(layout) = &self.layout else {
            // These answers must not appear when the counters are turned on again.
            let values = sheet
                .counters
                .iter()
                .map(|counter| counter.load(Ordering::Relaxed));
            read.iter_mut()
                .zip(values)
                .for_each(|(read, value)| *read = value);
            return;
        };

        let is_current = Arc::ptr_eq(layout, &sheet.layout);
        for service in sheet.layout.services() {
            for counter in service.counters() {
                let value = sheet.counters[counter].load(Ordering::Relaxed);
                let new =
                    u64::from(value.wrapping_sub(std::mem::replace(&mut read[counter], value)));
                if new == 0 {
                    continue;
                }

                let number = if is_current {
                    Some(counter)
                } else {
                    matching(service, layout)
                        .find(|(from, _)| *from == counter)
                        .map(|(_, to)| to)
                };

                let Some(account) = number.map(|number| &mut self.accounts[number]) else {
                    continue;
                };

                account.total += new;
                let region = || &service.regions[counter - service.first - 1];
                match account
                    .is_overflow
                    .then(|| self.overflow.get_mut(region()))
                    .flatten()
                {
                    Some(others) => *others += new,
                    None => account.exported += new,
                }
            }
        }
    }
}

/// The counters of a service that another layout has too: each one's old and new number.
fn matching<'a>(
    old: &'a CountedService,
    layout: &'a CounterLayout,
) -> impl Iterator<Item = (usize, usize)> {
    layout.service(&old.name).into_iter().flat_map(|new| {
        let regions = old.by_region().filter_map(|(region, from)| {
            new.by_region()
                .find(|(name, _)| *name == region)
                .map(|(_, to)| (from, to))
        });
        std::iter::once((old.first, new.first)).chain(regions)
    })
}

/// Drops the oldest value, and appends the newest.
fn shift<T>(values: &mut [T; MARKS], newest: T) {
    values.rotate_left(1);
    values[MARKS - 1] = newest;
}
