//! Changes records in a hosted zone of Amazon Route 53.
//!
//! One batch deletes the fence with the value that was read before, creates the new fence, and
//! changes the records. Route 53 refuses to delete a record whose value differs, and then changes
//! nothing.

mod api;
mod batch;
mod credentials;
mod sets;
mod signature;

use std::time::Duration;

use pointsman_io::{Deadline, Net};
use pointsman_workflow::{Call, HostedZone, Outcome, RetryAdvice, UpdateOp, Weights};

use self::api::Api;
use self::batch::{Change, Sets};
use self::sets::ExistingSet;
use crate::{CallResult, FENCE, Fence, applied, not_applied, records};

/// Route 53's error code for a batch that conflicts with the zone's content.
const UNFIT: &str = "InvalidChangeBatch";
/// The time between two checks whether all name servers have a change. An account may make only
/// five requests per second.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The number of names that are read concurrently. Each needs its own connection to a distant
/// endpoint.
const NAMES_AT_ONCE: usize = 4;

pub(super) async fn apply(
    net: &Net,
    call: &Call,
    op: &UpdateOp,
    zone: &HostedZone,
    deadline: Deadline,
) -> CallResult<Outcome> {
    let api = Api::open(net, zone, deadline).await?;
    let current_fence = current_fence(&api, op).await?;
    let fence = read(current_fence.as_ref());
    if fence.key == call.idempotency_key() {
        return Ok(applied(format!(
            "{} has the records of {} already",
            op.zone, op.region
        )));
    }

    fence.admit(call, op)?;
    let text = Fence::text(call);
    let changes = changes(&api, op, zone, current_fence.as_ref(), &text).await?;
    match api
        .change(&batch::apply(&changes, &call.idempotency_key()))
        .await
    {
        Ok((id, is_in_sync)) => Ok(spread(&api, op, &id, is_in_sync, deadline).await),
        Err(refused) if refused.code == UNFIT => {
            // Another call or person may have changed something since it was read.
            let current_fence = self::current_fence(&api, op).await?;
            let is_same =
                self::changes(&api, op, zone, current_fence.as_ref(), &text).await? == changes;
            let retry = if is_same {
                RetryAdvice::Never
            } else {
                RetryAdvice::Backoff
            };
            Err(not_applied(refused.outcome.kind_and_text().1, retry))
        }
        Err(refused) => Err(refused.outcome),
    }
}

/// Waits until all name servers have an accepted change, which takes up to a minute.
async fn spread(
    api: &Api<'_>,
    op: &UpdateOp,
    change: &str,
    mut is_in_sync: bool,
    deadline: Deadline,
) -> Outcome {
    let done = format!(
        "{} has the records of {} ({})",
        op.zone,
        op.region,
        api.place()
    );
    while !is_in_sync {
        if deadline.sleep(POLL_INTERVAL).await.is_err() {
            return applied(format!("{done}; not all of its name servers had them yet"));
        }
        match api.is_in_sync(change).await {
            Ok(answer) => is_in_sync = answer,
            Err(refused) => {
                if let Outcome::NotApplied {
                    reason,
                    retry: RetryAdvice::Never,
                    ..
                } = refused.outcome
                {
                    return applied(format!(
                        "{done}; whether all its name servers have them is unknown: {reason}"
                    ));
                }
            }
        }
    }

    applied(done)
}

pub(super) async fn fence(
    net: &Net,
    op: &UpdateOp,
    zone: &HostedZone,
    deadline: Deadline,
) -> CallResult<Fence> {
    let api = Api::open(net, zone, deadline).await?;
    Ok(read(current_fence(&api, op).await?.as_ref()))
}

/// Whether the zone can be read, has what is to be changed, and would take the change. Sends a
/// batch that must be refused.
pub(super) async fn ready(
    net: &Net,
    op: &UpdateOp,
    zone: &HostedZone,
    deadline: Deadline,
) -> CallResult<()> {
    let api = Api::open(net, zone, deadline).await?;
    if !api
        .sets(&sets::name(&op.zone))
        .await?
        .iter()
        .any(|set| set.rtype == "SOA")
    {
        let why = format!(
            "hosted zone {} is not that of {}: check `hosted_zone`",
            zone.id, op.zone
        );
        return Err(not_applied(why, RetryAdvice::Never));
    }

    let current_fence = current_fence(&api, op).await?;
    let changes = changes(&api, op, zone, current_fence.as_ref(), "0.0 ready").await?;
    match api.change(&batch::refusable(&changes)).await {
        Err(refused) if refused.code == UNFIT => Ok(()),
        Err(refused) => Err(refused.outcome),
        Ok(_) => {
            let why = format!(
                "{} accepts batches that Route 53 refuses, so that late calls could change records",
                api.place()
            );
            Err(not_applied(why, RetryAdvice::Never))
        }
    }
}

fn fence_name(op: &UpdateOp) -> String {
    sets::name(&format!("{FENCE}.{}", op.zone))
}

/// The current fence record in the zone.
async fn current_fence(api: &Api<'_>, op: &UpdateOp) -> CallResult<Option<ExistingSet>> {
    Ok(api
        .sets(&fence_name(op))
        .await?
        .into_iter()
        .find(|set| set.rtype == "TXT"))
}

fn read(current_fence: Option<&ExistingSet>) -> Fence {
    current_fence
        .and_then(|set| Fence::read(set.value.trim_matches('"')))
        .unwrap_or_default()
}

/// The changes that a call makes, beginning with the fence.
async fn changes(
    api: &Api<'_>,
    op: &UpdateOp,
    zone: &HostedZone,
    current_fence: Option<&ExistingSet>,
    text: &str,
) -> CallResult<Vec<Change>> {
    let never = |why: String| not_applied(why, RetryAdvice::Never);
    let records = records(op).map_err(never)?;
    let none = Weights::new();
    let weights = zone.weights.get(&op.region).unwrap_or(&none);
    let names = batch::names(&records, weights);
    if names.is_empty() {
        return Err(never(format!(
            "neither `records` nor `weights` say what {} has in {}",
            op.zone, op.region
        )));
    }

    let mut present = Sets::new();
    for names in Vec::from_iter(names).chunks(NAMES_AT_ONCE) {
        let sets =
            futures_util::future::try_join_all(names.iter().map(|name| api.sets(name))).await?;
        present.extend(names.iter().cloned().zip(sets));
    }

    let mut changes = vec![Change::of_fence(&fence_name(op), current_fence, text)];
    changes.extend(batch::of_records(&records, &present).map_err(never)?);
    changes.extend(batch::of_weights(weights, &present).map_err(never)?);
    batch::check_size(&changes).map_err(never)?;
    Ok(changes)
}
