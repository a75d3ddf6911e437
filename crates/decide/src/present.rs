//! The daemon's present state, as the start of a simulation.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, Now, Timestamp, Token, stable_hash};
use pointsman_cluster::{Facts, NodeView};
use pointsman_health::{LoadSample, Reading, Verdict};
use pointsman_region::{Fault, Known};
use pointsman_stored::StateKey;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::sense::place_name;
use super::steering::Balancer;
use super::{Conditions, Daemon, ServiceMemory, Setup};

/// What a simulation needs in order to continue from a running daemon. It has no secrets.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Present {
    /// See [`Setup::fingerprint`].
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
    pub conditions: Option<Conditions>,
    /// The members of each group, as of its newest round.
    pub members: BTreeMap<String, Vec<MemberState>>,
    /// The health of each region.
    pub health: BTreeMap<String, Health>,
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
    fn of(view: &NodeView) -> Self {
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
            NodeView::Denied(_) | NodeView::Rubbish(_) | NodeView::Unmeasured(_) => Self::Unmeasured,
        }
    }
}

impl Setup {
    /// A digest of the configuration and its workflows. Zone files and geo data are not part of it.
    pub fn fingerprint(&self) -> String {
        let hashes: String = self.workflows.iter().map(|workflow| workflow.hash.as_str()).collect();
        format!("{:016x}", stable_hash(format!("{:016x}{hashes}", self.config.digest).as_bytes()))
    }
}

impl Daemon {
    /// The present conditions, for `pointsman diff` and the reload guard.
    pub fn conditions(&self) -> Conditions {
        let homes = self.traffic.stepped().map(|now| self.homes.conditions(self.view(), now));
        Conditions { homes: homes.unwrap_or_default(), ..self.traffic.conditions(&self.setup.config) }
    }

    /// Gives a simulated daemon the waits, ramps, floors and spill of a real one. Its own have advanced while its
    /// checks settled. `loads`: by region.
    pub fn assume(&mut self, present: &Present, loads: &BTreeMap<String, f64>, now: Now) {
        let config = &self.setup.config;
        if let Some(conditions) = &present.conditions {
            self.traffic.assume(config, conditions, now.mono);
        }
        self.balancer = Balancer::restored(&present.state).without_rounds();
        self.traffic.set_allowances(self.balancer.allowances(config));
        for (region, &value) in loads.iter().filter_map(|(name, load)| Some((config.regions.id(name)?, load)))
        {
            let result = Ok(Reading { value, age: Duration::ZERO });
            self.readings.record(config, LoadSample { region, result }, now.mono);
        }
    }

    /// The present state, for `pointsman what-if --live`.
    pub fn present(&self, now: Now) -> Present {
        let config = &self.setup.config;
        let sites = self.site_views();
        let checks = self.senses.checks.iter().filter(|(_, state)| state.verdict() != Verdict::Pass);
        let checks = checks.map(|(id, state)| {
            (config.checks.name(id).to_string(), (state.verdict(), state.reason().to_owned()))
        });
        let replying = self.senses.checks.iter().filter(|(_, state)| state.fault() == Fault::Reply);
        let members = config.groups.ids().filter_map(|id| {
            let views = &self.senses.groups[id].round.as_ref()?.views;
            Some((config.groups.name(id).to_string(), views.iter().map(MemberState::of).collect()))
        });
        let region = |id| config.regions.name(id).to_string();
        let answers = config.services.ids().filter_map(|id| {
            let regions = self.traffic.choice(id)?.regions().into_iter().map(region);
            Some((config.services.name(id).to_string(), regions.collect()))
        });
        let absent = sites.iter().filter(|site| !site.here && !site.connected && !self.is_alone());
        Present {
            fingerprint: self.setup.fingerprint(),
            at: now.wall,
            site: config.site.name.clone(),
            leader: sites.iter().find(|site| site.leads).map(|site| site.name.clone()),
            absent_sites: absent.map(|site| site.name.clone()).collect(),
            store_fails: self.store_trouble().is_some() || self.is_alone(),
            state: self.present_state(),
            checks: checks.collect(),
            replying: replying.map(|(id, _)| config.checks.name(id).to_string()).collect(),
            conditions: Some(self.conditions()),
            members: members.collect(),
            health: self.senses.regions.iter().map(|(id, state)| (region(id), state.health())).collect(),
            answers: answers.collect(),
            loads: self.loads(now.mono),
            omitted: self.omitted(now),
        }
    }

    fn present_state(&self) -> BTreeMap<String, Value> {
        let config = &self.setup.config;
        let mut state: BTreeMap<String, Value> = self.writers.state().chain(self.homes.state()).collect();
        let mut put = |key: StateKey<'_>, value: Value| drop(state.insert(key.to_string(), value));
        for id in config.regions.ids() {
            let name = config.regions.name(id);
            if let Some(order) = self.traffic.override_of(id) {
                put(StateKey::Override(name), json!(order));
            }
            match self.senses.regions[id].known() {
                Some(known) if known.health.serves() => put(StateKey::Region(name), json!(known)),
                // The journal is not copied, so the stored loss of a region would start its workflows a second time.
                Some(known) => {
                    let found = Known { generation: 0, episode: None, armed: false, ..known.clone() };
                    put(StateKey::Region(name), json!(found));
                }
                None => {}
            }
        }
        for (&(service, region), place) in &self.senses.places {
            if let Some(known) = place.known() {
                put(StateKey::Place(&place_name(config, service, region)), json!(known));
            }
        }
        for id in config.services.ids() {
            let mut memory = self.traffic.memory(config, id);
            // A simulation counts its tokens from the beginning, and its workflows must be able to replace the dial.
            memory.dial.iter_mut().for_each(|dial| dial.token = Token::default());
            if memory != ServiceMemory::default() {
                put(StateKey::Service(config.services.name(id)), json!(memory));
            }
        }
        if let Some(balance) = self.balancer.state() {
            put(StateKey::Other(super::steering::KEY), balance);
        }
        if let Some(off) = &self.off {
            put(StateKey::Automation, json!(off));
        }
        state
    }

    fn omitted(&self, now: Now) -> Vec<String> {
        let open = self.engine.executions(now).map(|view| format!("The execution {} is open", view.id));
        let owed = self.obligations(now).into_iter();
        let owed = owed.map(|owed| format!("{} has an open obligation: {}", owed.place(), owed.what));
        let waiting = self.triggers.all().iter().filter(|watch| watch.state.waits());
        let waiting = waiting.map(|watch| {
            format!("A trigger of {} is {}", self.setup.workflows[watch.workflow].name, watch.state.as_str())
        });
        let exposed = self.protection().into_iter().filter(|view| view.protected != Some(true));
        let exposed =
            exposed.map(|view| format!("{} is not known to be protected: {}", view.cluster, view.why));
        let mut omitted: Vec<String> = open.chain(owed).chain(waiting).chain(exposed).collect();
        omitted.extend(self.disarmed().map(|_| "Role changes are disarmed".to_owned()));
        omitted.extend(self.senses.self_check.blind().map(|_| "This site is blind".to_owned()));
        let differing = self.site_views().into_iter().filter(|site| !site.same_config);
        omitted.extend(differing.map(|site| format!("The site {} runs another configuration", site.name)));
        omitted
    }
}
