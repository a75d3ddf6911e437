//! `workflow report`: the incident report of an execution, as text, as JSON, or as one HTML file.

use std::fmt::Write as _;
use std::path::Path;

use pointsman_admin::report::{figures, page, title};
use pointsman_control as control;
use pointsman_io::Clock;
use pointsman_report::Report;
use pointsman_sys as sys;
use pointsman_workflow::ExecutionView;

use super::args::{Common, Output};
use super::client;
use super::exit::{Done, Exit};
use super::next_steps::decisions;
use super::paste::pasted;
use super::text::{complain, print, print_json, print_message, table};

pub(super) fn run(common: &Common, execution: Option<&str>, html: Option<&Path>) -> Done {
    let report = match read(common, execution) {
        Err(Exit::Missing(why)) => from_journal(common, execution).ok_or(Exit::Missing(why))?,
        asked => asked?,
    };
    if let Some(file) = html {
        std::fs::write(file, page(&report))
            .map_err(|why| Exit::Missing(format!("cannot write {}: {why}", file.display())))?;
        print_message(common.output, &format!("{} is written", file.display()));
    } else if common.output == Output::Json {
        print_json(&report);
    } else {
        print(&text(common, &report));
    }

    Ok(())
}

fn read(common: &Common, execution: Option<&str>) -> Result<Report, Exit> {
    let id = match execution {
        Some(execution) => execution.to_owned(),
        None => {
            let views: Vec<ExecutionView> = client::get(common, "/v1/executions", &[])?;
            let newest = views.last().map(|view| view.id.0.clone());
            newest.ok_or_else(|| Exit::No("no workflow has run yet".to_owned()))?
        }
    };
    client::get(common, &format!("/v1/executions/{id}/report"), &[])
}

fn from_journal(common: &Common, execution: Option<&str>) -> Option<Report> {
    // This machine's journal may belong to another daemon.
    if common.remote.is_used() {
        return None;
    }
    let (config, _) = sys::load_config(&common.config).ok()?;
    let report = control::report_on_disk(config.state_directory(), execution, Clock.now()).ok()?;
    complain("the daemon cannot be reached; this is what its journal says");
    Some(report)
}

fn text(common: &Common, report: &Report) -> String {
    let mut out = format!(
        "{}\nbecause {}\n\n",
        title(&report.execution),
        report.execution.cause
    );
    let figures = figures(report);
    let width = figures
        .iter()
        .map(|(what, _)| what.len())
        .max()
        .unwrap_or_default();
    for (what, value) in figures {
        let _ = writeln!(out, "  {what:width$}  {value}");
    }

    if !report.execution.decisions.is_empty() {
        let _ = write!(
            out,
            "\nIt waits for an operator:\n{}",
            pasted(common, &decisions(&report.execution))
        );
    }

    out.push('\n');
    let rows: Vec<_> = report
        .steps
        .iter()
        .map(|step| {
            let at = step.at.strftime("%H:%M:%S%.3f").to_string();
            vec![
                at.into(),
                step.about.as_str().into(),
                step.what.as_str().into(),
            ]
        })
        .collect();
    out.push_str(&table(&["TIME (UTC)", "ABOUT", "WHAT"], &rows));
    out
}
