//! `region`: overrides on regions. `drain --move` first runs, one after the other, the workflows that move writers
//! and their services out of the region.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_decide::{OrderKind, WayOut};
use pointsman_region::DrainTarget;
use pointsman_region::OverrideKind;
use pointsman_workflow::{ExecutionView, State};

use super::args::Address;
use super::args::{Common, DrainWait, Region, RegionOverride, Why};
use super::exit::{Done, Exit};
use super::text::complain;
use super::{client, drain_wait, order};

const POLL_EVERY: Duration = Duration::from_millis(300);

pub(super) fn run(common: &Common, region: Region) -> Done {
    let mut waits = None;
    let even_if_overloaded = matches!(region, Region::Drain { even_if_overloaded: true, .. });
    let (kind, target) = match region {
        Region::Drain { target, service: Some(service), .. } => {
            let RegionOverride { region, expires, even_if_empty, why, dry_run } = target;
            let what = OrderKind::DrainPart {
                target: DrainTarget::of_place(&service, &region),
                expires: order::from_now(expires),
                even_if_empty,
            };
            return order::give_or_preview(common, why, dry_run, what);
        }
        Region::Release { region, service: Some(service), why, dry_run } => {
            let target = DrainTarget::of_place(&service, &region);
            return order::give_or_preview(common, why, dry_run, OrderKind::ReleasePart { target });
        }
        Region::Drain { target, moves, wait: DrainWait { wait, timeout }, .. } => {
            if let Some(percent) = wait {
                drain_wait::require_load(common, &target.region)?;
                waits = Some((target.region.clone(), percent, timeout));
            }
            if moves {
                move_out(common, &target.region, &target.why)?;
            }
            (OverrideKind::Drain, target)
        }
        Region::Force(target) => (OverrideKind::Force, target),
        Region::Hold(target) => (OverrideKind::Hold, target),
        Region::Release { region, service: None, why, dry_run } => {
            return order::give_or_preview(common, why, dry_run, OrderKind::Release { region });
        }
    };
    let RegionOverride { region, expires, even_if_empty, why, dry_run } = target;
    let what = OrderKind::Override {
        region,
        kind,
        expires: order::from_now(expires),
        even_if_empty,
        even_if_overloaded,
    };
    match waits {
        Some((region, percent, timeout)) => {
            drain_wait::run(common, &region, &order::ask(common, why, what)?, percent, timeout)
        }
        None => order::give_or_preview(common, why, dry_run, what),
    }
}

pub(super) fn address(common: &Common, command: Address) -> Done {
    match command {
        Address::Drain { address, expires, even_if_empty, why, dry_run } => {
            let what = OrderKind::DrainPart {
                target: DrainTarget::of_address(address),
                expires: order::from_now(expires),
                even_if_empty,
            };
            order::give_or_preview(common, why, dry_run, what)
        }
        Address::Release { address, why, dry_run } => {
            let target = DrainTarget::of_address(address);
            order::give_or_preview(common, why, dry_run, OrderKind::ReleasePart { target })
        }
    }
}

/// Returns once nothing is left to move. Reports its progress on standard error.
fn move_out(common: &Common, region: &str, why: &Why) -> Done {
    let ways: Vec<WayOut> = client::get(common, &format!("/v1/leave/{region}"), &[])?;
    if let Some(stuck) = ways.iter().find(|way| way.order.is_none()) {
        let what = stuck.what.join(" and ");
        return Err(Exit::No(format!("{region} is not drained: {what} cannot be moved: {}", stuck.why)));
    }
    for WayOut { what, order, .. } in ways {
        let Some(order) = order else { continue };
        complain(&format!("moving {} out of {region}", what.join(" and ")));
        let runs = matches!(order, OrderKind::Run { .. });
        let message = order::ask(common, why.clone(), order)?;
        match runs {
            true => follow(common, region, &message)?,
            false => complain(&message),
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
