//! The control loop.
//!
//! Each turn takes in the messages that have arrived, makes every decision that follows, publishes the new
//! table and starts agent calls, and only then logs and journals what happened. Nothing here waits for a
//! disk, a target or a client: slow work runs in other tasks, which send back its result.

mod pending;
mod upgrade;

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pointsman_log::{error, info, warn};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, sleep_until};

pub use self::pending::{RunningStage, UPGRADE_WAIT_DEFAULT, UPGRADE_WAIT_MAX, UpgradeObstacle};
use self::upgrade::PendingUpgrade;
pub(super) use self::upgrade::no_upgrade;
use super::calls::Calls;
use super::catch_up::{self, CatchUp};
use super::change::{databases, difference, refusal};
use super::fences::{Asked, Fences};
use super::handle::{ControlMessage, Handle, MESSAGES_MAX, ReloadRefused, Running, TraceEvent};
use super::notices::Notices;
use super::restore::{self, ALIVE, INSTANCE, Opened};
use super::signatures::Signatures;
use super::telemetry::Durations;
use super::unmeasured::Unmeasured;
use super::{aliases, keys, ready, schedules, signatures, telemetry, tell, updates};
use pointsman_agent::{Agents, Guards};
use pointsman_base::{Mono, Now, show_span};
use pointsman_cluster::NodeView;
use pointsman_config::Mode;
use pointsman_decide::{
    Amended, Compiled, Daemon, Order, OrderKind, OrderResult, Setup, SharedEvent, SharedWork, StoreMode,
    Ticket, Write,
};
use pointsman_dns::Counts;
use pointsman_io::{Certificate, Clock, Net, PemFiles};
use pointsman_notify::Notifier;
use pointsman_probe::{Inbox, Probes, Report};
use pointsman_serve::{Server, Sockets, UpdateQueue, UpdateSender, renew};
use pointsman_sign::{ZoneKeys, ZoneView};
use pointsman_store::{self as store, Batch, Identity, SharedStore, Store, StoreError};
use pointsman_sys::{Succession, Successor, Systemd};
use pointsman_table::{Signed, Table};
use pointsman_workflow::{Call, Memory, Outcome, Receipt};

/// What the daemon is started with.
#[derive(Debug)]
pub struct Options {
    /// The configuration and everything that it names.
    pub setup: Arc<Setup>,
    /// The signatures of the zones, if any zone is signed ([`sign`](super::sign)).
    pub signed: Option<Arc<Signed>>,
    /// The DNS sockets, bound before anything else so that an address in use is found out at once; `None` in
    /// mode `observe`.
    pub sockets: Option<Sockets>,
    /// Receives probe results, events and agent calls; `None` if nothing listens.
    pub listener: Option<mpsc::UnboundedSender<TraceEvent>>,
    /// Connection to the service manager.
    pub systemd: Systemd,
    /// What is needed to hand over to a new process; `None` if this daemon cannot.
    pub succession: Option<Arc<Succession>>,
    /// Whether this process takes over from another, which goes on from the store if this one never serves.
    /// Until [`Handle::established`] it writes nothing that an older version could not read.
    pub succeeds: bool,
}

/// How the daemon ended, unless its task panicked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum End {
    /// It was told to stop, or stopped by itself for the reason in its log.
    Stopped,
    /// Another process has taken over and serves.
    Succeeded,
}

/// Time that agent calls in flight have to end when the daemon stops. The next start checks what became of
/// those that are cut off.
pub const STOP_WAIT: Duration = Duration::from_secs(5);
/// At most this old, the state that an earlier process left is served from at once.
const FRESH: Duration = Duration::from_secs(300);
/// How often the store is told that the daemon is alive.
const ALIVE_EVERY: Duration = Duration::from_secs(30);
const TICK: Duration = Duration::from_secs(1);
/// Most probe reports taken in before the next decisions.
const REPORTS_MAX: usize = 1024;

