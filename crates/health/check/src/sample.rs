//! The result of one probe.

use std::time::Duration;

use pointsman_base::CheckId;

/// The result of one probe of one target.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Sample {
    /// The check that the result belongs to.
    pub check: CheckId,
    /// What the probe found.
    pub finding: Finding,
    /// The target sent something back, even if only a refusal. If it did not, our own network may
    /// be at fault.
    pub responded: bool,
    /// The failure depends on the validity dates of a certificate, and thus on our own clock.
    pub depends_on_date: bool,
    /// The finding is based on a complete reply of the application itself, such as an HTTP status.
    pub replied: bool,
    /// How long the probe took. For a `push` target that stopped reporting: its `ttl`.
    pub took: Duration,
}

/// What a probe found, with an explanation for people.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Finding {
    /// The target works.
    Pass(String),
    /// The target does not work.
    Fail(String),
    /// The target could not be measured, which is not a failure: our own network failed, a
    /// credential was refused, or the response was invalid.
    Unknown(String),
    /// The target is recovering and not ready yet: the check keeps its previous verdict.
    Hold(String),
}

impl Finding {
    /// The explanation for people.
    pub fn describe(&self) -> &str {
        let (Self::Pass(description)
        | Self::Fail(description)
        | Self::Unknown(description)
        | Self::Hold(description)) = self;
        description
    }

    /// The same finding with another explanation.
    #[must_use]
    pub fn with(self, description: String) -> Self {
        match self {
            Self::Pass(_) => Self::Pass(description),
            Self::Fail(_) => Self::Fail(description),
            Self::Unknown(_) => Self::Unknown(description),
            Self::Hold(_) => Self::Hold(description),
        }
    }

    /// The kind of finding as a metric label.
    pub fn as_str(&self) -> &'static str {
        match self {
            Self::Pass(_) => "pass",
            Self::Fail(_) => "fail",
            Self::Unknown(_) => "unknown",
            Self::Hold(_) => "hold",
        }
    }
}
