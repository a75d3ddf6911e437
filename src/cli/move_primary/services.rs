//! Moves the services that the promoting workflow has left behind, such as those of other teams
//! that share the database.

use pointsman_decide::{OrderKind, nothing_to_move};
use pointsman_diff::Preview;
use pointsman_io::Clock;
use pointsman_workflow::quoted;

use super::{PATIENCE, POLL_EVERY, Request, follow, survey};
use crate::cli::exit::Exit;
use crate::cli::text::complain;
use crate::cli::{evacuation, order};

/// Moves the database's services from a region to that of the primary. Returns whether there were
/// any.
pub(super) fn bring_along(request: &Request<'_>, from: &str, to: &str) -> Result<bool, Exit> {
    let database = &request.database;
    let began = Clock.mono();

    // The target's checks may fail for a while after the promotion. And after an automatic failover,
    // the services follow without an order, so they may leave between the preview and the order.
    let previous = loop {
        let previous = evacuation::last_ended(request.common, from)?;
        let refusal = match remain_in(request, from, to) {
            Ok(false) => return Ok(false),
            Ok(true) => {
                let what = OrderKind::move_database(database, from);
                match order::send(request.common, request.why.clone(), what) {
                    Ok(_) => break previous,
                    Err(refusal) => refusal,
                }
            }
            Err(refusal) => refusal,
        };

        if Clock.mono().since(began) >= PATIENCE {
            return Err(refusal.map_refusal(|why| {
                format!(
                    "the primary of {database} is in {to}, but some of its services may still be \
                     in {from}: {why}\nFix that, and repeat this command with `--to {to}`"
                )
            }));
        }
        std::thread::sleep(POLL_EVERY);
    };

    complain(&format!(
        "Moving the remaining services of {database} from {from} to {to}."
    ));
    follow::evacuation(request, from, previous)?;
    Ok(true)
}

/// Whether services of the database are in `from`, although its primary is in `to`.
///
/// # Errors
/// `database move` would be refused, or would send them elsewhere.
pub(super) fn remain_in(request: &Request<'_>, from: &str, to: &str) -> Result<bool, Exit> {
    let ways_out = survey::ways_out(request, from)?;
    if ways_out.is_empty() {
        return Ok(false);
    }

    let database = &request.database;
    let changes = match preview(request, OrderKind::move_database(database, from))? {
        Ok(preview) => preview.answers,
        Err(refusal) if refusal.contains(&nothing_to_move(database, from)) => return Ok(false),
        Err(refusal) => return Err(request.refusal(&refusal)),
    };

    // A workflow that shares its database with no other goes to its own first choice. With three
    // regions, it could move the primary again.
    for way_out in &ways_out {
        if let Some(OrderKind::Run {
            workflow,
            activate: Some(target),
            ..
        }) = &way_out.order
            && target != to
            && changes.iter().any(|it| way_out.what.contains(&it.service))
        {
            return Err(request.refusal(&format!(
                "their workflow would choose {target}. To send them to {to}, run:\n  \
                 pointsman workflow run {} --from {from} --to {to} --reason {}",
                quoted(workflow),
                quoted(&request.why.reason)
            )));
        }
    }
    Ok(true)
}

/// What an order would change. The inner error is the reason for which it would be refused.
pub(super) fn preview(
    request: &Request<'_>,
    what: OrderKind,
) -> Result<Result<Preview, String>, Exit> {
    match order::preview(request.common, request.why.clone(), what) {
        Ok(Preview {
            refusal: Some(why), ..
        }) => Ok(Err(why)),
        Ok(preview) => Ok(Ok(preview)),
        Err(unreachable @ Exit::Missing(_)) => Err(unreachable),
        // The API refuses even the preview of an order that the caller's roles do not allow.
        Err(denied) => Ok(Err(denied.message().to_owned())),
    }
}
