//! When signatures are valid, and when they are renewed.

use std::time::Duration;

use pointsman_base::Timestamp;

/// Signatures are backdated by this many seconds. Validators' clocks are often wrong by a whole
/// hour (RFC 6781 §4.4.2 asks for a margin).
pub(super) const SKEW: u32 = 3600;

/// Expiration times are spread over the last 1/`JITTER_PARTS` of the validity period, so that a
/// validator with a wrong clock does not lose the whole zone at once.
const JITTER_PARTS: u32 = 20;

/// When signatures are valid, in seconds since 1970 modulo 2³² (RFC 4034 §3.1.5).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Validity {
    /// Start of the validity period.
    pub inception: u32,
    /// End of the validity.
    pub expiration: u32,
}

impl Validity {
    /// Validity of signatures that are made now.
    pub fn from(now: Timestamp, times: SignatureTimes) -> Self {
        let now = now.as_second() as u32;
        let span = u32::try_from(times.validity.as_secs())
            .unwrap_or(u32::MAX)
            .min(i32::MAX as u32);
        Self {
            inception: now.wrapping_sub(SKEW),
            expiration: now.wrapping_add(span),
        }
    }

    /// The same validity, but both ends are earlier by a span that depends on `seed`.
    #[must_use]
    pub(super) fn jittered(self, seed: u64) -> Self {
        let span = self
            .expiration
            .wrapping_sub(self.inception)
            .saturating_sub(SKEW);
        let early = (seed >> 32) as u32 % (span / JITTER_PARTS).max(1);
        Self {
            inception: self.inception.wrapping_sub(early),
            expiration: self.expiration.wrapping_sub(early),
        }
    }
}

/// How long signatures are valid, and when they are renewed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct SignatureTimes {
    /// Time from the making of a signature to its expiration.
    pub validity: Duration,
    /// A signature that expires sooner than this is renewed.
    pub refresh: Duration,
}

impl SignatureTimes {
    /// How long after they were made signatures are renewed: when the first of them to expire has
    /// [`SignatureTimes::refresh`] left.
    pub fn renewed_after(&self) -> Duration {
        let first_ends = self.validity.saturating_sub(self.validity / JITTER_PARTS);
        first_ends.saturating_sub(self.refresh)
    }
}

impl Default for SignatureTimes {
    /// Two weeks, renewed five days before expiration. That leaves more than a weekend to fix a
    /// failure.
    fn default() -> Self {
        const DAY: u64 = 24 * 3600;
        Self {
            validity: Duration::from_secs(14 * DAY),
            refresh: Duration::from_secs(5 * DAY),
        }
    }
}
