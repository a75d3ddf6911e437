//! A minimal client for MySQL and MariaDB: short sessions with a few text queries, bounded in time
//! and memory. They end when dropped.
//!
//! Supported parts of the protocol (MySQL Internals, "Client/Server Protocol"): handshake v10, TLS
//! before any credential is sent, `mysql_native_password`, `caching_sha2_password`, and `COM_QUERY`
//! with text results. The full exchange of `caching_sha2_password` sends the password itself, so it
//! is only done over TLS; without TLS the login works only while the server has the password in its
//! cache. Compression, prepared statements and file transfers are not supported.
//!
//! ```text
//! greeting → [SSL request → TLS] → login → { auth switch → answer | more data → answer }* → OK
//!                                                                                         ↘ ERR
//! ```

mod server;
mod waits;

use std::collections::BTreeMap;
use std::fmt;
use std::io;

use futures_util::FutureExt as _;
use ring::digest::{Context, Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA256};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

pub use server::{Product, ServerRole, ServerState, Source};
pub use waits::Running;

use pointsman_base::{Secret, SecretRef};
use pointsman_config::HostPort;

use super::stream::{Wire, metered, secured, talk};
use super::{Close, Contact, Failure, Meter, Net, TrustFiles, read_secret};
use crate::Ending;
use crate::passwords::UntriedPasswords;

/// The error for a wrong user or password.
const ACCESS_DENIED: u16 = 1045;

/// Bytes accepted for the login, and for each answer.
const ANSWER_BYTES_MAX: u64 = 1024 * 1024;
/// Longest packet: one row or one message.
const PACKET_BYTES_MAX: usize = 256 * 1024;
/// Most rows of one answer. The longest is the list of sessions.
const ROWS_MAX: usize = 8192;
/// Most columns of one answer. The state of a replica has some sixty.
const COLUMNS_MAX: usize = 128;
/// Most packets that the server may send during a login.
const LOGIN_STEPS_MAX: usize = 8;

/// `utf8mb4_general_ci`, which every server since 5.5 knows.
const CHARSET: u8 = 45;
/// Longest packet that this client may send, as announced to the server.
const SENT_BYTES_MAX: u32 = 1 << 24;

// Capability flags.
const LONG_PASSWORD: u32 = 1;
const PROTOCOL_41: u32 = 1 << 9;
const SSL: u32 = 1 << 11;
const TRANSACTIONS: u32 = 1 << 13;
const SECURE_CONNECTION: u32 = 1 << 15;
const PLUGIN_AUTH: u32 = 1 << 19;

const NATIVE: &str = "mysql_native_password";
const SHA2: &str = "caching_sha2_password";

/// A server, and how to log in to it.
#[derive(Clone, Copy, Debug)]
pub struct Login<'a> {
    /// Address of the server.
    pub address: &'a HostPort,
    /// User to log in as.
    pub user: &'a str,
    /// Place of the password; `None` for a user without one.
    pub password: Option<&'a SecretRef>,
    /// CA certificates to trust; `None` for a connection without TLS. The server's name is
    /// verified.
    pub tls: Option<&'a TrustFiles>,
}

/// Why a login or a query failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct MysqlFailure {
    /// The classified failure.
    pub failure: Failure,
    /// MySQL's error number, if the server reported the error.
    pub code: Option<u16>,
}

impl fmt::Display for MysqlFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.failure.fmt(f)
    }
}

impl std::error::Error for MysqlFailure {}

impl From<Failure> for MysqlFailure {
    fn from(failure: Failure) -> Self {
        Self {
            failure,
            code: None,
        }
    }
}

/// A row of a result: text cells, `None` for NULL.
pub type Row = Vec<Option<String>>;

/// A row of a result by the names of its columns, in lower case; NULL is left out.
pub type NamedRow = BTreeMap<String, String>;

/// A session on a server. Dropping it closes the connection.
pub struct Session {
    wire: Wire,
    meter: Meter,
    address: HostPort,
    sequence: u8,
    /// The response to a query was not read completely, so further data would belong to that query.
    unanswered: bool,
    /// Connection id that the server gave this session.
    pub id: u32,
    /// Version that the server reports.
    pub version: String,
}

impl fmt::Debug for Session {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Session({})", self.address)
    }
}

/// The connection of a finished session. It sends `COM_QUIT` when it is dropped, because MariaDB
/// would otherwise log a warning about each check.
struct IdleWire(Wire);

