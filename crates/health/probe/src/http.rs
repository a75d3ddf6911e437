//! Sends an HTTP request and judges the answer: first its status, then its body.
//!
//! A redirect is an answer like any other, unless the check allows some to be followed. Then each
//! hop is a request of its own within the same deadline. Credentials and the pinned address are
//! used only for the origin that they were configured for. No redirect is followed from a more
//! distant host to this machine or its link.

use std::borrow::Cow;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use hyper::body::Bytes;
use hyper::header::{
    AUTHORIZATION, CONTENT_ENCODING, CONTENT_TYPE, COOKIE, HOST, HeaderMap, HeaderName,
    HeaderValue as Value, LOCATION,
};
use hyper::{Method, StatusCode};
use pointsman_base::plain_text;
use pointsman_check::Finding;
use pointsman_config::{HeaderValue, HttpCheck, HttpMethod, StatusRange, shown};
use pointsman_io::http::{Answer, Exchange, Request, authority, whole_exchange};
use pointsman_io::{Contact, Failure, Net, Phases, TrustFiles, read_secret, show};
use reqwest::Url;

use super::finding::finding;

pub(super) async fn probe(net: &Net, check: &HttpCheck, contact: &mut Contact) -> Finding {
    follow(net, check, contact).await.unwrap_or_else(finding)
}

async fn follow(net: &Net, check: &HttpCheck, contact: &mut Contact) -> Result<Finding, Failure> {
    let mut hop = Hop {
        url: Cow::Borrowed(&check.url),
        method: method(check.method),
        body: check.body.clone().into(),
    };
    let mut redirects_followed = Vec::new();
    loop {
        let answer = ask(net, check, &hop, contact)
            .await
            .map_err(|failure| failure_with_redirects(&redirects_followed, failure))?;
        let is_expected = passes(check, answer.status);
        if !is_expected {
            contact.check_identity(answer.status.as_u16())?;
        }

        if is_expected || check.redirects == 0 || !answer.status.is_redirection() {
            contact.replied = is_from_application(check, &answer);
            let finding = match judge(check, &answer, contact) {
                Finding::Fail(why) if check.application.is_some() && !contact.replied => {
                    Finding::Fail(format!("{why}; the reply does not match `application`"))
                }
                finding => finding,
            };
            return Ok(with_redirects(&redirects_followed, finding));
        }

        let next = match next(&hop, &answer) {
            Ok(next) => next,
            Err(why) => {
                let status = answer.status.as_u16();
                return Ok(with_redirects(
                    &redirects_followed,
                    Finding::Fail(format!("status {status} {why}")),
                ));
            }
        };

        if let Some(why) = forbidden_redirect(net, check, &hop, &next.url, contact).await {
            let status = answer.status.as_u16();
            return Ok(with_redirects(
                &redirects_followed,
                Finding::Fail(format!("status {status} to {} {why}", next.url)),
            ));
        }

        contact.note("redirect", || {
            format!("status {} to {}", answer.status.as_u16(), next.url)
        });
        redirects_followed.push(hop.url.to_string());
        if redirects_followed.contains(&next.url.to_string()) && next.method == hop.method {
            return Ok(with_redirects(
                &redirects_followed,
                Finding::Fail(format!("redirect loop, to {} again", next.url)),
            ));
        }

        if redirects_followed.len() > check.redirects {
            let most = check.redirects;
            return Ok(with_redirects(
                &redirects_followed,
                Finding::Fail(format!(
                    "more than {most} redirects; the next is {}",
                    next.url
                )),
            ));
        }

        hop = next;

        // From here on the phases are those of the next hop.
        contact.phases = Phases {
            begun: contact.took(),
            ..Phases::default()
        };
    }
}

/// One request in a chain of redirects.
struct Hop<'a> {
    url: Cow<'a, Url>,
    method: Method,
    body: Bytes,
}

fn method(method: HttpMethod) -> Method {
    match method {
        HttpMethod::Get => Method::GET,
        HttpMethod::Head => Method::HEAD,
        HttpMethod::Options => Method::OPTIONS,
        HttpMethod::Post => Method::POST,
        HttpMethod::Put => Method::PUT,
        HttpMethod::Patch => Method::PATCH,
        HttpMethod::Delete => Method::DELETE,
    }
}

