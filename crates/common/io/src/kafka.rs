//! A minimal Kafka client that asks a broker about topics and the metadata quorum.
//!
//! A request consists of its size, a header (API key, version, correlation id, client id) and
//! fields. From some version of each API on ("flexible") lengths have a variable size, and tagged
//! fields may follow. The versions used here are understood by Kafka 3.3 (KIP-836) and later,
//! including 4.x (KIP-896 keeps those of 2.1). Schemas: `clients/src/main/resources/common/message`
//! of apache/kafka.

use pointsman_base::Secret;
use pointsman_config::{HostPort, KafkaMechanism};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::scram::{Hash, Scram};
use super::{Close, Contact, Failure, FailureClass, Net, TrustFiles, failure};

/// Longest answer accepted: room for the metadata of more than a hundred thousand partitions.
const FRAME_BYTES_MAX: usize = 16 * 1024 * 1024;
const CLIENT: &str = "pointsman";

const METADATA: (i16, i16) = (3, 7);
const SASL_HANDSHAKE: (i16, i16) = (17, 1);
const API_VERSIONS: (i16, i16) = (18, 0);
const DESCRIBE_CONFIGS: (i16, i16) = (32, 2);
const SASL_AUTHENTICATE: (i16, i16) = (36, 0);
const DESCRIBE_QUORUM: (i16, i16) = (55, 1);

const UNSUPPORTED_SASL_MECHANISM: i16 = 33;
const ILLEGAL_SASL_STATE: i16 = 34;

/// The topic in which the controllers keep the cluster's metadata.
pub const METADATA_TOPIC: &str = "__cluster_metadata";
const MIN_ISR: &str = "min.insync.replicas";
const TOPIC: i8 = 2;

/// A broker, and how to log in to it.
#[derive(Clone, Copy, Debug)]
pub struct Target<'a> {
    /// Address of the broker.
    pub address: &'a HostPort,
    /// CA certificates to trust; `None` for a connection without TLS.
    pub tls: Option<&'a TrustFiles>,
    /// SASL login. `None` to connect anonymously, or as the user that the client certificate names.
    pub login: Option<Login<'a>>,
}

/// A SASL login.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// SASL mechanism, which decides whether the password is sent or only proved.
    pub mechanism: KafkaMechanism,
    /// User to log in as.
    pub user: &'a str,
    /// Password of the user.
    pub password: &'a Secret,
}

/// The cluster's metadata as one broker has it in memory.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Metadata {
    /// Id of the cluster.
    pub cluster: String,
    /// The brokers: id, and the host and port that they advertise.
    pub brokers: Vec<(i32, String, i32)>,
    /// All topics.
    pub topics: Vec<Topic>,
}

/// A topic and its partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Topic {
    /// Error code; 0 if there is none.
    pub error: i16,
    /// Name of the topic.
    pub name: String,
    /// Partitions of the topic.
    pub partitions: Vec<Partition>,
}

/// State of a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Partition {
    /// Number of the partition within its topic.
    pub number: i32,
    /// Id of the broker that leads the partition; -1 if there is none.
    pub leader: i32,
    /// Number of its replicas.
    pub replicas: usize,
    /// Ids of the in-sync replicas, the leader included.
    pub isr: Vec<i32>,
}

/// The controllers' quorum, as its leader reports it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Quorum {
    /// Id of the leading controller; -1 if there is none.
    pub leader: i32,
    /// Epoch of the leader.
    pub epoch: i32,
    /// Offset up to which the metadata log is committed.
    pub high_watermark: i64,
    /// The voting controllers.
    pub voters: Vec<Voter>,
}

/// A voting controller.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Voter {
    /// Id of the controller.
    pub id: i32,
    /// End offset of the controller's log, as the leader knows it.
    pub end: i64,
    /// When the controller last fetched from the leader, in ms since 1970 by the leader's clock; -1
    /// for never. For the leader itself this is the current time.
    pub fetched_ms: i64,
}

