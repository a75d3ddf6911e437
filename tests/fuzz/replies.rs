//! Fuzz targets for the replies of databases and brokers. The first byte chooses the client, and a
//! server on loopback sends the rest, so the logins and the framing are covered too.

use std::time::Duration;

use pointsman_base::Secret;
use pointsman_cluster::{GtidSet, Offsets};
use pointsman_config::{HostPort, KafkaMechanism, Level};
use pointsman_io::bson::Document;
use pointsman_io::{Contact, Net, amqp, cql, grpc, kafka, mongodb, mysql, redis};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpListener;
use tokio::runtime::{Builder, Runtime};

/// The server closes after its reply, so no client has a reason to wait.
const PATIENCE: Duration = Duration::from_secs(15);

thread_local! {
    static SERVER: (TcpListener, Runtime) = {
        let runtime = Builder::new_current_thread().enable_all().build().unwrap();
        (runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap(), runtime)
    };
}

/// Returns whether the client has understood the whole conversation.
fn replay(
    reply: &[u8],
    client: impl AsyncFnOnce(&mut Contact, &Net, &HostPort) -> Option<()>,
) -> bool {
    SERVER.with(|(listener, runtime)| {
        let address = HostPort {
            host: "127.0.0.1".to_owned(),
            port: listener.local_addr().unwrap().port(),
        };
        let server = async {
            let (mut stream, _) = listener.accept().await.unwrap();
            let _ = stream.write_all(reply).await;
            let _ = stream.shutdown().await;
            stream
        };
        runtime.block_on(async {
            let mut contact = Contact::new(PATIENCE);
            let net = Net::new();
            let (understood, _stream) = tokio::join!(client(&mut contact, &net, &address), server);
            assert!(!contact.deadline().over(), "the client hangs");
            understood.is_some()
        })
    })
}

/// MySQL, Redis, MongoDB, Cassandra, and the values within replies.
pub fn database(input: &[u8]) -> bool {
    let Some((client, reply)) = input.split_first() else {
        return false;
    };

    let tls = None;
    let user = "a";
    let password = &Secret::new("b");
    match client % 5 {
        0 => replay(reply, async |contact, net, address| {
            let login = mysql::Login {
                address,
                user,
                password: None,
                tls,
            };
            mysql::Session::open(contact, net, &login)
                .await
                .ok()?
                .named(contact, "SELECT")
                .await
                .ok()
                .map(drop)
        }),
        1 => replay(reply, async |contact, net, address| {
            let login = redis::Login {
                address,
                user: None,
                password: None,
                tls,
            };
            redis::ask(contact, net, &login, &[&["INFO"], &["ROLE"]])
                .await
                .ok()
                .map(drop)
        }),
        2 => replay(reply, async |contact, net, address| {
            let mut session = mongodb::Session::open(contact, net, address, tls)
                .await
                .ok()?;
            session
                .command(contact, "admin", Document::default())
                .await
                .ok()?
                .encode();
            let login = mongodb::Login {
                user: Some(user),
                password: Some(password),
                database: "admin",
                mechanism: None,
            };
            assert!(
                session.log_in(contact, &login, &[]).await.is_err(),
                "a recording cannot know the nonce"
            );
            Some(())
        }),
        3 => replay(reply, async |contact, net, address| {
            let target = cql::Target {
                address,
                tls,
                plain: Some((user, password)),
            };
            let cql::Login::In(mut session) = cql::log_in(contact, net, target).await.ok()? else {
                return None;
            };

            session
                .ask(contact, &[("SELECT", Level::One); 2])
                .await
                .ok()
                .map(drop)
        }),
        _ => value(reply),
    }
}

fn value(bytes: &[u8]) -> bool {
    let text = String::from_utf8_lossy(bytes);
    let (one, other) = text.split_once('|').unwrap_or((&text, &text));
    let mut is_read = Document::decode(bytes).is_some()
        | cql::elements(bytes, 2).is_some()
        | grpc::message(bytes).and_then(grpc::fields).is_some();
    for read in [GtidSet::mysql, GtidSet::mariadb] {
        if let Some((one, other)) = read(one).zip(read(other)) {
            assert!(one.lacks(&other) <= other.count());
            assert_eq!(one.and(other.clone()).lacks(&other), 0);
            is_read = true;
        }
    }

    is_read
        | Offsets::parse(one)
            .zip(Offsets::parse(other))
            .and_then(|(one, other)| one.lacks(&other))
            .is_some()
}

/// RabbitMQ, and Kafka with each kind of login.
pub fn broker(input: &[u8]) -> bool {
    let Some((client, reply)) = input.split_first() else {
        return false;
    };

    let tls = None;
    let user = "a";
    let password = &Secret::new("b");
    replay(reply, async |contact, net, address| {
        let mechanism = match client % 4 {
            0 => {
                let target = amqp::Target {
                    address,
                    tls,
                    user,
                    password,
                    vhost: "/",
                    queue: "q",
                };
                return amqp::publish(contact, net, target).await.ok().map(drop);
            }
            1 => None,
            2 => Some(KafkaMechanism::Plain),
            _ => Some(KafkaMechanism::ScramSha256),
        };

        let login = mechanism.map(|mechanism| kafka::Login {
            mechanism,
            user,
            password,
        });
        let mut broker = kafka::Broker::connect(
            contact,
            net,
            kafka::Target {
                address,
                tls,
                login,
            },
        )
        .await
        .ok()?;
        let metadata = broker.metadata().await;
        let min_isr = broker.min_isr(&["t"]).await;
        metadata
            .and(min_isr)
            .and(broker.quorum().await)
            .ok()
            .map(drop)
    })
}
