//! A Kafka topic: writes commands to it, and reads them from each of its partitions.

use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use pointsman_base::{Timestamp, stable_hash};
use pointsman_config::{KafkaMechanism, KafkaTopic};
use pointsman_io::{Clock, Net, TrustFiles, read_secret};
use rskafka::BackoffConfig;
use rskafka::chrono::{DateTime, Utc};
use rskafka::client::error::{Error, ProtocolError, RequestError};
use rskafka::client::partition::{Compression, OffsetAt, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder, Credentials, SaslConfig};
use rskafka::record::{Record, RecordAndOffset};

use super::command::Message;

/// How long one request may take, with its retries.
const REQUEST_MAX: Duration = Duration::from_secs(5);
/// Time for pauses between the library's own attempts, which it makes on two levels. Callers try
/// again anyway, and say why.
const RETRIES_MAX: Duration = Duration::from_millis(300);
/// How long a broker waits for a message before it says that there is none.
const QUIET_MAX: Duration = Duration::from_secs(1);
/// The maximum number of octets in one fetch.
const READ_MAX: i32 = 4 << 20;

/// A connection to the brokers of a topic.
pub(super) struct Topic {
    client: Client,
    name: String,
    /// The numbers of its partitions; there is at least one.
    pub partitions: Vec<i32>,
}

/// The message at one offset of a partition, or the reason why it is unreadable.
pub(super) struct Found {
    pub offset: i64,
    pub message: Result<Message, String>,
}

/// Where to begin to read a partition.
#[derive(Clone, Copy, Debug)]
pub(super) enum From {
    /// At the first message that was written at or after this time.
    Time(Timestamp),
    /// At this offset.
    Offset(i64),
}

/// A partition, and how far it was read.
pub(super) struct Reader {
    client: PartitionClient,
    pub next: i64,
}

impl Topic {
    /// Connects through the broker that answers first. The library would try the brokers in turn,
    /// without a time limit for each.
    pub async fn connect(net: &Net, kafka: &KafkaTopic) -> Result<Self, String> {
        let attempts = kafka
            .brokers
            .iter()
            .map(|broker| Self::connect_through(net, kafka, broker.to_string()));
        let mut attempts = attempts.collect::<FuturesUnordered<_>>();
        let mut first_error = None;
        while let Some(attempt) = attempts.next().await {
            match attempt {
                Ok(topic) => return Ok(topic),
                Err(error) => first_error = first_error.or(Some(error)),
            }
        }

        Err(first_error.unwrap_or_else(|| "Kafka: no broker is configured".to_owned()))
    }

    async fn connect_through(
        net: &Net,
        kafka: &KafkaTopic,
        broker: String,
    ) -> Result<Self, String> {
        bound(async {
            let mut builder = ClientBuilder::new(vec![broker])
                .client_id("pointsman")
                .backoff_config(BackoffConfig {
                    init_backoff: Duration::from_millis(50),
                    max_backoff: RETRIES_MAX,
                    base: 2.0,
                    deadline: Some(RETRIES_MAX),
                });
            let deadline = Clock.deadline(REQUEST_MAX);
            if let Some(tls) = &kafka.tls {
                let files = TrustFiles {
                    ca: tls.ca.clone(),
                    identity: tls.identity.clone(),
                };
                let trust = net
                    .trust(&files, deadline)
                    .await
                    .map_err(|why| why.description)?;
                builder = builder.tls_config(trust.config());
            }

            if let Some(login) = &kafka.login {
                let password = read_secret(&login.password, deadline)
                    .await
                    .map_err(|why| why.description)?;
                let shown = Credentials::new(login.user.clone(), password.reveal().to_owned());
                builder = builder.sasl_config(match login.mechanism {
                    KafkaMechanism::Plain => SaslConfig::Plain(shown),
                    KafkaMechanism::ScramSha256 => SaslConfig::ScramSha256(shown),
                    KafkaMechanism::ScramSha512 => SaslConfig::ScramSha512(shown),
                });
            }

            let client = builder.build().await.map_err(|why| describe_error(&why))?;
            let topics = client
                .list_topics()
                .await
                .map_err(|why| describe_error(&why))?;
            let topic = topics
                .into_iter()
                .find(|topic| topic.name == kafka.topic && !topic.partitions.is_empty());
            let topic = topic.ok_or_else(|| format!("there is no topic `{}`", kafka.topic))?;
            Ok(Self {
                client,
                name: topic.name,
                partitions: topic.partitions.into_iter().collect(),
            })
        })
        .await
    }

    async fn partition(&self, number: i32) -> Result<PartitionClient, String> {
        let client = self
            .client
            .partition_client(&self.name, number, UnknownTopicHandling::Error);
        client.await.map_err(|why| describe_error(&why))
    }

