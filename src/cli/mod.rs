//! The command line: subcommands, what they print, and their exit codes.

mod agent;
mod agent_test;
mod args;
mod check;
mod client;
mod convert;
mod geo;
mod guard;
mod keys;
mod leave;
mod manual;
mod order;
mod paste;
mod plan;
mod probe;
mod promotion;
mod query;
mod ready;
mod report;
mod serve;
mod show;
mod store;
mod text;
mod upgrade;
mod workflow;
mod zone;

use std::process::ExitCode;

use args::{Arguments, Command};
use clap::FromArgMatches as _;
use pointsman_base::Diagnostics;
use pointsman_demo as demo;
use pointsman_sys as sys;

/// Why a command fails.
#[derive(Debug)]
enum Exit {
    /// The answer is no: exit code 1. The text goes to standard error; it is empty if everything was already
    /// printed.
    No(String),
    /// Something that the command needs is missing: exit code 3.
    Missing(String),
}

type Done = Result<(), Exit>;

impl Exit {
    /// The exit for a file that has mistakes or cannot be read. `words`: the message to print.
    fn unusable(diagnostics: &Diagnostics, words: String) -> Self {
        match diagnostics.is_unreadable() {
            true => Self::Missing(words),
            false => Self::No(words),
        }
    }
}

/// Runs the program.
pub fn run() -> ExitCode {
    let read = Arguments::from_arg_matches(&args::command().get_matches());
    let Arguments { common, command } = read.unwrap_or_else(|why| why.exit());
    if let Some(site) = &common.site {
        sys::name_site(site.clone());
    }
    let done = match command {
        Command::Serve { log } => serve::run(&common, log),
        Command::Check { file, secrets, resolve } => {
            check::run(&common, file.as_ref().unwrap_or(&common.config), secrets, resolve)
        }
        Command::Convert(command) => convert::run(&common, &command),
        Command::Query(query) => query::run(&common, &query),
        Command::Geo { addresses } => geo::run(&common, &addresses),
        Command::Probe { names } => probe::run(&common, &names),
        Command::Status => show::status(&common),
        Command::Top => show::top(&common),
        Command::Explain { name, client } => show::explain(&common, &name, client),
        Command::Region(region) => order::region(&common, region),
        Command::Dial { service, release: true, why, .. } => order::release_dial(&common, service, why),
        Command::Dial { service, shares, expires, even_if, why, .. } => {
            order::dial(&common, service, shares, expires, even_if, why)
        }
        Command::Automation(automation) => order::automation(&common, automation),
        Command::Guard(arguments) => guard::run(&common, arguments),
        Command::Agent(command) => agent::run(&common, command),
        Command::Workflow(command) => workflow::run(&common, command),
        Command::Keys(command) => keys::run(&common, command),
        Command::Zone(command) => zone::run(&common, command),
        Command::Store(command) => store::run(&common, command),
        Command::Reload { zone } => order::reload(&common, zone.as_deref()),
        Command::Upgrade { wait } => upgrade::run(&common, wait),
        Command::Completions { shell } => manual::completions(shell),
        Command::Manual { directory } => manual::manual(&directory),
        Command::Demo { real, keep } => demo::run(demo::Options { real, keep }).map_err(|why| match why {
            demo::Failed::Missing(words) => Exit::Missing(words),
            demo::Failed::Wrong(words) => Exit::No(words),
        }),
    };
    match done.map_err(|exit| exit.pasted(&common)) {
        Ok(()) => ExitCode::SUCCESS,
        Err(Exit::No(words)) => {
            text::complain(&words);
            ExitCode::from(1)
        }
        Err(Exit::Missing(words)) => {
            text::complain(&words);
            ExitCode::from(3)
        }
    }
}
