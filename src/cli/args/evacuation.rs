//! Arguments of `pointsman evacuation`.

use clap::{Args, Subcommand};

use super::order::Why;

#[derive(Subcommand, Debug)]
pub enum EvacuationCommand {
    /// Shows the progress of an evacuation, or its report once it is over.
    Show {
        /// The region; by default that of the newest evacuation.
        region: Option<String>,
        /// Lists every step, and not only those that run or have a problem.
        #[arg(long)]
        all: bool,
    },
    /// Starts no further step for now. Running executions continue.
    Pause(OpenEvacuation),
    /// Continues a paused evacuation.
    Resume(OpenEvacuation),
    /// Ends an evacuation without the drain. Running executions continue, and nothing is moved
    /// back.
    Cancel(OpenEvacuation),
}

#[derive(Args, Debug)]
pub struct OpenEvacuation {
    /// The region.
    pub region: String,
    #[command(flatten)]
    pub why: Why,
}
