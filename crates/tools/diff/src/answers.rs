//! Finds the names of services that get other answers, now and with each region lost.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Index as _, ServiceId};
use pointsman_config::{Config, Service};
use pointsman_decide::{Setup, TrafficConditions};
use pointsman_policy::Choice;
use pointsman_wire::Name;
use serde::{Deserialize, Serialize};

use super::answer::ClientAnswer;
use super::clients::{ByClass, Clients, Groups};
use super::routing::{Dials, Situation};

/// Names for which some clients get another answer.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct AnswerChange {
    /// The region whose loss reveals the change; `None`: it applies at once. A change that applies
    /// at once is not repeated for the regions whose loss leaves it as it is.
    pub if_lost: Option<String>,
    /// The service that has the names afterwards, or else the one that had them.
    pub service: String,
    /// The DNS names.
    pub names: Vec<String>,
    /// `None`: all clients.
    pub clients: Option<Clients>,
    /// The answer under the old configuration.
    pub before: ClientAnswer,
    /// The answer under the new configuration.
    pub after: ClientAnswer,
}

/// What answers a name under one configuration.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Source<'a> {
    Service(ServiceId),
    Zone(&'a Name),
}

/// The answers of a name by class of clients.
pub(crate) struct Answers {
    distinct: Vec<ClientAnswer>,
    /// Positions in `distinct`; empty if there is only one answer.
    classes: Vec<u16>,
}

impl Answers {
    fn of(setup: &Setup, situation: &Situation<'_>, source: Source<'_>) -> Self {
        match source {
            Source::Zone(name) => Self {
                distinct: vec![ClientAnswer::of_zone(&setup.image, name)],
                classes: Vec::new(),
            },
            Source::Service(id) => Self::of_choice(
                &setup.config,
                &setup.config.services[id],
                situation.choice(id),
            ),
        }
    }

    pub(crate) fn of_choice(config: &Config, service: &Service, choice: Choice) -> Self {
        let distinct = choice
            .outcomes
            .iter()
            .map(|it| ClientAnswer::of_pick(config, service, &choice.addresses, &it.pick));
        Self {
            distinct: distinct.collect(),
            classes: choice.classes,
        }
    }

    fn position(&self, class: u16) -> usize {
        self.classes
            .get(usize::from(class))
            .map_or(0, |position| usize::from(*position))
    }

    fn of_class(&self, class: u16) -> &ClientAnswer {
        &self.distinct[self.position(class)]
    }
}

pub(crate) fn changes(
    old: &Setup,
    new: &Setup,
    conditions: &TrafficConditions,
    groups: &Groups<'_>,
) -> Vec<AnswerChange> {
    let setups = [old, new];
    let dials = Dials::new(&old.config, conditions);
    let situations = |lost: Option<&str>| setups.map(|setup| Situation::new(setup, &dials, lost));
    let regions: BTreeSet<&str> = setups
        .iter()
        .flat_map(|setup| setup.config.regions.names())
        .collect();
    let losses: BTreeMap<&str, _> = regions
        .into_iter()
        .map(|name| (name, situations(Some(name))))
        .collect();
    let present = situations(None);

    let mut changes = Vec::new();
    for (sources, names) in names_by_source(setups) {
        let services = [0, 1].map(|side| match sources[side] {
            Source::Service(id) => Some((setups[side], id)),
            Source::Zone(_) => None,
        });
        if let [Some((_, before)), Some((_, id))] = services
            && new.is_service_unchanged(id, old, before)
        {
            continue;
        }

        let Some((owner, id)) = services[1].or(services[0]) else {
            continue;
        };

        let classes = groups
            .by_class(services.map(|it| it.map(|(setup, id)| &*setup.audiences[id.position()])));
        let answers = |at: &[Situation<'_>; 2]| {
            [0, 1].map(|side| Answers::of(setups[side], &at[side], sources[side]))
        };
        let now = answers(&present);
        let mut report = |lost: Option<&str>, then: &[Answers; 2]| {
            let is_repeated = |class: [u16; 2]| {
                let as_now = |side: usize| {
                    then[side]
                        .of_class(class[side])
                        .is_like(now[side].of_class(class[side]))
                };
                lost.is_some() && as_now(0) && as_now(1)
            };

            let found = differences(&classes, then, is_repeated);
            changes.extend(
                found
                    .into_iter()
                    .map(|(clients, [before, after])| AnswerChange {
                        if_lost: lost.map(str::to_owned),
                        service: owner.config.services.name(id).to_string(),
                        names: names.iter().map(ToString::to_string).collect(),
                        clients,
                        before,
                        after,
                    }),
            );
        };

        report(None, &now);
        let used = services.iter().flatten().flat_map(|(setup, id)| {
            setup.config.services[*id]
                .regions
                .iter()
                .map(|region| &**setup.config.regions.name(*region))
        });
        for region in used.collect::<BTreeSet<_>>() {
            report(Some(region), &answers(&losses[region]));
        }
    }

    changes.sort_by(|a, b| a.if_lost.cmp(&b.if_lost));
    changes
}

/// Each pair of answers that differ, with the clients that get it; `None` stands for all clients.
pub(crate) fn differences(
    classes: &ByClass,
    answers: &[Answers; 2],
    is_ignored: impl Fn([u16; 2]) -> bool,
) -> Vec<(Option<Clients>, [ClientAnswer; 2])> {
    let mut found: BTreeMap<[usize; 2], Vec<&Clients>> = BTreeMap::new();
    for (class, clients) in classes {
        if !answers[0]
            .of_class(class[0])
            .is_like(answers[1].of_class(class[1]))
            && !is_ignored(*class)
        {
            found
                .entry([0, 1].map(|side| answers[side].position(class[side])))
                .or_default()
                .push(clients);
        }
    }

    let pairs = found.into_iter().map(|(positions, clients)| {
        let pair = [0, 1].map(|side| answers[side].distinct[positions[side]].clone());
        (
            (clients.len() < classes.len()).then(|| merged(&clients)),
            pair,
        )
    });
    pairs.collect()
}

/// The names that a service has in either configuration, by what answers them in each.
fn names_by_source(setups: [&Setup; 2]) -> BTreeMap<[Source<'_>; 2], BTreeSet<&Name>> {
    let services = setups
        .into_iter()
        .flat_map(|setup| setup.config.services.values());
    let mut names: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for (name, _) in services.flat_map(|service| &service.names) {
        let sources = setups.map(|setup| {
            setup
                .service_of(name)
                .map_or(Source::Zone(name), Source::Service)
        });
        names.entry(sources).or_default().insert(name);
    }

    names
}

fn merged(groups: &[&Clients]) -> Clients {
    let mut all = Clients::default();
    groups.iter().for_each(|clients| all.add(clients));
    all
}
