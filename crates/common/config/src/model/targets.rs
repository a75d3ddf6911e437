//! The hosts that checks and clusters point to.

use std::collections::BTreeSet;

use pointsman_base::RegionId;
use url::Url;

use super::{CheckKind, Config, Endpoint, HostPort, LayerChecks};

impl HostPort {
    /// The server of a URL.
    pub fn of_url(url: &str) -> Option<Self> {
        let url = Url::parse(url).ok()?;
        Some(Self {
            host: url.host_str()?.trim_matches(['[', ']']).to_owned(),
            port: url.port_or_known_default()?,
        })
    }
}

impl CheckKind {
    /// The server that a check of an application connects to.
    pub fn address(&self) -> Option<HostPort> {
        match self {
            Self::Tcp(tcp) => Some(tcp.address.clone()),
            Self::Tls(tls) => Some(tls.address.clone()),
            Self::Http(http) => http
                .connect
                .clone()
                .or_else(|| HostPort::of_url(http.url.as_str())),
            _ => None,
        }
    }
}

impl Endpoint {
    /// The server, unless only the operator's program knows it.
    pub fn address(&self) -> Option<HostPort> {
        match self {
            Self::Http(url) => HostPort::of_url(url.as_str()),
            Self::Port(address) => Some(address.clone()),
            Self::Postgres(target) => Some(target.address.clone()),
            Self::Redis(target) => Some(target.address.clone()),
            Self::Named(_) => None,
        }
    }
}

impl Config {
    /// The servers of all checks and clusters, each with its region.
    pub fn servers(&self) -> impl Iterator<Item = (RegionId, HostPort)> {
        let checks = self
            .checks
            .values()
            .filter_map(|check| check.region.zip(check.kind.address()));
        let members = self.groups.values().flat_map(|group| &group.members);
        checks.chain(members.filter_map(|member| Some((member.region, member.endpoint.address()?))))
    }

    /// Another region with a layer that has exactly the checks of this region's layer, and a server
    /// of those checks. Both regions then fail together.
    pub fn twin_of(&self, region: RegionId) -> Option<(RegionId, HostPort)> {
        let identity = |layer: &LayerChecks| -> BTreeSet<String> {
            layer
                .deciding()
                .map(|id| format!("{:?}", self.checks[id].kind))
                .collect()
        };
        self.regions[region].layers.iter().find_map(|(layer, own)| {
            let server = own
                .deciding()
                .find_map(|id| self.checks[id].kind.address())?;
            let own = identity(own);
            let mut others = self.regions.iter().filter(|(id, _)| *id != region);
            Some((
                others
                    .find(|(_, other)| {
                        other
                            .layers
                            .get(layer)
                            .is_some_and(|it| identity(it) == own)
                    })?
                    .0,
                server,
            ))
        })
    }
}
