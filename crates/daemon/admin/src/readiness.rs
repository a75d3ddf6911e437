//! `/readyz`: tells a load balancer or a kubelet whether to send queries to this site.

use axum::extract::{Query, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use pointsman_config::Listen;
use pointsman_control::Listeners;
use pointsman_decide::Knowledge;
use serde::Deserialize;

use super::problem::within;
use super::shared::Shared;

/// The ports to which the caller sends traffic, by their keys in `listen`.
#[derive(Deserialize, Default, PartialEq, Eq)]
pub(super) struct ExpectedPorts {
    dns: Option<u16>,
    tls: Option<u16>,
    https: Option<u16>,
    quic: Option<u16>,
    api: Option<u16>,
}

impl ExpectedPorts {
    /// Names the first port that the configuration lacks. A site that has refused its files serves
    /// a saved configuration, which can have other ports.
    fn missing_in(&self, listen: &Listen) -> Option<String> {
        let listeners = [
            ("dns", self.dns, listen.dns.as_slice()),
            ("tls", self.tls, &listen.tls),
            ("https", self.https, &listen.https),
            ("quic", self.quic, &listen.quic),
            ("api", self.api, listen.api.as_slice()),
        ];

        for (key, expected, addresses) in listeners {
            if let Some(port) = expected
                && !addresses.iter().any(|address| address.port() == port)
            {
                return Some(format!(
                    "`listen.{key}` lacks port {port}; `pointsman status` shows whether a change \
                     was refused\n"
                ));
            }
        }
        None
    }
}

pub(super) async fn readyz(
    State(shared): State<Shared>,
    Query(expected): Query<ExpectedPorts>,
) -> Response {
    // A caller that names ports asks whether they answer. Kubernetes knows that a pod is stopping,
    // and uses it only while it passes this test and the Service has no other pod.
    if shared.handle.is_stopping() && expected == ExpectedPorts::default() {
        return (StatusCode::SERVICE_UNAVAILABLE, "stopping\n").into_response();
    }

    let blocker = shared.handle.query(move |daemon, running| {
        let config = &daemon.setup().config;
        if !running.serving {
            Some("not serving yet\n".to_owned())
        } else if Listeners::is_dns_down(config, daemon.reported().listener_faults()) {
            Some("no listener\n".to_owned())
        } else if matches!(daemon.storage().knowledge(), Some(Knowledge::None(_))) {
            Some("no shared state\n".to_owned())
        } else {
            expected.missing_in(&config.listen)
        }
    });

    match within(blocker).await {
        Ok(None) => "serving\n".into_response(),
        Ok(Some(why)) => (StatusCode::SERVICE_UNAVAILABLE, why).into_response(),
        Err(problem) => problem.into_response(),
    }
}
