//! Where a request comes from: the client's address, and the page that has sent it.

use std::net::{IpAddr, SocketAddr};

use axum::http::{HeaderMap, header};
use pointsman_base::Prefix;

pub(super) fn is_trusted(address: IpAddr, proxies: &[Prefix]) -> bool {
    proxies
        .iter()
        .any(|proxy| proxy.contains(address.to_canonical()))
}

/// The nearest address that is no trusted proxy. Entries to the left of it are the client's own
/// claims.
pub(super) fn client(peer: IpAddr, headers: &HeaderMap, proxies: &[Prefix]) -> IpAddr {
    let entries = headers
        .get_all("x-forwarded-for")
        .iter()
        .flat_map(|line| line.as_bytes().split(|byte| *byte == b','));
    let mut hops = entries.rev().map_while(|entry| {
        let entry = str::from_utf8(entry).ok()?.trim();
        entry
            .parse()
            .ok()
            .or_else(|| Some(entry.parse::<SocketAddr>().ok()?.ip()))
    });
    let mut client = peer;
    while is_trusted(client, proxies)
        && let Some(hop) = hops.next()
    {
        client = hop;
    }

    client.to_canonical()
}

/// Browsers send a client certificate with the requests of any page, and a cookie with those of a
/// sibling domain. Other clients send neither header.
pub(super) fn is_cross_site(headers: &HeaderMap, has_tls: bool, is_proxied: bool) -> bool {
    let forwarded = if is_proxied {
        headers.get("x-forwarded-host")
    } else {
        None
    };
    let host = forwarded.or(headers.get(header::HOST));
    let is_own = |origin: &[u8]| {
        let plain = if has_tls {
            None
        } else {
            origin.strip_prefix(b"http://")
        };
        let rest = origin.strip_prefix(b"https://").or(plain);
        host.is_some_and(|host| rest == Some(host.as_bytes()))
    };

    headers
        .get_all(header::ORIGIN)
        .iter()
        .any(|origin| !is_own(origin.as_bytes()))
        || headers
            .get_all("sec-fetch-site")
            .iter()
            .any(|site| site != "same-origin" && site != "none")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_trusted_proxies_name_the_client() {
        for (peer, lines, expected) in [
            ("192.0.2.9", &["192.0.2.1"][..], "192.0.2.9"),
            ("10.0.0.1", &[], "10.0.0.1"),
            (
                "::ffff:10.0.0.1",
                &["192.0.2.66, 192.0.2.1:4711, 10.0.0.2"],
                "192.0.2.1",
            ),
            (
                "10.0.0.1",
                &["192.0.2.66", "[2001:db8::1]:4711"],
                "2001:db8::1",
            ),
            ("10.0.0.1", &["192.0.2.66, unknown"], "10.0.0.1"),
            ("10.0.0.1", &["ü, 192.0.2.1"], "192.0.2.1"),
        ] {
            let headers = lines
                .iter()
                .map(|line| line.as_bytes().try_into().unwrap())
                .map(|line| ("x-forwarded-for".parse().unwrap(), line))
                .collect();
            assert_eq!(
                client(
                    peer.parse().unwrap(),
                    &headers,
                    &["10.0.0.0/8".parse().unwrap()]
                )
                .to_string(),
                expected
            );
        }
    }
}
