//! The gauges of pools. A pool has five series, however many addresses it has.

use metrics::{describe_gauge, gauge};
use pointsman_base::Now;
use pointsman_decide::Daemon;
use pointsman_decide::view::AddressState;

pub(super) fn describe() {
    describe_gauge!(
        "pointsman_pool_addresses",
        "Number of a pool's addresses in each state."
    );
    describe_gauge!(
        "pointsman_pool_below_minimum",
        "1 if an address family of a pool is below at_least, else 0."
    );
    describe_gauge!(
        "pointsman_part_drains",
        "Number of drained addresses, and of regions that are drained for one service."
    );
}

pub(super) fn refresh(daemon: &Daemon, now: Now) {
    for pool in pointsman_report::pools(daemon, now) {
        let name = pool.name.clone();
        let region = pool.region.clone();

        // The view lists only the addresses that are not simply healthy.
        let notable = AddressState::NOTABLE.map(|state| (state, pool.in_state(state).count()));
        let healthy = (AddressState::Healthy, pool.total - pool.addresses.len());
        for (state, count) in notable.into_iter().chain([healthy]) {
            let labels = [
                ("pool", name.clone()),
                ("region", region.clone()),
                ("state", state.as_str().to_owned()),
            ];
            gauge!("pointsman_pool_addresses", &labels).set(count as f64);
        }

        gauge!("pointsman_pool_below_minimum", "pool" => name, "region" => region)
            .set(f64::from(pool.below_minimum));
    }

    let drains = daemon.traffic().drains();
    let service_drains = drains
        .keys()
        .filter(|target| target.place().is_some())
        .count();
    gauge!("pointsman_part_drains", "kind" => "service").set(service_drains as f64);
    gauge!("pointsman_part_drains", "kind" => "address")
        .set((drains.len() - service_drains) as f64);
}
