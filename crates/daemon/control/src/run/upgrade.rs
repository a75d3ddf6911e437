//! Hands over to a new process that runs the program on disk (see [`pointsman_sys::Succession`]).
//!
//! ```text
//! upgrade ─► successor prepares ─► running stages end ─► the store changes hands ─► the successor serves
//!                                                                  │
//!                            this daemon resumes from the store ◄──┘ if it does not
//! ```
//! This process runs its checks and answers queries until the successor serves.

use std::time::Duration;

use pointsman_base::rounded_span;
use pointsman_decide::RefusedKind;
use pointsman_io::Clock;
use pointsman_log::{error, info};
use pointsman_probe::ProbeReport;
use pointsman_store_protocol::frame::FrameKind;
use pointsman_sys::Successor;
use tokio::sync::mpsc;
use tokio::task::JoinError;
use tokio::time::interval;

use super::{
    Control, DaemonEnd, DaemonOptions, Ended, LOG_TARGET, PendingUpgrade, REPORTS_MAX, Reply,
    Service, TICK,
};
use crate::handle::ControlMessage;
use crate::pending_upgrade::{Action, UPGRADE_WAIT_MAX, UpgradeBlocker, Waiting};

/// Time that a successor has to read and compile everything, signatures included.
const PREPARE_WAIT: Duration = Duration::from_secs(120);
/// Time that a successor has to serve once it may open the store, in addition to the time that the
/// first round of checks may take (`open_after`).
const TAKE_OVER_WAIT: Duration = Duration::from_secs(30);
/// Time for the answer to the upgrade order to leave before this process ends.
const REPLY_WAIT: Duration = Duration::from_millis(100);

impl PendingUpgrade {
    pub(super) fn note_reload(&mut self) {
        self.waiting.outdated = true;
    }
}

impl Control {
    /// Starts a successor in the background; nothing else changes until it is prepared and no stage
    /// is running.
    pub(super) fn upgrade(&mut self, wait: Duration, reply: Reply) {
        let refused = match &self.succession {
            _ if self.is_stopping() || self.beacon.is_stopping() => "the daemon is stopping",
            _ if self.upgrade.is_some() => "an upgrade is under way",
            None => "this daemon cannot hand over",
            Some(_) => {
                let now = Clock.mono();
                let wait = wait.min(UPGRADE_WAIT_MAX);
                let waiting = Waiting {
                    deadline: now + wait,
                    prepared_at: now,
                    outdated: false,
                };
                self.upgrade = Some(PendingUpgrade {
                    reply,
                    wait,
                    waiting,
                    successor: None,
                    has_waited: false,
                });
                return self.start_successor();
            }
        };
        let _ = reply.send(Err(refused.to_owned()));
    }

    fn start_successor(&mut self) {
        let Some(succession) = self.succession.clone() else {
            return;
        };

        info!(
            target: LOG_TARGET,
            event = "daemon.upgrading",
            program = %succession.program().display(),
            "a successor is started"
        );
        self.preparing.spawn_blocking(move || {
            let program = succession.program().display();
            let mut successor = succession
                .begin()
                .map_err(|why| format!("cannot start {program}: {why}"))?;
            successor
                .prepared(PREPARE_WAIT)
                .map_err(|why| format!("{program}: {why}"))?;
            Ok(successor)
        });
    }

    /// The successor is prepared, or has failed.
    pub(super) fn prepared(&mut self, prepared: Result<Result<Successor, String>, JoinError>) {
        let Some(mut upgrade) = self.upgrade.take() else {
            return;
        };
        match prepared.unwrap_or_else(|broken| Err(format!("the upgrade panicked: {broken}"))) {
            Ok(successor) => {
                upgrade.successor = Some(successor);
                upgrade.waiting.prepared_at = Clock.mono();
                self.upgrade = Some(upgrade);
            }
            Err(why) => fail_upgrade(&why, upgrade.reply),
        }
    }

