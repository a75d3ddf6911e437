//! Gauges for the load of regions.

use metrics::{describe_gauge, gauge};
use pointsman_base::Mono;
use pointsman_decide::Daemon;
use pointsman_decide::load::LoadState;

pub(super) fn describe() {
    describe_gauge!(
        "pointsman_region_load",
        "Load of a region, in the unit of its capacity; NaN unless it is fresh."
    );
    describe_gauge!(
        "pointsman_region_capacity",
        "Configured capacity of a region that reports load."
    );
    describe_gauge!(
        "pointsman_region_utilisation_ratio",
        "Load divided by capacity; NaN unless the load is fresh."
    );
    describe_gauge!(
        "pointsman_region_load_target_ratio",
        "Utilisation that a region should not exceed."
    );
    describe_gauge!(
        "pointsman_region_load_age_seconds",
        "Age of a region's newest load; NaN before the first."
    );
    describe_gauge!(
        "pointsman_region_load_stale",
        "1 while a region has had no load newer than its stale_after, else 0."
    );
}

pub(super) fn refresh(daemon: &Daemon, now: Mono) {
    let regions = &daemon.setup().config.regions;
    for id in regions.ids() {
        let Some(load) = daemon.situation().load_view(daemon.drains(), id, now) else {
            continue;
        };

        let labels = [("region", regions.name(id).to_string())];
        gauge!("pointsman_region_load", &labels).set(load.value.unwrap_or(f64::NAN));
        gauge!("pointsman_region_capacity", &labels).set(load.capacity);
        gauge!("pointsman_region_utilisation_ratio", &labels)
            .set(load.utilisation.unwrap_or(f64::NAN));
        gauge!("pointsman_region_load_target_ratio", &labels).set(load.target);
        gauge!("pointsman_region_load_age_seconds", &labels).set(load.age.unwrap_or(f64::NAN));
        gauge!("pointsman_region_load_stale", &labels)
            .set(u8::from(load.state == LoadState::Stale));
    }
}
