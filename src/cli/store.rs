//! `store`: commands for the daemon's stored state.

use pointsman_decide::OrderKind;

use super::args::{Common, StoreCommand};
use super::exit::Done;
use super::order;

pub(super) fn run(common: &Common, command: StoreCommand) -> Done {
    match command {
        StoreCommand::StartEmpty { why } => order::give(common, why, OrderKind::StartEmpty),
        StoreCommand::Adopt { from, why } => order::give(
            common,
            why,
            from.map_or(OrderKind::Adopt, |site| OrderKind::AdoptCopy { site }),
        ),
    }
}
