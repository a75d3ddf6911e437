//! `region` and `address`: overrides on regions, and drains of their parts.

use pointsman_decide::{Goal, OrderGuard, OrderKind};
use pointsman_policy::{DrainTarget, OverrideKind};

use super::args::{Address, Common, DrainWait, Region, RegionOverride};
use super::exit::Done;
use super::{drain_wait, evacuation, list, order};

pub(super) fn run(common: &Common, region: Region) -> Done {
    let mut waits = None;
    let even_if_overloaded = matches!(
        region,
        Region::Drain {
            even_if_overloaded: true,
            ..
        }
    );
    let (kind, target) = match region {
        Region::List => return list::regions(common),
        Region::Drain {
            target,
            service: Some(service),
            ..
        } => {
            let RegionOverride {
                region,
                expires,
                even_if_empty,
                why,
                dry_run,
            } = target;
            let what = OrderKind::DrainPart {
                target: DrainTarget::of_place(&service, &region),
                expires: order::from_now(expires),
                even_if_empty,
            };
            return order::give_or_preview(common, why, dry_run, what);
        }
        Region::Release {
            region,
            service: Some(service),
            why,
            dry_run,
            ..
        } => {
            let target = DrainTarget::of_place(&service, &region);
            return order::give_or_preview(common, why, dry_run, OrderKind::ReleasePart { target });
        }
        Region::Drain {
            target,
            moves,
            parallel,
            wait: DrainWait { wait, timeout },
            ..
        } => {
            if let Some(percent) = wait {
                drain_wait::require_load(common, &target.region)?;
                waits = Some((target.region.clone(), percent, timeout));
            }

            if moves && (target.dry_run.dry_run || evacuation::is_supported(common)) {
                let mut what = OrderKind::evacuate(
                    &target.region,
                    Goal::DrainFor(target.expires.as_secs_f64().ceil() as u64),
                    parallel,
                );
                for (guard, is_given) in [
                    (OrderGuard::Empty, target.even_if_empty),
                    (OrderGuard::Overloaded, even_if_overloaded),
                ] {
                    what = if is_given {
                        what.overriding(guard)
                    } else {
                        what
                    };
                }

                return evacuation::drain(common, target, what, DrainWait { wait, timeout });
            }

            if moves {
                evacuation::move_out(common, &target.region, &target.why)?;
            }

            (OverrideKind::Drain, target)
        }
        Region::Force(target) => (OverrideKind::Force, target),
        Region::Hold(target) => (OverrideKind::Hold, target),
        Region::Release {
            region,
            moves: true,
            parallel,
            why,
            dry_run,
            ..
        } => {
            return evacuation::give(common, &region, Goal::Return, parallel, why, dry_run);
        }
        Region::Release {
            region,
            service: None,
            why,
            dry_run,
            ..
        } => {
            return order::give_or_preview(common, why, dry_run, OrderKind::Release { region });
        }
    };

    let RegionOverride {
        region,
        expires,
        even_if_empty,
        why,
        dry_run,
    } = target;
    let what = OrderKind::Override {
        region,
        kind,
        expires: order::from_now(expires),
        even_if_empty,
        even_if_overloaded,
    };
    match waits {
        Some((region, percent, timeout)) => drain_wait::run(
            common,
            &region,
            &order::ask(common, why, what)?,
            percent,
            timeout,
        ),
        None => order::give_or_preview(common, why, dry_run, what),
    }
}

pub(super) fn address(common: &Common, command: Address) -> Done {
    match command {
        Address::Drain {
            address,
            expires,
            even_if_empty,
            why,
            dry_run,
        } => {
            let what = OrderKind::DrainPart {
                target: DrainTarget::of_address(address),
                expires: order::from_now(expires),
                even_if_empty,
            };
            order::give_or_preview(common, why, dry_run, what)
        }
        Address::Release {
            address,
            why,
            dry_run,
        } => {
            let target = DrainTarget::of_address(address);
            order::give_or_preview(common, why, dry_run, OrderKind::ReleasePart { target })
        }
    }
}
