//! One contact with a target: its time budget, and the phases that it completed.
//!
//! One deadline bounds all phases (resolve, connect, TLS handshake, answer), so that a target that
//! is slow in each of them takes no longer than one that hangs in the first.

use std::fmt;
use std::future::Future;
use std::net::{IpAddr, SocketAddr};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Mono, Timestamp, legible_lines, show_span};
use pointsman_config::HostPort;
use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection};
use tokio::net::{TcpSocket, TcpStream};
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

use super::{Clock, Deadline, Failure, FailureClass, Net, Trust, causes, failure, not_after, show};

/// Times at which a contact completed each phase, counted from its start.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub struct Phases {
    /// Start of these phases: later than the contact's own start after a redirect.
    pub begun: Duration,
    /// The name was resolved.
    pub resolved: Option<Duration>,
    /// The TCP connection was open.
    pub connected: Option<Duration>,
    /// The TLS session was established.
    pub secured: Option<Duration>,
    /// The first byte of the answer arrived.
    pub heard: Option<Duration>,
    /// The connection was refused.
    pub refused: Option<Duration>,
}

impl Phases {
    /// Whether the target reacted at all, even by refusing the connection.
    pub fn is_answered(&self) -> bool {
        self.connected.or(self.heard).or(self.refused).is_some()
    }
}

impl Phases {
    /// Time taken by each phase, such as "connect 2ms, TLS 11ms, first byte 3ms". A name resolution
    /// of less than 1 ms is left out: the name needed no lookup.
    pub fn describe(&self) -> String {
        let mut description: Vec<String> = Vec::new();
        let mut before = self.begun;
        for (name, at, least) in [
            ("resolve", self.resolved, Duration::from_millis(1)),
            ("connect", self.connected, Duration::ZERO),
            ("TLS", self.secured, Duration::ZERO),
            ("first byte", self.heard, Duration::ZERO),
        ] {
            let Some(at) = at else { continue };
            let span = at.saturating_sub(before);
            if span >= least {
                description.push(format!("{name} {}", show(span)));
            }
            before = at;
        }

        description.join(", ")
    }
}

/// An event during a contact, shown to an operator who runs a check manually.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ContactNote {
    /// Time since the contact's start.
    pub at: Duration,
    /// Phase to which the event belongs.
    pub phase: &'static str,
    /// Description of the event.
    pub description: String,
}

/// How to close a connection.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Close {
    /// With FIN, as usual.
    Gracefully,
    /// With RST. This leaves no TIME_WAIT behind: with 30 000 checks every ten seconds these would
    /// use up all ports. HAProxy ends its checks the same way.
    Abruptly,
}

/// One contact with a target.
#[derive(Debug)]
pub struct Contact {
    started: Mono,
    budget: Duration,
    deadline: Deadline,
    connect_deadline: Deadline,
    /// The phases completed so far.
    pub phases: Phases,
    /// TLS failed because a certificate is expired or not yet valid by this machine's clock.
    pub depends_on_date: bool,
    /// The server has ended the TLS handshake with the alert `handshake_failure`.
    pub(crate) was_handshake_refused: bool,
    /// The application itself has sent a complete reply, and the result is based on it.
    pub replied: bool,
    /// The address that accepted the last connection.
    pub(crate) peer: Option<SocketAddr>,
    /// When the client certificate of the last TLS session has expired.
    identity_expired: Option<Timestamp>,
    /// Events of this contact; `None` if they are not recorded.
    notes: Option<Vec<ContactNote>>,
}

/// Most notes that one contact keeps: enough for all phases of all redirects, and for all packets.
const NOTES_MAX: usize = 200;

impl Contact {
    /// A contact that needs many round trips. The first connection gets half of the budget, but at
    /// least 2 s, so that a budget for a distant server does not delay the detection of a dead one.
    pub fn for_login(budget: Duration) -> Self {
        let contact = Self::new(budget);
        Self {
            connect_deadline: contact
                .deadline
                .within((budget / 2).max(Duration::from_secs(2))),
            ..contact
        }
    }

