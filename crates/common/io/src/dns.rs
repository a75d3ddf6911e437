//! A DNS client that asks one server one question, over UDP, and over TCP where UDP is not enough.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::time::Duration;

use pointsman_config::HostPort;
use pointsman_wire::{Message, Name, RecordType, ask};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpStream, UdpSocket};

use super::{Clock, Close, Contact, Deadline, Failure, Net};
use crate::failure;

/// Payload size announced for UDP: it fits into one packet on any path (DNS flag day 2020).
const PAYLOAD: u16 = 1232;
/// How long to wait for an answer over UDP before trying TCP.
const DATAGRAM_WAIT: Duration = Duration::from_secs(2);
/// Resolvers used from the system's configuration, as many as resolv.conf(5) allows.
const RESOLVERS_MAX: usize = 3;
/// How often a check sends its question over UDP to one address.
const SENDS_MAX: u32 = 3;
const RECURSION_DESIRED: u8 = 1;
/// Flags of a message (RFC 1035 §4.1.1).
const RESPONSE: u16 = 1 << 15;
const TRUNCATED: u16 = 1 << 9;

/// Asks one server one question: once over UDP, and once over TCP if that brings no complete
/// answer.
///
/// # Errors
/// A description: no valid answer in time.
pub async fn ask_server(
    server: SocketAddr,
    name: &Name,
    rtype: RecordType,
    recursion: bool,
    deadline: Deadline,
) -> Result<Message, String> {
    let id = random_id()?;
    let mut query = ask(id, name, rtype, Some(PAYLOAD));
    if recursion {
        query[2] |= RECURSION_DESIRED;
    }

    let fits = |message: &Message| is_answer(message, id, name, rtype);
    let late = |_| format!("{server} does not answer in time");
    match deadline
        .within(DATAGRAM_WAIT)
        .bound(datagram(server, &query, fits))
        .await
    {
        Ok(Ok(message)) if message.flags & TRUNCATED == 0 => return Ok(message),
        // Truncated, lost, or blocked by a middlebox: ask over TCP.
        _ => {}
    }

    let connected = deadline
        .bound(TcpStream::connect(server))
        .await
        .map_err(late)?;
    let connection = connected.map_err(|why| format!("{server}: {why}"))?;
    let answer = deadline
        .bound(stream(connection, &query))
        .await
        .map_err(late)?;
    let message = answer.map_err(|why| format!("{server}: {why}"))?;
    if fits(&message) {
        Ok(message)
    } else {
        Err(format!(
            "{server} sends a response that does not match the query"
        ))
    }
}

/// Why a server did not answer an update message.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum SendError {
    /// The message was not sent.
    Before(String),
    /// The message was sent and may have arrived.
    After(String),
}

/// Sends a message over TCP and returns the raw response.
///
/// # Errors
/// There is no response in time.
pub async fn send_message(
    server: SocketAddr,
    message: &[u8],
    deadline: Deadline,
) -> Result<Vec<u8>, SendError> {
    let before = |why: String| SendError::Before(format!("{server}: {why}"));
    let length =
        u16::try_from(message.len()).map_err(|_| before("the message is too long".to_owned()))?;
    let connected = deadline.bound(TcpStream::connect(server)).await;
    let connected = connected.map_err(|_| before("no connection in time".to_owned()))?;
    let mut connection = connected.map_err(|why| before(why.to_string()))?;
    let talk = async {
        connection
            .write_all(&[&length.to_be_bytes()[..], message].concat())
            .await?;
        let length = connection.read_u16().await?;
        let mut answer = vec![0; usize::from(length)];
        connection.read_exact(&mut answer).await.map(|_| answer)
    };

    let after =
        |why: String| SendError::After(format!("{server} accepted the message, and then: {why}"));
    let answer = deadline
        .bound(talk)
        .await
        .map_err(|_| after("no answer in time".to_owned()))?;
    answer.map_err(|why| after(why.to_string()))
}

/// The answer to a check's question, and the transport that brought it.
#[derive(Debug)]
pub struct Answered {
    /// The DNS message.
    pub message: Message,
    /// The answer was truncated over UDP, and was then fetched over TCP.
    pub over_tcp: bool,
}

