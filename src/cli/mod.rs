//! The command line: subcommands, what they print, and their exit codes.

mod agent;
mod api;
mod args;
mod backup;
mod bundle;
mod change;
mod channel;
mod check;
mod check_guarantees;
mod check_sites;
mod client;
mod convert;
mod database;
mod diff;
mod doctor;
mod drain_wait;
mod evacuation;
mod exit;
mod explain;
mod explain_at;
mod geo;
mod guard;
mod history;
mod host_role;
mod init;
mod install;
mod keys;
mod known_guards;
mod latency;
mod list;
mod manual;
mod move_primary;
mod next_steps;
mod order;
mod paste;
mod plan;
mod probe;
mod probe_load;
mod progress;
mod promotion;
mod public_file;
mod query;
mod ready;
mod region;
mod remote;
mod report;
mod runtime;
mod schema;
mod serve;
mod site;
mod status;
mod status_filter;
mod status_load;
mod status_pools;
mod status_problems;
mod status_tables;
mod store;
mod test;
mod text;
mod top;
mod upgrade;
mod watch;
mod what_if;
mod workflow;
mod zone;

use std::process::ExitCode;

use args::{Arguments, Command};
use exit::Exit;
use move_primary::MoveKind;
use pointsman_demo as demo;
use pointsman_sys as sys;

/// The stack of the threads that may run a promotion. Without optimisation, its nested futures need
/// about all of the default 2 MiB. Only the part in use takes memory.
const WORKER_STACK: usize = 8 << 20;

