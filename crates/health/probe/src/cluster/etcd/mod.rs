//! etcd 3.4 and later, over its JSON gateway.
//!
//! A member answers a status request (`Maintenance/Status`) locally and without blocking; 1.5 to 2
//! seconds after the leader is lost, `leader` disappears from it. The linearizable read goes
//! through the leader and a majority; without them it hangs until etcd gives up after 7 seconds.
//! `/health` is not used: it is misleading (`?serializable=true`), hangs like the linearizable
//! read, or, in 3.4, writes to the log on every call.

mod certificate;
pub(super) mod gateway;
mod status;
pub(super) mod user;
pub(super) mod watch;

use hyper::StatusCode;
use pointsman_cluster::LinearizableResult;
use pointsman_config::EtcdOptions;
use pointsman_io::{Contact, Net};
use reqwest::Url;

use self::gateway::{Range, api, complaint, gateway_error};
pub(super) use self::status::{facts, status};
use super::unanswered::unanswered;

/// Reads a key through the leader and a majority. The key need not exist.
pub(super) async fn linearizable(
    net: &Net,
    options: &EtcdOptions,
    url: &Url,
) -> LinearizableResult {
    // "health" in base64: the key that etcd's own health check reads.
    const BODY: &str = r#"{"key":"aGVhbHRo","keys_only":true}"#;
    let contact = &mut Contact::new(options.linearizable_timeout);
    let api = api(net, options, url);
    let asked = user::post(
        &api,
        options.user.as_ref(),
        &[],
        contact,
        "/v3/kv/range",
        BODY,
    )
    .await;
    match asked {
        Ok(answer) if certificate::is_wanted(&api, options.user.as_ref(), &answer) => {
            certificate::linearizable(&api, contact).await
        }
        Ok(answer) if answer.status == StatusCode::OK => match api.parse::<Range>(&answer) {
            Ok(range) if range.header.cluster_id != 0 => LinearizableResult::Passed,
            Ok(_) => LinearizableResult::Unmeasured(api.invalid_response(&answer).description),
            Err(failure) => LinearizableResult::Unmeasured(failure.description),
        },
        Ok(answer) => match gateway_error(&answer) {
            Some(error) if error.is_no_quorum() => {
                LinearizableResult::NoQuorum(format!("{} says: {}", api.place(), error.message))
            }
            _ => LinearizableResult::Unmeasured(complaint(&api, &answer).description),
        },
        Err(failure) => unanswered(failure, contact),
    }
}

#[cfg(test)]
mod tests {
    use pointsman_io::FailureClass;
    use pointsman_io::http::Answer;

    use super::super::api::{self, Api};
    use super::gateway::{GatewayError, Status};
    use super::*;

    fn with_api<T>(of: impl FnOnce(&Api<'_>) -> T) -> T {
        let net = Net::new();
        let options = EtcdOptions::default();
        let base = "http://etcd.example:2379".parse().unwrap();
        of(&api(&net, &options, &base))
    }

    fn parse(answer: &Answer) -> Status {
        with_api(|api| api.parse(answer)).unwrap()
    }

    fn answer(status: u16, body: &str) -> Answer {
        api::answer(status, &[], body)
    }

    #[test]
    fn reads_what_etcd_says() {
        // Captured from 3.5.30, with and without a leader.
        let with = answer(
            200,
            r#"{"header":{"cluster_id":"4564998716957781660", "member_id":"578247564506015349", "revision":"1", "raft_term":"2"}, "version":"3.5.30", "dbSize":"20480", "leader":"578247564506015349", "raftIndex":"8", "raftTerm":"2", "raftAppliedIndex":"8", "dbSizeInUse":"16384"}"#,
        );
        let status = parse(&with);
        assert_eq!(
            (status.leader, status.raft_term, status.is_learner),
            (578_247_564_506_015_349, 2, false)
        );
        let without = answer(
            200,
            r#"{"header":{"cluster_id":"4564998716957781660", "member_id":"8636923165178476656", "revision":"3", "raft_term":"5"}, "version":"3.5.30", "raftIndex":"18", "raftTerm":"5", "raftAppliedIndex":"18", "errors":["etcdserver: no leader"]}"#,
        );
        let status = parse(&without);
        assert_eq!(
            (status.leader, status.errors),
            (0, vec!["etcdserver: no leader".to_owned()])
        );
        let beyond_i64 = answer(
            200,
            r#"{"header":{"cluster_id":"18446744073709551615","member_id":7}}"#,
        );
        assert_eq!(parse(&beyond_i64).header.cluster_id, u64::MAX);
    }

    #[test]
    fn only_a_definite_answer_means_no_quorum() {
        for (message, definite) in [
            ("etcdserver: request timed out", true),
            (
                "etcdserver: request timed out, possibly due to previous leader failure",
                true,
            ),
            ("etcdserver: no leader", true),
            ("context deadline exceeded", true),
            ("etcdserver: leader changed", false),
            ("etcdserver: too many requests", false),
        ] {
            let error = GatewayError {
                code: 14,
                message: message.to_owned(),
            };
            assert_eq!(error.is_no_quorum(), definite, "{message}");
        }
    }

    #[test]
    fn a_credential_is_not_health() {
        let class = |status, body| with_api(|api| complaint(api, &answer(status, body)).class);
        assert_eq!(class(401, ""), FailureClass::Denied);
        assert_eq!(class(403, "no"), FailureClass::Denied);
        assert_eq!(class(429, ""), FailureClass::Denied);
        assert_eq!(
            class(
                400,
                r#"{"error":"x","message":"etcdserver: user name is empty","code":3}"#
            ),
            FailureClass::Denied
        );
        for body in [
            "CommonName of client sending a request against gateway will be ignored and not used \
             as expected",
            r#"{"code":16,"message":"etcdserver: invalid auth token"}"#,
            r#"{"code":3,"message":"etcdserver: revision of auth store is old"}"#,
            r#"{"code":3,"message":"etcdserver: authentication failed, invalid user ID or password"}"#,
            r#"{"code":7,"message":"etcdserver: permission denied"}"#,
        ] {
            assert_eq!(class(400, body), FailureClass::Denied, "{body}");
        }

        assert_eq!(
            class(400, "Client sent an HTTP request to an HTTPS server."),
            FailureClass::Malformed
        );
        assert_eq!(class(404, "404 page not found"), FailureClass::Malformed);
        assert_eq!(class(503, "no healthy upstream"), FailureClass::Malformed);
    }
}
