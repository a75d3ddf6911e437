//! The messages and errors of etcd's JSON gateway.

use hyper::header::HeaderName;
use pointsman_config::EtcdOptions;
use pointsman_io::etcd::EtcdErrorKind;
use pointsman_io::http::Answer;
use pointsman_io::{Failure, Net};
use reqwest::Url;
use serde::Deserialize;
use serde::de::{self, Deserializer, Visitor};

use crate::cluster::api::{Api, excerpt};

/// A status has a few hundred bytes, including the list of alarms.
pub(in crate::cluster) const BODY_BYTES_MAX: usize = 64 * 1024;
/// With this header, a member that has no leader answers at once with [`NO_LEADER`].
pub(super) const REQUIRE_LEADER: HeaderName = HeaderName::from_static("grpc-metadata-hasleader");
/// The gRPC code of this error is ambiguous, so etcd's own client also recognises it by its text.
pub(super) const NO_LEADER: &str = "etcdserver: no leader";

pub(in crate::cluster) fn api<'a>(
    net: &'a Net,
    options: &'a EtcdOptions,
    base: &'a Url,
) -> Api<'a> {
    Api {
        net,
        access: &options.access,
        base,
        system: "etcd",
        body_bytes_max: BODY_BYTES_MAX,
    }
}

/// The failure for an answer other than 200.
pub(in crate::cluster) fn complaint(api: &Api<'_>, answer: &Answer) -> Failure {
    match gateway_error(answer) {
        // With authentication enabled, a request without a user is reported as an invalid argument.
        Some(error) if error.about_credentials() => Failure::denied(format!(
            "{} answers {}: {}",
            api.place(),
            answer.status.as_u16(),
            error.message
        )),
        Some(error) => api.complaint(answer, &error.message),
        None if is_missing_user_name(&excerpt(answer)) => Failure::denied(format!(
            "{} answers {}: {}",
            api.place(),
            answer.status.as_u16(),
            excerpt(answer)
        )),
        None => api.complaint(answer, &excerpt(answer)),
    }
}

pub(in crate::cluster) fn gateway_error(answer: &Answer) -> Option<GatewayError> {
    serde_json::from_slice(&answer.body).ok()
}

/// An error of the gateway: `{"code":14,"message":"etcdserver: request timed out"}`; 3.4 repeats
/// the message as `error`.
#[derive(Deserialize, Debug)]
pub(in crate::cluster) struct GatewayError {
    pub(super) code: u32,
    pub(in crate::cluster) message: String,
}

impl GatewayError {
    pub(super) fn kind(&self) -> EtcdErrorKind {
        EtcdErrorKind::of(&self.message)
    }

    pub(in crate::cluster) fn is_no_quorum(&self) -> bool {
        self.kind() == EtcdErrorKind::NoQuorum
    }

    /// Whether etcd has no space left for a write. This is a definite answer, not throttling.
    pub(in crate::cluster) fn is_out_of_space(&self) -> bool {
        self.kind() == EtcdErrorKind::NoSpace
    }

    /// gRPC: 7 is PERMISSION_DENIED, 8 RESOURCE_EXHAUSTED, 16 UNAUTHENTICATED; 3 is
    /// INVALID_ARGUMENT, which etcd uses for "user name is empty" and for a wrong password.
    pub(super) fn about_credentials(&self) -> bool {
        let named = matches!(
            self.kind(),
            EtcdErrorKind::NoUser | EtcdErrorKind::WrongLogin
        );
        matches!(self.code, 7 | 8 | 16) || (self.code == 3 && named) || self.about_the_token()
    }

    /// Whether etcd knows the user, who lacks a permission (gRPC: PERMISSION_DENIED).
    pub(super) fn is_permission_denied(&self) -> bool {
        self.code == 7
    }

    /// Whether the token is no longer valid; a new one may be.
    pub(super) fn about_the_token(&self) -> bool {
        self.kind() == EtcdErrorKind::LoginExpired
    }
}

/// `StatusResponse`. In proto3 JSON zeros are left out and 64-bit numbers are strings.
#[derive(Deserialize, Debug, Default)]
#[serde(rename_all = "camelCase")]
pub(in crate::cluster) struct Status {
    pub(super) header: Header,
    #[serde(default, deserialize_with = "number")]
    pub(super) leader: u64,
    #[serde(default, deserialize_with = "number")]
    pub(super) raft_index: u64,
    #[serde(default, deserialize_with = "number")]
    pub(super) raft_term: u64,
    #[serde(default, deserialize_with = "number")]
    pub(super) raft_applied_index: u64,
    #[serde(default)]
    pub(super) errors: Vec<String>,
    #[serde(default)]
    pub(super) is_learner: bool,
}

#[derive(Deserialize, Debug)]
pub(in crate::cluster) struct Range {
    pub(super) header: Header,
}

#[derive(Deserialize, Debug, Default)]
pub(in crate::cluster) struct Header {
    #[serde(default, deserialize_with = "number")]
    pub(super) cluster_id: u64,
    #[serde(default, deserialize_with = "number")]
    pub(super) member_id: u64,
}

/// Whether the request lacked a user.
pub(in crate::cluster) fn is_missing_user_name(description: &str) -> bool {
    EtcdErrorKind::of(description) == EtcdErrorKind::NoUser
}

/// Reads a 64-bit number that is written as a string or as a number.
fn number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<u64, D::Error> {
    struct Number;
    impl Visitor<'_> for Number {
        type Value = u64;
        fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
            f.write_str("a number of 64 bits, as a string")
        }
        fn visit_str<E: de::Error>(self, text: &str) -> Result<u64, E> {
            text.parse().map_err(E::custom)
        }
        fn visit_u64<E: de::Error>(self, number: u64) -> Result<u64, E> {
            Ok(number)
        }
    }

    deserializer.deserialize_any(Number)
}
