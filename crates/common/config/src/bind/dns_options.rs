//! The part of `dns:` that concerns clients.

use std::net::SocketAddr;
use std::time::Duration;

use pointsman_base::{Prefix, show_span};

use super::{Binder, Placed, spec};
use crate::{
    COOKIE_SECRETS_MAX, Chaos, CookieHandling, Cookies, CountAnswers, DnsOptions, Dnstap,
    EXEMPT_MAX, IDENTITY_OCTETS_MAX, RateLimit,
};

/// The highest `signatures_per_second`, above what any processor can sign.
const SIGNATURES_MAX: usize = 1_000_000;
/// The highest `responses_per_second`, above what any socket can send.
const RATE_MAX: usize = 1_000_000;
/// The default of `all_per_second` is this many times `responses_per_second`.
const ALL_TO_ALIKE: usize = 10;
const ALL_MAX: usize = RATE_MAX * ALL_TO_ALIKE;
/// The longest `window`: one day. Longer blocks belong in a firewall.
const WINDOW_SECONDS_MAX: u64 = 86_400;
/// The highest `one_in` of dnstap.
const ONE_IN_MAX: usize = 1_000_000;
/// The default and the highest `series_max` of `count_answers`.
const SERIES_DEFAULT: usize = 1000;
const SERIES_MAX: usize = 1_000_000;
/// How many `resolvers` there may be, as in resolv.conf(5).
const RESOLVERS_MAX: usize = 3;
/// The longest `shutdown_delay` and `announce_after`.
const DELAY_MAX: Duration = Duration::from_secs(300);
const ANNOUNCE_AFTER_DEFAULT: Duration = Duration::from_secs(30);

