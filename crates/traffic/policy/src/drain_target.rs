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

    /// Parses `ADDRESS` or `SERVICE/REGION`.
    pub fn parse(text: &str) -> Option<Self> {
        if let Ok(address) = text.parse() {
            return Some(Self::of_address(address));
        }

        let (service, region) = text.split_once('/')?;
        Some(Self::of_place(service, region))
    }

    /// The address; `None` if the target is a region for one service.
    pub fn address(&self) -> Option<IpAddr> {
        self.0.parse().ok()
    }

    /// The names of the service and the region; `None` if the target is an address.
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
