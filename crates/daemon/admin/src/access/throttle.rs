//! Limits failed logins and the log lines about logins.
//!
//! Only requests that have already failed are limited here, so a valid credential is never locked
//! out.

use std::collections::HashMap;
use std::net::{IpAddr, Ipv6Addr};
use std::time::Duration;

use pointsman_base::Mono;

/// All counts start again after this long.
const WINDOW: Duration = Duration::from_secs(60);
/// Failed logins in a window from one IPv4 address or IPv6 /64.
const FAILURES_MAX: u32 = 10;
/// Most addresses counted. Further ones are over the limit from their first failure.
const ADDRESSES_MAX: usize = 4096;
/// Log lines in a window, separately for callers with and without a valid credential.
const LINES_MAX: u32 = 30;
/// Tokens and certificates come with every request. Their use counts as a new sign-in after this
/// long.
const USE_LASTS: Duration = Duration::from_secs(3600);

#[derive(Debug, Default)]
pub(super) struct Throttle {
    began: Option<Mono>,
    failures: HashMap<IpAddr, u32>,
    /// Without and with a valid credential, so that strangers cannot hide what known callers have
    /// tried.
    lines: [u32; 2],
    unlogged: u64,
    /// When the use of a credential from an address was last logged.
    uses: HashMap<(String, IpAddr), Mono>,
}

impl Throttle {
    /// Counts a failed login, and returns whether its address is over the limit.
    pub(super) fn note_failure(&mut self, address: IpAddr, now: Mono) -> bool {
        self.advance(now);
        let network = match address.to_canonical() {
            IpAddr::V6(address) => Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into(),
            address @ IpAddr::V4(_) => address,
        };
        if self.failures.len() >= ADDRESSES_MAX && !self.failures.contains_key(&network) {
            return true;
        }

        let failures = self.failures.entry(network).or_default();
        *failures = failures.saturating_add(1);
        *failures > FAILURES_MAX
    }

    /// If a denial may be logged, returns how many were not logged since the previous line.
    pub(super) fn take_line(&mut self, is_known: bool, now: Mono) -> Option<u64> {
        self.advance(now);
        let lines = &mut self.lines[usize::from(is_known)];
        if *lines >= LINES_MAX {
            self.unlogged += 1;
            return None;
        }
        *lines += 1;
        Some(std::mem::take(&mut self.unlogged))
    }

    pub(super) fn is_first_use(&mut self, credential: &str, address: IpAddr, now: Mono) -> bool {
        self.advance(now);
        let key = (credential.to_owned(), address);
        let is_first = !self.uses.contains_key(&key);
        if is_first && self.uses.len() < ADDRESSES_MAX {
            self.uses.insert(key, now);
        }
        is_first
    }

    fn advance(&mut self, now: Mono) {
        if self.began.is_none_or(|began| now.since(began) >= WINDOW) {
            self.began = Some(now);
            self.failures.clear();
            self.lines = [0; 2];
            self.uses.retain(|_, at| now.since(*at) < USE_LASTS);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_are_per_network_and_end_with_the_window() {
        let mut throttle = Throttle::default();
        let start = Mono(Duration::ZERO);
        let later = Mono(WINDOW);
        let host = |n: u32| format!("2001:db8::{n:x}").parse().unwrap();
        assert!((0..FAILURES_MAX).all(|n| !throttle.note_failure(host(n), start)));
        assert!(throttle.note_failure(host(99), start));
        assert!(!throttle.note_failure("2001:db8:1::1".parse().unwrap(), start));
        assert!((0..LINES_MAX).all(|_| throttle.take_line(false, start) == Some(0)));
        assert_eq!(throttle.take_line(false, start), None);
        assert_eq!(throttle.take_line(true, start), Some(1));
        assert!(!throttle.note_failure(host(99), later));
        assert_eq!(throttle.take_line(false, later), Some(0));
    }
}
