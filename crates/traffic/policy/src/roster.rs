//! Decides which regions are members of a service. The wait for failback, brief outages, ramps and
//! the floor meet only here.

use std::collections::BTreeMap;
use std::time::Duration;

use pointsman_base::{Health, Named, Now, RegionId, Timestamp};
use pointsman_config::{Failback, Region, Service};

use super::floor::Floor;
use super::{
    Allowance, Eligibility, EndpointReadiness, Grade, Membership, Outages, Progress, Returns,
    Serving, Steer,
};
use pointsman_region::Fault;

/// The regions of one service, and their recent history.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Roster {
    members: BTreeMap<RegionId, Membership>,
    returns: Returns,
    outages: Outages,
    readmitted: Vec<RegionId>,
    /// See [`Steer::reinstated`].
    reinstated: Vec<RegionId>,
}

/// What a roster is decided from.
#[derive(Clone, Copy, Debug)]
pub struct RosterFacts<'a> {
    /// All regions; used for their capacities.
    pub regions: &'a Named<RegionId, Region>,
    /// Health, readiness and orders, for each region.
    pub eligibility: &'a Named<RegionId, Eligibility>,
    /// What the service answered last.
    pub serving: Serving<'a>,
    /// The present time.
    pub now: Now,
}

/// What has happened to the regions in one step.
#[derive(Default)]
struct Changes {
    is_stored: bool,
    /// A region that had clients is out for more than a brief outage.
    has_lost_one: bool,
    /// A region that had clients during its wait has become a member.
    has_confirmed_one: bool,
    /// The regions that were members until now; only for a service with a floor.
    leaving: Vec<RegionId>,
}

impl Roster {
    /// Continues from an earlier state. Regions that are not among the `members` start as new ones.
    pub fn restored(
        members: BTreeMap<RegionId, Membership>,
        returns: Returns,
        outages: Outages,
        readmitted: Vec<RegionId>,
    ) -> Self {
        Self {
            members,
            returns,
            outages,
            readmitted,
            reinstated: Vec::new(),
        }
    }

    /// The membership of each region.
    pub fn members(&self) -> &BTreeMap<RegionId, Membership> {
        &self.members
    }

    /// Its part of a choice's inputs. `allowances`: empty unless the service spills.
    pub fn steer<'a>(&'a self, allowances: &'a [Allowance]) -> Steer<'a> {
        let Self {
            returns,
            outages,
            readmitted,
            reinstated,
            ..
        } = self;
        Steer {
            returns,
            outages,
            readmitted,
            reinstated,
            allowances,
        }
    }

    /// Lets regions back as soon as they are fit, by an operator's order.
    pub fn release(&mut self, is_released: impl Fn(RegionId) -> bool) {
        self.members
            .iter_mut()
            .filter(|(id, _)| is_released(**id))
            .for_each(|(_, member)| member.release());
    }

    /// Makes a region wait for its failback again.
    pub fn withdraw(&mut self, region: RegionId) {
        self.members
            .entry(region)
            .and_modify(|member| *member = Membership::restored_out());
    }

    /// Lets time pass. If anything has changed, [`Self::step`] must follow.
    pub fn advance(&mut self, service: &Service, now: Timestamp) -> Progress {
        let is_member = |region| self.members.get(&region).is_none_or(Membership::is_in);
        let progress = self.returns.advance(&service.steering, is_member, now);
        if self
            .outages
            .advance(service.steering.forgive, is_member, now)
        {
            Progress::Stored
        } else {
            progress
        }
    }

    /// Applies the evidence. Returns whether the stored state has changed.
    pub fn step(&mut self, service: &Service, evidence: &RosterFacts<'_>) -> bool {
        // By the last known health, so that an unknown result lets no degraded region back.
        let is_fully_fit = |id: RegionId| {
            Eligibility {
                unmeasured: false,
                ..evidence.eligibility[id]
            }
            .fully_fit()
        };

        let fully_fit = service
            .regions
            .iter()
            .filter(|region| is_fully_fit(**region))
            .count();
        let mut changes = Changes::default();
        self.reinstated.clear();
        for &region in &service.regions {
            let is_alone = fully_fit == usize::from(is_fully_fit(region));
            self.leave(service, evidence, region, &mut changes);
            let is_brief = self.outages.is_brief(region);
            if self.rejoin(service, evidence, region, is_alone) {
                changes.is_stored = true;
                changes.has_confirmed_one |= !is_brief && evidence.serving.answers(region);
            }
        }

        if changes.has_confirmed_one && service.failback != Failback::Manual {
            self.confirm_serving(service, evidence);
        }

        let has_ended = self.end_ramps(evidence, changes.has_lost_one);
        let has_admitted = self.keep_floor(service, evidence, &changes.leaving);
        changes.is_stored || has_ended || has_admitted
    }

