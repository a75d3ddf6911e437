//! The standing of each region in one service.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Health, Index as _, Prefix, RegionId, ServiceId};
use pointsman_config::{Service, SwitchedBy};
use pointsman_decide::Daemon;
use pointsman_policy::{Audience, Choice, Eligibility, Offer, Rule};
use pointsman_wire::RecordType;
use serde::Serialize;

use super::{Missing, Question, Standing, State};

/// One published service.
#[derive(Debug)]
pub struct ShownService {
    audience: Arc<Audience>,
    /// See [`Choice::classes`].
    classes: Vec<u16>,
    regions: Vec<ShownRegion>,
}

#[derive(Debug)]
struct ShownRegion {
    name: Arc<str>,
    /// One for each of [`Choice::outcomes`].
    standings: Vec<Standing>,
    addresses: Vec<ShownAddress>,
}

#[derive(Debug)]
struct ShownAddress {
    address: IpAddr,
    /// 0 if its pool has withdrawn it.
    weight: u32,
    /// It has failed without a drain. A server that stops gracefully fails its check while requests
    /// still finish.
    has_failed: bool,
}

/// A service as the HTTP routes show it.
#[derive(PartialEq, Debug, Serialize)]
pub struct ServiceView {
    regions: BTreeMap<String, RegionView>,
}

#[derive(PartialEq, Debug, Serialize)]
struct RegionView {
    #[serde(flatten)]
    standing: Standing,
    /// The addresses that get clients.
    addresses: Vec<IpAddr>,
}

impl ShownService {
    pub(super) fn of(daemon: &Daemon, id: ServiceId) -> Option<Self> {
        let setup = daemon.setup();
        let choice = daemon.traffic().choice(id)?;
        let service = daemon
            .aliases()
            .filled(id)
            .unwrap_or(&setup.config.services[id]);
        let offer = |region| Offer::of(service, region);
        let outcomes = choice.outcomes.iter().map(|outcome| {
            (
                outcome.rule,
                outcome
                    .pick
                    .answerable(service.answers.keys().copied(), &offer)
                    .shares(),
            )
        });
        let outcomes: Vec<_> = outcomes.collect();
        let regions = service.regions.iter().map(|&region| {
            let unused = state_without_clients(service, eligibility(daemon, id, region));
            let standings = outcomes.iter().map(|(rule, shares)| {
                match shares.iter().find(|it| it.0 == region) {
                    Some(&(_, share)) => Standing {
                        state: State::Serving,
                        share,
                        percent: percent(share),
                        all_down: *rule == Rule::AllDown,
                    },
                    None if may_have_clients(*rule, region) => {
                        Standing::without_clients(State::Unknown)
                    }
                    None => Standing::without_clients(unused),
                }
            });
            ShownRegion {
                name: Arc::clone(setup.config.regions.name(region)),
                standings: standings.collect(),
                addresses: addresses(daemon, service, choice, region),
            }
        });
        let audience = Arc::clone(&setup.audiences[id.position()]);
        Some(Self {
            audience,
            classes: choice.classes.clone(),
            regions: regions.collect(),
        })
    }

    pub(super) fn answer(&self, question: &Question<'_>) -> Result<Standing, Missing> {
        let region = self
            .regions
            .iter()
            .find(|it| *it.name == *question.region)
            .ok_or(Missing::Region)?;
        let class = question
            .client
            .map(|client| self.audience.class_of(&Prefix::host(client)).number);
        let outcome = class.map(|class| {
            self.classes
                .get(usize::from(class))
                .map_or(0, |at| usize::from(*at))
        });
        let standing =
            |it: &ShownRegion| outcome.map_or_else(|| it.for_any_client(), |at| it.standings[at]);
        let Some(address) = question.address else {
            return Ok(standing(region));
        };

        let share = standing(region).share;
        let mut own = region.of_address(standing(region), address)?;
        let larger = self
            .regions
            .iter()
            .map(|it| (it, standing(it).share))
            .filter(|(_, other)| *other > share);
        if let Some((largest, its_share)) = larger.max_by(|one, other| one.1.total_cmp(&other.1))
            && own.state == State::Serving
        {
            let rounded = largest
                .fractions(address)
                .map(|(_, it)| percent(its_share * it))
                .reduce(|sum, it| sum + it);
            own.percent = region.apportion(
                share * rounded.map_or(100.0, |sum| f64::from(sum) / its_share),
                address,
            );
        }

        Ok(own)
    }

    /// All regions, for any client.
    pub fn view(&self) -> ServiceView {
        let regions = self.regions.iter().map(|region| {
            let standing = region.for_any_client();
            let used = region
                .addresses
                .iter()
                .filter(|it| it.weight > 0 && standing.state == State::Serving);
            (
                region.name.to_string(),
                RegionView {
                    standing,
                    addresses: used.map(|it| it.address).collect(),
                },
            )
        });
        ServiceView {
            regions: regions.collect(),
        }
    }
}

