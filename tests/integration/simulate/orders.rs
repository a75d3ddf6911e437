//! The operators: their orders, the replies that they got, and the orders that must be in effect at
//! the end.

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use pointsman_base::{Mono, Timestamp};
use pointsman_decide::{
    AcceptedKind, EvenIf, Order, OrderGuard, OrderKind, Refused, RefusedKind, Reply,
};
use pointsman_policy::OverrideKind;

use super::layout::{Layout, SERVICES, WORKFLOWS};

/// An operator's order, with durations instead of times.
#[derive(Clone, PartialEq, Debug)]
pub enum Say {
    Override(OverrideKind, String, Duration),
    Release(String),
    Dial(String, String, Option<Duration>),
    Undial(String),
    Off(Duration),
    On,
    Run(String, String, String),
}

impl fmt::Display for Say {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Override(kind, region, span) => {
                write!(f, "{} {region} for {span:?}", kind.as_str())
            }
            Self::Release(region) => write!(f, "release {region}"),
            Self::Dial(service, region, span) => {
                write!(f, "dial {service} to {region} for {span:?}")
            }
            Self::Undial(service) => write!(f, "undial {service}"),
            Self::Off(span) => write!(f, "automation off for {span:?}"),
            Self::On => write!(f, "automation on"),
            Self::Run(workflow, from, to) => write!(f, "run {workflow} from {from} to {to}"),
        }
    }
}

impl Say {
    pub fn random(rng: &mut Rng, layout: &Layout) -> Self {
        let region = layout.regions[rng.usize(..layout.regions.len())].clone();
        let service = SERVICES[rng.usize(..SERVICES.len())].to_owned();
        let span = Duration::from_secs([20, 60, 3600, 36_000][rng.usize(..4)]);
        match rng.u8(0..12) {
            0..4 => {
                let kind =
                    [OverrideKind::Drain, OverrideKind::Force, OverrideKind::Hold][rng.usize(..3)];
                Self::Override(kind, region, span)
            }
            4 | 5 => Self::Release(region),
            6 | 7 => {
                let ends = service != "ledger" && rng.bool();
                Self::Dial(service, region, ends.then_some(span))
            }
            8 => Self::Undial(service),
            9 => Self::Off(span.min(Duration::from_secs(60))),
            10 => Self::On,
            _ => {
                let to = layout
                    .regions
                    .iter()
                    .find(|other| **other != region)
                    .expect("there are two");
                Self::Run(WORKFLOWS[rng.usize(..2)].to_owned(), region, to.clone())
            }
        }
    }

    fn what(&self, now: Timestamp) -> OrderKind {
        let ends = |span: Duration| now.saturating_add(span).expect("it is near");
        let even_if = EvenIf::default();
        match self.clone() {
            Self::Override(kind, region, span) => OrderKind::Override {
                region,
                kind,
                expires: ends(span),
                even_if_empty: false,
                even_if_overloaded: false,
            },
            Self::Release(region) => OrderKind::Release { region },
            Self::Dial(service, region, span) => OrderKind::Dial {
                service,
                shares: [(region, 100)].into(),
                expires: span.map(ends),
                even_if,
            },
            Self::Undial(service) => OrderKind::ReleaseDial { service },
            Self::Off(span) => OrderKind::AutomationOff {
                expires: ends(span),
            },
            Self::On => OrderKind::AutomationOn,
            Self::Run(workflow, from, to) => OrderKind::Run {
                workflow,
                activate: Some(to),
                deactivate: from,
                parameters: Default::default(),
                even_if,
            },
        }
    }

    /// The subject that the order sets or ends; `None` if the order changes no lasting state.
    fn subject(&self) -> Option<String> {
        match self {
            Self::Override(_, region, _) | Self::Release(region) => {
                Some(format!("override of {region}"))
            }
            Self::Dial(service, ..) | Self::Undial(service) => Some(format!("dial of {service}")),
            Self::Off(_) | Self::On => Some("automation".to_owned()),
            Self::Run(..) => None,
        }
    }

    /// The time until the order expires; `None` if it ends another order.
    fn lasts(&self) -> Option<Duration> {
        match self {
            Self::Override(_, _, span) | Self::Off(span) | Self::Dial(_, _, Some(span)) => {
                Some(*span)
            }
            Self::Dial(_, _, None) => Some(Duration::MAX),
            Self::Release(_) | Self::Undial(_) | Self::On | Self::Run(..) => None,
        }
    }
}

/// An order that was given.
#[derive(Debug)]
struct Given {
    say: Say,
    at: Mono,
    /// When the order expires; `None` if it ends another order.
    until: Option<Mono>,
    answered: Option<(Mono, Reply)>,
    /// The order may be lost, because an operator was notified of the loss or chose it.
    excused: bool,
}

impl Given {
    /// Whether this order certainly came before the other one.
    fn precedes(&self, other: &Given) -> bool {
        self.is_confirmed()
            && !other.excused
            && self.answered.as_ref().is_some_and(|(at, _)| *at < other.at)
    }

    /// Whether the order is in effect at all sites, and stored.
    fn is_confirmed(&self) -> bool {
        let output = self
            .answered
            .as_ref()
            .and_then(|(_, output)| output.as_ref().ok());
        output.is_some_and(|output| output.kind == AcceptedKind::Stored)
    }

