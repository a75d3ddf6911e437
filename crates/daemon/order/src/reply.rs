//! The reply to an order.

use std::fmt;

use pointsman_wire::Rcode;
use pointsman_workflow::Refusal;
use serde::{Deserialize, Serialize};

/// The reply to an order.
pub type Reply = Result<Accepted, Refused>;

/// An order that was carried out.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Accepted {
    /// Where it is stored.
    pub kind: AcceptedKind,
    /// The result, for the operator.
    pub message: String,
    /// Another request has used its idempotency key. Nothing was done, and `message` is the first
    /// one's.
    #[serde(skip)]
    pub repeated: bool,
}

/// Where an accepted order is stored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum AcceptedKind {
    /// Only at this site, which is one of several.
    Local,
    /// Nowhere, so a restart forgets it.
    NotStored,
    /// In the store of all sites, or of the only one.
    #[serde(other)]
    Stored,
}

impl Accepted {
    /// An order that is in the store.
    pub fn stored(message: impl Into<String>) -> Self {
        Self {
            kind: AcceptedKind::Stored,
            message: message.into(),
            repeated: false,
        }
    }

    /// Adds that the order applies only at one site.
    pub fn only_at(mut self, site: &str, why: &str) -> Self {
        self.message
            .push_str(&format!("\nthe order applies only at {site}: {why}"));
        Self {
            kind: AcceptedKind::Local,
            ..self
        }
    }

    /// Adds that the order could not be stored.
    pub fn not_stored(mut self, why: &str) -> Self {
        let end_of_line = self.message.find('\n').unwrap_or(self.message.len());
        self.message.insert_str(
            end_of_line,
            &format!("; not stored: a restart forgets it ({why})"),
        );
        Self {
            kind: AcceptedKind::NotStored,
            ..self
        }
    }

    /// The reply to a dynamic update. Sites of all releases exchange its response code as the first
    /// word.
    pub fn of_update(result: Result<(), (Rcode, String)>) -> Self {
        Self::stored(result.map_or_else(
            |(rcode, why)| format!("{rcode} {why}"),
            |()| Rcode::NOERROR.to_string(),
        ))
    }

    /// The result of a dynamic update.
    ///
    /// # Errors
    /// The response code, and its reason.
    pub fn update_result(&self) -> Result<(), (Rcode, String)> {
        let line = self.message.lines().next().unwrap_or_default();
        let (code, why) = line.split_once(' ').unwrap_or((line, ""));
        match Rcode::parse(code.as_bytes()) {
            Some(Rcode::NOERROR) if self.kind != AcceptedKind::NotStored => Ok(()),
            Some(rcode) if rcode != Rcode::NOERROR => Err((rcode, why.to_owned())),
            _ => Err((Rcode::SERVFAIL, line.to_owned())),
        }
    }
}

impl fmt::Display for Accepted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.message)
    }
}

/// An order that was not carried out, or whose outcome is unknown.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, thiserror::Error)]
#[error("{message}")]
pub struct Refused {
    /// The reason, for programs.
    pub kind: RefusedKind,
    /// The reason and what would be accepted, for the operator.
    pub message: String,
}

/// Why an order was refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum RefusedKind {
    /// It is not valid in any state.
    Invalid,
    /// Something that it names does not exist.
    NotFound,
    /// A guard objects, and a flag overrides that.
    Guard,
    /// Its idempotency key was used for another order.
    KeyReused,
    /// A later order has overtaken it.
    Superseded,
    /// The store, the leader site or automation is not available.
    Unavailable,
    /// It may or may not have been carried out.
    OutcomeUnknown,
    /// It does not fit the present state. Also stands for the reasons of other releases.
    #[serde(other)]
    Conflict,
}

impl RefusedKind {
    /// A refusal of this kind.
    pub fn because(self, message: impl Into<String>) -> Refused {
        Refused {
            kind: self,
            message: message.into(),
        }
    }
}

impl Refused {
    /// The reply to an order that does not fit the present state.
    pub fn conflict(why: impl Into<String>) -> Self {
        RefusedKind::Conflict.because(why.into())
    }

    /// The reply to an order that may have taken effect.
    pub fn outcome_unknown(why: &str) -> Self {
        RefusedKind::OutcomeUnknown.because(format!(
            "{why}, so the order may or may not have been carried out: check with `pointsman \
             status` before you repeat it"
        ))
    }
}

impl From<Refused> for String {
    fn from(refused: Refused) -> Self {
        refused.message
    }
}

impl From<Refusal> for Refused {
    fn from(refusal: Refusal) -> Self {
        let kind = match refusal {
            Refusal::NoSuchExecution(_) | Refusal::NoSuchObligation(_) => RefusedKind::NotFound,
            Refusal::Closed(_) | Refusal::Full | Refusal::NotStored(_) => RefusedKind::Unavailable,
            Refusal::AlreadyRan { .. }
            | Refusal::Busy { .. }
            | Refusal::Owes { .. }
            | Refusal::Over(_)
            | Refusal::NotApplicable(_) => RefusedKind::Conflict,
        };
        kind.because(refusal.to_string())
    }
}
