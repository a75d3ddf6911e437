//! Keeps a changed policy from making a move that `dial` would refuse.
//!
//! The [`Assignment`] of each service that a workflow switches is stored under its DNS names, so it
//! survives a renaming. A policy with another first choice asks for a move. The service stays until
//! the guards can judge that move, and they judge it once: otherwise a later change of health would
//! move the service.
//!
//! Sites must not send clients to different writers, and they reload at different times. So the
//! leader shares its assignments, and a site with the same assignment waits for the leader's
//! verdict.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Index as _, Now, ServiceId};
use pointsman_config::{Config, SwitchedBy};
use pointsman_policy::Assignment;
use pointsman_routing::{AssignmentCondition, Setup, names_of};
use pointsman_store_protocol::StateKey;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::situation::Situation;
use crate::storage::Storage;

/// Assignments are shared a few at a time, so that no order waits behind thousands of them.
const ASSIGNMENTS_PER_WRITE: usize = 32;

/// What is stored for one DNS name.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct StoredAssignment {
    #[serde(rename = "home")]
    assignment: Assignment,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    refused: Option<RefusedMove>,
}

#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
struct RefusedMove {
    to: Assignment,
    why: String,
}

/// A move that a policy asks for, and that has not happened.
#[derive(Debug)]
pub(crate) struct Move {
    pub from: Assignment,
    pub to: Assignment,
    /// Why the guards have refused it; `None` until they have judged it.
    pub refusal: Option<String>,
}

/// The assignments of all services.
#[derive(Debug, Default)]
pub struct Assignments {
    by_name: BTreeMap<String, StoredAssignment>,
    moves: BTreeMap<ServiceId, Move>,
    /// `moves` belongs to the present setup.
    is_reviewed: bool,
    /// The names that the leader has yet to compare with the shared state.
    unshared: BTreeSet<String>,
    /// The epoch in which this site has shared its assignments last.
    shared_in: Option<u64>,
}

