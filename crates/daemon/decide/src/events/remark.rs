//! Journal records that only the history reads. They are not logged, and earlier releases skip
//! them.
#![allow(missing_docs, reason = "each variant describes its fields")]

use pointsman_base::Timestamp;
use pointsman_order::AccessRecord;
use pointsman_workflow::ExecutionOrder;
use serde::{Deserialize, Serialize};

/// A record for the history.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "event", rename_all = "snake_case")]
pub enum Remark {
    /// A reload of one zone, or of the whole configuration, was refused.
    ReloadRefused {
        zone: Option<String>,
        why: String,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        owner: Option<String>,
        #[serde(default, skip_serializing_if = "Option::is_none")]
        reason: Option<String>,
    },
    /// A reload was confirmed, and so is not rolled back.
    ReloadConfirmed {
        owner: Option<String>,
        reason: Option<String>,
    },
    /// An order to an execution. The shared store forgets it when the execution ends, so each site
    /// keeps a copy.
    Steered { order: ExecutionOrder },
    /// An operator has lifted a safeguard of the sites.
    Waiver {
        what: String,
        owner: String,
        reason: String,
    },
    /// An evacuation was ordered or steered, or has ended.
    Evacuation {
        what: String,
        owner: String,
        reason: String,
    },
    /// This site has applied a revocation or a reinstatement.
    Access { record: AccessRecord },
    /// A site was drained until `expires`, or its drain has ended.
    SiteDrain {
        site: String,
        expires: Option<Timestamp>,
        owner: Option<String>,
        reason: String,
    },
}

impl Remark {
    pub const RELOAD_REFUSED: &str = "history.reload_refused";
    pub const RELOAD_CONFIRMED: &str = "history.reload_confirmed";
    pub const ACCESS: &str = "history.access";
    pub const WAIVER: &str = "history.waiver";
    pub const EVACUATION: &str = "history.evacuation";
    pub const STEERED: &str = "history.steered";
    pub const SITE_DRAIN: &str = "history.site_drain";

    /// The record's kind in the journal.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::ReloadRefused { .. } => Self::RELOAD_REFUSED,
            Self::ReloadConfirmed { .. } => Self::RELOAD_CONFIRMED,
            Self::Access { .. } => Self::ACCESS,
            Self::Waiver { .. } => Self::WAIVER,
            Self::Evacuation { .. } => Self::EVACUATION,
            Self::Steered { .. } => Self::STEERED,
            Self::SiteDrain { .. } => Self::SITE_DRAIN,
        }
    }
}