impl IdleWire {
    async fn closed(&mut self) -> Ending {
        crate::held::closed(&mut self.0).await
    }
}

impl Drop for IdleWire {
    fn drop(&mut self) {
        const QUIT: [u8; 5] = [1, 0, 0, 0, 1];

        // One try is enough, because the send buffer of an idle connection is empty.
        let send = async {
            self.0.write_all(&QUIT).await?;
            self.0.flush().await
        };
        let _ = send.now_or_never();
    }
}

impl Session {
    /// Ends the session, or leaves it open and idle if `net` holds connections.
    pub fn finish(self, contact: &Contact, net: &Net) {
        if self.unanswered {
            return;
        }

        let mut idle = IdleWire(self.wire);
        if let Some(offer) = net.offer() {
            offer.hold(contact.peer, async move { idle.closed().await });
        }
    }

    /// Connects and logs in.
    ///
    /// # Errors
    /// The server cannot be reached, rejects the login, or the contact's budget is used up.
    pub async fn open(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
    ) -> Result<Self, MysqlFailure> {
        let mut untried = UntriedPasswords::beside(login.password);
        let mut other = None;
        loop {
            let login = Login {
                password: other.as_ref().or(login.password),
                ..*login
            };
            let refusal = match Self::open_with_password(contact, net, &login).await {
                Err(error) if error.code == Some(ACCESS_DENIED) => error,
                opened => return opened,
            };
            other = Some(untried.take(contact.deadline()).await.ok_or(refusal)?);
        }
    }

    async fn open_with_password(
        contact: &mut Contact,
        net: &Net,
        login: &Login<'_>,
    ) -> Result<Self, MysqlFailure> {
        let password = match login.password {
            Some(place) => Some(read_secret(place, contact.deadline()).await?),
            None => None,
        };
        let trusted = match login.tls {
            Some(files) => Some(net.trust(files, contact.deadline()).await?),
            None => None,
        };
        let stream = contact
            .connect(net, login.address, Close::Gracefully)
            .await?;
        let (wire, meter) = metered(stream, ANSWER_BYTES_MAX);
        let mut session = Self {
            wire,
            meter,
            address: login.address.clone(),
            sequence: 0,
            unanswered: false,
            id: 0,
            version: String::new(),
        };
        let deadline = contact.deadline();
        let packet = match deadline.bound(session.receive()).await {
            Ok(packet) => packet?,
            Err(_) => return Err(contact.silence().into()),
        };
        if let Some(moment) = session.meter.first_at() {
            contact.heard_at(moment);
        }
        if packet.first() == Some(&0xff) {
            return Err(session.server_error(&packet, classify_login));
        }

        let greeting = Greeting::parse(&packet).ok_or_else(|| session.invalid_response())?;
        session.id = greeting.id;
        session.version = greeting.version.clone();
        let mut flags =
            LONG_PASSWORD | PROTOCOL_41 | TRANSACTIONS | SECURE_CONNECTION | PLUGIN_AUTH;
        if let Some(trust) = &trusted {
            if greeting.flags & SSL == 0 {
                let description = format!("{} does not offer TLS", login.address);
                return Err(Failure::malformed(description).into());
            }

            flags |= SSL;
            let mut request = login_head(flags);
            contact.bound(session.send(&mut request)).await??;
            let Self { wire, .. } = session;
            let wire = secured(contact, trust, login.address, wire).await?;
            session = Self {
                wire,
                meter: session.meter,
                address: session.address,
                sequence: session.sequence,
                unanswered: false,
                id: greeting.id,
                version: greeting.version.clone(),
            };
        }

        let tls_left_out = trusted.is_none() && greeting.flags & SSL != 0;
        match deadline
            .bound(session.log_in(login, flags, greeting, password.as_ref()))
            .await
        {
            // `require_secure_transport` causes error 3159, or 1045 in older versions of MariaDB. A
            // user that must use TLS also gets 1045.
            Ok(Err(mut denied)) if tls_left_out && matches!(denied.code, Some(1045 | 3159)) => {
                denied.failure.description += "; it offers TLS, and may require it: add `tls`";
                Err(denied)
            }
            Ok(done) => done.map(|()| session),
            Err(_) => Err(contact.silence().into()),
        }
    }