/// Starts the daemon, which runs until it is told to stop.
///
/// It ends at once, with the reason in its log, if another daemon owns the store. If the store merely cannot
/// be written to, DNS is served all the same.
pub fn start(options: Options) -> (Handle, JoinHandle<End>) {
    let (sender, mut messages) = mpsc::channel(MESSAGES_MAX);
    let (serving, is_serving) = watch::channel(false);
    let inbox = Inbox::default();
    let (tests, test_requests) = mpsc::channel(ready::REQUESTS_MAX);
    let handle = Handle { messages: sender, inbox: inbox.clone(), serving: is_serving, tests };
    tokio::spawn(aliases::look_after(handle.clone()));
    tokio::spawn(keys::look_after(handle.clone()));
    tokio::spawn(ready::look_after(handle.clone(), test_requests));
    tokio::spawn(schedules::look_after(handle.clone()));
    let (updates, requests) = UpdateQueue::open();
    tokio::spawn(updates::look_after(handle.clone(), requests));
    let task = tokio::spawn(async move {
        let mut next = (options, None);
        loop {
            let (options, service) = next;
            let control = match Control::new(options, &inbox, serving.clone(), updates.clone(), service).await
            {
                Ok((control, inputs)) => control.run(&mut messages, inputs).await,
                Err(why) => {
                    error!(event = "daemon.refused", "{why}");
                    return End::Stopped;
                }
            };
            match control {
                Ended::For(end) => return end,
                Ended::Again(options, service) => next = (*options, service),
            }
        }
    });
    (handle, task)
}

/// How the control loop ended.
enum Ended {
    /// The daemon ends.
    For(End),
    /// Start the loop again from the store, because a successor took it and gave it back, or because it can
    /// be written to at last. The same threads go on answering queries.
    Again(Box<Options>, Option<Service>),
}

/// The DNS server and the table that it answers from.
struct Service {
    server: Server,
    table: Arc<ArcSwap<Table>>,
}

/// Where the answer to an order goes.
type Reply = oneshot::Sender<Result<String, String>>;

/// Inputs of the loop other than control messages.
struct Inputs {
    reports: mpsc::Receiver<Report>,
    stored: mpsc::UnboundedReceiver<store::Event>,
}

struct Control {
    daemon: Daemon,
    table: Arc<ArcSwap<Table>>,
    sockets: Option<Sockets>,
    server: Option<Server>,
    notifier: Option<Notifier>,
    counts: Counts,
    serving: watch::Sender<bool>,
    probes: Option<Probes>,
    durations: Durations,
    calls: Calls,
    notices: Notices,
    fences: Fences,
    signatures: Signatures,
    unmeasured: Unmeasured,
    /// Compiles many updates at once, outside the loop.
    amending: JoinSet<Amended>,
    /// Where the DNS server hands over dynamic updates.
    updates: UpdateSender,
    store: Option<Store>,
    /// The store that the sites share; `None` if this one decides alone.
    shared: Option<SharedStore>,
    /// Orders that another site carries out, by their key.
    asked: BTreeMap<String, Reply>,
    catch_up: CatchUp,
    replies: BTreeMap<Receipt, Reply>,
    /// Orders in force whose answers wait until the store has written them: text, ticket, where the answer goes.
    unwritten: Vec<(String, Ticket, Reply)>,
    listener: Option<mpsc::UnboundedSender<TraceEvent>>,
    systemd: Systemd,
    /// When DNS opens at the latest, even if the first round of checks is not over.
    open_at: Mono,
    /// Whether an earlier process left state that is recent enough to serve from.
    fresh: bool,
    alive_at: Mono,
    wake: Option<Mono>,
    /// When a stopping daemon ends at the latest; `None` while it is not stopping.
    stop_at: Option<Mono>,
    succession: Option<Arc<Succession>>,
    /// An upgrade that was requested and has not begun to hand over.
    upgrade: Option<PendingUpgrade>,
    /// Its successor, while that is preparing.
    preparing: JoinSet<Result<Successor, String>>,
    /// A successor that is prepared and waits for the store.
    successor: Option<(Successor, Reply)>,
}