/// The request that a redirect leads to (RFC 9110 §15.4).
fn next(hop: &Hop<'_>, answer: &Answer) -> Result<Hop<'static>, String> {
    let location = answer
        .headers
        .get(LOCATION)
        .ok_or("without a target to follow")?;
    let text = location.to_str().map_err(|_| "to an invalid URL")?;
    let at = shown(text.as_bytes());
    let mut url = hop
        .url
        .join(text)
        .map_err(|why| format!("to `{at}`, which is not a URL: {why}"))?;
    if !matches!(url.scheme(), "http" | "https") || url.host_str().is_none_or(str::is_empty) {
        return Err(format!("to `{at}`, which is neither http:// nor https://"));
    }
    if !url.username().is_empty() || url.password().is_some() {
        return Err("to a URL with credentials in it, which is not followed".to_owned());
    }

    if hop.url.scheme() == "https" && url.scheme() == "http" {
        return Err(format!(
            "to {at}: from https to plain http, which is not followed"
        ));
    }

    url.set_fragment(None);

    // Changing POST to GET is what all clients do, and 303 demands it; 307 and 308 exist to keep
    // the method.
    let keeps = match answer.status {
        StatusCode::TEMPORARY_REDIRECT | StatusCode::PERMANENT_REDIRECT => true,
        StatusCode::SEE_OTHER => hop.method == Method::HEAD,
        _ => hop.method != Method::POST,
    };
    let url = Cow::Owned(url);
    Ok(if keeps {
        Hop {
            url,
            method: hop.method.clone(),
            body: hop.body.clone(),
        }
    } else {
        Hop {
            url,
            method: Method::GET,
            body: Bytes::new(),
        }
    })
}

/// Explains why a redirect must not be followed: it leads from a remote host to a loopback or
/// link-local address. A target could otherwise make us fetch and display data that is not meant
/// for it, such as a cloud's credentials (169.254.169.254) or a service that listens only on
/// loopback. `None` if the redirect may be followed.
async fn forbidden_redirect(
    net: &Net,
    check: &HttpCheck,
    hop: &Hop<'_>,
    next: &Url,
    contact: &Contact,
) -> Option<String> {
    let pinned = if hop.url.origin() == check.url.origin() {
        check.connect.as_ref()
    } else {
        None
    };
    let from = pinned.cloned().or_else(|| authority(&hop.url))?;
    let to = authority(next)?;

    // If the name does not resolve, the redirect cannot be followed anyway.
    let addresses = net
        .resolver()
        .resolve(&to.host, to.port, contact.deadline())
        .await
        .ok()?;
    let near = addresses
        .iter()
        .map(SocketAddr::ip)
        .find_map(|ip| Some((ip, LocalScope::of(ip)?)));
    let (ip, scope) = near?;
    let before = net
        .resolver()
        .resolve(&from.host, from.port, contact.deadline())
        .await
        .ok()?;
    let as_near = before
        .iter()
        .all(|address| LocalScope::of(address.ip()) == Some(scope));
    (!as_near).then(|| {
        format!(
            "at {ip}, which is a loopback or link-local address: such a redirect from a remote \
             host is not followed"
        )
    })
}

/// Kinds of addresses that mean a different host on every machine.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum LocalScope {
    /// Addresses of this machine itself.
    Own,
    /// Addresses on this machine's link.
    Link,
}

impl LocalScope {
    fn of(ip: IpAddr) -> Option<Self> {
        match ip.to_canonical() {
            ip if ip.is_loopback() || ip.is_unspecified() => Some(Self::Own),
            // All of 0.0.0.0/8 leads to this machine, too.
            IpAddr::V4(ip) if ip.octets()[0] == 0 => Some(Self::Own),
            IpAddr::V4(ip) if ip.is_link_local() => Some(Self::Link),
            IpAddr::V6(ip) if ip.is_unicast_link_local() => Some(Self::Link),
            // Other RFC 4193 addresses are routed; this one is the AWS metadata service.
            IpAddr::V6(ip) if ip == METADATA => Some(Self::Link),
            _ => None,
        }
    }
}

/// The AWS instance metadata service over IPv6 (EC2 user guide, "Instance metadata service").
const METADATA: Ipv6Addr = Ipv6Addr::new(0xfd00, 0xec2, 0, 0, 0, 0, 0, 0x254);

async fn ask(
    net: &Net,
    check: &HttpCheck,
    hop: &Hop<'_>,
    contact: &mut Contact,
) -> Result<Answer, Failure> {
    let same_origin = *hop.url == check.url || hop.url.origin() == check.url.origin();

    // Our client certificate is not shown to other origins.
    let trust = TrustFiles {
        ca: check.ca.clone(),
        identity: if same_origin {
            check.identity.clone()
        } else {
            None
        },
    };
    let headers = headers(check, contact, same_origin).await?;
    contact.note("request", || format!("{} {}", hop.method, hop.url));
    let request = Request {
        version: check.version,
        headers,
        body: hop.body.clone(),
        connect: if same_origin {
            check.connect.as_ref()
        } else {
            None
        },
        // A redirect from http to https on the same host still leads to the checked server.
        skips_verification: check.skips_verification && hop.url.host() == check.url.host(),
        proxy_protocol: if same_origin {
            check.proxy_protocol
        } else {
            None
        },
        body_bytes_max: if check.reads_body() {
            check.body_bytes_max
        } else {
            0
        },
        ..Request::new(hop.method.clone(), &hop.url, &trust)
    };
    let Exchange {
        answer, version, ..
    } = whole_exchange(contact, net, request).await?;
    contact.note("answer", || {
        format!("{version:?}, status {}", answer.status)
    });
    if !answer.body.is_empty() {
        contact.note("body", || {
            let length = answer.body.len();
            let cut = if answer.cut { " and more" } else { "" };
            format!("{length} bytes{cut}: {}", shown(&answer.body))
        });
    }

    Ok(answer)
}