impl Assignments {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let assignments = state
            .iter()
            .filter_map(|(key, value)| match StateKey::parse(key) {
                StateKey::Assignment(name) => {
                    Some((name.to_owned(), StoredAssignment::deserialize(value).ok()?))
                }
                _ => None,
            });
        Self {
            by_name: assignments.collect(),
            ..Self::default()
        }
    }

    /// The state keys and values from which [`Self::restored`] restores the assignments.
    pub(crate) fn state(&self) -> impl Iterator<Item = (String, Value)> {
        self.by_name.iter().map(|(name, stored)| {
            (
                StateKey::Assignment(name).to_string(),
                serde_json::json!(stored),
            )
        })
    }

    /// Notes that the policies, or the classes of clients, may have changed.
    pub(crate) fn reconfigured(&mut self) {
        self.is_reviewed = false;
        self.moves.clear();
    }

    /// Finds the moves that a new setup asks for. Returns whether the setup was new.
    pub(crate) fn review(&mut self, setup: &Setup, storage: &mut Storage) -> bool {
        if std::mem::replace(&mut self.is_reviewed, true) {
            return false;
        }

        let config = &*setup.config;
        for (id, service) in config.services.iter() {
            if service.switched_by == SwitchedBy::Health {
                if !self.by_name.is_empty() {
                    self.store(config, id, None, storage);
                }
                continue;
            }

            let to = Assignment::of(setup.audiences[id.position()].trees(), &config.regions);
            let stored = self.of(config, id).cloned();
            let stored = stored.or_else(|| {
                names_of(config, id)
                    .iter()
                    .find_map(|name| storage.sites()?.value(StateKey::Assignment(name)))
            });
            let entry = match stored.filter(|it| {
                it.assignment != to && it.assignment.is_usable(service, &config.regions)
            }) {
                Some(StoredAssignment {
                    assignment,
                    refused,
                }) => {
                    let refused = refused.filter(|refused| refused.to == to);
                    let refusal = refused.as_ref().map(|refused| refused.why.clone());
                    self.moves.insert(
                        id,
                        Move {
                            from: assignment.clone(),
                            to,
                            refusal,
                        },
                    );
                    StoredAssignment {
                        assignment,
                        refused,
                    }
                }
                None => StoredAssignment {
                    assignment: to,
                    refused: None,
                },
            };

            self.store(config, id, Some(&entry), storage);
        }

        true
    }

    /// The new entries of the services whose moves can be judged now.
    pub(crate) fn verdicts(
        &self,
        view: Situation<'_>,
        now: Now,
    ) -> Vec<(ServiceId, StoredAssignment)> {
        let config = &*view.setup.config;
        let verdicts = self
            .open_moves(view)
            .filter_map(|(id, Move { from, to, refusal })| {
                let moved = || {
                    Some((
                        id,
                        StoredAssignment {
                            assignment: to.clone(),
                            refused: None,
                        },
                    ))
                };

                match shared_entry(view, id) {
                    Some(of_leader) if of_leader.assignment == *to => return moved(),
                    _ if refusal.is_some() => return None,
                    Some(StoredAssignment {
                        refused: Some(refused),
                        ..
                    }) if refused.to == *to => {
                        return Some((
                            id,
                            StoredAssignment {
                                assignment: from.clone(),
                                refused: Some(refused),
                            },
                        ));
                    }
                    _ if awaits_leader(view, id, from) => return None,
                    _ => {}
                }

                let gaining: Vec<_> = to
                    .gains(from)
                    .filter_map(|name| config.regions.id(name))
                    .collect();
                let mut blockers = gaining
                    .iter()
                    .flat_map(|region| view.against_gain(id, *region, now));
                let Some(blocker) = blockers.next() else {
                    return moved();
                };

                let refused = Some(RefusedMove {
                    to: to.clone(),
                    why: blocker.why,
                });
                let is_final = gaining.iter().all(|region| view.has_measured(id, *region));
                is_final.then(|| {
                    (
                        id,
                        StoredAssignment {
                            assignment: from.clone(),
                            refused,
                        },
                    )
                })
            });
        verdicts.collect()
    }

    /// Applies one of [`Self::verdicts`].
    pub(crate) fn settle(
        &mut self,
        config: &Config,
        id: ServiceId,
        entry: &StoredAssignment,
        storage: &mut Storage,
    ) {
        match entry.refused.as_ref().zip(self.moves.get_mut(&id)) {
            Some((refused, asked)) => asked.refusal = Some(refused.why.clone()),
            None => drop(self.moves.remove(&id)),
        }
        self.store(config, id, Some(entry), storage);
    }

    /// The services that do not follow their policy, and where they stay.
    pub(crate) fn staying(&self) -> BTreeMap<ServiceId, Assignment> {
        self.moves
            .iter()
            .map(|(id, asked)| (*id, asked.from.clone()))
            .collect()
    }

    /// At the leader, queues some of the entries that the other sites lack.
    pub(crate) fn share(&mut self, storage: &mut Storage) {
        let epoch = storage.epoch();
        let Some(sites) = storage.leader_mut() else {
            return;
        };

        while sites.outbox().state().len() < ASSIGNMENTS_PER_WRITE {
            if self.shared_in.replace(epoch) != Some(epoch) {
                self.unshared.extend(self.by_name.keys().cloned());
            }
            let Some(name) = self.unshared.pop_first() else {
                break;
            };
            sites.share(StateKey::Assignment(&name), self.by_name.get(&name));
        }
    }

    /// The moves of services without a dial.
    pub(crate) fn open_moves(
        &self,
        view: Situation<'_>,
    ) -> impl Iterator<Item = (ServiceId, &Move)> {
        let moves = self.moves.iter().map(|(id, asked)| (*id, asked));
        moves.filter(move |(id, _)| view.traffic.dial(*id).is_none())
    }

    fn of(&self, config: &Config, id: ServiceId) -> Option<&StoredAssignment> {
        names_of(config, id)
            .iter()
            .find_map(|name| self.by_name.get(name))
    }

    fn store(
        &mut self,
        config: &Config,
        id: ServiceId,
        entry: Option<&StoredAssignment>,
        storage: &mut Storage,
    ) {
        for name in names_of(config, id) {
            if self.by_name.get(&name) == entry {
                continue;
            }

            storage.set_local(StateKey::Assignment(&name), entry);
            match entry {
                Some(entry) => self.by_name.insert(name.clone(), entry.clone()),
                None => self.by_name.remove(&name),
            };

            self.unshared.insert(name);
        }
    }

    /// By DNS name, the services that a changed policy cannot move freely.
    pub(crate) fn conditions(
        &self,
        view: Situation<'_>,
        now: Now,
    ) -> BTreeMap<String, AssignmentCondition> {
        let config = &*view.setup.config;
        let mut conditions = BTreeMap::new();

        // Thousands of services may have the same databases and no checks of their own.
        let mut known = BTreeMap::new();
        for (id, service) in config.services.iter() {
            let is_free =
                service.switched_by == SwitchedBy::Workflow && view.traffic.dial(id).is_none();
            let Some(stored) = is_free.then(|| self.of(config, id)).flatten() else {
                continue;
            };

            let own = (!service.layers.is_empty() || !service.aliases.is_empty()).then_some(id);
            let (allowed, standbys) =
                known
                    .entry((own, view.clusters_of(id)))
                    .or_insert_with_key(|(_, clusters)| {
                        let name = |region| config.regions.name(region).to_string();
                        let allowed = config
                            .regions
                            .ids()
                            .filter(|it| view.against_gain(id, *it, now).is_empty());
                        let standbys = config.regions.ids().filter_map(|region| {
                            Some((
                                name(region),
                                clusters
                                    .iter()
                                    .find_map(|it| view.takes_no_writes(*it, region))?,
                            ))
                        });
                        (
                            allowed.map(name).collect::<Vec<_>>(),
                            standbys.collect::<BTreeMap<_, _>>(),
                        )
                    });
            let condition = AssignmentCondition {
                assignment: stored.assignment.clone(),
                allowed: if awaits_leader(view, id, &stored.assignment) {
                    Vec::new()
                } else {
                    allowed.clone()
                },
                standbys: standbys.clone(),
                refused: stored.refused.as_ref().map(|refused| refused.to.clone()),
                shared: shared_entry(view, id).map(|entry| entry.assignment),
            };
            if condition.allowed.len() < config.regions.len() || condition.refused.is_some() {
                conditions.extend(
                    names_of(config, id)
                        .into_iter()
                        .map(|name| (name, condition.clone())),
                );
            }
        }

        conditions
    }
}

fn shared_entry(view: Situation<'_>, id: ServiceId) -> Option<StoredAssignment> {
    view.sites?.value::<StoredAssignment>(StateKey::Assignment(
        names_of(&view.setup.config, id).first()?,
    ))
}

/// Whether another site decides when a service leaves this assignment.
pub(crate) fn awaits_leader(view: Situation<'_>, id: ServiceId, assignment: &Assignment) -> bool {
    view.sites.is_some_and(|sites| !sites.leads())
        && shared_entry(view, id).is_some_and(|it| it.assignment == *assignment)
}
