//! The DNS options, prepared for answering. They are part of the table, so that a reload changes
//! them for all threads at once.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use pointsman_config::{Config, CookieHandling, DnsOptions};

use super::counter_layout::CounterLayout;

/// Length of a cookie secret: SipHash takes exactly 128 bits (RFC 9018 §4.4).
pub const COOKIE_SECRET_OCTETS: usize = 16;

/// A secret that server cookies are made with. Its `Debug` output does not show it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct CookieSecret(pub [u8; COOKIE_SECRET_OCTETS]);

impl fmt::Debug for CookieSecret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

/// The DNS options, with everything that is needed to apply them.
#[derive(Clone, Debug, Default)]
pub struct DnsRuntime {
    /// The options as configured.
    pub dns_options: DnsOptions,
    /// The first secret makes cookies, all are accepted. Empty if there are no cookies.
    pub cookie_secrets: Vec<CookieSecret>,
    /// How long clients may keep an idle connection, in units of 100 ms (RFC 7828 §3.1).
    pub keepalive: u16,
    /// The counters of answers by service and region; `None` if answers are not counted.
    pub counter_layout: Option<Arc<CounterLayout>>,
}

impl DnsRuntime {
    /// The options of a configuration. Without secrets there are no cookies.
    pub fn new(config: &Config, cookie_secrets: Vec<CookieSecret>) -> Self {
        let units = config.dns.tcp_idle.as_millis() / Duration::from_millis(100).as_millis();
        let off = config.dns_options.cookies.handling == CookieHandling::Off;
        Self {
            dns_options: config.dns_options.clone(),
            cookie_secrets: if off { Vec::new() } else { cookie_secrets },
            keepalive: u16::try_from(units).unwrap_or(u16::MAX),
            counter_layout: CounterLayout::of(config).map(Arc::new),
        }
    }
}