    /// Starts a contact, with `budget` for all of its phases.
    pub fn new(budget: Duration) -> Self {
        let started = Clock.mono();
        let deadline = Clock.deadline(budget);
        Self {
            started,
            budget,
            deadline,
            connect_deadline: deadline,
            phases: Phases::default(),
            depends_on_date: false,
            was_handshake_refused: false,
            replied: false,
            peer: None,
            identity_expired: None,
            notes: None,
        }
    }

    /// Starts a contact that keeps notes.
    pub fn noting(budget: Duration) -> Self {
        Self {
            notes: Some(Vec::new()),
            ..Self::new(budget)
        }
    }

    /// Records an event. The closure is called only if this contact keeps notes.
    pub fn note(&mut self, phase: &'static str, detail: impl FnOnce() -> String) {
        let at = self.took();
        if let Some(notes) = self.notes.as_mut().filter(|notes| notes.len() < NOTES_MAX) {
            let detail = legible_lines(&detail()).into_owned();
            notes.push(ContactNote {
                at,
                phase,
                description: detail,
            });
        }
    }

    /// The notes of this contact; empty if it kept none.
    pub fn notes(self) -> Vec<ContactNote> {
        self.notes.unwrap_or_default()
    }

    /// Time that all phases together may take.
    pub fn budget(&self) -> Duration {
        self.budget
    }

    /// When the budget is used up.
    pub fn deadline(&self) -> Deadline {
        self.deadline
    }

    /// Time since the contact's start.
    pub fn took(&self) -> Duration {
        Clock.mono().since(self.started)
    }

    /// Records when the target first sent something. Later calls change nothing.
    pub fn heard_at(&mut self, moment: Mono) {
        self.phases.heard.get_or_insert(moment.since(self.started));
    }

    /// The timeout error for this contact. It names the last phase that was completed.
    pub fn silence(&self) -> Failure {
        let budget = show_span(self.budget);
        Failure::silent(match self.phases {
            _ if self.budget.is_zero() => "no time was left to ask".to_owned(),
            Phases {
                heard: Some(after), ..
            } => {
                format!(
                    "no complete answer within {budget} (first byte after {})",
                    show(after)
                )
            }
            Phases {
                secured: Some(after),
                ..
            } => {
                format!(
                    "no answer within {budget} (TLS established after {})",
                    show(after)
                )
            }
            Phases {
                connected: Some(after),
                ..
            } => {
                format!(
                    "no answer within {budget} (connected after {})",
                    show(after)
                )
            }
            _ => format!("no connection within {budget}"),
        })
    }

    /// Recognises the rejection of an expired client certificate by a server that completes the
    /// handshake, and then answers with an HTTP status. nginx sends 400, or its own codes 495 and
    /// 496.
    ///
    /// # Errors
    /// The status is such a rejection.
    pub fn check_identity(&self, status: u16) -> Result<(), Failure> {
        match (status, self.identity_expired) {
            (400 | 401 | 403 | 495 | 496, Some(at)) => Err(Failure::denied(format!(
                "status {status}, and our client certificate expired at {at}: renew the file in \
                 `cert`"
            ))),
            _ => Ok(()),
        }
    }

    /// Waits for `work` until the budget is used up.
    ///
    /// # Errors
    /// The budget is used up.
    pub async fn bound<T>(&self, work: impl Future<Output = T>) -> Result<T, Failure> {
        self.deadline.bound(work).await.map_err(|_| self.silence())
    }

    /// Resolves a name to the addresses to try one after the other.
    ///
    /// # Errors
    /// The name cannot be resolved in time.
    pub async fn resolve(
        &mut self,
        net: &Net,
        host: &str,
        port: u16,
    ) -> Result<Addresses, Failure> {
        let addresses = net.resolve(host, port, self.deadline).await?;
        if host.parse::<IpAddr>().is_err() {
            self.phases.resolved = Some(self.took());
            self.note("resolve", || {
                let shown: Vec<String> = addresses
                    .iter()
                    .map(|address| address.ip().to_string())
                    .collect();
                format!("{host} → {}", shown.join(", "))
            });
        }

        Ok(Addresses {
            untried: addresses.into_iter(),
            failures: Vec::new(),
        })
    }

