//! The daemon's present state, as the start of a simulation.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Health, Timestamp, Token};
use pointsman_check::Verdict;
use pointsman_cluster::{Facts, NodeView};
use pointsman_health_tracker::place_name;
use pointsman_region::Known;
use pointsman_routing::{ServiceMemory, TrafficConditions};
use pointsman_store_protocol::StateKey;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::situation::Situation;
use crate::steering::Balancer;
use crate::traffic::policy_change::Assignments;

/// What a simulation needs in order to continue from a running daemon. It has no secrets.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct LiveState {
    /// See [`Setup::fingerprint`](crate::Setup::fingerprint).
    pub fingerprint: String,
    /// When it was taken.
    pub at: Timestamp,
    /// The site that has taken it.
    pub site: String,
    /// The leader site, if sites share a store.
    pub leader: Option<String>,
    /// Other sites that are not connected to the shared store.
    pub absent_sites: Vec<String>,
    /// The store that workflows use cannot be written to.
    pub store_fails: bool,
    /// Orders, dials, cooldowns and health, with the keys and values of the embedded store.
    pub state: BTreeMap<String, Value>,
    /// The checks that do not pass, with the reason.
    pub checks: BTreeMap<String, (Verdict, String)>,
    /// Those of them that fail only by the application's reply.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub replying: BTreeSet<String>,
    /// The progress of waits, ramps and floors; `None` from an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub conditions: Option<TrafficConditions>,
    /// The members of each group, as of its newest round.
    pub members: BTreeMap<String, Vec<MemberState>>,
    /// The regions that owe an obligation.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub quarantined: BTreeSet<String>,
    /// The database and the region of each quarantine that concerns only some services.
    #[serde(default, skip_serializing_if = "BTreeSet::is_empty")]
    pub unfenced: BTreeSet<(String, String)>,
    /// The health of each region.
    pub health: BTreeMap<String, Health>,
    /// The scopes that have served and now fail, by their health key.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub failed_scopes: BTreeMap<String, Health>,
    /// The regions that each service answers, for all clients together.
    pub answers: BTreeMap<String, Vec<String>>,
    /// The load of each region whose load is fresh.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub loads: BTreeMap<String, f64>,
    /// What influences decisions and is missing from the other fields, as sentences.
    pub omitted: Vec<String>,
}

/// What a member of a cluster does.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// It is the leader or the writer.
    Leads,
    /// It answers, and has no other state.
    Follows,
    /// It is a standby that does not replicate.
    Detached,
    /// It is a fenced database server.
    Fenced,
    /// It refuses connections.
    Refused,
    /// It does not answer.
    Silent,
    /// It cannot be measured.
    Unmeasured,
}

impl MemberState {
    /// What a probe has found.
    pub fn of(view: &NodeView) -> Self {
        match view {
            NodeView::Answered(Facts::Database(facts)) => match (facts.standby, facts.fenced) {
                (true, _) if facts.streaming => Self::Follows,
                (true, _) => Self::Detached,
                (false, true) => Self::Fenced,
                (false, false) => Self::Leads,
            },
            NodeView::Answered(Facts::Raft(facts)) if facts.leads() => Self::Leads,
            NodeView::Answered(Facts::Patroni(facts)) if facts.primary => Self::Leads,
            NodeView::Answered(Facts::Redis(facts)) if facts.master => Self::Leads,
            NodeView::Answered(_) => Self::Follows,
            NodeView::Refused(_) => Self::Refused,
            NodeView::Silent(_) => Self::Silent,
            NodeView::Denied(_) | NodeView::Malformed(_) | NodeView::Unmeasured(_) => {
                Self::Unmeasured
            }
        }
    }
}

impl Situation<'_> {
    pub(crate) fn conditions(&self, assignments: &Assignments) -> TrafficConditions {
        let assignments = self.home_conditions(assignments).assignments;
        TrafficConditions {
            assignments,
            ..self
                .traffic
                .conditions(&self.setup.config, self.health_tracker)
        }
    }

    /// Only [`TrafficConditions::assignments`]. The rest takes long to collect.
    pub(crate) fn home_conditions(&self, assignments: &Assignments) -> TrafficConditions {
        let assignments = self
            .traffic
            .stepped()
            .map(|now| assignments.conditions(*self, now));
        TrafficConditions {
            assignments: assignments.unwrap_or_default(),
            ..TrafficConditions::default()
        }
    }

    /// The stored state from which a simulated daemon resumes.
    pub fn present_state(
        &self,
        assignments: &Assignments,
        balancer: &Balancer,
    ) -> BTreeMap<String, Value> {
        let config = &self.setup.config;
        let mut state: BTreeMap<String, Value> =
            self.writers.state().chain(assignments.state()).collect();
        let mut put = |key: StateKey<'_>, value: Value| drop(state.insert(key.to_string(), value));
        for id in config.regions.ids() {
            let name = config.regions.name(id);
            if let Some(order) = self.traffic.override_of(id) {
                put(StateKey::Override(name), json!(order));
            }
        }

        let regions = self
            .health_tracker
            .regions
            .iter()
            .filter_map(|(id, it)| Some((config.regions.name(id).to_string(), it.known()?)));
        for (key, known) in regions.chain(self.health_tracker.scopes.known(config)) {
            // The journal is not copied, so a stored loss would start its workflows a second time.
            let found = Known {
                generation: 0,
                episode: None,
                armed: false,
                ..known.clone()
            };
            put(
                StateKey::Region(&key),
                json!(if known.health.serves() { known } else { &found }),
            );
        }

        for (&(service, region), place) in &self.health_tracker.places {
            if let Some(known) = place.known() {
                put(
                    StateKey::Place(&place_name(config, service, region)),
                    json!(known),
                );
            }
        }

        for id in config.services.ids() {
            let mut memory = self.traffic.memory(config, id);

            // A simulation counts its tokens from the beginning, and its workflows must be able to
            // replace the dial.
            memory
                .dial
                .iter_mut()
                .for_each(|dial| dial.token = Token::default());
            if memory != ServiceMemory::default() {
                put(StateKey::Service(config.services.name(id)), json!(memory));
            }
        }

        self.traffic
            .drains()
            .iter()
            .for_each(|(target, order)| put(StateKey::Drain(target.as_str()), json!(order)));
        config.pools.iter().for_each(|(id, it)| {
            put(
                StateKey::Pool(config.pools.name(id)),
                json!(self.health_tracker.pool_verdicts(it)),
            );
        });
        if let Some(balance) = balancer.state() {
            put(StateKey::Other(crate::steering::KEY), balance);
        }
        if let Some(off) = self.off {
            put(StateKey::Automation, json!(off));
        }

        state
    }
}
