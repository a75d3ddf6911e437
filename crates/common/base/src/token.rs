//! The fencing token.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The fencing token: the store's epoch, and the journal index of the intent. A target refuses a
/// token that is lower than the highest it has seen.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Token {
    /// Grows with every start of the daemon that owns the store.
    pub epoch: u64,
    /// Grows with every record of the journal.
    pub index: u64,
}

impl fmt::Display for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.epoch, self.index)
    }
}

impl Token {
    /// Reads `EPOCH.INDEX`, as a token is displayed.
    pub fn parse(text: &str) -> Option<Self> {
        let (epoch, index) = text.split_once('.')?;
        Some(Self {
            epoch: epoch.parse().ok()?,
            index: index.parse().ok()?,
        })
    }
}
