//! Finds out why a server has refused a TLS handshake.
//!
//! The alert `handshake_failure` gives no reason. So a second connection offers old ciphers and more
//! kinds of keys, in TLS 1.2, where the server's choice and its certificate are not encrypted. That
//! handshake is never completed, and nothing is sent over it.

use std::net::IpAddr;

use pointsman_config::HostPort;
use rustls::pki_types::CertificateDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use crate::{Close, Contact, Failure, Net, tls_causes};

const TLS_1_2: [u8; 2] = [3, 3];
const HANDSHAKE_RECORD: u8 = 22;
const CLIENT_HELLO: u8 = 1;
const SERVER_HELLO: u8 = 2;
const CERTIFICATE: u8 = 11;
/// How much of the server's handshake is read.
const BYTES_MAX: usize = 64 * 1024;

/// The cipher suites that the TLS library has: ECDHE with AES-GCM or ChaCha20.
const SUPPORTED: [u16; 6] = [0xc02b, 0xc02c, 0xc02f, 0xc030, 0xcca8, 0xcca9];
/// Other suites by their numbers at IANA, and what makes them unsupported.
const UNSUPPORTED: [(&str, &[u16]); 3] = [
    (
        "CBC",
        &[
            0xc009, 0xc00a, 0xc013, 0xc014, 0xc023, 0xc024, 0xc027, 0xc028,
        ],
    ),
    (
        "DHE key exchange",
        &[0x9e, 0x9f, 0xccaa, 0x33, 0x39, 0x67, 0x6b],
    ),
    (
        "RSA key exchange",
        &[0x9c, 0x9d, 0x2f, 0x35, 0x3c, 0x3d, 0x0a],
    ),
];
/// X25519, P-256, P-384, P-521 and X448.
const GROUPS: [u16; 5] = [29, 23, 24, 25, 30];
/// ECDSA, EdDSA, RSA-PSS and RSA, each with all of its hashes.
const SIGNATURES: [u16; 12] = [
    0x0403, 0x0503, 0x0603, 0x0807, 0x0808, 0x0804, 0x0805, 0x0806, 0x0401, 0x0501, 0x0601, 0x0201,
];

/// Replaces the description of a refused handshake with its cause, if that can be found. The server
/// must speak TLS from the first byte.
pub async fn explain_tls_failure(
    contact: &Contact,
    net: &Net,
    server: &HostPort,
    name: &str,
    failure: Failure,
) -> Failure {
    if !contact.was_handshake_refused {
        return failure;
    }

    // A contact of its own, so that the probe's phases stay those of the first connection.
    let mut second = Contact::new(contact.deadline().left() / 2);
    let Ok(mut stream) = second.connect(net, server, Close::Abruptly).await else {
        return failure;
    };

    match second.bound(find_cause(&mut stream, name)).await {
        Ok(Some(cause)) => Failure {
            description: format!("TLS with {server} fails: {cause}"),
            ..failure
        },
        _ => failure,
    }
}

async fn find_cause(stream: &mut TcpStream, name: &str) -> Option<String> {
    stream.write_all(&client_hello(name)).await.ok()?;
    let mut received = Vec::new();

    // The version and the random number come first, then the session's ID.
    let hello = next_message(stream, &mut received, SERVER_HELLO).await?;
    let (&id_length, rest) = hello.get(34..)?.split_first()?;
    let suite = u16::from_be_bytes(*rest.get(usize::from(id_length)..)?.first_chunk()?);

    // The length of the chain comes first, then that of the first certificate.
    let chain = next_message(stream, &mut received, CERTIFICATE).await?;
    let leaf = chain.get(6..6 + length_of(chain.get(3..6)?))?;
    if let Err(fault) = tls_causes::check_key(&CertificateDer::from(leaf)) {
        return Some(format!("its certificate is not accepted: {fault}"));
    }

    let (kind, _) = UNSUPPORTED.iter().find(|(_, it)| it.contains(&suite))?;
    Some(format!(
        "it accepts only ciphers with {kind}, which are not supported: enable ECDHE with AES-GCM, \
         or TLS 1.3"
    ))
}

/// The body of the next handshake message; `None` if the server sends anything else. Messages may
/// span records, and `received` keeps what follows.
async fn next_message(stream: &mut TcpStream, received: &mut Vec<u8>, kind: u8) -> Option<Vec<u8>> {
    loop {
        if let Some(head) = received.first_chunk::<4>() {
            if head[0] != kind {
                return None;
            }

            let end = head.len() + length_of(&head[1..]);
            if received.len() >= end {
                return Some(received.drain(..end).skip(4).collect());
            }
        }

        let mut head = [0; 5];
        stream.read_exact(&mut head).await.ok()?;
        if head[0] != HANDSHAKE_RECORD || received.len() > BYTES_MAX {
            return None;
        }

        let mut fragment = vec![0; length_of(&head[3..])];
        stream.read_exact(&mut fragment).await.ok()?;
        received.extend(fragment);
    }
}

fn length_of(bytes: &[u8]) -> usize {
    bytes
        .iter()
        .fold(0, |sum, byte| (sum << 8) | usize::from(*byte))
}

/// RFC 5246 §7.4.1.2, in one record.
fn client_hello(name: &str) -> Vec<u8> {
    let mut suites = SUPPORTED.to_vec();
    suites.extend(UNSUPPORTED.iter().flat_map(|(_, suites)| *suites));

    let mut extensions = [
        extension(10, &numbers(&GROUPS)),
        // Points are not compressed.
        extension(11, &[1, 0]),
        extension(13, &numbers(&SIGNATURES)),
    ]
    .concat();
    if name.parse::<IpAddr>().is_err() {
        let entry = [&[0], &with_length(name.as_bytes())[..]].concat();
        extensions.extend(extension(0, &with_length(&entry)));
    }

    let random = [0; 32];
    let no_session = [0];
    let no_compression = [1, 0];
    let body = [
        &TLS_1_2[..],
        &random,
        &no_session,
        &numbers(&suites),
        &no_compression,
        &with_length(&extensions),
    ]
    .concat();

    // The length of a message has three bytes.
    let message = [&[CLIENT_HELLO, 0], &with_length(&body)[..]].concat();
    [&[HANDSHAKE_RECORD], &TLS_1_2[..], &with_length(&message)].concat()
}

fn extension(kind: u16, data: &[u8]) -> Vec<u8> {
    [&kind.to_be_bytes(), &with_length(data)[..]].concat()
}

fn numbers(numbers: &[u16]) -> Vec<u8> {
    with_length(&Vec::from_iter(
        numbers.iter().flat_map(|it| it.to_be_bytes()),
    ))
}

fn with_length(data: &[u8]) -> Vec<u8> {
    [&(data.len() as u16).to_be_bytes(), data].concat()
}
