//! A minimal MongoDB client: a few commands over one connection, bounded in time and memory
//! (OP_MSG, MongoDB 3.6 and later; "MongoDB Wire Protocol", "Driver Authentication").
//!
//! The vendor's driver would not do: it watches the whole replica set at its own intervals, over
//! connections that it keeps, and reports its own conclusions; a stale primary, for example, it
//! hides. Here one member is asked once, within one deadline, and its answer is returned as it is.

use pointsman_base::{Secret, hex};
use pointsman_config::{HostPort, MongodbMechanism};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::bson::{Document, Value};
use super::scram::{Hash, Scram};
use super::stream::{Wire, metered, secured, talk};
use super::{Close, Contact, Failure, Meter, Net, TrustFiles};

/// Bytes accepted per connection.
const SESSION_BYTES_MAX: u64 = 1024 * 1024;
/// Longest answer. The status of a replica set with fifty members takes about 30 kB.
const MESSAGE_BYTES_MAX: usize = 256 * 1024;
const HEADER_BYTES: usize = 16;
const OP_MSG: i32 = 2013;
const CHECKSUM_PRESENT: u32 = 1;
const CHECKSUM_BYTES: usize = 4;
/// Most messages of a login after the first: SCRAM needs one, and an empty one to end.
const EXCHANGES_MAX: usize = 4;

/// The database in which users with a certificate are defined.
const EXTERNAL: &str = "$external";

/// Why a command failed.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("{failure}")]
pub struct MongoFailure {
    /// The classified failure.
    pub failure: Failure,
    /// MongoDB's error code, if the server reported the error.
    pub code: Option<i64>,
}

impl From<Failure> for MongoFailure {
    fn from(failure: Failure) -> Self {
        Self {
            failure,
            code: None,
        }
    }
}

/// A user, and how to log in.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// Name of the user. With a certificate it may be left out: the certificate names the user.
    pub user: Option<&'a str>,
    /// Password of the user; not needed with a certificate.
    pub password: Option<&'a Secret>,
    /// Database in which the user is defined.
    pub database: &'a str,
    /// Login mechanism; `None` for the strongest one that the server has for this user.
    pub mechanism: Option<MongodbMechanism>,
}

/// A connection to one server.
pub struct Session<'a> {
    wire: Wire,
    meter: Meter,
    peer: &'a HostPort,
    asked: i32,
}

impl std::fmt::Debug for Session<'_> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Session({})", self.peer)
    }
}

impl<'a> Session<'a> {
    /// Connects, over TLS if `tls` is given.
    ///
    /// # Errors
    /// The connection is refused, TLS fails, or the budget is used up.
    pub async fn open(
        contact: &mut Contact,
        net: &Net,
        peer: &'a HostPort,
        tls: Option<&TrustFiles>,
    ) -> Result<Self, Failure> {
        let trust = match tls {
            Some(files) => Some(net.trust(files, contact.deadline()).await?),
            None => None,
        };
        let stream = contact.connect(net, peer, Close::Gracefully).await?;
        let (mut wire, meter) = metered(stream, SESSION_BYTES_MAX);
        if let Some(trust) = &trust {
            wire = secured(contact, trust, peer, wire).await?;
        }

        Ok(Self {
            wire,
            meter,
            peer,
            asked: 0,
        })
    }

    /// Runs a command on a database, and returns the answer if the command succeeded.
    ///
    /// # Errors
    /// The command failed, there is no answer in time, or the answer is not MongoDB's.
    pub async fn command(
        &mut self,
        contact: &mut Contact,
        database: &str,
        command: Document,
    ) -> Result<Document, MongoFailure> {
        let deadline = contact.deadline();
        let command = command.with("$db", Value::Text(database.to_owned()));
        let answered = deadline.bound(self.exchange(&command)).await;
        if let Some(moment) = self.meter.first_at() {
            contact.heard_at(moment);
        }

        let answer = answered.unwrap_or_else(|_| Err(contact.silence()))?;
        if answer.is("ok") {
            Ok(answer)
        } else {
            Err(server_error(self.peer, &answer))
        }
    }

    async fn exchange(&mut self, command: &Document) -> Result<Document, Failure> {
        self.asked += 1;
        let message = message(self.asked, command);
        let peer = self.peer;
        let heard = self.meter.heard();
        let failed = |error: std::io::Error| talk(&error, peer, heard);
        self.wire.write_all(&message).await.map_err(failed)?;
        self.wire.flush().await.map_err(failed)?;
        let mut header = [0; HEADER_BYTES];
        self.wire.read_exact(&mut header).await.map_err(failed)?;
        let length = body_length(&header, self.asked).ok_or_else(|| invalid_response(peer))?;
        let mut body = vec![0; length];
        self.wire
            .read_exact(&mut body)
            .await
            .map_err(|error| talk(&error, peer, true))?;
        answer(&body).ok_or_else(|| invalid_response(peer))
    }