impl Control {
    async fn new(
        options: Options,
        inbox: &Inbox,
        serving: watch::Sender<bool>,
        updates: UpdateSender,
        service: Option<Service>,
    ) -> Result<(Self, Inputs), StoreError> {
        telemetry::describe();
        let Options { setup, signed, sockets, listener, systemd, succession, succeeds } = options;
        let now = Clock.now();
        let (tell_stored, stored) = mpsc::unbounded_channel();
        let directory = setup.config.state_directory().to_owned();
        let mode = if setup.config.store.etcd.is_some() { StoreMode::Shared } else { StoreMode::Single };
        let opened = tokio::task::spawn_blocking(move || {
            // The store's writer thread must never block on this channel, so it is unbounded; it stays short
            // because there is one write at a time.
            restore::open(&directory, mode, move |event| drop(tell_stored.send(event)), now)
        });
        let opened =
            opened.await.unwrap_or_else(|why| Ok(Opened::nothing(Err(why.to_string()), false, false)));
        let Opened { store, restored, instance, alive, new, may_pass } = opened?;
        let (store, storeless) = match store {
            Ok(store) => (Some(store), None),
            Err(why) => {
                let why = match may_pass {
                    true => format!("{why}; it is tried again every {}", show_span(catch_up::EVERY)),
                    false => format!("{why}; start the daemon again when that is mended"),
                };
                error!(%why, "no store to write to: DNS will be served, workflows are paused");
                (None, Some(why))
            }
        };
        let seed = u64::from_ne_bytes(
            ring::rand::generate::<[u8; 8]>(&ring::rand::SystemRandom::new())
                .map_or([7; 8], |random| random.expose()),
        );
        let mut daemon = Daemon::new(Arc::clone(&setup), restored, storeless, fastrand::Rng::with_seed(seed));
        if succeeds {
            daemon.succeeds();
        }
        let shared = setup.config.store.etcd.clone().map(|etcd| {
            let instance = instance.unwrap_or_else(|| {
                let name = format!("{:016x}", fastrand::Rng::with_seed(seed).u64(..));
                daemon.keep(INSTANCE, &name);
                name
            });
            SharedStore::connect(etcd, Identity::of(&setup.config, instance))
        });
        daemon.serves(service.is_some());
        if new && shared.is_none() {
            let directory = setup.config.state_directory().display();
            warn!(event = "store.new", %directory, "the state directory {directory} is new: nothing is known of dials, of words on regions and of workflows from before");
        }
        daemon.reads_fences(new, now);
        let fresh = daemon.knows_every_region() && is_fresh(alive, now);
        let signed = signatures::with_updates(signed, &setup, daemon.image()).await;
        let signatures = Signatures::of(signed.as_ref());
        daemon.sign(signed);
        let effects = daemon.conclude(now);
        let compiled = effects.publish.expect("the first conclusion always compiles a table");
        let (server, table) = match service {
            Some(Service { server, table }) => {
                publish(&table, compiled);
                (Some(server), table)
            }
            None => (None, Arc::new(ArcSwap::new(compiled))),
        };
        let net = Net::new();
        let guards = shared.as_ref().zip(setup.config.store.etcd.clone());
        let guards =
            guards.map_or_else(Guards::default, |(shared, etcd)| Guards::at(etcd, shared.joined_since()));
        let durations = Durations::of(&setup.config);
        telemetry::start_counters(&setup);
        let (probes, reports) = Probes::start_with(&net, inbox, &setup.config);
        let control = Self {
            daemon,
            table,
            sockets,
            server,
            notifier: None,
            counts: Counts::default(),
            serving,
            probes: Some(probes),
            durations,
            notices: Notices::new(Agents::new(net.clone())),
            fences: Fences::new(Agents::new(net.clone()).guarded(guards.clone())),
            calls: Calls::new(Agents::new(net).guarded(guards)),
            signatures,
            unmeasured: Unmeasured::default(),
            amending: JoinSet::new(),
            updates,
            store,
            shared,
            asked: BTreeMap::new(),
            catch_up: if may_pass { CatchUp::from(now.mono) } else { CatchUp::default() },
            replies: BTreeMap::new(),
            unwritten: Vec::new(),
            listener,
            systemd,
            open_at: now.mono + setup.config.dns.open_after,
            fresh,
            alive_at: now.mono,
            wake: None,
            stop_at: None,
            succession,
            upgrade: None,
            preparing: JoinSet::new(),
            successor: None,
        };
        Ok((control, Inputs { reports, stored }))
    }