    async fn log_in(
        &mut self,
        login: &Login<'_>,
        flags: u32,
        greeting: Greeting,
        password: Option<&Secret>,
    ) -> Result<(), MysqlFailure> {
        let secret = password.map_or("", Secret::reveal);

        // Starts with the server's preferred plugin if it is known here. Otherwise the server
        // switches to another one.
        let mut plugin = if greeting.plugin == SHA2 {
            SHA2
        } else {
            NATIVE
        };
        let mut nonce = greeting.nonce;
        let mut packet = login_head(flags);
        packet.extend_from_slice(login.user.as_bytes());
        packet.push(0);
        let proof = scramble(plugin, secret, &nonce);
        packet.push(u8::try_from(proof.len()).unwrap_or(0));
        packet.extend_from_slice(&proof);
        packet.extend_from_slice(plugin.as_bytes());
        packet.push(0);
        self.send(&mut packet).await?;
        for _ in 0..LOGIN_STEPS_MAX {
            let packet = self.receive().await?;
            match packet.split_first() {
                Some((0x00, _)) => return Ok(()),
                Some((0xff, _)) => return Err(self.server_error(&packet, classify_login)),
                // The server switches to another plugin, with a new nonce.
                Some((0xfe, rest)) => {
                    let mut parts = rest.splitn(2, |byte| *byte == 0);
                    let wanted = parts.next().unwrap_or_default();
                    plugin = match wanted {
                        name if name == SHA2.as_bytes() => SHA2,
                        name if name == NATIVE.as_bytes() => NATIVE,
                        other => {
                            let other = String::from_utf8_lossy(other).into_owned();
                            let description = format!(
                                "{} requires {} to log in with {other}, which is not supported",
                                self.address, login.user
                            );
                            return Err(Failure::denied(description).into());
                        }
                    };
                    let given = parts.next().unwrap_or_default();
                    nonce = given.strip_suffix(&[0]).unwrap_or(given).to_vec();
                    self.send(&mut scramble(plugin, secret, &nonce)).await?;
                }
                // `caching_sha2_password` answers 3 if the password is in the server's cache; OK
                // follows.
                Some((0x01, [3])) if plugin == SHA2 => {}
                // 4: the password is not in the cache, and must be sent itself.
                Some((0x01, [4])) if plugin == SHA2 && login.tls.is_some() => {
                    let mut clear = secret.as_bytes().to_vec();
                    clear.push(0);
                    self.send(&mut clear).await?;
                }
                Some((0x01, [4])) if plugin == SHA2 => {
                    let description = format!(
                        "{} requires the clear-text password of {}, which is only sent over TLS: \
                         configure `tls`",
                        self.address, login.user
                    );
                    return Err(Failure::denied(description).into());
                }
                _ => return Err(self.invalid_response()),
            }
        }

        Err(self.invalid_response())
    }

    /// Runs one query, and returns the rows of its result.
    ///
    /// # Errors
    /// The query fails, or the contact's budget is used up.
    pub async fn query(&mut self, contact: &Contact, sql: &str) -> Result<Vec<Row>, MysqlFailure> {
        self.answer(contact, sql).await.map(|(_, rows)| rows)
    }

    /// Like [`query`](Self::query), but returns the cells by column name.
    ///
    /// # Errors
    /// The query fails, or the contact's budget is used up.
    pub async fn named(
        &mut self,
        contact: &Contact,
        sql: &str,
    ) -> Result<Vec<NamedRow>, MysqlFailure> {
        let (names, rows) = self.answer(contact, sql).await?;
        let by_name = |row: Row| {
            let cells = names
                .iter()
                .zip(row)
                .filter_map(|(name, cell)| Some((name.to_ascii_lowercase(), cell?)));
            cells.collect()
        };

        Ok(rows.into_iter().map(by_name).collect())
    }

    async fn answer(
        &mut self,
        contact: &Contact,
        sql: &str,
    ) -> Result<(Vec<String>, Vec<Row>), MysqlFailure> {
        if std::mem::replace(&mut self.unanswered, true) {
            let description = format!("{} has not answered an earlier query", self.address);
            return Err(Failure::silent(description).into());
        }
        match contact.deadline().bound(self.ask(sql)).await {
            Ok(answered) => {
                // An error that the server reports is an answer, too.
                self.unanswered = matches!(&answered, Err(MysqlFailure { code: None, .. }));
                answered
            }
            Err(_) => Err(contact.silence().into()),
        }
    }

