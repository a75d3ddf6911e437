//! What a poller asks. HTTP and the agent check use the same text.

use std::fmt;
use std::net::IpAddr;

/// Asks whether a region serves a service.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Question<'a> {
    /// The name of the service.
    pub service: &'a str,
    /// The name of the region.
    pub region: &'a str,
    /// Asks only about this address of the region.
    pub address: Option<IpAddr>,
    /// Asks only about the clients that the policy treats like this one.
    pub client: Option<IpAddr>,
}

impl<'a> Question<'a> {
    /// The text that [`Self::parse`] accepts.
    pub const SYNTAX: &'static str = "SERVICE/REGION[/ADDRESS][?client=ADDRESS]";

    /// `None` if the text does not have the form [`Self::SYNTAX`].
    pub fn parse(text: &'a str) -> Option<Self> {
        // HTTP libraries escape the colons of an IPv6 address.
        let ip = |text: &str| {
            text.to_ascii_lowercase()
                .replace("%3a", ":")
                .parse::<IpAddr>()
                .ok()
        };
        let (path, client) = match text.split_once('?') {
            Some((path, query)) => (
                path,
                Some(ip(query.strip_prefix("client=")?)?.to_canonical()),
            ),
            None => (text, None),
        };

        match path.trim_end_matches('/').split('/').collect::<Vec<_>>()[..] {
            [service, region] => Some(Self {
                service,
                region,
                address: None,
                client,
            }),
            [service, region, address] => Some(Self {
                service,
                region,
                address: Some(ip(address)?),
                client,
            }),
            _ => None,
        }
    }
}

/// The part of a question that does not exist.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Missing {
    /// No published service has the name.
    Service,
    /// The service's policy does not have the region.
    Region,
    /// The service does not have the address in the region.
    Address,
}

impl fmt::Display for Missing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Service => "no such service is published: check its name and its `publish`",
            Self::Region => "the service has no such region: check its `policy`",
            Self::Address => "the service has no such address in this region: check its `answers`",
        })
    }
}
