//! Determines whether the guarded server may accept writes.

use std::path::PathBuf;

use pointsman_base::Mono;
use pointsman_config::{HostPort, MysqlLogin};
use pointsman_guard::GuardedRole;
use pointsman_io::mysql::{Login, MysqlFailure, Session};
use pointsman_io::{Contact, FailureClass, Net, TrustFiles};
use tokio::sync::watch;

use super::now;

/// The server that a guard protects.
#[derive(Clone, Debug)]
pub enum GuardedServer {
    /// PostgreSQL, with its data directory.
    Postgres(PathBuf),
    /// MySQL or MariaDB, with its address and the login. It has to start read-only.
    Mysql(HostPort, MysqlLogin),
}

/// What the server has shown.
#[derive(Clone, Debug)]
pub(super) struct Observation {
    pub role: GuardedRole,
    /// The PID file that MySQL has named last, and when it was asked for it.
    pub pid_file: Option<(PathBuf, Mono)>,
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
                tokio::time::sleep(GuardedRole::ASK_EVERY).await;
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
            Self::Postgres(data) if data.join("standby.signal").exists() => GuardedRole::Reader,
            Self::Postgres(_) => GuardedRole::Writer,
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
                GuardedRole::after(role, read_only.map_err(|error| error.failure), asked)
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
    let mut contact = Contact::new(GuardedRole::ASK_MAX);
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
