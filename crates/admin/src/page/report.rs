//! The report on an execution as one HTML file, and the figures in it.

use std::fmt::Write as _;
use std::time::Duration;

use pointsman_base::{Timestamp, rounded_span};
use pointsman_decide::Report;
use pointsman_workflow::{ExecutionView, LOST_TRANSACTIONS};

/// The key figures of an execution, as labels and values.
pub fn figures(report: &Report) -> Vec<(&'static str, String)> {
    let after = |then: Option<Timestamp>, from: Option<Timestamp>| {
        Some(rounded_span(Duration::try_from(then?.duration_since(from?)).unwrap_or_default()))
    };
    let execution = &report.execution;
    let since = |span: Option<String>| span.map_or_else(String::new, |span| format!(", {span} after that"));
    let mut figures = Vec::new();
    if let Some(broke) = report.broke {
        figures.push(("failure began", moment(broke)));
    }
    if let Some(known) = report.known {
        figures.push(("failure detected", moment(known) + &since(after(report.known, report.broke))));
    }
    let started = Some(execution.started);
    let first = report.known.or(report.broke);
    figures.push(("workflow started", moment(execution.started) + &since(after(started, first))));
    if let Some(moved) = report.moved {
        let whole = after(report.moved, report.broke.or(started)).unwrap_or_default();
        let kept = report
            .ttl
            .map_or_else(String::new, |ttl| format!("; resolvers may keep old answers for {ttl} s (TTL)"));
        figures.push(("clients were moved", format!("{}, {whole} after the beginning{kept}", moment(moved))));
    }
    for (key, value) in &report.measured {
        let (what, unit) = match key.as_str() {
            "seconds_without_writer" => ("time without a writer", "s"),
            LOST_TRANSACTIONS if execution.losses.iter().any(|loss| loss.at_least) => {
                ("lost, as counted", "transactions or more")
            }
            LOST_TRANSACTIONS => ("lost, as counted", "transactions"),
            "lost_bytes_at_least" => ("lost at least", "bytes of the old writer's log"),
            "lost_transactions_at_least" => ("lost at least", "transactions"),
            _ => ("lost at least", "s of writes"),
        };
        figures.push((what, format!("{value} {unit}")));
    }
    if !report.measured.contains_key(LOST_TRANSACTIONS) && execution.losses.iter().any(|loss| loss.at_least) {
        figures.push(("lost", "an unknown number of transactions".to_owned()));
    }
    if let Some(ended) = execution.ended {
        figures.push(("workflow ended", moment(ended)));
    }
    figures
}

fn moment(at: Timestamp) -> String {
    at.strftime("%Y-%m-%d %H:%M:%S UTC").to_string()
}

/// The execution, its regions and its state, in one line.
pub fn title(execution: &ExecutionView) -> String {
    format!(
        "{}: {} → {}, {}",
        execution.id,
        execution.deactivate,
        execution.activate,
        execution.state.describe()
    )
}

/// The style of the report's page. The server's policy names it by its digest.
pub(super) const STYLE: &str = "
    :root { color-scheme: light dark; font: 16px/1.5 system-ui, sans-serif }
    body { max-width: 60rem; margin: 2rem auto; padding: 0 1rem }
    h1 { font-size: 1.4rem }
    table { border-collapse: collapse; width: 100%; margin: 1.5rem 0 }
    th, td { text-align: left; vertical-align: top; padding: .3rem .8rem .3rem 0; border-bottom: 1px solid #8884 }
    time { font-variant-numeric: tabular-nums; white-space: nowrap }
    td { overflow-wrap: anywhere }
    td + td + td { width: 70% }
    th[scope] { white-space: nowrap }
    .person { border-left: .25rem solid #d97706; padding-left: .5rem }
";

/// The report as a self-contained HTML file.
pub fn page(report: &Report) -> String {
    let title = escaped(&title(&report.execution));
    let mut out = format!(
        "<!doctype html>\n<html lang=\"en\">\n<meta charset=\"utf-8\">\n<title>{title}</title>\n\
         <meta name=\"viewport\" content=\"width=device-width\">\n<style>{STYLE}</style>\n"
    );
    let _ =
        writeln!(out, "<h1>{title}</h1>\n<p>Because {}</p>", escaped(&report.execution.cause.to_string()));
    out.push_str("<table>\n");
    for (what, value) in figures(report) {
        let _ = writeln!(out, "<tr><th scope=\"row\">{what}</th><td>{}</td></tr>", escaped(&value));
    }
    out.push_str("</table>\n<h2>What happened</h2>\n<table>\n<tr><th>Time (UTC)</th><th>About</th><th>What</th></tr>\n");
    for step in &report.steps {
        let class = if step.by_person { " class=\"person\"" } else { "" };
        let _ = writeln!(
            out,
            "<tr><td{class}><time datetime=\"{}\">{}</time></td><td>{}</td><td>{}</td></tr>",
            step.at,
            step.at.strftime("%H:%M:%S%.3f"),
            escaped(&step.about),
            escaped(&step.what)
        );
    }
    out.push_str("</table>\n<p>Decisions of operators are marked on the left.</p>\n</html>\n");
    out
}

/// Escapes a text for HTML.
fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}