/// The check's headers. For other origins than the check's own, secrets, credentials, cookies and
/// `Host` are left out.
async fn headers(
    check: &HttpCheck,
    contact: &Contact,
    same_origin: bool,
) -> Result<HeaderMap, Failure> {
    let mut headers = HeaderMap::new();
    for (name, value) in &check.headers {
        let unfit = |what: &str| {
            Failure::unmeasured(format!("{what} cannot be sent as the header `{name}`"))
        };
        let name = HeaderName::try_from(name.as_str()).map_err(|_| unfit("this name"))?;
        if !same_origin && (name == HOST || name == AUTHORIZATION || name == COOKIE) {
            continue;
        }

        let value = match value {
            HeaderValue::Plain(text) => {
                Value::from_bytes(text.as_bytes()).map_err(|_| unfit("its text"))?
            }
            HeaderValue::Secret(_) if !same_origin => continue,
            HeaderValue::Secret(place) => {
                let secret = read_secret(place, contact.deadline()).await?;
                let mut value = Value::from_bytes(secret.reveal_line().as_bytes())
                    .map_err(|_| unfit(&format!("the secret in {place}")))?;
                value.set_sensitive(true);
                value
            }
        };

        headers.append(name, value);
    }

    Ok(headers)
}

fn passes(check: &HttpCheck, status: StatusCode) -> bool {
    is_among(&check.status, status)
}

fn is_among(ranges: &[StatusRange], status: StatusCode) -> bool {
    ranges
        .iter()
        .any(|range| (range.first..=range.last).contains(&status.as_u16()))
}

/// Whether an answer has a header whose value contains `part`, which is in lower case.
fn has_header(answer: &Answer, name: &str, part: &str) -> bool {
    let mut values = answer.headers.get_all(name).iter();
    values.any(|value| {
        String::from_utf8_lossy(value.as_bytes())
            .to_ascii_lowercase()
            .contains(part)
    })
}

/// Whether the application has answered, and not a proxy in its place.
fn is_from_application(check: &HttpCheck, answer: &Answer) -> bool {
    let Some(marks) = &check.application else {
        return match answer.status {
            StatusCode::BAD_GATEWAY | StatusCode::GATEWAY_TIMEOUT => false,
            // Health endpoints use this status too, but rarely with an HTML page as HAProxy and
            // nginx do.
            StatusCode::SERVICE_UNAVAILABLE => {
                !has_header(answer, CONTENT_TYPE.as_str(), "text/html")
            }
            _ => true,
        };
    };

    (marks.status.is_empty() || is_among(&marks.status, answer.status))
        && marks
            .header
            .as_ref()
            .is_none_or(|(name, part)| has_header(answer, name, part))
        && marks
            .body
            .as_ref()
            .is_none_or(|test| test.holds(&answer.body))
}

fn judge(check: &HttpCheck, answer: &Answer, contact: &Contact) -> Finding {
    let status = answer.status.as_u16();
    if passes(check, answer.status) {
        let took = show(contact.took());
        let phases = contact.phases.describe();
        return match content(check, answer) {
            Ok(()) => Finding::Pass(format!("status {status} in {took} ({phases})")),
            Err(why) => Finding::Fail(format!("status {status}, but {why}")),
        };
    }

    let secret = check
        .headers
        .values()
        .any(|value| matches!(value, HeaderValue::Secret(_)));
    match answer.status {
        // We sent a credential and it is not (or no longer) valid, which says nothing about the
        // service. If the check sends none, a refusal is the service's real answer and is judged
        // like any other status.
        StatusCode::UNAUTHORIZED
        | StatusCode::FORBIDDEN
        | StatusCode::PROXY_AUTHENTICATION_REQUIRED
            if secret =>
        {
            Finding::Unknown(format!(
                "status {status}: the credential that the check sends is refused"
            ))
        }
        // The service limits our requests; it may well serve others.
        StatusCode::TOO_MANY_REQUESTS => {
            Finding::Unknown("status 429: the target throttles us".to_owned())
        }
        _ => {
            let to = if answer.status.is_redirection() {
                answer.headers.get(LOCATION)
            } else {
                None
            };
            let to = to.map_or(String::new(), |to| {
                format!(" (to {})", shown(to.as_bytes()))
            });
            Finding::Fail(format!(
                "status {status}{to}, expected {}",
                expected(&check.status)
            ))
        }
    }
}

