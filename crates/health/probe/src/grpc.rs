//! Asks a gRPC server for its health (grpc.health.v1.Health/Check, gRPC "Health Checking
//! Protocol").
//!
//! Both messages have a single field, so they are encoded and decoded here by hand:
//! `HealthCheckRequest { service = 1 }` and `HealthCheckResponse { status = 1 }`.

use hyper::StatusCode;
use pointsman_check::Finding;
use pointsman_config::{GrpcCheck, shown};
use pointsman_io::http::{Answer, Exchange, Request, whole_exchange};
use pointsman_io::{Contact, Failure, Net, TrustFiles, grpc, show};

use super::finding::finding;

const PATH: &str = "/grpc.health.v1.Health/Check";
/// A valid answer has seven octets; a longer one than this is not a health answer.
const ANSWER_BYTES_MAX: usize = 4096;

/// gRPC status codes that are treated differently from a plain failure ("Status codes and their use
/// in gRPC").
mod code {
    pub(super) const OK: u16 = 0;
    pub(super) const NOT_FOUND: u16 = 5;
    pub(super) const PERMISSION_DENIED: u16 = 7;
    pub(super) const RESOURCE_EXHAUSTED: u16 = 8;
    pub(super) const UNIMPLEMENTED: u16 = 12;
    pub(super) const UNAUTHENTICATED: u16 = 16;
}

pub(super) async fn probe(net: &Net, check: &GrpcCheck, contact: &mut Contact) -> Finding {
    ask(net, check, contact).await.unwrap_or_else(finding)
}

async fn ask(net: &Net, check: &GrpcCheck, contact: &mut Contact) -> Result<Finding, Failure> {
    let trust = TrustFiles {
        ca: check.ca.clone(),
        identity: check.identity.clone(),
    };
    let mut url = check.url.clone();
    url.set_path(PATH);
    contact.note("request", || match check.service.as_str() {
        "" => format!("{url} for the whole server"),
        service => format!("{url} for `{service}`"),
    });
    let call = grpc::call(&url, &trust, &request(&check.service), ANSWER_BYTES_MAX);
    let request = Request {
        connect: check.connect.as_ref(),
        ..call
    };
    let exchange = whole_exchange(contact, net, request).await?;
    contact.note("answer", || {
        let status = grpc::status(&exchange);
        let answer = &exchange.answer;
        let status = status.map_or("none".to_owned(), |(status, _)| status.to_string());
        format!(
            "status {}, grpc-status {status}, {} bytes",
            answer.status,
            answer.body.len()
        )
    });
    contact.check_identity(exchange.answer.status.as_u16())?;
    contact.replied = match grpc::status(&exchange) {
        Some((code::OK, _)) => serving(&exchange.answer.body).is_some(),
        // Proxies report an application that has not replied with other codes.
        Some((status, _)) => status == code::NOT_FOUND,
        None => false,
    };
    Ok(judge(check, &exchange, contact))
}

/// Encodes the request: field 1 is the name of the service; without it the whole server is meant.
fn request(service: &str) -> Vec<u8> {
    let mut message = Vec::new();
    if !service.is_empty() {
        grpc::field(1, service.as_bytes(), &mut message);
    }
    message
}

/// The serving status in the answer; `None` if the message is malformed.
fn serving(body: &[u8]) -> Option<u64> {
    match grpc::message(body)? {
        // Protobuf omits fields that have their default value.
        [] => Some(0),
        [0x08, number @ ..] if number.len() <= 9 => {
            let (last, more) = number.split_last()?;
            let valid = *last < 0x80 && more.iter().all(|octet| *octet >= 0x80);
            valid.then(|| {
                number
                    .iter()
                    .rev()
                    .fold(0, |value, octet| value << 7 | u64::from(octet & 0x7f))
            })
        }
        _ => None,
    }
}

fn judge(check: &GrpcCheck, exchange: &Exchange, contact: &Contact) -> Finding {
    let answer = &exchange.answer;
    let Some((status, message)) = grpc::status(exchange) else {
        return not_grpc(answer);
    };

    let detail = match message.as_str() {
        "" => String::new(),
        message => format!(": {}", shown(message.as_bytes())),
    };
    let service = if check.service.is_empty() {
        "the server".to_owned()
    } else {
        format!("`{}`", check.service)
    };
    match status {
        code::OK => match serving(&answer.body) {
            Some(1) => {
                let took = show(contact.took());
                let phases = contact.phases.describe();
                Finding::Pass(format!("{service} is SERVING in {took} ({phases})"))
            }
            Some(2) => Finding::Fail(format!("{service} is NOT_SERVING")),
            // Clients that balance load by this protocol send nothing to such a server.
            Some(0) => Finding::Fail(format!("{service} does not know its health (UNKNOWN)")),
            Some(3) => Finding::Fail(format!("{service} is not there (SERVICE_UNKNOWN)")),
            _ => Finding::Fail("the answer is not one of grpc.health.v1".to_owned()),
        },
        code::NOT_FOUND => Finding::Fail(format!("{service} is not registered for health{detail}")),
        // The server may be healthy; it just does not implement the health service.
        code::UNIMPLEMENTED => {
            Finding::Unknown(format!("it does not offer grpc.health.v1{detail}"))
        }
        code::PERMISSION_DENIED | code::UNAUTHENTICATED => Finding::Unknown(format!(
            "the server denies the health request (grpc-status {status}){detail}"
        )),
        code::RESOURCE_EXHAUSTED => Finding::Unknown(format!(
            "the target throttles us (grpc-status {status}){detail}"
        )),
        _ => Finding::Fail(format!(
            "the health request failed (grpc-status {status}){detail}"
        )),
    }
}

/// Judges an answer that is not gRPC, for example from a proxy (gRPC, "HTTP to gRPC Status Code
/// Mapping").
fn not_grpc(answer: &Answer) -> Finding {
    let status = answer.status.as_u16();
    match answer.status {
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => Finding::Unknown(format!(
            "the server denies the health request (status {status})"
        )),
        StatusCode::TOO_MANY_REQUESTS => {
            Finding::Unknown("status 429: the target throttles us".to_owned())
        }
        StatusCode::NOT_FOUND => {
            Finding::Unknown("it does not offer grpc.health.v1 (status 404)".to_owned())
        }
        StatusCode::OK => Finding::Fail("the response is not gRPC: no grpc-status".to_owned()),
        _ => Finding::Fail(format!("status {status}, and no gRPC")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_as_protobuf_has_them() {
        assert!(request("").is_empty());
        assert_eq!(request("shop"), [0x0a, 4, b's', b'h', b'o', b'p']);
    }

    #[test]
    fn answers_are_read_and_malformed_is_not() {
        assert_eq!(serving(&[0, 0, 0, 0, 2, 8, 1]), Some(1));
        assert_eq!(serving(&[0, 0, 0, 0, 0]), Some(0));
        assert_eq!(serving(&[0, 0, 0, 0, 3, 8, 0x80, 1]), Some(128));
        for malformed in [
            &b""[..],
            &[0, 0, 0, 0],
            &[1, 0, 0, 0, 2, 8, 1],
            &[0, 0, 0, 0, 3, 8, 1],
            &[0, 0, 0, 0, 1, 8],
            &[0, 0, 0, 0, 2, 8, 0x80],
            &[0, 0, 0, 0, 2, 9, 1],
            &[
                0, 0, 0, 0, 11, 8, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 1,
            ],
            b"HTTP/1.1 200 OK",
        ] {
            assert_eq!(serving(malformed), None, "{malformed:?}");
        }
    }
}
