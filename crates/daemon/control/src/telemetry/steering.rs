//! Gauges for ramp, floor and spill, and for the forecast.

use metrics::{describe_gauge, gauge};
use pointsman_base::Mono;
use pointsman_decide::Daemon;

pub(super) fn describe() {
    describe_gauge!(
        "pointsman_region_keep_ratio",
        "Fraction of its clients that a region keeps in services that spill."
    );
    describe_gauge!(
        "pointsman_region_ramp_services",
        "Services in which clients return gradually to a region."
    );
    describe_gauge!(
        "pointsman_region_readmitted_services",
        "Services whose serve_at_least has re-admitted a failing region."
    );
    describe_gauge!(
        "pointsman_forecast_load",
        "Load of a region after the loss of another, in the worst case and without further spill; \
         NaN if unknown."
    );
    describe_gauge!(
        "pointsman_forecast_shortfall",
        "Load that would not fit after the loss of a region, in the worst case; NaN if unknown."
    );
}

pub(super) fn refresh(daemon: &Daemon, now: Mono) {
    let regions = daemon.setup().config.regions.names();
    let views = daemon
        .balancer()
        .steering_views(daemon.setup(), daemon.traffic());
    for (region, view) in regions.zip(views) {
        let labels = [("region", region.to_owned())];
        gauge!("pointsman_region_keep_ratio", &labels).set(view.keep);
        gauge!("pointsman_region_ramp_services", &labels).set(view.ramps as f64);
        gauge!("pointsman_region_readmitted_services", &labels).set(view.readmissions as f64);
    }

    for forecast in daemon.balancer().loss_forecasts(daemon.situation(), now) {
        let lost = forecast.lost.join(",");
        gauge!("pointsman_forecast_shortfall", "lost" => lost.clone())
            .set(forecast.shortfall.unwrap_or(f64::NAN));

        for destination in forecast.destinations {
            let worst_load = destination.load.map_or(f64::NAN, |load| load.high);
            let labels = [("lost", lost.clone()), ("region", destination.region)];
            gauge!("pointsman_forecast_load", &labels).set(worst_load);
        }
    }
}
