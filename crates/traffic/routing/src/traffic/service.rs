//! The state of one service, and its stored form.

use super::verdicts::Verdicts;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, Mono, Named, Now, RegionId, ServiceId};
use pointsman_config::{Config, Service, SwitchedBy};
use pointsman_policy::{
    Allowance, Assignment, Choice, Dial, Eligibility, Failures, Grade, Isolation, Membership, Note,
    Outage, Placement, RegionReturn, Roster, RosterFacts, Scene, Serving, Steer, Tree, choose,
};
use pointsman_workflow::Departures;
use serde::{Deserialize, Serialize};

/// The state of one service.
#[derive(Debug, Default, Clone)]
pub(super) struct ServiceState {
    pub roster: Roster,
    pub dial: Option<Dial>,
    /// See [`Scene::stays_in`].
    pub stays_in: Option<Assignment>,
    pub chosen: Option<Choice>,
    /// Where its clients are. Once there is a choice, this is empty unless the next choice depends
    /// on it.
    pub placement: Placement,
    /// Names of regions that lost their place in the service and are not in its policy now.
    pub elsewhere: BTreeSet<String>,
    /// See [`ServiceMemory::left`].
    pub left: Departures,
    /// See [`Scene::change_ahead`].
    pub change_ahead: Option<Duration>,
    /// See [`Scene::lacks_orders`].
    pub lacks_orders: bool,
    /// See [`Scene::promoted`].
    pub promoted: Option<RegionId>,
    /// Set while the site is cut off in a region that has lost its database.
    pub isolation: Option<Isolation>,
    /// Since when its regions have been failing.
    pub failures: Failures,
    /// See [`Scene::out_of_sight`].
    pub out_of_sight: Vec<RegionId>,
    /// What is unusual about its answers.
    pub note: Note,
    /// See [`Traffic::last_resort`](super::Traffic::last_resort).
    pub last_resort: Vec<RegionId>,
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
    /// Regions that the service was dialled away from, and when. Only for services that a workflow
    /// switches.
    #[serde(flatten)]
    pub left: Departures,
    /// The service's DNS names, which its dial follows if the service is renamed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub names: Vec<String>,
    /// The regions that are on their ramp, or whose wait before failback may grow.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub returns: BTreeMap<String, RegionReturn>,
    /// The regions that the service's floor has re-admitted.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub readmitted: Vec<String>,
    /// The recent outages of regions, if the service forgives brief ones.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub outages: BTreeMap<String, Outage>,
    /// The regions that clients get, by the first region of their policy; see [`Placement`].
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub placement: BTreeMap<String, Vec<String>>,
}

/// What a service's answer is decided from, besides its own state.
#[derive(Clone, Copy)]
pub(super) struct Inputs<'a> {
    pub config: &'a Config,
    pub service: &'a Service,
    pub trees: &'a [Tree],
    pub eligibility: &'a Named<RegionId, Eligibility>,
    pub verdicts: &'a Verdicts,
    pub allowances: &'a [Allowance],
    pub now: Now,
}

impl ServiceState {
    pub fn dial_ends(&self) -> bool {
        self.dial
            .as_ref()
            .is_some_and(|dial| dial.expires.is_some())
    }

    pub fn dial(&self) -> Option<&Dial> {
        self.dial.as_ref().filter(|dial| !dial.shares.is_empty())
    }

    /// Starts from the stored state.
    pub fn restored(config: &Config, id: ServiceId, memory: ServiceMemory) -> Self {
        Self::resumed(config, id, memory, [])
    }

    /// Like [`Self::restored`], with memberships that are more exact than the stored ones.
    pub fn resumed<'a>(
        config: &Config,
        id: ServiceId,
        memory: ServiceMemory,
        members: impl IntoIterator<Item = (&'a str, Membership)>,
    ) -> Self {
        let region = |name: &str| {
            config
                .regions
                .id(name)
                .filter(|it| config.services[id].regions.contains(it))
        };
        let regions = |names: &[String]| {
            names
                .iter()
                .filter_map(|name| region(name))
                .collect::<Vec<_>>()
        };
        let out = regions(&memory.out)
            .into_iter()
            .map(|region| (region, Membership::restored_out()));
        let exact = members
            .into_iter()
            .filter_map(|(name, member)| Some((region(name)?, member)));
        let roster = Roster::restored(
            out.chain(exact).collect(),
            memory
                .returns
                .iter()
                .filter_map(|(name, last)| Some((region(name)?, *last)))
                .collect(),
            memory
                .outages
                .iter()
                .filter_map(|(name, last)| Some((region(name)?, *last)))
                .collect(),
            regions(&memory.readmitted),
        );
        Self {
            roster,
            dial: memory.dial,
            placement: memory
                .placement
                .iter()
                .map(|(owner, names)| (region(owner), regions(names)))
                .collect(),
            elsewhere: memory
                .out
                .into_iter()
                .filter(|name| region(name).is_none())
                .collect(),
            left: memory.left,
            ..Self::default()
        }
    }

