//! The control loop.
//!
//! Each turn handles the messages that have arrived, makes every decision that follows, publishes
//! the new table and starts agent calls, and only then logs and journals what happened. Nothing
//! here waits for a disk, a target or a client: slow work runs in other tasks, which send back its
//! result.

mod inputs;
mod outputs;
mod serving;
mod startup;
mod upgrade;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use arc_swap::ArcSwap;
use pointsman_base::Mono;
use pointsman_config::Mode;
use pointsman_decide::anycast::ProcessState;
use pointsman_decide::{Amended, Daemon, Gap, OrderId, Setup};
use pointsman_dns_notify::Notifier;
use pointsman_io::Clock;
use pointsman_log::{error, info};
use pointsman_probe::{Inbox, ProbeReport, Probes};
use pointsman_query::Counts;
use pointsman_serve::{DnsServer, Sockets, UpdateQueue, UpdateSender};
use pointsman_store::{self as store, EmbeddedStore, SharedStore};
use pointsman_store_protocol::SharedEvent;
use pointsman_sys::{Succession, Successor, Systemd};
use pointsman_table::{Signed, Table};
use tokio::sync::{Mutex, mpsc, oneshot, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, sleep_until};

use super::beacon::{Beacon, SocketTests};
use super::calls::Calls;
use super::catch_up::CatchUp;
use super::feed::Feed;
use super::fences::Fences;
use super::handle::{ControlMessage, Handle, MESSAGES_MAX, ReplySender, TraceEvent};
use super::notices::Notices;
use super::pending_upgrade::Waiting;
use super::promotions::Promotions;
use super::signatures::Signatures;
use super::stale_load::StaleLoad;
use super::telemetry::Durations;
use super::unmeasured::Unmeasured;
use super::{aliases, keys, ready, schedules, updates};

pub(super) use self::upgrade::no_upgrade;

/// What the daemon is started with.
#[derive(Debug)]
pub struct DaemonOptions {
    /// The configuration and everything that it names.
    pub setup: Arc<Setup>,
    /// The signatures of the zones, if any zone is signed ([`sign`](super::sign)).
    pub signed: Option<Arc<Signed>>,
    /// The DNS sockets, bound before anything else so that an address in use is found out at once;
    /// `None` in mode `observe`.
    pub sockets: Option<Sockets>,
    /// Receives probe results, events and agent calls; `None` if nothing listens.
    pub listener: Option<mpsc::UnboundedSender<TraceEvent>>,
    /// Connection to the service manager.
    pub systemd: Systemd,
    /// What is needed to hand over to a new process; `None` if this daemon cannot.
    pub succession: Option<Arc<Succession>>,
    /// Whether this process takes over from another, which resumes from the store if this one never
    /// serves. Until [`Handle::established`] it writes nothing that an older version could not
    /// read.
    pub succeeds: bool,
}

/// How the daemon ended, unless its task panicked.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum DaemonEnd {
    /// The daemon was asked to stop, or stopped because of an error in its log.
    Stopped,
    /// Another process has taken over and serves.
    Succeeded,
}

/// Time that agent calls in flight have to end when the daemon stops. The next start checks what
/// became of those that are cut off.
pub const STOP_WAIT: Duration = Duration::from_secs(5);
/// How often the daemon records in the store that it is alive.
const ALIVE_EVERY: Duration = Duration::from_secs(30);
/// Log target of this module and its submodules, so that one `POINTSMAN_LOG` filter selects all of
/// them.
const LOG_TARGET: &str = "pointsman::control::run";
const TICK: Duration = Duration::from_secs(1);
/// Most probe reports handled before the next decisions.
const REPORTS_MAX: usize = 1024;

