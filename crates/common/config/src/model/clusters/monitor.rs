//! The login with which checks read the state of a database.

use pointsman_base::SecretRef;

/// The name that `init` and the manual give that user. No fence shuts a role of this name out,
/// so it can be created before every site has it in its configuration.
pub const MONITOR_USER: &str = "pointsman_monitor";

/// A login that can only monitor. A site that runs no workflows needs no other one.
#[derive(Clone, PartialEq, Debug)]
pub struct Monitor {
    /// The user's name.
    pub user: String,
    /// Where the password is kept.
    pub password: Option<SecretRef>,
    /// This site runs workflows, so it also has the login that moves the writer.
    pub has_workflow_login: bool,
}
