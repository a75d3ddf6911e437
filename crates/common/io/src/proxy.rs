//! The outbound proxy, for [`web`](crate::web).

use pointsman_base::base64;
use pointsman_config::{HostPort, OutboundProxy};
use reqwest::header::HeaderValue;

use crate::wire::Wire;
use crate::{Contact, Deadline, Failure, Net, read_secret};

pub(crate) const LOGIN_REFUSED: &str = "it answers 407: check `username` and `password`";

/// The proxy for reqwest. One client of sign-on reaches several hosts, so each request decides for
/// itself.
pub(crate) async fn for_client(
    net: &Net,
    deadline: Deadline,
) -> Result<Option<reqwest::Proxy>, Failure> {
    let Some(proxy) = &net.proxy else {
        return Ok(None);
    };

    let own = net.clone();
    let custom =
        reqwest::Proxy::custom(move |url| Some(format!("http://{}", own.proxy_for(url)?.address)));
    let login = authorization(proxy, deadline).await?;
    Ok(Some(match login {
        Some(login) => custom.custom_http_auth(
            HeaderValue::from_bytes(login.as_bytes()).expect("base64 is printable"),
        ),
        None => custom,
    }))
}

async fn authorization(
    proxy: &OutboundProxy,
    deadline: Deadline,
) -> Result<Option<String>, Failure> {
    let Some((user, password)) = &proxy.login else {
        return Ok(None);
    };
    let login = format!("{user}:{}", read_secret(password, deadline).await?.reveal());
    Ok(Some(format!("Basic {}", base64(login.as_bytes()))))
}

/// Has the proxy connect to a host. reqwest cannot do that without sending a request.
pub(crate) async fn tunnel(
    contact: &mut Contact,
    wire: &mut Wire<'_>,
    proxy: &OutboundProxy,
    to: &HostPort,
) -> Result<(), Failure> {
    let login = authorization(proxy, contact.deadline()).await?;
    let login = login
        .map(|it| format!("Proxy-Authorization: {it}\r\n"))
        .unwrap_or_default();
    wire.send(
        contact,
        format!("CONNECT {to} HTTP/1.1\r\nHost: {to}\r\n{login}\r\n").as_bytes(),
    )
    .await?;
    match wire
        .line(contact)
        .await?
        .split(' ')
        .nth(1)
        .and_then(|status| status.parse::<u16>().ok())
    {
        Some(200) => {}
        Some(407) => return Err(Failure::denied(LOGIN_REFUSED)),
        Some(status) => return Err(Failure::denied(format!("it answers {status} for {to}"))),
        None => return Err(Failure::malformed("it does not answer like an HTTP proxy")),
    }

    while !wire.line(contact).await?.is_empty() {}
    Ok(())
}

/// Adds the proxy to the description of a failure.
pub(crate) fn mention(proxy: Option<&OutboundProxy>, mut failure: Failure) -> Failure {
    if let Some(OutboundProxy { address, .. }) = proxy {
        failure.description = if failure.description.starts_with("connection refused") {
            // The HTTP client names the target, but has only tried to connect to the proxy.
            format!("connection refused by `outbound_proxy` {address}")
        } else {
            format!(
                "through `outbound_proxy` {address}: {}",
                failure.description
            )
        };
    }
    failure
}