/// Asks one server one question for a check: over UDP, and over TCP only if the answer was
/// truncated, as resolvers do. Since a datagram may be lost, the question is sent up to three
/// times.
///
/// # Errors
/// No answer to the question in time, or the network reports that nothing listens at that address.
pub async fn query(
    contact: &mut Contact,
    net: &Net,
    server: &HostPort,
    (name, rtype): (&Name, RecordType),
    recursion: bool,
) -> Result<Answered, Failure> {
    let mut addresses = contact.resolve(net, &server.host, server.port).await?;
    let id = random_id().map_err(Failure::unmeasured)?;
    let mut query = ask(id, name, rtype, Some(PAYLOAD));
    if recursion {
        query[2] |= RECURSION_DESIRED;
    }

    let question = (id, name, rtype);
    while let Some((address, share)) = addresses.next(contact.deadline()) {
        let source = net.source().towards(address.ip());
        match query_over_udp(contact, (source, address), share, &query, question).await {
            Ok(message) if message.flags & TRUNCATED == 0 => {
                return Ok(Answered {
                    message,
                    over_tcp: false,
                });
            }
            Ok(_) => {
                contact.note("hear", || "truncated: retrying over TCP".to_owned());
                return query_over_tcp(contact, net, server, &query, question).await;
            }
            Err(failure) => {
                contact.note("ask", || failure.description.clone());
                addresses.failed(failure);
            }
        }
    }

    Err(addresses.failure())
}

async fn query_over_udp(
    contact: &mut Contact,
    (source, address): (Option<IpAddr>, SocketAddr),
    share: Duration,
    query: &[u8],
    (id, name, rtype): (u16, &Name, RecordType),
) -> Result<Message, Failure> {
    let any: IpAddr = match address {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let of_connect = |why: std::io::Error| failure::of_connect(&why, address);
    let socket = UdpSocket::bind((source.unwrap_or(any), 0))
        .await
        .map_err(|why| match source {
            Some(source) => failure::of_source(&why, source),
            None => of_connect(why),
        })?;
    socket.connect(address).await.map_err(of_connect)?;
    let until = contact.deadline().within(share);
    let mut octets = [0; PAYLOAD as usize];
    for turn in 1..=SENDS_MAX {
        socket.send(query).await.map_err(of_connect)?;
        contact.note("ask", || match socket.local_addr() {
            Ok(from) => format!("{address} from {from} over UDP: {name} {rtype}"),
            Err(_) => format!("{address} over UDP: {name} {rtype}"),
        });
        let end = if turn == SENDS_MAX {
            until
        } else {
            until.within(share / SENDS_MAX)
        };
        while let Ok(received) = end.bound(socket.recv(&mut octets)).await {
            let length = received.map_err(of_connect)?;
            match Message::read(&octets[..length]) {
                Ok(message) if is_answer(&message, id, name, rtype) => {
                    contact.heard_at(Clock.mono());
                    return Ok(message);
                }
                // Not an answer to this question: a spoofed packet, or a server that does not speak
                // DNS.
                _ => contact.note("hear", || {
                    format!("{length} bytes that do not answer this query")
                }),
            }
        }
    }

    Err(Failure::silent(format!(
        "no answer from {address} to {SENDS_MAX} queries over UDP"
    )))
}

async fn query_over_tcp(
    contact: &mut Contact,
    net: &Net,
    server: &HostPort,
    query: &[u8],
    (id, name, rtype): (u16, &Name, RecordType),
) -> Result<Answered, Failure> {
    let connection = contact.connect(net, server, Close::Abruptly).await?;
    let answer = contact.bound(stream(connection, query)).await?;
    let message = answer.map_err(|why| Failure::malformed(format!("{server} over TCP: {why}")))?;
    if !is_answer(&message, id, name, rtype) {
        return Err(Failure::malformed(format!(
            "{server} sends a response that does not match the query over TCP"
        )));
    }

    Ok(Answered {
        message,
        over_tcp: true,
    })
}

fn random_id() -> Result<u16, String> {
    let random = ring::rand::generate::<[u8; 2]>(&ring::rand::SystemRandom::new());
    Ok(u16::from_ne_bytes(
        random.map_err(|_| "no random octets".to_owned())?.expose(),
    ))
}

fn is_answer(message: &Message, id: u16, name: &Name, rtype: RecordType) -> bool {
    message.id == id
        && message.flags & RESPONSE != 0
        && message
            .questions
            .iter()
            .any(|(owner, asked, _)| owner.eq_ignore_ascii_case(name.as_wire()) && *asked == rtype)
}

async fn datagram(
    server: SocketAddr,
    query: &[u8],
    fits: impl Fn(&Message) -> bool,
) -> std::io::Result<Message> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };

    // The socket is connected so that the kernel drops packets from other addresses.
    let socket = UdpSocket::bind((any, 0)).await?;
    socket.connect(server).await?;
    socket.send(query).await?;
    let mut octets = [0; PAYLOAD as usize];
    loop {
        let length = socket.recv(&mut octets).await?;
        match Message::read(&octets[..length]) {
            Ok(message) if fits(&message) => return Ok(message),
            // A spoofed packet, or a late answer to an earlier question from the same port.
            _ => {}
        }
    }
}

