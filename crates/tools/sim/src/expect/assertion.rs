//! Assertions, and how they are checked against the history of a simulation.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::time::Duration;

use pointsman_base::{
    Diagnostics, Health, Index as _, Prefix, RegionId, ServiceId, SourceSpan, rounded_up_span,
    show_span,
};
use pointsman_config::{Config, Service};
use pointsman_policy::{Choice, PoolAddresses};
use pointsman_wire::RecordType;

use crate::predict::{Played, Track, WorkflowState};

/// A fact that must hold at every moment from `from` to `until`.
pub(super) struct Assertion {
    pub fact: Fact,
    pub from: Duration,
    /// `None`: to the end of the simulation.
    pub until: Option<Duration>,
    pub place: SourceSpan,
}

pub(super) enum Fact {
    /// Without a client, the answers of all clients together.
    Answers {
        service: ServiceId,
        client: Option<Prefix>,
        expected: Answers,
    },
    Region(RegionId, Health),
    /// The workflow's position in the setup.
    Workflow(usize, Progress),
}

#[derive(PartialEq)]
pub(super) enum Answers {
    Regions(BTreeSet<RegionId>),
    Addresses(BTreeSet<IpAddr>),
}

impl Answers {
    /// What these regions answer, in the terms of `self`: as regions, or as addresses of the
    /// families that it has.
    pub fn like(&self, service: &Service, regions: &[RegionId], pools: &PoolAddresses) -> Self {
        let Self::Addresses(expected) = self else {
            return Self::Regions(regions.iter().copied().collect());
        };

        let is_compared =
            |address: &IpAddr| expected.iter().any(|it| it.is_ipv4() == address.is_ipv4());
        let answered = regions.iter().flat_map(|region| -> Vec<IpAddr> {
            match service.pools.get(region) {
                Some(pool) => pools.members(pool).map(|member| member.address).collect(),
                None => addresses(service, std::slice::from_ref(region)).collect(),
            }
        });
        Self::Addresses(answered.filter(is_compared).collect())
    }

    fn describe(&self, config: &Config) -> String {
        let each: Vec<_> = match self {
            Self::Regions(regions) => regions
                .iter()
                .map(|id| config.regions.name(*id).to_string())
                .collect(),
            Self::Addresses(addresses) => addresses.iter().map(ToString::to_string).collect(),
        };
        format!("[{}]", each.join(", "))
    }
}

/// The addresses that a service has in these regions.
pub(super) fn addresses<'a>(
    service: &'a Service,
    regions: &'a [RegionId],
) -> impl Iterator<Item = IpAddr> + 'a {
    let records = regions
        .iter()
        .filter_map(|region| service.answers.get(region));
    let sets = records
        .flat_map(|records| [RecordType::A, RecordType::AAAA].map(|rtype| records.set(rtype)));
    sets.flatten().flatten().filter_map(|rdata| {
        let v4 = <[u8; 4]>::try_from(&**rdata).map(IpAddr::from);
        v4.or_else(|_| <[u8; 16]>::try_from(&**rdata).map(IpAddr::from))
            .ok()
    })
}

/// What an assertion can say about a workflow.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Progress {
    NotStarted,
    Blocked,
    Started,
    WaitingForApproval,
    Succeeded,
}

impl Progress {
    pub const ALL: [Self; 5] = [
        Self::NotStarted,
        Self::Blocked,
        Self::Started,
        Self::WaitingForApproval,
        Self::Succeeded,
    ];

    pub fn as_str(self) -> &'static str {
        match self {
            Self::NotStarted => "not_started",
            Self::Blocked => "blocked",
            Self::Started => "started",
            Self::WaitingForApproval => "waiting_for_approval",
            Self::Succeeded => "succeeded",
        }
    }

    fn includes(self, state: WorkflowState) -> bool {
        match self {
            Self::NotStarted => !state.has_started(),
            Self::Blocked => state == WorkflowState::Blocked,
            Self::Started => state.has_started(),
            Self::WaitingForApproval => state == WorkflowState::WaitingForApproval,
            Self::Succeeded => state == WorkflowState::Succeeded,
        }
    }
}

