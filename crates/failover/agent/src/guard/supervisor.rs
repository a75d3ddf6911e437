//! What a guard needs from the service manager.

use std::io;
use std::path::PathBuf;

/// The service manager, which stops the server if the guard dies or hangs.
pub trait Supervisor: Send + Sync + 'static {
    /// Shows that the guard is alive. The first `may_run` lets the server start, and starts the
    /// watchdog.
    fn report(&self, may_run: bool, status: &str);

    /// Shows that the guard is alive although it was asked to stop.
    fn delay_stop(&self);

    /// What is stopped with the guard. This may block.
    fn reach(&self) -> Reach;

    /// Whether the end of the guard stops the server. `None` if the guard cannot change that,
    /// because the server's unit has `BindsTo=`.
    fn is_armed(&self) -> Option<bool>;

    /// Changes [`Supervisor::is_armed`], if that is possible.
    ///
    /// # Errors
    /// The setting cannot be stored.
    fn set_armed(&self, armed: bool) -> io::Result<()>;
}

/// What the service manager stops with the guard.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reach {
    /// These units.
    Units {
        /// Their names, separated by spaces.
        names: String,
        /// The control groups of those that are running.
        groups: Vec<PathBuf>,
    },
    /// Nothing, for this reason.
    Nothing(String),
    /// The service manager does not answer.
    Unknown,
}
