//! State shared by all stream and QUIC connections of one thread: the DNS table, the limits, and
//! the connection slots.
//!
//! Every connection takes a [`ConnectionSlot`] and gives it back when it ends. When all slots are
//! taken, a new connection displaces the one that has been idle the longest (RFC 7766 §6.2.3 lets a
//! server close idle connections). Otherwise an attacker could lock all other clients out with idle
//! connections, opened faster than they time out. All of this belongs to one thread, and no borrow
//! of it is held across an await.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv6Addr};
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use fastrand::Rng;
use pointsman_base::Mono;
use pointsman_config::DnsLimits;
use pointsman_io::Clock;
use pointsman_query::{
    Asker, Counter, OpenedTransfer, Outgoing, RefusedTransfer, Transport, WorkerState, answer,
    is_update, open,
};
use pointsman_table::Table;
use pointsman_wire::Rcode;
use tokio::sync::{Notify, oneshot};
use tokio_util::sync::CancellationToken;

use super::dnstap::Tap;
use super::published::Published;
use super::transfer_slots::{TransferPace, TransferSlots};
use super::update::{UpdateRequest, Updates};

/// `POINTSMAN_LOG` filters select this file's events by this name.
const LOG_TARGET: &str = "pointsman::serve::hall";
/// Longest query accepted. Only dynamic updates may be longer.
pub(super) const QUERY_OCTETS_MAX: usize = 4096;
/// Longest answer: what the two-octet length in front of a message can express.
const ANSWER_OCTETS_MAX: usize = 65_535;
/// Shortest time between two log lines that any client can trigger, so that clients cannot flood
/// the log.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// What all connections of a thread share.
pub(super) struct Connections {
    table: Arc<ArcSwap<Table>>,
    pub(super) limits: DnsLimits,
    /// Cancelled first, at shutdown: no new connections are accepted.
    pub(super) stop: CancellationToken,
    /// Cancelled a moment later: open connections are closed.
    pub(super) closing: CancellationToken,
    published: Arc<Published>,
    updates: Updates,
    state: RefCell<State>,
}

/// Connections in eviction order. The `Notify` signals a connection to close.
type EvictionQueue = BTreeMap<u64, Rc<Notify>>;

struct State {
    worker: WorkerState,
    tap: Tap,
    /// Open connections per client, as [`client_key`] identifies it.
    clients: HashMap<IpAddr, usize>,
    /// All taken slots, longest idle first.
    line: EvictionQueue,
    /// Connections from load balancers whose PROXY header has not arrived yet, oldest first.
    unnamed: EvictionQueue,
    /// The last key assigned in `line` or `unnamed`.
    turn: u64,
    /// Buffer that answers are written into.
    scratch: Vec<u8>,
    /// Slots of the running zone transfers.
    transfer_slots: TransferSlots,
    /// When a rate-limited log line was last written, and how many were suppressed since.
    logged_at: Option<Mono>,
    suppressed_log_lines: u64,
}

/// The slot of one open connection. Dropping it frees the slot.
pub(super) struct ConnectionSlot {
    pub(super) connections: Rc<Connections>,
    transport: Transport,
    /// The client that the connection is counted for; `None` until it is known.
    client: Option<IpAddr>,
    /// Key of this connection in `State::line` or `State::unnamed`.
    turn: Cell<u64>,
    leave: Rc<Notify>,
}

/// A connection failed: it broke the protocol, or did not read its answers in time. Not used when
/// the client closes it, or when it is idle for too long.
#[derive(Debug)]
pub struct ConnectionBroken;

impl Connections {
    pub(super) fn new(
        table: Arc<ArcSwap<Table>>,
        limits: DnsLimits,
        stop: CancellationToken,
        published: Arc<Published>,
        updates: Updates,
        tap: Tap,
    ) -> Rc<Self> {
        let state = State {
            worker: WorkerState::new(Rng::new(), Clock.seconds()),
            tap,
            clients: HashMap::new(),
            line: EvictionQueue::new(),
            unnamed: EvictionQueue::new(),
            turn: 0,
            scratch: vec![0; ANSWER_OCTETS_MAX],
            transfer_slots: TransferSlots::default(),
            logged_at: None,
            suppressed_log_lines: 0,
        };
        let closing = CancellationToken::new();
        Rc::new(Self {
            table,
            limits,
            stop,
            closing,
            published,
            updates,
            state: RefCell::new(state),
        })
    }

