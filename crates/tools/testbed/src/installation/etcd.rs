//! The etcd cluster: one store, and three members that serve it while they have a leader.

use std::time::Duration;

use pointsman_base::{Mono, TimeLimit, Timer as _};
use pointsman_etcd_protocol::messages::Range;
use pointsman_etcd_protocol::{
    CONNECT_WAIT, ConnectionChoice, EtcdAnswer, EtcdError, EtcdRequest, EtcdResponse, STAGGER,
    below,
};
use pointsman_guard::{ALLOWED_FOR, forgetting};
use pointsman_sim::SiteInput;
use pointsman_sim::etcd::{Endpoint, FromEtcd, Packet, ToEtcd};
use pointsman_store_protocol::guards::of_region;

use super::layout::{EU, FRA, LON, NYC, REGIONS, SITES, US};
use super::network::{Node, Pipe};
use super::process::{ProcessId, Shared};
use super::{Fault, Installation, Moment};
use crate::faulty_store::{FaultyStore, PREFIX};

/// The members in the order of the configuration's endpoints.
const ENDPOINTS: [usize; 3] = [FRA, NYC, LON];
/// The round trips of TCP and TLS.
const HANDSHAKE: u32 = 2;

#[derive(Default)]
pub(super) struct Etcd {
    data: FaultyStore,
    snapshot: Option<FaultyStore>,
    /// The member that leads; `None` during an election, or without a quorum.
    leader: Option<usize>,
    is_electing: bool,
    /// Connections that were opened before this number have ended with a restore.
    first_connection: u64,
    /// The connection of each site's session.
    sessions: [Option<SessionLink>; 3],
    had_lease: [bool; 2],
}

struct SessionLink {
    process: ProcessId,
    /// The number that the process has given to the connection.
    number: u64,
    pipe: Pipe,
    endpoint: Endpoint,
}

impl Installation {
    /// etcd's keys. The sites see a change within a step.
    pub fn store(&mut self) -> &mut FaultyStore {
        &mut self.etcd.data
    }

    pub(super) fn allow_writer(&mut self, region: usize) {
        let prefix = of_region(PREFIX, "db", REGIONS[region]);
        let store = &mut self.etcd.data.store;
        if let Ok(EtcdResponse::Granted(lease)) =
            store.serve(EtcdRequest::Grant(ALLOWED_FOR), self.now)
        {
            let _ = store.serve(
                EtcdRequest::Transaction(forgetting(&prefix, lease)),
                self.now,
            );
        }
        self.spread_changes();
    }

    /// Whether etcd has a key about a region's guard, such as `barred` or `lease/`.
    pub fn has_guard_key(&self, region: usize, kind: &str) -> bool {
        let key = format!("{PREFIX}guards/db/{}/{kind}", REGIONS[region]);
        let range = if kind.ends_with('/') {
            below(&key)
        } else {
            Range::key(key)
        };
        self.etcd.data.store.pairs(&range).next().is_some()
    }

    /// Whether a host can use etcd through some member.
    pub fn reaches_etcd(&self, node: Node) -> bool {
        self.member_for(node).is_some()
    }

    fn member_for(&self, node: Node) -> Option<usize> {
        ENDPOINTS.into_iter().find(|member| {
            self.serves_requests(*member) && self.are_linked(node, Node::Etcd(*member))
        })
    }

    fn is_member_running(&self, member: usize) -> bool {
        self.sites.len() == SITES.len()
            && self.has_power(Node::Etcd(member))
            && !self.has(Fault::MemberDown(member))
            && !self.has(Fault::EtcdDown)
    }

    fn are_peers(&self, one: usize, other: usize) -> bool {
        self.is_member_running(one)
            && self.is_member_running(other)
            && (one == other || self.are_linked(Node::Etcd(one), Node::Etcd(other)))
    }

    fn has_quorum(&self, member: usize) -> bool {
        ENDPOINTS
            .into_iter()
            .any(|other| other != member && self.are_peers(member, other))
    }

    fn serves_requests(&self, member: usize) -> bool {
        self.etcd
            .leader
            .is_some_and(|leader| self.are_peers(member, leader))
    }

