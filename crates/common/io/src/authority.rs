//! The host and port of a URL.

use pointsman_config::HostPort;
use reqwest::Url;

/// The host and port that a URL leads to.
pub fn authority(url: &Url) -> Option<HostPort> {
    let host = url.host_str()?;
    let bare = host
        .strip_prefix('[')
        .and_then(|host| host.strip_suffix(']'))
        .unwrap_or(host);
    Some(HostPort {
        host: bare.to_owned(),
        port: url.port_or_known_default()?,
    })
}
