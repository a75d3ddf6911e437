//! `region drain --move`: moves out of a region what only workflows move, one workflow after the other.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_decide::{OrderKind, WayOut};
use pointsman_workflow::{ExecutionView, State};

use super::args::{Common, Why};
use super::text::complain;
use super::{Done, Exit, client, order};

const LOOK_EVERY: Duration = Duration::from_millis(300);

/// Returns once nothing is left to move. Reports its progress on standard error.
pub(super) fn region(common: &Common, region: &str, why: &Why) -> Done {
    let ways: Vec<WayOut> = client::get(common, &format!("/v1/leave/{region}"), &[])?;
    if let Some(stuck) = ways.iter().find(|way| way.order.is_none()) {
        let what = stuck.what.join(" and ");
        return Err(Exit::No(format!("{region} is not drained: {what} cannot be moved: {}", stuck.why)));
    }
    for WayOut { what, order, .. } in ways {
        let Some(order) = order else { continue };
        complain(&format!("moving {} out of {region}", what.join(" and ")));
        let runs = matches!(order, OrderKind::Run { .. });
        let said = order::ask(common, why.clone(), order)?;
        match runs {
            true => follow(common, region, &said)?,
            false => complain(&said),
        }
    }
    Ok(())
}

/// Waits until an execution is over, and reports each stage that ends.
fn follow(common: &Common, region: &str, execution: &str) -> Done {
    let mut told = BTreeSet::new();
    loop {
        let view: ExecutionView = client::get(common, &format!("/v1/executions/{execution}"), &[])?;
        for stage in view.stages.iter().filter(|stage| stage.ended.is_some()) {
            if told.insert(stage.name.clone()) {
                complain(&format!("  {}: {}: {}", stage.name, stage.state, stage.why));
            }
        }
        match view.state {
            State::Succeeded | State::SucceededWithExceptions => return Ok(()),
            State::Running => std::thread::sleep(LOOK_EVERY),
            _ => {
                let why = view.why.unwrap_or_default();
                return Err(Exit::No(format!(
                    "{region} is not drained: {execution} is not done: {why}\n{}",
                    order::paste(
                        common,
                        &format!("`pointsman workflow show {execution}` tells what it waits for")
                    )
                )));
            }
        }
    }
}
