//! Warns of regions whose health nothing measures. That depends on how the services use them.

use std::collections::HashSet;

use pointsman_base::{RegionId, SourceSpan};
use pointsman_wire::Name;

use super::Binder;
use crate::model::{Check, CheckKind, SwitchedBy};
use crate::policy::Policy;

impl Binder<'_> {
    /// A maintenance page needs no check, because there is nothing else to answer with.
    pub(super) fn warn_of_unchecked_regions(&mut self) {
        for (region, place) in std::mem::take(&mut self.unchecked_regions) {
            let users = self.services.values();
            let mut users = users.filter(|it| it.regions.contains(&region)).peekable();
            let is_last_resort = users.peek().is_some()
                && users.all(|service| {
                    service.switched_by == SwitchedBy::Health
                        && is_only_last_resort(&service.policy, region)
                });
            if is_last_resort {
                continue;
            }

            let name = self.regions.name(region);
            self.diagnostics
                .warn(
                    &place,
                    format!(
                        "region `{name}` has no checks that determine its health: its health \
                         stays unknown"
                    ),
                )
                .help(
                    "give it at least `layers: {reach: [{tcp: {address: …}}]}`; only the last \
                     entry of a `failover` policy needs none",
                );
        }
    }

    /// Remembers the host name to which a check of a region connects.
    pub(super) fn record_checked_host(&mut self, check: &Check, place: &SourceSpan) {
        let host = match &check.kind {
            CheckKind::Http(http) if http.connect.is_none() => http.url.host_str(),
            CheckKind::Grpc(grpc) if grpc.connect.is_none() => grpc.url.host_str(),
            CheckKind::Tcp(tcp) => Some(tcp.address.host.as_str()),
            CheckKind::Tls(tls) => Some(tls.address.host.as_str()),
            CheckKind::Icmp(icmp) => Some(icmp.host.as_str()),
            _ => None,
        };

        if check.region.is_some()
            && !check.monitoring_only
            && let Some(name) = host.and_then(|host| Name::parse(host).ok())
        {
            self.checked_hosts.push((name, place.clone()));
        }
    }

    /// After a failover such a check passes, and clients are sent back to the region that is down.
    pub(super) fn warn_of_steered_targets(&mut self) {
        let services = self.services.values().filter(|it| it.regions.len() > 1);
        let names = services.flat_map(|service| &service.names);
        let steered: HashSet<&Name> = names.map(|(name, _)| name).collect();

        for (name, place) in &self.checked_hosts {
            if steered.contains(name) {
                self.diagnostics
                    .warn(
                        place,
                        format!(
                            "this check connects to {name}, which Pointsman steers: it tests \
                             whichever region is answered, so clients return to a failed one"
                        ),
                    )
                    .help(
                        "give the address of this region; an `http` or `grpc` check keeps its URL \
                         and gets `connect: \"ADDRESS:PORT\"`",
                    );
            }
        }
    }
}

/// Whether a policy gives clients to a region only if another one is unfit, and has no region to
/// try after it.
fn is_only_last_resort(policy: &Policy, region: RegionId) -> bool {
    let is_region = |part: &Policy| *part == Policy::Region(region);
    let lacks_region = |part: &Policy| !part.regions().contains(&region);

    match policy {
        Policy::Region(_) | Policy::Nearest(_) | Policy::Fastest(_) => lacks_region(policy),
        Policy::Failover(parts) => match &parts[..] {
            [earlier @ .., last] if !earlier.is_empty() => {
                earlier.iter().all(lacks_region)
                    && (is_region(last) || is_only_last_resort(last, region))
            }
            _ => parts.iter().all(|part| is_only_last_resort(part, region)),
        },
        Policy::Weighted(parts) => parts.iter().all(|(weight, part)| {
            (*weight == 0 && is_region(part)) || is_only_last_resort(part, region)
        }),
        Policy::All(_) | Policy::Several { .. } | Policy::Geo(_) | Policy::Sticky(_) => {
            policy.parts().all(|part| is_only_last_resort(part, region))
        }
    }
}