impl Binder<'_> {
    pub(super) fn dns_options(&mut self, dns: &spec::Dns) -> DnsOptions {
        let chaos = Chaos {
            id: self.identity(dns.chaos.id.as_ref()),
            version: self.identity(dns.chaos.version.as_ref()),
        };
        DnsOptions {
            nsid: self.identity(dns.nsid.as_ref()),
            chaos,
            cookies: self.cookies(&dns.cookies),
            // From the size that every client accepts to the largest UDP answer that Pointsman
            // sends.
            unverified_udp_max: dns
                .unverified_udp_max
                .as_ref()
                .map(|_| self.within(&dns.unverified_udp_max, 512..=1232, 1232) as u16),
            rate_limit: dns.rate_limit.as_ref().map(|limit| self.rate_limit(limit)),
            signatures_per_second: dns
                .signatures_per_second
                .as_ref()
                .map(|_| self.within(&dns.signatures_per_second, 1..=SIGNATURES_MAX, 1) as u32),
            dnstap: dns.dnstap.as_ref().map(|dnstap| Dnstap {
                socket: self.path(&dnstap.socket),
                one_in: self.within(&dnstap.one_in, 1..=ONE_IN_MAX, 1) as u32,
                identity: self.site.clone(),
            }),
            count_answers: dns.count_answers.as_ref().map(|count| CountAnswers {
                services: count
                    .services
                    .as_ref()
                    .map(|names| names.value.iter().map(|name| name.value.clone()).collect()),
                series_max: self.within(&count.series_max, 0..=SERIES_MAX, SERIES_DEFAULT),
            }),
            shutdown_delay: self
                .dns_delay(dns.shutdown_delay.as_ref())
                .unwrap_or_default(),
            announce_after: self
                .dns_delay(dns.announce_after.as_ref())
                .unwrap_or(ANNOUNCE_AFTER_DEFAULT),
        }
    }

    fn dns_delay(&mut self, delay: Option<&Placed<spec::Span>>) -> Option<Duration> {
        let delay = delay?;
        if delay.value.0 > DELAY_MAX {
            self.diagnostics
                .error(
                    &delay.place,
                    format!("the delay is longer than {}", show_span(DELAY_MAX)),
                )
                .help("to withdraw a site for longer, use `pointsman site drain`");
        }

        Some(delay.value.0)
    }

    /// Checks the names in `count_answers`. The services must have been read.
    pub(super) fn check_counted_services(&mut self, dns: &spec::Dns) {
        let Some(names) = dns
            .count_answers
            .as_ref()
            .and_then(|count| count.services.as_ref())
        else {
            return;
        };

        if names.value.is_empty() {
            self.diagnostics
                .error(&names.place, "the list of services to count is empty")
                .help(
                    "omit `services` to count all services, or remove `count_answers` to count \
                     none",
                );
        }

        for name in &names.value {
            self.service(name);
        }
    }

    /// Reads the resolvers that look up alias targets.
    pub(super) fn resolvers(&mut self, dns: &spec::Dns) -> Vec<SocketAddr> {
        if let Some(surplus) = dns.resolvers.get(RESOLVERS_MAX) {
            self.diagnostics
                .error(
                    &surplus.place,
                    format!("more than {RESOLVERS_MAX} resolvers"),
                )
                .help("they are asked one after the other until one answers");
        }
        dns.resolvers
            .iter()
            .filter_map(|text| self.server(text))
            .collect()
    }

    fn identity(&mut self, text: Option<&Placed<String>>) -> Option<String> {
        let text = text?;
        let len = text.value.len();
        if len == 0 || len > IDENTITY_OCTETS_MAX {
            self.diagnostics
                .error(
                    &text.place,
                    format!(
                        "the identity has {len} octets, but must have 1 to {IDENTITY_OCTETS_MAX}"
                    ),
                )
                .help("use a short name such as the site's, or omit the key to reveal no identity");
            return None;
        }

        Some(text.value.clone())
    }

    fn cookies(&mut self, cookies: &spec::Cookies) -> Cookies {
        if let Some(surplus) = cookies.secrets.get(COOKIE_SECRETS_MAX) {
            self.diagnostics
                .error(
                    &surplus.place,
                    format!("more than {COOKIE_SECRETS_MAX} secrets"),
                )
                .help(
                    "first the secret that makes cookies, then those whose cookies are accepted as \
                     well",
                );
        }

        if cookies.handling == CookieHandling::Off
            && let Some(unused) = cookies.secrets.first()
        {
            self.diagnostics
                .error(
                    &unused.place,
                    "a cookie secret cannot be combined with `handling: off`",
                )
                .help("remove either `secrets` or `handling: off`");
        }

        let secrets = cookies.secrets.iter();
        let secrets =
            secrets.map(|secret| (self.secret(secret.value.clone()), secret.place.clone()));
        Cookies {
            handling: cookies.handling,
            secrets: secrets.collect(),
        }
    }

    fn rate_limit(&mut self, limit: &spec::RateLimit) -> RateLimit {
        let window = limit.window.as_ref().map_or(15, |window| {
            let seconds = window.value.0.as_secs();
            if !(1..=WINDOW_SECONDS_MAX).contains(&seconds) || window.value.0.subsec_nanos() > 0 {
                self.diagnostics.error(
                    &window.place,
                    "the window is not a number of seconds from 1s to 1d",
                );
                return 1;
            }

            seconds as u32
        });
        if let Some(surplus) = limit.exempt.get(EXEMPT_MAX) {
            self.diagnostics
                .error(&surplus.place, format!("more than {EXEMPT_MAX} networks"));
        }

        let mut exempt = Vec::new();
        for text in &limit.exempt {
            match text.value.parse::<Prefix>() {
                Ok(prefix) => exempt.push(prefix),
                Err(why) => {
                    self.diagnostics
                        .error(&text.place, why.to_string())
                        .help("a network such as 192.0.2.0/24, or an address");
                }
            }
        }

        let alike = self.within(&Some(limit.responses_per_second.clone()), 1..=RATE_MAX, 1);
        let all = self.within(&limit.all_per_second, 1..=ALL_MAX, alike * ALL_TO_ALIKE);
        if let Some(placed) = limit.all_per_second.as_ref()
            && all < alike
        {
            self.diagnostics
                .error(
                    &placed.place,
                    format!("{all} is below `responses_per_second`, which is {alike}"),
                )
                .help(format!(
                    "{} or so: a resolver asks for many names at once",
                    alike * ALL_TO_ALIKE
                ));
        }

        RateLimit {
            responses_per_second: alike as u32,
            all_per_second: all as u32,
            slip: self.within(&limit.slip, 0..=100, 2) as u32,
            window,
            ipv4_prefix: self.within(&limit.ipv4_prefix, 8..=32, 24) as u8,
            ipv6_prefix: self.within(&limit.ipv6_prefix, 16..=128, 56) as u8,
            exempt,
        }
    }
}
