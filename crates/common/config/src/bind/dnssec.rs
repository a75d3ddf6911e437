//! How zones are signed.

use std::ops::RangeInclusive;
use std::time::Duration;

use pointsman_base::show_span;
use pointsman_sign::{KeyPolicy, Layout, Lifetimes, SignatureTimes, Timing};
use pointsman_wire::Name;

use super::Binder;
use crate::model::{Dnssec, Store, ZoneFile};
use crate::read::Placed;
use crate::spec::{self, Span};

const DAY: Duration = Duration::from_secs(24 * 3600);
/// The longest TTL and the longest waiting time that can be set.
const WAIT_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
/// The longest validity of a signature: as long as a key's signatures are valid, the key cannot be
/// revoked.
const VALIDITY_MAX: Duration = Duration::from_secs(366 * 24 * 3600);
/// The shortest `refresh` is the validity divided by this. In the time that is left, a signing that
/// failed is tried again.
const REFRESH_PARTS_MIN: u32 = 20;
/// The default lifetime of a zone-signing key.
const ZSK_LIFETIME: Duration = Duration::from_secs(90 * 24 * 3600);
/// How often the parent is asked by default.
const ASK_EVERY: Duration = Duration::from_secs(3600);

/// The longest time for shared keys to reach all sites. Each site compares its keys and signs every
/// few seconds.
const SHARED_WITHIN: Duration = Duration::from_secs(30);

