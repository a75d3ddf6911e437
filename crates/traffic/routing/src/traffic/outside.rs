//! The inputs of a step that the rest of the daemon provides.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{ClusterId, RegionId, ServiceId};
use pointsman_policy::{Assignment, Isolation};

/// The inputs of a step other than health and operators' orders: the state of workflows, of the
/// shared store and of alias targets.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Outside {
    /// The site has no shared state, so it knows only the dials that were set at this site.
    pub lacks_orders: bool,
    /// See [`Scene::promoted`](pointsman_policy::Scene::promoted).
    pub promoted: BTreeMap<ServiceId, RegionId>,
    /// See [`Scene::isolation`](pointsman_policy::Scene::isolation).
    pub isolated: BTreeMap<ServiceId, Isolation>,
    /// Services that do not follow their changed policy, and where they stay.
    pub staying: BTreeMap<ServiceId, Assignment>,
    /// Regions that have an open obligation, and must not serve.
    pub quarantined: BTreeSet<RegionId>,
    /// Databases that still have to be fenced in a region. That region must not serve the
    /// database's users.
    pub unfenced: BTreeSet<(ClusterId, RegionId)>,
    /// The services that use a database in `unfenced`, each with the region.
    pub quarantined_for: BTreeSet<(ServiceId, RegionId)>,
    /// Services that will be dialled by a workflow which is running or about to start, each with
    /// the shortest time until then.
    pub dialling: BTreeMap<ServiceId, Duration>,
    /// Regions in which a service has no address any more, because its alias target is gone.
    pub nameless: BTreeSet<(ServiceId, RegionId)>,
}

/// One service's part of [`Outside`], as of the last time that the service was decided. The fields
/// are those of [`Scene`](pointsman_policy::Scene).
#[derive(Clone, Debug, Default)]
pub(super) struct ServiceOutside {
    pub change_ahead: Option<Duration>,
    pub stays_in: Option<Assignment>,
    pub lacks_orders: bool,
    pub promoted: Option<RegionId>,
    pub isolation: Option<Isolation>,
}

impl ServiceOutside {
    pub fn of(outside: &Outside, service: ServiceId) -> Self {
        Self {
            change_ahead: outside.dialling.get(&service).copied(),
            stays_in: outside.staying.get(&service).cloned(),
            lacks_orders: outside.lacks_orders,
            promoted: outside.promoted.get(&service).copied(),
            isolation: outside.isolated.get(&service).cloned(),
        }
    }

    /// Whether [`Self::of`] would return the same values. This clones nothing, because each step
    /// calls it for every service.
    pub fn is_current(&self, outside: &Outside, service: ServiceId) -> bool {
        self.change_ahead.as_ref() == outside.dialling.get(&service)
            && self.stays_in.as_ref() == outside.staying.get(&service)
            && self.lacks_orders == outside.lacks_orders
            && self.promoted.as_ref() == outside.promoted.get(&service)
            && self.isolation.as_ref() == outside.isolated.get(&service)
    }
}