/// Checks the headers and the body; returns what is wrong if they are not as expected.
fn content(check: &HttpCheck, answer: &Answer) -> Result<(), String> {
    let expect = &check.expect;

    if let Some((name, part)) = &expect.header
        && !has_header(answer, name, part)
    {
        return Err(match answer.headers.get(name) {
            Some(value) => format!(
                "its header `{name}` is `{}`, without `{part}`",
                shown(value.as_bytes())
            ),
            None => format!("it has no header `{name}`"),
        });
    }

    // We never ask for a compressed body. Unpacking one would let the target choose how much memory
    // we use.
    if expect.tests_body()
        && let Some(encoding) = answer
            .headers
            .get(CONTENT_ENCODING)
            .filter(|encoding| *encoding != "identity")
    {
        let encoding = shown(encoding.as_bytes());
        return Err(format!(
            "its body is compressed ({encoding}), and the check can search only plain text"
        ));
    }

    let within = if answer.cut {
        format!(" in the first {} bytes", check.body_bytes_max)
    } else {
        String::new()
    };
    if let Some(test) = &expect.body
        && !test.holds(&answer.body)
    {
        let found = if answer.body.is_empty() {
            "is empty".to_owned()
        } else {
            format!("begins with `{}`", shown(&answer.body))
        };
        return Err(format!(
            "there is no {}{within}: the body {found}",
            test.shown()
        ));
    }

    if let Some(test) = &expect.not_in_body
        && test.holds(&answer.body)
    {
        return Err(format!("its body has {}", test.shown()));
    }

    if expect.json.is_empty() {
        return Ok(());
    }

    if answer.cut {
        return Err(format!(
            "its body is longer than {} bytes",
            check.body_bytes_max
        ));
    }

    let document = serde_json::from_slice(&plain_text(&answer.body))
        .map_err(|why| format!("its body is not JSON ({why}): `{}`", shown(&answer.body)))?;
    expect
        .json
        .iter()
        .try_for_each(|test| test.check(&document))
}

/// Adds the chain of redirects that led to the finding.
fn with_redirects(redirects_followed: &[String], finding: Finding) -> Finding {
    let Some((first, rest)) = redirects_followed.split_first() else {
        return finding;
    };

    let redirects_followed = rest
        .iter()
        .fold(format!("from {first}"), |redirects_followed, hop| {
            format!("{redirects_followed} to {hop}")
        });
    let description = format!("{} (redirected {redirects_followed})", finding.describe());
    finding.with(description)
}

fn failure_with_redirects(redirects_followed: &[String], failure: Failure) -> Failure {
    match redirects_followed.last() {
        None => failure,
        Some(last) => Failure {
            description: format!("{} (redirected there by {last})", failure.description),
            ..failure
        },
    }
}

/// Formats the expected statuses: "200", "200-299", "200 or 204", "200, 204 or 300-399".
fn expected(ranges: &[StatusRange]) -> String {
    let mut description: Vec<String> = ranges
        .iter()
        .map(|range| {
            if range.first == range.last {
                range.first.to_string()
            } else {
                format!("{}-{}", range.first, range.last)
            }
        })
        .collect();
    match description.pop() {
        Some(last) if description.is_empty() => last,
        Some(last) => format!("{} or {last}", description.join(", ")),
        None => "nothing".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recognizes_local_addresses() {
        let of = |ip: &str| LocalScope::of(ip.parse().unwrap());
        for own in [
            "127.0.0.1",
            "127.9.9.9",
            "0.0.0.0",
            "0.1.2.3",
            "::1",
            "::",
            "::ffff:127.0.0.1",
        ] {
            assert_eq!(of(own), Some(LocalScope::Own), "{own}");
        }

        for link in [
            "169.254.169.254",
            "fe80::1",
            "::ffff:169.254.169.254",
            "fd00:ec2::254",
        ] {
            assert_eq!(of(link), Some(LocalScope::Link), "{link}");
        }

        for elsewhere in ["192.0.2.1", "10.0.0.1", "2001:db8::1", "fd00::1"] {
            assert_eq!(of(elsewhere), None, "{elsewhere}");
        }
    }

    #[test]
    fn describes_the_expected_statuses() {
        let range = |first, last| StatusRange { first, last };
        assert_eq!(expected(&[range(200, 200)]), "200");
        assert_eq!(expected(&[range(200, 299)]), "200-299");
        assert_eq!(
            expected(&[range(200, 200), range(204, 204), range(300, 399)]),
            "200, 204 or 300-399"
        );
    }
}
