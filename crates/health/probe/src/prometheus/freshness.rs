//! Checks whether an answer of Prometheus rests on recent samples.
//!
//! The timestamp in an answer is that of the evaluation. Prometheus treats samples up to five
//! minutes old as current, and a range reaches back as far as it says, so the series behind an
//! answer may have ended long ago. Only Prometheus can tell how old the samples are.

use std::collections::BTreeSet;
use std::time::Duration;

use super::selectors::{Selector, selectors};

/// Builds a query that returns a series for each series of `query` that rests only on samples older
/// than `bound`; `labels` tell the series apart. `None` if the query reads no samples.
pub(super) fn outdated(query: &str, labels: &BTreeSet<&str>, bound: Duration) -> Option<String> {
    let labels: Vec<_> = labels.iter().map(|name| label(name)).collect();
    let by = labels.join(", ");
    let bound = bound.as_millis();
    let each = selectors(query).into_iter().map(|Selector { series, range, shift }| {
        let read = match range {
            Some(range) => format!("count_over_time({series}[{range}] {shift})"),
            None => format!("{series} {shift}"),
        };
        format!(
            "(count by ({by}) ({read}) unless count by ({by}) (count_over_time({series}[{bound}ms] \
             {shift})))"
        )
    });
    let each: BTreeSet<String> = each.collect();
    (!each.is_empty()).then(|| each.into_iter().collect::<Vec<_>>().join(" or "))
}

/// Builds a query that returns, for each selector of `query`, the age of its newest sample in
/// seconds. A range whose series have all ended gives +Inf. `None` if the query reads no current
/// samples.
pub(super) fn ages(query: &str) -> Option<String> {
    let current = selectors(query)
        .into_iter()
        .filter(|selector| selector.shift.is_empty());
    let each = current
        .enumerate()
        .map(|(nth, Selector { series, range, .. })| {
            let ended =
                range.map(|range| format!(" or count(count_over_time({series}[{range}])) * Inf"));
            let age = format!(
                "(time() - max(timestamp({series}))){}",
                ended.unwrap_or_default()
            );
            // `or` keeps only the first of several series with the same labels.
            format!(r#"label_replace({age}, "selector", "{nth}", "selector", "")"#)
        });
    let each: Vec<String> = each.collect();
    (!each.is_empty()).then(|| each.join(" or "))
}

/// Writes a label name as PromQL lists it, in quotes if necessary.
fn label(name: &str) -> String {
    if name
        .bytes()
        .all(|letter| letter.is_ascii_alphanumeric() || letter == b'_')
    {
        name.to_owned()
    } else {
        serde_json::Value::from(name).to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn asks_for_each_selector_once() {
        let labels = BTreeSet::from(["my.zone", "shard"]);
        let ask = |query: &str| outdated(query, &labels, Duration::from_secs(10));
        assert_eq!(
            ask("x{a=\"1\"} / x{a=\"1\"}").unwrap(),
            "(count by (\"my.zone\", shard) (x{a=\"1\"} ) unless \
             count by (\"my.zone\", shard) (count_over_time(x{a=\"1\"}[10000ms] )))"
        );
        let ranged = ask("rate(x[5m] offset 1h)").unwrap();
        assert!(
            ranged.contains("count_over_time(x[5m] offset 1h)"),
            "{ranged}"
        );
        assert!(
            ranged.contains("count_over_time(x[10000ms] offset 1h)"),
            "{ranged}"
        );
        assert_eq!(ask("vector(1) > bool time()"), None);
    }
}
