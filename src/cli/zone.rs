//! `zone`: the records of a zone as they are served, and what dynamic updates have changed.

use pointsman_decide::OrderKind;

use super::args::{Common, ZoneCommand};
use super::exit::Done;
use super::text::{print, print_json};
use super::{client, order};
use crate::cli::args::Output;

pub(super) fn run(common: &Common, command: ZoneCommand) -> Done {
    match command {
        ZoneCommand::Export { zone } => {
            let text: String = client::get(common, "/v1/zone", &[("name", &zone)])?;
            match common.output {
                Output::Json => print_json(&text),
                Output::Text => print(&text),
            }
            Ok(())
        }
        ZoneCommand::Reset {
            zone,
            name,
            rtype,
            why,
        } => order::give(common, why, OrderKind::ResetUpdates { zone, name, rtype }),
    }
}
