//! `pointsman demo`: shows a whole failover and the way back on one machine, in under a minute. All
//! traffic stays on the loopback interface. The daemon is the real one. What it watches is
//! simulated in this process, and the demo says so; with `--real` it is etcd and PostgreSQL, and
//! each replaced writer rejoins.
//! In a terminal it then stays up with the console, and the user breaks things with single keys.
//! Nothing is left behind, however the demo ends.

mod client;
mod console;
mod directory;
mod files;
mod keyboard;
mod listener;
mod narrator;
mod operator;
mod playground;
mod ports;
mod real;
mod region;
mod session;
mod shop;
mod standin;
mod stop;
mod story;
mod summary;
mod timeline;
mod world;

use keyboard::Keyboard;
use stop::Stop;

/// Options of the demo.
#[derive(Clone, Copy, Debug)]
pub struct DemoOptions {
    /// Use etcd and PostgreSQL instead of simulated ones.
    pub real: bool,
    /// Keep the files: configuration, journal and logs.
    pub keep: bool,
    /// Print the daemon's events instead of the story.
    pub log: bool,
}

/// Why the demo failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum Failed {
    /// Something that the demo needs is not installed.
    #[error("{0}")]
    Missing(String),
    /// The failover did not go as expected, or the demo was interrupted.
    #[error("{0}")]
    Wrong(String),
}

/// Runs the demo.
///
/// # Errors
/// What is missing or went wrong, as a message.
pub fn run(options: DemoOptions) -> Result<(), Failed> {
    let tools = if options.real {
        Some(real::Tools::find().map_err(Failed::Missing)?)
    } else {
        None
    };
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|why| Failed::Missing(format!("cannot start the async runtime: {why}")))?;
    runtime
        .block_on(async {
            let stop = Stop::listen().map_err(|why| format!("cannot listen for signals: {why}"))?;

            // From here on a signal cannot end the process before the terminal is restored.
            let mut keyboard = Keyboard::open();
            session::run(tools.as_ref(), options, stop, keyboard.as_mut()).await
        })
        .map_err(Failed::Wrong)
}
