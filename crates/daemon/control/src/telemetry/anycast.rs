//! Gauges for the advice to BGP speakers.

use metrics::{describe_gauge, gauge};
use pointsman_decide::Daemon;
use pointsman_decide::anycast::Advice;

pub(super) fn describe() {
    describe_gauge!(
        "pointsman_anycast_state",
        "1 for the advice to a BGP speaker: announce, last_resort or withdraw."
    );
    describe_gauge!(
        "pointsman_site_drained",
        "1 while an operator has drained this site."
    );
}

pub(super) fn refresh(daemon: &Daemon) {
    let advice = daemon.anycast().announcement().state;
    for state in Advice::ALL {
        gauge!("pointsman_anycast_state", "state" => state.as_str()).set(u8::from(advice == state));
    }

    let is_drained = daemon.anycast().own_drain(daemon.setup()).is_some();
    gauge!("pointsman_site_drained").set(u8::from(is_drained));
}