/// Starts the daemon, which runs until it is asked to stop.
///
/// It ends at once, with the reason in its log, if another daemon owns the store. If the store
/// merely cannot be written to, DNS is still served.
pub fn start(options: DaemonOptions) -> (Handle, JoinHandle<DaemonEnd>) {
    let (sender, mut messages) = mpsc::channel(MESSAGES_MAX);
    let (serving, is_serving) = watch::channel(false);
    let inbox = Inbox::default();
    let (tests, test_requests) = mpsc::channel(ready::REQUESTS_MAX);
    let config = watch::Sender::new(Arc::clone(&options.setup.config));
    let beacon = Beacon::default();
    let feed = Feed::default();
    let handle = Handle {
        messages: sender,
        inbox: inbox.clone(),
        serving: is_serving,
        tests,
        config,
        beacon: beacon.clone(),
        feed: feed.clone(),
    };
    let (updates, requests) = UpdateQueue::open();

    // The queues outlive a task that panics.
    let test_requests = Arc::new(Mutex::new(test_requests));
    let requests = Arc::new(Mutex::new(requests));
    handle.keep_running("aliases", aliases::run);
    handle.keep_running("keys", keys::run);
    handle.keep_running("readiness", move |handle| {
        ready::run(handle, Arc::clone(&test_requests))
    });
    handle.keep_running("schedules", schedules::run);
    handle.keep_running("updates", move |handle| {
        updates::run(handle, Arc::clone(&requests))
    });
    let task = tokio::spawn(async move {
        let mut next = (options, None);
        loop {
            let (options, service) = next;
            let control = match Control::new(
                options,
                &inbox,
                serving.clone(),
                beacon.clone(),
                feed.clone(),
                updates.clone(),
                service,
            )
            .await
            {
                Ok((control, inputs)) => control.run(&mut messages, inputs).await,
                Err(why) => {
                    error!(event = "daemon.refused", "{why}");
                    return DaemonEnd::Stopped;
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
    For(DaemonEnd),
    /// Start the loop again from the store, because a successor took it and gave it back, or
    /// because it can be written to at last. The same threads keep answering queries.
    Again(Box<DaemonOptions>, Option<Service>),
}

/// The DNS server and the table that it answers from.
struct Service {
    server: DnsServer,
    socket_tests: Option<SocketTests>,
    table: Arc<ArcSwap<Table>>,
}

/// Where the result of an upgrade goes.
type Reply = oneshot::Sender<Result<String, String>>;

/// Inputs of the loop other than control messages.
struct Inputs {
    reports: mpsc::Receiver<ProbeReport>,
    stored: mpsc::UnboundedReceiver<store::WriterEvent>,
}

/// An upgrade that was requested and has not begun to hand over.
struct PendingUpgrade {
    reply: Reply,
    /// How long it may wait for running stages.
    wait: Duration,
    waiting: Waiting,
    /// `None` while the successor is preparing.
    successor: Option<Successor>,
    /// Whether the wait was logged.
    has_waited: bool,
}

struct Control {
    daemon: Daemon,
    table: Arc<ArcSwap<Table>>,
    sockets: Option<Sockets>,
    server: Option<DnsServer>,
    socket_tests: Option<SocketTests>,
    beacon: Beacon,
    feed: Feed,
    process: watch::Receiver<ProcessState>,
    notifier: Option<Notifier>,
    counts: Counts,
    serving: watch::Sender<bool>,
    probes: Option<Probes>,
    durations: Durations,
    calls: Calls,
    notices: Notices,
    fences: Fences,
    promotions: Promotions,
    signatures: Signatures,
    unmeasured: Unmeasured,
    stale_load: StaleLoad,
    /// Compiles many updates at once, outside the loop.
    amending: JoinSet<Amended>,
    /// Where the DNS server hands over dynamic updates.
    updates: UpdateSender,
    store: Option<EmbeddedStore>,
    /// The store that the sites share; `None` if this one decides alone.
    shared: Option<SharedStore>,
    catch_up: CatchUp,
    /// Why the site had no shared state when that was last logged.
    logged_gap: Option<Gap>,
    /// The clients that wait for replies to their orders.
    replies: BTreeMap<OrderId, ReplySender>,
    listener: Option<mpsc::UnboundedSender<TraceEvent>>,
    systemd: Systemd,
    shown_status: String,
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
    /// A reload is applied, and not yet saved.
    is_saving: bool,
    /// Its successor, while that is preparing.
    preparing: JoinSet<Result<Successor, String>>,
    /// A successor that is prepared and waits for the store.
    successor: Option<(Successor, Reply)>,
}

impl Control {
    async fn run(
        mut self,
        messages: &mut mpsc::Receiver<ControlMessage>,
        mut inputs: Inputs,
    ) -> Ended {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reports = Vec::with_capacity(REPORTS_MAX);
        self.decide();
        if self.daemon.setup().config.mode == Mode::Observe {
            // No socket is opened in this mode, so the service manager has nothing to wait for.
            self.systemd.ready();
            self.show_status();
        }

        self.open_if_due();
        self.notify_if_due();
        loop {
            let wake = self.wake.map(|at| at.since(Clock.mono()));
            let setup = Arc::clone(self.daemon.setup());
            let image = Arc::clone(self.daemon.publisher().image());
            tokio::select! {
                count = inputs.reports.recv_many(&mut reports, REPORTS_MAX), if self.is_probing() => {
                    if count == 0 {
                        self.give_up("probing stopped unexpectedly");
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
                    ended
                        .into_iter()
                        .for_each(|(call, outcome)| self.call_ended(&call, outcome));
                    // Before the next decision, which may start the next stage.
                    self.upgrade_if_due();
                }
                Some(ended) = self.notices.ended() => {
                    ended.iter().for_each(|(call, outcome)| {
                        self.daemon.notice_ended(call, outcome, Clock.now())
                    });
                }
                Some((found, asked)) = self.fences.found() => self.fences_found(&found, asked),
                Some(found) = self.promotions.found() => self.daemon.promotions_read(&found),
                Some(prepared) = self.preparing.join_next() => self.prepared(prepared),
                Some(written) = self.catch_up.ended() => {
                    // Resume from the store only if no order was given since this write began; else
                    // the next write includes it.
                    if written.is_some_and(|written| written == *self.daemon.storage().owed_state())
                        && !self.is_stopping()
                    {
                        info!(
                            event = "store.opened",
                            "the store can be written to: the daemon resumes from it"
                        );
                        self.stop_probes().await;
                        self.leave(false).await;
                        return self.again();
                    }
                }
                message = messages.recv() => {
                    let only_reads = matches!(message, Some(ControlMessage::Query(_)));
                    self.message(message.unwrap_or(ControlMessage::Stop), &mut inputs)
                        .await;
                    if only_reads {
                        continue;
                    }
                }
                signed = self.signatures.made(&setup, &image) => self.daemon.sign(signed),
                // A panic is reported by the panic handler, and the next turn tries again.
                Some(amended) = self.amending.join_next() => amended.into_iter().for_each(|it| self.daemon.amend(it)),
                Ok(()) = self.process.changed() => {}
                _ = tick.tick() => self.tick(),
                () = after(wake) => {}
            }
            self.take_store_events(&mut inputs);
            self.decide();
            self.amend_if_due();
            self.open_if_due();
            self.notify_if_due();
            self.upgrade_if_due();
            if let Some(stop_at) = self.stop_at {
                // A handover begins only when the successor can resume all calls that are left.
                let settled =
                    (self.calls.is_empty() || self.successor.is_some()) && self.daemon.is_settled();
                if settled || Clock.mono() >= stop_at {
                    break;
                }
            }
        }

        match self.successor.take() {
            Some((successor, reply)) => {
                self.hand_over(successor, reply, messages, &mut inputs.reports)
                    .await
            }
            None => {
                self.end().await;
                Ended::For(DaemonEnd::Stopped)
            }
        }
    }
}

/// Publishes a table, unless it is not newer than the one that is served.
fn publish(served: &ArcSwap<Table>, table: Arc<Table>) {
    let generation = served.load().generation();
    if table.generation() <= generation {
        let served = generation.0;
        let offered = table.generation().0;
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
