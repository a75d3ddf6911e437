//! Tells the kinds of failure apart: a floor may overlook an application's reply, and a lost quorum is never forgiven.

use pointsman_base::{CheckId, Named};
use pointsman_config::{Layer, Layers};
use pointsman_health::Verdict;
use serde::{Deserialize, Serialize};

use super::{CheckState, Tally};

/// How a region fails. Of several faults, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// No layer fails.
    #[default]
    None,
    /// The only failures are replies of the application in the `service` layer.
    Reply,
    /// A layer cannot be measured, and might hide another failure; or a failed check has begun to pass.
    Unclear,
    /// Any other failure.
    Other,
    /// The `quorum` layer fails.
    Quorum,
}

impl Fault {
    /// The fault of a region's layers. Unlike its health, this considers the layers above the first that fails.
    pub fn of(layers: &Layers, checks: &Named<CheckId, CheckState>) -> Self {
        let faults = layers.iter().map(|(layer, votes)| {
            let excused = |check: CheckId| match checks[check].verdict() {
                Verdict::Fail if *layer == Layer::Service => match checks[check].fault() {
                    Self::Reply => Verdict::Pass,
                    Self::Unclear => Verdict::Unknown,
                    _ => Verdict::Fail,
                },
                verdict => verdict,
            };
            match Tally::of(votes, excused).verdict() {
                Verdict::Fail if *layer == Layer::Quorum => Self::Quorum,
                Verdict::Fail => Self::Other,
                Verdict::Unknown => Self::Unclear,
                Verdict::Pass if Tally::of(votes, |id| checks[id].verdict()).verdict() == Verdict::Pass => {
                    Self::None
                }
                Verdict::Pass => Self::Reply,
            }
        });
        faults.max().unwrap_or_default()
    }
}