/// A connection to a broker.
#[derive(Debug)]
pub struct Broker<S> {
    stream: S,
    peer: HostPort,
    number: i32,
    heard: bool,
    /// Connected without a SASL login.
    anonymous: bool,
}

/// A clear-text or TLS stream.
pub trait Wire: AsyncRead + AsyncWrite + Unpin + Send {}
impl<T: AsyncRead + AsyncWrite + Unpin + Send> Wire for T {}

impl Broker<Box<dyn Wire>> {
    /// Connects, and logs in if `target` has a login. The other methods have no time limit of their
    /// own: the caller must bound them by the contact's deadline.
    ///
    /// # Errors
    /// The connection or the login fails.
    pub async fn connect(
        contact: &mut Contact,
        net: &Net,
        target: Target<'_>,
    ) -> Result<Self, Failure> {
        let stream = contact
            .connect(net, target.address, Close::Abruptly)
            .await?;
        let stream: Box<dyn Wire> = match target.tls {
            None => Box::new(stream),
            Some(files) => {
                let trust = net.trust(files, contact.deadline()).await?;
                let name = ServerName::try_from(target.address.host.clone()).map_err(|_| {
                    Failure::unmeasured(format!(
                        "{} is not a name that TLS can verify",
                        target.address
                    ))
                })?;
                Box::new(contact.secure(&trust, name, target.address, stream).await?)
            }
        };

        let anonymous = target.login.is_none();
        let mut broker = Self {
            stream,
            peer: target.address.clone(),
            number: 0,
            heard: false,
            anonymous,
        };
        match target.login {
            Some(login) => broker.log_in(contact, login).await?,
            // A broker that requires a login closes the connection of a client without one, and
            // sends nothing, just like a broker that is going down. It answers this request without
            // a login, so that the two can be told apart.
            None => drop(contact.bound(broker.ask(API_VERSIONS, &[])).await??),
        }

        Ok(broker)
    }
}

impl<S: Wire> Broker<S> {
    /// Logs in with SASL inside Kafka's own requests (KIP-152): PLAIN (RFC 4616) or SCRAM.
    async fn log_in(&mut self, contact: &Contact, login: Login<'_>) -> Result<(), Failure> {
        let Login {
            mechanism,
            user,
            password,
        } = login;
        let mut request = Vec::new();
        string(&mut request, mechanism.as_str());
        let answer = contact.bound(self.ask(SASL_HANDSHAKE, &request)).await??;
        let mut reader = Reader(&answer);
        match (reader.i16(), reader.array(Reader::string)) {
            (Some(0), _) => {}
            (Some(UNSUPPORTED_SASL_MECHANISM), Some(offered)) => {
                let peer = &self.peer;
                let wanted = mechanism.as_str();
                let offered = offered.join(", ");
                return Err(Failure::denied(format!(
                    "{peer} does not offer {wanted}, but {offered}"
                )));
            }
            (Some(ILLEGAL_SASL_STATE), _) => {
                let description = format!(
                    "{} does not support SASL on this port: remove `user` and `password`",
                    self.peer
                );
                return Err(Failure::denied(description));
            }
            _ => return Err(self.invalid_response("SASL handshake")),
        }

        let hash = match mechanism {
            KafkaMechanism::Plain => {
                let token = format!("\0{user}\0{}", password.reveal());
                return contact
                    .bound(self.token(user, token.as_bytes()))
                    .await?
                    .map(drop);
            }
            KafkaMechanism::ScramSha256 => Hash::Sha256,
            KafkaMechanism::ScramSha512 => Hash::Sha512,
        };

        let scram = Scram::new(hash, user)
            .ok_or_else(|| Failure::unmeasured("the system has no randomness"))?;
        let message = contact
            .bound(self.token(user, scram.first().as_bytes()))
            .await??;
        let message = String::from_utf8_lossy(&message).into_owned();
        let password = password.clone();
        let hashing =
            tokio::task::spawn_blocking(move || scram.answer(&message, password.reveal()));
        let proof = contact
            .bound(hashing)
            .await?
            .map_err(|why| Failure::unmeasured(why.to_string()))?;
        let proof = proof.map_err(|why| {
            Failure::malformed(format!("{} cannot complete the login: {why}", self.peer))
        })?;
        let message = contact
            .bound(self.token(user, proof.last.as_bytes()))
            .await??;
        if proof.is_answered_by(&String::from_utf8_lossy(&message)) {
            Ok(())
        } else {
            Err(Failure::denied(format!(
                "{} accepts `{user}` without proof that it knows the password: it may be another \
                 server",
                self.peer
            )))
        }
    }

