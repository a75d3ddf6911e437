//! The HTTP proxy through which channels, sign-on and stages reach other hosts.

use std::net::IpAddr;

use pointsman_base::{Prefix, SecretRef};

use super::HostPort;

/// The proxy, and the hosts that are reached without it.
#[derive(Clone, Debug)]
pub struct OutboundProxy {
    /// Where it listens, without TLS.
    pub address: HostPort,
    /// The user and the password for basic authentication.
    pub login: Option<(String, SecretRef)>,
    /// These names, in lower case, and those below them are reached directly.
    pub direct_domains: Vec<String>,
    /// So are URLs with an address in these networks.
    pub direct_networks: Vec<Prefix>,
}

impl OutboundProxy {
    /// Whether it carries the requests to the host of a URL. Its own loopback would be another
    /// machine.
    pub fn carries(&self, host: &str) -> bool {
        let host = host.trim_matches(['[', ']', '.']);
        let is_within = |domain: &str| {
            host.strip_suffix(domain)
                .is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        };
        match host.parse::<IpAddr>() {
            Ok(address) => {
                !address.is_loopback()
                    && !self.direct_networks.iter().any(|it| it.contains(address))
            }
            Err(_) => {
                !is_within("localhost") && !self.direct_domains.iter().any(|it| is_within(it))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn exceptions_match_whole_labels_and_networks() {
        let proxy = OutboundProxy {
            address: HostPort {
                host: "proxy".to_owned(),
                port: 3128,
            },
            login: None,
            direct_domains: vec!["corp.example".to_owned()],
            direct_networks: vec!["10.0.0.0/8".parse().unwrap()],
        };
        for host in [
            "corp.example",
            "a.b.corp.example.",
            "10.1.2.3",
            "localhost",
            "127.0.0.2",
            "[::1]",
        ] {
            assert!(!proxy.carries(host), "{host}");
        }

        for host in [
            "mycorp.example",
            "corp.example.net",
            "192.0.2.1",
            "[2001:db8::1]",
        ] {
            assert!(proxy.carries(host), "{host}");
        }
    }
}
