//! Portions of clients, for ramps and spill.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The clients whose rank is below a number. A client's rank is a hash of its network, and the same
/// for all services and at all sites. A larger portion therefore contains every smaller one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Portion(u16);

impl Portion {
    /// No client.
    pub const NONE: Self = Self(0);
    /// All clients; there are this many ranks.
    pub const ALL: Self = Self(4096);

    /// The portion that is nearest to a fraction of all clients.
    pub fn of(fraction: f64) -> Self {
        Self((fraction.clamp(0.0, 1.0) * f64::from(Self::ALL.0)).round() as u16)
    }

    /// The number of ranks in the portion.
    pub const fn ranks(self) -> u16 {
        self.0
    }

    /// The portion as a fraction of all clients.
    pub fn fraction(self) -> f64 {
        f64::from(self.0) / f64::from(Self::ALL.0)
    }
}

impl fmt::Display for Portion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // Rounding must not show "100 %" while some clients are missing.
        let highest = if *self == Self::ALL { 100.0 } else { 99.0 };
        let percent = (self.fraction() * 100.0).round().min(highest);
        write!(f, "{percent} %")
    }
}
