//! Reads the clocks of the web servers that the checks name.

use std::time::Duration;

use futures_util::future::join_all;
use hyper::{Method, header};
use pointsman_base::Timestamp;
use pointsman_config::{CheckKind, Config, HttpMethod};
use pointsman_io::http::{Request, exchange};
use pointsman_io::{Contact, Net, TrustFiles};

const SERVERS_MAX: usize = 4;
const WAIT: Duration = Duration::from_secs(5);

/// `Date` headers, each with the daemon's time when it arrived. `now`: the daemon's time.
pub(super) async fn of_web_servers(config: &Config, now: Timestamp) -> Vec<(String, Timestamp)> {
    let net = Net::new();
    let checks = config
        .checks
        .values()
        .filter_map(|check| match &check.kind {
            CheckKind::Http(http) if matches!(http.method, HttpMethod::Get | HttpMethod::Head) => {
                Some(http)
            }
            _ => None,
        });
    let each = checks.take(SERVERS_MAX).map(async |check| {
        let trust = TrustFiles {
            ca: check.ca.clone(),
            identity: check.identity.clone(),
        };
        let request = Request {
            connect: check.connect.as_ref(),
            version: check.version,
            ..Request::new(Method::HEAD, &check.url, &trust)
        };
        let mut contact = Contact::new(WAIT);
        let headers = exchange(&mut contact, &net, request).await.ok()?.headers;

        // A cache keeps the date of the original response.
        let date = headers.get(header::DATE)?;
        if headers.contains_key(header::AGE) {
            return None;
        }

        Some((
            date.to_str().ok()?.to_owned(),
            now.checked_add(contact.took()).ok()?,
        ))
    });
    join_all(each).await.into_iter().flatten().collect()
}
