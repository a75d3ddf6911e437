//! Reads and changes the `Cluster` objects of a CloudNativePG distributed topology.

mod object;
#[cfg(test)]
mod tests;

use std::time::Duration;

use futures_util::future::{Either, select};
use pointsman_config::{Kubernetes, KubernetesObject};
use pointsman_io::kubernetes::{self, ApiError};
use pointsman_io::{Contact, Deadline, Net};
use pointsman_promotion::{Declaration, ProviderChange};
use pointsman_workflow::RetryAdvice;
use serde_json::{Value, json};

use crate::{CallResult, not_applied, unknown};

/// A request that changes nothing is sent again if it has no reply after this long.
const REPEAT_AFTER: Duration = Duration::from_secs(2);

fn access(object: &KubernetesObject) -> Kubernetes {
    Kubernetes {
        kubeconfig: object.kubeconfig.clone(),
        context: object.context.clone(),
        ..Kubernetes::default()
    }
}

fn path(
    KubernetesObject {
        namespace, name, ..
    }: &KubernetesObject,
) -> String {
    format!("/apis/postgresql.cnpg.io/v1/namespaces/{namespace}/clusters/{name}")
}

fn about(object: &KubernetesObject, what: &impl std::fmt::Display) -> String {
    format!("Cluster {}/{}: {what}", object.namespace, object.name)
}

/// Whether the API server has certainly rejected a request.
fn is_rejection(error: &ApiError) -> bool {
    matches!(
        error,
        ApiError::Refused {
            status: 400..500,
            ..
        }
    )
}

/// Sends a request that changes nothing, and sends it a second time if it fails or hangs. The rules
/// decide on a single observation, so one failed request would make a planned move ask for a forced
/// promotion.
async fn with_second_try<T, F>(send: impl Fn() -> F) -> Result<T, ApiError>
where
    F: Future<Output = Result<T, ApiError>>,
{
    let mut first = Box::pin(send());
    match tokio::time::timeout(REPEAT_AFTER, &mut first).await {
        Ok(Err(error)) if !is_rejection(&error) => Box::pin(send()).await.or(Err(error)),
        Ok(result) => result,
        // The API may only be slow, so the first request continues.
        Err(_) => match select(first, Box::pin(send())).await {
            Either::Left((Ok(value), _)) | Either::Right((Ok(value), _)) => Ok(value),
            Either::Left((Err(_), other)) | Either::Right((Err(_), other)) => other.await,
        },
    }
}

async fn read(net: &Net, object: &KubernetesObject, until: Deadline) -> Result<Value, String> {
    let access = &access(object);
    let path = &path(object);
    let found = with_second_try(|| async move {
        kubernetes::read(net, access, path, &mut Contact::new(until.left())).await
    });
    found.await.map_err(|error| about(object, &error))
}

pub(super) async fn observe(
    net: &Net,
    object: &KubernetesObject,
    until: Deadline,
) -> Result<Declaration, String> {
    let mut declared =
        object::declaration(&read(net, object, until).await?).map_err(|why| about(object, &why))?;

    // Even an empty change needs the permission, and passes the operator's webhooks.
    let access = access(object);
    let path = path(object);
    let empty = json!({});
    let tried =
        with_second_try(|| kubernetes::merge(net, &access, &path, &empty, true, until)).await;
    declared.unchangeable = tried.err().map(|error| about(object, &error));
    Ok(declared)
}

pub(super) async fn request(
    net: &Net,
    object: &KubernetesObject,
    seen: &Declaration,
    change: &ProviderChange,
    until: Deadline,
) -> CallResult<()> {
    loop {
        let now = read(net, object, until)
            .await
            .map_err(|why| not_applied(why, RetryAdvice::Backoff))?;
        if object::version(&now) != seen.version {
            return Err(not_applied(
                about(object, &"somebody else has changed it meanwhile"),
                RetryAdvice::Backoff,
            ));
        }

        let patch = json!({
            "metadata": {"resourceVersion": now["metadata"]["resourceVersion"]},
            "spec": {"replica": object::replica(&seen.name, change)},
        });
        return match send_patch(net, object, &patch, until).await {
            Ok(()) => {
                let primary = patch["spec"]["replica"]["primary"].as_str();
                pointsman_log::info!(cluster = seen.name, primary, "a Cluster was changed");
                Ok(())
            }
            // The operator updates the status often, which is no reason to give up.
            Err(ApiError::Refused { status: 409, .. }) => continue,
            Err(error) if is_rejection(&error) => {
                Err(not_applied(about(object, &error), RetryAdvice::Backoff))
            }
            Err(error) => Err(unknown(about(object, &error))),
        };
    }
}

/// Sends a patch, and sends it a second time if its outcome is unknown. With its `resourceVersion`,
/// it applies at most once.
async fn send_patch(
    net: &Net,
    object: &KubernetesObject,
    patch: &Value,
    until: Deadline,
) -> Result<(), ApiError> {
    let access = access(object);
    let path = path(object);
    let send = || Box::pin(kubernetes::merge(net, &access, &path, patch, false, until));
    match send().await {
        // A rejection of the second request says nothing about the first one, so the first error is
        // returned.
        Err(error) if !is_rejection(&error) => send().await.or(Err(error)),
        result => result,
    }
}

pub(super) fn rebuild_steps(
    KubernetesObject {
        namespace, name, ..
    }: &KubernetesObject,
    source: &str,
) -> String {
    let volumes = format!(
        "kubectl -n {namespace} get pvc -l cnpg.io/cluster={name} -o \
         jsonpath='{{.items[*].spec.volumeName}}'"
    );
    let retain = json!({"spec": {"persistentVolumeReclaimPolicy": "Retain"}});
    format!(
        "1. Keep its volumes: `kubectl patch pv $({volumes}) -p '{retain}'`. 2. Only if that has \
         succeeded: `kubectl -n {namespace} delete clusters.postgresql.cnpg.io {name}`. 3. Create \
         it again with `bootstrap: {{pg_basebackup: {{source: {source}}}}}`, with `{source}` as \
         `replica.primary` and `replica.source`, and with a new `serverName` for its backups"
    )
}
