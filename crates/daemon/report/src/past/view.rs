//! What a name was answered with at an earlier time, as shown to people and scripts.

use std::fmt;

use pointsman_base::Timestamp;
use pointsman_policy::Override;
use pointsman_store_protocol::frame::{Condition, RecordedDial};
use serde::{Deserialize, Serialize};

use super::locate::Gap;
use crate::history::Entry;

/// What is known about a name at an earlier time.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PastView {
    /// The name of this site.
    pub site: String,
    /// The time that was asked for.
    pub at: Timestamp,
    /// How far back answers are recorded; `None` if none are.
    pub recorded_from: Option<Timestamp>,
    /// Set if that time is not recorded.
    pub gap: Option<Gap>,
    /// The answer; `None` in a gap, and if the name did not belong to a service.
    pub answer: Option<PastAnswer>,
    /// The answer at the beginning of the gap.
    pub last_known: Option<PastAnswer>,
}

/// What a service answered.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PastAnswer {
    /// Name of the service.
    pub service: String,
    /// Its DNS names.
    pub names: Vec<String>,
    /// Its policy, as text.
    pub policy: String,
    /// The TTL, in seconds.
    pub ttl: u32,
    /// The answers to different clients.
    pub outcomes: Vec<PastOutcome>,
    /// The dial that was in force.
    pub dial: Option<RecordedDial>,
    /// The site was blind, and held its answers.
    pub blind: bool,
    /// The regions of the policy.
    pub regions: Vec<PastRegion>,
    /// What cannot be known about this answer.
    pub caveats: Vec<Caveat>,
    /// The entries of the history that led to this state, as far as the journal still has them.
    pub causes: Vec<Entry>,
}

/// The answer to some clients.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct PastOutcome {
    /// Which clients got it.
    pub clients: Clients,
    /// The rule that decided.
    pub rule: String,
    /// Each query got one of these.
    pub responses: Vec<Response>,
}

/// Which clients got an answer.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Clients {
    /// All clients.
    All,
    /// The client that was asked about.
    Asked,
    /// Clients whose location was unknown, and all that the policy treated like them.
    Unlocated,
    /// Clients in some locations.
    Located,
}

/// One possible response to a query.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Response {
    /// Its share of the queries, or of the clients under a `sticky` policy.
    pub percent: f64,
    /// Whether it had records.
    pub kind: ResponseKind,
    /// The regions whose records it had.
    pub regions: Vec<String>,
    /// The records of all types, such as `A 192.0.2.1`.
    pub records: Vec<String>,
}

/// Whether a response had records.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ResponseKind {
    /// It had records.
    Records,
    /// NODATA.
    Nodata,
    /// SERVFAIL.
    Servfail,
}

/// The state of a region, for one service.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
#[allow(clippy::struct_excessive_bools, reason = "they are independent facts")]
pub struct PastRegion {
    /// Name of the region.
    pub region: String,
    /// One of the outcomes has its records.
    pub answered: bool,
    /// Its last known health; `None` if it had never been measured.
    pub condition: Option<Condition>,
    /// It could not be measured, or had not been since the start.
    pub unmeasured: bool,
    /// The result of the service's own checks, if they did not pass.
    pub own_checks: Option<Condition>,
    /// The drain, force or hold that was in force.
    pub order: Option<Override>,
    /// It had an open obligation.
    pub quarantined: bool,
    /// It had been withdrawn from the service, and had not returned.
    pub withdrawn: bool,
    /// Its alias target had no address any more.
    pub alias_gone: bool,
}

/// Something that cannot be known about an earlier answer.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub enum Caveat {
    /// The geo data or the policy has changed since.
    LocationUnknown,
    /// The name is matched only by a wildcard of the service.
    Wildcard {
        /// The wildcard.
        name: String,
    },
    /// A view had its own records for a name.
    View {
        /// The name.
        name: String,
        /// The view's label.
        view: String,
    },
    /// The zone did not pass a name to the service.
    Unserved {
        /// The name.
        name: String,
    },
    /// The clock was set back.
    TimeRepeated,
}

impl fmt::Display for Caveat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LocationUnknown => f.write_str(
                "the geo data or the policy has changed since, so it is unknown which of these \
                 answers the client got",
            ),
            Self::Wildcard { name } => write!(
                f,
                "this is the answer of {name}; whether the zone had a closer match for the name is \
                 not recorded"
            ),
            Self::View { name, view } => {
                write!(
                    f,
                    "clients of the view `{view}` got its own records for {name}, which are not \
                     recorded"
                )
            }
            Self::Unserved { name } => write!(
                f,
                "queries for {name} did not get this answer: its zone was not loaded, or did not \
                 lead to the service"
            ),
            Self::TimeRepeated => f.write_str(
                "the clock was set back, so this time occurred more than once; this is the last \
                 occurrence",
            ),
        }
    }
}
