//! Reads and edits the objects of one namespace, and collects what the call reports.

use hyper::StatusCode;
use pointsman_io::kubernetes::{Api, ApiError};
use pointsman_io::{Deadline, Net};
use pointsman_workflow::{Outcome, RetryAdvice, Workloads};
use serde_json::Value;

use super::edit::Edit;
use super::goal::Scaler;
use super::note::{Note, ScaleBlocker};
use super::resource::{Kind, Resource};
use crate::{CallResult, not_applied};

/// How often a change is tried again because somebody else changed the same object.
const CONFLICTS_MAX: u32 = 10;

/// Whether edits take effect.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Apply,
    DryRun,
}

/// What a patch is sent to. Permissions are granted separately for each.
#[derive(Clone, Copy)]
pub(super) enum Part {
    Object,
    Scale,
}

/// What a call has done and noticed so far.
#[derive(Default)]
pub(super) struct Report {
    pub changes: Vec<String>,
    pub notes: Vec<Note>,
}

pub(super) struct Namespace<'n> {
    net: &'n Net,
    api: Api,
    name: String,
    mode: Mode,
    deadline: Deadline,
}

impl<'n> Namespace<'n> {
    pub async fn open(
        net: &'n Net,
        wanted: &Workloads,
        mode: Mode,
        deadline: Deadline,
    ) -> CallResult<Self> {
        let api = Api::open(
            wanted.kubeconfig.as_ref(),
            wanted.context.as_deref(),
            deadline,
        );
        let api = api
            .await
            .map_err(|failure| not_applied(failure.description, RetryAdvice::Backoff))?;
        let name = wanted
            .namespace
            .clone()
            .unwrap_or_else(|| api.namespace.clone());
        let fits = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if name.is_empty() || !name.bytes().all(fits) {
            return Err(not_applied(
                format!("`{name}` cannot name a namespace"),
                RetryAdvice::Never,
            ));
        }

        Ok(Self {
            net,
            api,
            name,
            mode,
            deadline,
        })
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    fn collection(&self, kind: Kind) -> String {
        format!(
            "/apis/{}/namespaces/{}/{}",
            kind.api_version(),
            self.name,
            kind.plural()
        )
    }

    pub fn path(&self, resource: &Resource, part: Part) -> String {
        let suffix = match part {
            Part::Object => "",
            Part::Scale => "/scale",
        };
        format!(
            "{}/{}{suffix}",
            self.collection(resource.kind),
            resource.name
        )
    }

    pub async fn get(&self, path: &str) -> Result<Value, ApiError> {
        Box::pin(self.api.get(self.net, path, self.deadline)).await
    }

    pub async fn read(&self, resource: &Resource) -> Result<Value, ApiError> {
        self.get(&self.path(resource, Part::Object)).await
    }

    /// The objects of a kind; none if the kind is not installed.
    pub async fn list(&self, kind: Kind) -> Result<Vec<Value>, ApiError> {
        let why = match self.get(&self.collection(kind)).await {
            Ok(list) => return Ok(list["items"].as_array().cloned().unwrap_or_default()),
            Err(why) => why,
        };
        let is_missing = match why {
            ApiError::Refused { status: 404, .. } => self.lacks(kind).await?,
            // Permissions are checked first, so a kind that does not exist may be forbidden too.
            ApiError::Refused { status: 403, .. } => self.lacks(kind).await.unwrap_or(false),
            _ => false,
        };
        if is_missing { Ok(Vec::new()) } else { Err(why) }
    }

    /// Like [`Self::list`], but a missing permission is a note.
    pub async fn list_if_allowed(&self, kind: Kind, report: &mut Report) -> CallResult<Vec<Value>> {
        match self.list(kind).await {
            Err(why) if why.is(StatusCode::FORBIDDEN) => {
                report.notes.push(Note::Unlisted(kind));
                Ok(Vec::new())
            }
            // The kind has a definition, which an API server that has just started may not serve
            // yet.
            Err(why) if why.is(StatusCode::NOT_FOUND) && kind.is_optional() => Err(not_applied(
                self.describe(&kind.plural(), &why),
                RetryAdvice::Backoff,
            )),
            result => result.map_err(|why| self.outcome(&kind.plural(), &why)),
        }
    }

    /// Whether the cluster is known to have no definition of a kind. After an error, another
    /// attempt may find out.
    async fn lacks(&self, kind: Kind) -> Result<bool, ApiError> {
        if !kind.is_optional() {
            return Ok(false);
        }
        match self.get(&format!("/apis/{}", kind.api_version())).await {
            // Argo CD has the same group as Argo Rollouts.
            Ok(group) => Ok(!group["resources"]
                .as_array()
                .into_iter()
                .flatten()
                .any(|it| it["name"] == kind.plural())),
            Err(why) if is_final(&why) => Ok(why.is(StatusCode::NOT_FOUND)),
            Err(why) => Err(why),
        }
    }

    pub async fn scalers(&self, report: &mut Report) -> CallResult<Vec<Scaler>> {
        let plain = self
            .list(Kind::Autoscaler)
            .await
            .map_err(|why| self.outcome(&"the autoscalers", &why))?;
        let of_keda = self.list_if_allowed(Kind::ScaledObject, report).await?;
        let plain = plain.iter().map(|it| Scaler::read(Kind::Autoscaler, it));
        Ok(plain
            .chain(
                of_keda
                    .iter()
                    .map(|it| Scaler::read(Kind::ScaledObject, it)),
            )
            .collect())
    }

    /// Patches an object as `decide` says. A dry run also sends an empty patch, to test the
    /// permission.
    pub async fn edit(
        &self,
        resource: &Resource,
        part: Part,
        decide: &(dyn Fn(&Value) -> Edit + Sync),
        report: &mut Report,
    ) -> Result<(), ApiError> {
        let path = self.path(resource, part);
        let is_dry = self.mode == Mode::DryRun;
        let mut conflicts = 0;
        loop {
            // The scale of a Rollout without `replicas` can be patched, but not read.
            let object = self.read(resource).await?;
            let edit = decide(&object);
            if is_dry || !edit.is_empty() {
                match Box::pin(self.api.merge(
                    self.net,
                    &path,
                    &edit.patch(&object),
                    is_dry,
                    self.deadline,
                ))
                .await
                {
                    Err(why) if why.is(StatusCode::CONFLICT) && conflicts < CONFLICTS_MAX => {
                        conflicts += 1;
                        continue;
                    }
                    result => drop(result?),
                }
            }

            report.changes.extend(
                edit.describe()
                    .map(|change| format!("{resource}: {change}")),
            );
            report.notes.extend(edit.into_notes());
            return Ok(());
        }
    }

    /// A blocker if the kind is optional and lacks its definition or a permission. Other errors
    /// fail the call.
    pub async fn tolerate(&self, resource: &Resource, why: &ApiError) -> CallResult<ScaleBlocker> {
        if resource.kind.is_optional() && why.is(StatusCode::FORBIDDEN) {
            Ok(ScaleBlocker::NoAccess(why.to_string()))
        } else if why.is(StatusCode::NOT_FOUND)
            && self
                .lacks(resource.kind)
                .await
                .map_err(|why| self.outcome(resource, &why))?
        {
            Ok(ScaleBlocker::NoAccess(format!(
                "the cluster has no definition of {}",
                resource.kind.plural()
            )))
        } else {
            Err(self.outcome(resource, why))
        }
    }

    pub fn outcome(&self, what: &dyn std::fmt::Display, trouble: &ApiError) -> Outcome {
        let retry = if is_final(trouble) {
            RetryAdvice::Never
        } else {
            RetryAdvice::Backoff
        };
        not_applied(self.describe(what, trouble), retry)
    }

    fn describe(&self, what: &dyn std::fmt::Display, trouble: &ApiError) -> String {
        format!("{what} in namespace {}: {trouble}", self.name)
    }
}

/// Missing permissions and missing workloads do not go away on a retry.
pub(super) fn is_final(trouble: &ApiError) -> bool {
    matches!(
        trouble,
        ApiError::Refused {
            status: 403 | 404 | 422,
            ..
        }
    )
}
