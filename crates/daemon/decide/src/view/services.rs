//! Services and their answers, as shown to operators.

use pointsman_base::RegionId;
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::{Choice, Pick, Reason, share};
use serde::{Deserialize, Serialize};

use super::{PartView, PlaceView, PoolView};
use crate::AliasView;

/// The state of one service.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ServiceView {
    /// Name of the service.
    pub name: String,
    /// The DNS names that it answers.
    pub names: Vec<String>,
    /// Whether health or a workflow moves its traffic.
    pub switched_by: SwitchedBy,
    /// The regions that it answers, with their shares; without shares, all are answered together.
    pub answers: Vec<(String, Option<u32>)>,
    /// The rule that decided.
    pub rule: String,
    /// For how long a cache may keep the answer, in seconds.
    pub ttl: u32,
    /// Why each region is answered or not.
    pub regions: Vec<Reason>,
    /// The policy, as the configuration writes it.
    #[serde(default)]
    pub policy: String,
    /// The client that gets this answer; `None`: clients about whom nothing is known.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub client: Option<ClientView>,
    /// The different answers for other classes of clients.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub elsewhere: Vec<ElsewhereView>,
    /// The health of regions by the service's own layers, if it has some.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub places: Vec<PlaceView>,
    /// The regions in which it has a pool or a drain of its own.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parts: Vec<PartView>,
    /// Its pools with all their addresses. Set only if a single service was asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pools: Vec<PoolView>,
    /// Its alias targets. Set only if a single service was asked for.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub aliases: Vec<AliasView>,
    /// Why this site is blind, so that answers stay as they are. Set only if a single service was
    /// asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub blind: Option<String>,
    /// Who decides on its regions, if there are several sites. Set only if a single service was
    /// asked for.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub decided_by: Option<String>,
}

/// A client, as a service's policy sees it.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ClientView {
    /// Address prefix of the client.
    pub network: String,
    /// What the geo data and network lists say about it.
    pub known: String,
    /// How the policy got to its regions, step by step.
    pub branch: Vec<String>,
    /// The number of address bits that the decision depends on: the ECS scope for resolvers (RFC
    /// 7871).
    pub scope: u8,
}

/// An answer for other classes of clients.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ElsewhereView {
    /// The regions with their shares; without shares, all are answered together.
    pub answers: Vec<(String, Option<u32>)>,
    /// How many classes of clients get this answer.
    pub classes: usize,
}

/// A service that a changed policy has not moved, because `dial` would refuse that move.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct StayingService {
    /// Its name.
    pub service: String,
    /// Where its clients are.
    pub regions: Vec<String>,
    /// Where its policy would send them.
    pub preferred: Vec<String>,
    /// Why the move was not made.
    pub why: String,
    /// The command that makes the move.
    pub command: String,
}

/// Services in one unfit region that have the same outlook.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct Stranded {
    /// The region.
    pub region: String,
    /// The services.
    pub services: Vec<String>,
    /// Whether a failover is coming, and when.
    pub outlook: String,
    /// Commands that move the first of these services; empty if a workflow is under way, or if
    /// guards would refuse them.
    pub commands: Vec<String>,
}

/// The answers that other classes of clients get, if they differ from the answer for `class`.
pub fn elsewhere(config: &Config, choice: Option<&Choice>, class: u16) -> Vec<ElsewhereView> {
    let Some(choice) = choice else {
        return Vec::new();
    };

    let outcome_of_class = choice.outcome(class);
    let mut views = Vec::new();
    for (position, outcome) in choice.outcomes.iter().enumerate() {
        if Some(outcome) == outcome_of_class {
            continue;
        }

        // `Choice::classes` has the position of the outcome of each class.
        let classes = choice
            .classes
            .iter()
            .filter(|outcome_position| usize::from(**outcome_position) == position)
            .count();
        views.push(ElsewhereView {
            answers: shares(config, &outcome.pick),
            classes,
        });
    }

    views
}

/// The regions that a class of clients gets, with their shares; without shares, all are answered
/// together.
pub fn answers(config: &Config, choice: Option<&Choice>, class: u16) -> Vec<(String, Option<u32>)> {
    let outcome = choice.and_then(|choice| choice.outcome(class));
    outcome.map_or_else(Vec::new, |outcome| shares(config, &outcome.pick))
}

fn shares(config: &Config, pick: &Pick) -> Vec<(String, Option<u32>)> {
    let name = |region: RegionId| config.regions.name(region).to_string();
    match pick {
        Pick::One(shares) => shares
            .iter()
            .map(|(region, share)| (name(*region), Some(*share)))
            .collect(),
        pick => pick
            .regions()
            .into_iter()
            .map(|region| (name(region), share(pick, region)))
            .collect(),
    }
}