impl ShownRegion {
    /// The largest share in any class of clients. The sizes of the classes are unknown, so there is
    /// no average.
    fn for_any_client(&self) -> Standing {
        let largest = self
            .standings
            .iter()
            .max_by(|one, other| one.share.total_cmp(&other.share));
        *largest.expect("a choice has at least one outcome")
    }

    /// The answered addresses of the same family as this one, each with its fraction of the
    /// region's clients.
    fn fractions(&self, like: IpAddr) -> impl Iterator<Item = (IpAddr, f64)> {
        let family = self
            .addresses
            .iter()
            .filter(move |it| it.address.is_ipv4() == like.is_ipv4() && it.weight > 0);
        let total: f64 = family.clone().map(|it| f64::from(it.weight)).sum();
        family.map(move |it| (it.address, f64::from(it.weight) / total))
    }

    /// An address's part of some percentage points. Rounding each part separately would multiply a
    /// small share.
    fn apportion(&self, points: f64, address: IpAddr) -> u32 {
        let whole = |fraction: f64| (points.round().max(1.0) * fraction).round() as u32;
        let mut before = 0.0;
        for (other, fraction) in self.fractions(address) {
            if other == address {
                return whole(before + fraction) - whole(before);
            }
            before += fraction;
        }

        0
    }

    /// Divides the region's share among the addresses of one family.
    fn of_address(&self, region: Standing, address: IpAddr) -> Result<Standing, Missing> {
        let own = self
            .addresses
            .iter()
            .find(|it| it.address == address)
            .ok_or(Missing::Address)?;
        Ok(match region.state {
            State::Serving if own.weight > 0 => {
                let share = region.share
                    * self
                        .fractions(address)
                        .find(|it| it.0 == address)
                        .map_or(0.0, |it| it.1);
                Standing {
                    share,
                    percent: percent(share),
                    ..region
                }
            }
            State::Serving | State::Idle if own.has_failed => {
                Standing::without_clients(State::Down)
            }
            State::Serving | State::Idle => Standing::without_clients(State::Idle),
            State::Down | State::Unknown => region,
        })
    }
}

/// Whether other sites may answer with a region, for all that this site knows.
fn may_have_clients(rule: Rule, region: RegionId) -> bool {
    match rule {
        Rule::UnknownDial => true,
        Rule::OutdatedDial { writer } => region == writer,
        Rule::Isolated { home } => region != home,
        Rule::Dial { .. } | Rule::Stays | Rule::Policy { .. } | Rule::AllDown => false,
    }
}

/// A pool that drains have taken below its minimum counts as unreachable, but its connections may
/// finish.
fn eligibility(daemon: &Daemon, service: ServiceId, region: RegionId) -> Option<&Eligibility> {
    let traffic = daemon.traffic();
    let is_by_drains = daemon.setup().config.services[service]
        .pools
        .get(&region)
        .is_some_and(|pool| {
            traffic.pool(pool.id).is_some_and(|it| it.is_short())
                && daemon.health_tracker().pools[pool.id]
                    .failed
                    .iter()
                    .all(|it| traffic.is_address_drained(pool, *it))
        });
    if is_by_drains {
        traffic.eligibility_of(region)
    } else {
        traffic.eligibility_for(service, region)
    }
}

fn percent(share: f64) -> u32 {
    (share * 100.0).round().max(1.0) as u32
}

fn state_without_clients(service: &Service, region: Option<&Eligibility>) -> State {
    let is_unfit = region
        .is_some_and(|it| it.quarantined || (it.known.is_some_and(Health::is_bad) && !it.forced));
    // Where a workflow has taken a service away, an open connection may lead to the old writer.
    if is_unfit || service.switched_by == SwitchedBy::Workflow {
        State::Down
    } else {
        State::Idle
    }
}

fn addresses(
    daemon: &Daemon,
    service: &Service,
    choice: &Choice,
    region: RegionId,
) -> Vec<ShownAddress> {
    let Some(pool) = service.pools.get(&region) else {
        let sets =
            [RecordType::A, RecordType::AAAA].map(|rtype| service.answers.get(&region)?.set(rtype));
        let all = sets
            .into_iter()
            .flatten()
            .flatten()
            .filter_map(|rdata| pointsman_table::address(rdata));
        return all
            .map(|address| ShownAddress {
                address,
                weight: 1,
                has_failed: false,
            })
            .collect();
    };

    let mut answered = choice.addresses.members(pool).peekable();
    let each = pool.members.iter().map(|member| ShownAddress {
        address: member.address,
        weight: answered
            .next_if(|it| it.address == member.address)
            .map_or(0, |it| it.weight),
        has_failed: daemon.health_tracker().pools[pool.id]
            .failed
            .contains(&member.address)
            && !daemon.traffic().is_address_drained(pool, member.address),
    });
    each.collect()
}
