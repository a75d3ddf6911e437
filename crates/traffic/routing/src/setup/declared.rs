//! Adds the services of `GlobalService` objects to a setup.
//!
//! These services come after the services of the files, so the IDs of the latter stay valid. They
//! are in no source text, so the digest and the saved copies of a configuration do not have them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::Diagnostics;
use pointsman_config::{Config, Service};
use pointsman_kube_services::{AcceptedObjects, ObjectKey, services};
use pointsman_policy::Audience;
use pointsman_table::{CounterLayout, ZoneDifference};

use super::{Setup, too_many_classes};

impl Setup {
    /// The configuration as its files have it, without the services of objects.
    pub fn file_config(&self) -> &Arc<Config> {
        self.declared.files.as_ref().unwrap_or(&self.config)
    }

    /// A copy of the setup with the objects of this ledger in place of its own. Classes of clients
    /// are reused from `earlier`. This reads every record of the zones that have names of objects.
    #[must_use]
    pub fn with_declared(&self, ledger: Arc<AcceptedObjects>, earlier: Option<&Self>) -> Arc<Self> {
        let mut declared = services(self.file_config(), &self.image, &ledger);
        let mut unbuilt = BTreeMap::new();

        // A service that does not compile must not block the others, so try again without it.
        let mut result = self.with_services(&declared, earlier);
        if result.is_err() {
            self.find_unbuilt(&declared, earlier, &mut unbuilt);
            declared.retain(|(key, _)| !unbuilt.contains_key(key));
            result = self.with_services(&declared, earlier);
        }

        let mut setup = match result {
            Ok(setup) => setup,
            Err(errors) => {
                unbuilt.extend(declared.into_iter().map(|(key, _)| (key, errors.brief())));
                self.clone()
            }
        };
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

    /// Finds the services that do not compile, by bisection, and adds them to `unbuilt` with the
    /// reason.
    fn find_unbuilt(
        &self,
        services: &[(ObjectKey, Service)],
        earlier: Option<&Self>,
        unbuilt: &mut BTreeMap<ObjectKey, String>,
    ) {
        let Err(errors) = self.with_services(services, earlier) else {
            return;
        };

        match services {
            [] => {}
            [(key, _)] => {
                unbuilt.insert(key.clone(), errors.brief());
            }
            _ => {
                for half in services.chunks(services.len().div_ceil(2)) {
                    self.find_unbuilt(half, earlier, unbuilt);
                }
            }
        }
    }

    /// A copy of the setup with the services of its files and these services of objects.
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
            // `push` fails for a name that is taken, but objects with the name of a file's service
            // were left out before.
            let _ = config.services.push(key.service(), service.clone());
        }

        let zones = self.zones_of_objects(&config);
        let (image, _) = self.image.with_other_services(&zones, &config)?;
        let audiences = self.audiences_for(&config, earlier)?;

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

    /// The numbers of the zones that have names of objects, in this setup or in `new_config`.
    fn zones_of_objects(&self, new_config: &Config) -> BTreeSet<u16> {
        let file_service_count = self.file_config().services.len();
        let old_services = self.config.services.values().skip(file_service_count);
        let new_services = new_config.services.values().skip(file_service_count);

        old_services
            .chain(new_services)
            .flat_map(|service| &service.names)
            .filter_map(|(name, _)| self.image.zone_number_of(name))
            .collect()
    }

    /// The audiences of all services of `config`. Those of this setup are reused, and those of
    /// `earlier` if it has the same geolocation data.
    fn audiences_for(
        &self,
        config: &Config,
        earlier: Option<&Self>,
    ) -> Result<Vec<Arc<Audience>>, Diagnostics> {
        let earlier = earlier.filter(|earlier| Arc::ptr_eq(&earlier.world, &self.world));
        let reusable = earlier
            .into_iter()
            .chain([self])
            .flat_map(|setup| setup.config.services.values().zip(&setup.audiences));

        Audience::of_all_reusing(&config.services, &self.world, reusable)
            .map_err(|(id, error)| too_many_classes(&config.services[id], &error))
    }
}