    async fn run(mut self, messages: &mut mpsc::Receiver<ControlMessage>, mut inputs: Inputs) -> Ended {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reports = Vec::with_capacity(REPORTS_MAX);
        self.decide();
        if self.daemon.setup().config.mode == Mode::Observe {
            // No socket is opened in this mode, so the service manager has nothing to wait for.
            self.systemd.ready();
            self.systemd.status("observing: no DNS is served");
        }
        self.open_if_due();
        self.notify_if_due();
        loop {
            let wake = self.wake.map(|at| at.since(Clock.mono()));
            let (setup, image) = (Arc::clone(self.daemon.setup()), Arc::clone(self.daemon.image()));
            tokio::select! {
                count = inputs.reports.recv_many(&mut reports, REPORTS_MAX), if self.is_probing() => {
                    if count == 0 {
                        self.give_up("probing has ended by itself");
                    }
                    let now = Clock.now();
                    for report in reports.drain(..) {
                        self.report(report, now);
                    }
                    if !self.daemon.has_news() {
                        continue;
                    }
                }
                Some(event) = inputs.stored.recv() => self.stored(event),
                Some(event) = next(&mut self.shared) => self.shared(event),
                Some(ended) = self.calls.ended() => {
                    ended.into_iter().for_each(|(call, outcome)| self.call_ended(&call, outcome));
                    // Before the next decision, which may start the next stage.
                    self.upgrade_if_due();
                }
                Some(ended) = self.notices.ended() => {
                    ended.iter().for_each(|(call, outcome)| self.daemon.notice_ended(call, outcome, Clock.now()));
                }
                Some((found, asked)) = self.fences.found() => self.fences_found(&found, asked),
                Some(prepared) = self.preparing.join_next() => self.prepared(prepared),
                Some(written) = self.catch_up.ended() => {
                    // Go on from the store only if no order was given since this write began; else the next
                    // write includes it.
                    if written.is_some_and(|written| written == *self.daemon.owed_state()) && !self.is_stopping() {
                        info!(event = "store.opened", "the store can be written to: the daemon goes on from it");
                        self.stop_probes().await;
                        self.leave(false).await;
                        return self.again();
                    }
                }
                message = messages.recv() => self.message(message.unwrap_or(ControlMessage::Stop), &mut inputs).await,
                signed = self.signatures.made(&setup, &image) => self.daemon.sign(signed),
                // A panic is reported by the panic handler, and the next turn tries again.
                Some(amended) = self.amending.join_next() => amended.into_iter().for_each(|it| self.daemon.amend(it)),
                _ = tick.tick() => self.tick(),
                () = after(wake) => {}
            }
            self.decide();
            self.amend_if_due();
            self.open_if_due();
            self.notify_if_due();
            self.upgrade_if_due();
            if let Some(stop_at) = self.stop_at {
                // A handover begins only when the successor can resume all calls that are left.
                let settled = (self.calls.is_empty() || self.successor.is_some()) && self.daemon.is_settled();
                if settled || Clock.mono() >= stop_at {
                    break;
                }
            }
        }
        match self.successor.take() {
            Some((successor, reply)) => self.hand_over(successor, reply, messages, &mut inputs.reports).await,
            None => {
                self.end().await;
                Ended::For(End::Stopped)
            }
        }
    }

    // ── inputs ──

    fn report(&mut self, report: Report, now: Now) {
        let config = Arc::clone(&self.daemon.setup().config);
        let told = self.listener.is_some().then(|| match &report {
            Report::Sample(sample) => TraceEvent::Sample {
                check: config.checks.name(sample.check).to_string(),
                finding: sample.finding.clone(),
            },
            Report::Round(round) => {
                let voters = round.views.iter().map(NodeView::word).collect();
                TraceEvent::Round { group: config.groups.name(round.group).to_string(), voters }
            }
        });
        match report {
            Report::Sample(sample) => {
                self.durations.sample(&sample);
                self.daemon.sample(&sample, now);
            }
            Report::Round(round) => {
                self.durations.round(&round);
                self.daemon.round(round, now);
            }
        }
        if let Some((listener, told)) = self.listener.as_ref().zip(told) {
            // An error means that the listener has gone.
            let _ = listener.send(told);
        }
    }

    /// Takes in news from the store that the sites share.
    fn shared(&mut self, event: SharedEvent) {
        let decided = self.daemon.decides();
        self.daemon.shared(event, Clock.now());
        if decided && !self.daemon.decides() {
            // Another site goes on with what is under way, and looks whether it was done.
            self.calls.break_off();
            self.fences.lead_lost();
        }
    }

    fn stored(&mut self, event: store::Event) {
        let now = Clock.now();
        match event {
            store::Event::Stored { first, .. } => self.daemon.stored(first, now),
            store::Event::Failed { why, .. } => {
                self.daemon.store_failed(&why, now);
                if let Some(store) = &mut self.store
                    && let Err(why) = store.resume()
                {
                    error!(%why, "the store cannot be resumed");
                }
            }
            store::Event::Trouble { why } => self.daemon.store_in_trouble(Some(why)),
            store::Event::Recovered => self.daemon.store_in_trouble(None),
        }
    }

