//! What a guard knows about its server.

use std::time::Duration;

use pointsman_base::{Failure, FailureClass, Mono};

use super::activity::ServerActivity;

/// What the guard's host shows of the server.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ServerSighting {
    /// Where it runs.
    pub placement: ServerPlacement,
    /// `None` if that is unknown, or if Patroni manages the server.
    pub activity: Option<ServerActivity>,
    /// The server has finished its start, and is not frozen.
    pub is_responsive: bool,
    /// Changes every few seconds while the server shuts down and keeps writing its data.
    pub progress: u32,
    /// The server's unit has no process, and no other process uses the server's data.
    pub is_data_unused: bool,
}

/// Where the server runs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum ServerPlacement {
    /// Not known yet.
    Unknown,
    /// The server does not run.
    Stopped,
    /// The service manager stops the server's process with the guard.
    Inside,
    /// The server could outlive the guard.
    Unverified {
        /// The guard has found the server's process, and could kill it.
        has_process: bool,
        /// The reason, for operators.
        why: String,
    },
}

impl ServerPlacement {
    pub(crate) fn has_process(&self) -> bool {
        match self {
            Self::Inside => true,
            Self::Unverified { has_process, .. } => *has_process,
            Self::Unknown | Self::Stopped => false,
        }
    }
}

/// What is known of a server's role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum GuardedRole {
    /// It accepts writes, or would once it runs.
    Writer,
    /// It is a standby, or read-only.
    Reader,
    /// It was a reader, or did not run, at this time, and has not answered since.
    ReaderAt(Mono),
    /// The server runs, but does not report its role, for this reason.
    Unknown(String),
}

impl GuardedRole {
    /// Time between two questions to a server.
    pub const ASK_EVERY: Duration = Duration::from_millis(250);
    /// Time limit of one question.
    pub const ASK_MAX: Duration = Duration::from_secs(2);

    /// Whether the server may accept writes. `leased_until`: the end of the guard's last lease. A
    /// server whose guard has no lease is never promoted.
    pub(crate) fn writes(&self, leased_until: Mono) -> bool {
        match self {
            Self::Writer | Self::Unknown(_) => true,
            Self::Reader => false,
            Self::ReaderAt(time) => *time < leased_until,
        }
    }

    /// The role after a question that was sent at `asked`; `before`: `None` for the first one.
    pub fn after(before: Option<Self>, read_only: Result<bool, Failure>, asked: Mono) -> Self {
        match (read_only, before) {
            (Ok(true), _) => Self::Reader,
            (Ok(false), _) => Self::Writer,
            (Err(error), _) if error.class == FailureClass::Denied => {
                Self::Unknown(error.to_string())
            }
            (Err(_), Some(Self::Reader)) => {
                Self::ReaderAt(asked - (Self::ASK_EVERY + Self::ASK_MAX))
            }
            (Err(error), None | Some(Self::Unknown(_))) if error.class == FailureClass::Refused => {
                Self::ReaderAt(asked)
            }
            (Err(error), None) => Self::Unknown(error.to_string()),
            (Err(_), Some(known)) => known,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Whether a server counts as a writer after these answers, ten seconds apart from second 10
    /// on: `r`ead-only, `w`ritable, `c`onnection refused, `s`ilent, `d`enied.
    fn writes(answers: &str, leased_until: u64) -> bool {
        let role = answers
            .chars()
            .zip(1..)
            .fold(None, |before, (answer, nth)| {
                let failed = |class| {
                    Err(Failure {
                        class,
                        ..Failure::refused("no")
                    })
                };

                let answer = match answer {
                    'r' | 'w' => Ok(answer == 'r'),
                    'c' => failed(FailureClass::Refused),
                    's' => failed(FailureClass::Silent),
                    _ => failed(FailureClass::Denied),
                };
                Some(GuardedRole::after(
                    before,
                    answer,
                    Mono(Duration::from_secs(10 * nth)),
                ))
            });
        role.unwrap()
            .writes(Mono(Duration::from_secs(leased_until)))
    }

    #[test]
    fn a_server_that_does_not_answer_is_a_writer_if_it_could_have_been_promoted() {
        // Without a lease it may start, however long that takes, as long as it starts read-only.
        assert!(!writes("css", 0) && !writes("csr", 0) && writes("csw", 0));
        assert!(writes("s", 0) && writes("cd", 0) && writes("ws", 0) && writes("wc", 0));
        assert!(!writes("wr", 99) && !writes("rs", 5));
        assert!(writes("rss", 25) && writes("cc", 25));
    }
}
