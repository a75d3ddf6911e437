//! The links between the hosts, and TCP connections over them.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::time::Duration;

use fastrand::Rng;
use pointsman_base::Mono;

use super::layout::{Conditions, EU, Layout, REGIONS, SITES, US};
use super::{Event, Installation};

/// TCP's first retransmission timeout, which doubles after each failure.
const FIRST_BACKOFF: Duration = Duration::from_millis(200);
/// A sender gives up once the timeout has grown beyond this.
const BACKOFF_MAX: Duration = Duration::from_secs(60);
/// The delay between two hosts in one place.
const LOCAL_DELAY: Duration = Duration::from_micros(300);
/// Two regions, three sites that may be elsewhere, and the clients.
const PLACES: usize = 6;

/// A host.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Node {
    /// The host of a site's daemon.
    Site(usize),
    /// The member of etcd beside a site.
    Etcd(usize),
    /// The host of a region's database server and its guard.
    Database(usize),
    /// The application in a region.
    Web(usize),
    /// The customers.
    Clients,
}

impl fmt::Display for Node {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Site(site) => f.write_str(SITES[*site]),
            Self::Etcd(site) => write!(f, "etcd at {}", SITES[*site]),
            Self::Database(region) => write!(f, "the database host in {}", REGIONS[*region]),
            Self::Web(region) => write!(f, "the application in {}", REGIONS[*region]),
            Self::Clients => f.write_str("the clients"),
        }
    }
}

impl Node {
    /// The region that the host is in.
    pub fn region(self, layout: Layout) -> Option<usize> {
        match self {
            Self::Database(region) | Self::Web(region) => Some(region),
            Self::Site(site) | Self::Etcd(site) => [EU, US]
                .into_iter()
                .find(|region| layout.site_in(*region) == Some(site)),
            Self::Clients => None,
        }
    }

    fn place(self, layout: Layout) -> usize {
        match (self.region(layout), self) {
            (Some(region), _) => region,
            (None, Self::Site(site) | Self::Etcd(site)) => REGIONS.len() + site,
            (None, _) => PLACES - 1,
        }
    }
}

/// One direction of a connection.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(super) struct Pipe {
    pub connection: u64,
    pub from: Node,
    pub to: Node,
}

impl Pipe {
    pub fn reversed(self) -> Self {
        Self {
            from: self.to,
            to: self.from,
            ..self
        }
    }
}

pub(super) struct Network {
    /// The delay in one direction, between each pair of places.
    delays: [[Duration; PLACES]; PLACES],
    /// The messages that wait for a retransmission.
    blocked: BTreeMap<Pipe, VecDeque<Event>>,
    last_connection: u64,
}

impl Network {
    pub fn new(conditions: &Conditions, rng: &mut Rng) -> Self {
        let longest = conditions.round_trip / 2;
        let mut delays = [[LOCAL_DELAY; PLACES]; PLACES];
        for (one, other) in (0..PLACES).flat_map(|one| (0..one).map(move |other| (one, other))) {
            let share = if (other, one) == (EU, US) {
                1.0
            } else {
                0.2 + 0.8 * rng.f64()
            };
            delays[one][other] = longest.mul_f64(share);
            delays[other][one] = delays[one][other];
        }
        Self {
            delays,
            blocked: BTreeMap::new(),
            last_connection: 0,
        }
    }

    pub fn new_connection(&mut self, from: Node, to: Node) -> Pipe {
        self.last_connection += 1;
        Pipe {
            connection: self.last_connection,
            from,
            to,
        }
    }

    /// A host that loses power forgets its connections.
    pub fn forget(&mut self, node: Node) {
        self.blocked
            .retain(|pipe, _| pipe.from != node && pipe.to != node);
    }
}

impl Installation {
    /// Whether packets travel in one direction.
    fn is_open_from(&self, from: Node, to: Node) -> bool {
        let layout = self.conditions.layout;
        self.is_up(from)
            && self.is_up(to)
            && !self
                .active_faults()
                .any(|fault| fault.blocks(from, to, layout))
    }

    /// Whether two hosts can talk to each other.
    pub fn are_linked(&self, one: Node, other: Node) -> bool {
        self.is_open_from(one, other) && self.is_open_from(other, one)
    }

    pub(super) fn delay(&self, from: Node, to: Node) -> Duration {
        let layout = self.conditions.layout;
        self.network.delays[from.place(layout)][to.place(layout)]
    }

    /// Delivers a message after those that were sent before it. While the link is down, TCP sends
    /// it again at growing intervals, so it can arrive long after its sender has given up.
    pub(super) fn send(&mut self, pipe: Pipe, arrive: impl FnOnce(&mut Self) + 'static) {
        if let Some(waiting) = self.network.blocked.get_mut(&pipe) {
            waiting.push_back(Box::new(arrive));
        } else if self.is_open_from(pipe.from, pipe.to) {
            self.at(self.arrival(pipe), arrive);
        } else {
            self.network
                .blocked
                .insert(pipe, VecDeque::from([Box::new(arrive) as Event]));
            self.plan_retransmission(pipe, FIRST_BACKOFF + self.delay(pipe.from, pipe.to) * 2);
        }
    }

    fn arrival(&self, pipe: Pipe) -> Mono {
        self.now + self.delay(pipe.from, pipe.to)
    }

    fn plan_retransmission(&mut self, pipe: Pipe, backoff: Duration) {
        self.after(backoff, move |it| {
            if it.is_open_from(pipe.from, pipe.to) {
                for message in it.network.blocked.remove(&pipe).unwrap_or_default() {
                    it.at(it.arrival(pipe), message);
                }
            } else if backoff > BACKOFF_MAX {
                it.network.blocked.remove(&pipe);
            } else {
                it.plan_retransmission(pipe, backoff * 2);
            }
        });
    }
}