    /// Sends one SASL message, and returns the broker's answer.
    async fn token(&mut self, user: &str, token: &[u8]) -> Result<Vec<u8>, Failure> {
        let mut request = length(token.len()).to_be_bytes().to_vec();
        request.extend_from_slice(token);
        let answer = self.ask(SASL_AUTHENTICATE, &request).await?;
        let mut reader = Reader(&answer);
        match (reader.i16(), reader.string()) {
            (Some(0), _) => reader
                .bytes()
                .ok_or_else(|| self.invalid_response("SASL message")),
            (_, why) => {
                let why = why.unwrap_or_default();
                Err(Failure::denied(format!(
                    "{} refuses the login of `{user}`: {why}",
                    self.peer
                )))
            }
        }
    }

    /// The metadata that the broker has in memory. Asking never creates a topic.
    ///
    /// # Errors
    /// No answer, or an invalid one.
    pub async fn metadata(&mut self) -> Result<Metadata, Failure> {
        // An array of length -1 means all topics; the last byte forbids creating any.
        let answer = self.ask(METADATA, &[0xff, 0xff, 0xff, 0xff, 0]).await;
        let answer = answer.map_err(|failure| {
            if self.anonymous && failure.class == FailureClass::Malformed {
                Failure::denied(format!(
                    "{} closed the connection without a login: set `user` and `password` if it \
                     requires SASL",
                    self.peer
                ))
            } else {
                failure
            }
        })?;
        read_metadata(&mut Reader(&answer)).ok_or_else(|| self.invalid_response("metadata"))
    }

    /// `min.insync.replicas` of these topics, in the same order; `None` for a topic that we may not
    /// ask about.
    ///
    /// # Errors
    /// No answer, or an invalid one.
    pub async fn min_isr(&mut self, topics: &[&str]) -> Result<Vec<Option<usize>>, Failure> {
        let mut request = length(topics.len()).to_be_bytes().to_vec();
        for topic in topics {
            request.push(TOPIC as u8);
            string(&mut request, topic);
            request.extend_from_slice(&1i32.to_be_bytes());
            string(&mut request, MIN_ISR);
        }

        // Without synonyms, which are other sources of the same setting.
        request.push(0);
        let answer = self.ask(DESCRIBE_CONFIGS, &request).await?;
        let found = read_min_isr(&mut Reader(&answer))
            .ok_or_else(|| self.invalid_response("configurations"))?;
        let of = |topic: &&str| {
            found
                .iter()
                .find(|(name, _)| name == topic)
                .and_then(|(_, isr)| *isr)
        };
        Ok(topics.iter().map(of).collect())
    }

