//! The state of one service: which regions are its members, and how they return.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Mono, Named, Now, RegionId, ServiceId, Timestamp};
use pointsman_config::{Config, Service};
use pointsman_region::{
    Allowance, Choice, Dial, Eligibility, Floor, Membership, Note, Progress, Return, Returns, Scene, Serving,
    Steer,
};
use serde::{Deserialize, Serialize};

/// The state of one service.
#[derive(Debug, Default, Clone)]
pub(super) struct ServiceState {
    pub members: BTreeMap<RegionId, Membership>,
    pub dial: Option<Dial>,
    pub chosen: Option<Choice>,
    /// The regions that were answered under the previous configuration, or before clients were reclassified.
    pub before: Vec<RegionId>,
    /// Names of regions that lost their place in the service and are not in its policy now.
    pub elsewhere: BTreeSet<String>,
    /// See [`ServiceMemory::left`].
    pub left: BTreeMap<String, Timestamp>,
    /// A workflow that will dial the service is running, or about to start.
    pub change_ahead: bool,
    /// What is unusual about its answers.
    pub note: Note,
    /// See [`Traffic::last_resort`](super::Traffic::last_resort).
    pub last_resort: Vec<RegionId>,
    pub returns: Returns,
    /// The regions that its floor has re-admitted.
    pub readmitted: Vec<RegionId>,
}

/// The part of a service's state that is kept in the store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ServiceMemory {
    /// The dial; kept without shares after its release, for its token.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dial: Option<Dial>,
    /// Names of regions that were withdrawn and have not returned.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub out: Vec<String>,
    /// Regions that the service was dialled away from, and when. Only for services that a workflow switches.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub left: BTreeMap<String, Timestamp>,
    /// The service's DNS names, which its dial follows if the service is renamed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// The regions that are on their ramp, or whose wait before failback may grow.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub returns: BTreeMap<String, Return>,
    /// The regions that the service's floor has re-admitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readmitted: Vec<String>,
}

impl ServiceState {
    pub fn dial_ends(&self) -> bool {
        self.dial.as_ref().is_some_and(|dial| dial.expires.is_some())
    }

    pub fn dial(&self) -> Option<&Dial> {
        self.dial.as_ref().filter(|dial| !dial.shares.is_empty())
    }

    /// Starts from the stored state.
    pub fn restored(config: &Config, id: ServiceId, memory: ServiceMemory) -> Self {
        let region =
            |name: &str| config.regions.id(name).filter(|it| config.services[id].regions.contains(it));
        let mut state = Self {
            dial: memory.dial,
            left: memory.left,
            returns: memory.returns.iter().filter_map(|(name, last)| Some((region(name)?, *last))).collect(),
            readmitted: memory.readmitted.iter().filter_map(|name| region(name)).collect(),
            ..Self::default()
        };
        for name in memory.out {
            match region(&name) {
                Some(region) => drop(state.members.insert(region, Membership::restored_out())),
                None => drop(state.elsewhere.insert(name)),
            }
        }
        state
    }

    /// Advances the ramps and the memory of returns.
    pub fn advance(&mut self, service: &Service, now: Timestamp) -> Progress {
        let is_member = |region| self.members.get(&region).is_none_or(Membership::is_in);
        self.returns.advance(&service.steering, is_member, now)
    }

    /// Decides which regions have their place in the service; returns whether the stored state has changed.
    pub fn step(
        &mut self,
        config: &Config,
        service: &Service,
        eligibility: &Named<RegionId, Eligibility>,
        now: Now,
    ) -> bool {
        let mut fully_fit = 0u32;
        service.regions.iter().for_each(|region| fully_fit += u32::from(eligibility[*region].fully_fit()));
        let (mut moved, mut has_lost_one, mut leaving) = (false, false, Vec::new());
        for &region in &service.regions {
            let eligibility = &eligibility[region];
            let alone = fully_fit == u32::from(eligibility.fully_fit());
            let member = self.members.entry(region).or_insert_with(|| Membership::initial(eligibility));
            let before = member.is_in();
            member.step(eligibility, self.returns.failback(service, region), alone, now.mono);
            match (before, member.is_in()) {
                (false, true) => {
                    let is_answered =
                        self.chosen.as_ref().map_or(self.before.contains(&region), |it| it.has(region));
                    self.returns.joined(region, !is_answered, &service.steering, now.wall);
                }
                (true, false) => {
                    self.returns.left(region, !eligibility.drained && !eligibility.quarantined);
                    has_lost_one |=
                        self.returns.any_ramps() && self.chosen.as_ref().is_some_and(|it| it.has(region));
                    leaving.extend(service.steering.floor.map(|_| region));
                }
                _ => continue,
            }
            moved = true;
        }
        if self.returns.any_ramps() {
            let is_alone = self.members.values().filter(|member| member.is_in()).count() < 2;
            moved |= self.returns.end_ramps(|region| {
                let is_member = self.members.get(&region).is_some_and(Membership::is_in);
                // A ramp keeps clients where they are. It must not send those of a lost region past their first choice.
                !is_member
                    || has_lost_one
                    || eligibility[region].forced
                    || (is_alone && self.readmitted.is_empty())
            });
        }
        let (regions, members) = (&config.regions, &self.members);
        let floor = Floor { regions, eligibility, members, readmitted: &self.readmitted, leaving: &leaving };
        let readmitted = floor.readmit(service);
        moved |= readmitted != self.readmitted;
        self.readmitted = readmitted;
        moved
    }

    /// `allowances`: those of all regions, whether or not the service spills.
    pub fn steer<'a>(&'a self, service: &Service, allowances: &'a [Allowance]) -> Steer<'a> {
        let allowances = if service.steering.spill { allowances } else { &[] };
        Steer { returns: &self.returns, readmitted: &self.readmitted, allowances }
    }

    pub fn scene<'a>(
        &'a self,
        config: &'a Config,
        eligibility: &'a Named<RegionId, Eligibility>,
        steer: Steer<'a>,
        now: Mono,
    ) -> Scene<'a> {
        Scene {
            regions: &config.regions,
            eligibility,
            members: &self.members,
            dial: self.dial(),
            serving: match &self.chosen {
                Some(choice) => Serving::Choice(choice),
                None => Serving::Regions(&self.before),
            },
            change_ahead: self.change_ahead,
            steer,
            now,
        }
    }
}
