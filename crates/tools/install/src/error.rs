//! Why a host was not set up.

use std::path::{Path, PathBuf};
use std::process::ExitStatus;
use std::{fmt, io};

use pointsman_base::Diagnostics;
use pointsman_io::Failure;
use pointsman_io::etcd::EtcdError;

pub(crate) type Result<T, E = InstallError> = std::result::Result<T, E>;

/// Why a command did not complete. Each message says what the operator can do, if that is known.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "the messages describe the fields")]
pub enum InstallError {
    /// The host, the bundle or an option does not meet a condition.
    #[error("{0}")]
    Refused(String),

    /// A server or a service has not done what it was asked to do.
    #[error("{0}")]
    Failed(String),

    /// A file or a directory cannot be used.
    #[error("cannot {operation} {}: {source}{}", path.display(), hint_for(source))]
    File {
        operation: FileOperation,
        path: PathBuf,
        source: io::Error,
    },

    /// Root would have to follow a link that another user could have made.
    #[error(
        "{} is a symbolic link that another user than root can change: replace it with what it \
         leads to",
        link.display()
    )]
    ForeignLink { link: PathBuf },

    /// Root would have to run a program that another user could have changed.
    #[error(
        "root does not run {}, because another user can change {}: give that to root, and let \
         nobody else write to it",
        program.display(),
        part.display()
    )]
    ForeignProgram { program: PathBuf, part: PathBuf },

    /// A program has ended with an error.
    #[error("{}", describe_exit(program, *status, output, errors))]
    Program {
        program: PathBuf,
        status: ExitStatus,
        output: String,
        errors: String,
    },

    /// systemd has refused a request.
    #[error("`systemctl {arguments}` failed: {errors}")]
    Systemctl { arguments: String, errors: String },

    /// etcd is unreachable, or has refused a request.
    #[error(transparent)]
    Etcd(#[from] EtcdError),

    /// A secret cannot be read, or a server cannot be reached.
    #[error(transparent)]
    Access(#[from] Failure),

    /// A file of the operator has errors.
    #[error("a file has errors or cannot be read")]
    InvalidFile(Diagnostics),

    /// The bundle's configuration has errors for this release.
    #[error(
        "this program cannot use the bundle's configuration, so nothing was changed; the host \
         needs the release that has written the bundle"
    )]
    UnusableBundle(Diagnostics),

    /// The command lacks something that it needs to examine the host, such as its bundle.
    #[error(transparent)]
    Unavailable(Box<Self>),

    /// Another error, with what was being done, or with what followed from it.
    #[error("{before}{source}{after}")]
    Explained {
        before: String,
        source: Box<Self>,
        after: String,
    },
}

/// What was being done with a file.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[allow(missing_docs, reason = "the names are the verbs of the messages")]
pub enum FileOperation {
    Read,
    Write,
    Create,
    Rename,
    Remove,
    Lock,
    Run,
}

/// An [`InstallError::Refused`], with the arguments of `format!`.
macro_rules! refusal {
    ($($text:tt)+) => { $crate::error::InstallError::Refused(format!($($text)+)) };
}

/// An [`InstallError::Failed`], with the arguments of `format!`.
macro_rules! failure {
    ($($text:tt)+) => { $crate::error::InstallError::Failed(format!($($text)+)) };
}

pub(crate) use {failure, refusal};

impl InstallError {
    /// Puts what was being done before the message.
    pub(crate) fn during(self, action: impl fmt::Display) -> Self {
        Self::Explained {
            before: format!("{action}: "),
            source: Box::new(self),
            after: String::new(),
        }
    }

    /// Adds a line with a hint or a consequence.
    pub(crate) fn followed_by(self, line: impl fmt::Display) -> Self {
        Self::Explained {
            before: String::new(),
            source: Box::new(self),
            after: format!("\n{line}"),
        }
    }

    /// Says that the error was found while planning.
    pub(crate) fn before_any_change(self) -> Self {
        if matches!(self, Self::InvalidFile(_)) {
            return self;
        }

        let stop = if self.to_string().ends_with('.') {
            ""
        } else {
            "."
        };
        Self::Explained {
            before: String::new(),
            source: Box::new(self),
            after: format!("{stop}\nNothing was changed."),
        }
    }

    pub(crate) fn unavailable(self) -> Self {
        Self::Unavailable(Box::new(self))
    }
}

impl From<Diagnostics> for InstallError {
    fn from(errors: Diagnostics) -> Self {
        Self::InvalidFile(errors)
    }
}

impl FileOperation {
    /// For `map_err`.
    pub(crate) fn failed_on(self, path: impl AsRef<Path>) -> impl Fn(io::Error) -> InstallError {
        move |source| InstallError::File {
            operation: self,
            path: path.as_ref().to_owned(),
            source,
        }
    }
}

impl fmt::Display for FileOperation {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::Read => "read",
            Self::Write => "write",
            Self::Create => "create",
            Self::Rename => "rename",
            Self::Remove => "remove",
            Self::Lock => "lock",
            Self::Run => "run",
        })
    }
}

fn hint_for(error: &io::Error) -> &'static str {
    let is_root = rustix::process::geteuid().is_root();
    if error.kind() == io::ErrorKind::PermissionDenied && !is_root {
        "; run this command as root"
    } else {
        ""
    }
}

fn describe_exit(program: &Path, status: ExitStatus, output: &str, errors: &str) -> String {
    if errors.is_empty() {
        format!("{} has failed ({status}): {output}", program.display())
    } else {
        errors.to_owned()
    }
}
