//! One measurement, and the text of its fields.

use std::net::{IpAddr, SocketAddr};

use pointsman_base::{Prefix, Timestamp, legible, shortened};

use super::group::network_of;

const MILLISECONDS_MAX: f64 = 60_000.0;

/// The round-trip time between a client and a region.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct RoundTrip<'a> {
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
    #[error(
        "expected `TIME CLIENT REGION MILLISECONDS [RESOLVER]`, or CSV with these names in its \
         header"
    )]
    Fields,
    /// The first field.
    #[error("`{0}` is not a time: write seconds since the epoch, or 2026-03-01T14:05:00Z")]
    Time(String),
    /// The client or the resolver.
    #[error("`{0}` is not an address, or a network no wider than /24 (IPv6: /48)")]
    Address(String),
    /// The fourth field.
    #[error(
        "`{0}` is not a round-trip time above 0 and up to 60 s: write 23.5 (milliseconds), 23500us \
         or 0.0235s"
    )]
    RoundTrip(String),
    /// The configuration does not have the region.
    #[error("the configuration has no region `{0}`")]
    Region(String),
}

pub(crate) fn shown(text: &str) -> String {
    legible(&shortened(text)).into_owned()
}

impl<'a> RoundTrip<'a> {
    pub(crate) fn of(
        [at, client, region, time]: [&'a str; 4],
        resolver: Option<&str>,
    ) -> Result<Self, SampleError> {
        Ok(Self {
            at: seconds(at).ok_or_else(|| SampleError::Time(shown(at)))?,
            client: address(client)?,
            region,
            milliseconds: milliseconds(time).ok_or_else(|| SampleError::RoundTrip(shown(time)))?,
            resolver: resolver.map(address).transpose()?,
        })
    }
}

fn seconds(text: &str) -> Option<i64> {
    match text.parse::<f64>() {
        Ok(seconds) => seconds.is_finite().then_some(seconds as i64),
        Err(_) => text.parse().ok().map(Timestamp::as_second),
    }
}

fn address(text: &str) -> Result<IpAddr, SampleError> {
    let with_port = || {
        text.parse::<SocketAddr>()
            .ok()?
            .ip()
            .to_string()
            .parse()
            .ok()
    };

    let prefix = text
        .parse::<Prefix>()
        .ok()
        .or_else(with_port)
        .filter(|prefix| network_of(prefix.first()).covers(prefix));
    prefix
        .map(|prefix| prefix.first())
        .ok_or_else(|| SampleError::Address(shown(text)))
}

fn milliseconds(text: &str) -> Option<u16> {
    let units = [("us", 1.0), ("ms", 1e3), ("s", 1e6), ("", 1e3)];
    let (number, microseconds) = units
        .iter()
        .find_map(|(unit, size)| Some((text.strip_suffix(unit)?, size)))?;
    let time = number.parse::<f64>().ok()? * microseconds / 1e3;
    // Servers log 0 if they have no measurement.
    (time > 0.0 && time <= MILLISECONDS_MAX).then(|| time.round() as u16)
}
