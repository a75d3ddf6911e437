//! Arguments of `pointsman switchover` and `pointsman failover`.

use clap::Args;

use super::{OWNER_VARIABLE, Why};

pub(super) const EXIT_CODES: &str = "Exit codes: 0 the primary is in the target region · 1 the \
     move was refused, has failed, or waits for an operator · 2 usage error · 3 the daemon cannot \
     be reached";

#[derive(Args, Debug)]
pub struct MoveArguments {
    /// The database, by the name of its cluster; by default the only one.
    pub database: Option<String>,
    /// The region to move to; by default the one that the database's workflow chooses. If the
    /// primary is already there, it stays, so the command is safe to repeat.
    #[arg(long, value_name = "REGION")]
    pub to: Option<String>,
    /// Shows what would move and whether that would be refused, and changes nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// The reason for the move. It is recorded in the journal and shown to other operators.
    #[arg(long)]
    pub reason: String,
    /// Who orders the move; by default the user who is logged in.
    #[arg(long, env = OWNER_VARIABLE)]
    pub owner: Option<String>,
}

impl MoveArguments {
    /// A move can take several orders, so it has no idempotency key.
    pub fn why(&self) -> Why {
        Why {
            reason: self.reason.clone(),
            owner: self.owner.clone(),
            idempotency_key: None,
        }
    }
}