    /// Withdraws a member that is not fit, and decides whether its outage is still a brief one.
    fn leave(
        &mut self,
        service: &Service,
        evidence: &RosterFacts<'_>,
        region: RegionId,
        changes: &mut Changes,
    ) {
        let eligibility = &evidence.eligibility[region];
        let member = self
            .members
            .entry(region)
            .or_insert_with(|| Membership::initial(eligibility));
        let has_failed = Grade::of(eligibility, false) != Grade::Excluded;
        if member.is_in() && !eligibility.fit() {
            member.step(eligibility, service.failback, false, evidence.now.mono);
            let had_clients = evidence.serving.answers(region);
            if has_failed && service.steering.forgive.is_some() {
                self.outages.begin(region, had_clients, evidence.now.wall);
            }
            if !self.outages.is_brief(region) {
                self.returns.left(region, has_failed);
                changes.has_lost_one |= had_clients;
            }

            changes
                .leaving
                .extend(service.steering.floor.map(|_| region));
            changes.is_stored = true;
        }

        let has_lost_quorum =
            eligibility.known == Some(Health::NoQuorum) || eligibility.fault == Fault::Quorum;
        let limit = if has_failed && !has_lost_quorum {
            service.steering.forgive
        } else {
            None
        };
        let had_clients = self.outages.has_displaced(region);
        if self.outages.lapse(region, limit, evidence.now.wall) {
            self.returns.left(region, true);
            changes.has_lost_one |= had_clients;
            changes.is_stored = true;
        }
    }

    /// Lets a region back if its failback allows that. Returns whether it has become a member.
    fn rejoin(
        &mut self,
        service: &Service,
        evidence: &RosterFacts<'_>,
        region: RegionId,
        is_alone: bool,
    ) -> bool {
        let Some(member) = self
            .members
            .get_mut(&region)
            .filter(|member| !member.is_in())
        else {
            return false;
        };

        let mut eligibility = evidence.eligibility[region];
        let mut failback = self.returns.failback(service, region);
        if self.outages.is_brief(region) {
            failback = Failback::Auto {
                after: Duration::ZERO,
            };
            // No cluster is rebuilt within seconds.
            if eligibility.readiness == EndpointReadiness::Remembered {
                eligibility.readiness = EndpointReadiness::Ready;
            }
        }

        member.step(&eligibility, failback, is_alone, evidence.now.mono);
        let has_joined = member.is_in();
        if has_joined {
            self.join(
                service,
                region,
                !evidence.serving.answers(region),
                evidence.now.wall,
            );
        }

        has_joined
    }

    /// Regions that share the clients during their waits return together. Otherwise the first one
    /// would get all clients, and the others would then ramp as if they were cold.
    fn confirm_serving(&mut self, service: &Service, evidence: &RosterFacts<'_>) {
        for &region in &service.regions {
            let eligibility = &evidence.eligibility[region];
            let waits = Grade::of(eligibility, self.members[&region].is_in()) == Grade::Waiting;
            if waits && !eligibility.held && evidence.serving.answers(region) {
                self.join(service, region, false, evidence.now.wall);
            }
        }
    }

    fn join(&mut self, service: &Service, region: RegionId, ramps: bool, now: Timestamp) {
        self.members.insert(region, Membership::In);
        self.reinstated
            .extend(self.outages.has_displaced(region).then_some(region));
        if !self.outages.is_brief(region) {
            self.returns.joined(region, ramps, &service.steering, now);
        }
        self.outages.end(region, now);
    }

    /// A ramp keeps clients where they are. It must not send those of a lost region past their
    /// first choice, so a brief outage suspends it, and a longer one ends it. Returns whether one
    /// has ended.
    fn end_ramps(&mut self, evidence: &RosterFacts<'_>, has_lost_one: bool) -> bool {
        let Self {
            members,
            returns,
            outages,
            readmitted,
            ..
        } = self;
        returns.suspend(members.keys().any(|region| outages.has_displaced(*region)));
        if !returns.any_ramps() {
            return false;
        }

        let stays =
            |id: RegionId| members.get(&id).is_some_and(Membership::is_in) || outages.is_brief(id);
        let is_alone =
            members.keys().filter(|region| stays(**region)).count() < 2 && readmitted.is_empty();
        returns.end_ramps(|id| {
            !stays(id) || has_lost_one || is_alone || evidence.eligibility[id].forced
        })
    }

    /// Returns whether the floor has changed anything.
    fn keep_floor(
        &mut self,
        service: &Service,
        evidence: &RosterFacts<'_>,
        leaving: &[RegionId],
    ) -> bool {
        let Self {
            members,
            returns,
            readmitted,
            ..
        } = &*self;
        let RosterFacts {
            regions,
            eligibility,
            ..
        } = *evidence;
        let admission = Floor {
            regions,
            eligibility,
            members,
            returns,
            readmitted,
            leaving,
        }
        .admit(service);
        let has_changed = admission.readmitted != self.readmitted || !admission.early.is_empty();
        for &region in &admission.early {
            if !self.members[&region].is_in() {
                self.join(service, region, false, evidence.now.wall);
            }
        }

        self.returns
            .end_ramps(|region| admission.early.contains(&region));

        // The fix of a health endpoint comes with a restart, which must not cost a re-admitted
        // region its clients.
        if service.steering.forgive.is_some() {
            for &region in self.readmitted.iter() {
                if Grade::by_fault(&eligibility[region], false) == Grade::Dead
                    && eligibility[region].fault == Fault::Other
                {
                    self.outages.begin_as_first(region, evidence.now.wall);
                }
            }
        }

        self.readmitted = admission.readmitted;
        if has_changed {
            self.end_ramps(evidence, false);
        }

        has_changed
    }
}
