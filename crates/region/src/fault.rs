//! Tells the failures that a service's floor may overlook from all others.

use pointsman_base::{CheckId, Named};
use pointsman_config::{Layer, Layers};
use pointsman_health::Verdict;

use super::{CheckState, Tally};

/// How a region fails. Of several faults, the greatest counts.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
pub enum Fault {
    /// No layer fails, or no service has a floor that would need to know.
    #[default]
    None,
    /// The only failures are replies of the application in the `service` layer.
    Reply,
    /// A layer cannot be measured, and might hide another failure.
    Unclear,
    /// Any other failure.
    Other,
}

impl Fault {
    /// The fault of a region's layers. Unlike its health, this considers the layers above the first that fails.
    pub fn of(layers: &Layers, checks: &Named<CheckId, CheckState>) -> Self {
        let faults = layers.iter().map(|(layer, votes)| {
            let excused = |check: CheckId| match checks[check].verdict() {
                Verdict::Fail if *layer == Layer::Service && checks[check].fails_by_reply() => Verdict::Pass,
                verdict => verdict,
            };
            match Tally::of(votes, excused).verdict() {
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
