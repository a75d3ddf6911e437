//! Groups of clients that get the same order of regions.

use std::fmt;
use std::net::IpAddr;

use pointsman_base::Prefix;

/// What the geo databases know about a client.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Place {
    /// The country, by ISO 3166-1.
    pub country: Option<[u8; 2]>,
    /// The autonomous system.
    pub asn: Option<u32>,
}

/// A group of clients. Wide groups sort before narrow ones.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub enum ClientGroup {
    /// The clients in a country.
    Country([u8; 2]),
    /// The clients of an autonomous system within a country.
    As([u8; 2], u32),
    /// The clients in a /24 or /48.
    Network(Prefix),
    /// The clients of the resolvers in a /24 or /48.
    Resolver(Prefix),
}

/// The /24 or /48 of an address.
pub(crate) fn network_of(address: IpAddr) -> Prefix {
    let address = address.to_canonical();
    Prefix::around(address, if address.is_ipv4() { 24 } else { 48 })
}

impl Place {
    /// The groups of the clients in this place, the narrowest first.
    pub(crate) fn groups(self) -> impl Iterator<Item = ClientGroup> {
        let system = self
            .country
            .zip(self.asn)
            .map(|(country, asn)| ClientGroup::As(country, asn));
        system
            .into_iter()
            .chain(self.country.map(ClientGroup::Country))
    }
}

impl ClientGroup {
    /// The word for its kind in the map's file.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::Country(_) => "country",
            Self::As(..) => "as",
            Self::Network(_) => "network",
            Self::Resolver(_) => "resolver",
        }
    }

    /// Reads the two words that [`fmt::Display`] writes.
    pub(crate) fn parse(kind: &str, name: &str) -> Option<Self> {
        let country = |text: &str| {
            <[u8; 2]>::try_from(text.as_bytes())
                .ok()
                .filter(|code| code.iter().all(u8::is_ascii_alphanumeric))
        };
        let network = || {
            name.parse::<Prefix>()
                .ok()
                .filter(|prefix| *prefix == network_of(prefix.first()))
        };
        match kind {
            "network" => network().map(Self::Network),
            "resolver" => network().map(Self::Resolver),
            "country" => country(name).map(Self::Country),
            "as" => {
                let (code, asn) = name.split_once('/')?;
                Some(Self::As(country(code)?, asn.parse().ok()?))
            }
            _ => None,
        }
    }
}

impl fmt::Display for ClientGroup {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ", self.kind())?;
        match self {
            Self::Country(code) => write!(f, "{}", code.escape_ascii()),
            Self::As(code, asn) => write!(f, "{}/{asn}", code.escape_ascii()),
            Self::Network(prefix) | Self::Resolver(prefix) => write!(f, "{prefix}"),
        }
    }
}