    /// State of the controllers' quorum. A broker forwards the question to the leading controller;
    /// if it finds none, `leader` is -1.
    ///
    /// # Errors
    /// No answer, or an invalid one.
    pub async fn quorum(&mut self) -> Result<Quorum, Failure> {
        // One topic with one partition, number 0. Compact lengths are written plus one.
        let mut request = vec![2, u8::try_from(METADATA_TOPIC.len() + 1).unwrap_or(u8::MAX)];
        request.extend_from_slice(METADATA_TOPIC.as_bytes());
        request.extend_from_slice(&[2, 0, 0, 0, 0, 0, 0, 0]);
        let answer = self.ask(DESCRIBE_QUORUM, &request).await?;
        match read_quorum(&mut Reader(&answer))
            .ok_or_else(|| self.invalid_response("DescribeQuorum"))?
        {
            Ok(quorum) => Ok(quorum),
            // CLUSTER_AUTHORIZATION_FAILED, TOPIC_AUTHORIZATION_FAILED
            Err(31 | 29) => Err(Failure::denied(format!(
                "{} denies us DescribeQuorum",
                self.peer
            ))),
            // NOT_LEADER_OR_FOLLOWER, REQUEST_TIMED_OUT, NOT_CONTROLLER: the broker found no
            // leader.
            Err(6 | 7 | 41) => Ok(Quorum {
                leader: -1,
                ..Quorum::default()
            }),
            Err(code) => Err(Failure::malformed(format!(
                "{} answers DescribeQuorum with error {code}",
                self.peer
            ))),
        }
    }

    async fn ask(&mut self, (key, version): (i16, i16), body: &[u8]) -> Result<Vec<u8>, Failure> {
        self.number += 1;
        let flexible = key == DESCRIBE_QUORUM.0;
        let mut frame = vec![0; 4];
        frame.extend_from_slice(&key.to_be_bytes());
        frame.extend_from_slice(&version.to_be_bytes());
        frame.extend_from_slice(&self.number.to_be_bytes());
        string(&mut frame, CLIENT);
        if flexible {
            frame.push(0);
        }

        frame.extend_from_slice(body);
        let size = length(frame.len() - 4).to_be_bytes();
        frame[..4].copy_from_slice(&size);
        let sent = async {
            self.stream.write_all(&frame).await?;
            self.stream.flush().await
        };
        sent.await
            .map_err(|why| failure::of_talk(&why, &self.peer, self.heard))?;
        let mut size = [0; 4];
        self.read_exact(&mut size).await?;
        if failure::is_tls(&size) {
            return Err(Failure::malformed(format!(
                "{} speaks TLS: add `tls`",
                self.peer
            )));
        }

        let size = u32::from_be_bytes(size) as usize;
        if !(4..=FRAME_BYTES_MAX).contains(&size) {
            return Err(self.invalid_response("impossible length"));
        }

        let mut answer = vec![0; size];
        self.read_exact(&mut answer).await?;
        self.heard = true;
        let head = if flexible { 5 } else { 4 };
        if answer.len() < head || answer[..4] != self.number.to_be_bytes() {
            return Err(self.invalid_response("answer to another request"));
        }

        Ok(answer.split_off(head))
    }

    async fn read_exact(&mut self, into: &mut [u8]) -> Result<(), Failure> {
        let read = self.stream.read_exact(into).await;
        read.map(drop)
            .map_err(|why| failure::of_talk(&why, &self.peer, self.heard))
    }

    fn invalid_response(&self, what: &str) -> Failure {
        Failure::malformed(format!("{} does not answer like Kafka ({what})", self.peer))
    }
}

fn length(n: usize) -> i32 {
    i32::try_from(n).unwrap_or(i32::MAX)
}

/// Appends a string. Names are far shorter than the limit of 32767 bytes.
fn string(into: &mut Vec<u8>, text: &str) {
    into.extend_from_slice(&i16::try_from(text.len()).unwrap_or(i16::MAX).to_be_bytes());
    into.extend_from_slice(text.as_bytes());
}

fn read_metadata(reader: &mut Reader<'_>) -> Option<Metadata> {
    let _throttled = reader.i32()?;
    let brokers = reader.array(|reader| {
        let broker = (reader.i32()?, reader.string()?, reader.i32()?);
        let _rack = reader.string()?;
        Some(broker)
    })?;
    let cluster = reader.string()?;
    let _controller = reader.i32()?;
    let topics = reader.array(|reader| {
        let error = reader.i16()?;
        let name = reader.string()?;
        let _internal = reader.take(1)?;
        let partitions = reader.array(|reader| {
            let _error = reader.i16()?;
            let number = reader.i32()?;
            let leader = reader.i32()?;
            let _epoch = reader.i32()?;
            let replicas = reader.array(Reader::i32)?.len();
            let isr = reader.array(Reader::i32)?;
            let _offline = reader.array(Reader::i32)?;
            Some(Partition {
                number,
                leader,
                replicas,
                isr,
            })
        })?;
        Some(Topic {
            error,
            name,
            partitions,
        })
    })?;
    Some(Metadata {
        cluster,
        brokers,
        topics,
    })
}