    /// Logs in. `offered` lists the mechanisms that the server supports for this user.
    ///
    /// # Errors
    /// The server rejects the login, does not answer in time, or fails to prove that it knows the
    /// password too.
    pub async fn log_in(
        &mut self,
        contact: &mut Contact,
        login: &Login<'_>,
        offered: &[Value],
    ) -> Result<(), MongoFailure> {
        let has = |name: &str| {
            offered
                .iter()
                .any(|offer| matches!(offer, Value::Text(text) if text == name))
        };
        let mechanism = login
            .mechanism
            .unwrap_or(if has("SCRAM-SHA-256") || offered.is_empty() {
                MongodbMechanism::ScramSha256
            } else {
                MongodbMechanism::ScramSha1
            });
        let (user, password) = match (mechanism, login.user, login.password) {
            (MongodbMechanism::X509, user, _) => {
                return self.log_in_by_certificate(contact, user).await;
            }
            (_, Some(user), Some(password)) => (user, password),
            _ => return Err(Failure::unmeasured("a login without user or password").into()),
        };

        let (hash, name, password) = match mechanism {
            MongodbMechanism::ScramSha1 => (
                Hash::Sha1,
                "SCRAM-SHA-1",
                password_of_sha1(user, password.reveal()),
            ),
            _ => (Hash::Sha256, "SCRAM-SHA-256", prepared(password)?),
        };

        let scram = Scram::new(hash, user)
            .ok_or_else(|| Failure::unmeasured("the system has no randomness"))?;
        let start = Document::default()
            .with("saslStart", Value::Number(1))
            .with("mechanism", Value::Text(name.to_owned()))
            .with("payload", Value::Bytes(scram.first().into_bytes()))
            .with(
                "options",
                Value::Document(Document::default().with("skipEmptyExchange", Value::Bool(true))),
            );
        let mut answer = self.command(contact, login.database, start).await?;
        let conversation = answer
            .get("conversationId")
            .cloned()
            .unwrap_or(Value::Number(1));
        let message = payload(&answer).ok_or_else(|| invalid_response(self.peer))?;

        // Hashing takes a while, so it must not block the async threads.
        let hashing = tokio::task::spawn_blocking(move || scram.answer(&message, &password));
        let proof = contact
            .bound(hashing)
            .await?
            .map_err(|why| Failure::unmeasured(why.to_string()))?;
        let proof = proof.map_err(|why| {
            Failure::malformed(format!("{} cannot complete the login: {why}", self.peer))
        })?;
        let mut ours = proof.last.clone().into_bytes();
        let mut proven = false;
        for _ in 0..EXCHANGES_MAX {
            let next = Document::default()
                .with("saslContinue", Value::Number(1))
                .with("conversationId", conversation.clone())
                .with("payload", Value::Bytes(std::mem::take(&mut ours)));
            answer = self.command(contact, login.database, next).await?;
            proven =
                proven || payload(&answer).is_some_and(|message| proof.is_answered_by(&message));
            if !proven {
                let description = format!(
                    "{} does not prove that it knows the password of {user}",
                    self.peer
                );
                return Err(Failure::malformed(description).into());
            }

            if answer.is("done") {
                return Ok(());
            }
        }

        Err(invalid_response(self.peer).into())
    }

    /// Logs in with the client certificate of the TLS session (MONGODB-X509).
    async fn log_in_by_certificate(
        &mut self,
        contact: &mut Contact,
        user: Option<&str>,
    ) -> Result<(), MongoFailure> {
        let mut command = Document::default()
            .with("authenticate", Value::Number(1))
            .with("mechanism", Value::Text("MONGODB-X509".to_owned()));
        if let Some(user) = user {
            command = command.with("user", Value::Text(user.to_owned()));
        }
        self.command(contact, EXTERNAL, command).await.map(drop)
    }
}

/// The password as SCRAM-SHA-1 takes it from MongoDB: the hash that its older login (MONGODB-CR)
/// stored.
pub(super) fn password_of_sha1(user: &str, password: &str) -> String {
    use md5::{Digest, Md5};
    let digest = Md5::digest(format!("{user}:mongo:{password}"));
    hex(&digest)
}

/// The password as SCRAM-SHA-256 wants it (SASLprep, RFC 4013).
fn prepared(password: &Secret) -> Result<String, Failure> {
    stringprep::saslprep(password.reveal())
        .map(std::borrow::Cow::into_owned)
        .map_err(|_| {
            Failure::unmeasured(
                "the password has characters that SCRAM-SHA-256 does not allow (RFC 4013)",
            )
        })
}

fn payload(answer: &Document) -> Option<String> {
    match answer.get("payload")? {
        Value::Bytes(bytes) => String::from_utf8(bytes.clone()).ok(),
        _ => None,
    }
}

fn message(id: i32, command: &Document) -> Vec<u8> {
    let document = command.encode();

    // After the header come the flags, and one section of kind 0.
    let length = i32::try_from(HEADER_BYTES + 5 + document.len()).unwrap_or(i32::MAX);
    let mut message = Vec::with_capacity(HEADER_BYTES + 5 + document.len());
    for number in [length, id, 0, OP_MSG, 0] {
        message.extend_from_slice(&number.to_le_bytes());
    }

    message.push(0);
    message.extend_from_slice(&document);
    message
}

