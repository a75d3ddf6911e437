//! Secrets and where they are kept. A secret is named by reference in every file; its value
//! exists only in memory, and never prints.

use std::fmt;
use std::path::PathBuf;

/// A value that must not be shown: not in logs, journals, API answers or panics.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(String);

impl Secret {
    /// Wraps a value.
    pub fn new(value: impl Into<String>) -> Self {
        Self(value.into())
    }

    /// The value itself, for the code that has to send it.
    pub fn reveal(&self) -> &str {
        &self.0
    }

    /// The value for a place that cannot hold a line break, such as a header: without the blank
    /// lines that an editor may have added. Elsewhere they may be part of a password that works.
    pub fn reveal_line(&self) -> &str {
        match self.0.split_once(['\r', '\n']) {
            Some((line, rest)) if rest.trim().is_empty() && !line.is_empty() => line,
            _ => &self.0,
        }
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// Where a secret is kept. Read again each time it is used, so that rotation needs no restart.
#[derive(Clone, PartialEq, Eq, Debug, serde::Serialize, serde::Deserialize)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SecretRef {
    /// A file; one trailing line break is not part of the secret.
    File(PathBuf),
    /// An environment variable of the daemon.
    Env(String),
    /// A systemd credential (`LoadCredential=`), found under `$CREDENTIALS_DIRECTORY`.
    Credential(String),
}

impl fmt::Display for SecretRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "file {}", path.display()),
            Self::Env(name) => write!(f, "environment variable {name}"),
            Self::Credential(name) => write!(f, "credential {name}"),
        }
    }
}