    /// The stored state, without what was ordered.
    pub fn history(&self, config: &Config) -> ServiceMemory {
        let name = |region: RegionId| config.regions.name(region).to_string();
        let names = |regions: &[RegionId]| regions.iter().copied().map(name).collect();
        let steer = self.roster.steer(&[]);

        // What `reclassify` fills in lasts only until the next step, which would not remove it from
        // the store.
        let placement = self
            .placement
            .iter()
            .filter_map(|(owner, at)| Some((name(owner?), names(at))));
        ServiceMemory {
            out: self
                .out()
                .map(name)
                .chain(self.elsewhere.iter().cloned())
                .collect(),
            returns: steer
                .returns
                .iter()
                .map(|(region, last)| (name(region), last))
                .collect(),
            readmitted: names(steer.readmitted),
            outages: steer
                .outages
                .iter()
                .map(|(region, last)| (name(region), last))
                .collect(),
            placement: placement.collect(),
            ..ServiceMemory::default()
        }
    }

    /// The regions that have lost their place.
    pub fn out(&self) -> impl Iterator<Item = RegionId> {
        let out = self
            .roster
            .members()
            .iter()
            .filter(|(_, member)| member.was_member_and_lost_it());
        out.map(|(region, _)| *region)
    }

    /// The regions that some client gets.
    pub fn answered(&self) -> Vec<RegionId> {
        let placed = || {
            self.placement
                .iter()
                .flat_map(|(_, regions)| regions)
                .copied()
                .collect()
        };
        self.chosen.as_ref().map_or_else(placed, Choice::regions)
    }

    /// Drops the choice, because its classes of clients no longer apply. `answered`: the regions
    /// that have clients.
    pub fn reclassify(&mut self, answered: Vec<RegionId>) {
        self.chosen = None;
        if self.placement == Placement::default() {
            self.placement = Placement::anywhere(answered);
        }
    }

    /// Applies the evidence, and chooses. The daemon, previews and `diff` all decide here. Also
    /// returns whether the stored state has changed.
    pub fn decide(&mut self, inputs: &Inputs<'_>) -> (Choice, bool) {
        let Inputs {
            config,
            service,
            trees,
            eligibility,
            verdicts,
            allowances,
            now,
        } = *inputs;

        // Only a site that shares a store can be isolated, and a flip of thousands of services must
        // stay quick.
        if config.store.etcd.is_some() && service.switched_by == SwitchedBy::Health {
            self.failures
                .observe(&service.regions, eligibility, now.mono);
        }

        self.out_of_sight = self
            .isolation
            .as_ref()
            .map(|it| self.failures.out_of_sight(it, eligibility))
            .unwrap_or_default();

        let serving = self
            .chosen
            .as_ref()
            .map_or(Serving::Before(&self.placement), Serving::Choice);
        let has_changed = self.roster.step(
            service,
            &RosterFacts {
                regions: &config.regions,
                eligibility,
                serving,
                now,
            },
        );
        let scene = self.scene(
            config,
            eligibility,
            self.steer(service, allowances),
            now.mono,
        );
        let mut choice = choose(service, trees, &scene);
        let only_keeps = |region: &RegionId| match scene.grade(*region) {
            Grade::InService => eligibility[*region].known == Some(Health::Degraded),
            Grade::Remembered => true,
            grade => grade.passes() && choice.has(*region),
        };
        let placement = if service.switched_by == SwitchedBy::Health
            && service.regions.iter().any(only_keeps)
        {
            // A region that has just got clients may take more. Otherwise that would happen at some
            // later step, without a cause, and previews would miss it.
            choice = choose(
                service,
                trees,
                &Scene {
                    serving: Serving::Choice(&choice),
                    ..scene
                },
            );
            Placement::of(&choice, trees)
        } else {
            Placement::default()
        };

        // What `reclassify` has filled in was never stored.
        let has_owner = |(owner, _): &(Option<RegionId>, &[RegionId])| owner.is_some();
        let has_moved = !placement.iter().eq(self.placement.iter().filter(has_owner));
        self.placement = placement;
        choice.addresses = verdicts.addresses(service, eligibility);
        (choice, has_changed || has_moved)
    }

    /// `allowances`: those of all regions, whether or not the service spills.
    pub fn steer<'a>(&'a self, service: &Service, allowances: &'a [Allowance]) -> Steer<'a> {
        self.roster.steer(if service.steering.spill {
            allowances
        } else {
            &[]
        })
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
            members: self.roster.members(),
            dial: self.dial(),
            stays_in: self.stays_in.as_ref(),
            serving: self
                .chosen
                .as_ref()
                .map_or(Serving::Before(&self.placement), Serving::Choice),
            change_ahead: self.change_ahead,
            lacks_orders: self.lacks_orders,
            promoted: self.promoted,
            isolation: self.isolation.as_ref(),
            out_of_sight: &self.out_of_sight,
            steer,
            now,
        }
    }
}