    /// Admits a connection: see [`ConnectionSlot::taken_by`]. Without a `client` (the load balancer
    /// has not named it yet) the connection takes no slot so far, and can displace only other such
    /// connections.
    pub(super) fn enter(
        self: &Rc<Self>,
        transport: Transport,
        client: Option<IpAddr>,
    ) -> Option<ConnectionSlot> {
        let turn = Cell::default();
        let leave = Rc::default();
        let slot = ConnectionSlot {
            connections: Rc::clone(self),
            transport,
            client: None,
            turn,
            leave,
        };
        if let Some(client) = client {
            return slot.taken_by(client);
        }

        self.join(|state| &mut state.unnamed, &slot);
        Some(slot)
    }

    /// Appends a connection to an eviction queue. If the queue is full, its first connection is
    /// closed.
    fn join(&self, line: fn(&mut State) -> &mut EvictionQueue, slot: &ConnectionSlot) {
        let mut state = self.state.borrow_mut();
        let turn = state.next_turn();
        let line = line(&mut state);
        let displaced = if line.len() >= self.limits.tcp_connections_max {
            line.pop_first()
        } else {
            None
        };
        line.insert(turn, Rc::clone(&slot.leave));
        drop(state);
        slot.turn.set(turn);
        if let Some((_, first)) = displaced {
            first.notify_one();
            self.count(Counter::Displaced);
        }
    }

    fn is_at_connection_limit(&self, client: IpAddr) -> bool {
        self.state.borrow().slots_of(client) >= self.limits.tcp_connections_per_client_max
    }

    /// Whether more than half of all slots, or of those that this client may have, are taken.
    /// Callers are then stricter with new connections.
    pub(super) fn is_crowded(&self, client: IpAddr) -> bool {
        let state = self.state.borrow();
        state.line.len() > self.limits.tcp_connections_max / 2
            || state.slots_of(client) > self.limits.tcp_connections_per_client_max / 2
    }

    /// Answers a query and passes the answer to `take`. `None` if the query gets no answer.
    pub(super) fn answer<T>(
        &self,
        query: &[u8],
        asker: &Asker,
        take: impl FnOnce(&[u8]) -> T,
    ) -> Option<T> {
        let State {
            worker,
            tap,
            scratch,
            ..
        } = &mut *self.state.borrow_mut();
        worker.now = Clock.seconds();
        let table = self.table.load();
        self.published.follow(&mut worker.tally, &table);
        let len = answer(query, scratch, &table, asker, worker);
        worker.is_update = false;
        let answer = len.and_then(|len| scratch.get(..len));
        if let Some(answer) = answer {
            tap.offer(
                table.dns_runtime().dns_options.dnstap.as_ref(),
                query,
                answer,
                asker,
                &mut worker.counts,
            );
        }

        self.published.store(&worker.counts);
        answer.map(take)
    }

    /// Queues a dynamic update, and returns the receiver for its reply. Returns `None` if the
    /// message is not an update or no zone accepts updates. The caller then answers the message
    /// like a query.
    pub(super) fn update(
        &self,
        message: &[u8],
        asker: &Asker,
    ) -> Option<oneshot::Receiver<Vec<u8>>> {
        if !is_update(message) {
            return None;
        }

        let State {
            worker, scratch, ..
        } = &mut *self.state.borrow_mut();
        let before = worker.counts;
        answer(message, scratch, &self.table.load(), asker, worker);
        if !std::mem::take(&mut worker.is_update) {
            // The caller answers the message, which counts it.
            worker.counts = before;
            return None;
        }

        let (request, answered) = UpdateRequest::connection(message.to_vec(), asker.client);

        // If the queue is full, no reply comes and the connection is closed.
        if let Some(updates) = &self.updates {
            updates.offer(request);
        }

        Some(answered)
    }

