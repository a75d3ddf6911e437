//! The standing of each region in one service.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::sync::Arc;

use pointsman_base::{Health, Index as _, Prefix, RegionId, ServiceId};
use pointsman_config::{Service, SwitchedBy};
use pointsman_decide::Daemon;
use pointsman_region::{Audience, Choice, Eligibility, Offer, Rule};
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
        let (setup, choice) = (daemon.setup(), daemon.traffic().choice(id)?);
        let service = daemon.aliases().filled(id).unwrap_or(&setup.config.services[id]);
        let offer = |region| Offer::of(service, region);
        let outcomes = choice.outcomes.iter().map(|outcome| {
            (outcome.rule, outcome.pick.answerable(service.answers.keys().copied(), &offer).shares())
        });
        let outcomes: Vec<_> = outcomes.collect();
        let regions = service.regions.iter().map(|&region| {
            let unused = state_without_clients(service, eligibility(daemon, id, region));
            let standings =
                outcomes.iter().map(|(rule, shares)| match shares.iter().find(|it| it.0 == region) {
                    Some(&(_, share)) => {
                        Standing { state: State::Serving, share, all_down: *rule == Rule::AllDown }
                    }
                    None if *rule == Rule::UnknownDial => Standing::without_clients(State::Unknown),
                    None => Standing::without_clients(unused),
                });
            ShownRegion {
                name: Arc::clone(setup.config.regions.name(region)),
                standings: standings.collect(),
                addresses: addresses(daemon, service, choice, region),
            }
        });
        let audience = Arc::clone(&setup.audiences[id.position()]);
        Some(Self { audience, classes: choice.classes.clone(), regions: regions.collect() })
    }

    pub(super) fn answer(&self, question: &Question<'_>) -> Result<Standing, Missing> {
        let region = self.regions.iter().find(|it| *it.name == *question.region).ok_or(Missing::Region)?;
        let standing = match question.client {
            Some(client) => {
                let class = self.audience.class_of(&Prefix::host(client)).number;
                region.standings[self.classes.get(usize::from(class)).map_or(0, |at| usize::from(*at))]
            }
            None => region.for_any_client(),
        };
        question.address.map_or(Ok(standing), |address| region.of_address(standing, address))
    }

    /// All regions, for any client.
    pub fn view(&self) -> ServiceView {
        let regions = self.regions.iter().map(|region| {
            let standing = region.for_any_client();
            let used = region.addresses.iter().filter(|it| it.weight > 0 && standing.state == State::Serving);
            (region.name.to_string(), RegionView { standing, addresses: used.map(|it| it.address).collect() })
        });
        ServiceView { regions: regions.collect() }
    }
}

impl ShownRegion {
    /// The largest share in any class of clients. The sizes of the classes are unknown, so there is no average.
    fn for_any_client(&self) -> Standing {
        let largest = self.standings.iter().max_by(|one, other| one.share.total_cmp(&other.share));
        *largest.expect("a choice has at least one outcome")
    }

    /// Divides the region's share among the addresses of one family.
    fn of_address(&self, region: Standing, address: IpAddr) -> Result<Standing, Missing> {
        let own = self.addresses.iter().find(|it| it.address == address).ok_or(Missing::Address)?;
        Ok(match region.state {
            State::Serving if own.weight > 0 => {
                let family = self.addresses.iter().filter(|it| it.address.is_ipv4() == address.is_ipv4());
                let total: f64 = family.map(|it| f64::from(it.weight)).sum();
                Standing { share: region.share * f64::from(own.weight) / total, ..region }
            }
            State::Serving | State::Idle if own.has_failed => Standing::without_clients(State::Down),
            State::Serving | State::Idle => Standing::without_clients(State::Idle),
            State::Down | State::Unknown => region,
        })
    }
}

/// A pool that drains have taken below its minimum counts as unreachable, but its connections may finish.
fn eligibility(daemon: &Daemon, service: ServiceId, region: RegionId) -> Option<&Eligibility> {
    let traffic = daemon.traffic();
    let is_drained = daemon.setup().config.services[service].pools.get(&region).is_some_and(|pool| {
        traffic.pool(pool.id).is_some_and(|it| it.is_short())
            && daemon.senses().pools[pool.id].failed.is_empty()
    });
    if is_drained { traffic.eligibility_of(region) } else { traffic.place_of(service, region) }
}

fn state_without_clients(service: &Service, region: Option<&Eligibility>) -> State {
    let is_unfit =
        region.is_some_and(|it| it.quarantined || (it.known.is_some_and(Health::is_bad) && !it.forced));
    // Where a workflow has taken a service away, an open connection may lead to the old writer.
    if is_unfit || service.switched_by == SwitchedBy::Workflow { State::Down } else { State::Idle }
}

fn addresses(daemon: &Daemon, service: &Service, choice: &Choice, region: RegionId) -> Vec<ShownAddress> {
    let Some(pool) = service.pools.get(&region) else {
        let sets = [RecordType::A, RecordType::AAAA].map(|rtype| service.answers.get(&region)?.set(rtype));
        let all = sets.into_iter().flatten().flatten().filter_map(|rdata| pointsman_table::address(rdata));
        return all.map(|address| ShownAddress { address, weight: 1, has_failed: false }).collect();
    };
    let mut answered = choice.addresses.members(pool).peekable();
    let each = pool.members.iter().map(|member| ShownAddress {
        address: member.address,
        weight: answered.next_if(|it| it.address == member.address).map_or(0, |it| it.weight),
        has_failed: daemon.senses().pools[pool.id].failed.contains(&member.address),
    });
    each.collect()
}
