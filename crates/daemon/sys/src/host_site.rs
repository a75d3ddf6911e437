//! Finds the site that runs on this host, for a configuration that several sites share.

use std::path::Path;
use std::sync::Arc;

use pointsman_base::SourceText;
use pointsman_config::{Environment, SiteList};

use super::environment::{site_of_unit, uses_site_of_host};
use super::files::absolute;
use super::kept_configuration::Kept;

/// `None` if the file names its own site, or does not list that of this host.
pub(super) fn site_of_host(
    path: &Path,
    source: &Arc<SourceText>,
    environment: &Environment,
) -> Option<String> {
    if !uses_site_of_host() {
        return None;
    }

    // A daemon can also get its name from `--site`, and may run without systemd.
    let last_served = Kept::at(&environment.default_state())
        .location()
        .filter(|it| it.config == absolute(path))
        .map(|it| it.site);
    let site = last_served.or_else(site_of_unit)?;

    let sites = SiteList::of(source);
    let is_listed = sites.listed.is_empty() || sites.listed.contains(&site);
    (sites.own.is_none() && is_listed).then_some(site)
}
