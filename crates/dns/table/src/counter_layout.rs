//! Numbers the counters of answers, for one configuration.
//!
//! A counted service has a run of counters: one for all its answers, then one for each region. The
//! numbers change with the configuration, so a count means something only together with the layout
//! that it was made for.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use pointsman_base::{Index, ServiceId};
use pointsman_config::Config;

/// The counters of all services whose answers are counted.
#[derive(Debug)]
pub struct CounterLayout {
    services: Vec<CountedService>,
    positions: HashMap<Arc<str>, usize>,
    firsts: Arc<[u32]>,
    counters: usize,
    series_max: usize,
}

/// The counters of one service.
#[derive(Debug)]
pub struct CountedService {
    /// Name of the service.
    pub name: Arc<str>,
    /// The names of its regions, in the order of `Service::answers`.
    pub regions: Vec<Arc<str>>,
    /// The number of the counter for all its answers.
    pub first: usize,
}

impl CountedService {
    /// The numbers of its counters.
    pub fn counters(&self) -> Range<usize> {
        self.first..self.first + 1 + self.regions.len()
    }

    /// Each region with the number of its counter.
    pub fn by_region(&self) -> impl Iterator<Item = (&Arc<str>, usize)> {
        self.regions.iter().zip(self.first + 1..)
    }
}

impl CounterLayout {
    /// Stands in [`CounterLayout::firsts`] for a service that is not counted.
    pub const NOT_COUNTED: u32 = u32::MAX;

    /// The layout for a configuration; `None` if it counts no answers.
    pub fn of(config: &Config) -> Option<Self> {
        let options = config.dns_options.count_answers.as_ref()?;
        let chosen: Vec<ServiceId> = match &options.services {
            Some(names) => names
                .iter()
                .filter_map(|name| config.services.id(name))
                .collect(),
            None => config.services.ids().collect(),
        };

        let mut firsts = vec![Self::NOT_COUNTED; config.services.len()];
        let mut services = Vec::new();
        let mut positions = HashMap::new();
        let mut counters = 0;
        for id in chosen {
            let name = config.services.name(id);
            if positions.contains_key(name) {
                continue;
            }

            let regions = config.services[id].answers.keys();
            let regions = regions
                .map(|region| Arc::clone(config.regions.name(*region)))
                .collect();
            let service = CountedService {
                name: Arc::clone(name),
                regions,
                first: counters,
            };
            firsts[id.position()] = counters as u32;
            counters = service.counters().end;
            positions.insert(Arc::clone(name), services.len());
            services.push(service);
        }

        Some(Self {
            services,
            positions,
            firsts: firsts.into(),
            counters,
            series_max: options.series_max,
        })
    }

    /// The counted services, in the order in which they get Prometheus series.
    pub fn services(&self) -> &[CountedService] {
        &self.services
    }

    /// The service with this name; `None` if it is not counted.
    pub fn service(&self, name: &str) -> Option<&CountedService> {
        self.positions
            .get(name)
            .map(|position| &self.services[*position])
    }

    /// The first counter of each service of the configuration, by id.
    pub fn firsts(&self) -> &Arc<[u32]> {
        &self.firsts
    }

    /// How many counters there are.
    pub fn counters(&self) -> usize {
        self.counters
    }

    /// The services that have Prometheus series of their own, and those beyond `series_max`. A
    /// service is never split, because the shares of its regions would then be wrong.
    pub fn split_at_series_max(&self) -> (&[CountedService], &[CountedService]) {
        let mut series = 0;
        let fitting = self.services.iter().take_while(|service| {
            series += service.regions.len();
            series <= self.series_max
        });
        self.services.split_at(fitting.count())
    }
}
