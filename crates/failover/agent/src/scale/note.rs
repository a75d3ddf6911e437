//! What a stage reports besides its changes. A note fails no stage.

use std::fmt;

use super::resource::{Kind, Resource};

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Note {
    Missing(Resource),
    SwitchedOff(Resource),
    /// Workloads that `replicas` does not name.
    Unnamed(Vec<Resource>),
    WithoutAutoscaler(Vec<Resource>),
    UnknownKind(String),
    LeftOut(Resource, ScaleBlocker),
    /// The workload is scaled, but its autoscaler is not changed.
    Unprotected(Resource, ScaleBlocker),
    Unlisted(Kind),
    Unrecorded(Resource, String),
    Reverted(Resource),
    /// This field is not restored.
    ChangedSince(Resource, String),
    NeededAgain(Resource),
    /// A Rollout whose controller adds no pods at present.
    Halted(Resource),
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum ScaleBlocker {
    /// By this annotation of its `ScaledObject`.
    Paused(&'static str),
    NoMaximum,
    /// The definition or a permission is missing, as described.
    NoAccess(String),
}

impl Note {
    /// Whether it only repeats what the owners of the workloads have chosen, so that readiness
    /// omits it.
    pub fn is_routine(&self) -> bool {
        matches!(
            self,
            Self::Missing(_) | Self::SwitchedOff(_) | Self::Unnamed(_)
        )
    }

    /// Whether the workload was named correctly, although it gets no pods.
    pub fn is_beyond_reach(&self) -> bool {
        matches!(
            self,
            Self::LeftOut(_, ScaleBlocker::NoAccess(_)) | Self::Halted(_)
        )
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names = |all: &[Resource]| {
            pointsman_base::listed(&Vec::from_iter(all.iter().map(Resource::to_string)))
        };
        match self {
            Self::Missing(it) => write!(f, "{it} does not exist"),
            Self::SwitchedOff(it) => write!(f, "{it} is switched off"),
            Self::Halted(it) => write!(
                f,
                "{it} is paused or has an inconclusive analysis, and gets no pods until it is \
                 resumed"
            ),
            Self::Unnamed(all) => {
                write!(f, "left out, because not under `replicas`: {}", names(all))
            }
            Self::WithoutAutoscaler(all) => {
                write!(
                    f,
                    "left out, for lack of an autoscaler or `replicas`: {}",
                    names(all)
                )
            }
            Self::UnknownKind(it) => write!(f, "{it} is left out: its kind needs a `hook`"),
            Self::LeftOut(it, why) => write!(f, "{it} is left out: {why}"),
            Self::Unprotected(it, why) => write!(f, "KEDA may scale {it} down again: {why}"),
            Self::Unlisted(kind) => {
                write!(
                    f,
                    "{} were not listed, so some may be left out: is `list` allowed?",
                    kind.plural()
                )
            }
            Self::Unrecorded(it, why) => {
                write!(
                    f,
                    "the size of {it} cannot be recorded for `percent: previous`, which needs \
                     `patch`: {why}"
                )
            }
            Self::Reverted(it) => {
                write!(
                    f,
                    "{it} was lowered again: make its GitOps controller or owner ignore these \
                     fields"
                )
            }
            Self::ChangedSince(it, field) => {
                write!(
                    f,
                    "{it} keeps its {field}, because the object was changed since"
                )
            }
            Self::NeededAgain(it) => {
                write!(
                    f,
                    "{it} is not restored, because a later stage has asked for its capacity"
                )
            }
        }
    }
}

impl fmt::Display for ScaleBlocker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Paused(annotation) => {
                write!(f, "its ScaledObject has the annotation {annotation}")
            }
            Self::NoMaximum => f.write_str(
                "set `maxReplicaCount` in its ScaledObject, or name it under `replicas`",
            ),
            Self::NoAccess(why) => f.write_str(why),
        }
    }
}