    /// Begins the handover if a successor is prepared and nothing is in the way, or gives the
    /// upgrade up.
    ///
    /// Every durable start of a stage must have been turned into a call, so call this only after a
    /// decision and before the store reports another write.
    pub(super) fn upgrade_if_due(&mut self) {
        // A successor may start from the saved configuration, so that must be the served one.
        let is_due = |upgrade: &mut PendingUpgrade| upgrade.successor.is_some() && !self.is_saving;
        let Some(mut upgrade) = self.upgrade.take_if(is_due) else {
            return;
        };
        if self.is_stopping() || self.beacon.is_stopping() {
            return drop(upgrade.reply.send(Err("the daemon is stopping".to_owned())));
        }
        if upgrade.has_waited && upgrade.reply.is_closed() {
            return fail_upgrade("the command that requested it has ended", upgrade.reply);
        }

        let blocker = self.blocker();
        match (
            upgrade.waiting.action(blocker.as_ref(), Clock.mono()),
            blocker,
        ) {
            (Action::HandOver, _) => {
                let Some(successor) = upgrade.successor else {
                    return;
                };

                let id = successor.id();
                let calls = self.calls.len();
                info!(
                    target: LOG_TARGET,
                    event = "daemon.handing_over",
                    successor = id,
                    calls,
                    "process {id} is prepared"
                );
                self.successor = Some((successor, upgrade.reply));
                return self.begin_to_stop();
            }
            (Action::Refuse, Some(blocker)) => {
                return fail_upgrade(&blocker.refusal(upgrade.wait), upgrade.reply);
            }
            (Action::Replace, _) => {
                // Dropping a successor waits for the end of its process.
                let replaced = upgrade.successor.take();
                tokio::task::spawn_blocking(move || drop(replaced));
                upgrade.waiting.outdated = false;
                self.start_successor();
            }
            (_, Some(blocker @ UpgradeBlocker::Stages(_))) if !upgrade.has_waited => {
                info!(
                    target: LOG_TARGET,
                    event = "daemon.upgrade_waiting",
                    "the upgrade waits for {blocker}"
                );
                upgrade.has_waited = true;
            }
            _ => {}
        }

        self.upgrade = Some(upgrade);
    }

    fn blocker(&self) -> Option<UpgradeBlocker> {
        UpgradeBlocker::of_stages(self.calls.running_stages()).or_else(|| {
            // Without an open execution no write is about a stage, so a failing store does not
            // prevent an upgrade.
            let is_open = || !self.daemon.executions(Clock.now(), 0).is_empty();
            (!self.daemon.is_settled() && is_open()).then_some(UpgradeBlocker::UnfinishedWrite)
        })
    }

    /// What the requested upgrade waits for; `None` if there is no such upgrade, or nothing is in
    /// its way.
    pub(super) fn shown_blocker(&self) -> Option<UpgradeBlocker> {
        self.upgrade.as_ref().and_then(|_| self.blocker())
    }

    /// Closes the store and lets the successor open it. Until the successor serves, this process
    /// answers by its own checks; if the successor never serves, this process resumes from the
    /// store.
    pub(super) async fn hand_over(
        mut self,
        mut successor: Successor,
        reply: Reply,
        messages: &mut mpsc::Receiver<ControlMessage>,
        reports: &mut mpsc::Receiver<ProbeReport>,
    ) -> Ended {
        let began = Clock.mono();
        self.calls.abort();
        self.leave(false).await;
        self.end_recording(FrameKind::Handover);
        let store = self.store.take();
        let patience = self.daemon.setup().config.dns.open_after + TAKE_OVER_WAIT;
        let mut taking_over = tokio::task::spawn_blocking(move || {
            drop(store);
            (successor.serves(patience), successor)
        });
        let mut tick = interval(TICK);
        let mut asked_to_stop = false;
        let mut arrived = Vec::new();
        let taken = loop {
            tokio::select! {
                taken = &mut taking_over => break taken,
                _ = tick.tick() => {
                    self.systemd.alive();
                    self.decide();
                }
                1.. = reports.recv_many(&mut arrived, REPORTS_MAX) => {
                    let now = Clock.now();
                    arrived
                        .drain(..)
                        .for_each(|report| self.report(report, now));

                    // This only publishes tables: the daemon has no store, and starts no stage
                    // while it is stopping.
                    if self.daemon.has_news() {
                        self.decide();
                    }
                }
                Some(message) = messages.recv() => asked_to_stop |= self.answer_during_handover(message),
            }
        };

        let failed = match taken {
            Ok((Ok(()), successor)) => {
                let id = successor.id();
                let took = rounded_span(Clock.mono().since(began));
                info!(
                    target: LOG_TARGET,
                    event = "daemon.succeeded",
                    successor = id,
                    "process {id} serves; this one ends"
                );
                self.systemd.succeeded_by(id);
                self.feed.report_replaced();
                let _ = reply.send(Ok(format!(
                    "process {id} has taken over; the store changed hands in {took}"
                )));
                self.socket_tests = None;
                let server = self.server.take();
                let mut ending = tokio::spawn(async move {
                    // At once, because this table misses the updates that the successor
                    // acknowledges. Dropping the server joins its threads, which would block this
                    // one.
                    let stopped = tokio::task::spawn_blocking(move || {
                        drop(server);
                        // Tells the successor that it may read QUIC packets now.
                        drop(successor);
                    });
                    tokio::time::sleep(REPLY_WAIT).await;
                    stopped.await
                });
                self.stop_probes().await;

                // Control clients that have connected to this process are still answered.
                loop {
                    tokio::select! {
                        _ = &mut ending => break,
                        Some(message) = messages.recv() => drop(self.answer_during_handover(message)),
                    }
                }

                self.end().await;
                return Ended::For(DaemonEnd::Succeeded);
            }
            Ok((Err(why), successor)) => {
                format!("process {} did not take over: {why}", successor.id())
            }
            Err(broken) => format!("the upgrade panicked: {broken}"),
        };

        fail_upgrade(&failed, reply);
        self.stop_probes().await;
        if asked_to_stop {
            self.end().await;
            return Ended::For(DaemonEnd::Stopped);
        }

        self.again()
    }

