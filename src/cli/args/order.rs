//! Options that all orders share.

use clap::Args;

/// Names whoever gives orders.
pub const OWNER_VARIABLE: &str = "POINTSMAN_OWNER";

/// Why an order is given, and by whom.
#[derive(Args, Debug, Clone)]
pub struct Why {
    /// Why the order is given; it is journaled and shown.
    #[arg(long)]
    pub reason: String,
    /// Who gives the order; by default the user who is logged in.
    #[arg(long, env = OWNER_VARIABLE)]
    pub owner: Option<String>,
}

/// The guards that an order overrides, one flag for each.
#[derive(Args, Debug, Clone, Copy)]
pub struct EvenIf {
    /// Even to a region that is not fit: broken, unknown, drained or held.
    #[arg(long)]
    pub even_if_unfit: bool,
    /// Even to a region whose database takes no writes.
    #[arg(long)]
    pub even_if_standby: bool,
}
