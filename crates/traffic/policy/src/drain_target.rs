//! What an operator can drain within a region.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// An address in all pools that have it, or a region for one service. It is written `ADDRESS` or
/// `SERVICE/REGION`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct DrainTarget(String);

impl DrainTarget {
    /// One address.
    pub fn of_address(address: IpAddr) -> Self {
        Self(address.to_string())
    }

    /// One region for one service.
    pub fn of_place(service: &str, region: &str) -> Self {
        Self(format!("{service}/{region}"))
    }

    /// Reads the form of [`Self::as_str`].
    pub fn parse(text: &str) -> Option<Self> {
        let place = || {
            text.split_once('/')
                .map(|(service, region)| Self::of_place(service, region))
        };
        text.parse().ok().map(Self::of_address).or_else(place)
    }

    /// The address, if it is one.
    pub fn address(&self) -> Option<IpAddr> {
        self.0.parse().ok()
    }

    /// The names of the service and the region, unless it is an address.
    pub fn place(&self) -> Option<(&str, &str)> {
        self.0.split_once('/')
    }

    /// As written in the API and the store.
    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for DrainTarget {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        Self::parse(&text)
            .ok_or_else(|| format!("{text:?} is neither an IP address nor SERVICE/REGION"))
    }
}

impl fmt::Display for DrainTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.place() {
            Some((service, region)) => write!(f, "{region} for {service}"),
            None => f.write_str(&self.0),
        }
    }
}