    /// Resolves a name and connects to the first of its addresses that accepts.
    ///
    /// # Errors
    /// No address accepts a connection in time.
    pub async fn connect(
        &mut self,
        net: &Net,
        to: &HostPort,
        close: Close,
    ) -> Result<TcpStream, Failure> {
        let mut addresses = self.resolve(net, &to.host, to.port).await?;
        let until = if self.phases.connected.is_some() {
            self.deadline
        } else {
            self.connect_deadline
        };
        while let Some((address, share)) = addresses.next(until) {
            match self
                .connect_to(net.source().towards(address.ip()), address, share, close)
                .await
            {
                Ok(stream) => {
                    self.phases.connected = Some(self.took());
                    self.peer = Some(address);
                    self.note("connect", || match stream.local_addr() {
                        Ok(from) => format!("to {address} from {from}"),
                        Err(_) => format!("to {address}"),
                    });
                    return Ok(stream);
                }
                Err(failure) => {
                    self.note("connect", || failure.description.clone());
                    addresses.failed(failure);
                }
            }
        }

        let failure = addresses.failure();
        if failure.class == FailureClass::Refused {
            self.phases.refused = Some(self.took());
        }

        Err(failure)
    }

    async fn connect_to(
        &self,
        source: Option<IpAddr>,
        peer: SocketAddr,
        share: Duration,
        close: Close,
    ) -> Result<TcpStream, Failure> {
        let connect = async {
            let of_connect = |error: std::io::Error| failure::of_connect(&error, peer);
            let socket = if peer.is_ipv4() {
                TcpSocket::new_v4()
            } else {
                TcpSocket::new_v6()
            };
            let socket = socket.map_err(of_connect)?;
            if close == Close::Abruptly {
                socket.set_zero_linger().map_err(of_connect)?;
            }

            if let Some(source) = source {
                socket
                    .bind((source, 0).into())
                    .map_err(|error| failure::of_source(&error, source))?;
            }

            let stream = socket.connect(peer).await.map_err(of_connect)?;

            // Requests are small and written whole, so they must not wait for an ACK (Nagle's
            // algorithm).
            stream.set_nodelay(true).map_err(of_connect)?;
            Ok(stream)
        };
        match self.deadline.within(share).bound(pin!(connect)).await {
            Ok(connected) => connected,
            Err(_) if self.deadline.over() => Err(self.silence()),
            Err(_) => Err(Failure::silent(format!(
                "no connection to {peer} within {}",
                show(share)
            ))),
        }
    }

    /// Establishes TLS over a connection.
    ///
    /// # Errors
    /// The peer does not speak TLS, its certificate is not accepted, or the budget is used up.
    pub async fn secure(
        &mut self,
        trust: &Trust,
        name: ServerName<'static>,
        peer: impl fmt::Display,
        stream: TcpStream,
    ) -> Result<TlsStream<TcpStream>, Failure> {
        self.secure_for(trust, name, peer, stream, &[]).await
    }

    /// Like [`secure`](Self::secure), and offers these protocols, the preferred one first (ALPN,
    /// RFC 7301).
    ///
    /// # Errors
    /// As for [`secure`](Self::secure).
    pub(crate) async fn secure_for(
        &mut self,
        trust: &Trust,
        name: ServerName<'static>,
        peer: impl fmt::Display,
        stream: TcpStream,
        protocols: &[&[u8]],
    ) -> Result<TlsStream<TcpStream>, Failure> {
        let mut config = trust.config();
        if !protocols.is_empty() {
            let mut own = ClientConfig::clone(&config);
            own.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
            config = Arc::new(own);
        }

        let connector = TlsConnector::from(config);
        let stream = self.bound(connector.connect(name, stream)).await?;
        let stream = stream.map_err(|error| match causes::find::<rustls::Error>(&error) {
            Some(tls) => {
                self.depends_on_date = failure::is_date_error(tls);
                self.was_handshake_refused = *tls
                    == rustls::Error::AlertReceived(rustls::AlertDescription::HandshakeFailure);
                failure::of_tls(tls, peer)
            }
            None => failure::of_talk(&error, format!("{peer} (TLS)"), false),
        })?;
        self.phases.secured = Some(self.took());
        self.identity_expired = trust.identity_expired();
        self.note("TLS", || describe_session(stream.get_ref().1));
        Ok(stream)
    }
}

/// The addresses of a name. One that answers is enough.
#[derive(Debug)]
pub struct Addresses {
    untried: std::vec::IntoIter<SocketAddr>,
    failures: Vec<Failure>,
}

