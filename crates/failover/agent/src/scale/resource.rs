//! The Kubernetes objects that have a number of pods, or bounds for it.

use std::fmt;

use serde_json::Value;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) enum Kind {
    Deployment,
    StatefulSet,
    Rollout,
    Autoscaler,
    ScaledObject,
}

impl Kind {
    pub const WORKLOADS: [Self; 3] = [Self::Deployment, Self::StatefulSet, Self::Rollout];

    /// As `kubectl` accepts it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Deployment => "deployment",
            Self::StatefulSet => "statefulset",
            Self::Rollout => "rollout",
            Self::Autoscaler => "horizontalpodautoscaler",
            Self::ScaledObject => "scaledobject",
        }
    }

    pub fn plural(self) -> String {
        format!("{}s", self.as_str())
    }

    pub fn api_version(self) -> &'static str {
        match self {
            Self::Deployment | Self::StatefulSet => "apps/v1",
            Self::Rollout => "argoproj.io/v1alpha1",
            Self::Autoscaler => "autoscaling/v2",
            Self::ScaledObject => "keda.sh/v1alpha1",
        }
    }

    /// Whether a stage must work without its definition and without permissions for it.
    pub fn is_optional(self) -> bool {
        matches!(self, Self::Rollout | Self::ScaledObject)
    }
}

/// An object of the stage's namespace.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Resource {
    pub kind: Kind,
    pub name: String,
}

impl Resource {
    pub fn of(kind: Kind, object: &Value) -> Self {
        Self {
            kind,
            name: object["metadata"]["name"]
                .as_str()
                .unwrap_or_default()
                .to_owned(),
        }
    }

    /// Reads a name such as `deployment/web`.
    pub fn workload(text: &str) -> Option<Self> {
        let (kind, name) = text.split_once('/')?;
        if !pointsman_config::is_workload(text) {
            return None;
        }

        let kind = Kind::WORKLOADS.into_iter().find(|it| it.as_str() == kind)?;
        Some(Self {
            kind,
            name: name.to_owned(),
        })
    }

    /// The workload that an autoscaler scales. The error is the name of a workload of another kind.
    pub fn target_of(scaler: &Value) -> Result<Self, String> {
        let field = |key: &str| {
            scaler["spec"]["scaleTargetRef"][key]
                .as_str()
                .filter(|it| !it.is_empty())
        };
        let kind = field("kind").unwrap_or("Deployment").to_ascii_lowercase();
        let name = format!("{kind}/{}", field("name").unwrap_or_default());

        // Other projects have kinds with the same names.
        let group = field("apiVersion")
            .and_then(|it| it.split_once('/'))
            .map(|(group, _)| group);
        let is_known = |it: &Self| {
            matches!(group, None | Some("extensions"))
                || it.kind.api_version().split('/').next() == group
        };
        Self::workload(&name).filter(is_known).ok_or(name)
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.kind.as_str(), self.name)
    }
}