    pub(super) fn apply_etcd_faults(&mut self) {
        if self
            .etcd
            .leader
            .is_some_and(|leader| !self.has_quorum(leader))
        {
            self.etcd.leader = None;
            self.note("etcd has lost its leader");
        }
        self.spread_changes();
    }

    fn elect(&mut self) {
        self.etcd.is_electing = false;
        let candidates: Vec<usize> = ENDPOINTS
            .into_iter()
            .filter(|member| self.has_quorum(*member))
            .collect();
        if let Some(leader) = self.rng.choice(candidates) {
            self.etcd.leader = Some(leader);
            self.etcd.data.store.take_over(0, self.now);
            self.note(format_args!("etcd's member at {} leads", SITES[leader]));
        }
    }

    /// Leases end only while there is a leader.
    pub(super) fn expire_leases(&mut self) {
        if self.etcd.leader.is_none() {
            let can_elect = ENDPOINTS.into_iter().any(|member| self.has_quorum(member));
            if can_elect && !std::mem::replace(&mut self.etcd.is_electing, true) {
                let takes = self.between(Duration::from_secs(1), Duration::from_secs(2));
                self.after(takes, Self::elect);
            }
            return;
        }

        self.etcd.data.store.expire(self.now);
        self.spread_changes();
        for region in [EU, US] {
            let has_lease = self.has_guard_key(region, "lease/");
            if std::mem::replace(&mut self.etcd.had_lease[region], has_lease) && !has_lease {
                self.note(format_args!(
                    "the guard in {} has no lease any more",
                    REGIONS[region]
                ));
                self.announce(Moment::LeaseEnded);
            }
        }
    }

    pub(super) fn take_snapshot(&mut self) {
        self.etcd.snapshot = Some(self.etcd.data.clone());
    }

    pub(super) fn restore_snapshot(&mut self) {
        let Some(snapshot) = self.etcd.snapshot.take() else {
            return;
        };
        self.etcd.data.restore(&snapshot, self.now);
        self.etcd.leader = None;
        self.etcd.first_connection = self
            .network
            .new_connection(Node::Clients, Node::Clients)
            .connection;

        for link in std::mem::take(&mut self.etcd.sessions)
            .into_iter()
            .flatten()
        {
            self.answer_session(
                link.process,
                link.pipe,
                closed(link.number, "the connection was closed"),
            );
        }
    }

