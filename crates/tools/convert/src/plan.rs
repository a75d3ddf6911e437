//! What a resource of gdnsd answers, as a policy over regions.
//!
//! A region represents one unit of gdnsd's decisions: a pool, an address, or a datacenter with one
//! address per family. If everything is down, gdnsd answers as if everything were up. Each policy
//! therefore ends with a *last resort*: the same regions without checks.

use super::admin_state::Override;
use super::pool::Pool;
use super::target::Target;

/// A region, and what it answers.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Place {
    /// The preferred name of the region.
    pub name: String,
    /// The name of the merged region, if this place is merged with others (see [`as_one`]).
    pub group: String,
    /// A prefix for the name, used if another resource has a different place of the same name.
    pub resource: String,
    pub checks: Checks,
    /// Latitude and longitude, for policies that select by distance.
    pub location: Option<(String, String)>,
    pub answers: Vec<Target>,
    /// The pool that checks the addresses in `answers`.
    pub pool: Option<Box<Pool>>,
    /// The state that `admin_state` forces. Places that differ in it become separate regions, so
    /// that an override affects only the resources that it affects in gdnsd.
    pub forced: Option<Override>,
}

/// The checks that determine a region's health.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct Checks {
    /// All of these must pass.
    pub own: Vec<String>,
    /// For each of these, enough must pass.
    pub shared: Vec<Quorum>,
}

/// Weighted checks of several addresses, and the minimum total weight that must pass.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct Quorum {
    pub checks: Vec<(u64, String)>,
    pub needed: u64,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Plan {
    Place(Place),
    /// The first that is up.
    First(Vec<Plan>),
    /// All that are up.
    All(Vec<Plan>),
    /// One part, by weighted random choice.
    Weighted(Vec<(u64, Plan)>),
    /// The nearest that is up.
    Nearest(Vec<Place>),
    /// By client location: rules, each with its condition in YAML, and the default.
    Geo(Vec<(String, Plan)>, Box<Plan>),
}

/// What a service answers if no region of its policy is up.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum AllDown {
    ServeFirst,
    ServeAll,
}

/// How many records of one type a region can give, and the default `answer_at_most` of a pool.
pub const RECORDS_MAX: usize = 32;
/// The highest weight in a policy of Pointsman.
pub const WEIGHT_MAX: u64 = 1_000_000;

impl Place {
    fn is_always_up(&self) -> bool {
        self.checks == Checks::default()
            && self.pool.is_none()
            && !self.forced.is_some_and(|forced| forced.is_down)
    }

    fn unchecked(&self) -> Self {
        if self.is_always_up() {
            self.clone()
        } else {
            Self {
                name: format!("{}.unchecked", self.name),
                checks: Checks::default(),
                pool: None,
                forced: None,
                ..self.clone()
            }
        }
    }

    /// The pool, if a single region without checks cannot give its answers.
    pub fn large_or_weighted_pool(&self) -> Option<&Pool> {
        self.pool
            .as_deref()
            .filter(|pool| pool.is_weighted || pool.largest_family() > RECORDS_MAX)
    }

    /// The answers of this place as if all its addresses were up.
    fn last_resort(&self) -> Plan {
        let Some(pool) = self.large_or_weighted_pool() else {
            return Plan::Place(self.unchecked());
        };

        let part = |number: usize, answers: Vec<Target>| {
            Plan::Place(Self {
                name: format!("{}.{number}.unchecked", self.name),
                answers,
                ..self.unchecked()
            })
        };

        if !pool.is_weighted {
            let chunks = (1..).zip(self.answers.chunks(RECORDS_MAX));
            return Plan::All(
                chunks
                    .map(|(number, chunk)| part(number, chunk.to_vec()))
                    .collect(),
            );
        }

        let parts = (1..)
            .zip(pool.weighted_answers())
            .map(|(number, (weight, addresses))| {
                (
                    weight,
                    part(number, addresses.into_iter().map(Target::Address).collect()),
                )
            });
        Plan::weighted(parts.collect())
    }
}

/// Merges places without checks that are always answered together into one place.
pub fn as_one(plans: Vec<Plan>) -> Plan {
    let places = plans.iter().map(|plan| match plan {
        Plan::Place(place) if place.is_always_up() => Some(place),
        _ => None,
    });
    match places.collect::<Option<Vec<_>>>().as_deref() {
        Some([first, .., last]) if first.group == last.group && plans.len() <= RECORDS_MAX => {
            let suffix = if first.name.ends_with(".unchecked") {
                ".unchecked"
            } else {
                ""
            };
            let mut answers: Vec<Target> = Vec::new();
            for target in plans
                .iter()
                .flat_map(Plan::places)
                .flat_map(|place| &place.answers)
            {
                if !answers.contains(target) {
                    answers.push(target.clone());
                }
            }

            Plan::Place(Place {
                name: format!("{}{suffix}", first.group),
                answers,
                ..(*first).clone()
            })
        }
        _ => Plan::All(plans),
    }
}

impl Plan {
    /// A failover to the first part that is up. Geo rules are moved outside the failover: inside
    /// it, a client whose rule has no healthy region would fall through to other rules instead of
    /// the next part. `None` if several parts have rules.
    pub fn first(mut parts: Vec<Self>) -> Option<Self> {
        if parts.len() == 1 {
            return parts.pop();
        }
        let Some(at) = parts.iter().position(|part| matches!(part, Self::Geo(..))) else {
            return Some(Self::First(parts));
        };
        let Self::Geo(rules, default) = parts[at].clone() else {
            return None;
        };

        let in_place = |plan: Self| {
            let mut parts = parts.clone();
            parts[at] = plan;
            let has_more = parts.iter().any(|part| matches!(part, Self::Geo(..)));
            (!has_more).then_some(Self::First(parts))
        };
        let rules = rules
            .into_iter()
            .map(|(who, plan)| Some((who, in_place(plan)?)));
        Some(Self::Geo(
            rules.collect::<Option<_>>()?,
            Box::new(in_place(*default)?),
        ))
    }

