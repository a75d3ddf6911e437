//! A minimal client for Redis and Sentinel: sends a few commands over one connection, bounded in
//! time and memory (RESP2, redis.io "Redis serialization protocol specification").

mod server;
mod session;

use std::pin::Pin;

use pointsman_base::{Secret, SecretRef};
use pointsman_config::HostPort;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};

pub use server::{Info, NO_SOURCE, ServerRole, ServerState, Source, record_library};
pub use session::Session;

use super::stream::{Wire, metered, secured, talk};
use super::{Close, Contact, Failure, Meter, Net, TrustFiles, read_secret};

/// Bytes accepted per connection. `INFO` takes about 6 kB, more with many replicas.
const SESSION_BYTES_MAX: u64 = 512 * 1024;
/// Longest line outside of bulk strings: a number, a length or an error.
const LINE_BYTES_MAX: usize = 4096;
/// Most elements of an array.
const ARRAY_MAX: usize = 1024;
/// The limits of a reply to [`ask`].
const LIMITS: Limits = Limits {
    bulk_bytes: 256 * 1024,
    depth: 4,
};

/// The limits of one reply.
#[derive(Clone, Copy)]
struct Limits {
    /// Longest bulk string.
    bulk_bytes: usize,
    /// Levels of nested arrays.
    depth: usize,
}

/// A server, and how to log in to it.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// Address of the server.
    pub address: &'a HostPort,
    /// ACL user; `None` for the default user.
    pub user: Option<&'a str>,
    /// Place of the password; `None` to connect without a login.
    pub password: Option<&'a SecretRef>,
    /// CA certificates to trust; `None` for a connection without TLS. The server's name is
    /// verified.
    pub tls: Option<&'a TrustFiles>,
}

/// Reply to a command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Reply {
    /// A status or a bulk string.
    Text(String),
    /// The server's error message, such as `NOQUORUM 1 usable Sentinels. …`.
    Error(String),
    /// An integer.
    Number(i64),
    /// A null bulk string or a null array.
    Nil,
    /// An array of replies.
    Array(Vec<Reply>),
}

/// Sends all commands at once, and returns a reply to each.
///
/// # Errors
/// The server cannot be reached, rejects the login, denies permission for a command, speaks another
/// protocol, or does not answer in time. Any other error in reply to a command is returned as
/// [`Reply::Error`].
pub async fn ask(
    contact: &mut Contact,
    net: &Net,
    login: &Login<'_>,
    commands: &[&[&str]],
) -> Result<Vec<Reply>, Failure> {
    let password = match login.password {
        Some(place) => Some(read_secret(place, contact.deadline()).await?),
        None => None,
    };
    let peer = login.address;
    let (mut wire, meter) = connect(contact, net, login, SESSION_BYTES_MAX).await?;
    let mut request = Vec::new();
    if let Some(password) = &password {
        let mut auth = vec!["AUTH"];
        auth.extend(login.user);
        auth.push(password.reveal());
        write(&mut request, &auth);
    }

    commands
        .iter()
        .for_each(|command| write(&mut request, command));
    let exchange = async {
        let failed = |error: std::io::Error| talk(&error, peer, meter.heard());
        wire.write_all(&request).await.map_err(failed)?;
        wire.flush().await.map_err(failed)?;
        let mut reader = BufReader::new(wire);
        if let Some(password) = &password {
            match read(&mut reader, peer, LIMITS).await? {
                Reply::Text(word) if word == "OK" => {}
                Reply::Error(description) => {
                    return Err(Failure::denied(format!(
                        "{peer} says: {}",
                        redact_password(&description, password)
                    )));
                }
                _ => return Err(invalid_response(peer)),
            }
        }

        let mut replies = Vec::with_capacity(commands.len());
        for _ in commands {
            let reply = read(&mut reader, peer, LIMITS).await?;
            if let Reply::Error(description) = &reply
                && is_denial(description)
            {
                return Err(Failure::denied(format!("{peer} says: {description}")));
            }
            replies.push(reply);
        }

        Ok(replies)
    };

    let asked = contact.deadline().bound(exchange).await;
    if let Some(moment) = meter.first_at() {
        contact.heard_at(moment);
    }

    asked.unwrap_or_else(|_| Err(contact.silence()))
}

/// Opens a connection, over which the server may send `bytes_max` bytes.
async fn connect(
    contact: &mut Contact,
    net: &Net,
    login: &Login<'_>,
    bytes_max: u64,
) -> Result<(Wire, Meter), Failure> {
    let trust = match login.tls {
        Some(files) => Some(net.trust(files, contact.deadline()).await?),
        None => None,
    };
    let peer = login.address;
    let stream = contact.connect(net, peer, Close::Gracefully).await?;
    let (mut wire, meter) = metered(stream, bytes_max);
    if let Some(trust) = &trust {
        wire = secured(contact, trust, peer, wire).await?;
    }

    Ok((wire, meter))
}

/// The server's error message, unless it holds the password: a server that does not know `AUTH` (a
/// Sentinel before 5.0.1, `rename-command`) quotes the unknown command with its arguments.
fn redact_password(description: &str, password: &Secret) -> String {
    if description.contains(password.reveal()) {
        "it does not know AUTH, or not with this many arguments".to_owned()
    } else {
        description.to_owned()
    }
}

