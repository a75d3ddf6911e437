//! The state that sites must agree on after a period without faults.

use std::collections::BTreeMap;

use pointsman_base::Mono;

use super::site::Site;

/// Maximum number of finished executions that are compared.
const ENDED_MAX: usize = 50;

/// The orders in effect at a site, by subject, with the owner's name.
pub fn in_force(site: &Site) -> BTreeMap<String, String> {
    let Some(daemon) = site.daemon() else {
        return BTreeMap::new();
    };

    let config = &daemon.setup().config;
    let mut all = BTreeMap::new();
    for region in config.regions.ids() {
        if let Some(word) = daemon.traffic().override_of(region) {
            all.insert(
                format!("override of {}", config.regions.name(region)),
                word.owner.clone(),
            );
        }
    }

    for service in config.services.ids() {
        if let Some(dial) = daemon.traffic().dial(service) {
            all.insert(
                format!("dial of {}", config.services.name(service)),
                dial.by.clone(),
            );
        }
    }

    if let Some(off) = site.kept.state().get("automation") {
        all.insert(
            "automation".to_owned(),
            off["owner"].as_str().unwrap_or_default().to_owned(),
        );
    }

    all
}

/// Everything that must be the same at all sites.
pub fn agreement(site: &Site, now: Mono) -> BTreeMap<String, String> {
    let mut all = in_force(site);
    let Some(daemon) = site.daemon() else {
        return all;
    };

    for execution in daemon.executions(site.now(now), ENDED_MAX) {
        let state = if execution.state.is_over() {
            execution.state.describe()
        } else {
            "open"
        };
        all.insert(format!("execution {}", execution.id), state.to_owned());
    }

    for owed in daemon.situation().obligations(site.now(now)) {
        all.insert(format!("obligation {}", owed.id), owed.what);
    }

    // The stored overrides must match too, because a restart resumes from them.
    for (key, value) in site
        .kept
        .state()
        .iter()
        .filter(|(key, _)| key.starts_with("override/"))
    {
        all.insert(
            format!("kept {key}"),
            value["owner"].as_str().unwrap_or_default().to_owned(),
        );
    }

    all
}