    /// A weighted choice, with the weights scaled down to the limit if necessary.
    pub fn weighted(parts: Vec<(u64, Self)>) -> Self {
        let divisor = parts
            .iter()
            .map(|(weight, _)| weight.div_ceil(WEIGHT_MAX))
            .max()
            .unwrap_or(1);
        Self::Weighted(
            parts
                .into_iter()
                .map(|(weight, part)| (weight.div_ceil(divisor), part))
                .collect(),
        )
    }

    /// All places, some of them more than once.
    pub fn places(&self) -> Vec<&Place> {
        match self {
            Self::Place(place) => vec![place],
            Self::First(parts) | Self::All(parts) => parts.iter().flat_map(Self::places).collect(),
            Self::Weighted(parts) => parts.iter().flat_map(|(_, part)| part.places()).collect(),
            Self::Nearest(places) => places.iter().collect(),
            Self::Geo(rules, default) => rules
                .iter()
                .map(|(_, plan)| plan)
                .chain([&**default])
                .flat_map(Self::places)
                .collect(),
        }
    }

    /// Sets the forced state of all places.
    pub fn force(&mut self, forced: Override) {
        match self {
            Self::Place(place) => place.forced = Some(forced),
            Self::First(parts) | Self::All(parts) => {
                parts.iter_mut().for_each(|part| part.force(forced));
            }
            Self::Weighted(parts) => parts.iter_mut().for_each(|(_, part)| part.force(forced)),
            Self::Nearest(places) => places
                .iter_mut()
                .for_each(|place| place.forced = Some(forced)),
            Self::Geo(rules, default) => {
                rules.iter_mut().for_each(|(_, plan)| plan.force(forced));
                default.force(forced);
            }
        }
    }

    /// Whether the plan has an answer even if all checks fail.
    fn always_answers(&self) -> bool {
        match self {
            Self::Place(place) => place.is_always_up(),
            Self::First(parts) | Self::All(parts) => parts.iter().any(Self::always_answers),
            Self::Weighted(parts) => parts.iter().any(|(_, part)| part.always_answers()),
            Self::Nearest(places) => places.iter().any(|place| place.is_always_up()),
            Self::Geo(rules, default) => {
                default.always_answers() && rules.iter().all(|(_, plan)| plan.always_answers())
            }
        }
    }

    /// What gdnsd answers if everything is down: the first choice, as if it were up.
    pub fn last_resort(&self) -> Self {
        match self {
            Self::Place(place) => place.last_resort(),
            Self::First(parts) => parts
                .first()
                .map_or_else(|| self.clone(), Self::last_resort),
            Self::All(parts) => as_one(parts.iter().map(Self::last_resort).collect()),
            Self::Weighted(parts) => Self::Weighted(
                parts
                    .iter()
                    .map(|(weight, part)| (*weight, part.last_resort()))
                    .collect(),
            ),
            Self::Nearest(places) => Self::Nearest(places.iter().map(Place::unchecked).collect()),
            Self::Geo(rules, default) => {
                let rules = rules
                    .iter()
                    .map(|(who, plan)| (who.clone(), plan.last_resort()));
                Self::Geo(rules.collect(), Box::new(default.last_resort()))
            }
        }
    }

    /// The policy with its last resort at the end, for each kind of client.
    pub fn with_last_resort(self) -> Self {
        if self.always_answers() {
            return self;
        }
        match self {
            Self::Geo(rules, default) => {
                let rules = rules
                    .into_iter()
                    .map(|(who, plan)| (who, plan.with_last_resort()));
                Self::Geo(rules.collect(), Box::new(default.with_last_resort()))
            }
            Self::First(mut parts) => {
                let last = Self::First(parts.clone()).last_resort();
                parts.push(last);
                Self::First(parts)
            }
            plan => {
                let last = plan.last_resort();
                Self::First(vec![plan, last])
            }
        }
    }

    /// Returns the final policy and its `all_down`. The policy needs no last resort if `all_down`
    /// has the same effect.
    pub fn finished(self) -> (Self, AllDown) {
        match self {
            Self::All(ref parts) if parts.iter().all(|part| matches!(part, Self::Place(_))) => {
                (self, AllDown::ServeAll)
            }
            plan if plan.serves_first() => (plan, AllDown::ServeFirst),
            plan => (plan.with_last_resort(), AllDown::ServeFirst),
        }
    }

    /// Whether the first place in order of preference is the last resort, for every kind of client.
    fn serves_first(&self) -> bool {
        match self {
            Self::Place(_) | Self::Nearest(_) => true,
            Self::First(parts) => matches!(parts.first(), Some(Self::Place(_))),
            // A client whose rule has no healthy region falls through to the next rules. That is
            // harmless only if all rules have the same places.
            Self::Geo(rules, default) => {
                let set = |plan: &Self| {
                    let mut names: Vec<_> = plan
                        .places()
                        .iter()
                        .map(|place| place.name.clone())
                        .collect();
                    names.sort();
                    names.dedup();
                    names
                };

                let all = set(default);
                default.serves_first()
                    && rules
                        .iter()
                        .all(|(_, plan)| plan.serves_first() && set(plan) == all)
            }
            Self::All(_) | Self::Weighted(_) => false,
        }
    }
}