impl Assertion {
    /// Adds an error to `failures` if the assertion fails, or to `errors` if it cannot be checked.
    pub fn check(&self, played: &Played, failures: &mut Diagnostics, errors: &mut Diagnostics) {
        let setup = played.daemon().setup();
        let history = &played.history;
        let config = &*setup.config;
        let (expected, found) = match &self.fact {
            Fact::Answers {
                service: id,
                client,
                expected,
            } => {
                let name = config.services.name(*id);
                let service = &config.services[*id];
                let is_in_view = |client| {
                    let mut names = service.names.iter().map(|(name, _)| name.to_string());
                    let explain = |name: String| {
                        pointsman_report::explain(
                            played.daemon(),
                            &name,
                            Some(client),
                            played.simulation.now,
                        )
                    };

                    names.any(|name| explain(name).is_some_and(|view| view.policy.is_empty()))
                };

                if client.as_ref().is_some_and(is_in_view) {
                    errors.error(
                        &self.place,
                        format!(
                            "a view answers a name of {name} for this client, whatever is lost"
                        ),
                    );
                    return;
                }

                let class = client
                    .as_ref()
                    .map(|client| setup.audiences[id.position()].class_of(client).number);
                let judge = |choice: &Choice| {
                    let outcome = class.and_then(|class| choice.outcome(class));
                    let regions = outcome.map_or_else(|| choice.regions(), |it| it.pick.regions());
                    let found = expected.like(service, &regions, &choice.addresses);
                    (found == *expected, found.describe(config))
                };
                let to = client
                    .as_ref()
                    .map(|client| format!(" to {client}"))
                    .unwrap_or_default();
                (
                    format!("{name} answers {}{to}", expected.describe(config)),
                    self.violation(&history.services[*id], judge),
                )
            }
            Fact::Region(id, expected) => (
                format!("{} is {}", config.regions.name(*id), expected.as_str()),
                self.violation(&history.regions[*id], |health| {
                    (health == expected, health.as_str().to_owned())
                }),
            ),
            Fact::Workflow(position, expected) => {
                let (track, why) = &history.workflows[*position];
                let found = self.violation(track, |state| {
                    (expected.includes(*state), state.as_str().to_owned())
                });
                let why = if why.is_empty() {
                    String::new()
                } else {
                    format!(" ({why})")
                };
                (
                    format!(
                        "{} is {}",
                        setup.workflows[*position].name,
                        expected.as_str()
                    ),
                    found.map(|found| found + &why),
                )
            }
        };

        if let Some(found) = found {
            let within =
                (!self.from.is_zero()).then(|| format!(" within {}", show_span(self.from)));
            let until = self
                .until
                .map(|until| format!(" until {}", show_span(until)));
            let when: String = within.into_iter().chain(until).collect();
            failures
                .error(&self.place, format!("expected that {expected}{when}"))
                .help(format!("what happened: {found}"));
        }
    }

    /// All values with their times if one of them breaks the assertion. `judge` says whether a
    /// value is as expected, and describes it.
    fn violation<T: PartialEq>(
        &self,
        track: &Track<T>,
        judge: impl Fn(&T) -> (bool, String),
    ) -> Option<String> {
        let mut relevant = track.spans().filter(|(start, end, _)| {
            end.is_none_or(|end| end > self.from) && self.until.is_none_or(|until| *start <= until)
        });
        if relevant.all(|(_, _, value)| judge(value).0) {
            return None;
        }

        let mut values: Vec<_> = track
            .spans()
            .map(|(start, _, value)| (start, judge(value).1))
            .collect();
        values.dedup_by(|later, earlier| later.1 == earlier.1);
        let each =
            values
                .iter()
                .enumerate()
                .map(|(nth, (start, value))| match (nth, values.len()) {
                    (0, 1) => format!("{value} throughout"),
                    (0, _) => format!("{value} at first"),
                    _ => format!("{value} after {}", rounded_up_span(*start)),
                });
        Some(each.collect::<Vec<_>>().join(", "))
    }
}
