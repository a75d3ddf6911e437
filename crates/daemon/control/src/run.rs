//! The control loop.
//!
//! Each turn handles the messages that have arrived, makes every decision that follows, publishes
//! the new table and starts agent calls, and only then logs and journals what happened. Nothing
//! here waits for a disk, a target or a client: slow work runs in other tasks, which send back its
//! result.

mod handover;
mod inputs;
mod messages;
mod outputs;
mod serving;
mod shutdown;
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
use tokio::sync::{Mutex, mpsc, watch};
use tokio::task::{JoinHandle, JoinSet};
use tokio::time::{MissedTickBehavior, interval, sleep_until};

use self::handover::Handover;
use self::shutdown::Absence;
use self::upgrade::PendingUpgrade;
use super::beacon::{Beacon, SocketTests};
use super::calls::Calls;
use super::catch_up::CatchUp;
use super::chores::Chores;
use super::feed::Feed;
use super::fences::Fences;
use super::handle::{ControlMessage, Handle, MESSAGES_MAX, ReplySender, TraceEvent};
use super::notices::Notices;
use super::promotions::Promotions;
use super::signatures::Signatures;
use super::stale_load::StaleLoad;
use super::telemetry::Durations;
use super::unmeasured::Unmeasured;
use super::{aliases, keys, ready, schedules, updates};

pub(super) use self::upgrade::report_upgrade_failure;

