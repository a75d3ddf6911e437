//! Notices a `hosts.yaml` without the key `guards`. Its bundles would remove the guards from the
//! database hosts.

use std::path::Path;

use pointsman_bundle::{HostInventory, self_hosted_database};
use pointsman_config::Config;
use pointsman_scaffold::INVENTORY;

use super::rollout::bundles_in;
use crate::cli::text::complain;

const FIX: &str = "Add `guards: true`, or `guards: false` if the servers should have none";

/// Refuses the inventory if the bundles in `bundles` have guards. Otherwise it only warns, because a
/// file that was written by hand may never have had the key.
pub(super) fn check(
    inventory: &HostInventory,
    config: &Config,
    bundles: &Path,
) -> Result<(), String> {
    if inventory.mentions_guards() || !could_have_guards(config) {
        return Ok(());
    }

    if had_guards(bundles) {
        return Err(format!(
            "{INVENTORY} has lost its key `guards`, so new bundles would remove the guards of the \
             database servers. {FIX}"
        ));
    }
    complain(&format!(
        "warning: {INVENTORY} has no key `guards`, so the database servers get no guards. {FIX}"
    ));
    Ok(())
}

fn could_have_guards(config: &Config) -> bool {
    let mut kinds = config.clusters.ids().map(|id| &config.clusters[id].kind);
    kinds.any(|kind| self_hosted_database(kind).is_some() && kind.supports_guards())
}

fn had_guards(bundles: &Path) -> bool {
    // Each bundle describes all hosts.
    bundles_in(bundles).next().is_some_and(|bundle| {
        let mut servers = bundle.manifest.hosts().flat_map(|it| &it.servers);
        servers.any(|it| it.guard.is_some())
    })
}
