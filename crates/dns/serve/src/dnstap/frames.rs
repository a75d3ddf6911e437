//! dnstap on the wire: messages of Protocol Buffers in Frame Streams.
//!
//! ```text
//!  we: READY ─► receiver: ACCEPT ─► we: START, a frame for each answer, STOP ─► receiver: FINISH
//! ```

use std::io::{self, ErrorKind, Read, Write};
use std::net::IpAddr;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use pointsman_base::Timestamp;
use pointsman_query::{Asker, Transport};
use prost::Message as _;

/// Read and write timeout for the receiver's socket.
const IO_TIMEOUT: Duration = Duration::from_secs(2);
/// The content type that both sides must agree on.
const CONTENT: &[u8] = b"protobuf:dnstap.Dnstap";
/// The longest control frame that a receiver may send.
const CONTROL_OCTETS_MAX: u32 = 512;

/// Control frames: an empty data frame, the length, and one of these types.
const ACCEPT: u32 = 1;
const START: u32 = 2;
const STOP: u32 = 3;
const READY: u32 = 4;
/// The only field of control frames.
const CONTENT_TYPE: u32 = 1;

/// `Dnstap.Type`: the only one.
const MESSAGE: i32 = 1;
/// `Message.Type`: what an authoritative server has answered.
const AUTH_RESPONSE: i32 = 2;

#[derive(Clone, PartialEq, prost::Message)]
struct Dnstap {
    #[prost(bytes = "vec", optional, tag = "1")]
    identity: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "2")]
    version: Option<Vec<u8>>,
    #[prost(message, optional, tag = "14")]
    message: Option<Message>,
    #[prost(int32, required, tag = "15")]
    r#type: i32,
}

#[derive(Clone, PartialEq, prost::Message)]
struct Message {
    #[prost(int32, required, tag = "1")]
    r#type: i32,
    #[prost(int32, optional, tag = "2")]
    socket_family: Option<i32>,
    #[prost(int32, optional, tag = "3")]
    socket_protocol: Option<i32>,
    #[prost(bytes = "vec", optional, tag = "4")]
    query_address: Option<Vec<u8>>,
    #[prost(bytes = "vec", optional, tag = "10")]
    query_message: Option<Vec<u8>>,
    #[prost(uint64, optional, tag = "12")]
    response_time_sec: Option<u64>,
    #[prost(fixed32, optional, tag = "13")]
    response_time_nsec: Option<u32>,
    #[prost(bytes = "vec", optional, tag = "14")]
    response_message: Option<Vec<u8>>,
}

/// A query and its answer.
#[derive(Debug)]
pub(super) struct Copied {
    pub(super) query: Vec<u8>,
    pub(super) answer: Vec<u8>,
    pub(super) asker: Asker,
    pub(super) at: Timestamp,
}

/// A stream to a receiver that has accepted it.
pub(super) struct Frames(UnixStream);

impl Frames {
    /// Connects to a receiver's socket.
    pub(super) fn open(path: &Path) -> io::Result<Self> {
        let mut stream = UnixStream::connect(path)?;
        stream.set_read_timeout(Some(IO_TIMEOUT))?;
        stream.set_write_timeout(Some(IO_TIMEOUT))?;
        stream.write_all(&control(READY))?;
        let accepts = read_control(&mut stream)?;
        if accepts != ACCEPT {
            return Err(io::Error::new(
                ErrorKind::InvalidData,
                "the receiver does not accept dnstap",
            ));
        }

        stream.write_all(&control(START))?;
        Ok(Self(stream))
    }

    /// Writes one answer.
    pub(super) fn write(&mut self, identity: &str, copied: &Copied) -> io::Result<()> {
        let message = encode(identity, copied);
        let mut frame = Vec::with_capacity(4 + message.len());
        frame.extend(
            u32::try_from(message.len())
                .unwrap_or(u32::MAX)
                .to_be_bytes(),
        );
        frame.extend(message);
        self.0.write_all(&frame)
    }

    /// Ends the stream. Errors and the receiver's reply are ignored.
    pub(super) fn finish(mut self) {
        let _ = self
            .0
            .write_all(&control(STOP))
            .and_then(|()| read_control(&mut self.0));
    }
}

fn control(kind: u32) -> Vec<u8> {
    let mut body = kind.to_be_bytes().to_vec();
    if kind != STOP {
        body.extend(CONTENT_TYPE.to_be_bytes());
        body.extend((CONTENT.len() as u32).to_be_bytes());
        body.extend(CONTENT);
    }

    [
        &0u32.to_be_bytes()[..],
        &(body.len() as u32).to_be_bytes(),
        &body,
    ]
    .concat()
}

/// Reads a control frame, and returns its type.
fn read_control(stream: &mut UnixStream) -> io::Result<u32> {
    let mut word = || {
        let mut octets = [0; 4];
        stream
            .read_exact(&mut octets)
            .map(|()| u32::from_be_bytes(octets))
    };
    let escape = word()?;
    let length = word()?;
    let kind = word()?;
    if escape != 0 || !(4..=CONTROL_OCTETS_MAX).contains(&length) {
        return Err(io::Error::new(
            ErrorKind::InvalidData,
            "the receiver does not speak Frame Streams",
        ));
    }

    let mut fields = vec![0; length as usize - 4];
    stream.read_exact(&mut fields)?;
    Ok(kind)
}

fn encode(identity: &str, copied: &Copied) -> Vec<u8> {
    let Copied {
        query,
        answer,
        asker,
        at,
    } = copied;
    let (family, address) = match asker.client {
        IpAddr::V4(address) => (1, address.octets().to_vec()),
        IpAddr::V6(address) => (2, address.octets().to_vec()),
    };
    let protocol = match asker.transport {
        Transport::Udp => 1,
        Transport::Tcp => 2,
        Transport::Tls => 3,
        Transport::Https => 4,
        Transport::Quic => 7,
    };

    let message = Message {
        r#type: AUTH_RESPONSE,
        socket_family: Some(family),
        socket_protocol: Some(protocol),
        query_address: Some(address),
        query_message: Some(query.clone()),
        response_time_sec: u64::try_from(at.as_second()).ok(),
        response_time_nsec: u32::try_from(at.subsec_nanosecond()).ok(),
        response_message: Some(answer.clone()),
    };
    let version = concat!("pointsman ", env!("CARGO_PKG_VERSION"));
    Dnstap {
        identity: Some(identity.as_bytes().to_vec()),
        version: Some(version.as_bytes().to_vec()),
        message: Some(message),
        r#type: MESSAGE,
    }
    .encode_to_vec()
}
