//! Gauges for `GlobalService` objects and the watches of their clusters.

use metrics::{describe_gauge, gauge};
use pointsman_decide::Daemon;

pub(super) fn describe() {
    describe_gauge!(
        "pointsman_kubernetes_watch_up",
        "1 while a region's cluster is being watched, else 0."
    );
    describe_gauge!(
        "pointsman_kubernetes_held_deletions",
        "GlobalService objects that are still served although a region's cluster no longer has \
         them."
    );
    describe_gauge!(
        "pointsman_kubernetes_objects",
        "GlobalService objects that are served, or rejected."
    );
}

pub(super) fn refresh(daemon: &Daemon) {
    let Some(view) = daemon.reported().declared_view(daemon.setup()) else {
        return;
    };

    gauge!("pointsman_kubernetes_objects", "state" => "served").set(view.served as f64);
    gauge!("pointsman_kubernetes_objects", "state" => "rejected").set(view.rejected.len() as f64);

    for cluster in &view.clusters {
        let labels = [("region", cluster.region.clone())];
        let is_up = cluster.objects.is_some() && cluster.unreadable.is_empty();
        gauge!("pointsman_kubernetes_watch_up", &labels).set(u8::from(is_up));
        let held = cluster.held.as_ref().map_or(0, |held| held.objects);
        gauge!("pointsman_kubernetes_held_deletions", &labels).set(held as f64);
    }
}
