//! Arguments of `pointsman channel`.

use clap::Subcommand;

#[derive(Subcommand, Debug)]
pub enum ChannelCommand {
    /// Has the daemon send a test message. At PagerDuty this opens an incident, and resolves it.
    #[command(
        after_help = "Exit codes: 0 every channel has accepted the message · 1 a channel has not · \
             2 usage error · 3 the daemon cannot be reached"
    )]
    Test {
        /// The channel to test; by default, all.
        channel: Option<String>,
    },
}