    /// Starts a zone transfer if the message asks for one; `None` if it does not. `is_old_tls`
    /// means that it came over a TLS version below 1.3, over which zones are not sent.
    pub(super) fn transfer(
        self: &Rc<Self>,
        query: &[u8],
        asker: &Asker,
        is_old_tls: bool,
    ) -> Option<TransferReply> {
        let opened = open(query, &self.table.load(), asker, u64::from(Clock.seconds()))?;
        self.count(asker.transport.counter());
        match opened {
            OpenedTransfer::Reply { message, refused } => {
                if let Some(RefusedTransfer { zone, why }) = refused {
                    self.count(Counter::TransferRefused);
                    self.log_refused_transfer(&zone, &why, asker);
                }
                Some(TransferReply::Reply(message))
            }
            OpenedTransfer::Stream(outgoing) => {
                let client_key = client_key(asker.client);
                let place = if is_old_tls {
                    Err((
                        Rcode::REFUSED,
                        "zone transfers over TLS require TLS 1.3, but the client used an older \
                         version",
                    ))
                } else {
                    self.state
                        .borrow_mut()
                        .transfer_slots
                        .take(client_key)
                        .map_err(|why| (Rcode::SERVFAIL, why))
                };

                if let Err((rcode, why)) = place {
                    self.count(Counter::TransferRefused);
                    self.log_refused_transfer(&outgoing.zone().name.to_string(), why, asker);
                    return Some(TransferReply::Reply(outgoing.instead(rcode)));
                }

                Some(TransferReply::Stream(Transfer {
                    connections: Rc::clone(self),
                    client: asker.client,
                    outgoing: *outgoing,
                    pace: TransferPace::default(),
                    complete: false,
                }))
            }
        }
    }

    /// Logs a refused transfer, at a limited rate: any client can cause refusals as often as it
    /// likes.
    fn log_refused_transfer(&self, zone: &str, why: &str, asker: &Asker) {
        let Some(untold) = self.permit_log_line() else {
            return;
        };

        let client = asker.client;
        pointsman_log::warn!(
            target: LOG_TARGET,
            event = "transfer.refused",
            %zone,
            %client,
            untold,
            "{client} may not fetch {zone}: {why}"
        );
    }

    /// `None` if the last rate-limited log line is too recent; otherwise the number of lines
    /// suppressed since then.
    pub(super) fn permit_log_line(&self) -> Option<u64> {
        let now = Clock.mono();
        let mut state = self.state.borrow_mut();
        if state
            .logged_at
            .is_some_and(|logged| now.since(logged) < LOG_INTERVAL)
        {
            state.suppressed_log_lines += 1;
            return None;
        }

        state.logged_at = Some(now);
        Some(std::mem::take(&mut state.suppressed_log_lines))
    }

    pub(super) fn count(&self, counter: Counter) {
        let counts = &mut self.state.borrow_mut().worker.counts;
        counts.add(counter);
        self.published.store(counts);
    }
}

impl State {
    fn slots_of(&self, client: IpAddr) -> usize {
        self.clients
            .get(&client_key(client))
            .copied()
            .unwrap_or_default()
    }

    fn next_turn(&mut self) -> u64 {
        self.turn += 1;
        self.turn
    }
}

impl ConnectionSlot {
    /// Notified when the connection has to close to make room for another.
    pub(super) fn leave(&self) -> Rc<Notify> {
        Rc::clone(&self.leave)
    }

    /// Moves the connection to the end of the line, because its client sent a query or read an
    /// answer.
    pub(super) fn mark_active(&self) {
        let mut state = self.connections.state.borrow_mut();
        if let Some(leave) = state.line.remove(&self.turn.get()) {
            let turn = state.next_turn();
            state.line.insert(turn, leave);
            self.turn.set(turn);
        }
    }

