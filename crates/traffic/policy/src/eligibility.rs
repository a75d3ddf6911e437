//! The facts that decide whether a region may serve.

use std::time::Duration;

use pointsman_base::Health;

use crate::{EndpointReadiness, Grade};
use pointsman_region::Fault;

/// What decides whether a region may be a member.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug)]
pub struct Eligibility {
    /// Its last known health.
    pub known: Option<Health>,
    /// It cannot be measured at present.
    pub unmeasured: bool,
    /// An operator keeps traffic off it.
    pub drained: bool,
    /// An operator keeps traffic on it, whatever its health.
    pub forced: bool,
    /// An operator holds it out.
    pub held: bool,
    /// The region has an open obligation and must not serve until it is met.
    pub quarantined: bool,
    /// How it fails.
    pub fault: Fault,
    /// Its grade if it fails only by its pool, and that still has working addresses.
    pub pool_grade: Option<Grade>,
    /// Whether the service has endpoints there.
    pub readiness: EndpointReadiness,
    /// The shortest time in which its health could change, if every coming result contradicted it.
    pub could_change_in: Duration,
}

impl Eligibility {
    /// A healthy region without orders.
    pub const HEALTHY: Self = Self {
        known: Some(Health::Healthy),
        unmeasured: false,
        drained: false,
        forced: false,
        held: false,
        quarantined: false,
        fault: Fault::None,
        pool_grade: None,
        readiness: EndpointReadiness::Ready,
        could_change_in: Duration::ZERO,
    };

    /// This region for a service that has no address there. Not even an order can send clients to
    /// it.
    #[must_use]
    pub fn without_address(self) -> Self {
        let fault = self.fault.max(Fault::Other);
        Self {
            known: Some(Health::Unreachable),
            unmeasured: false,
            forced: false,
            fault,
            ..self
        }
    }

    /// Whether the region may serve: not drained, not quarantined, and neither known to be bad nor
    /// unready unless it is forced.
    pub fn fit(&self) -> bool {
        let works = self.known.is_none_or(|health| !health.is_bad())
            && self.readiness != EndpointReadiness::Unready;
        !self.drained && !self.quarantined && (self.forced || works)
    }

    /// Whether the region is known to be healthy at present, or forced by an operator.
    pub fn fully_fit(&self) -> bool {
        self.fit() && (self.forced || (self.known == Some(Health::Healthy) && !self.unmeasured))
    }
}

impl Grade {
    /// The grade of a region. One that cannot be measured is graded by its last known health.
    pub fn of(region: &Eligibility, is_member: bool) -> Self {
        if region.drained || region.quarantined {
            return Self::Excluded;
        }
        if region.forced {
            return Self::InService;
        }

        if region.known.is_some_and(Health::is_bad) {
            return region
                .pool_grade
                .unwrap_or(if region.fault == Fault::Reply {
                    Self::Erroring
                } else {
                    Self::Dead
                });
        }

        match (region.readiness, is_member) {
            (EndpointReadiness::Ready, true) => Self::InService,
            (EndpointReadiness::Ready, false) if region.known == Some(Health::Healthy) => {
                Self::Waiting
            }
            (EndpointReadiness::Ready, false) => Self::Degraded,
            (EndpointReadiness::Remembered, true) => Self::Remembered,
            (EndpointReadiness::Remembered, false) => Self::Unconfirmed,
            (EndpointReadiness::Unready, _) => Self::Unready,
        }
    }

    /// The grade by the kind of failure alone, whatever is left of a pool. The floor goes by this
    /// one.
    pub(crate) fn by_fault(region: &Eligibility, is_member: bool) -> Self {
        Self::of(
            &Eligibility {
                pool_grade: None,
                ..*region
            },
            is_member,
        )
    }
}
