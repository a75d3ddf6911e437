//! What a provider can do: report a [`Declaration`], apply a [`ProviderChange`], and explain a
//! rebuild.

mod cloudnative_pg;

use std::time::Duration;

use futures_util::future::join_all;
use pointsman_config::{DatabaseProvider, KubernetesObject};
use pointsman_promotion::{Declaration, Log, ProviderChange, ServerId, Snapshot, WriteRole};
use pointsman_workflow::RetryAdvice;

use super::task::Task;
use crate::{CallResult, not_applied};

/// Time limit of an observation. It may include a run of a credential plug-in.
const PATIENCE: Duration = Duration::from_secs(6);
/// The same while a failover or an SQL fence waits for an API that it can do without.
const QUICK_TRY: Duration = Duration::from_millis(1500);
/// One in this many attempts of an obligation is patient even so, in case the API is only slow.
const PATIENT_EVERY: u32 = 8;

fn object(task: Task<'_>, id: ServerId) -> Result<&KubernetesObject, String> {
    let region = &task.op.nodes[id].region;
    let object = task
        .op
        .provider()
        .and_then(|DatabaseProvider::CloudnativePg(objects)| objects.get(region));
    object.ok_or_else(|| format!("`cloudnative_pg` names no Cluster in {region}"))
}

/// Reads the declarations for the servers of a snapshot. There are none without a provider.
pub(super) async fn observe(
    task: Task<'_>,
    snapshot: &Snapshot,
) -> Vec<Result<Declaration, String>> {
    let may_be_open = |id: ServerId| {
        snapshot
            .state(id)
            .is_none_or(|state| state.role == WriteRole::Writer)
    };
    let is_own = |id: ServerId| task.op.nodes[id].region == task.op.region;
    let servers = if task.op.provider().is_some() {
        0..task.op.nodes.len()
    } else {
        0..0
    };
    let fence_waits = task.op.owed.is_some()
        && servers.clone().any(|id| is_own(id) && may_be_open(id))
        && !task.call.attempt.is_multiple_of(PATIENT_EVERY);
    let each = servers.map(|id| async move {
        let is_lost = !is_own(id) && snapshot.state(id).is_none();
        let until = task.deadline.within(if is_lost || fence_waits {
            QUICK_TRY
        } else {
            PATIENCE
        });
        let declared = cloudnative_pg::observe(task.agents.net(), object(task, id)?, until).await?;
        let has_system = |own| {
            snapshot
                .reachable()
                .any(|(_, it)| matches!(it.log, Log::Wal { system, .. } if system == own))
        };
        if declared.system.is_none_or(has_system) {
            Ok(declared)
        } else {
            Err(format!(
                "no server that answers has the system identifier of `{}`: check `cloudnative_pg`",
                declared.name
            ))
        }
    });
    join_all(each).await
}

/// Requests a change, unless the declaration differs from the one in `seen`. The error is "not
/// applied" only if the provider has certainly not accepted it.
pub(super) async fn request(
    task: Task<'_>,
    seen: &Snapshot,
    id: ServerId,
    change: &ProviderChange,
) -> CallResult<()> {
    let object = object(task, id).map_err(|why| not_applied(why, RetryAdvice::Never))?;
    let seen = seen.declarations[id]
        .as_ref()
        .map_err(|why| not_applied(why, RetryAdvice::Backoff))?;
    cloudnative_pg::request(
        task.agents.net(),
        object,
        seen,
        change,
        task.deadline.within(PATIENCE),
    )
    .await
}

/// The steps with which an operator rebuilds a region as a copy of the writer, and keeps its data.
pub(super) fn rebuild_steps(
    task: Task<'_>,
    seen: &Snapshot,
    id: ServerId,
    writer: ServerId,
) -> String {
    let source = seen.declarations[writer]
        .as_ref()
        .map_or("NAME", |it| &it.name);
    object(task, id).map_or_else(
        |why| why,
        |object| cloudnative_pg::rebuild_steps(object, source),
    )
}