fn read_min_isr(reader: &mut Reader<'_>) -> Option<Vec<(String, Option<usize>)>> {
    let _throttled = reader.i32()?;
    reader.array(|reader| {
        let error = reader.i16()?;
        let _words = reader.string()?;
        let _kind = reader.take(1)?;
        let name = reader.string()?;
        let values = reader.array(|reader| {
            let name = reader.string()?;
            let value = reader.string()?;
            let _flags = reader.take(3)?;
            let _synonyms = reader.array(|reader| {
                reader.string()?;
                reader.string()?;
                reader.take(1).map(drop)
            })?;
            Some((name, value))
        })?;
        let value = values
            .iter()
            .find(|(name, _)| name == MIN_ISR)
            .and_then(|(_, value)| value.parse().ok());
        Some((name, if error == 0 { value } else { None }))
    })
}

fn read_quorum(reader: &mut Reader<'_>) -> Option<Result<Quorum, i16>> {
    let error = reader.i16()?;
    if error != 0 {
        return Some(Err(error));
    }

    let mut topics = reader.compact_array(|reader| {
        let _name = reader.compact_string()?;
        let partitions = reader.compact_array(|reader| {
            let _number = reader.i32()?;
            let error = reader.i16()?;
            let leader = reader.i32()?;
            let epoch = reader.i32()?;
            let high_watermark = reader.i64()?;
            let replicas = |reader: &mut Reader<'_>| {
                reader.compact_array(|reader| {
                    let voter = Voter {
                        id: reader.i32()?,
                        end: reader.i64()?,
                        fetched_ms: reader.i64()?,
                    };
                    let _caught_up = reader.i64()?;
                    reader.tags()?;
                    Some(voter)
                })
            };

            let voters = replicas(reader)?;
            let _observers = replicas(reader)?;
            reader.tags()?;
            Some((
                error,
                Quorum {
                    leader,
                    epoch,
                    high_watermark,
                    voters,
                },
            ))
        })?;
        reader.tags()?;
        Some(partitions)
    })?;
    let (error, quorum) = topics.pop()?.pop()?;
    Some(if error == 0 { Ok(quorum) } else { Err(error) })
}