impl Binder<'_> {
    pub(super) fn dnssec(
        &mut self,
        zone: &Placed<Name>,
        dnssec: Placed<spec::Dnssec>,
        store: &Store,
    ) -> Dnssec {
        let Placed { value: spec, place } = dnssec;
        let timing = self.timing(&spec);
        let policy = KeyPolicy {
            algorithm: spec.algorithm,
            layout: spec.keys,
            lifetimes: self.lifetimes(&spec, &timing),
            signatures: self.signature_times(&spec.signature),
            timing,
        };
        let directory = match &spec.directory {
            Some(directory) => self.path(directory),
            None => store.key_directory(&zone.value),
        };
        let servers = spec.parent.servers.as_ref();
        let parent = servers.map(|servers| {
            servers
                .iter()
                .filter_map(|text| self.server(text))
                .collect()
        });
        let seconds = Duration::from_secs(1);
        let ask_every = self.span(&spec.parent.every, ASK_EVERY, seconds..=DAY);
        Dnssec {
            policy,
            directory,
            parent,
            ask_every,
            place,
        }
    }

    /// Reads the address of a name server. The default port is 53.
    pub(super) fn server(&mut self, text: &Placed<String>) -> Option<std::net::SocketAddr> {
        match text.value.parse::<std::net::IpAddr>() {
            Ok(address) => Some((address, 53).into()),
            Err(_) => self.socket_address(text),
        }
    }

    fn timing(&mut self, spec: &spec::Dnssec) -> Timing {
        let standard = Timing::default();
        let second = Duration::from_secs(1);
        let mut ttl =
            |span: &Option<Placed<Span>>, standard| self.span(span, standard, second..=WAIT_MAX);
        let dnskey_ttl = ttl(&spec.dnskey_ttl, standard.dnskey_ttl);
        let max_ttl = ttl(&spec.max_ttl, standard.max_ttl);
        let ds_ttl = ttl(&spec.parent.ds_ttl, standard.ds_ttl);
        let mut wait = |span: &Option<Placed<Span>>, standard| {
            self.span(span, standard, Duration::ZERO..=WAIT_MAX)
        };
        Timing {
            dnskey_ttl,
            max_ttl,
            ds_ttl,
            propagation: wait(&spec.propagation, standard.propagation),
            parent_propagation: wait(&spec.parent.propagation, standard.parent_propagation),
            safety: wait(&spec.safety, standard.safety),
        }
    }

    fn lifetimes(&mut self, spec: &spec::Dnssec, timing: &Timing) -> Lifetimes {
        let given = [&spec.lifetime.ksk, &spec.lifetime.zsk].map(Option::as_ref);

        // Within one lifetime the key's successor must be known everywhere, and its predecessor be
        // gone.
        let least = timing.keys_known() + timing.data_known().max(timing.ds_known());
        for span in given.into_iter().flatten() {
            if span.value.0 < least {
                let short = show_span(span.value.0);
                let least = show_span(least);
                self.diagnostics
                    .error(
                        &span.place,
                        format!("{short} is shorter than one rollover takes: {least}"),
                    )
                    .help("increase the key lifetime, or shorten TTLs, `propagation` and `safety`");
            }
        }

        let [ksk, zsk] = given.map(|span| span.map(|span| span.value.0));
        match (spec.keys, &spec.lifetime.zsk) {
            (Layout::KskZsk, _) => Lifetimes {
                csk: None,
                ksk,
                zsk: Some(zsk.unwrap_or(ZSK_LIFETIME)),
            },
            (Layout::Csk, None) => Lifetimes {
                csk: ksk,
                ksk: None,
                zsk: None,
            },
            (Layout::Csk, Some(zsk)) => {
                self.diagnostics
                    .error(
                        &zsk.place,
                        "`keys: csk` has no zsk: a single key signs everything",
                    )
                    .help(
                        "set that key's lifetime with `ksk`, or write `keys: ksk_zsk` for two keys",
                    );
                Lifetimes::default()
            }
        }
    }

    fn signature_times(&mut self, spec: &spec::Signature) -> SignatureTimes {
        let standard = SignatureTimes::default();
        let ten = Duration::from_secs(10);
        let validity = self.span(&spec.validity, standard.validity, ten..=VALIDITY_MAX);

        // If only `validity` is set, `refresh` is the same share of it as by default.
        let share =
            validity.mul_f64(standard.refresh.as_secs_f64() / standard.validity.as_secs_f64());
        let Some(refresh) = &spec.refresh else {
            return SignatureTimes {
                validity,
                refresh: share,
            };
        };

        // With less, a late signing would leave answers with expired signatures; with more, signing
        // would hardly ever end.
        let allowed = validity / REFRESH_PARTS_MIN..=validity / 4 * 3;
        if !allowed.contains(&refresh.value.0) {
            let [written, validity, least, most] =
                [refresh.value.0, validity, *allowed.start(), *allowed.end()].map(show_span);
            self.diagnostics
                .error(
                    &refresh.place,
                    format!(
                        "`refresh` of {written} is out of range for a signature validity of \
                         {validity}"
                    ),
                )
                .help(format!(
                    "`refresh` is the time left when a signature is replaced: {least} to {most} of \
                     {validity}"
                ));
            return SignatureTimes {
                validity: standard.validity,
                refresh: standard.refresh,
            };
        }

        SignatureTimes {
            validity,
            refresh: refresh.value.0,
        }
    }

    pub(super) fn span(
        &mut self,
        span: &Option<Placed<Span>>,
        standard: Duration,
        allowed: RangeInclusive<Duration>,
    ) -> Duration {
        let Some(span) = span else { return standard };
        if !allowed.contains(&span.value.0) {
            let [low, high] = [allowed.start(), allowed.end()].map(|bound| show_span(*bound));
            self.diagnostics.error(
                &span.place,
                format!(
                    "{} is not between {low} and {high}",
                    show_span(span.value.0)
                ),
            );
            return standard;
        }

        span.value.0
    }

    /// Warns if `propagation` is too short for new keys to reach all sites. Unless the sites share
    /// keys through etcd, an operator has to copy the key files.
    pub(super) fn dnssec_on_many_sites(
        &mut self,
        zones: &[ZoneFile],
        sites: &[String],
        store: &Store,
    ) {
        if sites.len() < 2 {
            return;
        }

        let least = if store.shares_keys() {
            SHARED_WITHIN
        } else {
            Timing::default().propagation
        };
        for zone in zones {
            let Some(dnssec) = &zone.dnssec else { continue };
            if dnssec.policy.timing.propagation < least {
                let span = show_span(dnssec.policy.timing.propagation);
                self.diagnostics
                    .warn(
                        &dnssec.place,
                        format!(
                            "a propagation of {span} for {} is too short to distribute keys to {} \
                             sites",
                            zone.name,
                            sites.len()
                        ),
                    )
                    .help(
                        "with several sites `propagation` is the time until the last of them \
                         serves the new keys",
                    );
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use std::path::PathBuf;

    use super::*;

    #[test]
    fn a_zone_has_one_directory() {
        let store = Store {
            path: PathBuf::from("state"),
            etcd: None,
        };
        let directory = |name: &str| store.key_directory(&Name::parse(name).unwrap());
        assert_eq!(
            directory("gtm.example.com"),
            PathBuf::from("state/keys/gtm.example.com")
        );
        assert_eq!(
            directory("0/25.2.0.192.in-addr.arpa"),
            PathBuf::from("state/keys/0%2f25.2.0.192.in-addr.arpa")
        );
        assert_eq!(directory("."), PathBuf::from("state/keys/root"));
    }
}
