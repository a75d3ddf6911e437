//! The command line: subcommands, what they print, and their exit codes.

mod agent;
mod agent_test;
mod api;
mod args;
mod change;
mod check;
mod client;
mod convert;
mod exit;
mod explain;
mod geo;
mod guard;
mod keys;
mod manual;
mod next_steps;
mod order;
mod paste;
mod plan;
mod probe;
mod promotion;
mod query;
mod ready;
mod region;
mod remote;
mod report;
mod schema;
mod serve;
mod status;
mod status_filter;
mod status_problems;
mod status_tables;
mod store;
mod text;
mod upgrade;
mod workflow;
mod zone;

use std::process::ExitCode;

use args::{Arguments, Command};
use clap::FromArgMatches as _;
use exit::Exit;
use pointsman_demo as demo;
use pointsman_sys as sys;

/// Runs the program.
pub fn run() -> ExitCode {
    let read = Arguments::from_arg_matches(&args::command().get_matches());
    let Arguments { common, command } = read.unwrap_or_else(|why| why.exit());
    if let Some(site) = &common.site {
        sys::name_site(site.clone());
    }
    let done = match command {
        Command::Serve { log, accept } => serve::run(&common, log, &accept),
        Command::Check { file, secrets, resolve, all_services } => {
            check::run(&common, file.as_ref().unwrap_or(&common.config), secrets, resolve, all_services)
        }
        Command::Convert(command) => convert::run(&common, &command),
        Command::Query(query) => query::run(&common, &query),
        Command::Geo { addresses } => geo::run(&common, &addresses),
        Command::Probe { names } => probe::run(&common, &names),
        Command::Status { names, problems } => {
            status::run(&common, &status_filter::Filter { names, problems })
        }
        Command::Top => status::top(&common),
        Command::Explain { name, client } => explain::run(&common, &name, client),
        Command::Region(region) => region::run(&common, region),
        Command::Dial { service, release: true, why, .. } => order::release_dial(&common, service, why),
        Command::Dial { service, shares, expires, even_if, why, .. } => {
            order::dial(&common, service, shares, expires, even_if, why)
        }
        Command::Automation(automation) => order::automation(&common, automation),
        Command::Guard(arguments) => guard::run(&common, arguments),
        Command::Agent(command) => agent::run(&common, command),
        Command::Workflow(command) => workflow::run(&common, command),
        Command::Api(command) => api::run(&common, command),
        Command::Keys(command) => keys::run(&common, command),
        Command::Zone(command) => zone::run(&common, command),
        Command::Store(command) => store::run(&common, command),
        Command::Reload(arguments) => change::reload(&common, &arguments),
        Command::Diff(arguments) => change::diff(&common, &arguments),
        Command::Upgrade { wait } => upgrade::run(&common, wait),
        Command::Schema(arguments) => schema::run(&arguments),
        Command::Completions { shell } => manual::completions(shell),
        Command::Manual { directory } => manual::manual(&common, &directory),
        Command::Demo { real, keep } => demo::run(demo::Options { real, keep }).map_err(|why| match why {
            demo::Failed::Missing(message) => Exit::Missing(message),
            demo::Failed::Wrong(message) => Exit::No(message),
        }),
    };
    done.map_or_else(|exit| exit.report(&common), |()| ExitCode::SUCCESS)
}
