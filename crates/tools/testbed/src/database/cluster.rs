//! The servers of one database, the network between them, and their guards.

use std::time::Duration;

use pointsman_promotion::DemotionToken;

use super::log::{Change, Entry, Product, SERVERS_MAX};
use super::server::{Connection, Power, Server};

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Region {
    /// The daemon cannot reach it.
    pub is_hidden: bool,
    /// Servers of other regions cannot reach it.
    pub is_isolated: bool,
    /// Its guards stop any server that accepts writes.
    pub is_barred: bool,
}

/// The `Cluster` object of a server under CloudNativePG.
#[derive(Clone, Debug, Default)]
pub(crate) struct Object {
    pub primary: usize,
    pub source: usize,
    /// Its API server does not answer, and its operator does nothing.
    pub is_away: bool,
    pub generation: u32,
    pub is_demoting: bool,
    pub demotion_token: Option<DemotionToken>,
    pub promotion_token: Option<String>,
}

impl Object {
    pub fn declare(&mut self, primary: usize, source: usize) {
        *self = Self {
            primary,
            source,
            generation: self.generation + 1,
            promotion_token: None,
            ..self.clone()
        };
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Cluster {
    pub product: Product,
    pub servers: Vec<Server>,
    pub regions: Vec<Region>,
    /// Under an operator, one for each server, and each region has one server. Otherwise empty.
    pub objects: Vec<Object>,
    pub has_guards: bool,
    /// MySQL: the configuration says `read_only = ON`.
    pub starts_read_only: bool,
    /// The time since the beginning, in units of `tick`.
    pub now: u64,
    pub tick: Duration,
    /// After this time without a message a standby closes its connection.
    pub stream_timeout: Duration,
    /// The last number that an entry or a replication ID has got.
    last_id: u32,
}

impl Cluster {
    /// A healthy cluster, whose writer is server 0.
    pub fn new(rng: &mut fastrand::Rng) -> Self {
        let others = [Product::Mysql, Product::Mariadb, Product::Valkey];
        let product = if rng.bool() {
            Product::Postgres
        } else {
            others[rng.usize(..3)]
        };
        let regions = [2, 2, 3, 3, 3, 4, 5][rng.usize(..7)];
        let mut places: Vec<usize> = (0..regions).collect();
        if rng.bool() {
            places.extend((0..rng.usize(1..=3)).map(|_| rng.usize(..regions)));
        }

        places.truncate(SERVERS_MAX);
        places.sort_unstable();
        let servers = places.iter().enumerate().map(|(at, region)| {
            let source = (at > 0).then(|| {
                if rng.u32(..5) == 0 {
                    rng.usize(..at)
                } else {
                    0
                }
            });
            Server::new(product, *region, source)
        });
        Self {
            product,
            servers: servers.collect(),
            regions: vec![Region::default(); regions],
            objects: Vec::new(),
            has_guards: rng.u32(..5) == 0 && product != Product::Valkey,
            starts_read_only: product == Product::Mysql || rng.bool(),
            now: 0,
            tick: Duration::from_secs(1),
            stream_timeout: Duration::from_secs(8),
            last_id: 0,
        }
    }

    /// The same under CloudNativePG.
    pub fn with_operator(rng: &mut fastrand::Rng) -> Self {
        let regions = rng.usize(2..=3);
        Self {
            product: Product::Postgres,
            servers: (0..regions)
                .map(|at| Server::new(Product::Postgres, at, (at > 0).then_some(0)))
                .collect(),
            regions: vec![Region::default(); regions],
            objects: vec![Object::default(); regions],
            has_guards: false,
            ..Self::new(rng)
        }
    }

    /// A writer in the first region, and a standby in each other one. Time is counted in
    /// milliseconds.
    pub fn one_in_each_region(product: Product, regions: usize, stream_timeout: Duration) -> Self {
        let servers = (0..regions).map(|at| Server::new(product, at, (at > 0).then_some(0)));
        Self {
            product,
            servers: servers.collect(),
            regions: vec![Region::default(); regions],
            objects: Vec::new(),
            has_guards: false,
            starts_read_only: product.has_gtids(),
            now: 0,
            tick: Duration::from_millis(1),
            stream_timeout,
            last_id: 0,
        }
    }

    pub fn all(&self) -> std::ops::Range<usize> {
        0..self.servers.len()
    }

    /// Whether the daemon and its agents get an answer.
    pub fn answers(&self, server: usize) -> bool {
        self.servers[server].is_running() && !self.regions[self.servers[server].region].is_hidden
    }

    pub fn writers(&self) -> Vec<usize> {
        self.all()
            .filter(|at| self.servers[*at].accepts_writes())
            .collect()
    }

    pub fn are_linked(&self, one: usize, other: usize) -> bool {
        let one = self.servers[one].region;
        let other = self.servers[other].region;
        one == other || !(self.regions[one].is_isolated || self.regions[other].is_isolated)
    }

    /// Whether a server is a standby with a source, and has nothing in its log but the beginning of
    /// the writer's.
    pub fn has_prefix_of(&self, at: usize, writer: usize) -> bool {
        let server = &self.servers[at];
        server.source.is_some()
            && server.log.common_entries(&self.servers[writer].log) == server.log.len()
    }

    pub fn next_id(&mut self) -> u32 {
        self.last_id += 1;
        self.last_id
    }

    /// Appends to the log of a primary.
    pub fn write(&mut self, at: usize, change: Change) {
        let id = self.next_id();
        let server = &mut self.servers[at];

        // Entries differ in length, so that diverged logs rarely end at the same position.
        let size = if self.product.has_gtids() {
            1
        } else {
            80 + u64::from(id * 29 % 41)
        };
        let gtid = (at, server.log.next_gtid(self.product, at));
        server.log.push(Entry {
            id,
            change,
            gtid,
            size,
            at: self.now,
        });
        server.replayed = server.log.len();
    }

    /// Ends a standby's replication. MySQL and Valkey stay read-only.
    pub fn promote(&mut self, at: usize) {
        let server = &mut self.servers[at];
        server.source = None;
        server.connection = None;
        server.replayed = server.log.len();
        server.is_paused = false;
        server.is_filtered = false;
        server.is_detached = false;
        server.retired_by = None;
        if self.product == Product::Postgres {
            server.forked_at = Some(server.log.end().position);
            self.write(at, Change::Timeline);
        }
    }

    /// Ends the fence of MySQL or Valkey.
    pub fn make_writable(&mut self, at: usize) {
        if std::mem::take(&mut self.servers[at].is_read_only) && self.product == Product::Valkey {
            self.begin_stream(at);
        }
    }

    /// Lets applications write at a primary, as an operator does.
    pub fn open(&mut self, at: usize) {
        self.make_writable(at);
        if !self.servers[at].is_open() {
            self.write(at, Change::Login);
        }
    }

    pub fn start(&mut self, at: usize) {
        let server = &mut self.servers[at];
        if !server.is_running() {
            server.power = Power::Running;
            server.resumed_at = server.log.end().position;
            match self.product {
                Product::Valkey => self.load_append_only_file(at),
                _ => server.is_read_only = self.starts_read_only || !server.is_primary(),
            }
            self.follow_declaration(at);
            self.run_guards();
        }
    }

    /// Sets a server up to follow another one, and keeps its data.
    pub fn repoint(&mut self, at: usize, source: usize) {
        if let Some(object) = self.objects.get_mut(at) {
            object.declare(source, source);
        }

        let server = &mut self.servers[at];
        server.source = Some(source);
        server.connection = None;
        server.forked_at = None;
        server.is_read_only = true;
        server.is_detached = false;
        server.retired_by = None;
    }

    pub fn notice_stop(&mut self, standby: usize, stopped: usize) {
        if self.servers[standby].source == Some(stopped) && self.are_linked(standby, stopped) {
            self.servers[standby].connection = None;
        }
    }

    pub fn run_guards(&mut self) {
        for server in &mut self.servers {
            if self.regions[server.region].is_barred && server.accepts_writes() {
                server.stop(Power::Stopped);
            }
        }
    }

    /// One second passes.
    pub fn tick(&mut self) {
        self.now += 1;
        self.run_guards();
        for at in self.all() {
            self.replicate(at);
            self.reconcile(at);
        }
    }

    pub fn replicate(&mut self, at: usize) {
        let Some(from) = self.servers[at].source else {
            return;
        };
        if !self.servers[at].is_running() {
            return;
        }

        let is_accepted = self.are_linked(at, from)
            && self.servers[from].is_running()
            && match self.product {
                Product::Valkey => self.synchronise(at, from),
                product => self.servers[at]
                    .log
                    .can_follow(product, from, &self.servers[from].log),
            };
        let standby = &self.servers[at];
        let source = &self.servers[from];
        let mut entries = Vec::new();
        let mut connection = None;
        if !self.are_linked(at, from) || source.power == Power::Dead {
            connection = standby
                .connection
                .filter(|open| self.age(open.heard_at) < self.stream_timeout);
        } else if is_accepted {
            // A MySQL replica passes on only what it has applied.
            let sent = if self.product.has_gtids() {
                source.replayed
            } else {
                source.log.len()
            };
            connection = Some(Connection {
                heard_at: self.now,
                position: source.log.end().position,
            });
            if !standby.is_congested {
                entries = standby
                    .log
                    .missing(self.product, &source.log.entries()[..sent]);
            }
        }

        let standby = &mut self.servers[at];
        standby.connection = connection;
        entries
            .into_iter()
            .for_each(|entry| standby.log.push(entry));
        if !standby.is_paused {
            standby.replayed = standby.log.len();
        }
    }
}

/// One line for each server.
impl std::fmt::Display for Cluster {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        for (at, server) in self.servers.iter().enumerate() {
            let region = self.regions[server.region];
            write!(
                f,
                "\n          s{at} in r{}: {:?} {:?}",
                server.region,
                server.power,
                server.role()
            )?;
            server
                .source
                .map_or(Ok(()), |source| write!(f, " of s{source}"))?;
            if let Some(Object {
                primary,
                source,
                is_away,
                ..
            }) = self.objects.get(at)
            {
                write!(
                    f,
                    ", declared: primary s{primary}, source s{source}, API away: {is_away}"
                )?;
            }

            for (is, what) in [
                (server.connection.is_some(), "connected"),
                (server.is_congested, "congested"),
                (server.is_paused, "paused"),
                (region.is_hidden, "hidden"),
                (region.is_isolated, "isolated"),
                (region.is_barred, "barred"),
            ] {
                is.then(|| write!(f, ", {what}")).transpose()?;
            }

            match self.product {
                Product::Valkey => write!(f, ", {}:", server.offsets())?,
                _ => write!(
                    f,
                    ", timeline {}, position {}:",
                    server.timeline(),
                    server.position()
                )?,
            }

            server
                .log
                .entries()
                .iter()
                .try_for_each(|entry| write!(f, " {entry}"))?;
        }
        Ok(())
    }
}
