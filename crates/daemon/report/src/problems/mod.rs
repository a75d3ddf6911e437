//! What counts as a problem. `pointsman status` and the status page both use these rules.
//!
//! The rules read only views, so that the command line can apply them to the status of any release.

mod anycast_rules;
mod declared_rules;
mod entry;
mod evacuation_rules;
mod incidents;
mod load_rules;
mod pool_rules;
mod problem;
mod readiness_rules;
mod routing;
mod rules;
mod service_rules;
mod summary;

pub use entry::{Entry, Severity};
pub(crate) use entry::{check_severity, health_severity};
pub use incidents::grouped;
pub use problem::{Problem, ProblemKind, Subject};
pub(crate) use routing::Place;
pub use routing::{Condition, Regions, Routing, Target};
pub(crate) use rules::{cluster_of, describe_decision, describe_site};
pub use rules::{decisions, problems};
pub use summary::{Tally, merged};
