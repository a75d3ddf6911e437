//! `status`: shows the daemon's state, problems first.

use pointsman_decide::Knowledge;
use pointsman_decide::view::Status;
use pointsman_install::WaitingSteps;
use pointsman_workflow::{ExecutionView, ObligationView};

use super::args::{Common, Output};
use super::exit::{Done, Exit};
use super::paste::pasted;
use super::status_filter::{Filter, keep_team};
use super::status_problems::Length;
use super::status_tables::{overview, shared_store, tables, widespread_problems};
use super::text::{Paint, paint, print, print_json};
use super::workflow::{HEADLINES_MAX, under_way};
use super::{client, install, status_problems, text};

pub(super) fn run(common: &Common, filter: &Filter) -> Done {
    let status: Status = client::get(common, "/v1/status", &[])?;
    let mut listed = filter.apply(&status);
    keep_team(&mut listed, filter.team.as_deref())?;
    match common.output {
        Output::Json => print_json(&listed),
        Output::Text => print(&pasted(
            common,
            &show_status(
                &status,
                &listed,
                &work(common)?,
                install::waiting_steps(common),
                filter,
            ),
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
    waiting: Option<WaitingSteps>,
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

    // In an outage of many services, the tables would push the incident off the screen.
    let widespread = if filter.is_set() {
        None
    } else {
        widespread_problems(status)
    };
    let length = if widespread.is_some() {
        Length::OneScreen
    } else if filter.problems {
        Length::WithDetails
    } else {
        Length::Usual
    };
    let mut problems = status_problems::summary(status, executions, obligations, length);
    if let Some(steps) = waiting {
        problems += &paint(
            &format!("{}\n", install::describe_waiting(&steps)),
            Paint::Warn,
            colour,
        );
    }

    // An incident has said what its executions mean for clients.
    let is_told = |view: &ExecutionView| {
        let mut incidents = status.incidents.iter();
        !filter.problems && incidents.any(|it| it.executions.contains(&view.id.0))
    };
    let untold = Vec::from_iter(executions.iter().filter(|view| !is_told(view)).cloned());
    let headlines_max = if length == Length::OneScreen {
        3
    } else {
        HEADLINES_MAX
    };
    let under_way = under_way(&untold, headlines_max);
    out.push_str(if problems.is_empty() && under_way.is_empty() {
        "no problems\n"
    } else {
        &problems
    });
    out.push_str(&paint(&under_way, Paint::Warn, colour));
    out.push_str(&shared_store(status));
    if let Some(counts) = widespread {
        return format!(
            "{out}{}\nwith a problem: {counts}\n`pointsman status --problems` lists them all, \
             `status NAME` or `status --team NAME` some\n",
            overview(status)
        );
    }

    let tables = tables(listed, filter.is_set());
    if tables.is_empty() && !filter.names.is_empty() {
        out.push_str(&format!(
            "\nno entry matches {}\n",
            filter.names.join(" or ")
        ));
    }

    out + &tables
}
