//! The hazard of disabling something that clients cannot do without.

use pointsman_base::{RegionId, ServiceId, SourceSpan, listed};
use pointsman_config::{Config, Pool};
use pointsman_decide::TrafficConditions;

use super::{ChangeHazard, HazardKind};
use crate::routing::Dials;

/// A service's last region, a region that it is dialled to, or the last address of its pool.
pub(super) fn hazard(
    old: &Config,
    new: &Config,
    conditions: &TrafficConditions,
) -> Option<ChangeHazard> {
    let dials = Dials::new(old, conditions);
    let mut found: Vec<(String, &SourceSpan)> = Vec::new();

    for &(id, region_id) in &new.disabled {
        if was_disabled(old, new, id, region_id) {
            continue;
        }

        let service = &new.services[id];
        let name = new.services.name(id);
        let region = new.regions.name(region_id);
        let mut regions = service.regions.iter();
        let dial = dials.of(new, id);

        if regions.all(|it| new.disabled.contains(&(id, *it))) {
            found.push((format!("the last region of {name}"), &service.place));
        } else if dial.is_some_and(|dial| dial.get(&**region).is_some_and(|share| *share > 0)) {
            found.push((
                format!("{region}, to which {name} is dialled"),
                &service.place,
            ));
        }
    }

    for service in new.services.values() {
        for pool in service.pools.values().filter(|it| has_disabled_family(it)) {
            let name = new.pools.name(pool.id);
            if !old
                .pools
                .get(name)
                .is_some_and(|it| has_disabled_family(it))
            {
                let what = format!("the last IPv4 or IPv6 address of the pool {name}");
                found.push((what, &service.place));
            }
        }
    }

    found.sort_by(|left, right| left.0.cmp(&right.0));
    found.dedup_by(|left, right| left.0 == right.0);
    let (_, place) = found.first()?;
    let each = Vec::from_iter(found.iter().map(|(what, _)| what.as_str()));
    Some(ChangeHazard::new(
        HazardKind::NoUsableRegion,
        format!("the configuration disables {}", listed(&each)),
        each.concat().as_bytes(),
        place,
    ))
}

fn was_disabled(old: &Config, new: &Config, service: ServiceId, region: RegionId) -> bool {
    let service = old.services.id(new.services.name(service));
    let region = old.regions.id(new.regions.name(region));
    service
        .zip(region)
        .is_some_and(|place| old.disabled.contains(&place))
}

/// Whether all addresses of one family are disabled.
fn has_disabled_family(pool: &Pool) -> bool {
    [true, false].into_iter().any(|is_ipv4| {
        let members = pool.members.iter();
        let mut family = members
            .filter(|it| it.address.is_ipv4() == is_ipv4)
            .peekable();
        family.peek().is_some() && family.all(|member| member.is_disabled)
    })
}