/// What the daemon is started with.
#[derive(Debug)]
pub struct DaemonOptions {
    /// The configuration and everything that it names.
    pub setup: Arc<Setup>,
    /// The signatures of the zones, if any zone is signed ([`sign`](super::sign)).
    pub signed: Option<Arc<Signed>>,
    /// The DNS sockets; `None` in mode `observe`. They are bound first, so that an address that is
    /// in use fails the start at once.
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

/// How long a stopping daemon waits for agent calls in flight. The next start checks the outcome of
/// the calls that were aborted.
pub const STOP_WAIT: Duration = Duration::from_secs(5);
/// How often the daemon records in the store that it is alive.
const ALIVE_EVERY: Duration = Duration::from_secs(30);
/// Log target of this module and its submodules, so that one `POINTSMAN_LOG` filter selects all of
/// them.
const LOG_TARGET: &str = "pointsman::control::run";
const TICK: Duration = Duration::from_secs(1);
/// Maximum number of probe reports that are handled before the next decision.
const REPORTS_MAX: usize = 1024;

/// Starts the daemon, which runs until it is asked to stop.
///
/// The daemon logs an error and ends at once if another daemon owns the store. If the store only
/// cannot be written to, DNS is still served.
pub fn start(options: DaemonOptions) -> (Handle, JoinHandle<DaemonEnd>) {
    let (message_sender, messages) = mpsc::channel(MESSAGES_MAX);
    let (serving, is_serving) = watch::channel(false);
    let (test_sender, test_requests) = mpsc::channel(ready::REQUESTS_MAX);
    let (updates, update_requests) = UpdateQueue::open();
    let links = Links {
        inbox: Inbox::default(),
        serving,
        beacon: Beacon::default(),
        feed: Feed::default(),
        updates,
    };
    let handle = Handle {
        messages: message_sender,
        inbox: links.inbox.clone(),
        serving: is_serving,
        tests: test_sender,
        config: watch::Sender::new(Arc::clone(&options.setup.config)),
        beacon: links.beacon.clone(),
        feed: links.feed.clone(),
    };

    // A task that panics is restarted, so its queue must outlive it.
    let test_requests = Arc::new(Mutex::new(test_requests));
    let update_requests = Arc::new(Mutex::new(update_requests));
    handle.keep_running("aliases", aliases::run);
    handle.keep_running("keys", keys::run);
    handle.keep_running("readiness", move |handle| {
        ready::run(handle, Arc::clone(&test_requests))
    });
    handle.keep_running("schedules", schedules::run);
    handle.keep_running("updates", move |handle| {
        updates::run(handle, Arc::clone(&update_requests))
    });

    let task = tokio::spawn(run_daemon(options, links, messages));
    (handle, task)
}

/// Runs the control loop, and restarts it whenever it has to resume from the store.
async fn run_daemon(
    mut options: DaemonOptions,
    links: Links,
    mut messages: mpsc::Receiver<ControlMessage>,
) -> DaemonEnd {
    let mut running_server = None;
    loop {
        let (control, inputs) = match Control::new(options, &links, running_server).await {
            Ok(started) => started,
            Err(why) => {
                error!(event = "daemon.refused", "{why}");
                return DaemonEnd::Stopped;
            }
        };

        match control.run(&mut messages, inputs).await {
            LoopEnd::Exit(end) => return end,
            LoopEnd::Restart(next_options, server) => {
                options = *next_options;
                running_server = server;
            }
        }
    }
}

/// The loop's connections to other tasks. They outlive a restart of the loop.
struct Links {
    inbox: Inbox,
    serving: watch::Sender<bool>,
    beacon: Beacon,
    feed: Feed,
    updates: UpdateSender,
}

/// How the control loop ended.
enum LoopEnd {
    /// The daemon ends.
    Exit(DaemonEnd),
    /// The loop starts again from the store, because a successor has failed to take over, or
    /// because the store has become writable. The same threads keep answering queries.
    Restart(Box<DaemonOptions>, Option<RunningServer>),
}

/// The DNS server and the table that it answers from, while the loop restarts.
struct RunningServer {
    server: DnsServer,
    socket_tests: Option<SocketTests>,
    table: Arc<ArcSwap<Table>>,
}

/// Inputs of the loop other than control messages.
struct Inputs {
    reports: mpsc::Receiver<ProbeReport>,
    store_events: mpsc::UnboundedReceiver<store::WriterEvent>,
}

/// The daemon's state, and the adapters that carry out its decisions.
struct Control {
    daemon: Daemon,
    /// The table that the DNS threads answer from.
    table: Arc<ArcSwap<Table>>,
    /// The DNS sockets, until the server takes them.
    sockets: Option<Sockets>,
    /// `None` while DNS is not served.
    server: Option<DnsServer>,
    socket_tests: Option<SocketTests>,
    beacon: Beacon,
    feed: Feed,
    process: watch::Receiver<ProcessState>,
    notifier: Option<Notifier>,
    /// The query counters that are reported while there is no server.
    counts: Counts,
    serving: watch::Sender<bool>,
    probes: Option<Probes>,
    durations: Durations,
    calls: Calls,
    notices: Notices,
    fences: Fences,
    promotions: Promotions,
    chores: Chores,
    signatures: Signatures,
    unmeasured: Unmeasured,
    stale_load: StaleLoad,
    /// Compiles large batches of dynamic updates outside the loop.
    amending: JoinSet<Amended>,
    /// Where the DNS server hands over dynamic updates.
    updates: UpdateSender,
    /// `None` if the store cannot be written to, or was closed for a successor.
    store: Option<EmbeddedStore>,
    /// The store that the sites share; `None` if this site decides alone.
    shared: Option<SharedStore>,
    catch_up: CatchUp,
    /// Why the site had no shared state when that was last logged.
    logged_gap: Option<Gap>,
    /// The clients that wait for replies to their orders.
    replies: BTreeMap<OrderId, ReplySender>,
    listener: Option<mpsc::UnboundedSender<TraceEvent>>,
    systemd: Systemd,
    /// The status line that was last sent to the service manager.
    shown_status: String,
    /// When DNS opens at the latest, even if the first round of checks is not over.
    open_at: Mono,
    /// Whether an earlier process left state that is recent enough to serve from.
    has_recent_state: bool,
    /// When the daemon next records in the store that it is alive.
    record_alive_at: Mono,
    /// When the next decision is due, even if no input arrives.
    wake_at: Option<Mono>,
    /// When a stopping daemon ends at the latest; `None` while it is not stopping.
    stop_at: Option<Mono>,
    succession: Option<Arc<Succession>>,
    /// An upgrade that was requested and has not begun to hand over.
    upgrade: Option<PendingUpgrade>,
    /// A reload is applied, and not yet saved.
    is_saving_reload: bool,
    /// Waits for the successor of `upgrade` to prepare.
    preparing_successor: JoinSet<Result<Successor, String>>,
    /// The handover that follows when the loop has stopped.
    handover: Option<Handover>,
}

impl Control {
    async fn run(
        mut self,
        messages: &mut mpsc::Receiver<ControlMessage>,
        mut inputs: Inputs,
    ) -> LoopEnd {
        let mut tick = interval(TICK);
        tick.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut reports = Vec::with_capacity(REPORTS_MAX);

        self.decide();
        if self.daemon.setup().config.mode == Mode::Observe {
            // No socket is opened in this mode, so the service manager has nothing to wait for.
            self.systemd.ready();
            self.show_status();
        }
        self.open_dns_if_due();
        self.start_notifier_if_due();

        loop {
            let wake_in = self.wake_at.map(|wake_at| wake_at.since(Clock.mono()));
            let setup = Arc::clone(self.daemon.setup());
            let image = Arc::clone(self.daemon.publisher().image());
            tokio::select! {
                count = inputs.reports.recv_many(&mut reports, REPORTS_MAX),
                    if self.is_probing() =>
                {
                    if count == 0 {
                        self.stop_after_fault("probing stopped unexpectedly");
                    }

                    self.handle_probe_reports(&mut reports);
                    if !self.daemon.has_news() {
                        continue;
                    }
                }
                Some(event) = inputs.store_events.recv() => self.handle_store_event(event),
                Some(event) = next_shared_event(&mut self.shared) => {
                    self.handle_shared_event(event);
                }
                Some(ended) = self.calls.ended() => {
                    for (call, outcome) in ended {
                        self.handle_call_outcome(&call, outcome);
                    }

                    // Try to hand over now, because the next decision may start another stage.
                    self.upgrade_if_due();
                }
                Some(ended) = self.notices.ended() => {
                    for (call, outcome) in &ended {
                        self.daemon.notice_ended(call, outcome, Clock.now());
                    }
                }
                Some((found, asked)) = self.fences.found() => self.handle_fences(&found, asked),
                Some(found) = self.promotions.found() => self.daemon.promotions_read(&found),
                Some(prepared) = self.preparing_successor.join_next() => {
                    self.handle_prepared_successor(prepared);
                }
                Some(written) = self.catch_up.ended() => {
                    // The store lacks any order that was given after this write began. Resuming
                    // would lose that order, so the loop waits for the next write, which has it.
                    if let Some(written) = written
                        && written == *self.daemon.storage().unwritten_state()
                        && !self.is_stopping()
                    {
                        return self.resume_from_writable_store().await;
                    }
                }
                message = messages.recv() => {
                    // The channel closes when the last handle is dropped.
                    let message = message.unwrap_or(ControlMessage::Stop);
                    let only_reads = matches!(message, ControlMessage::Query(_));
                    self.handle_message(message, &mut inputs).await;
                    if only_reads {
                        continue;
                    }
                }
                signed = self.signatures.made(&setup, &image) => self.daemon.sign(signed),
                Some(joined) = self.amending.join_next() => {
                    // A panic is reported by the panic handler, and the next turn tries again.
                    if let Ok(amended) = joined {
                        self.daemon.amend(amended);
                    }
                }
                Ok(()) = self.process.changed() => {}
                _ = tick.tick() => self.handle_tick(),
                () = sleep_or_pend(wake_in) => {}
            }

            self.handle_ready_store_events(&mut inputs);
            self.decide();
            self.amend_if_due();
            self.open_dns_if_due();
            self.start_notifier_if_due();
            self.upgrade_if_due();
            if self.has_finished_stopping() {
                break;
            }
        }

        if let Some(handover) = self.handover.take() {
            return self
                .hand_over(handover, messages, &mut inputs.reports)
                .await;
        }

        self.shut_down().await;
        LoopEnd::Exit(DaemonEnd::Stopped)
    }

