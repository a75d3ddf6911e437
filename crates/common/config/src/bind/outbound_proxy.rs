//! `outbound_proxy`.

use std::sync::Arc;

use super::Binder;
use crate::model::{HostPort, OutboundProxy};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(super) fn outbound_proxy(
        &mut self,
        spec: spec::OutboundProxy,
    ) -> Option<Arc<OutboundProxy>> {
        let url = self.url(&spec.url)?;
        if url.scheme() != "http"
            || url.path() != "/"
            || !url.username().is_empty()
            || url.password().is_some()
        {
            self.diagnostics
                .error(
                    &spec.url.place,
                    "the URL of a proxy has the form `http://HOST:PORT`",
                )
                .help(
                    "requests to `https://` URLs stay encrypted; a login goes into `username` and \
                     `password`",
                );
        }

        let login = match (spec.username, spec.password) {
            (Some(user), Some(password)) => Some((user.value, self.secret(password.value))),
            (None, None) => None,
            (Some(Placed { place, .. }), None) | (None, Some(Placed { place, .. })) => {
                self.diagnostics.error(
                    &place,
                    "a proxy needs both `username` and `password`, or neither",
                );
                None
            }
        };

        let mut direct_domains = Vec::new();
        let mut direct_networks = Vec::new();
        for Placed { value, place } in spec.except {
            let domain = value.trim_start_matches("*.").trim_matches('.');
            let is_domain = domain
                .bytes()
                .all(|it| it.is_ascii_alphanumeric() || b"-_.".contains(&it))
                && domain.bytes().any(|it| it.is_ascii_alphabetic());
            match value.parse() {
                Ok(network) => direct_networks.push(network),
                Err(_) if is_domain => direct_domains.push(domain.to_ascii_lowercase()),
                Err(_) => {
                    self.diagnostics
                        .error(
                            &place,
                            format!("`{value}` is neither a domain nor a network"),
                        )
                        .help(
                            "write one in each entry, without a port: `[corp.example.com, \
                             10.0.0.0/8]`",
                        );
                }
            }
        }

        let host = url.host_str()?.trim_matches(['[', ']']).to_owned();
        let address = HostPort {
            host,
            port: url.port_or_known_default()?,
        };
        Some(Arc::new(OutboundProxy {
            address,
            login,
            direct_domains,
            direct_networks,
        }))
    }
}