impl Addresses {
    /// The next address to try, and how long to wait for it. Each gets an equal share of the time
    /// left, so that a silent address does not keep a working one from being tried.
    pub fn next(&mut self, deadline: Deadline) -> Option<(SocketAddr, Duration)> {
        let share = deadline.left() / u32::try_from(self.untried.len()).unwrap_or(u32::MAX).max(1);
        Some((self.untried.next()?, share))
    }

    /// Records why the address tried last did not answer.
    pub fn failed(&mut self, failure: Failure) {
        self.failures.push(failure);
    }

    /// Why none of the addresses answered.
    pub fn failure(self) -> Failure {
        // A failure of the target is more informative than a local one, such as missing IPv6.
        let concerns_target = |failure: &Failure| failure.class != FailureClass::Unmeasured;
        let more_informative = |chosen, next| {
            if !concerns_target(&chosen) && concerns_target(&next) {
                next
            } else {
                chosen
            }
        };

        let chosen = self.failures.into_iter().reduce(more_informative);
        chosen.unwrap_or_else(|| Failure::unmeasured("the name has no address"))
    }
}

/// What the TLS session negotiated, and when the server's certificate expires.
fn describe_session(session: &ClientConnection) -> String {
    let version = session
        .protocol_version()
        .and_then(|version| Some(version.as_str()?.replace('_', ".")));
    let suite = session
        .negotiated_cipher_suite()
        .and_then(|suite| suite.suite().as_str().map(str::to_owned));
    let protocol = session
        .alpn_protocol()
        .map(|name| String::from_utf8_lossy(name).into_owned());
    let end = session
        .peer_certificates()
        .and_then(|chain| not_after(chain.first()?));
    let certificate = end.map(|end| format!("certificate until {end}"));
    [version, suite, protocol, certificate]
        .into_iter()
        .flatten()
        .collect::<Vec<_>>()
        .join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(host: &str, port: u16) -> HostPort {
        HostPort {
            host: host.to_owned(),
            port,
        }
    }

    #[tokio::test]
    async fn timeout_names_the_last_phase() {
        let net = Net::new();
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let mut contact = Contact::new(Duration::from_millis(100));
        let stream = contact
            .connect(&net, &at("127.0.0.1", port), Close::Gracefully)
            .await
            .unwrap();
        let failure = contact
            .bound(std::future::pending::<()>())
            .await
            .unwrap_err();
        assert_eq!(failure.class, FailureClass::Silent);
        assert!(
            failure
                .description
                .starts_with("no answer within 100ms (connected after "),
            "{failure}"
        );
        assert_eq!(
            Contact::new(Duration::ZERO).silence().description,
            "no time was left to ask"
        );
        drop(stream);

        drop(listener);
        let mut contact = Contact::new(Duration::from_secs(2));
        let failure = contact
            .connect(&net, &at("127.0.0.1", port), Close::Abruptly)
            .await
            .unwrap_err();
        assert_eq!(
            failure,
            Failure::refused(format!("connection refused by 127.0.0.1:{port}"))
        );
    }

    #[tokio::test]
    async fn tries_every_address_of_a_name() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let net = Net::new();
        let connect = async |addresses: [&str; 2]| {
            net.resolver().remember(
                "both.example",
                &addresses.map(|address| address.parse().unwrap()),
            );
            let mut contact = Contact::new(Duration::from_secs(2));
            contact
                .connect(&net, &at("both.example", port), Close::Gracefully)
                .await
        };

        // One address refuses or has no route from here, and the other answers.
        assert!(connect(["127.0.0.9", "127.0.0.1"]).await.is_ok());
        assert!(connect(["255.255.255.255", "127.0.0.1"]).await.is_ok());

        // No address answers: the target's failure is reported rather than this machine's.
        let failure = connect(["255.255.255.255", "127.0.0.9"]).await.unwrap_err();
        assert_eq!(
            failure,
            Failure::refused(format!("connection refused by 127.0.0.9:{port}"))
        );
        let failure = connect(["255.255.255.255", "255.255.255.255"])
            .await
            .unwrap_err();
        assert_eq!(failure.class, FailureClass::Unmeasured);
    }
}
