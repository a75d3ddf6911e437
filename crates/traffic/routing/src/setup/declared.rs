//! Adds the services of `GlobalService` objects to a setup.
//!
//! They follow the services of the files, whose IDs therefore stay valid. They are in no source
//! text, so the digest and the saved copies of a configuration do not have them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::Diagnostics;
use pointsman_config::{Config, Service};
use pointsman_kube_services::{AcceptedObjects, ObjectKey, services};
use pointsman_policy::Audience;
use pointsman_table::{CounterLayout, ZoneDifference};

use crate::Setup;

impl Setup {
    /// The configuration as its files have it, without the services of objects.
    pub fn file_config(&self) -> &Arc<Config> {
        self.declared.files.as_ref().unwrap_or(&self.config)
    }

    /// A copy of the setup with the objects of this ledger in place of its own. Classes of clients
    /// are reused from `earlier`. This reads every record of the zones that have names of objects.
    #[must_use]
    pub fn with_declared(&self, ledger: Arc<AcceptedObjects>, earlier: Option<&Self>) -> Arc<Self> {
        let mut all = services(self.file_config(), &self.image, &ledger);
        let mut unbuilt = BTreeMap::new();
        let built = self.with_services(&all, earlier).or_else(|_| {
            self.find_unbuilt(&all, earlier, &mut unbuilt);
            all.retain(|(key, _)| !unbuilt.contains_key(key));
            self.with_services(&all, earlier)
        });
        let mut setup = built.unwrap_or_else(|why| {
            unbuilt.extend(all.into_iter().map(|(key, _)| (key, why.brief())));
            self.clone()
        });
        setup.declared.ledger = ledger;
        setup.declared.unbuilt = unbuilt;
        Arc::new(setup)
    }

    /// [`Setup::with_declared`] for the successor of this setup, whose zones have the same records.
    #[must_use]
    pub fn redeclared(&self, ledger: Arc<AcceptedObjects>) -> Arc<Self> {
        let mut setup = self.with_declared(ledger, Some(self));
        Arc::make_mut(&mut setup).changes = vec![ZoneDifference::None; self.config.zones.len()];
        setup
    }

    /// Finds the services that do not compile by halving, so that they do not block the others.
    fn find_unbuilt(
        &self,
        some: &[(ObjectKey, Service)],
        earlier: Option<&Self>,
        found: &mut BTreeMap<ObjectKey, String>,
    ) {
        let Err(why) = self.with_services(some, earlier) else {
            return;
        };
        match some {
            [] => {}
            [(key, _)] => drop(found.insert(key.clone(), why.brief())),
            _ => some
                .chunks(some.len().div_ceil(2))
                .for_each(|half| self.find_unbuilt(half, earlier, found)),
        }
    }

    fn with_services(
        &self,
        services: &[(ObjectKey, Service)],
        earlier: Option<&Self>,
    ) -> Result<Self, Diagnostics> {
        if services.is_empty() && self.declared.files.is_none() {
            return Ok(self.clone());
        }

        let files = Arc::clone(self.file_config());
        let mut config = Config::clone(&files);
        for (key, service) in services {
            // Objects with the name of a file's service were left out.
            let _ = config.services.push(key.service(), service.clone());
        }

        let of_objects =
            [&*self.config, &config].map(|it| it.services.values().skip(files.services.len()));
        let names = of_objects
            .into_iter()
            .flatten()
            .flat_map(|service| &service.names);
        let zones: BTreeSet<u16> = names
            .filter_map(|(name, _)| self.image.zone_number_of(name))
            .collect();
        let image = self.image.with_other_services(&zones, &config)?.0;
        let known = earlier
            .into_iter()
            .filter(|earlier| Arc::ptr_eq(&earlier.world, &self.world))
            .chain([self]);
        let known = known.flat_map(|setup| setup.config.services.values().zip(&setup.audiences));
        let audiences = Audience::of_all_reusing(&config.services, &self.world, known).map_err(
            |(id, why)| {
                let mut diagnostics = Diagnostics::default();
                diagnostics.error(&config.services[id].place, why.to_string());
                diagnostics
            },
        )?;
        let (config, files) = if services.is_empty() {
            (files, None)
        } else {
            (Arc::new(config), Some(files))
        };
        let mut setup = self.with_config(config);
        setup.image = image;
        setup.audiences = audiences;
        setup.declared.files = files;
        if let Some(layout) = CounterLayout::of(&setup.config) {
            Arc::make_mut(&mut setup.dns_runtime).counter_layout = Some(Arc::new(layout));
        }

        Ok(setup)
    }
}
