//! Reports the daemon's state to systemd (`Type=notify-reload`, sd_notify(3)). Does nothing without
//! systemd.

use std::sync::mpsc::{RecvTimeoutError, Sender, channel};
use std::time::Duration;

use sd_notify::NotifyState;

/// How often systemd is asked for more time while the daemon starts, and for how much each time.
const ASKED_EVERY: Duration = Duration::from_secs(10);
const ASKED_FOR: Duration = Duration::from_secs(30);
/// A start that takes longer than this counts as hung, and systemd may end it.
const START_MAX: Duration = Duration::from_secs(3600);

/// A start in progress. While this value is held systemd keeps waiting, however short
/// `TimeoutStartSec=` is: reading and signing a large zone takes minutes.
#[derive(Debug)]
pub struct Starting(#[expect(dead_code, reason = "it is held, not used")] Sender<()>);

/// The connection to the service manager, if there is one.
#[derive(Clone, Copy, Debug)]
pub struct Systemd {
    watchdog: Option<Duration>,
}

impl Systemd {
    /// Reads from the environment whether systemd expects watchdog messages.
    pub fn new() -> Self {
        Self {
            watchdog: sd_notify::watchdog_enabled(),
        }
    }

    /// Asks systemd for more time until the returned value is dropped.
    pub fn starting(&self) -> Starting {
        let (held, holder) = channel::<()>();
        std::thread::spawn(move || {
            for _ in 0..START_MAX.as_secs() / ASKED_EVERY.as_secs() {
                match holder.recv_timeout(ASKED_EVERY) {
                    Err(RecvTimeoutError::Timeout) => {
                        notify(&[NotifyState::ExtendTimeoutUsec(ASKED_FOR.as_micros() as u32)]);
                    }
                    _ => break,
                }
            }
        });
        Starting(held)
    }

    /// Reports that the daemon serves; this also ends a reload.
    pub fn ready(&self) {
        notify(&[NotifyState::Ready]);
    }

    /// Reports that a reload has begun; [`Systemd::ready`] ends it. Since systemd 253 the time is
    /// mandatory.
    pub fn reloading(&self) {
        match NotifyState::monotonic_usec_now() {
            Ok(time) => notify(&[NotifyState::Reloading, time]),
            Err(why) => pointsman_log::warn!(%why, "cannot read the monotonic clock for systemd"),
        }
    }

    /// Reports that the daemon is stopping.
    pub fn stopping(&self) {
        notify(&[NotifyState::Stopping]);
    }

    /// Reports that the daemon is stopping, and asks systemd to wait this long even if
    /// `TimeoutStopSec` is shorter.
    pub fn stopping_within(&self, span: Duration) {
        let micros = u32::try_from(span.as_micros()).unwrap_or(u32::MAX);
        notify(&[
            NotifyState::Stopping,
            NotifyState::ExtendTimeoutUsec(micros),
        ]);
    }

    /// Reports that another process is the service's main process from now on.
    pub fn succeeded_by(&self, process: u32) {
        notify(&[NotifyState::MainPid(process)]);
    }

    /// Sets the line that `systemctl status` shows.
    pub fn status(&self, line: &str) {
        notify(&[NotifyState::Status(line)]);
    }

    /// How often [`Systemd::alive`] must be called: half the time that systemd allows.
    pub fn watchdog(&self) -> Option<Duration> {
        self.watchdog.map(|limit| limit / 2)
    }

    /// Like [`Systemd::alive`], and sets the time that systemd allows until the next message.
    pub fn alive_for(&self, span: Duration) {
        // Zero would turn the watchdog off.
        let micros = u32::try_from(span.as_micros()).unwrap_or(u32::MAX).max(1);
        notify(&[NotifyState::WatchdogUsec(micros), NotifyState::Watchdog]);
    }

    /// Sends the watchdog message: the daemon's main loop still runs.
    pub fn alive(&self) {
        if self.watchdog.is_some() {
            notify(&[NotifyState::Watchdog]);
        }
    }
}

impl Default for Systemd {
    fn default() -> Self {
        Self::new()
    }
}

fn notify(states: &[NotifyState<'_>]) {
    if let Err(why) = sd_notify::notify(states) {
        pointsman_log::warn!(%why, "cannot reach systemd");
    }
}
