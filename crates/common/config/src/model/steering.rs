//! How a service shares its clients between regions beyond its policy: ramp, floor and spill.

use std::time::Duration;

/// A service's options for steering. The default uses none of them.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Default)]
pub struct Steering {
    /// The time in which a returning region gets all of its clients back; `None`: at once.
    pub ramp: Option<Duration>,
    /// The longest wait before the failback of a region that keeps failing; `None`: the wait does
    /// not grow.
    pub wait_max: Option<Duration>,
    /// The longest first outage after which a region returns without a wait or a ramp; `None`:
    /// every outage counts.
    pub forgive: Option<Duration>,
    /// The percentage of the service's capacity that stays in the answers while regions only reply
    /// with errors.
    pub floor: Option<u8>,
    /// Clients of a region that is above its target load are sent to their next choice.
    pub spill: bool,
}

impl Steering {
    /// The default of `forgive` for a service without `failback`. Checks pass some time after an
    /// outage has ended, and this covers two default intervals and their retries.
    pub(crate) const FORGIVE: Duration = Duration::from_secs(15);

    /// Whether a ramp, a floor or spill can change the policy's choice.
    pub fn moves_clients(&self) -> bool {
        self.ramp.is_some() || self.floor.is_some() || self.spill
    }
}
