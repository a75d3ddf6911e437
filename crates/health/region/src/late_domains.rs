//! Warns of regions whose checks are too slow for the self-check.

use pointsman_base::{Diagnostics, show_span};
use pointsman_config::Config;

use crate::probe_targets::{CONFIRM_MAX, ProbeTargets, TargetOwner};

/// A warning for each region whose silence would be noticed too late to show that this site is cut
/// off.
pub fn late_domains(config: &Config) -> Diagnostics {
    let mut diagnostics = Diagnostics::default();
    let targets = ProbeTargets::of(config);

    // Failure domains are compared with each other only if there are several, and no anchors.
    if targets.anchors.is_some() || targets.domains.len() < 2 {
        return diagnostics;
    }

    for (domain, regions) in targets.domains.iter().enumerate() {
        if !targets.can_ever_confirm(domain) {
            continue;
        }

        let soonest = targets
            .targets()
            .filter(|target| target.owner == TargetOwner::FailureDomain(domain))
            .map(|target| target.time_to_fail)
            .min()
            .unwrap_or_default();
        if soonest <= CONFIRM_MAX {
            continue;
        }

        let soonest = show_span(soonest);
        let most = show_span(CONFIRM_MAX);
        for region in regions {
            let name = config.regions.name(*region);
            let message = format!(
                "if this site is cut off, it notices that for `{name}` only after {soonest}, but \
                 withdraws other regions after {most}"
            );
            diagnostics
                .warn(&config.regions[*region].place, message)
                .help(
                    "give it a check with a shorter `interval` or `ttl`, or name anchors in \
                     `self_check`",
                );
        }
    }

    diagnostics
}
