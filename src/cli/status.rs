//! `status` and `top`: show the daemon's state, problems first.

use std::time::Duration;

use pointsman_decide::view::Status;
use pointsman_workflow::{ExecutionView, ObligationView};

use super::args::{Common, Output};
use super::exit::{Done, Exit};
use super::paste::pasted;
use super::status_filter::Filter;
use super::status_tables::{shared_store, tables};
use super::text::{Paint, paint, print, print_json};
use super::{client, status_problems, text};

/// The refresh interval of `top`.
const REFRESH_EVERY: Duration = Duration::from_secs(2);

pub(super) fn run(common: &Common, filter: &Filter) -> Done {
    let status: Status = client::get(common, "/v1/status", &[])?;
    match common.output {
        Output::Json => print_json(&filter.apply(&status)),
        Output::Text => print(&pasted(common, &show_status(&status, &work(common)?, filter))),
    }
    let unfit: Vec<_> = status.regions.iter().filter(|region| !region.health.serves()).collect();
    match unfit.is_empty() {
        true => Ok(()),
        false => Err(Exit::No(String::new())),
    }
}

/// Executions and obligations. Both outlive a reload that removes their workflow or region.
type Work = (Vec<ExecutionView>, Vec<ObligationView>);

fn work(common: &Common) -> Result<Work, Exit> {
    Ok((client::get(common, "/v1/executions", &[])?, client::get(common, "/v1/obligations", &[])?))
}

/// Shows the status on the whole terminal, and again every [`REFRESH_EVERY`], until the user ends it.
pub(super) fn top(common: &Common) -> Done {
    let Ok(size) = rustix::termios::tcgetwinsize(std::io::stdout()) else {
        return Err(Exit::No("`top` needs a terminal; `status` prints the same once".to_owned()));
    };
    let mut rows = usize::from(size.ws_row);
    loop {
        let text = match client::get::<Status>(common, "/v1/status", &[]) {
            Ok(status) => {
                pasted(common, &show_status(&status, &work(common).unwrap_or_default(), &Filter::default()))
            }
            Err(exit) => format!("{}\n", exit.message()),
        };
        let text = super::text::harmless(&text, super::text::colour(false));
        let lines: Vec<&str> = text.lines().collect();
        let fits = rows.saturating_sub(2).max(1);
        let mut shown = lines.iter().take(fits).map(|line| format!("{line}\x1b[K\n")).collect::<String>();
        if lines.len() > fits {
            shown.push_str(&format!("… {} more lines: `pointsman status`\x1b[K", lines.len() - fits));
        }
        // From the upper left corner, with long lines cut off; what is left of an older and longer text is cleared.
        super::text::print_raw(&format!("\x1b[?7l\x1b[H{shown}\x1b[J\x1b[?7h"));
        std::thread::sleep(REFRESH_EVERY);
        if let Ok(size) = rustix::termios::tcgetwinsize(std::io::stdout()) {
            rows = usize::from(size.ws_row);
        }
    }
}

fn show_status(status: &Status, (executions, obligations): &Work, filter: &Filter) -> String {
    let colour = text::colour(false);
    let mut out = format!(
        "site {}  mode {}  table {}  {}  {}\n",
        status.site,
        format!("{:?}", status.mode).to_lowercase(),
        status.generation,
        match status.serving {
            true => paint("serving", Paint::Good, colour),
            false => paint("not serving", Paint::Warn, colour),
        },
        status.at.strftime("%Y-%m-%dT%H:%M:%SZ"),
    );
    let problems = status_problems::summary(status, executions, obligations);
    let under_way = super::workflow::under_way(executions);
    out.push_str(if problems.is_empty() && under_way.is_empty() { "no problems\n" } else { &problems });
    out.push_str(&paint(&under_way, Paint::Warn, colour));
    out.push_str(&shared_store(status));
    let tables = tables(&filter.apply(status), filter.is_set());
    if tables.is_empty() && !filter.names.is_empty() {
        out.push_str(&format!("\nno entry matches {}\n", filter.names.join(" or ")));
    }
    out + &tables
}