    /// Why a request that has arrived is not served.
    fn refusal(&self, pipe: Pipe) -> Option<&'static str> {
        let Node::Etcd(member) = pipe.to else {
            return None;
        };
        if !self.is_member_running(member) || pipe.connection < self.etcd.first_connection {
            Some("the connection was closed")
        } else if self.serves_requests(member) {
            None
        } else {
            Some("etcdserver: no leader")
        }
    }

    /// Sends a message of a site's session.
    pub(super) fn send_to_etcd(&mut self, site: usize, process: ProcessId, packet: Packet<ToEtcd>) {
        if matches!(packet.body, ToEtcd::Connect) {
            return self.connect_session(site, process, packet.connection);
        }
        let Some(link) = &self.etcd.sessions[site] else {
            return;
        };
        let pipe = link.pipe;

        self.send(pipe, move |it| {
            if let Some(why) = it.refusal(pipe) {
                return it.answer_session(process, pipe, closed(packet.connection, why));
            }

            // A request of a connection that its site has given up is still served.
            let mut abandoned = Endpoint::default();
            let link = it.etcd.sessions[site]
                .as_mut()
                .filter(|link| link.pipe == pipe);
            let endpoint = link.map_or(&mut abandoned, |link| &mut link.endpoint);

            let answer = endpoint.receive(&mut it.etcd.data.store, packet, it.now);
            it.answer_session(process, pipe, answer);
            it.spread_changes();
        });
    }

    /// If no member can be used, the session's own time limit ends the attempt.
    fn connect_session(&mut self, site: usize, process: ProcessId, number: u64) {
        self.etcd.sessions[site] = None;
        let Some(member) = self.member_for(process.node) else {
            return;
        };

        let pipe = self
            .network
            .new_connection(process.node, Node::Etcd(member));
        self.etcd.sessions[site] = Some(SessionLink {
            process,
            number,
            pipe,
            endpoint: Endpoint::default(),
        });

        let opened = Packet {
            connection: number,
            body: FromEtcd::Opened,
        };
        self.after(
            self.delay(pipe.from, pipe.to) * (2 * HANDSHAKE + 1),
            move |it| it.answer_session(process, pipe, opened),
        );
    }

    fn answer_session(&mut self, process: ProcessId, pipe: Pipe, packet: Packet<FromEtcd>) {
        self.send(pipe.reversed(), move |it| {
            it.give_to_site(process, SiteInput::Etcd(packet));
        });
    }

    /// Sends etcd's changes to the sites that watch them.
    fn spread_changes(&mut self) {
        for site in 0..SITES.len() {
            let Some(pipe) = self.etcd.sessions[site].as_ref().map(|link| link.pipe) else {
                continue;
            };
            if self.refusal(pipe).is_none()
                && let Some(link) = &mut self.etcd.sessions[site]
                && let Some(changes) = link.endpoint.changes(&self.etcd.data.store)
            {
                let process = link.process;
                self.answer_session(process, pipe, changes);
            }
        }
    }

    fn serve_request(
        &mut self,
        pipe: Pipe,
        request: EtcdRequest,
    ) -> Result<EtcdResponse, EtcdError> {
        if let Some(why) = self.refusal(pipe) {
            return Err(EtcdError::reported(why.to_owned()));
        }

        if let (Node::Database(region), EtcdRequest::Renew(_) | EtcdRequest::Grant(_)) =
            (pipe.from, &request)
        {
            self.note_renewal(region);
        }
        let response = self.etcd.data.store.serve(request, self.now);
        self.spread_changes();
        response
    }
}

fn closed(connection: u64, why: &str) -> Packet<FromEtcd> {
    Packet {
        connection,
        body: FromEtcd::Closed(EtcdError::reported(why.to_owned())),
    }
}

impl Shared {
    /// Sends one request, as `pointsman_io::etcd::Connection` does.
    pub async fn ask_etcd(
        &self,
        connection: ConnectionChoice,
        request: EtcdRequest,
    ) -> Result<EtcdAnswer, EtcdError> {
        let began = self.mono();
        let pipe = match connection {
            ConnectionChoice::Kept | ConnectionChoice::KeptForWrite => self
                .kept
                .get()
                .ok_or_else(|| EtcdError::other("no member of etcd is connected"))?,
            ConnectionChoice::New(member) => self.dial(member).await?,
        };

        let sent_after = self.mono().since(began);
        let until = TimeLimit::after(&self.clock, request.time_limit());
        let response = until.bound(self.ask(move |it, reply| {
            it.send(pipe, move |it| {
                let response = it.serve_request(pipe, request);
                reply.send(it, pipe.reversed(), response);
            });
        }));
        let response = response
            .await
            .unwrap_or_else(|_| Err(EtcdError::other("no answer in time")));

        if response.is_ok() {
            self.kept.set(Some(pipe));
        } else if connection == ConnectionChoice::Kept && self.kept.get() == Some(pipe) {
            self.kept.set(None);
        }
        Ok(EtcdAnswer {
            response: response?,
            sent_after,
        })
    }

    async fn dial(&self, member: usize) -> Result<Pipe, EtcdError> {
        (&self.clock).sleep(STAGGER * member as u32).await;

        let from = self.id.node;
        let to = Node::Etcd(ENDPOINTS[member]);
        let connected =
            TimeLimit::after(&self.clock, CONNECT_WAIT).bound(self.ask(move |it, reply| {
                if it.are_linked(from, to) {
                    let pipe = it.network.new_connection(from, to);
                    it.after(it.delay(from, to) * 2 * HANDSHAKE, move |it| {
                        reply.give(it, pipe);
                    });
                }
            }));
        connected
            .await
            .map_err(|_| EtcdError::other("no connection in time"))
    }

    pub fn mono(&self) -> Mono {
        (&self.clock).mono()
    }
}