    /// Assigns the connection to its client and takes a slot, displacing another connection if none
    /// is free. Returns `None` and counts a refusal if the client has reached its connection limit.
    pub(super) fn taken_by(mut self, client: IpAddr) -> Option<Self> {
        let counters = ConnectionCounters::of(self.transport);
        if self.connections.is_at_connection_limit(client) {
            self.connections.count(counters.refused);
            return None;
        }

        let client_key = client_key(client);
        let mut state = self.connections.state.borrow_mut();
        state.unnamed.remove(&self.turn.get());
        *state.clients.entry(client_key).or_default() += 1;
        drop(state);
        self.connections.join(|state| &mut state.line, &self);
        self.client = Some(client_key);
        self.connections.count(counters.accepted);
        Some(self)
    }

    /// Counts the connection as broken.
    pub(super) fn broken(&self) {
        self.connections
            .count(ConnectionCounters::of(self.transport).broken);
    }
}

impl Drop for ConnectionSlot {
    fn drop(&mut self) {
        let mut state = self.connections.state.borrow_mut();
        state.line.remove(&self.turn.get());
        state.unnamed.remove(&self.turn.get());
        if let Some(client) = self.client
            && let Some(count) = state.clients.get_mut(&client)
        {
            *count -= 1;
            if *count == 0 {
                state.clients.remove(&client);
            }
        }
    }
}

/// The response to a zone transfer request.
pub(super) enum TransferReply {
    /// A single message: an error, or "no change".
    Reply(Vec<u8>),
    /// The zone, in one or more messages.
    Stream(Transfer),
}

/// A running zone transfer; dropping it frees its transfer slot and counts the outcome.
pub(super) struct Transfer {
    connections: Rc<Connections>,
    client: IpAddr,
    outgoing: Outgoing,
    pace: TransferPace,
    complete: bool,
}

impl Transfer {
    /// The next message to send; `None` after the last.
    pub(super) fn next(&mut self) -> Option<Vec<u8>> {
        self.outgoing.next(u64::from(Clock.seconds()))
    }

    /// How long the client may take to read this many more octets before the transfer is cut off.
    pub(super) fn time_limit(&self, octets: usize) -> Duration {
        self.pace.time_limit(octets)
    }

    /// Records that the client read this many octets, and how long we waited for it.
    pub(super) fn taken(&mut self, octets: usize, waited: Duration) {
        self.pace.add(octets, waited);
    }

    /// Ends and logs a transfer whose client reads too slowly or not at all.
    pub(super) fn cut_off(mut self, waited: Duration) {
        self.pace.add(0, waited);
        let Some(untold) = self.connections.permit_log_line() else {
            return;
        };

        let zone = &self.outgoing.zone().name;
        let client = self.client;
        let TransferPace { octets, waited } = self.pace;
        let seconds = waited.as_secs();
        pointsman_log::warn!(
            target: LOG_TARGET,
            event = "transfer.slow",
            %zone,
            %client,
            octets,
            seconds,
            untold,
            "{client} was disconnected for fetching {zone} too slowly: it read {octets} octets in \
             {seconds} s"
        );
    }

    /// Logs that the client has the whole zone or difference.
    pub(super) fn completed(mut self) {
        self.complete = true;
        let client = self.client;
        let zone = self.outgoing.zone();
        let name = &zone.name;
        let serial = zone.serial.0;
        match self.outgoing.from() {
            Some(from) => {
                pointsman_log::info!(
                    target: LOG_TARGET,
                    event = "transfer.sent",
                    zone = %name,
                    serial,
                    from = from.0,
                    %client,
                    "{client} has fetched the changes to {name} from {from} to {serial}"
                );
            }
            None => {
                pointsman_log::info!(
                    target: LOG_TARGET,
                    event = "transfer.sent",
                    zone = %name,
                    serial,
                    %client,
                    "{client} has fetched {name}, version {serial}"
                );
            }
        }
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        self.connections
            .state
            .borrow_mut()
            .transfer_slots
            .give_back(client_key(self.client));
        self.connections
            .count(match (self.complete, self.outgoing.from()) {
                (false, _) => Counter::TransferBroken,
                (true, Some(_)) => Counter::TransferDifference,
                (true, None) => Counter::TransferWhole,
            });
    }
}