/// Runs the program.
pub fn run() -> ExitCode {
    let Arguments { common, command } = args::read().unwrap_or_else(|why| why.exit());
    if let Some(site) = &common.site {
        sys::name_site(site.clone());
    }

    // A second daemon must not take the name of the first. A guard must start whatever becomes of
    // a site on its host.
    if !matches!(command, Command::Serve { .. } | Command::Guard(_)) {
        sys::use_site_of_host();
    }

    let is_export = matches!(
        command,
        Command::Convert(_)
            | Command::History(_)
            | Command::Schema { .. }
            | Command::Zone(args::ZoneCommand::Export { .. })
    );

    progress::start(&command);
    let done = match command {
        Command::Init(arguments) => init::run(&common, *arguments),
        Command::Doctor(arguments) => doctor::run(&common, &arguments),
        Command::Bundle(arguments) => bundle::run(&common, &arguments),
        Command::Install(arguments) => install::run(&common, &arguments),
        Command::Uninstall(consent) => install::uninstall(&common, consent),
        Command::Serve {
            log,
            accept,
            observe,
        } => {
            if observe {
                sys::only_observe();
            }
            serve::run(&common, log, &accept)
        }
        Command::Check(arguments) => check::run(&common, &arguments),
        Command::Convert(command) => convert::run(&common, &command),
        Command::Query(query) => query::run(&common, &query),
        Command::WhatIf(arguments) => what_if::run(&common, &arguments),
        Command::Test(arguments) => test::run(&common, &arguments),
        Command::Geo { addresses } => geo::run(&common, &addresses),
        Command::Latency(command) => latency::run(&common, &command),
        Command::Probe { names } => probe::run(&common, &names),
        Command::Status {
            names,
            problems,
            team,
            watch,
        } => {
            let filter = status_filter::Filter {
                names,
                problems,
                team,
            };
            if watch {
                watch::run(&common, &filter)
            } else {
                status::run(&common, &filter)
            }
        }
        Command::Top => top::run(&common),
        Command::Explain {
            name,
            client,
            at: None,
        } => explain::run(&common, &name, client),
        Command::Explain {
            name,
            client,
            at: Some(at),
        } => explain_at::run(&common, &name, client, at),
        Command::History(arguments) => history::run(&common, arguments),
        Command::Switchover {
            arguments,
            even_if_slots_lost,
        } => {
            let kind = MoveKind::Switchover {
                may_lose_slots: even_if_slots_lost,
            };
            move_primary::run(&common, kind, &arguments)
        }
        Command::Failover {
            arguments,
            accept_data_loss: accepts_data_loss,
        } => move_primary::run(
            &common,
            MoveKind::Failover { accepts_data_loss },
            &arguments,
        ),
        Command::Region(region) => region::run(&common, region),
        Command::Address(address) => region::address(&common, address),
        Command::Dial {
            service,
            release: true,
            why,
            dry_run,
            ..
        } => order::give_or_preview(
            &common,
            why,
            dry_run,
            pointsman_decide::OrderKind::ReleaseDial { service },
        ),
        Command::Dial {
            service,
            shares,
            expires,
            even_if,
            even_if_unapproved,
            why,
            dry_run,
            ..
        } => {
            let even_if = pointsman_decide::EvenIf {
                unapproved: even_if_unapproved,
                ..even_if.into()
            };
            order::give_or_preview(
                &common,
                why,
                dry_run,
                order::dial(service, shares, expires, even_if),
            )
        }
        Command::Automation(automation) => order::automation(&common, automation),
        Command::Channel(command) => channel::run(&common, command),
        Command::Site(command) => site::run(&common, command),
        Command::Guard(arguments) => guard::run(&common, arguments),
        Command::Agent(command) => agent::run(&common, command),
        Command::Workflow(command) => workflow::run(&common, command),
        Command::Api(command) => api::run(&common, command),
        Command::Keys(command) => keys::run(&common, command),
        Command::Zone(command) => zone::run(&common, command),
        Command::Database(args::DatabaseCommand::Status { cluster }) => {
            database::status(&common, cluster.as_deref())
        }
        Command::Database(args::DatabaseCommand::Confirm {
            cluster,
            standby,
            why,
        }) => order::give(
            &common,
            why,
            pointsman_decide::OrderKind::ConfirmStandby {
                cluster,
                server: standby,
            },
        ),
        Command::Database(args::DatabaseCommand::Move {
            cluster,
            from,
            parallel,
            dry_run,
            why,
        }) => evacuation::give(
            &common,
            &from,
            pointsman_decide::Goal::Database(cluster),
            parallel,
            why,
            dry_run,
        ),
        Command::Evacuation(command) => evacuation::run(&common, command),
        Command::Store(command) => store::run(&common, command),
        Command::Backup { file } => backup::backup(&common, &file),
        Command::Restore { file } => backup::restore(&common, &file),
        Command::Reload(arguments) => change::reload(&common, &arguments),
        Command::Diff(arguments) => diff::run(&common, &arguments),
        Command::Upgrade { wait } => upgrade::run(&common, wait),
        Command::Schema(arguments) => schema::run(&arguments),
        Command::Version => manual::version(&common),
        Command::Completions { shell } => manual::completions(shell),
        Command::Manual { directory } => manual::manual(&common, &directory),
        Command::Demo { real, keep, log } => demo::run(demo::DemoOptions { real, keep, log })
            .map_err(|why| match why {
                demo::Failed::Missing(message) => Exit::Missing(message),
                demo::Failed::Wrong(message) => Exit::No(message),
            }),
    };

    let done = done.and_then(|()| report_lost_output(is_export));
    let code = done.map_or_else(|exit| exit.report(&common), |()| ExitCode::SUCCESS);
    progress::end();
    sys::flush_log();
    code
}

/// An incomplete export is a failure. Other commands keep their exit code, so that a full disk under
/// a script's log neither repeats an order nor withdraws an anycast route.
fn report_lost_output(is_export: bool) -> exit::Done {
    let Some(why) = text::finish_output() else {
        return Ok(());
    };

    let message = format!("the output could not be written: {why}");
    if is_export {
        return Err(exit::Exit::Missing(message));
    }
    text::complain(&message);
    Ok(())
}
