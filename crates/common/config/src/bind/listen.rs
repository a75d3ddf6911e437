//! Where to listen, for what, and with which certificate.

use std::net::SocketAddr;

use pointsman_base::{Prefix, SourceSpan};

use super::Binder;
use crate::model::{Balanced, Carries, CertificateFiles, Listen};
use crate::read::Placed;
use crate::spec;

impl Binder<'_> {
    pub(super) fn listen(
        &mut self,
        listen: &spec::Listen,
        certificate: Option<&CertificateFiles>,
    ) -> Listen {
        // Addresses in use: two listeners cannot share a TCP port, nor a UDP port.
        let mut tcp = Vec::new();
        let mut udp = Vec::new();
        let dns = self.claimed(&listen.dns, &mut [&mut tcp, &mut udp]);
        let tls = self.claimed(&listen.tls, &mut [&mut tcp]);
        let https = self.claimed(&listen.https, &mut [&mut tcp]);
        let quic = self.claimed(&listen.quic, &mut [&mut udp]);
        let proxy: Vec<_> = listen
            .proxy
            .iter()
            .filter_map(|balanced| self.balanced(balanced, &mut tcp))
            .collect();
        let balanced = listen
            .proxy
            .iter()
            .filter(|balanced| balanced.carries != Carries::Dns);
        let secure = [&listen.tls, &listen.https, &listen.quic]
            .into_iter()
            .flatten();
        let mut secure = secure
            .chain(balanced.map(|balanced| &balanced.address))
            .peekable();
        match certificate {
            Some(files) if secure.peek().is_none() => {
                self.diagnostics
                    .warn(
                        &files.certificate_place,
                        "no listener uses this certificate",
                    )
                    .help("listen for TLS, as in `listen: {tls: [\"0.0.0.0:853\"]}`");
            }
            Some(_) => {}
            None => {
                for address in secure {
                    self.diagnostics
                        .error(
                            &address.place,
                            format!("{} needs a certificate", address.value),
                        )
                        .help("name one: `tls: {certificate: server.pem, key: server.key}`");
                }
            }
        }

        let http = listen
            .http
            .as_ref()
            .and_then(|text| self.socket_address(text));
        tcp.extend(http);
        let api = self.claimed(listen.api.as_slice(), &mut [&mut tcp]).pop();
        let serving = self
            .claimed(listen.serving.as_slice(), &mut [&mut tcp])
            .pop();
        let agent_check = self
            .claimed(listen.agent_check.as_slice(), &mut [&mut tcp])
            .pop();
        let control = self.environment.control(listen.control.as_deref());
        Listen {
            dns,
            tls,
            https,
            quic,
            proxy,
            http,
            api,
            serving,
            agent_check,
            control,
        }
    }

    /// Warns of a serving listener without services, and the reverse. Of several sites, only some
    /// may need a listener.
    pub(super) fn warn_of_unused_serving(&mut self, listen: &spec::Listen, sites: usize) {
        let service = self
            .services
            .values()
            .find(|service| service.publish.has_serving());
        match (
            listen.serving.as_ref().or(listen.agent_check.as_ref()),
            service,
        ) {
            (Some(address), None) if self.diagnostics.errors() == 0 => {
                self.diagnostics
                    .warn(&address.place, "this listener shows no service")
                    .help("add `publish: both` to the services that others may ask about");
            }
            (None, Some(service)) if sites <= 1 => {
                self.diagnostics
                    .warn(
                        &service.place,
                        "this service sets `publish`, but no listener shows it",
                    )
                    .help("set `listen.serving` or `listen.agent_check`");
            }
            _ => {}
        }
    }

    pub(super) fn certificate(&mut self, tls: Placed<spec::Certificate>) -> CertificateFiles {
        let spec::Certificate { certificate, key } = tls.value;
        CertificateFiles {
            certificate: self.path(&certificate.value),
            certificate_place: certificate.place,
            key: self.path(&key.value),
            key_place: key.place,
        }
    }

    fn claimed(
        &mut self,
        texts: &[Placed<String>],
        taken: &mut [&mut Vec<SocketAddr>],
    ) -> Vec<SocketAddr> {
        let mut addresses = Vec::new();
        for text in texts {
            let Some(address) = self.socket_address(text) else {
                continue;
            };

            for taken in &mut *taken {
                if !self.claim(address, &text.place, taken) {
                    break;
                }
            }

            addresses.push(address);
        }

        addresses
    }

    /// Notes an address as taken, and returns whether it was free. Port 0 is always free: the
    /// system picks another port each time.
    fn claim(
        &mut self,
        address: SocketAddr,
        place: &SourceSpan,
        taken: &mut Vec<SocketAddr>,
    ) -> bool {
        let free = address.port() == 0 || !taken.contains(&address);
        if !free {
            self.diagnostics
                .error(place, format!("{address} is listed twice"));
        }
        taken.push(address);
        free
    }

    pub(super) fn prefixes(&mut self, texts: &[Placed<String>]) -> Vec<Prefix> {
        let parsed = |text: &Placed<String>| {
            text.value
                .parse::<Prefix>()
                .map_err(|why| self.diagnostics.error(&text.place, why.to_string()))
                .ok()
        };
        texts.iter().filter_map(parsed).collect()
    }

    fn balanced(
        &mut self,
        balanced: &spec::Balanced,
        taken: &mut Vec<SocketAddr>,
    ) -> Option<Balanced> {
        let from = self.prefixes(&balanced.from.value);
        if balanced.from.value.is_empty() {
            self.diagnostics
                .error(&balanced.from.place, "`from` is empty: nobody may connect")
                .help("list the networks of the balancers, as in `from: [\"10.0.0.0/24\"]`");
        }

        for (prefix, text) in from.iter().zip(&balanced.from.value) {
            if prefix.len() == 0 {
                self.diagnostics
                    .warn(
                        &text.place,
                        "everybody may connect here, and claim any client address",
                    )
                    .help("list only the networks of the balancers");
            }
        }

        let address = self.socket_address(&balanced.address)?;
        self.claim(address, &balanced.address.place, taken);
        Some(Balanced {
            address,
            from,
            carries: balanced.carries,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use pointsman_base::SourceText;

    use crate::{Carries, Config, Environment, parse};

    /// Reads a file with these lines. Returns the configuration and all messages about it.
    fn read(lines: &str) -> (Option<Config>, String) {
        let text = format!("version: 1\nmode: answer\nsite: {{name: here}}\n{lines}\n");
        let environment = Environment {
            directory: PathBuf::from("/etc/p"),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        match parse(&SourceText::new("p.yaml", text), &environment) {
            Ok((config, warnings)) => (Some(config), warnings.render(false)),
            Err(diagnostics) => (None, diagnostics.render(false)),
        }
    }

    const TLS: &str = "tls: {certificate: server.pem, key: server.key}";

    #[test]
    fn takes_every_transport() {
        let (config, messages) = read(&format!(
            "{TLS}\n\
             listen: {{dns: [\"[::]:53\"], tls: [\"[::]:853\"], quic: [\"[::]:853\"], https: \
             [\"[::]:443\"], proxy: [{{address: \"[::]:5300\", from: [10.0.0.0/24, \
             \"2001:db8::/64\"], carries: tls}}]}}"
        ));
        let config = config.unwrap_or_else(|| panic!("{messages}"));
        assert_eq!(messages, "");
        assert_eq!(config.tls.unwrap().key, PathBuf::from("/etc/p/server.key"));
        assert_eq!(
            (
                config.listen.tls.len(),
                config.listen.quic.len(),
                config.listen.https.len()
            ),
            (1, 1, 1)
        );
        let balanced = &config.listen.proxy[0];
        assert_eq!((balanced.from.len(), balanced.carries), (2, Carries::Tls));
    }

    #[test]
    fn says_what_is_wrong_with_a_listener() {
        for (lines, wanted) in [
            (
                "listen: {dns: [], tls: [\"[::]:853\"]}",
                "[::]:853 needs a certificate",
            ),
            (
                "listen: {dns: [], quic: [\"[::]:853\"]}",
                "[::]:853 needs a certificate",
            ),
            (
                "listen: {dns: [], proxy: [{address: \"[::]:53\", from: [\"::1/128\"], carries: \
                 https}]}",
                "[::]:53 needs a certificate",
            ),
            (
                "listen: {dns: [\"[::]:53\", \"[::]:53\"]}",
                "[::]:53 is listed twice",
            ),
            (
                "listen: {dns: [\"[::]:53\"], proxy: [{address: \"[::]:53\", from: \
                 [\"::1/128\"]}]}",
                "[::]:53 is listed twice",
            ),
            (
                "tls: {certificate: a, key: b}\nlisten: {dns: [\"[::]:53\"], quic: [\"[::]:53\"]}",
                "[::]:53 is listed twice",
            ),
            (
                "listen: {dns: [], proxy: [{address: \"[::]:53\", from: []}]}",
                "`from` is empty: nobody may connect",
            ),
            (
                "listen: {dns: [], proxy: [{address: \"[::]:53\", from: [nobody]}]}",
                "`nobody` is not an IP",
            ),
            (
                "listen: {dns: [], tls: [nowhere]}",
                "`nowhere` is not an address and a port",
            ),
        ] {
            let (config, messages) = read(lines);
            assert!(
                config.is_none() && messages.contains(wanted) && messages.contains("p.yaml:"),
                "{lines}: {messages}"
            );
        }
    }

    #[test]
    fn warns_of_what_makes_little_sense() {
        let (config, messages) = read(&format!("{TLS}\nlisten: {{dns: []}}"));
        assert!(
            config.is_some() && messages.contains("no listener uses this certificate"),
            "{messages}"
        );
        let (config, messages) =
            read("listen: {dns: [], proxy: [{address: \"[::]:53\", from: [\"::/0\"]}]}");
        assert!(
            config.is_some() && messages.contains("everybody may connect here"),
            "{messages}"
        );

        // For port 0 the system picks a free port each time.
        let (config, messages) = read("listen: {dns: [\"[::]:0\", \"[::]:0\"]}");
        assert!(config.is_some(), "{messages}");
    }
}
