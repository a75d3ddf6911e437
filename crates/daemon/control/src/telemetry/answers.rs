//! The metrics of answers by service and region.
//!
//! They bypass the recorder, which never forgets a counter: the series of removed services would
//! stay, and `series_max` would not hold.

use std::fmt::Write as _;

use pointsman_query::{AnswerTotals, Series};

/// The label of the services beyond `series_max`. No service can have this name.
const OTHERS: &str = "(other)";

const ANSWERS: &str = "pointsman_service_answers_total";
const OVERFLOW: &str = "pointsman_service_answers_overflow_services";

/// The metrics in Prometheus's text format; empty if answers are not counted.
pub fn render_answers(totals: &AnswerTotals) -> String {
    let Some(layout) = totals.layout() else {
        return String::new();
    };

    let overflowing = layout.split_at_series_max().1.len();
    let mut text = format!(
        "# HELP {OVERFLOW} Services beyond dns.count_answers.series_max, which are added up as \
         {OTHERS}.\n\
         # TYPE {OVERFLOW} gauge\n\
         {OVERFLOW} {overflowing}\n\n\
         # HELP {ANSWERS} Answers of a service that had records of a region.\n\
         # TYPE {ANSWERS} counter\n"
    );

    for Series {
        service,
        region,
        answers,
    } in totals.series()
    {
        // The configuration allows no character in these names that needs escaping.
        let service = service.unwrap_or(OTHERS);
        let _ = writeln!(
            text,
            "{ANSWERS}{{service=\"{service}\",region=\"{region}\"}} {answers}"
        );
    }

    text + "\n"
}