/// Reads fields; `None` once a length exceeds the bytes that are there.
struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    fn take(&mut self, n: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(n)?;
        self.0 = rest;
        Some(taken)
    }

    fn i16(&mut self) -> Option<i16> {
        self.take(2)?.try_into().ok().map(i16::from_be_bytes)
    }

    fn i32(&mut self) -> Option<i32> {
        self.take(4)?.try_into().ok().map(i32::from_be_bytes)
    }

    fn i64(&mut self) -> Option<i64> {
        self.take(8)?.try_into().ok().map(i64::from_be_bytes)
    }

    /// A string; a null one is read as empty.
    fn string(&mut self) -> Option<String> {
        match usize::try_from(self.i16()?) {
            Err(_) => Some(String::new()),
            Ok(size) => Some(String::from_utf8_lossy(self.take(size)?).into_owned()),
        }
    }

    /// A byte array; a null one is read as empty.
    fn bytes(&mut self) -> Option<Vec<u8>> {
        match usize::try_from(self.i32()?) {
            Err(_) => Some(Vec::new()),
            Ok(size) => self.take(size).map(<[u8]>::to_vec),
        }
    }

    /// An unsigned variable-length integer: seven bits per byte, the lowest first.
    fn varint(&mut self) -> Option<usize> {
        let mut value = 0usize;
        for shift in [0, 7, 14, 21, 28] {
            let byte = *self.take(1)?.first()?;
            value |= usize::from(byte & 0x7f) << shift;
            if byte & 0x80 == 0 {
                return Some(value);
            }
        }

        None
    }

    fn compact_string(&mut self) -> Option<String> {
        match self.varint()? {
            0 => Some(String::new()),
            size => Some(String::from_utf8_lossy(self.take(size - 1)?).into_owned()),
        }
    }

    /// Skips tagged fields.
    fn tags(&mut self) -> Option<()> {
        for _ in 0..self.varint()? {
            self.varint()?;
            let size = self.varint()?;
            self.take(size)?;
        }
        Some(())
    }

    fn array<T>(&mut self, item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        match usize::try_from(self.i32()?) {
            Err(_) => Some(Vec::new()),
            Ok(count) => self.items(count, item),
        }
    }

    fn compact_array<T>(&mut self, item: impl FnMut(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        match self.varint()? {
            0 => Some(Vec::new()),
            count => self.items(count - 1, item),
        }
    }

    /// Reads `count` items. Every item takes at least one byte, so a count above the remaining
    /// bytes is invalid.
    fn items<T>(
        &mut self,
        count: usize,
        mut item: impl FnMut(&mut Self) -> Option<T>,
    ) -> Option<Vec<T>> {
        if count > self.0.len() {
            return None;
        }
        (0..count).map(|_| item(self)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A DescribeQuorum answer by the schema: two voters, the first of which leads.
    fn a_quorum(error: i16) -> Vec<u8> {
        let mut bytes = vec![0, 0, 2, 19];
        bytes.extend_from_slice(METADATA_TOPIC.as_bytes());
        bytes.extend_from_slice(&[2, 0, 0, 0, 0]);
        bytes.extend_from_slice(&error.to_be_bytes());
        bytes.extend_from_slice(&1i32.to_be_bytes());
        bytes.extend_from_slice(&4i32.to_be_bytes());
        bytes.extend_from_slice(&77i64.to_be_bytes());
        bytes.push(3);
        for (id, fetched) in [(1i32, 5000i64), (2, -1)] {
            bytes.extend_from_slice(&id.to_be_bytes());
            bytes.extend_from_slice(&77i64.to_be_bytes());
            bytes.extend_from_slice(&fetched.to_be_bytes());
            bytes.extend_from_slice(&fetched.to_be_bytes());
            // An unknown tagged field.
            bytes.extend_from_slice(&[1, 9, 2, 0xaa, 0xbb]);
        }

        bytes.extend_from_slice(&[1, 0, 0, 0]);
        bytes
    }

    #[test]
    fn reads_a_quorum() {
        let bytes = a_quorum(0);
        let quorum = read_quorum(&mut Reader(&bytes)).unwrap().unwrap();
        assert_eq!(
            (quorum.leader, quorum.epoch, quorum.high_watermark),
            (1, 4, 77)
        );
        let voters: Vec<_> = quorum
            .voters
            .iter()
            .map(|voter| (voter.id, voter.fetched_ms))
            .collect();
        assert_eq!(voters, [(1, 5000), (2, -1)]);
        assert_eq!(read_quorum(&mut Reader(&a_quorum(6))), Some(Err(6)));
    }

    #[test]
    fn what_is_cut_short_or_counts_too_much_is_not_read() {
        let bytes = a_quorum(0);
        for end in 0..bytes.len() - 1 {
            assert_eq!(read_quorum(&mut Reader(&bytes[..end])), None, "{end}");
        }

        // A count of two billion in a few bytes.
        let lie = [0, 0, 0, 0, 0x7f, 0xff, 0xff, 0xff, 0, 0];
        assert_eq!(read_metadata(&mut Reader(&lie)), None);
        assert_eq!(read_min_isr(&mut Reader(&lie)), None);
        assert_eq!(
            read_quorum(&mut Reader(&[0, 0, 0xff, 0xff, 0xff, 0xff, 0xff, 1])),
            None
        );
    }
}
