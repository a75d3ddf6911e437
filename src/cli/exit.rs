//! How a command ends.

use std::path::Path;
use std::process::ExitCode;

use pointsman_base::Diagnostics;
use pointsman_decide::RefusedKind;
use pointsman_install::InstallError;
use pointsman_scaffold::CONFIGURATION;
use serde_json::{Value, json};

use super::args::{CONFIG_VARIABLE, Common, Output};
use super::paste::pasted;
use super::text::{colour, complain, print_json};

/// Why a command fails. The text is empty if the result was already printed.
#[derive(Debug)]
pub(super) enum Exit {
    /// A negative result, such as an invalid file or a refused order: exit code 1.
    No(String),
    /// Something that the command needs is missing: exit code 3.
    Missing(String),
    /// The command has waited in vain for the effect of its order: exit code 4.
    TimedOut(String),
    /// The site should be announced only as a last resort: exit code 5.
    LastResort,
    /// One of these, with more facts.
    Detailed(Box<Self>, Box<Details>),
}

#[derive(Debug)]
pub(super) struct Details {
    /// Printed before the message on standard error.
    text: String,
    /// A field of the error in JSON.
    field: (&'static str, Value),
}

pub(super) type Done = Result<(), Exit>;

impl Exit {
    /// The exit for a file that has errors or cannot be read.
    pub(super) fn unusable(diagnostics: &Diagnostics, message: String) -> Self {
        let exit = if diagnostics.is_unreadable() {
            Self::Missing(message)
        } else {
            Self::No(message)
        };
        exit.caused_by(diagnostics)
    }

    /// The exit for a configuration that cannot be loaded. If there is none, it says how to get one.
    pub(super) fn of_configuration(path: &Path, diagnostics: Diagnostics) -> Self {
        Self::no_configuration(path, &diagnostics).unwrap_or_else(|| diagnostics.into())
    }

    /// `None` unless the errors are due to a configuration file that does not exist.
    pub(super) fn no_configuration(path: &Path, diagnostics: &Diagnostics) -> Option<Self> {
        if !diagnostics.is_unreadable() || !matches!(path.try_exists(), Ok(false)) {
            return None;
        }

        let existing = if Path::new(CONFIGURATION).exists() {
            format!("to use the one in this directory, add `-c {CONFIGURATION}`")
        } else {
            format!("to use an existing one, name it with -c or in {CONFIG_VARIABLE}")
        };
        let message = format!(
            "there is no configuration at {}\n`pointsman init` writes a new one; {existing}",
            path.display()
        );
        Some(Self::Missing(message).with_field("diagnostics", json!(diagnostics.located())))
    }

    /// Adds the errors in files. They need no message.
    pub(super) fn caused_by(self, diagnostics: &Diagnostics) -> Self {
        let field = ("diagnostics", json!(diagnostics.located()));
        Self::Detailed(
            Box::new(self),
            Box::new(Details {
                text: diagnostics.render(colour(true)),
                field,
            }),
        )
    }

    /// Adds facts that the text output has already shown.
    pub(super) fn with_field(self, name: &'static str, value: Value) -> Self {
        Self::Detailed(
            Box::new(self),
            Box::new(Details {
                text: String::new(),
                field: (name, value),
            }),
        )
    }

    /// Rewrites the message of a negative result.
    pub(super) fn map_refusal(self, rewrite: impl Fn(&str) -> String) -> Self {
        match self {
            Self::No(message) => Self::No(rewrite(&message)),
            Self::Detailed(exit, details) => {
                Self::Detailed(Box::new(exit.map_refusal(rewrite)), details)
            }
            other => other,
        }
    }

    /// The exit for a request that may have changed something, and got no response.
    pub(super) fn outcome_unknown(daemon: impl std::fmt::Display, why: &str) -> Self {
        let message = format!(
            "the request was sent to {daemon}, and its outcome is unknown: {why}\n\
             check the status before you repeat the command"
        );
        Self::Missing(message).with_field("kind", json!(RefusedKind::OutcomeUnknown))
    }

    /// The message, for a command that continues.
    pub(super) fn message(&self) -> &str {
        match self {
            Self::No(message) | Self::Missing(message) | Self::TimedOut(message) => message,
            Self::LastResort => "",
            Self::Detailed(exit, _) => exit.message(),
        }
    }

    /// Prints the failure. The text goes to standard error in both formats, because people read the
    /// logs of scripts.
    pub(super) fn report(self, common: &Common) -> ExitCode {
        let (code, message, details) = self.into_parts(common);
        complain(
            &(details
                .iter()
                .map(|it| it.text.as_str())
                .collect::<String>()
                + &message),
        );
        if common.output == Output::Json && !(message.is_empty() && details.is_empty()) {
            let message = if message.is_empty() {
                "a file has errors or cannot be read"
            } else {
                &message
            };
            let mut error = json!({"error": message.trim_end()});
            for Details {
                field: (name, value),
                ..
            } in details
            {
                error[name] = value;
            }

            print_json(&error);
        }

        ExitCode::from(code)
    }

    fn into_parts(self, common: &Common) -> (u8, String, Vec<Details>) {
        match self {
            Self::No(message) => (1, pasted(common, &message), Vec::new()),
            Self::Missing(message) => (3, message, Vec::new()),
            Self::TimedOut(message) => (4, message, Vec::new()),
            Self::LastResort => (5, String::new(), Vec::new()),
            Self::Detailed(exit, details) => {
                let (code, message, mut all) = exit.into_parts(common);
                all.push(*details);
                (code, message, all)
            }
        }
    }
}

impl From<Diagnostics> for Exit {
    fn from(diagnostics: Diagnostics) -> Self {
        Self::unusable(&diagnostics, String::new())
    }
}

impl From<InstallError> for Exit {
    fn from(error: InstallError) -> Self {
        let message = error.to_string();
        match error {
            InstallError::InvalidFile(diagnostics) => diagnostics.into(),
            InstallError::UnusableBundle(diagnostics) => Self::No(message).caused_by(&diagnostics),
            InstallError::Unavailable(_) => Self::Missing(message),
            _ => Self::No(message),
        }
    }
}