    /// Whether the reply promised to keep the order, though perhaps at one site only.
    fn is_promised(&self) -> bool {
        let output = self
            .answered
            .as_ref()
            .and_then(|(_, output)| output.as_ref().ok());
        output.is_some_and(|output| output.kind != AcceptedKind::NotStored)
    }

    fn is_refused(&self) -> bool {
        matches!(&self.answered, Some((_, Err(why))) if !is_in_doubt(why))
    }
}

/// All orders that were given, by their number.
#[derive(Debug, Default)]
pub struct Orders {
    given: BTreeMap<usize, Given>,
}

impl Orders {
    /// Records an order, and issues it under the operator name `opN`, which identifies it later.
    pub fn give(&mut self, say: &Say, even_if: bool, at: Mono, wall: Timestamp) -> (usize, Order) {
        let number = self.given.len();
        let until = say.lasts().map(|span| at + span);
        self.given.insert(
            number,
            Given {
                say: say.clone(),
                at,
                until,
                answered: None,
                excused: false,
            },
        );
        let mut what = say.what(wall);
        if even_if {
            what = OrderGuard::ALL
                .into_iter()
                .fold(what, OrderKind::overriding);
        }

        (
            number,
            Order {
                owner: format!("op{number}"),
                reason: "as the seed wants".to_owned(),
                what,
            },
        )
    }

    pub fn answered(&mut self, number: usize, output: Reply, at: Mono) {
        if let Some(given) = self.given.get_mut(&number) {
            given.answered.get_or_insert((at, output));
        }
    }

    /// The channel was notified that an order lost a conflict. The notice names that order first.
    pub fn was_dropped(&mut self, notice: &str) {
        let loser = notice
            .split(' ')
            .find_map(|word| word.strip_prefix("op")?.parse().ok());
        loser
            .and_then(|number| self.given.get_mut(&number))
            .into_iter()
            .for_each(|given| given.excused = true);
    }

    /// Limit "Lost store": the orders so far may be lost with the history that they belong to.
    pub fn excuse_all(&mut self) {
        self.given
            .values_mut()
            .for_each(|given| given.excused = true);
    }

    /// Limit "Lost store": an order that only one site has is lost with that site's disk.
    pub fn excuse_local(&mut self) {
        self.given
            .values_mut()
            .for_each(|given| given.excused |= given.is_promised() && !given.is_confirmed());
    }

    /// Whether the operator got a refusal for this order.
    pub fn was_refused(&self, owner: &str) -> Option<&str> {
        let number: usize = owner.strip_prefix("op")?.parse().ok()?;
        match &self.given.get(&number)?.answered {
            Some((_, Err(why))) if !is_in_doubt(why) => Some(&why.message),
            _ => None,
        }
    }

    /// How many orders were confirmed.
    pub fn confirmed(&self) -> usize {
        self.given
            .values()
            .filter(|given| given.is_confirmed())
            .count()
    }

    /// Compares the orders in effect, by subject and owner, with the orders that were given.
    /// Returns the differences that cannot be explained. `clocks_lied`: clocks were wrong, so
    /// expiry times are unknown.
    pub fn unexplained(
        &self,
        in_force: &BTreeMap<String, String>,
        now: Mono,
        clocks_lied: bool,
    ) -> Option<String> {
        // Sites learn of the end of an order with a short delay.
        let is_over = |given: &Given| {
            given
                .until
                .is_some_and(|until| until <= now || (clocks_lied && until < Mono(Duration::MAX)))
        };
        let lately = |given: &Given| {
            given
                .until
                .is_some_and(|until| now.since(until) < Duration::from_secs(5))
        };
        for (subject, owner) in in_force {
            // A workflow's dial names the execution.
            let Some(number) = owner
                .strip_prefix("op")
                .and_then(|number| number.parse::<usize>().ok())
            else {
                continue;
            };

            let given = &self.given[&number];
            if is_over(given) && !lately(given) && !clocks_lied {
                return Some(format!(
                    "{subject}: op{number} ({}) is in force after its end",
                    given.say
                ));
            }

            if given.is_refused() {
                return Some(format!(
                    "{subject}: op{number} ({}) was refused, and is in force",
                    given.say
                ));
            }

            let later = self
                .about(subject)
                .find(|(_, other)| other.is_confirmed() && given.precedes(other));
            if let Some((later, other)) = later {
                return Some(format!(
                    "{subject}: op{number} ({}) is in force, though op{later} ({}) came after it",
                    given.say, other.say
                ));
            }
        }

        for (number, given) in &self.given {
            let Some(subject) = given
                .say
                .subject()
                .filter(|subject| !in_force.contains_key(subject))
            else {
                continue;
            };

            if given.until.is_none() || is_over(given) || !given.is_promised() || given.excused {
                continue;
            }

            let replaced = self.about(&subject).any(|(other, by)| {
                other != *number
                    && !by.is_refused()
                    && (!given.is_confirmed() || !by.precedes(given) || by.excused)
            });
            if !replaced {
                return Some(format!(
                    "{subject}: op{number} ({}) was confirmed, and is forgotten",
                    given.say
                ));
            }
        }

        None
    }

    fn about<'a>(&'a self, subject: &'a str) -> impl Iterator<Item = (usize, &'a Given)> {
        let about = self
            .given
            .iter()
            .filter(move |(_, given)| given.say.subject().as_deref() == Some(subject));
        about.map(|(number, given)| (*number, given))
    }
}

fn is_in_doubt(refused: &Refused) -> bool {
    refused.kind == RefusedKind::OutcomeUnknown
}