    /// Starts the control loop again from the store, while the same threads keep answering queries.
    pub(super) fn again(self) -> Ended {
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
        let setup = daemon.setup_to_resume();
        let signed = daemon.publisher().signed().cloned();
        let options = DaemonOptions {
            setup,
            signed,
            sockets,
            listener,
            systemd,
            succession,
            succeeds: false,
        };
        Ended::Again(
            Box::new(options),
            server.map(|server| Service {
                server,
                socket_tests,
                table,
            }),
        )
    }

    /// Answers a control message while the store is another process's: the state can be read but
    /// not changed. Returns whether the message was to stop.
    fn answer_during_handover(&self, message: ControlMessage) -> bool {
        let busy = || "the daemon hands over to another process: try again in a moment".to_owned();
        match message {
            ControlMessage::Query(query) => query(&self.daemon, &self.running()),
            ControlMessage::Order(_, reply) => {
                drop(reply.send(Err(RefusedKind::Unavailable.because(busy()))));
            }
            ControlMessage::Upgrade(_, reply) => drop(reply.send(Err(busy()))),
            ControlMessage::Reconfigure(.., reply) => drop(reply.send(Err(busy()))),
            ControlMessage::UpgradeBlocker(reply) => drop(reply.send(None)),
            // `false` leaves the old geo databases or objects; the sender tries again later.
            ControlMessage::Relocate(_, _, reply) | ControlMessage::Redeclare(_, _, reply) => {
                let _ = reply.send(false);
            }
            ControlMessage::Reloaded(..)
            | ControlMessage::Ledger(_)
            | ControlMessage::Declared(_)
            | ControlMessage::Unconfirmed(_)
            | ControlMessage::Confirmed(_)
            | ControlMessage::ChangedAtStart(..)
            | ControlMessage::Saved
            | ControlMessage::GeoTrouble(_)
            | ControlMessage::ListenerFaults(_)
            | ControlMessage::Keys(..)
            | ControlMessage::Resolved(_)
            | ControlMessage::Ready(_)
            | ControlMessage::Rehearsed(_)
            | ControlMessage::Channels(..)
            | ControlMessage::Established => {}
            ControlMessage::Stop => return true,
        }

        false
    }
}

fn fail_upgrade(why: &str, reply: Reply) {
    let _ = reply.send(Err(no_upgrade(why)));
}

/// Logs a failed upgrade and returns the answer for the operator who asked for it.
pub(crate) fn no_upgrade(why: &str) -> String {
    error!(
        target: LOG_TARGET,
        event = "daemon.upgrade_failed",
        "no upgrade: {why}; this process keeps running"
    );
    format!("{why}\nthe current daemon keeps running")
}
