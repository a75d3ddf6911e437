//! Options that all orders share.

use clap::Args;
use pointsman_decide::IdempotencyKey;

/// The environment variable for `--owner`.
pub const OWNER_VARIABLE: &str = "POINTSMAN_OWNER";

/// Why an order is given, and by whom.
#[derive(Args, Debug, Clone)]
pub struct Why {
    /// The reason for the order. It is recorded in the journal and shown to other operators.
    #[arg(long)]
    pub reason: String,
    /// Who gives the order; by default the user who is logged in.
    #[arg(long, env = OWNER_VARIABLE)]
    pub owner: Option<String>,
    /// Makes the order safe to repeat: with the same key within 24h, it returns the first answer
    /// and does nothing.
    #[arg(long, value_name = "KEY")]
    pub idempotency_key: Option<IdempotencyKey>,
}

/// Whether an order is only previewed.
#[derive(Args, Debug, Clone, Copy)]
pub struct DryRun {
    /// Shows which answers the order would change and whether it would be refused, and changes
    /// nothing.
    #[arg(long)]
    pub dry_run: bool,
}

/// The guards that an order overrides, one flag for each.
#[derive(Args, Debug, Clone, Copy)]
pub struct EvenIf {
    /// Proceeds even if the target region is not fit: failed, unknown, drained or held.
    #[arg(long)]
    pub even_if_unfit: bool,
    /// Proceeds even if the database in the target region accepts no writes.
    #[arg(long)]
    pub even_if_standby: bool,
}