    fn call_ended(&mut self, call: &Call, outcome: Outcome) {
        let (word, words) = outcome.words();
        self.told_call(call, Some(format!("{word}: {words}")));
        self.daemon.outcome(call, outcome);
    }

    async fn message(&mut self, message: ControlMessage, inputs: &mut Inputs) {
        match message {
            ControlMessage::Look(look) => look(&self.daemon, &self.running()),
            ControlMessage::Order(order, reply) => self.order(order, reply),
            ControlMessage::Reloaded(zone, taken) => {
                if let Err(ReloadRefused { words, .. }) = &taken {
                    error!(event = "daemon.reload_failed", "the configuration was not taken over: {words}");
                }
                self.daemon.reloaded(zone, taken.err().map(|why| why.brief), Clock.now());
            }
            ControlMessage::Keys(setup, zones, keys) => self.keys(&setup, zones, keys),
            ControlMessage::Resolved(lookups) => self.daemon.resolved(lookups, Clock.now()),
            ControlMessage::Ready(readiness) => self.daemon.note_readiness(readiness),
            ControlMessage::Reconfigure(setup, compiled, reply) => {
                let said = self.reconfigure(setup, compiled, inputs).await;
                if let (Ok(_), Some(upgrade)) = (&said, &mut self.upgrade) {
                    upgrade.note_reload();
                }
                // Publish first: a client that hears of the reload must find it served.
                self.decide();
                // An error means that the client has gone.
                let _ = reply.send(said);
            }
            ControlMessage::Relocate(base, setup, reply) => {
                let fits = Arc::ptr_eq(&base, self.daemon.setup());
                if fits {
                    let words = databases(&setup);
                    self.daemon.relocate(setup, words);
                }
                // An error means that the client has gone.
                let _ = reply.send(fits);
            }
            ControlMessage::GeoTrouble(why) => {
                if let Some(why) = &why {
                    error!(
                        event = "geo.reload_failed",
                        "clients are found by the data that were read before: {why}"
                    );
                }
                self.daemon.geo_in_trouble(why);
            }
            ControlMessage::Upgrade(wait, reply) => self.upgrade(wait, reply),
            ControlMessage::UpgradeObstacle(reply) => drop(reply.send(self.shown_obstacle())),
            ControlMessage::Established => self.daemon.established(),
            ControlMessage::Stop => {
                if !self.is_stopping() {
                    self.systemd.stopping();
                    info!(event = "daemon.stopping", calls = self.calls.len(), "pointsman stops");
                }
                // Dropping the successor kills it and its answer channel, which tells the client that the
                // upgrade failed.
                self.successor = None;
                self.begin_to_stop();
                self.stop_probes().await;
            }
        }
    }

    /// Takes in the fencing state that databases keep, and adopts it if an operator's order asked for that.
    fn fences_found(&mut self, found: &[Memory], asked: Option<Asked>) {
        let Some((order, reply)) = asked else { return self.daemon.remembered(found, Clock.now()) };
        match self.daemon.adopt(found, &order, Clock.now()) {
            Ok(OrderResult::Done { words, ticket }) => self.unwritten.push((words, ticket, reply)),
            Ok(OrderResult::Later(receipt)) => drop(self.replies.insert(receipt, reply)),
            Ok(OrderResult::Asked(key)) => drop(self.asked.insert(key, reply)),
            Err(why) => drop(reply.send(Err(why))),
        }
    }

    fn order(&mut self, order: Order, reply: oneshot::Sender<Result<String, String>>) {
        if order.what == OrderKind::Adopt && self.daemon.decides() {
            return self.fences.look(&self.daemon, Some((order, reply)));
        }
        match self.daemon.order(order, Clock.now()) {
            Ok(OrderResult::Asked(key)) => drop(self.asked.insert(key, reply)),
            Ok(OrderResult::Later(receipt)) => drop(self.replies.insert(receipt, reply)),
            Ok(OrderResult::Done { words, ticket }) => self.unwritten.push((words, ticket, reply)),
            Err(why) => drop(reply.send(Err(why))),
        }
    }

