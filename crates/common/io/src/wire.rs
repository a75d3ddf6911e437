//! A connection, in clear text or over TLS, for the minimal protocol clients.

use pointsman_config::HostPort;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::stream::{self, secured};
use super::{Close, Contact, Failure, Net, TrustFiles};
use crate::failure;

/// An open connection to a server that may send a limited number of bytes.
pub struct Wire<'a> {
    stream: stream::Wire,
    to: &'a HostPort,
    heard: Vec<u8>,
    /// Number of bytes of `heard` that were already handed out.
    taken: usize,
    bytes_max: usize,
}

impl<'a> Wire<'a> {
    /// Connects, with TLS from the first byte if `trust` is given. The server may send `bytes_max`
    /// bytes in all.
    ///
    /// # Errors
    /// The connection is refused, TLS fails, or the budget is used up.
    pub async fn open(
        contact: &mut Contact,
        net: &Net,
        to: &'a HostPort,
        trust: Option<&TrustFiles>,
        bytes_max: usize,
    ) -> Result<Self, Failure> {
        // Closed with FIN, not RST: the last message sent must arrive.
        let stream = contact.connect(net, to, Close::Gracefully).await?;
        let stream: stream::Wire = match trust {
            None => Box::new(stream),
            Some(trust) => {
                let trust = net.trust(trust, contact.deadline()).await?;
                let name = ServerName::try_from(to.host.clone()).map_err(|_| {
                    Failure::unmeasured(format!("{to} is not a name that TLS can verify"))
                })?;
                Box::new(contact.secure(&trust, name, to, stream).await?)
            }
        };

        Ok(Self {
            stream,
            to,
            heard: Vec::new(),
            taken: 0,
            bytes_max,
        })
    }

    /// Switches to TLS (STARTTLS) after an exchange in clear text, and verifies the server's name.
    ///
    /// # Errors
    /// TLS fails, or the budget is used up.
    pub async fn secure(
        mut self,
        contact: &mut Contact,
        net: &Net,
        trust: &TrustFiles,
    ) -> Result<Self, Failure> {
        // An attacker can append bytes to the last clear-text answer. They must not be taken for
        // bytes that came over TLS (CVE-2011-0411 and similar).
        if self.taken < self.heard.len() {
            return Err(Failure::malformed(format!(
                "{} sends more clear text where TLS should begin",
                self.to
            )));
        }

        let trust = net.trust(trust, contact.deadline()).await?;
        self.stream = secured(contact, &trust, self.to, self.stream).await?;
        Ok(self)
    }

    /// Continues with the host at the end of a tunnel.
    pub(crate) fn leading_to(self, to: &'a HostPort) -> Self {
        Self { to, ..self }
    }

    /// The connection, for another reader. Nothing that was received may be left unread.
    pub(crate) fn into_stream(self) -> stream::Wire {
        self.stream
    }

    /// Sends bytes.
    ///
    /// # Errors
    /// The connection is closed, or the budget is used up.
    pub async fn send(&mut self, contact: &Contact, bytes: &[u8]) -> Result<(), Failure> {
        let sending = async {
            self.stream.write_all(bytes).await?;
            // TLS may still buffer what was written.
            self.stream.flush().await
        };
        let sent = contact.bound(sending).await?;
        sent.map_err(|error| failure::of_talk(&error, self.to, !self.heard.is_empty()))
    }

    /// The next `length` bytes.
    ///
    /// # Errors
    /// The connection ends before that, or the budget is used up.
    pub async fn take(&mut self, contact: &mut Contact, length: usize) -> Result<&[u8], Failure> {
        while self.heard.len() - self.taken < length {
            self.receive(contact).await?;
        }
        let start = self.taken;
        self.taken += length;
        Ok(&self.heard[start..self.taken])
    }

    /// The next line, without its line end.
    ///
    /// # Errors
    /// The connection ends before that, or the budget is used up.
    pub async fn line(&mut self, contact: &mut Contact) -> Result<String, Failure> {
        loop {
            let rest = &self.heard[self.taken..];
            if let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
                let line = String::from_utf8_lossy(&rest[..end])
                    .trim_end_matches('\r')
                    .to_owned();
                self.taken += end + 1;
                return Ok(line);
            }

            self.receive(contact).await?;
        }
    }

    /// Everything that the server sends until it closes the connection.
    ///
    /// # Errors
    /// The server closes without sending anything, sends more than the limit, or the budget is used
    /// up.
    pub async fn rest(&mut self, contact: &mut Contact) -> Result<&[u8], Failure> {
        loop {
            match self.receive(contact).await {
                Ok(()) => {}
                Err(_) if !contact.deadline().over() && !self.heard.is_empty() => {
                    if self.heard.len() >= self.bytes_max {
                        return Err(self.too_much());
                    }
                    return Ok(&self.heard[self.taken..]);
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    async fn receive(&mut self, contact: &mut Contact) -> Result<(), Failure> {
        let room = self.bytes_max - self.heard.len();
        if room == 0 {
            return Err(self.too_much());
        }

        let before = self.heard.len();
        let limited = &mut (&mut self.stream).take(room as u64);
        let read = contact.bound(limited.read_buf(&mut self.heard)).await?;
        match read {
            Ok(0) => {
                let end = std::io::Error::from(std::io::ErrorKind::UnexpectedEof);
                Err(failure::of_talk(&end, self.to, before > 0))
            }
            Ok(_) => {
                contact.heard_at(super::Clock.mono());
                Ok(())
            }
            Err(error) => Err(failure::of_talk(&error, self.to, before > 0)),
        }
    }

    fn too_much(&self) -> Failure {
        Failure::malformed(format!(
            "{} answers with more than {} bytes",
            self.to, self.bytes_max
        ))
    }
}
