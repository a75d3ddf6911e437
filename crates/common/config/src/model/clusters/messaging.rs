//! Message brokers: RabbitMQ, Kafka, NATS.

use std::time::Duration;

use pointsman_base::SecretRef;

use super::{Access, LostMax};

/// How to probe RabbitMQ.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct RabbitmqOptions {
    /// TLS, user and password of the management API; user and password are also those of AMQP.
    pub access: Access,
    /// Only queues of this virtual host count.
    pub vhost: Option<String>,
    /// Only queues with these names count; a name that ends in `*` stands for all that begin so.
    pub queues: Vec<String>,
    /// How many of these queues may be lost.
    pub parts_lost_max: LostMax,
    /// The queue that the linearizable probe publishes to; without it there is no such probe.
    pub publish: Option<RabbitmqPublish>,
}

/// A quorum queue that a message is published to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RabbitmqPublish {
    /// The queue's name.
    pub queue: String,
    /// The queue's virtual host.
    pub vhost: String,
    /// AMQP port, on the host of the management API.
    pub port: u16,
    /// Whether AMQP is spoken over TLS.
    pub tls: bool,
    /// Time allowed for a publish with its confirmation.
    pub timeout: Duration,
}

/// How to probe Kafka.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct KafkaOptions {
    /// CA certificates to trust over TLS; user and password for SASL.
    pub access: Access,
    /// SASL mechanism of the login.
    pub mechanism: KafkaMechanism,
    /// Whether to connect over TLS.
    pub tls: bool,
    /// Only these topics count; a name that ends in `*` stands for all that begin so.
    pub topics: Vec<String>,
    /// How many partitions of these topics may be lost.
    pub parts_lost_max: LostMax,
}

/// SASL mechanism of a login to Kafka.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Serialize, serde::Deserialize)]
pub enum KafkaMechanism {
    /// SASL/PLAIN: the password itself is sent.
    #[default]
    #[serde(rename = "plain")]
    Plain,
    /// SASL/SCRAM-SHA-256.
    #[serde(rename = "scram_sha_256")]
    ScramSha256,
    /// SASL/SCRAM-SHA-512.
    #[serde(rename = "scram_sha_512")]
    ScramSha512,
}

impl KafkaMechanism {
    /// The name in IANA's registry of SASL mechanisms.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Plain => "PLAIN",
            Self::ScramSha256 => "SCRAM-SHA-256",
            Self::ScramSha512 => "SCRAM-SHA-512",
        }
    }
}

/// How to probe NATS JetStream servers.
#[derive(Clone, PartialEq, Debug, Default)]
pub struct NatsOptions {
    /// TLS of the monitoring port.
    pub access: Access,
    /// Time allowed for the linearizable probe.
    pub linearizable_timeout: Duration,
    /// Where the linearizable probe publishes to; without it there is no such probe.
    pub publish: Option<NatsPublish>,
    /// How many replicated streams may be lost; without it streams are not checked.
    pub streams_lost_max: Option<LostMax>,
}

/// Where to publish a message that a majority must store.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NatsPublish {
    /// A subject of a replicated stream.
    pub subject: String,
    /// The client port of every server.
    pub port: u16,
    /// The user that publishes.
    pub user: Option<String>,
    /// That user's password.
    pub password: Option<SecretRef>,
    /// A token instead of user and password.
    pub token: Option<SecretRef>,
    /// Whether the client port speaks TLS; it trusts the CA certificates of the monitoring port's
    /// TLS.
    pub tls: NatsTls,
}

/// When TLS begins on a client port of NATS.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, serde::Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NatsTls {
    /// Never.
    #[default]
    None,
    /// After the server's `INFO`, which it sends in clear text.
    AfterInfo,
    /// With the first byte (`handshake_first`).
    First,
}
