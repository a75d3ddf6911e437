//! Arguments of `pointsman database`.

use clap::Subcommand;

use super::order::Why;

#[derive(Subcommand, Debug)]
pub enum DatabaseCommand {
    /// States that a standby has the writer's data, after the writer's log went backwards. Use it once you have rebuilt
    /// the standby or compared its data. If you are wrong, a failover loses commits without reporting them.
    Confirm {
        /// The name of the cluster.
        cluster: String,
        /// The standby's host and port, as in the configuration.
        #[arg(value_name = "HOST:PORT")]
        standby: String,
        #[command(flatten)]
        why: Why,
    },
}
