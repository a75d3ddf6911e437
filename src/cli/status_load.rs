//! The tables of `status` that show the load of regions, and the forecast.

use pointsman_decide::load::{LoadState, show_load};
use pointsman_decide::steering::SteeringView;
use pointsman_decide::view::Status;

use super::text::{Paint, Table, painted};

/// `None` if no region has `load`.
pub(super) fn table(status: &Status) -> Option<Table> {
    let loads = status
        .regions
        .iter()
        .filter_map(|region| Some((region, region.load.as_ref()?)));
    let percent = |fraction: f64| format!("{:.0} %", 100.0 * fraction);
    let or_dash = |text: Option<String>| text.unwrap_or_else(|| "-".to_owned());
    let rows = loads.map(|(region, load)| {
        let value = match (load.value, load.state) {
            (Some(value), _) => painted(show_load(value), Paint::Plain),
            (None, state @ LoadState::Stale) => painted(state.as_str(), Paint::Warn),
            (None, state) => painted(state.as_str(), Paint::Plain),
        };
        let colour = match load.utilisation {
            Some(utilisation) if utilisation > 1.0 => Paint::Bad,
            Some(utilisation) if utilisation > load.target => Paint::Warn,
            _ => Paint::Plain,
        };
        let steering = region.steering.iter().flat_map(SteeringView::describe);
        let error = load
            .error
            .iter()
            .map(|error| format!("last error: {error}"));
        let remarks: Vec<_> = steering
            .chain(load.drain.iter().map(ToString::to_string))
            .chain(error)
            .collect();
        vec![
            region.name.as_str().into(),
            value,
            load.capacity.to_string().into(),
            painted(or_dash(load.utilisation.map(percent)), colour),
            percent(load.target).into(),
            or_dash(load.show_age()).into(),
            remarks.join(" · ").into(),
        ]
    });
    let rows: Vec<_> = rows.collect();
    let header = &[
        "REGION",
        "LOAD",
        "CAPACITY",
        "UTILISATION",
        "TARGET",
        "AGE",
        "REMARKS",
    ];
    (!rows.is_empty()).then(|| Table::new(header, rows))
}

/// `None` if the load of no region would move.
pub(super) fn forecasts(status: &Status) -> Option<Table> {
    let rows = status.regions.iter().filter_map(|region| {
        let forecast = region.forecast.as_ref()?;
        let verdict = painted(
            forecast.verdict(),
            if forecast.overloads() {
                Paint::Warn
            } else {
                Paint::Plain
            },
        );
        Some(vec![
            region.name.as_str().into(),
            verdict,
            forecast.describe_destinations().into(),
        ])
    });
    let rows: Vec<_> = rows.collect();
    (!rows.is_empty()).then(|| Table::new(&["IF LOST", "FORECAST", "LOAD AFTERWARDS"], rows))
}
