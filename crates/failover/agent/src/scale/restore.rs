//! Gives objects back the values that earlier stages have raised.

use std::collections::BTreeMap;

use hyper::StatusCode;
use pointsman_base::Timestamp;
use pointsman_workflow::{Outcome, RetryAdvice};

use super::edit::{Edit, has_record};
use super::namespace::{Namespace, Part, Report};
use super::note::Note;
use super::resource::{Kind, Resource};
use crate::CallResult;

/// Restores the named workloads and their scalers, or all if none is named. `began`: when the stage
/// began.
pub(super) async fn restore(
    namespace: &Namespace<'_>,
    named: &BTreeMap<Resource, u32>,
    began: Timestamp,
    report: &mut Report,
) -> CallResult<()> {
    let mut workloads: Vec<_> = named.keys().cloned().collect();
    if named.is_empty() {
        for kind in Kind::WORKLOADS {
            let objects = namespace.list_if_allowed(kind, report).await?;
            workloads.extend(
                objects
                    .iter()
                    .filter(|it| has_record(it))
                    .map(|it| Resource::of(kind, it)),
            );
        }
    }

    let mut scalers = Vec::new();
    let mut unnamed = Vec::new();
    for scaler in namespace.scalers(report).await? {
        match &scaler.target {
            _ if !scaler.has_record || scaler.is_derived => {}
            Ok(target) if !named.is_empty() && !named.contains_key(target) => {
                unnamed.push(target.clone());
            }
            _ => scalers.push(scaler),
        }
    }

    report
        .notes
        .extend((!unnamed.is_empty()).then_some(Note::Unnamed(unnamed)));

    // Workloads come first: with its old bounds an autoscaler would change them, which looks like
    // somebody's choice. For the same reason, the autoscaler waits for the next attempt if its
    // workload does.
    let mut result = Ok(());
    for workload in workloads {
        let restored = restore_one(namespace, &workload, began, report).await;
        if let Err(Outcome::NotApplied {
            retry: RetryAdvice::Backoff,
            ..
        }) = restored
        {
            scalers.retain(|scaler| scaler.target.as_ref() != Ok(&workload));
        }

        result = result.and(restored);
    }

    for scaler in scalers {
        result = result.and(restore_one(namespace, &scaler.resource, began, report).await);
    }

    result
}

async fn restore_one(
    namespace: &Namespace<'_>,
    resource: &Resource,
    began: Timestamp,
    report: &mut Report,
) -> CallResult<()> {
    let edited = match namespace.read(resource).await {
        Ok(object) if has_record(&object) => {
            namespace
                .edit(
                    resource,
                    Part::Object,
                    &|object| Edit::restore(resource, object, began),
                    report,
                )
                .await
        }
        read => read.map(drop),
    };

    match edited {
        Ok(()) => {}
        Err(why) if why.is(StatusCode::NOT_FOUND) => {
            report.notes.push(Note::Missing(resource.clone()));
        }
        Err(why) => {
            report.notes.push(Note::LeftOut(
                resource.clone(),
                namespace.tolerate(resource, &why).await?,
            ));
        }
    }

    Ok(())
}