    /// Restarts the loop, now that a store that could not be opened at the start has all changes.
    async fn resume_from_writable_store(mut self) -> LoopEnd {
        info!(
            event = "store.opened",
            "the store can be written to: the daemon resumes from it"
        );
        self.stop_probes().await;
        self.leave_shared_store(Absence::Brief).await;
        self.into_restart()
    }

    /// Starts the control loop again from the store, while the same threads keep answering queries.
    fn into_restart(self) -> LoopEnd {
        let Self {
            daemon,
            table,
            server,
            socket_tests,
            sockets,
            listener,
            systemd,
            succession,
            ..
        } = self;

        let options = DaemonOptions {
            setup: daemon.setup_to_resume(),
            signed: daemon.publisher().signed().cloned(),
            sockets,
            listener,
            systemd,
            succession,
            succeeds: false,
        };
        let running_server = server.map(|server| RunningServer {
            server,
            socket_tests,
            table,
        });
        LoopEnd::Restart(Box::new(options), running_server)
    }
}

/// Publishes a table, unless it is not newer than the one that is served.
fn publish_table(served: &ArcSwap<Table>, table: Arc<Table>) {
    let generation = served.load().generation();
    if table.generation() <= generation {
        let served = generation.0;
        let offered = table.generation().0;
        error!(served, offered, "a table that is not newer was refused");
        return;
    }

    served.store(table);
}

/// Waits for an event of the shared store; for ever if there is no such store.
async fn next_shared_event(shared: &mut Option<SharedStore>) -> Option<SharedEvent> {
    match shared {
        Some(shared) => shared.event().await,
        None => std::future::pending().await,
    }
}

/// Sleeps for `span`; for ever if it is `None`.
async fn sleep_or_pend(span: Option<Duration>) {
    match span {
        Some(span) => sleep_until(tokio::time::Instant::now() + span).await,
        None => std::future::pending().await,
    }
}