    async fn reconfigure(
        &mut self,
        setup: Arc<Setup>,
        Compiled { image, signed }: Compiled,
        inputs: &mut Inputs,
    ) -> Result<String, String> {
        let old = Arc::clone(&self.daemon.setup().config);
        // This was checked before the keys were made; orders given since then count too.
        if let Some(why) = refusal(&self.daemon, &setup.config) {
            return Err(why);
        }
        self.systemd.reloading();
        let same_config = Arc::ptr_eq(&old, &setup.config);
        let words = match same_config {
            true => zones_words(&setup.changed_zones(self.daemon.setup())),
            false => difference(&old, &setup.config),
        };
        let doubts = self.daemon.stale_zones(&setup);
        // Reloading one zone does not change what is probed.
        if !same_config && let Some(probes) = self.probes.take() {
            let (probes, reports) = probes.replace(&setup.config).await;
            self.probes = Some(probes);
            inputs.reports = reports;
        }
        if let (Some(certificate), Some(files)) = (self.certificate(), &setup.config.tls) {
            certificate.follow(PemFiles::from(files));
            // In the background: a certificate file may lie on a mount that hangs.
            tokio::spawn(renew(Arc::clone(certificate)));
        }
        self.signatures = Signatures::of(signed.as_ref());
        if !same_config {
            self.durations = Durations::of(&setup.config);
        }
        telemetry::start_counters(&setup);
        self.daemon.reconfigure_with(setup, &image, words.clone());
        self.daemon.sign(signed);
        self.systemd.ready();
        let aliases = self.daemon.alias_views().into_iter().filter(|view| view.addresses.is_empty());
        let unresolved = aliases.map(|view| format!("alias target {}: {}", view.target, view.why));
        Ok(std::iter::once(words).chain(doubts).chain(unresolved).collect::<Vec<_>>().join("\n"))
    }

    /// Compiles the stored updates that the last conclusion has left, because there are too many.
    fn amend_if_due(&mut self) {
        if let Some(amendment) = self.daemon.amendment().filter(|_| self.amending.is_empty()) {
            self.amending.spawn_blocking(|| amendment.compile());
        }
    }

    /// Takes in the state of the zones' keys, unless it belongs to a setup that has been replaced.
    fn keys(&mut self, setup: &Arc<Setup>, zones: Vec<ZoneView>, keys: Option<Vec<Arc<ZoneKeys>>>) {
        if !Arc::ptr_eq(setup, self.daemon.setup()) {
            return;
        }
        self.daemon.show_keys(zones);
        if let Some(keys) = keys {
            self.signatures.set_keys(keys, setup, self.daemon.image());
        }
    }

    fn tick(&mut self) {
        if self.server.as_ref().is_some_and(Server::is_broken) {
            self.give_up("a DNS thread has ended");
        }
        self.systemd.alive();
        let now = Clock.now();
        let setup = Arc::clone(self.daemon.setup());
        self.signatures.renew(&setup, self.daemon.image(), now.wall);
        self.unmeasured.look(&self.daemon, now.mono);
        self.catch_up.try_if_due(
            setup.config.state_directory(),
            || self.daemon.owed_state().clone(),
            now.mono,
        );
        self.daemon.keep_writers(false, now);
        if self.daemon.wants_fences() {
            self.fences.look_again(&self.daemon);
        }
        if now.mono >= self.alive_at {
            self.daemon.keep(ALIVE, &now.wall);
            telemetry::keep(&self.daemon, &self.durations);
            self.alive_at = now.mono + ALIVE_EVERY;
        }
    }

    // ── outputs ──