    /// Returns the names of the columns, and the rows.
    async fn ask(&mut self, sql: &str) -> Result<(Vec<String>, Vec<Row>), MysqlFailure> {
        self.sequence = 0;
        self.meter.restart();
        let mut packet = vec![0x03];
        packet.extend_from_slice(sql.as_bytes());
        self.send(&mut packet).await?;
        let packet = self.receive().await?;
        let columns = match packet.first() {
            Some(0x00) => return Ok((Vec::new(), Vec::new())),
            Some(0xff) => return Err(self.server_error(&packet, classify_query)),
            // 0xfb would ask for a local file of the client (LOAD DATA LOCAL), and is refused.
            Some(count @ 1..=250) if packet.len() == 1 && usize::from(*count) <= COLUMNS_MAX => {
                usize::from(*count)
            }
            _ => return Err(self.invalid_response()),
        };

        let mut names = Vec::with_capacity(columns);
        for _ in 0..columns {
            names.push(column(&self.receive().await?).ok_or_else(|| self.invalid_response())?);
        }

        if !is_end(&self.receive().await?) {
            return Err(self.invalid_response());
        }

        let mut rows = Vec::new();
        loop {
            let packet = self.receive().await?;
            match packet.first() {
                _ if is_end(&packet) => return Ok((names, rows)),
                Some(0xff) => return Err(self.server_error(&packet, classify_query)),
                _ if rows.len() == ROWS_MAX => {
                    let description =
                        format!("{} answers with more than {ROWS_MAX} rows", self.address);
                    return Err(Failure::malformed(description).into());
                }
                _ => rows.push(row(&packet, columns).ok_or_else(|| self.invalid_response())?),
            }
        }
    }

    /// Sends a payload as one packet with its header.
    async fn send(&mut self, payload: &mut Vec<u8>) -> Result<(), Failure> {
        let length = u32::try_from(payload.len())
            .expect("what we send is short")
            .to_le_bytes();
        let mut packet = vec![length[0], length[1], length[2], self.sequence];
        packet.append(payload);
        self.sequence = self.sequence.wrapping_add(1);
        let sent = async {
            self.wire.write_all(&packet).await?;
            self.wire.flush().await
        };
        sent.await
            .map_err(|error| talk(&error, &self.address, false))
    }

    async fn receive(&mut self) -> Result<Vec<u8>, Failure> {
        let failed = |error: io::Error, heard| talk(&error, &self.address, heard);
        let heard = self.meter.heard();
        let mut header = [0; 4];
        self.wire
            .read_exact(&mut header)
            .await
            .map_err(|error| match error.kind() {
                // The connection ended between two packets, so no answer was broken off.
                io::ErrorKind::UnexpectedEof => failed(error, false),
                _ => failed(error, heard),
            })?;
        let length =
            usize::from(header[0]) | usize::from(header[1]) << 8 | usize::from(header[2]) << 16;
        if length > PACKET_BYTES_MAX {
            return Err(self.invalid_response().failure);
        }

        self.sequence = header[3].wrapping_add(1);
        let mut payload = vec![0; length];
        self.wire
            .read_exact(&mut payload)
            .await
            .map_err(|error| failed(error, true))?;
        Ok(payload)
    }

    /// The failure for an answer that is not MySQL's protocol.
    fn invalid_response(&self) -> MysqlFailure {
        Failure::malformed(format!(
            "{} does not answer like a MySQL server",
            self.address
        ))
        .into()
    }

    /// Decodes an ERR packet: error number, `#` and SQL state, message.
    fn server_error(&self, packet: &[u8], classify: fn(u16, String) -> Failure) -> MysqlFailure {
        let (Some(code), Some(rest)) = (packet.get(1..3), packet.get(3..)) else {
            return self.invalid_response();
        };

        let code = u16::from_le_bytes([code[0], code[1]]);
        let rest = match rest.first() {
            Some(b'#') => rest.get(6..).unwrap_or_default(),
            _ => rest,
        };
        let message: String = String::from_utf8_lossy(rest)
            .chars()
            .filter(|c| !c.is_control())
            .take(200)
            .collect();
        let description = format!("{} says: {message} (error {code})", self.address);
        MysqlFailure {
            failure: classify(code, description),
            code: Some(code),
        }
    }
}

/// Classifies an error during login (MySQL, "Server Error Message Reference").
fn classify_login(code: u16, description: String) -> Failure {
    match code {
        // The server is shutting down.
        1053 | 1077 | 1079 => Failure::refused(description),
        // The server rejects the user, blocks this host, or has too many connections.
        _ => Failure::denied(description),
    }
}

