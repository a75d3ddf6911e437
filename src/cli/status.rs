//! `status` and `top`: show the daemon's state, problems first.

use std::time::Duration;

use pointsman_decide::view::Status;
use pointsman_workflow::{ExecutionView, ObligationView};

use super::args::{Common, Output};
use super::exit::{Done, Exit};
use super::paste::pasted;
use super::status_tables::{aliases, checks, databases, groups, regions, services, sites, workflows, zones};
use super::text::{Paint, ago, paint, print, print_json};
use super::{client, text};

/// The refresh interval of `top`.
const REFRESH_EVERY: Duration = Duration::from_secs(2);

pub(super) fn run(common: &Common) -> Done {
    let status: Status = client::get(common, "/v1/status", &[])?;
    match common.output {
        Output::Json => print_json(&status),
        Output::Text => print(&pasted(common, &show_status(&status, &unfinished(common, &status)?))),
    }
    let unfit: Vec<_> = status.regions.iter().filter(|region| !region.health.serves()).collect();
    match unfit.is_empty() {
        true => Ok(()),
        false => Err(Exit::No(String::new())),
    }
}

/// The executions that are not over, and the obligations that no region of the status shows. Both outlive a reload
/// that removes their workflow or region.
fn unfinished(common: &Common, status: &Status) -> Result<String, Exit> {
    let executions: Vec<ExecutionView> = client::get(common, "/v1/executions", &[])?;
    let obligations: Vec<ObligationView> = client::get(common, "/v1/obligations", &[])?;
    let is_shown = |owed: &ObligationView| status.regions.iter().any(|region| region.name == owed.place());
    let removed = obligations.iter().filter(|owed| !is_shown(owed)).map(|owed| {
        let (id, region, what) = (owed.id, owed.place(), &owed.what);
        format!("{region} is no longer configured, but obligation {id} is open ({what}): pointsman workflow list\n")
    });
    Ok(super::workflow::under_way(&executions) + &removed.collect::<String>())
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
                pasted(common, &show_status(&status, &unfinished(common, &status).unwrap_or_default()))
            }
            Err(Exit::No(why) | Exit::Missing(why)) => format!("{why}\n"),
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

fn show_status(status: &Status, under_way: &str) -> String {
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
    if let Some(why) = &status.blind {
        let why = format!(
            "this site is blind (it assumes that its own network has failed): {why}; answers are held, and no workflow starts"
        );
        out.push_str(&format!("{}\n", paint(&why, Paint::Bad, colour)));
    }
    if let Some(since) = status.state_new_since {
        let since = ago(since, status.at);
        let why = format!(
            "the state directory was created {since} ago: earlier dials, overrides and executions are unknown"
        );
        out.push_str(&format!("{}\n", paint(&why, Paint::Warn, colour)));
    }
    for reload in &status.refused_reloads {
        let what =
            reload.zone.as_ref().map_or("the configuration".to_owned(), |zone| format!("the zone {zone}"));
        let since = ago(reload.since, status.at);
        let why = format!("{what} on disk was not applied {since} ago: {}", reload.why);
        out.push_str(&format!("{}\n", paint(&why, Paint::Bad, colour)));
    }
    if let Some(why) = &status.disarmed {
        out.push_str(&format!("{}\n", paint(why, Paint::Bad, colour)));
    }
    if !status.automation.enabled {
        let why = format!("automation is held: {}", status.automation.because.join("; "));
        out.push_str(&format!("{}\n", paint(&why, Paint::Warn, colour)));
    }
    for alert in &status.database_alerts {
        out.push_str(&format!("{}\n", paint(&alert.what, Paint::Bad, colour)));
        out.extend(alert.command.iter().map(|command| format!("  {command}\n")));
    }
    for stall in &status.stalls {
        let (workflow, region, why) = (&stall.workflow, &stall.region, &stall.why);
        let text = format!("{region} is lost, and {workflow} has not failed over: {why}. To override:");
        out.push_str(&format!("{}\n  {}\n", paint(&text, Paint::Bad, colour), stall.command));
    }
    out.push_str(&super::ready::lines(&status.readiness));
    out.push_str(&sites(status));
    out.push_str(&paint(under_way, Paint::Warn, colour));
    out.push('\n');
    out.push_str(&regions(status));
    out.push('\n');
    out.push_str(&checks(status));
    if !status.groups.is_empty() {
        out.push('\n');
        out.push_str(&groups(status));
    }
    if !status.services.is_empty() {
        out.push('\n');
        out.push_str(&services(status));
    }
    if !status.aliases.is_empty() {
        out.push('\n');
        out.push_str(&aliases(&status.aliases, status.at));
    }
    if !status.workflows.is_empty() {
        out.push('\n');
        out.push_str(&workflows(status));
    }
    if !status.zones.is_empty() {
        out.push('\n');
        out.push_str(&zones(status));
    }
    if !status.signed_zones.is_empty() {
        out.push('\n');
        out.push_str(&super::keys::show_zones(&status.signed_zones, status.at, true));
    }
    if let Some(geo) = &status.geo {
        out.push('\n');
        out.push_str(&databases(geo, status.at));
    }
    out
}