    fn decide(&mut self) {
        let now = Clock.now();
        let effects = self.daemon.conclude(now);
        if let Some(table) = effects.publish {
            let zones = Arc::clone(table.zones());
            publish(&self.table, table);
            // After the table is published: secondaries that get a NOTIFY ask for the zone at once.
            if let Some(notifier) = &self.notifier {
                notifier.publish(&zones);
            }
            telemetry::concluded(Clock.mono().since(now.mono));
        }
        // A process that stood still may have lost its lead without knowing it. Whoever leads now makes these calls.
        let leads = self.shared.as_ref().is_none_or(SharedStore::leads);
        for call in effects.calls.into_iter().filter(|_| leads) {
            self.perform(call);
        }
        self.calls.call_off(|call| self.daemon.waits_in_vain(call));
        if let Some(probes) = &self.probes {
            probes.look(effects.looks);
        }
        let aftermath = self.daemon.aftermath(now);
        for event in aftermath.events {
            tell::log(&event);
            telemetry::event(&event);
            if let Some(listener) = &self.listener {
                let _ = listener.send(TraceEvent::Event(event));
            }
        }
        for over in aftermath.settled {
            telemetry::execution_over(&over.workflow, over.state);
            info!(event = "workflow.over", execution = %over.id, state = ?over.state, "{} is over: {:?}", over.id, over.state);
        }
        for notice in aftermath.notices {
            self.notices.send(notice, &self.daemon.setup().config);
        }
        if let Some(write) = aftermath.write {
            self.write(write);
        }
        if let Some(work) = aftermath.shared {
            self.share(work);
        }
        for (receipt, said) in aftermath.replies {
            if let Some(reply) = self.replies.remove(&receipt) {
                let _ = reply.send(said);
            }
        }
        for (words, ticket, reply) in std::mem::take(&mut self.unwritten) {
            match self.daemon.answer(&words, ticket, Clock.mono()) {
                // An error means that the client has gone; the order stays in force.
                Some(result) => drop(reply.send(result)),
                None => self.unwritten.push((words, ticket, reply)),
            }
        }
        self.wake = aftermath.wake;
    }

    fn perform(&mut self, call: Call) {
        self.told_call(&call, None);
        self.calls.perform(call);
    }

    fn told_call(&self, call: &Call, outcome: Option<String>) {
        if let Some(listener) = &self.listener {
            let (execution, stage) = (call.execution.to_string(), call.stage.clone());
            let _ = listener.send(TraceEvent::Call { execution, stage, agent: call.op.agent(), outcome });
        }
    }

    fn write(&mut self, write: Write) {
        let mut batch = Batch::default();
        batch.workflow(write.entries);
        batch
            .puts
            .extend(write.state.into_iter().map(|(key, value)| (key, value.map(|value| value.to_string()))));
        let Some(store) = &mut self.store else { return };
        if let Err(why) = store.append(batch) {
            self.daemon.store_failed(&why.to_string(), Clock.now());
        }
    }

    /// Hands over what the store of all sites needs.
    fn share(&mut self, work: SharedWork) {
        let SharedWork { write, own, stands, answers } = work;
        if let Some(shared) = &mut self.shared {
            shared.own(own);
            shared.stands(stands);
            if let Some(changes) = write {
                shared.write(changes);
            }
        }
        for (key, said) in answers {
            if let Some(reply) = self.asked.remove(&key) {
                // An error means that the client has gone.
                let _ = reply.send(said);
            }
        }
    }

    /// Leaves the store of all sites. `for_good`: another site leads at once; otherwise this one is back in a moment.
    async fn leave(&mut self, for_good: bool) {
        if let Some(shared) = self.shared.take() {
            shared.end(for_good).await;
        }
    }

    // ── start and stop of serving ──

    /// Opens DNS after the first round of checks, when that takes too long, or at once on recent state.
    fn open_if_due(&mut self) {
        if self.server.is_some() || self.is_stopping() || self.daemon.setup().config.mode == Mode::Observe {
            return;
        }
        let first_round = self.daemon.senses().first_round_over();
        let late = Clock.mono() >= self.open_at;
        // Orders that were given elsewhere meanwhile must count from the first answer on. Alias targets need their
        // addresses, and zones what updates have changed.
        let has_updates = self.daemon.amendment().is_none();
        let is_prepared = self.daemon.has_joined() && self.daemon.has_asked_for_aliases() && has_updates;
        if !(late || ((first_round || self.fresh) && is_prepared)) {
            return;
        }
        let Some(sockets) = self.sockets.take() else { return };
        let addresses = sockets.udp_addresses();
        let limits = self.daemon.setup().config.dns.clone();
        match Server::start(sockets, Arc::clone(&self.table), &limits, Some(self.updates.clone())) {
            Ok(server) => self.server = Some(server),
            Err(why) => return self.give_up(&format!("DNS cannot be served: {why}")),
        }
        self.daemon.serves(true);
        if !self.daemon.has_joined() {
            warn!(
                "the store that the sites share was not reached in time: DNS is served by what this site has kept"
            );
        }
        let basis = match (first_round, self.fresh) {
            (true, _) => "after the first round of checks",
            (_, true) => "on the state that the process before this one left",
            _ => "although the first round of checks is not over",
        };
        let generation = self.table.load().generation();
        info!(event = "daemon.serving", ?addresses, table = generation.0, "DNS is served {basis}");
        if !first_round && !self.fresh {
            warn!("some checks have not answered yet; `pointsman status` shows which");
        }
        let _ = self.serving.send(true);
        self.systemd.ready();
        self.systemd.status(&format!("serving {} addresses", addresses.len()));
    }