fn classify_query(code: u16, description: String) -> Failure {
    match code {
        1053 | 1077 | 1079 => Failure::refused(description),
        // Missing privileges, or a resource limit of the user or the server.
        1044 | 1045 | 1142 | 1143 | 1203 | 1226 | 1227 => Failure::denied(description),
        // Interrupted, killed, or stopped by a timeout of the server.
        1205 | 1317 | 1927 | 3024 => Failure::silent(description),
        _ => Failure::malformed(description),
    }
}

/// The first 32 bytes of a login packet. If nothing follows them, they are an SSL request.
fn login_head(flags: u32) -> Vec<u8> {
    let mut head = Vec::with_capacity(128);
    head.extend_from_slice(&flags.to_le_bytes());
    head.extend_from_slice(&SENT_BYTES_MAX.to_le_bytes());
    head.push(CHARSET);
    head.resize(32, 0);
    head
}

/// The server's first packet.
#[derive(PartialEq, Eq, Debug)]
struct Greeting {
    version: String,
    id: u32,
    flags: u32,
    nonce: Vec<u8>,
    plugin: String,
}

impl Greeting {
    fn parse(packet: &[u8]) -> Option<Self> {
        let (10, rest) = packet
            .split_first()
            .map(|(version, rest)| (*version, rest))?
        else {
            return None;
        };

        let end = rest.iter().position(|byte| *byte == 0)?;
        let version = String::from_utf8_lossy(&rest[..end]).into_owned();
        let rest = rest.get(end + 1..)?;
        let id = u32::from_le_bytes(rest.get(..4)?.try_into().ok()?);
        let mut nonce = rest.get(4..12)?.to_vec();
        let low = u16::from_le_bytes(rest.get(13..15)?.try_into().ok()?);
        let high = u16::from_le_bytes(rest.get(18..20)?.try_into().ok()?);
        let length = usize::from(*rest.get(20)?);

        // Ten reserved bytes, then the rest of the nonce: at least 13 bytes, the last of which is
        // zero.
        let more = length.saturating_sub(8).max(13);
        let second = rest.get(31..31 + more)?;
        nonce.extend_from_slice(second.strip_suffix(&[0]).unwrap_or(second));
        let plugin = rest
            .get(31 + more..)?
            .split(|byte| *byte == 0)
            .next()
            .unwrap_or_default();
        Some(Self {
            version,
            id,
            flags: u32::from(low) | u32::from(high) << 16,
            nonce,
            plugin: String::from_utf8_lossy(plugin).into_owned(),
        })
    }
}

/// Whether a packet is an EOF packet, which also ends a list.
fn is_end(packet: &[u8]) -> bool {
    packet.first() == Some(&0xfe) && packet.len() < 9
}

/// Proves knowledge of a password to the server that sent this nonce.
fn scramble(plugin: &str, password: &str, nonce: &[u8]) -> Vec<u8> {
    if password.is_empty() {
        return Vec::new();
    }

    let algorithm = if plugin == SHA2 {
        &SHA256
    } else {
        &SHA1_FOR_LEGACY_USE_ONLY
    };
    let hash = |parts: &[&[u8]]| -> Digest {
        let mut context = Context::new(algorithm);
        for part in parts {
            context.update(part);
        }
        context.finish()
    };

    let once = hash(&[password.as_bytes()]);
    let twice = hash(&[once.as_ref()]);

    // The two plugins differ in the order of the hashed parts.
    let mask = match plugin {
        SHA2 => hash(&[twice.as_ref(), nonce]),
        _ => hash(&[nonce, twice.as_ref()]),
    };
    once.as_ref()
        .iter()
        .zip(mask.as_ref())
        .map(|(one, other)| one ^ other)
        .collect()
}

/// Decodes the description of a column. Its name comes after those of catalog, schema, and table,
/// the last one twice.
fn column(mut packet: &[u8]) -> Option<String> {
    for _ in 0..4 {
        (_, packet) = cell(packet)?;
    }
    cell(packet)?.0
}

/// Decodes a row.
fn row(mut packet: &[u8], columns: usize) -> Option<Row> {
    let mut row = Vec::with_capacity(columns);
    for _ in 0..columns {
        let (text, rest) = cell(packet)?;
        row.push(text);
        packet = rest;
    }
    packet.is_empty().then_some(row)
}

