//! One connection to the mail server. lettre's own `send` gives up at the first recipient that the
//! server refuses.

use std::collections::VecDeque;
use std::fmt;
use std::time::Duration;

use lettre::Address;
use lettre::transport::smtp;
use lettre::transport::smtp::authentication::{Credentials, DEFAULT_MECHANISMS};
use lettre::transport::smtp::client::{AsyncSmtpConnection, AsyncTokioStream};
use lettre::transport::smtp::commands::{Data, Mail, Rcpt, Rset};
use lettre::transport::smtp::extension::{ClientId, Extension, MailBodyParameter, MailParameter};
use pointsman_io::{Deadline, Late};

use super::recipients::{Recipients, Verdict};

/// The reply with which a server closes the connection.
const CLOSING: u16 = 421;
/// The replies to RCPT with which servers say that a transaction has too many recipients (RFC 5321,
/// 4.5.3.1.10).
const TOO_MANY_RECIPIENTS: [u16; 2] = [452, 552];
/// How long the reply to QUIT may take. It changes nothing.
const QUIT_TIME_MAX: Duration = Duration::from_secs(1);

/// Why a command has failed.
#[derive(Debug)]
pub(super) enum Failure {
    Permanent(String),
    Temporary(String),
    /// The connection cannot be used any more.
    Broken(String),
    /// The connection broke after the text had begun, so the server may have accepted the mail.
    Unconfirmed(String),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (Self::Permanent(why)
        | Self::Temporary(why)
        | Self::Broken(why)
        | Self::Unconfirmed(why)) = self;
        f.write_str(why)
    }
}

async fn reply<T>(
    deadline: Deadline,
    exchange: impl Future<Output = Result<T, smtp::Error>>,
) -> Result<T, Failure> {
    classify(deadline.bound(exchange).await)
}

fn classify<T>(replied: Result<Result<T, smtp::Error>, Late>) -> Result<T, Failure> {
    let replied = replied.map_err(|Late| Failure::Broken("no answer in time".to_owned()))?;
    replied.map_err(|error| {
        let why = error.to_string();
        if error.is_permanent() {
            Failure::Permanent(why)
        } else if error.is_transient() && error.status().map(u16::from) != Some(CLOSING) {
            Failure::Temporary(why)
        } else {
            Failure::Broken(why)
        }
    })
}

pub(super) struct Session {
    server: AsyncSmtpConnection,
    deadline: Deadline,
}

impl Session {
    pub async fn open(
        stream: Box<dyn AsyncTokioStream>,
        own_name: String,
        login: Option<&Credentials>,
        deadline: Deadline,
    ) -> Result<Self, Failure> {
        let hello = ClientId::Domain(own_name);
        let mut server = reply(
            deadline,
            AsyncSmtpConnection::connect_with_transport(stream, &hello),
        )
        .await?;
        if let Some(login) = login {
            reply(deadline, server.auth(DEFAULT_MECHANISMS, login)).await?;
        }

        Ok(Self { server, deadline })
    }