    /// Starts to notify secondary servers once DNS is served, because they ask for the zone at once.
    fn notify_if_due(&mut self) {
        if self.notifier.is_none() && self.server.is_some() && !self.is_stopping() {
            let listen = &self.daemon.setup().config.listen;
            let local = listen.dns.iter().map(SocketAddr::ip).collect();
            self.notifier = Some(Notifier::start(Arc::clone(self.table.load().zones()), local));
        }
    }

    /// The TLS certificate that clients are shown, or will be once DNS is served.
    fn certificate(&self) -> Option<&Arc<Certificate>> {
        let waiting = self.sockets.as_ref().and_then(Sockets::certificate);
        self.server.as_ref().and_then(Server::certificate).or(waiting)
    }

    fn running(&self) -> Running {
        let counts = self.server.as_ref().map_or(self.counts, Server::counts);
        let notified = self.notifier.as_ref().map_or([0; 3], Notifier::counts);
        let certificate_ends = self.certificate().map(|certificate| certificate.ends());
        let serving = self.server.is_some();
        let journal = self.store.as_ref().map(Store::reader);
        Running { now: Clock.now(), serving, counts, notified, certificate_ends, journal }
    }

    fn begin_to_stop(&mut self) {
        self.stop_at.get_or_insert(Clock.mono() + STOP_WAIT);
        self.daemon.stop();
        self.daemon.keep_writers(true, Clock.now());
        self.daemon.keep(ALIVE, &Clock.now().wall);
    }

    async fn stop_probes(&mut self) {
        if let Some(probes) = self.probes.take() {
            probes.stop().await;
        }
    }

    /// Checks continue during a handover, because this process still answers queries.
    fn is_probing(&self) -> bool {
        !self.is_stopping() || self.successor.is_some()
    }

    fn is_stopping(&self) -> bool {
        self.stop_at.is_some()
    }

    /// Stops the daemon because of a fault that only a new process can repair. The service manager starts
    /// one, which serves from the state that this one leaves.
    fn give_up(&mut self, why: &str) {
        error!(event = "daemon.broken", "{why}; giving up, to be started again");
        self.stop_at.get_or_insert(Clock.mono() + STOP_WAIT);
        self.daemon.stop();
    }

    async fn end(mut self) {
        if !self.calls.is_empty() {
            warn!(
                calls = self.calls.len(),
                "calls are still under way; they are looked at again at the next start"
            );
        }
        self.calls.abort();
        self.leave(true).await;
        // Dropping these joins their threads, which would block this one.
        let (server, store) = (self.server.take(), self.store.take());
        let _ = tokio::task::spawn_blocking(move || {
            drop(server);
            drop(store);
        })
        .await;
        info!(event = "daemon.stopped", "pointsman has stopped");
    }
}

fn zones_words(changed: &[String]) -> String {
    match changed {
        [] => "no zone has changed".to_owned(),
        changed => format!("zones changed: {}", changed.join(", ")),
    }
}

/// Publishes a table, unless it is not newer than the one that is served.
fn publish(served: &ArcSwap<Table>, table: Arc<Table>) {
    let generation = served.load().generation();
    if table.generation() <= generation {
        let (served, offered) = (generation.0, table.generation().0);
        error!(served, offered, "a table that is not newer was refused");
        return;
    }
    served.store(table);
}

/// Waits for news from the store that the sites share.
async fn next(shared: &mut Option<SharedStore>) -> Option<SharedEvent> {
    match shared {
        Some(shared) => shared.event().await,
        None => std::future::pending().await,
    }
}

async fn after(span: Option<Duration>) {
    match span {
        Some(span) => sleep_until(tokio::time::Instant::now() + span).await,
        None => std::future::pending().await,
    }
}

fn is_fresh(alive: Option<pointsman_base::Timestamp>, now: Now) -> bool {
    let age = alive.and_then(|alive| Duration::try_from(now.wall.duration_since(alive)).ok());
    if let Some(age) = age {
        info!(age = %show_span(age), "the process before this one was last alive {} ago", show_span(age));
    }
    age.is_some_and(|age| age <= FRESH)
}
