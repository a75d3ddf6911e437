//! One measurement, and the line of text that carries it.

use std::net::IpAddr;

use pointsman_base::{Prefix, Timestamp, legible, shortened};

use super::group::network_of;

const MILLISECONDS_MAX: f64 = 60_000.0;

/// The round-trip time between a client and a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sample<'a> {
    /// When it was measured, in seconds since the epoch.
    pub at: i64,
    /// The client, or any address in its /24 or /48.
    pub client: IpAddr,
    /// The name of the region.
    pub region: &'a str,
    /// The time.
    pub milliseconds: u16,
    /// The resolver that asked for the client, if it is known.
    pub resolver: Option<IpAddr>,
}

/// Why a line is not a usable sample. The texts are safe to print.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SampleError {
    /// Too few or too many fields, or not text.
    #[error("expected `TIME CLIENT REGION MILLISECONDS [RESOLVER]`")]
    Fields,
    /// The first field.
    #[error("`{0}` is not a time: write seconds since the epoch, or 2026-03-01T14:05:00Z")]
    Time(String),
    /// The client or the resolver.
    #[error("`{0}` is not an address, or a network no wider than /24 (IPv6: /48)")]
    Address(String),
    /// The fourth field.
    #[error("`{0}` is not a round-trip time above 0 and up to 60 s: write 23.5 (milliseconds) or 23500us")]
    RoundTrip(String),
    /// The configuration does not have the region.
    #[error("the configuration has no region `{0}`")]
    Region(String),
}

pub(crate) fn shown(text: &str) -> String {
    legible(&shortened(text)).into_owned()
}

impl<'a> Sample<'a> {
    /// Reads a line; `None` if it is empty or a comment.
    ///
    /// # Errors
    /// The first invalid field.
    pub fn parse(line: &'a [u8]) -> Result<Option<Self>, SampleError> {
        let line = line.trim_ascii();
        if line.is_empty() || line.starts_with(b"#") {
            return Ok(None);
        }
        let mut words = std::str::from_utf8(line).map_err(|_| SampleError::Fields)?.split_ascii_whitespace();
        let fields: [_; 6] = std::array::from_fn(|_| words.next());
        let [Some(at), Some(client), Some(region), Some(time), resolver, None] = fields else {
            return Err(SampleError::Fields);
        };
        Ok(Some(Self {
            at: seconds(at).ok_or_else(|| SampleError::Time(shown(at)))?,
            client: address(client)?,
            region,
            milliseconds: milliseconds(time).ok_or_else(|| SampleError::RoundTrip(shown(time)))?,
            resolver: resolver.filter(|word| *word != "-").map(address).transpose()?,
        }))
    }
}

fn seconds(text: &str) -> Option<i64> {
    match text.parse::<f64>() {
        Ok(seconds) => seconds.is_finite().then_some(seconds as i64),
        Err(_) => text.parse().ok().map(Timestamp::as_second),
    }
}

fn address(text: &str) -> Result<IpAddr, SampleError> {
    let prefix = text.parse::<Prefix>().ok().filter(|prefix| network_of(prefix.first()).covers(prefix));
    prefix.map(|prefix| prefix.first()).ok_or_else(|| SampleError::Address(shown(text)))
}

fn milliseconds(text: &str) -> Option<u16> {
    let time = match text.strip_suffix("us") {
        Some(microseconds) => microseconds.parse::<f64>().ok()? / 1000.0,
        None => text.parse().ok()?,
    };
    // Servers log 0 if they have no measurement.
    (time > 0.0 && time <= MILLISECONDS_MAX).then(|| time.round() as u16)
}
