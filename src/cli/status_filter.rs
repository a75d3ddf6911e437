//! Selects and orders the entries that `status` lists.

use std::collections::BTreeSet;

use pointsman_base::no_such;
use pointsman_decide::view::{CheckView, Status};
use pointsman_report::problems::{Entry, Regions, Routing};

use super::exit::{Done, Exit};

/// The entries with a problem, then the others, each in their original order.
pub(super) fn problems_first<'a, T: Entry>(entries: impl IntoIterator<Item = &'a T>) -> Vec<&'a T> {
    let mut entries = Vec::from_iter(entries);
    entries.sort_by_key(|entry| !entry.has_problem());
    entries
}

/// The checks of regions, the anchors, and the checks of services.
pub(super) fn all_checks(status: &Status) -> impl Iterator<Item = &CheckView> {
    let of_regions = status.regions.iter().flat_map(|region| &region.checks);
    let places = status.services.iter().flat_map(|service| &service.places);
    of_regions
        .chain(&status.anchors)
        .chain(places.flat_map(|place| &place.checks))
}

/// The entries that the user has asked for.
#[derive(Default)]
pub(super) struct Filter {
    /// Parts of names; empty for all entries.
    pub names: Vec<String>,
    /// Only entries with a problem.
    pub problems: bool,
    /// Only this team's entries.
    pub team: Option<String>,
}

/// Removes the services, workflows and clusters of all other teams.
pub(super) fn keep_team(status: &mut Status, team: Option<&str>) -> Done {
    let Some(name) = team else { return Ok(()) };
    let unknown = || Exit::No(no_such("team", name, &Vec::from_iter(status.teams.keys())));
    let team = status.teams.get(name).ok_or_else(unknown)?;
    status
        .services
        .retain(|it| team.services.contains(&it.name));
    status
        .workflows
        .retain(|it| team.workflows.contains(&it.name));
    status.groups.retain(|it| {
        team.clusters
            .contains(it.name.split('/').next().unwrap_or_default())
    });
    status
        .protection
        .retain(|it| team.clusters.contains(&it.cluster));
    Ok(())
}

impl Filter {
    pub(super) fn is_set(&self) -> bool {
        self.problems || !self.names.is_empty() || self.team.is_some()
    }

    /// The status with only the selected entries. A region or service stays if one of its checks is
    /// selected.
    pub(super) fn apply(&self, status: &Status) -> Status {
        let regions = Regions::new(&status.regions);
        let mut status = status.clone();
        let selects_check = |check: &CheckView| self.selects(&check.name, check);
        status.anchors.retain(selects_check);
        status.regions.retain_mut(|region| {
            region.checks.retain(selects_check);
            self.selects(&region.name, region) || !region.checks.is_empty()
        });
        let mut used_pools = BTreeSet::new();
        status.services.retain_mut(|service| {
            let is_named = std::iter::once(&service.name)
                .chain(&service.names)
                .any(|name| self.matches(name));
            if is_named {
                used_pools.extend(service.parts.iter().filter_map(|it| it.pool.clone()));
            }

            let is_selected = is_named && self.admits(&Routing::of(service, &regions));
            for place in &mut service.places {
                place
                    .checks
                    .retain(|check| (is_named || self.matches(&check.name)) && self.admits(check));
            }

            is_selected || service.places.iter().any(|place| !place.checks.is_empty())
        });
        status.pools.retain(|pool| {
            let is_named = used_pools.contains(&pool.name)
                || self.matches(&pool.name)
                || self.matches(&pool.region)
                || pool
                    .addresses
                    .iter()
                    .any(|it| self.matches(&it.address.to_string()));
            is_named && self.admits(pool)
        });
        let addresses: BTreeSet<_> = status
            .pools
            .iter()
            .flat_map(|pool| &pool.addresses)
            .map(|it| it.address)
            .collect();
        status.part_drains.retain(|drain| {
            self.matches(drain.target.as_str())
                || drain
                    .target
                    .address()
                    .is_some_and(|it| addresses.contains(&it))
        });
        status
            .groups
            .retain(|group| self.selects(&group.name, group));
        status
            .protection
            .retain(|view| self.selects(&view.cluster, view));
        status
            .aliases
            .retain(|alias| self.selects(&alias.target, alias));
        status
            .workflows
            .retain(|workflow| self.selects(&workflow.name, workflow));
        status.sites.retain(|site| self.selects(&site.name, site));
        status.zones.retain(|zone| self.selects(&zone.name, zone));
        status
            .signed_zones
            .retain(|zone| self.selects(&zone.zone.to_string(), zone));
        status.geo = status.geo.filter(|geo| {
            let is_named = self.names.is_empty()
                || geo
                    .databases
                    .iter()
                    .any(|database| self.matches(&database.file));
            is_named && (!self.problems || geo.trouble.is_some())
        });
        status
    }

    fn selects(&self, name: &str, entry: &impl Entry) -> bool {
        self.matches(name) && self.admits(entry)
    }

    fn admits(&self, entry: &impl Entry) -> bool {
        !self.problems || entry.has_problem()
    }

    fn matches(&self, name: &str) -> bool {
        let name = name.to_lowercase();
        self.names.is_empty()
            || self
                .names
                .iter()
                .any(|part| name.contains(&part.to_lowercase()))
    }
}
