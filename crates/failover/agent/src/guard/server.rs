//! Determines whether the guarded server may accept writes.

use std::path::PathBuf;
use std::time::Duration;

use pointsman_config::{HostPort, MysqlLogin};
use pointsman_io::mysql::{Login, MysqlFailure, Session};
use pointsman_io::{Contact, FailureClass, Net, TrustFiles};
use tokio::sync::watch;

use super::now;

/// Time between two questions to a server.
const ASK_EVERY: Duration = Duration::from_millis(250);
/// Time limit of one question.
const ASK_MAX: Duration = Duration::from_secs(2);

/// The server that a guard protects.
#[derive(Clone, Debug)]
pub enum GuardedServer {
    /// PostgreSQL, with its data directory.
    Postgres(PathBuf),
    /// MySQL or MariaDB, with its address and the login. It has to start read-only.
    Mysql(HostPort, MysqlLogin),
}

/// What is known of a server's role.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Role {
    /// It accepts writes, or would once it runs.
    Writer,
    Reader,
    /// It was a reader, or did not run, at this time, and has not answered since.
    ReaderAt(Duration),
    /// The server runs, but does not report its role, for this reason.
    Unknown(String),
}

impl Role {
    /// Whether the server may accept writes. `leased_until`: the end of the guard's last lease. A
    /// server whose guard has no lease is never promoted.
    pub fn writes(&self, leased_until: Duration) -> bool {
        match self {
            Self::Writer | Self::Unknown(_) => true,
            Self::Reader => false,
            Self::ReaderAt(time) => *time < leased_until,
        }
    }

    /// The role after a question that was sent at `asked`; `before`: `None` for the first one.
    fn after(before: Option<Self>, read_only: Result<bool, MysqlFailure>, asked: Duration) -> Self {
        match (read_only, before) {
            (Ok(true), _) => Self::Reader,
            (Ok(false), _) => Self::Writer,
            (Err(error), _) if error.failure.class == FailureClass::Denied => {
                Self::Unknown(error.to_string())
            }
            (Err(_), Some(Self::Reader)) => {
                Self::ReaderAt(asked.saturating_sub(ASK_EVERY + ASK_MAX))
            }
            (Err(error), None | Some(Self::Unknown(_)))
                if error.failure.class == FailureClass::Refused =>
            {
                Self::ReaderAt(asked)
            }
            (Err(error), None) => Self::Unknown(error.to_string()),
            (Err(_), Some(known)) => known,
        }
    }
}

/// What the server has shown.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub role: Role,
    /// The PID file that MySQL has named last, and when it was asked for it.
    pub pid_file: Option<(PathBuf, Duration)>,
    /// Why MySQL does not answer, unless it refuses connections.
    pub failure: Option<String>,
}

impl GuardedServer {
    /// Observes the server, and keeps doing so for as long as a receiver exists.
    pub(super) async fn watch(self) -> watch::Receiver<Observation> {
        let net = Net::new();
        let mut session = None;
        let (report, seen) = watch::channel(self.observe(&net, &mut session, None).await);
        tokio::spawn(async move {
            while !report.is_closed() {
                tokio::time::sleep(ASK_EVERY).await;
                let before = report.borrow().clone();
                report.send_replace(self.observe(&net, &mut session, Some(before)).await);
            }
        });
        seen
    }

    async fn observe(
        &self,
        net: &Net,
        session: &mut Option<Session>,
        before: Option<Observation>,
    ) -> Observation {
        let (role, mut pid_file) = before.map_or((None, None), |it| (Some(it.role), it.pid_file));
        let mut failure = None;
        let role = match self {
            // PostgreSQL removes the file when it is promoted, before it accepts any write.
            Self::Postgres(data) if data.join("standby.signal").exists() => Role::Reader,
            Self::Postgres(_) => Role::Writer,
            Self::Mysql(address, login) => {
                let asked = now();
                let read_only = ask(net, address, login, session)
                    .await
                    .map(|(read_only, file)| {
                        pid_file = Some((file, asked));
                        read_only
                    });
                failure = read_only
                    .as_ref()
                    .err()
                    .filter(|it| it.failure.class != FailureClass::Refused)
                    .map(ToString::to_string);
                Role::after(role, read_only, asked)
            }
        };

        Observation {
            role,
            pid_file,
            failure,
        }
    }
}

/// Whether the server is read-only, and its PID file. The session is kept, so that a server without
/// a free connection still answers.
async fn ask(
    net: &Net,
    address: &HostPort,
    login: &MysqlLogin,
    kept: &mut Option<Session>,
) -> Result<(bool, PathBuf), MysqlFailure> {
    let mut contact = Contact::new(ASK_MAX);
    let mut session = match kept.take() {
        Some(session) => session,
        None => {
            let tls = login.tls.as_ref().map(|tls| TrustFiles {
                ca: tls.ca.clone(),
                identity: tls.identity.clone(),
            });
            let login = Login {
                address,
                user: &login.user,
                password: login.password.as_ref(),
                tls: tls.as_ref(),
            };
            Session::open(&mut contact, net, &login).await?
        }
    };

    let rows = session
        .query(&contact, "SELECT @@global.read_only, @@datadir, @@pid_file")
        .await?;
    *kept = Some(session);
    let mut values = rows.into_iter().flatten().flatten();
    let read_only = values
        .next()
        .is_some_and(|value| !matches!(value.as_str(), "0" | "OFF"));

    // The PID file may be relative to the data directory.
    Ok((read_only, values.collect()))
}

#[cfg(test)]
mod tests {
    use pointsman_io::Failure;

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
                    }
                    .into())
                };

                let answer = match answer {
                    'r' | 'w' => Ok(answer == 'r'),
                    'c' => failed(FailureClass::Refused),
                    's' => failed(FailureClass::Silent),
                    _ => failed(FailureClass::Denied),
                };
                Some(Role::after(before, answer, Duration::from_secs(10 * nth)))
            });
        role.unwrap().writes(Duration::from_secs(leased_until))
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
