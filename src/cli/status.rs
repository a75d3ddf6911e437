//! `status`: shows the daemon's state, problems first.

use pointsman_decide::Knowledge;
use pointsman_decide::view::Status;
use pointsman_workflow::{ExecutionView, ObligationView};

use super::args::{Common, Output};
use super::exit::{Done, Exit};
use super::paste::pasted;
use super::status_filter::{Filter, keep_team};
use super::status_tables::{shared_store, tables};
use super::text::{Paint, paint, print, print_json};
use super::{client, status_problems, text};

pub(super) fn run(common: &Common, filter: &Filter) -> Done {
    let status: Status = client::get(common, "/v1/status", &[])?;
    let mut listed = filter.apply(&status);
    keep_team(&mut listed, filter.team.as_deref())?;
    match common.output {
        Output::Json => print_json(&listed),
        Output::Text => print(&pasted(
            common,
            &show_status(&status, &listed, &work(common)?, filter),
        )),
    }

    let unfit: Vec<_> = status
        .regions
        .iter()
        .filter(|region| !region.health.serves() && !region.is_unchecked())
        .collect();
    if unfit.is_empty() {
        Ok(())
    } else {
        Err(Exit::No(String::new()))
    }
}

/// Executions and obligations. Both outlive a reload that removes their workflow or region.
type Work = (Vec<ExecutionView>, Vec<ObligationView>);

fn work(common: &Common) -> Result<Work, Exit> {
    Ok((
        client::get(common, "/v1/executions", &[])?,
        client::get(common, "/v1/obligations", &[])?,
    ))
}

fn show_status(
    status: &Status,
    listed: &Status,
    (executions, obligations): &Work,
    filter: &Filter,
) -> String {
    let colour = text::colour(false);
    let mut out = format!(
        "site {}  mode {}  table {}  {}  {}\n",
        status.site,
        format!("{:?}", status.mode).to_lowercase(),
        status.generation,
        match &status.shared_state {
            _ if !status.serving => paint("not serving", Paint::Warn, colour),
            Some(Knowledge::None(_)) =>
                paint("serving without the shared state", Paint::Bad, colour),
            Some(Knowledge::Older(_)) => paint("serving from its own copy", Paint::Warn, colour),
            Some(Knowledge::Current) | None => paint("serving", Paint::Good, colour),
        },
        status.at.strftime("%Y-%m-%dT%H:%M:%SZ"),
    );
    let problems = status_problems::summary(status, executions, obligations, filter.problems);

    // An incident has said what its executions mean for clients.
    let is_told = |view: &ExecutionView| {
        let mut incidents = status.incidents.iter();
        !filter.problems && incidents.any(|it| it.executions.contains(&view.id.0))
    };
    let untold = Vec::from_iter(executions.iter().filter(|view| !is_told(view)).cloned());
    let under_way = super::workflow::under_way(&untold);
    out.push_str(if problems.is_empty() && under_way.is_empty() {
        "no problems\n"
    } else {
        &problems
    });
    out.push_str(&paint(&under_way, Paint::Warn, colour));
    out.push_str(&shared_store(status));
    let tables = tables(listed, filter.is_set());
    if tables.is_empty() && !filter.names.is_empty() {
        out.push_str(&format!(
            "\nno entry matches {}\n",
            filter.names.join(" or ")
        ));
    }

    out + &tables
}
