//! Selects entries of the history by their facts, and keeps the newest.

use pointsman_base::{Timestamp, legible};
use pointsman_config::{Config, Pool};
use serde::{Deserialize, Serialize};

use super::entry::{Entry, Kind, Topic};

/// How many entries are listed unless the operator asks for another number.
pub const LIMIT_DEFAULT: usize = 100;
/// The most entries in one list.
pub const LIMIT_MAX: usize = 10_000;

/// Which entries an operator wants. An entry must meet all conditions.
#[derive(Clone, Debug)]
pub struct Filter {
    /// The earliest time.
    pub since: Option<Timestamp>,
    /// The latest time.
    pub until: Option<Timestamp>,
    /// Entries that name this region or its pools, and dials of the services that use it.
    pub region: Option<String>,
    /// Entries that name this service or its pools, and flips and overrides of the regions that it
    /// uses.
    pub service: Option<String>,
    /// The kinds; empty for all.
    pub kinds: Vec<Kind>,
    /// The most entries; the newest are kept.
    pub limit: usize,
}

/// The selected part of a site's history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct History {
    /// The name of this site.
    pub site: String,
    /// The entries, the oldest first.
    pub entries: Vec<Entry>,
    /// How many older entries match too, and were cut off by the limit.
    pub omitted: usize,
    /// From when on the journal is complete; `None` if it is empty.
    pub recorded_from: Option<Timestamp>,
    /// Older records were deleted.
    pub pruned: bool,
    /// Why the list may lack entries.
    pub warnings: Vec<String>,
}

/// Collects the entries that match a filter, in bounded memory.
#[derive(Debug)]
pub struct Listing<'a> {
    filter: &'a Filter,
    config: &'a Config,
    entries: Vec<Entry>,
    omitted: usize,
}

impl<'a> Listing<'a> {
    /// `config`: the current configuration, which says which regions a service uses.
    pub fn new(filter: &'a Filter, config: &'a Config) -> Self {
        Self {
            filter,
            config,
            entries: Vec::new(),
            omitted: 0,
        }
    }

    /// Keeps an entry if it matches.
    pub fn offer(&mut self, entry: Entry) {
        if self.matches(&entry) {
            self.entries.push(entry);
        }
        if self.entries.len() > 2 * self.filter.limit {
            self.cut();
        }
    }

    /// The list, for a journal that is complete from this time on.
    pub fn finish(mut self, recorded_from: Option<Timestamp>, pruned: bool) -> History {
        self.cut();
        let Self {
            filter,
            config,
            entries,
            omitted,
        } = self;
        let region = filter
            .region
            .iter()
            .filter(|name| config.regions.id(name).is_none());
        let service = filter
            .service
            .iter()
            .filter(|name| config.services.id(name).is_none());
        let unknown = region
            .map(|name| ("region", name))
            .chain(service.map(|name| ("service", name)));
        let warnings = unknown.map(|(noun, name)| {
            format!(
                "the configuration has no {noun} `{}`, so only entries that name it are listed",
                legible(name)
            )
        });
        let site = config.site.name.clone();
        History {
            site,
            entries,
            omitted,
            recorded_from,
            pruned,
            warnings: warnings.collect(),
        }
    }

    fn cut(&mut self) {
        self.entries.sort_by_key(|entry| entry.at);
        let excess = self.entries.len().saturating_sub(self.filter.limit);
        self.entries.drain(..excess);
        self.omitted += excess;
    }

    fn matches(&self, entry: &Entry) -> bool {
        let Filter {
            since,
            until,
            region,
            service,
            kinds,
            ..
        } = self.filter;
        let is_dial = matches!(entry.topic, Topic::Dial | Topic::DialRelease);
        let is_regional = matches!(
            entry.topic,
            Topic::RegionFlip | Topic::Override | Topic::Release
        );

        // Times are shown in milliseconds, and a time that is copied from an entry must include
        // that entry.
        let at = entry.at.as_millisecond();
        since.is_none_or(|since| at >= since.as_millisecond())
            && until.is_none_or(|until| at <= until.as_millisecond())
            && (kinds.is_empty() || kinds.contains(&entry.kind))
            && region.as_ref().is_none_or(|region| {
                entry.regions.contains(region)
                    || self
                        .pools_of(entry)
                        .any(|pool| **self.config.regions.name(pool.region) == **region)
                    || (is_dial
                        && entry
                            .services
                            .iter()
                            .any(|service| self.uses(service, region)))
            })
            && service.as_ref().is_none_or(|service| {
                entry.services.contains(service)
                    || self
                        .pools_of(entry)
                        .any(|pool| self.uses_pool(service, pool))
                    || (is_regional
                        && entry
                            .regions
                            .iter()
                            .any(|region| self.uses(service, region)))
            })
    }

    /// The pool that an entry names, or those that have its address.
    fn pools_of(&self, entry: &Entry) -> impl Iterator<Item = &Pool> {
        let pools = &self.config.pools;
        let named = entry.pool.as_ref().and_then(|name| pools.get(name));
        let by_address = entry
            .address
            .into_iter()
            .flat_map(|it| pools.values().filter(move |pool| pool.has(it)));
        by_address.chain(named).map(|pool| &**pool)
    }

    fn uses_pool(&self, service: &str, pool: &Pool) -> bool {
        self.config
            .services
            .get(service)
            .is_some_and(|it| it.pools.values().any(|own| own.id == pool.id))
    }

    fn uses(&self, service: &str, region: &str) -> bool {
        let both = self
            .config
            .services
            .get(service)
            .zip(self.config.regions.id(region));
        both.is_some_and(|(service, region)| service.regions.contains(&region))
    }
}