async fn stream(mut stream: TcpStream, query: &[u8]) -> Result<Message, String> {
    let description = |why: std::io::Error| why.to_string();
    let length = u16::try_from(query.len()).expect("a question has a few hundred octets");
    let framed = [&length.to_be_bytes()[..], query].concat();
    stream.write_all(&framed).await.map_err(description)?;
    let length = stream.read_u16().await.map_err(description)?;
    let mut octets = vec![0; usize::from(length)];
    stream.read_exact(&mut octets).await.map_err(description)?;
    Message::read(&octets)
}

/// The resolvers configured on this system (resolv.conf(5)); empty if there are none.
pub fn system_resolvers() -> Vec<SocketAddr> {
    resolvers(&std::fs::read_to_string("/etc/resolv.conf").unwrap_or_default())
}

/// The resolvers that a text in the format of resolv.conf(5) names.
pub fn resolvers(text: &str) -> Vec<SocketAddr> {
    let servers = text.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        (words.next() == Some("nameserver"))
            .then(|| words.next()?.parse::<IpAddr>().ok())
            .flatten()
    });
    servers
        .take(RESOLVERS_MAX)
        .map(|address| (address, 53).into())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_the_systems_resolvers() {
        let text = "# by hand\nsearch example\nnameserver 192.0.2.1\nnameserver  ::1 \n\
                    nameserver x\n\
                    options ndots:2\n";
        assert_eq!(
            resolvers(text),
            ["192.0.2.1:53".parse().unwrap(), "[::1]:53".parse().unwrap()]
        );
        assert!(resolvers("").is_empty());
    }

    #[tokio::test]
    async fn a_silent_address_does_not_hide_one_that_answers() {
        let server = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let port = server.local_addr().unwrap().port();
        let _silent = UdpSocket::bind(("127.0.0.9", port)).await.unwrap();
        tokio::spawn(async move {
            let mut octets = [0; PAYLOAD as usize];
            while let Ok((length, peer)) = server.recv_from(&mut octets).await {
                octets[2] |= (RESPONSE >> 8) as u8;
                let _ = server.send_to(&octets[..length], peer).await;
            }
        });
        let net = Net::new();
        let name = Name::parse("www.example.com").unwrap();
        let server = HostPort {
            host: "both.example".to_owned(),
            port,
        };
        let asked = async |addresses: [&str; 2]| {
            net.resolver().remember(
                "both.example",
                &addresses.map(|address| address.parse().unwrap()),
            );
            let mut contact = Contact::new(Duration::from_secs(2));
            query(&mut contact, &net, &server, (&name, RecordType::A), false).await
        };

        // One address is silent or has no route from here, and the other answers.
        for dead in ["127.0.0.9", "255.255.255.255"] {
            assert!(
                !asked([dead, "127.0.0.1"]).await.unwrap().over_tcp,
                "{dead}"
            );
        }

        let failure = asked(["255.255.255.255", "127.0.0.9"]).await.unwrap_err();
        assert_eq!(
            failure.description,
            format!("no answer from 127.0.0.9:{port} to 3 queries over UDP")
        );
    }
}
