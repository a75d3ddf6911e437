//! Completes the steps that have waited for other hosts, so that hosts can be installed in any
//! order.

use std::thread;
use std::time::Duration;

use super::host::Host;
use super::plan::{InstallReport, list};
use super::record::{self, InstallRecord};
use super::site::LocalSite;
use super::steps::Steps;
use super::system::{is_enabled, is_running, write_unit};
use super::waiting::WaitingSteps;
use super::{Terminal, source};
use crate::error::Result;
use crate::systemd::{quoted, systemctl};

/// The service that completes an installation.
pub const RESUME_UNIT: &str = "pointsman-install.service";
const RETRY_EVERY: Duration = Duration::from_secs(3);
/// Each round unpacks the bundle, and a large one goes to the disk.
const RETRY_LARGE_EVERY: Duration = Duration::from_secs(15);
/// A step that fails may disturb the host each time, so it is repeated less often, and not for ever.
const RETRY_FAILURE_AFTER: Duration = Duration::from_secs(20);
const FAILURES_MAX: usize = 10;

/// Starts the service if a step waits, and stops it otherwise. The caller has the lock, so the
/// service is between two rounds.
pub(super) fn schedule(host: &Host, waiting: &[String]) -> Result<()> {
    if !waiting.is_empty() {
        let program = quoted(&host.program.path().to_string_lossy());
        write_unit(
            RESUME_UNIT,
            &format!(include_str!("resume.service"), program = program),
        )?;
        systemctl(&["enable", RESUME_UNIT])?;
        systemctl(&["restart", RESUME_UNIT])?;
    } else if is_enabled(RESUME_UNIT) || is_running(RESUME_UNIT) {
        systemctl(&["disable", "--now", RESUME_UNIT])?;
    }
    WaitingSteps::publish(waiting, false)
}

pub(super) fn run(local: &dyn LocalSite, terminal: &dyn Terminal) -> Result<()> {
    let mut shown = Vec::new();
    let mut failures = 0;
    loop {
        let lock = record::lock()?;
        let Round { report, pause } =
            round(local).inspect_err(|_| drop(WaitingSteps::publish(&[], true)))?;
        if let Err(why) = WaitingSteps::publish(&report.waiting, report.failure.is_some()) {
            terminal.complain(&why.to_string());
        }

        if report.waiting.is_empty() && report.failure.is_none() {
            terminal.print("the installation of this host is complete\n");
            return systemctl(&["disable", RESUME_UNIT]).map(drop);
        }
        drop(lock);

        if report.waiting != shown && !report.waiting.is_empty() {
            terminal.print(&list("Waiting:", &report.waiting));
            shown = report.waiting;
        }
        if let Some(why) = report.failure {
            failures += 1;
            if failures == FAILURES_MAX {
                return Err(why.followed_by("Fix that, and run `pointsman install`"));
            }
            terminal.complain(&why.to_string());
            thread::sleep(RETRY_FAILURE_AFTER);
        }
        thread::sleep(pause);
    }
}

struct Round {
    report: InstallReport,
    /// The time until the next round.
    pause: Duration,
}

fn round(local: &dyn LocalSite) -> Result<Round> {
    let host = Host::new(source::read(None)?, InstallRecord::load()?)?;
    let applied =
        Steps::new(&host, local).and_then(|steps| Ok(steps.remaining()?.apply(&host.plan().name)));
    let report = applied.unwrap_or_else(|why| InstallReport {
        failure: Some(why),
        ..InstallReport::default()
    });

    let pause = if host.staging.is_on_disk() {
        RETRY_LARGE_EVERY
    } else {
        RETRY_EVERY
    };
    Ok(Round { report, pause })
}
