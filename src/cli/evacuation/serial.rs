//! `region drain --move` as single orders, for sites that cannot run an evacuation: one is older,
//! or has no store.

use std::collections::BTreeSet;

use pointsman_decide::{MoveOut, OrderKind};
use pointsman_workflow::{ExecutionView, State};

use super::POLL_EVERY;
use crate::cli::args::{Common, Why};
use crate::cli::exit::{Done, Exit};
use crate::cli::text::complain;
use crate::cli::{client, order};

/// Returns once nothing is left to move. Reports its progress on standard error.
pub fn move_out(common: &Common, region: &str, why: &Why) -> Done {
    let ways: Vec<MoveOut> = client::get(common, &format!("/v1/leave/{region}"), &[])?;
    complain(
        "the sites cannot run an evacuation now, so this command makes the moves one by one: keep \
         it running",
    );
    if let Some(stuck) = ways.iter().find(|way| way.order.is_none()) {
        let what = stuck.what.join(" and ");
        return Err(Exit::No(format!(
            "{region} is not drained: {what} cannot be moved: {}",
            stuck.why
        )));
    }

    for MoveOut { what, order, .. } in ways {
        let Some(order) = order else { continue };
        complain(&format!("moving {} out of {region}", what.join(" and ")));
        let runs = matches!(order, OrderKind::Run { .. });
        let message = order::ask(common, why.clone(), order)?;
        if runs {
            follow(common, region, &message)?;
        } else {
            complain(&message);
        }
    }

    Ok(())
}

/// Waits until an execution is over, and reports each stage that ends.
fn follow(common: &Common, region: &str, execution: &str) -> Done {
    let mut reported = BTreeSet::new();
    loop {
        let view: ExecutionView = client::get(common, &format!("/v1/executions/{execution}"), &[])?;
        for stage in view.stages.iter().filter(|stage| stage.ended.is_some()) {
            if reported.insert(stage.name.clone()) {
                complain(&format!("  {}: {}: {}", stage.name, stage.state, stage.why));
            }
        }

        match view.state {
            State::Succeeded | State::SucceededWithExceptions => return Ok(()),
            State::Running => std::thread::sleep(POLL_EVERY),
            _ => {
                let why = view.why.unwrap_or_default();
                return Err(Exit::No(format!(
                    "{region} is not drained: {execution} has not succeeded: {why}\n{}",
                    order::paste(
                        common,
                        &format!("`pointsman workflow show {execution}` shows what it waits for")
                    )
                )));
            }
        }
    }
}