    /// Returns once all replicas that are in sync have the message. It may be there after an error,
    /// or twice.
    pub async fn send(&self, message: &Message, now: Timestamp) -> Result<(), String> {
        let at = stable_hash(&message.key) % self.partitions.len() as u64;
        let record = Record {
            key: Some(message.key.clone()),
            value: Some(message.body.clone()),
            headers: message.headers.clone(),
            timestamp: moment(now),
        };
        bound(async {
            let partition = self.partition(self.partitions[at as usize]).await?;
            partition
                .produce(vec![record], Compression::NoCompression)
                .await
                .map_err(|why| describe_error(&why))
        })
        .await
        .map(drop)
    }

    /// Begins to read a partition.
    pub async fn read(&self, number: i32, from: From) -> Result<Reader, String> {
        bound(async {
            let client = self.partition(number).await?;
            let offset = async |at| {
                client
                    .get_offset(at)
                    .await
                    .map_err(|why| describe_error(&why))
            };
            let next = match from {
                From::Offset(next) => next,
                From::Time(time) => match offset(OffsetAt::Timestamp(moment(time))).await? {
                    // No message is that recent.
                    ..0 => offset(OffsetAt::Latest).await?,
                    next => next,
                },
            };

            Ok(Reader { client, next })
        })
        .await
    }
}

impl Reader {
    /// The next messages, or none if there were none for a while.
    pub async fn next(&mut self) -> Result<Vec<Found>, String> {
        let mut fetched = self.fetch(READ_MAX).await?;
        if fetched.as_ref().is_err_and(is_unreadable) {
            // One unreadable batch fails the whole fetch. With a limit that no batch fits into, the
            // broker returns only the first batch.
            fetched = self.fetch(1).await?;
        }

        match fetched {
            Ok((records, _)) => {
                let found: Vec<Found> = records
                    .into_iter()
                    .map(|found| {
                        let Record {
                            key,
                            value,
                            headers,
                            ..
                        } = found.record;
                        let key = key.unwrap_or_default();
                        let body = value.unwrap_or_default();
                        Found {
                            offset: found.offset,
                            message: Ok(Message { key, headers, body }),
                        }
                    })
                    .collect();
                self.next = found.last().map_or(self.next, |last| last.offset + 1);
                Ok(found)
            }
            // Old messages were deleted, or the topic was recreated.
            Err(Error::ServerError {
                protocol_error: ProtocolError::OffsetOutOfRange,
                ..
            }) => {
                let first = self.client.get_offset(OffsetAt::Earliest);
                self.next =
                    bound(async { first.await.map_err(|why| describe_error(&why)) }).await?;
                Ok(Vec::new())
            }
            Err(why) if is_unreadable(&why) => {
                let offset = self.next;
                self.next += 1;
                Ok(vec![Found {
                    offset,
                    message: Err(describe_error(&why)),
                }])
            }
            Err(why) => Err(describe_error(&why)),
        }
    }

    async fn fetch(
        &self,
        octets: i32,
    ) -> Result<Result<(Vec<RecordAndOffset>, i64), Error>, String> {
        let wait = i32::try_from(QUIET_MAX.as_millis()).unwrap_or(i32::MAX);
        // The library treats the limit as exclusive.
        bound(async {
            Ok(self
                .client
                .fetch_records(self.next, 1..octets + 1, wait)
                .await)
        })
        .await
    }
}

/// Whether the messages themselves are at fault, for example because of an unsupported compression.
fn is_unreadable(why: &Error) -> bool {
    match why {
        Error::Request(why) => {
            matches!(
                why,
                RequestError::ReadError(_) | RequestError::ReadVersionedError(_)
            )
        }
        // The library uses the same error for invalid broker metadata.
        Error::InvalidResponse(why) => why.to_lowercase().contains("timestamp"),
        _ => false,
    }
}

/// Adds a timeout, because the library waits for an unresponsive broker for as long as TCP does.
async fn bound<T>(asked: impl Future<Output = Result<T, String>>) -> Result<T, String> {
    let answer = tokio::time::timeout(REQUEST_MAX, asked).await;
    answer
        .unwrap_or_else(|_| Err("no answer in time".to_owned()))
        .map_err(|why| format!("Kafka: {why}"))
}

fn moment(at: Timestamp) -> DateTime<Utc> {
    DateTime::from_timestamp_millis(at.as_millisecond()).unwrap_or_default()
}

fn describe_error(error: &Error) -> String {
    let mut inner: &dyn std::error::Error = error;
    while let Some(source) = inner.source() {
        inner = source;
    }

    match inner.downcast_ref() {
        Some(Error::ServerError { protocol_error, .. }) => protocol_error.to_string(),
        // Retries hide the reason in their text.
        _ => inner
            .to_string()
            .rsplit("Source: ")
            .next()
            .unwrap_or_default()
            .to_owned(),
    }
}