    /// Sends the text to the recipients that are waiting for it, and notes each result. An error
    /// concerns all of them.
    pub async fn send(
        &mut self,
        from: Option<&Address>,
        text: &[u8],
        recipients: &mut Recipients,
    ) -> Result<(), Failure> {
        // Half of the time is kept for the text. If the reply to it came too late, the next attempt
        // would send a copy.
        let last_recipient_by = self.deadline.within(self.deadline.left() / 2);
        let mut transactions = VecDeque::from(recipients.transactions());

        while let Some(addresses) = transactions.pop_front() {
            self.begin(from, text).await?;
            let mut addresses = VecDeque::from(addresses);
            let accepted = self
                .add_recipients(&mut addresses, last_recipient_by, recipients)
                .await?;
            if !addresses.is_empty() {
                transactions.push_front(addresses.into());
            }

            let sent = if accepted.is_empty() {
                Ok(())
            } else {
                self.transfer(text).await
            };
            match sent {
                Ok(()) => accepted
                    .iter()
                    .for_each(|to| recipients.note(to, Verdict::Accepted)),
                Err(Failure::Broken(why) | Failure::Unconfirmed(why)) => {
                    return Err(Failure::Unconfirmed(why));
                }
                // Some servers check the recipients only now, and refuse the whole mail because of
                // one.
                Err(failure) if accepted.len() > 1 => {
                    for to in accepted {
                        recipients.isolate(&to, failure.to_string());
                        transactions.push_back(vec![to]);
                    }
                }
                Err(Failure::Permanent(why)) => {
                    recipients.note(&accepted[0], Verdict::Refused(why));
                }
                Err(Failure::Temporary(why)) => {
                    recipients.note(&accepted[0], Verdict::Deferred(why));
                }
            }

            if transactions.is_empty() || last_recipient_by.over() {
                break;
            }

            reply(self.deadline, self.server.command(Rset)).await?;
        }

        Ok(())
    }

    pub async fn close(mut self) {
        let _ = self
            .deadline
            .within(QUIT_TIME_MAX)
            .bound(self.server.abort())
            .await;
    }

    fn supports(&self, extension: Extension) -> bool {
        self.server.server_info().supports_feature(extension)
    }

    async fn begin(&mut self, from: Option<&Address>, text: &[u8]) -> Result<(), Failure> {
        // The body is encoded, so only an international address in a header makes the text more
        // than ASCII.
        let mut parameters = Vec::new();
        if !text.is_ascii() && self.supports(Extension::SmtpUtfEight) {
            parameters.push(MailParameter::SmtpUtfEight);
        }
        if !text.is_ascii() && self.supports(Extension::EightBitMime) {
            parameters.push(MailParameter::Body(MailBodyParameter::EightBitMime));
        }

        reply(
            self.deadline,
            self.server.command(Mail::new(from.cloned(), parameters)),
        )
        .await
        .map(drop)
    }

    /// Returns the recipients that the server has accepted so far. Those for which there is no
    /// time, or no room in this transaction, remain in `addresses`.
    async fn add_recipients(
        &mut self,
        addresses: &mut VecDeque<Address>,
        until: Deadline,
        recipients: &mut Recipients,
    ) -> Result<Vec<Address>, Failure> {
        let mut accepted = Vec::new();
        while let Some(to) = addresses.pop_front() {
            if !to.to_string().is_ascii() && !self.supports(Extension::SmtpUtfEight) {
                recipients.note(
                    &to,
                    Verdict::Refused("the server does not support SMTPUTF8".to_owned()),
                );
                continue;
            }

            let replied = self
                .deadline
                .bound(self.server.command(Rcpt::new(to.clone(), Vec::new())))
                .await;

            // The same replies can mean a full mailbox. The next transaction, which begins with
            // this recipient, shows that.
            if let Ok(Err(error)) = &replied
                && error
                    .status()
                    .is_some_and(|code| TOO_MANY_RECIPIENTS.contains(&code.into()))
                && !accepted.is_empty()
            {
                addresses.push_front(to);
                break;
            }

            match classify(replied) {
                Ok(_) => accepted.push(to),
                Err(Failure::Permanent(why)) => recipients.note(&to, Verdict::Refused(why)),
                Err(Failure::Temporary(why)) => recipients.note(&to, Verdict::Deferred(why)),
                // A server may hang while it verifies an address, or close the connection because
                // of it.
                Err(broken) => {
                    recipients.isolate(&to, broken.to_string());
                    return Err(Failure::Broken(format!("{to}: {broken}")));
                }
            }

            if until.over() {
                break;
            }
        }

        Ok(accepted)
    }

    async fn transfer(&mut self, text: &[u8]) -> Result<(), Failure> {
        reply(self.deadline, self.server.command(Data)).await?;
        reply(self.deadline, self.server.message(text))
            .await
            .map(drop)
    }
}
