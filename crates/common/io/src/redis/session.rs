//! A connection that stays open between commands.

use pointsman_config::HostPort;
use tokio::io::{AsyncWriteExt, BufReader};

use super::{Limits, Login, Reply, connect, invalid_response, read, redact_password, write};
use crate::passwords::UntriedPasswords;
use crate::stream::{Wire, talk};
use crate::{Contact, Failure, FailureClass, Net, read_secret};

/// Bytes accepted per session. A workflow that waits reads `INFO` many times a second.
const SESSION_BYTES_MAX: u64 = 256 << 20;
/// `CLIENT LIST` takes about 400 bytes for each client, and `FUNCTION LIST` nests five arrays.
const LIMITS: Limits = Limits {
    bulk_bytes: 32 << 20,
    depth: 6,
};

/// A session at a server.
pub struct Session {
    peer: HostPort,
    /// `None` after an exchange that did not finish, whose replies would be mistaken for those of
    /// the next one.
    wire: Option<BufReader<Wire>>,
}

impl std::fmt::Debug for Session {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Session({})", self.peer)
    }
}

impl Session {
    /// Connects and logs in.
    ///
    /// # Errors
    /// The server cannot be reached, rejects the login, speaks another protocol, or does not answer
    /// in time.
    pub async fn open(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
    ) -> Result<Self, Failure> {
        let mut untried = UntriedPasswords::beside(login.password);
        let mut other = None;
        loop {
            let login = Login {
                password: other.as_ref().or(login.password),
                ..*login
            };
            let refusal = match Self::open_with_password(contact, net, &login).await {
                Err(error) if error.class == FailureClass::Denied => error,
                opened => return opened,
            };
            other = Some(untried.take(contact.deadline()).await.ok_or(refusal)?);
        }
    }

    async fn open_with_password(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
    ) -> Result<Self, Failure> {
        let password = match login.password {
            Some(place) => Some(read_secret(place, contact.deadline()).await?),
            None => None,
        };
        let (wire, _) = connect(contact, net, login, SESSION_BYTES_MAX).await?;
        let mut session = Self {
            peer: login.address.clone(),
            wire: Some(BufReader::new(wire)),
        };
        let Some(password) = password else {
            return Ok(session);
        };

        let auth: Vec<&str> = ["AUTH"]
            .into_iter()
            .chain(login.user)
            .chain([password.reveal()])
            .collect();
        match session.send(contact, &[&auth]).await?.as_slice() {
            [Reply::Text(word)] if word == "OK" => Ok(session),
            [Reply::Error(message)] => Err(Failure::denied(format!(
                "{} says: {}",
                session.peer,
                redact_password(message, &password)
            ))),
            _ => Err(invalid_response(&session.peer)),
        }
    }

    /// Ends the session, or leaves it open and idle if `net` holds connections.
    pub fn finish(self, contact: &Contact, net: &Net) {
        if let Some((offer, wire)) = net.offer().zip(self.wire) {
            offer.hold(contact.peer, crate::held::closed(wire));
        }
    }

    /// Sends all commands at once, and returns a reply to each. An error of one command does not
    /// stop the next.
    ///
    /// # Errors
    /// The connection has ended, or the server does not answer in time.
    pub async fn send(
        &mut self,
        contact: &Contact,
        commands: &[&[&str]],
    ) -> Result<Vec<Reply>, Failure> {
        let peer = &self.peer;
        let ended = || Failure::refused(format!("the connection to {peer} has ended"));
        let mut wire = self.wire.take().ok_or_else(ended)?;
        let mut request = Vec::new();
        commands
            .iter()
            .for_each(|command| write(&mut request, command));
        let exchange = async {
            let failed = |error: std::io::Error| talk(&error, peer, false);
            wire.write_all(&request).await.map_err(failed)?;
            wire.flush().await.map_err(failed)?;
            let mut replies = Vec::with_capacity(commands.len());
            for _ in commands {
                replies.push(read(&mut wire, peer, LIMITS).await?);
            }
            Ok(replies)
        };

        let replies = contact
            .deadline()
            .bound(exchange)
            .await
            .unwrap_or_else(|_| Err(contact.silence()))?;
        self.wire = Some(wire);
        Ok(replies)
    }

    /// Like [`Session::send`], for commands that must all succeed.
    ///
    /// # Errors
    /// Also if the server answers a command with an error. It is alive then, so the failure counts
    /// as a denial.
    pub async fn run(
        &mut self,
        contact: &Contact,
        commands: &[&[&str]],
    ) -> Result<Vec<Reply>, Failure> {
        let replies = self.send(contact, commands).await?;
        commands
            .iter()
            .zip(&replies)
            .try_for_each(|(command, reply)| self.accepted(command, reply))?;
        Ok(replies)
    }

    pub(super) fn accepted(&self, command: &[&str], reply: &Reply) -> Result<(), Failure> {
        let Reply::Error(message) = reply else {
            return Ok(());
        };
        let name = command[..command.len().min(2)].join(" ");
        Err(Failure::denied(format!(
            "{} refuses {name}: {message}",
            self.peer
        )))
    }

    pub(super) fn peer(&self) -> &HostPort {
        &self.peer
    }
}
