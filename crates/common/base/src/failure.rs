//! Why a request to another system has failed.
//!
//! The class decides what may be concluded. A refusal or a timeout is evidence against the target.
//! A rejected credential, a busy target or an unexpected response says nothing about its health. A
//! local failure says nothing about the target at all: a health checker that blames the target for
//! its own broken uplink takes a whole service down.

use std::borrow::Cow;

use crate::legible::legible;

/// Kind of a failure, which decides what it says about the target.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum FailureClass {
    /// Failure on this machine: no route, no socket, no name resolution, no secret.
    Unmeasured,
    /// The target rejected our credentials, or is too busy to serve us.
    Denied,
    /// The target's response violates the protocol.
    Malformed,
    /// No answer in time.
    Silent,
    /// The target refused the connection, or closed it without sending anything.
    Refused,
}

impl FailureClass {
    /// Name of the class in metric labels.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Unmeasured => "unmeasured",
            Self::Denied => "denied",
            Self::Malformed => "rubbish",
            Self::Silent => "silent",
            Self::Refused => "refused",
        }
    }
}

/// Why a request to a target failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{description}")]
pub struct Failure {
    /// Kind of the failure.
    pub class: FailureClass,
    /// Description for people, which names the target.
    pub description: String,
}

impl Failure {
    /// Escapes unprintable characters, because the description may quote the target.
    fn new(class: FailureClass, detail: impl Into<String>) -> Self {
        let detail = detail.into();
        match legible(&detail) {
            Cow::Owned(detail) => Self {
                class,
                description: detail,
            },
            Cow::Borrowed(_) => Self {
                class,
                description: detail,
            },
        }
    }

    /// A failure on this machine.
    pub fn unmeasured(description: impl Into<String>) -> Self {
        Self::new(FailureClass::Unmeasured, description)
    }

    /// The target rejected our credentials, or is too busy to serve us.
    pub fn denied(description: impl Into<String>) -> Self {
        Self::new(FailureClass::Denied, description)
    }

    /// The target's response violates the protocol.
    pub fn malformed(description: impl Into<String>) -> Self {
        Self::new(FailureClass::Malformed, description)
    }

    /// No answer in time.
    pub fn silent(description: impl Into<String>) -> Self {
        Self::new(FailureClass::Silent, description)
    }

    /// The target refused the connection, or closed it without sending anything.
    pub fn refused(description: impl Into<String>) -> Self {
        Self::new(FailureClass::Refused, description)
    }
}
