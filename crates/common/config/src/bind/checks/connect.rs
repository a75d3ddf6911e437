//! Checks of connections: TCP, and TLS over it.

use std::time::Duration;

use crate::bind::Binder;
use crate::model::{Match, TcpCheck, TcpTls, TlsCheck, TlsVersion};
use crate::spec;
use crate::yaml::{Node, Value};

impl Binder<'_> {
    pub(super) fn tcp(&mut self, tcp: spec::TcpCheck) -> Option<TcpCheck> {
        let address = self.host_port(&tcp.address);
        if let (Some(send), None) = (&tcp.send, &tcp.expect) {
            self.diagnostics
                .error(
                    &send.place,
                    "`send` needs `expect`: a successful send does not show that the target works",
                )
                .help("say what must come back, such as `expect: \"+PONG\"`, or leave both out");
        }

        let send = match &tcp.send {
            Some(node) => self.octets(node)?,
            None => Vec::new(),
        };
        let expect = match &tcp.expect {
            Some(node) => Some(self.matching(node)?),
            None => None,
        };
        if let (Some(Match::Equals(_)), Some(node)) = (&expect, &tcp.expect) {
            self.diagnostics
                .error(
                    &node.place,
                    "`equals` is not supported in a TCP check: the response has no defined end",
                )
                .help(
                    "write the text alone (the response must contain it), or `{matches: \"^…\"}`",
                );
        }

        let address = address?;
        let tls = tcp.tls.map(|tls| {
            let server_name = tls.server_name.unwrap_or_else(|| address.host.clone());
            let ca = tls.ca.map(|path| self.path(&path));
            Box::new(TcpTls {
                server_name,
                ca,
                identity: self.client_certificate(tls.cert, tls.key),
            })
        });
        Some(TcpCheck {
            address,
            send,
            expect,
            tls,
        })
    }

    pub(super) fn tls(&mut self, tls: spec::TlsCheck) -> Option<TlsCheck> {
        let address = self.host_port(&tls.address)?;
        let server_name = tls.server_name.unwrap_or_else(|| address.host.clone());
        let min_validity = tls.min_validity.map_or(Duration::ZERO, |span| span.0);
        let ca = tls.ca.map(|path| self.path(&path));
        let identity = self.client_certificate(tls.cert, tls.key);
        let min_version = tls
            .min_version
            .map_or(TlsVersion::default(), |node| self.tls_version(&node));
        Some(TlsCheck {
            address,
            server_name,
            ca,
            identity,
            min_validity,
            min_version,
        })
    }

    /// YAML reads `1.2` as a number and `"1.2"` as a text.
    fn tls_version(&mut self, node: &Node) -> TlsVersion {
        match &node.value {
            Value::Text(text) if text == "1.2" => TlsVersion::V1_2,
            Value::Text(text) if text == "1.3" => TlsVersion::V1_3,
            Value::Float(_) if node.place.text() == "1.2" => TlsVersion::V1_2,
            Value::Float(_) if node.place.text() == "1.3" => TlsVersion::V1_3,
            _ => {
                self.diagnostics
                    .error(
                        &node.place,
                        format!("`{}` is not a supported TLS version", node.place.text()),
                    )
                    .help("write 1.2 or 1.3");
                TlsVersion::default()
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::SourceText;

    use crate::{CheckKind, Environment, parse};

    fn messages(check: &str) -> Result<CheckKind, String> {
        let environment = Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        let text = format!(
            "version: 1\nmode: observe\nsite: {{name: x}}\nlisten: {{dns: [\"127.0.0.1:53\"]}}\n\
             regions:\n  \
             west: {{layers: {{service: [{check}]}}}}\n"
        );
        let (config, _) = parse(&SourceText::new("c.yaml", text), &environment)
            .map_err(|diagnostics| diagnostics.render(false))?;
        Ok(config.checks[pointsman_base::CheckId(0)].kind.clone())
    }

    #[test]
    fn a_client_certificate_needs_a_key_and_tls() {
        let own = Some(("/etc/x/c.pem".into(), "/etc/x/k.pem".into()));
        let both = "cert: c.pem, key: k.pem";
        match messages(&format!(
            "{{tcp: {{address: \"db.example:5432\", tls: {{{both}}}}}}}"
        )) {
            Ok(CheckKind::Tcp(check)) => {
                let tls = check.tls.unwrap();
                assert_eq!(
                    (tls.server_name.as_str(), tls.identity),
                    ("db.example", own.clone())
                );
            }
            other => panic!("{other:?}"),
        }

        match messages(&format!(
            "{{http: {{url: \"https://a.example/\", {both}}}}}"
        )) {
            Ok(CheckKind::Http(check)) => assert_eq!(check.identity, own),
            other => panic!("{other:?}"),
        }

        for (check, message) in [
            (
                "{tls: {address: \"a.example:443\", cert: c.pem}}",
                "needs both `cert` and `key`",
            ),
            (
                "{http: {url: \"https://a.example/\", key: k.pem}}",
                "needs both `cert` and `key`",
            ),
            (
                "{http: {url: \"http://a.example/\", cert: c.pem, key: k.pem}}",
                "this URL is not https",
            ),
            (
                "{grpc: {url: \"http://a.example\", cert: c.pem, key: k.pem}}",
                "this URL is not https",
            ),
            ("{tcp: {address: \"a.example:1\", tls: true}}", "error"),
        ] {
            let why = messages(check).map(|kind| format!("{kind:?}")).unwrap_err();
            assert!(why.contains(message), "{check}: {why}");
        }
    }
}
