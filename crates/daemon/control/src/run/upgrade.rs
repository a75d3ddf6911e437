//! Prepares an upgrade to a new process that runs the program on disk (see
//! [`pointsman_sys::Succession`]).
//!
//! 1. A successor is started, and reads and compiles its files.
//! 2. The daemon works as usual until no stage is running.
//! 3. The loop stops, and [`super::handover`] passes the store to the successor.

use std::time::Duration;

use pointsman_io::Clock;
use pointsman_log::{error, info};
use pointsman_sys::Successor;
use tokio::sync::oneshot;
use tokio::task::JoinError;

use super::{Control, LOG_TARGET};
use crate::pending_upgrade::{Action, UPGRADE_WAIT_MAX, UpgradeBlocker, UpgradeLimits};

/// Time that a successor has to read and compile everything, signatures included.
const PREPARE_WAIT: Duration = Duration::from_secs(120);

/// Where the result of an upgrade goes.
pub(super) type UpgradeReply = oneshot::Sender<Result<String, String>>;

/// An upgrade that was requested and has not begun to hand over.
pub(super) struct PendingUpgrade {
    reply: UpgradeReply,
    /// How long the upgrade may wait for running stages.
    wait: Duration,
    waiting: UpgradeLimits,
    /// `None` while the successor is preparing.
    successor: Option<Successor>,
    /// Whether the upgrade has had to wait for a stage. That is logged once.
    has_waited: bool,
}

impl PendingUpgrade {
    /// Marks the successor as outdated. It may have read the files before this reload, and would
    /// then undo the reload.
    pub(super) fn note_reload(&mut self) {
        self.waiting.outdated = true;
    }
}

impl Control {
    /// Starts a successor in the background. Nothing else changes until the successor is prepared
    /// and no stage is running.
    pub(super) fn request_upgrade(&mut self, wait: Duration, reply: UpgradeReply) {
        if let Some(refusal) = self.upgrade_refusal() {
            let _ = reply.send(Err(refusal.to_owned()));
            return;
        }

        let now = Clock.mono();
        let wait = wait.min(UPGRADE_WAIT_MAX);
        self.upgrade = Some(PendingUpgrade {
            reply,
            wait,
            waiting: UpgradeLimits {
                deadline: now + wait,
                prepared_at: now,
                outdated: false,
            },
            successor: None,
            has_waited: false,
        });
        self.start_successor();
    }

    fn upgrade_refusal(&self) -> Option<&'static str> {
        if self.is_stopping_or_about_to() {
            Some("the daemon is stopping")
        } else if self.upgrade.is_some() {
            Some("an upgrade is under way")
        } else if self.succession.is_none() {
            Some("this daemon cannot hand over")
        } else {
            None
        }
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
        self.preparing_successor.spawn_blocking(move || {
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

    /// Receives a successor that is prepared, or fails the upgrade.
    pub(super) fn handle_prepared_successor(
        &mut self,
        prepared: Result<Result<Successor, String>, JoinError>,
    ) {
        let Some(mut upgrade) = self.upgrade.take() else {
            return;
        };

        match prepared.unwrap_or_else(|panic| Err(format!("the upgrade panicked: {panic}"))) {
            Ok(successor) => {
                upgrade.successor = Some(successor);
                upgrade.waiting.prepared_at = Clock.mono();
                self.upgrade = Some(upgrade);
            }
            Err(why) => fail_upgrade(&why, upgrade.reply),
        }
    }

    /// Begins the handover if a successor is prepared and nothing blocks it. Fails the upgrade if
    /// it has waited for too long.
    ///
    /// Call this only after a decision, and before the store reports another write. Otherwise the
    /// start of a stage could be stored without having become a call, and would not block.
    pub(super) fn upgrade_if_due(&mut self) {
        // A successor may start from the saved configuration, so that must be the served one.
        if self.is_saving_reload {
            return;
        }
        let Some(mut upgrade) = self.upgrade.take_if(|upgrade| upgrade.successor.is_some()) else {
            return;
        };

        if self.is_stopping_or_about_to() {
            let _ = upgrade.reply.send(Err("the daemon is stopping".to_owned()));
            return;
        }
        if upgrade.has_waited && upgrade.reply.is_closed() {
            return fail_upgrade("the command that requested it has ended", upgrade.reply);
        }

        let blocker = self.upgrade_blocker();
        match upgrade.waiting.action(blocker.as_ref(), Clock.mono()) {
            Action::HandOver => {
                if let Some(successor) = upgrade.successor {
                    self.begin_handover(successor, upgrade.reply);
                }
                return;
            }
            Action::Refuse => {
                if let Some(blocker) = blocker {
                    return fail_upgrade(&blocker.refusal(upgrade.wait), upgrade.reply);
                }
            }
            Action::Replace => self.replace_successor(&mut upgrade),
            Action::Wait => {
                if let Some(blocker @ UpgradeBlocker::Stages(_)) = blocker
                    && !upgrade.has_waited
                {
                    info!(
                        target: LOG_TARGET,
                        event = "daemon.upgrade_waiting",
                        "the upgrade waits for {blocker}"
                    );
                    upgrade.has_waited = true;
                }
            }
        }

        self.upgrade = Some(upgrade);
    }

    fn replace_successor(&mut self, upgrade: &mut PendingUpgrade) {
        // Dropping a successor blocks until its process has ended.
        let replaced = upgrade.successor.take();
        tokio::task::spawn_blocking(move || drop(replaced));

        upgrade.waiting.outdated = false;
        self.start_successor();
    }

    /// What a handover would interrupt now.
    fn upgrade_blocker(&self) -> Option<UpgradeBlocker> {
        if let Some(blocker) = UpgradeBlocker::of_stages(self.calls.running_stages()) {
            return Some(blocker);
        }
        if self.daemon.is_settled() {
            return None;
        }

        // Without an open execution no write is about a stage, so a failing store does not prevent
        // an upgrade.
        let has_open_execution = !self.daemon.executions(Clock.now(), 0).is_empty();
        has_open_execution.then_some(UpgradeBlocker::UnfinishedWrite)
    }

    /// What the requested upgrade waits for; `None` if none was requested, or nothing blocks it.
    pub(super) fn pending_upgrade_blocker(&self) -> Option<UpgradeBlocker> {
        self.upgrade.as_ref()?;
        self.upgrade_blocker()
    }
}

pub(super) fn fail_upgrade(why: &str, reply: UpgradeReply) {
    let _ = reply.send(Err(report_upgrade_failure(why)));
}

/// Logs a failed upgrade and returns the answer for the operator who asked for it.
pub(crate) fn report_upgrade_failure(why: &str) -> String {
    error!(
        target: LOG_TARGET,
        event = "daemon.upgrade_failed",
        "no upgrade: {why}; this process keeps running"
    );
    format!("{why}\nthe current daemon keeps running")
}
