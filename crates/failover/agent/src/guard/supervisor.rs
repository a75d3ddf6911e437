//! What a guard needs from the service manager.

use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use pointsman_guard::UnitStatus;

/// The service manager, which stops the server if the guard dies or hangs.
pub trait Supervisor: Send + Sync + 'static {
    /// Shows that the guard is alive. The first `may_run` lets the server start, and starts the
    /// watchdog, which must end the guard if no report follows within `next_within`.
    fn report(&self, may_run: bool, status: &str, next_within: Duration);

    /// The watchdog's time in the guard's unit.
    fn watchdog(&self) -> Duration;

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

    /// Lets the server start only if a file exists at that moment; `None` removes the condition.
    ///
    /// # Errors
    /// The setting cannot be stored.
    fn require_for_start(&self, _file: Option<&Path>) -> io::Result<()> {
        Ok(())
    }

    /// The state of the server's unit. `None` if the service manager does not answer, or the units
    /// of an earlier release do not record how the server ends. This may block.
    fn unit_status(&self) -> Option<UnitStatus> {
        None
    }

    /// The `ExecStart=` of the server's unit, as `systemctl show` prints it. This may block.
    fn server_command(&self) -> Option<String> {
        None
    }

    /// Asks for a start of the server's unit, and does not wait for it.
    ///
    /// # Errors
    /// The request cannot be made.
    fn start_server(&self) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Whether the whole host is shutting down. This may block.
    fn is_shutting_down(&self) -> bool {
        false
    }

    /// The file with an operator's order to make the server the writer, which outlasts a reboot.
    /// `None` if no order was ever given.
    fn order_file(&self) -> Option<PathBuf> {
        None
    }

    /// A directory in memory that outlasts this process, but not a reboot.
    fn runtime_directory(&self) -> Option<PathBuf> {
        None
    }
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
