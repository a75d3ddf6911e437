//! Tells `doctor` and `status` what the installation of this host still waits for.

use std::fs;
use std::path::Path;

use pointsman_base::Timestamp;
use pointsman_io::Clock;
use serde::{Deserialize, Serialize};

use crate::disk;
use crate::error::Result;

/// Every user can read it, so it has no output of a failed program. After a reboot, the service
/// writes it again.
const FILE: &str = "/run/pointsman-install.waiting";

/// The steps of an installation that are not complete.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WaitingSteps {
    /// Since when some step has been waiting.
    pub since: Timestamp,
    /// What each step waits for.
    pub reasons: Vec<String>,
    /// A step has failed when it was last tried.
    pub has_failed: bool,
}

impl WaitingSteps {
    /// `None` if the installation of this host is complete.
    pub fn read() -> Option<Self> {
        serde_json::from_slice(&fs::read(FILE).ok()?).ok()
    }

    pub(super) fn publish(reasons: &[String], has_failed: bool) -> Result<()> {
        if reasons.is_empty() && !has_failed {
            return Self::clear();
        }

        let earlier = Self::read();
        let steps = Self {
            since: earlier
                .as_ref()
                .map_or_else(|| Clock.now().wall, |it| it.since),
            reasons: reasons.to_vec(),
            has_failed,
        };
        if earlier.as_ref() == Some(&steps) {
            return Ok(());
        }
        disk::write_public(Path::new(FILE), &serde_json::json!(steps).to_string())
    }

    pub(super) fn clear() -> Result<()> {
        disk::remove_file(Path::new(FILE))
    }
}
