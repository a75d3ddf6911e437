//! Formats load for people.

/// Formats a load with about three significant digits, or as a whole number: `0.42`, `12.5`,
/// `4200`.
pub fn show_load(load: f64) -> String {
    let decimals = [100.0, 10.0, 1.0]
        .into_iter()
        .filter(|bound| load < *bound)
        .count();

    let text = format!("{load:.decimals$}");
    if text.contains('.') {
        text.trim_end_matches('0').trim_end_matches('.').to_owned()
    } else {
        text
    }
}
