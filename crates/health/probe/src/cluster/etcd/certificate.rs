//! Requests to etcd as the user named by the common name of our certificate. This works only over
//! gRPC: with authentication enabled, etcd's JSON gateway refuses certificates with a common name,
//! because it cannot pass the name on.

use hyper::header::{HeaderMap, HeaderName, HeaderValue};
use pointsman_cluster::LinearizableResult;
use pointsman_config::EtcdUser;
use pointsman_io::grpc::{self, Value, fields};
use pointsman_io::http::{Answer, whole_exchange};
use pointsman_io::{Contact, Failure, TrustFiles};

use super::gateway::{
    BODY_BYTES_MAX, GatewayError, Header, NO_LEADER, Status, gateway_error, is_missing_user_name,
};
use crate::cluster::api::{Api, excerpt};
use crate::cluster::unanswered::unanswered;

const STATUS: &str = "/etcdserverpb.Maintenance/Status";
const REQUIRE_LEADER: HeaderName = HeaderName::from_static("hasleader");

/// Whether the gateway refused because it has no user name, while we have a certificate to show
/// over gRPC.
pub(super) fn is_wanted(api: &Api<'_>, user: Option<&EtcdUser>, answer: &Answer) -> bool {
    // The gateway rejects a common name in plain text. If etcd itself has answered, a login will
    // do.
    let can_log_in = user.is_some() && gateway_error(answer).is_some();
    api.access.identity.is_some() && !can_log_in && is_missing_user_name(&excerpt(answer))
}

/// Calls `Maintenance/Status`; returns the status, or etcd's error.
pub(super) async fn status(
    api: &Api<'_>,
    contact: &mut Contact,
) -> Result<Result<Status, GatewayError>, Failure> {
    let message = match call(api, contact, STATUS, &[], HeaderMap::new()).await? {
        Ok(message) => message,
        Err(error) => return Ok(Err(error)),
    };
    read_status(&message).map(Ok).ok_or_else(|| {
        Failure::malformed(format!(
            "{} does not answer like etcd: its status cannot be read",
            api.place()
        ))
    })
}

/// Whether a member says that it has no leader. etcd checks this before the user's permissions.
pub(super) async fn lacks_leader(api: &Api<'_>, contact: &mut Contact) -> Result<bool, Failure> {
    let headers = HeaderMap::from_iter([(REQUIRE_LEADER, HeaderValue::from_static("true"))]);
    let answer = call(api, contact, STATUS, &[], headers).await?;
    Ok(answer.is_err_and(|error| error.message == NO_LEADER))
}

/// Calls `KV/Range` for the key that etcd's own health check reads.
pub(super) async fn linearizable(api: &Api<'_>, contact: &mut Contact) -> LinearizableResult {
    let mut message = Vec::new();
    grpc::field(1, b"health", &mut message);
    match call(
        api,
        contact,
        "/etcdserverpb.KV/Range",
        &message,
        HeaderMap::new(),
    )
    .await
    {
        Ok(Ok(_)) => LinearizableResult::Passed,
        Ok(Err(error)) => {
            let description = format!("{} says: {}", api.place(), error.message);
            if error.is_no_quorum() {
                LinearizableResult::NoQuorum(description)
            } else {
                LinearizableResult::Unmeasured(description)
            }
        }
        Err(failure) => unanswered(failure, contact),
    }
}

/// Calls a method; returns the message of the answer, or etcd's error.
async fn call(
    api: &Api<'_>,
    contact: &mut Contact,
    method: &str,
    message: &[u8],
    headers: HeaderMap,
) -> Result<Result<Vec<u8>, GatewayError>, Failure> {
    let url = api.at(method)?;
    let trust = TrustFiles {
        ca: api.access.ca.clone(),
        identity: api.access.identity.clone(),
    };
    let mut request = grpc::call(&url, &trust, message, BODY_BYTES_MAX);
    request.headers.extend(headers);
    let exchange = whole_exchange(contact, api.net, request).await?;
    match (
        grpc::status(&exchange),
        grpc::message(&exchange.answer.body),
    ) {
        (Some((0, _)), Some(message)) => Ok(Ok(message.to_vec())),
        (Some((code @ 1.., message)), _) => Ok(Err(GatewayError {
            code: code.into(),
            message,
        })),
        _ => Err(api.invalid_response(&exchange.answer)),
    }
}

/// Decodes a `StatusResponse` (etcd, api/etcdserverpb/rpc.proto).
fn read_status(message: &[u8]) -> Option<Status> {
    let mut status = Status::default();
    for field in fields(message)? {
        match field {
            (1, Value::Octets(header)) => {
                for field in fields(header)? {
                    match field {
                        (1, Value::Number(id)) => status.header.cluster_id = id,
                        (2, Value::Number(id)) => status.header.member_id = id,
                        _ => {}
                    }
                }
            }
            (4, Value::Number(id)) => status.leader = id,
            (5, Value::Number(index)) => status.raft_index = index,
            (6, Value::Number(term)) => status.raft_term = term,
            (7, Value::Number(index)) => status.raft_applied_index = index,
            (8, Value::Octets(description)) => {
                status
                    .errors
                    .push(String::from_utf8_lossy(description).into_owned());
            }
            (10, Value::Number(truth)) => status.is_learner = truth != 0,
            _ => {}
        }
    }

    let Header {
        cluster_id,
        member_id,
    } = status.header;
    (cluster_id != 0 && member_id != 0).then_some(status)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reads_a_status() {
        let mut message = Vec::new();
        grpc::field(1, &[0x08, 7, 0x10, 9, 0x18, 1], &mut message);
        grpc::field(2, b"3.4.23", &mut message);
        message.extend_from_slice(&[0x18, 5, 0x20, 9, 0x28, 12, 0x30, 3, 0x38, 11]);
        grpc::field(8, b"etcdserver: no leader", &mut message);
        message.extend_from_slice(&[0x50, 1]);
        let status = read_status(&message).unwrap();
        assert_eq!(
            (
                status.header.cluster_id,
                status.header.member_id,
                status.leader
            ),
            (7, 9, 9)
        );
        assert_eq!(
            (
                status.raft_index,
                status.raft_term,
                status.raft_applied_index
            ),
            (12, 3, 11)
        );
        assert_eq!(
            (status.errors, status.is_learner),
            (vec!["etcdserver: no leader".to_owned()], true)
        );

        // The answer of another service.
        assert!(read_status(&[]).is_none());
        assert!(read_status(b"\x08\x01").is_none());
    }
}