/// Decodes a cell, which is a text after its length, or NULL; returns the rest, too.
fn cell(packet: &[u8]) -> Option<(Option<String>, &[u8])> {
    let (first, rest) = packet.split_first()?;
    let (length, rest) = match first {
        0xfb => return Some((None, rest)),
        0xfc => (
            u64::from(u16::from_le_bytes(rest.get(..2)?.try_into().ok()?)),
            rest.get(2..)?,
        ),
        0xfd => {
            let bytes = rest.get(..3)?;
            (
                u64::from(u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0])),
                rest.get(3..)?,
            )
        }
        0xfe | 0xff => return None,
        short => (u64::from(*short), rest),
    };

    let length = usize::try_from(length).ok()?;
    let text = String::from_utf8_lossy(rest.get(..length)?).into_owned();
    Some((Some(text), rest.get(length..)?))
}

/// Writes a text as a literal of SQL. In MySQL a backslash is an escape character, too.
pub fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_a_greeting() {
        // As sent by MariaDB 10.11, whose version has an old prefix.
        let mut packet = vec![10];
        packet.extend_from_slice(b"5.5.5-10.11.19-MariaDB\0");
        packet.extend_from_slice(&7u32.to_le_bytes());
        packet.extend_from_slice(b"abcdefgh\0");
        packet.extend_from_slice(&[0xfe, 0xf7, 45, 2, 0, 0xff, 0x81, 21]);
        packet.extend_from_slice(&[0; 10]);
        packet.extend_from_slice(b"ijklmnopqrst\0mysql_native_password\0");
        let greeting = Greeting::parse(&packet).unwrap();
        assert_eq!(
            (greeting.id, greeting.nonce.as_slice()),
            (7, b"abcdefghijklmnopqrst".as_slice())
        );
        assert_eq!(
            (greeting.plugin.as_str(), greeting.flags),
            (NATIVE, 0x81ff_f7fe)
        );
        for cut in 0..packet.len() - NATIVE.len() - 1 {
            assert_eq!(Greeting::parse(&packet[..cut]), None, "{cut}");
        }

        assert_eq!(Greeting::parse(b"SSH-2.0-OpenSSH_9.2p1"), None);
    }

    #[test]
    fn proves_what_the_servers_can_verify() {
        let hex = |bytes: &[u8]| {
            bytes
                .iter()
                .map(|byte| format!("{byte:02x}"))
                .collect::<String>()
        };

        // A server stores H(H(password)). From the proof it recovers H(password), and hashes that
        // to compare.
        let nonce = b"01234567890123456789";
        for (plugin, algorithm) in [(NATIVE, &SHA1_FOR_LEGACY_USE_ONLY), (SHA2, &SHA256)] {
            let hash = |bytes: &[u8]| ring::digest::digest(algorithm, bytes).as_ref().to_vec();
            let kept = hash(&hash(b"secret"));
            let mask = match plugin {
                SHA2 => hash(&[kept.clone(), nonce.to_vec()].concat()),
                _ => hash(&[nonce.to_vec(), kept.clone()].concat()),
            };
            let proof = scramble(plugin, "secret", nonce);
            let once: Vec<u8> = proof
                .iter()
                .zip(&mask)
                .map(|(one, other)| one ^ other)
                .collect();
            assert_eq!(hex(&hash(&once)), hex(&kept), "{plugin}");
            assert!(scramble(plugin, "", nonce).is_empty());
        }
    }

    #[test]
    fn a_text_cannot_break_out_of_its_quotes() {
        assert_eq!(quoted("fra1"), "'fra1'");
        assert_eq!(quoted(r"o\'hare"), r"'o\\''hare'");
    }

    #[test]
    fn reads_the_names_of_columns() {
        let packet = b"\x03def\x00\x01t\x01t\x04Name\x04name\x0c\x21\x00";
        assert_eq!(column(packet), Some("Name".to_owned()));
        for cut in 0..12 {
            assert_eq!(column(&packet[..cut]), None, "{cut}");
        }
    }

    #[test]
    fn reads_rows() {
        let packet = [b"\x03abc".as_slice(), b"\xfb", b"\xfc\x04\x00long", b"\x00"].concat();
        let expected = vec![
            Some("abc".to_owned()),
            None,
            Some("long".to_owned()),
            Some(String::new()),
        ];
        assert_eq!(row(&packet, 4), Some(expected));
        assert_eq!(row(&packet, 3), None);
        for cut in 0..packet.len() {
            assert_eq!(row(&packet[..cut], 4), None);
        }
    }
}