/// The counters of one transport.
struct ConnectionCounters {
    accepted: Counter,
    refused: Counter,
    broken: Counter,
}

impl ConnectionCounters {
    fn of(transport: Transport) -> Self {
        use Counter::*;
        let (accepted, refused, broken) = match transport {
            Transport::Udp | Transport::Tcp => (TcpAccepted, TcpRefused, TcpBroken),
            Transport::Tls => (TlsAccepted, TlsRefused, TlsBroken),
            Transport::Https => (HttpsAccepted, HttpsRefused, HttpsBroken),
            Transport::Quic => (QuicAccepted, QuicRefused, QuicBroken),
        };
        Self {
            accepted,
            refused,
            broken,
        }
    }
}

/// The client that connections are counted for: an IPv4 address, or the /64 of an IPv6 address,
/// since one client usually has all addresses of its /64.
fn client_key(client: IpAddr) -> IpAddr {
    match client.to_canonical() {
        IpAddr::V6(address) => {
            Ipv6Addr::from_bits(address.to_bits() & !u128::from(u64::MAX)).into()
        }
        ipv4 => ipv4,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use pointsman_base::{Generation, Named, SourceText};
    use pointsman_config::{Permission, TransferRules};
    use pointsman_table::Image;
    use pointsman_transfer::{ZoneState, Zones};
    use pointsman_wire::{Message, Name, RecordType, ask};

    use super::super::transfer_slots::{TRANSFERS_MAX, TRANSFERS_PER_CLIENT_MAX};
    use super::*;

    /// Connections with a single slot, and a zone that everybody may fetch.
    pub fn connections() -> Rc<Connections> {
        let apex = Name::parse("x.test").unwrap();
        let big = "x123456789 ".repeat(300);
        let text =
            format!("$TTL 1\n@ SOA ns hm 7 1 1 1 1\n@ NS ns\nns A 192.0.2.1\nbig TXT {big}\n");
        let source = SourceText::new("zone", text);
        let zone = pointsman_zone::parse(&source, &apex, &mut |_| Err(String::new()))
            .unwrap()
            .0;
        let image = Image::with_services(&[zone], &Named::default()).unwrap().0;
        let everybody = Permission {
            from: Some("0.0.0.0/0".parse().unwrap()),
            key: None,
        };
        let rules = TransferRules {
            allow: vec![everybody],
            ..TransferRules::default()
        };
        let state = ZoneState::new(apex, Arc::new(rules), image.soa(0));
        let zones = Zones::new(vec![Arc::new(state)], Arc::default());
        let table = Table::new(Generation(1), image, Vec::new()).with_zones(Arc::new(zones));
        let table = Arc::new(ArcSwap::from_pointee(table));
        let second = Duration::from_secs(1);
        let limits = DnsLimits {
            udp_threads: 1,
            tcp_connections_max: 1,
            tcp_connections_per_client_max: 1,
            tcp_idle: second,
            open_after: second,
        };
        Connections::new(
            table,
            limits,
            CancellationToken::new(),
            Arc::default(),
            None,
            Tap::disconnected(),
        )
    }

    /// When all slots are taken, the longest idle connection is displaced. A client at its limit
    /// displaces no connection.
    #[test]
    fn the_longest_idle_connection_is_displaced() {
        let limits = DnsLimits {
            tcp_connections_max: 3,
            tcp_connections_per_client_max: 2,
            ..connections().limits
        };
        let connections = Connections::new(
            connections().table.clone(),
            limits,
            CancellationToken::new(),
            Arc::default(),
            None,
            Tap::disconnected(),
        );
        let client = |nth: u8| IpAddr::from([192, 0, 2, nth]);
        let enter = |nth| connections.enter(Transport::Tcp, Some(client(nth)));
        let goes = |slot: &ConnectionSlot| {
            let mut context = std::task::Context::from_waker(std::task::Waker::noop());
            std::pin::pin!(slot.leave.notified())
                .poll(&mut context)
                .is_ready()
        };
        let [first, second, third] = [1, 1, 2].map(|nth| enter(nth).unwrap());
        assert!(enter(1).is_none(), "more than its share");
        assert!(![&first, &second, &third].into_iter().any(goes));
        first.mark_active();
        let fourth = enter(3).unwrap();
        assert!(goes(&second) && ![&first, &third, &fourth].into_iter().any(goes));

        // A displaced connection has lost its slot, so its later activity has no effect.
        second.mark_active();
        drop(second);
        let fifth = enter(4).unwrap();
        assert!(goes(&third) && ![&first, &fourth, &fifth].into_iter().any(goes));

        // Connections that close normally also free their slots.
        drop((first, third));
        let sixth = enter(5).unwrap();
        assert!(![&fourth, &fifth, &sixth].into_iter().any(goes));
        assert_eq!(connections.state.borrow().line.len(), 3);

        // Until the balancer has named its client, a connection displaces only others that are
        // still unnamed.
        let mut unnamed: Vec<_> = (0..4)
            .map(|_| connections.enter(Transport::Tcp, None).unwrap())
            .collect();
        assert!(goes(&unnamed.remove(0)) && !unnamed.iter().any(goes));
        assert!(![&fourth, &fifth, &sixth].into_iter().any(goes));
        let seventh = unnamed.remove(0).taken_by(client(5)).unwrap();
        assert!(goes(&fourth) && ![&fifth, &sixth, &seventh].into_iter().any(goes));
        assert!(
            unnamed.remove(0).taken_by(client(5)).is_none(),
            "more than its share"
        );
        assert!(![&fifth, &sixth, &seventh].into_iter().any(goes));
        assert_eq!(
            (
                connections.state.borrow().line.len(),
                connections.state.borrow().unnamed.len()
            ),
            (3, 1)
        );
    }

    /// The number of transfers is limited, overall and per client. A client above the limit gets
    /// SERVFAIL, so that it tries again later, and gets through once another transfer has ended.
    #[test]
    fn transfers_are_few_at_a_time() {
        let connections = connections();
        let query = ask(1, &Name::parse("x.test").unwrap(), RecordType::AXFR, None);
        let ask = |client: u8| {
            let asker = Asker {
                client: [192, 0, 2, client].into(),
                transport: Transport::Tcp,
            };
            connections.transfer(&query, &asker, false).unwrap()
        };

        let is_refused = |given: TransferReply| match given {
            TransferReply::Reply(message) => {
                Message::read(&message).unwrap().rcode() == Rcode::SERVFAIL
            }
            TransferReply::Stream(_) => false,
        };
        let mut of_one: Vec<_> = (0..TRANSFERS_PER_CLIENT_MAX).map(|_| ask(1)).collect();
        assert!(
            of_one
                .iter()
                .all(|given| matches!(given, TransferReply::Stream(_)))
        );
        assert!(is_refused(ask(1)), "more than a client's share");
        let others = TRANSFERS_MAX - TRANSFERS_PER_CLIENT_MAX;
        let of_others: Vec<_> = (0..others).map(|nth| ask(2 + nth as u8)).collect();
        assert!(
            of_others
                .iter()
                .all(|given| matches!(given, TransferReply::Stream(_)))
        );
        assert!(is_refused(ask(100)), "no place is left");
        of_one.pop();
        assert!(matches!(ask(100), TransferReply::Stream(_)));
        assert!(matches!(ask(1), TransferReply::Stream(_)));
    }

    #[test]
    fn counts_ipv6_clients_by_their_network() {
        let client_key = |text: &str| client_key(text.parse().unwrap()).to_string();
        assert_eq!(client_key("2001:db8:1:2:3:4:5:6"), "2001:db8:1:2::");
        assert_eq!(client_key("192.0.2.7"), "192.0.2.7");
        assert_eq!(client_key("::ffff:192.0.2.7"), "192.0.2.7");
    }
}
