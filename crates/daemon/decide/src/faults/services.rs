//! Where services fail, why, and where their clients are.

use std::collections::BTreeMap;

use pointsman_base::{ClusterId, Health, RegionId, ServiceId, Timestamp, listed};
use pointsman_config::{CheckKind, Mode};
use pointsman_policy::EndpointReadiness;
use pointsman_region::Why;

use super::RegionLoss;
use super::names::{first_lines, some_of};
use crate::situation::Situation;
use crate::view::IncidentChoice;

impl Situation<'_> {
    /// How many of a service's regions work for it, and may get its clients.
    ///
    /// A maintenance page does not count once a failure has sent the clients there. It does while
    /// the other regions are only drained, because an operator has then chosen it.
    pub fn fit_regions(&self, service: ServiceId) -> usize {
        let regions = &self.setup.config.services[service].regions;
        let has_failure = regions.iter().any(|region| {
            let eligibility = self.traffic.eligibility_for(service, *region);
            self.fails_in(service, *region) && eligibility.is_some_and(|it| !it.drained)
        });

        let is_fit = |region: &&RegionId| {
            if has_failure && self.is_unchecked(service, **region) {
                return false;
            }
            let Some(eligibility) = self.traffic.eligibility_for(service, **region) else {
                return true;
            };

            let is_excluded = eligibility.drained || eligibility.quarantined;
            !is_excluded && !self.fails_in(service, **region)
        };
        regions.iter().filter(is_fit).count()
    }

    /// Whether nothing measures a service in a region, as for a maintenance page.
    pub(super) fn is_unchecked(&self, service: ServiceId, region: RegionId) -> bool {
        let config = &self.setup.config;
        let settings = &config.services[service];
        config.regions[region].layers.is_empty()
            && config.regions[region].kubernetes.is_none()
            && !settings.layers.contains_key(&region)
            && !settings.pools.contains_key(&region)
    }

    /// The choice to use regions that work, but that the configuration has disabled for services
    /// without a fit region.
    pub(crate) fn enable_again(&self, services: &[ServiceId]) -> Option<IncidentChoice> {
        let config = &self.setup.config;
        let (service, region) = config.disabled.iter().copied().find(|(service, region)| {
            services.contains(service)
                && self.fit_regions(*service) == 0
                && !self.fails_in(*service, *region)
        })?;

        let what = format!(
            "{} works. Remove it from `disabled` of {}, and apply that:",
            config.regions.name(region),
            config.services.name(service)
        );
        Some(IncidentChoice::with_command(what, "pointsman reload"))
    }

    /// Whether a service fails in a region, for whatever reason.
    pub(crate) fn fails_in(&self, service: ServiceId, region: RegionId) -> bool {
        let Some(eligibility) = self.traffic.eligibility_for(service, region) else {
            return false;
        };

        // An operator has declared the checks wrong.
        if eligibility.forced {
            return false;
        }

        let fails_here = eligibility.known.is_some_and(Health::is_bad)
            && !self.agreement().outvotes_this_site(region);
        fails_here
            || self.is_region_lost(region)
            || eligibility.readiness == EndpointReadiness::Unready
    }

    pub(crate) fn is_region_lost(&self, region: RegionId) -> bool {
        self.agreement().health(region).is_bad()
    }

    /// When a region began to fail as a whole.
    pub(crate) fn lost_since(self, region: RegionId) -> Option<Timestamp> {
        RegionLoss::of(self, region)?.since
    }

    /// When a region, or a service's own checks there, began to fail.
    pub(super) fn fails_since(self, service: ServiceId, region: RegionId) -> Option<Timestamp> {
        let place = self.health_tracker.places.get(&(service, region));
        let own = place
            .and_then(|it| it.known())
            .filter(|it| it.health.is_bad());
        let times = [self.lost_since(region), own.map(|known| known.since)];
        times.into_iter().flatten().min()
    }

    /// When the last region of a service began to fail.
    pub(super) fn down_since(self, service: ServiceId) -> Option<Timestamp> {
        let regions = self.setup.config.services[service].regions.iter();
        regions
            .filter_map(|region| self.fails_since(service, *region))
            .max()
    }

    /// The regions that some client of a service gets.
    pub(crate) fn answered(&self, service: ServiceId) -> Vec<RegionId> {
        let choice = self.traffic.choice(service);
        choice.map(|choice| choice.regions()).unwrap_or_default()
    }

    /// The cluster whose check is the reason for a health.
    pub(super) fn cluster_behind(&self, why: &Why) -> Option<ClusterId> {
        match self.setup.config.checks.get(why.check.as_ref()?)?.kind {
            CheckKind::Cluster(cluster) => Some(cluster),
            _ => None,
        }
    }

    /// Why a service cannot use a region; `None` if it can.
    pub(crate) fn why_unusable(&self, service: ServiceId, id: RegionId) -> Option<String> {
        let config = &self.setup.config;
        let region = config.regions.name(id);
        let eligibility = self.traffic.eligibility_for(service, id)?;
        let own_checks = self.health_tracker.places.get(&(service, id));
        let pool = config.services[service].pools.get(&id);

        Some(if config.disabled.contains(&(service, id)) {
            format!("{region} is disabled in the configuration")
        } else if eligibility.drained {
            format!("{region} is drained")
        } else if !self.fails_in(service, id) {
            let is_quarantined = eligibility.quarantined;
            is_quarantined.then(|| format!("{region} has an old primary that is not fenced"))?
        } else if self.is_region_lost(id) {
            self.agreement().why(id).to_string()
        } else if let Some(place) = own_checks.filter(|place| place.health().is_bad()) {
            place.why().to_string()
        } else if eligibility.readiness == EndpointReadiness::Unready {
            format!("Kubernetes has no ready endpoint in {region}")
        } else if let Some(pool) = pool {
            let pool = config.pools.name(pool.id);
            format!("the pool {pool} has too few working addresses")
        } else {
            let service = config.services.name(service);
            format!("{service} has no address in {region}")
        })
    }

    /// One sentence for each set of regions that these services are answered with.
    pub(crate) fn describe_answers(&self, services: &[ServiceId]) -> Vec<String> {
        let mut by_regions: BTreeMap<Vec<RegionId>, Vec<ServiceId>> = BTreeMap::new();
        for &service in services {
            let regions = self.answered(service);
            by_regions.entry(regions).or_default().push(service);
        }

        let (gives, sends) = if self.setup.config.mode == Mode::Observe {
            ("would give", "would send")
        } else {
            ("gives", "sends")
        };
        let line = |(regions, services): (Vec<RegionId>, Vec<ServiceId>)| {
            let services = self.some_services(&services);
            if regions.is_empty() {
                return format!("Pointsman {gives} the clients of {services} no address.");
            }

            let names = &self.setup.config.regions;
            let regions = listed(&Vec::from_iter(regions.iter().map(|it| names.name(*it))));
            format!("Pointsman {sends} the clients of {services} to {regions}.")
        };
        first_lines(by_regions.into_iter().map(line).collect())
    }

    /// Such as `www, blog, shop and 197 more services`.
    pub(crate) fn some_services(&self, services: &[ServiceId]) -> String {
        let names = services
            .iter()
            .map(|id| self.setup.config.services.name(*id));
        some_of(&Vec::from_iter(names), "service")
    }
}