/// Whether an error means that the login failed, a permission is missing, or the server has too
/// many clients.
fn is_denial(description: &str) -> bool {
    const DENIALS: [&str; 5] = [
        "NOAUTH",
        "NOPERM",
        "WRONGPASS",
        "DENIED",
        "ERR max number of clients",
    ];
    DENIALS.iter().any(|denial| description.starts_with(denial))
}

fn write(request: &mut Vec<u8>, command: &[&str]) {
    request.extend_from_slice(format!("*{}\r\n", command.len()).as_bytes());
    for word in command {
        request.extend_from_slice(format!("${}\r\n{word}\r\n", word.len()).as_bytes());
    }
}

fn invalid_response(peer: &HostPort) -> Failure {
    Failure::malformed(format!("{peer} does not answer like Redis"))
}

type Reading<'a> = Pin<Box<dyn Future<Output = Result<Reply, Failure>> + Send + 'a>>;

fn read<'a>(reader: &'a mut BufReader<Wire>, peer: &'a HostPort, limits: Limits) -> Reading<'a> {
    Box::pin(async move {
        let mut line = Vec::new();
        let mut limited = (&mut *reader).take(LINE_BYTES_MAX as u64);
        let length = limited
            .read_until(b'\n', &mut line)
            .await
            .map_err(|error| talk(&error, peer, false))?;
        if length == 0 {
            return Err(Failure::refused(format!(
                "{peer} closed the connection without an answer"
            )));
        }

        let line = line
            .strip_suffix(b"\r\n")
            .ok_or_else(|| invalid_response(peer))?;
        let (kind, rest) = line.split_first().ok_or_else(|| invalid_response(peer))?;
        let text = String::from_utf8_lossy(rest).into_owned();
        let number = || text.parse::<i64>().map_err(|_| invalid_response(peer));
        match kind {
            b'+' => Ok(Reply::Text(text)),
            b'-' => Ok(Reply::Error(text)),
            b':' => number().map(Reply::Number),
            b'$' if text == "-1" => Ok(Reply::Nil),
            b'*' if text == "-1" => Ok(Reply::Nil),
            b'$' => {
                let length = usize::try_from(number()?).map_err(|_| invalid_response(peer))?;
                if length > limits.bulk_bytes {
                    return Err(invalid_response(peer));
                }

                let mut bytes = vec![0; length + 2];
                reader
                    .read_exact(&mut bytes)
                    .await
                    .map_err(|error| talk(&error, peer, true))?;
                let bytes = bytes
                    .strip_suffix(b"\r\n")
                    .ok_or_else(|| invalid_response(peer))?;
                Ok(Reply::Text(String::from_utf8_lossy(bytes).into_owned()))
            }
            b'*' => {
                let length = usize::try_from(number()?).map_err(|_| invalid_response(peer))?;
                if length > ARRAY_MAX || limits.depth == 0 {
                    return Err(invalid_response(peer));
                }

                let mut replies = Vec::with_capacity(length);
                for _ in 0..length {
                    replies.push(
                        read(
                            reader,
                            peer,
                            Limits {
                                depth: limits.depth - 1,
                                ..limits
                            },
                        )
                        .await?,
                    );
                }

                Ok(Reply::Array(replies))
            }
            _ => Err(invalid_response(peer)),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn parse(bytes: &'static [u8]) -> Result<Reply, Failure> {
        let (mut ours, theirs) = tokio::io::duplex(4096);
        ours.write_all(bytes).await.unwrap();
        drop(ours);
        let peer = HostPort {
            host: "r".to_owned(),
            port: 6379,
        };
        let mut reader = BufReader::new(Box::new(theirs) as Wire);
        read(&mut reader, &peer, LIMITS).await
    }

    #[tokio::test]
    async fn reads_replies_and_nothing_else() {
        let text = |text: &str| Reply::Text(text.to_owned());
        assert_eq!(parse(b"+PONG\r\n").await.unwrap(), text("PONG"));
        assert_eq!(
            parse(b"-ERR x\r\n").await.unwrap(),
            Reply::Error("ERR x".to_owned())
        );
        assert_eq!(parse(b"$5\r\na\r\nbc\r\n").await.unwrap(), text("a\r\nbc"));
        assert_eq!(parse(b"$-1\r\n").await.unwrap(), Reply::Nil);
        let role = parse(b"*3\r\n$6\r\nmaster\r\n:1508\r\n*0\r\n")
            .await
            .unwrap();
        assert_eq!(
            role,
            Reply::Array(vec![
                text("master"),
                Reply::Number(1508),
                Reply::Array(Vec::new())
            ])
        );
        let malformed: [&'static [u8]; 6] = [
            b"HTTP/1.1 400 Bad Request\r\n",
            b"+no end",
            b"$999999999\r\n",
            b"*99999\r\n",
            b"*1\r\n*1\r\n*1\r\n*1\r\n*1\r\n*0\r\n",
            b"$3\r\nab",
        ];
        for bytes in malformed {
            let failure = parse(bytes).await.unwrap_err();
            assert_ne!(
                failure.class,
                super::super::FailureClass::Silent,
                "{failure}"
            );
        }

        assert!(parse(b"").await.unwrap_err().description.contains("closed"));
    }

    #[test]
    fn writes_commands() {
        let mut request = Vec::new();
        write(&mut request, &["SENTINEL", "CKQUORUM", "shop"]);
        assert_eq!(
            request,
            b"*3\r\n$8\r\nSENTINEL\r\n$8\r\nCKQUORUM\r\n$4\r\nshop\r\n"
        );
    }
}