/// Number of bytes after a header; `None` if it is not the header of an answer to request `asked`.
fn body_length(header: &[u8; HEADER_BYTES], asked: i32) -> Option<usize> {
    let (fields, _) = header.as_chunks::<4>();
    let [length, _, to, code] = *fields else {
        return None;
    };
    let length = usize::try_from(i32::from_le_bytes(length)).ok()?;
    let fits = (HEADER_BYTES + 10..=MESSAGE_BYTES_MAX).contains(&length);
    let ours = i32::from_le_bytes(to) == asked && i32::from_le_bytes(code) == OP_MSG;
    (fits && ours).then(|| length - HEADER_BYTES)
}

/// The document in an answer. Of the flags that a client must know, only the checksum's is
/// supported.
fn answer(body: &[u8]) -> Option<Document> {
    let (flags, rest) = body.split_first_chunk::<4>()?;
    let flags = u32::from_le_bytes(*flags);
    let rest = match flags & 0xffff {
        0 => rest,
        CHECKSUM_PRESENT => rest.get(..rest.len().checked_sub(CHECKSUM_BYTES)?)?,
        _ => return None,
    };
    match rest.split_first()? {
        (0, document) => Document::decode(document),
        _ => None,
    }
}

fn invalid_response(peer: &HostPort) -> Failure {
    Failure::malformed(format!("{peer} does not answer like MongoDB"))
}

/// Classifies the server's error (`error_codes.yml` of MongoDB).
fn server_error(peer: &HostPort, answer: &Document) -> MongoFailure {
    let code = answer.number("code");
    let name = answer
        .text("codeName")
        .map_or_else(String::new, |name| format!(" ({name})"));
    let description = format!(
        "{peer} says: {}{name}",
        answer.text("errmsg").unwrap_or("no")
    );
    let failure = match code {
        // Unauthorized, UserNotFound, AuthenticationFailed, MechanismUnavailable.
        Some(13 | 11 | 18 | 334) => Failure::denied(description),
        // ShutdownInProgress, InterruptedAtShutdown.
        Some(91 | 11600) => Failure::refused(description),
        // MaxTimeMSExpired, ExceededTimeLimit.
        Some(50 | 262) => Failure::silent(description),
        _ => Failure::malformed(description),
    };

    MongoFailure { failure, code }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::FailureClass;

    #[test]
    fn messages_have_the_form_of_the_manual() {
        let hello = Document::default().with("hello", Value::Number(1));
        let sent = message(7, &hello);
        assert_eq!(sent.len(), 16 + 4 + 1 + 16);
        assert_eq!(
            sent[..16],
            [37, 0, 0, 0, 7, 0, 0, 0, 0, 0, 0, 0, 0xdd, 7, 0, 0]
        );
        assert_eq!(sent[16..21], [0; 5]);
        assert_eq!(answer(&sent[16..]), Some(hello.clone()));

        // The checksum is not verified: TCP has its own.
        let mut summed = sent[16..].to_vec();
        summed[0] = 1;
        summed.extend_from_slice(&[9; 4]);
        assert_eq!(answer(&summed), Some(hello));

        // Refused: a flag for more messages to come, an unknown flag, and a section of another
        // kind.
        for (place, wrong) in [(0, 2), (0, 4), (4, 1)] {
            let mut body = sent[16..].to_vec();
            body[place] = wrong;
            assert_eq!(answer(&body), None);
        }

        let header = |length: i32, to: i32, code: i32| {
            let bytes: Vec<u8> = [length, 1, to, code]
                .iter()
                .flat_map(|n| n.to_le_bytes())
                .collect();
            body_length(&bytes.try_into().unwrap(), 7)
        };

        assert_eq!(header(37, 7, OP_MSG), Some(21));
        for (length, to, code) in [
            (37, 6, OP_MSG),
            (37, 7, 1),
            (25, 7, OP_MSG),
            (-1, 7, OP_MSG),
            (1 << 30, 7, OP_MSG),
        ] {
            assert_eq!(header(length, to, code), None);
        }
    }

    #[test]
    fn server_errors_are_classified() {
        let peer = HostPort {
            host: "db".to_owned(),
            port: 27017,
        };
        let class = |code: i64| {
            let answer = Document::default().with("code", Value::Number(code));
            server_error(&peer, &answer).failure.class
        };
        assert_eq!([13, 18].map(class), [FailureClass::Denied; 2]);
        assert_eq!(class(11600), FailureClass::Refused);
        assert_eq!(class(50), FailureClass::Silent);
        assert_eq!([10107, 59, 76, 94].map(class), [FailureClass::Malformed; 4]);
    }

    #[test]
    fn passwords_are_prepared() {
        assert_eq!(
            password_of_sha1("user", "pencil"),
            "1c33006ec1ffd90f9cadcbcc0e118200"
        );
        // RFC 4013 §3: a soft hyphen is mapped to nothing; a bell is prohibited.
        assert_eq!(prepared(&Secret::new("I\u{ad}X")).unwrap(), "IX");
        assert!(prepared(&Secret::new("\u{7}")).is_err());
    }
}
