//! `upgrade`: has the daemon hand over to a new process, and reports what the handover waits for.
//!
//! A current daemon waits for its running stages itself. Earlier releases interrupt them after 5 s,
//! and a package runs the new command against the old daemon. So the command and the new process
//! both wait on behalf of such a daemon.

use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::Duration;

use pointsman_base::{Mono, rounded_span};
use pointsman_control::{RunningStage, UpgradeBlocker};
use pointsman_io::Clock;
use pointsman_workflow::ExecutionView;
use serde::Deserialize;

use super::args::Common;
use super::exit::{Done, Exit};
use super::{client, text};

const POLL_EVERY: Duration = Duration::from_millis(250);
/// How often the progress is repeated while it does not change.
const REPEAT_EVERY: Duration = Duration::from_secs(10);
/// How long a new process waits for the stages of an earlier release, which kills it 120 s after
/// starting it.
const SUCCESSOR_WAIT: Duration = Duration::from_secs(90);

pub(super) fn run(common: &Common, wait: Duration) -> Done {
    let mut progress = Progress::new(wait);
    let message = match blocker(common) {
        Ok(_) => request_with_progress(common, wait, &mut progress)?,
        // Earlier releases refuse this request.
        Err(Exit::No(_)) => {
            wait_for_earlier_release(common, &mut progress)?;
            client::upgrade(common, Duration::ZERO)?
        }
        Err(other) => return Err(other),
    };

    text::print_message(common.output, &message);
    Ok(())
}

/// In a new process that is about to take over from an earlier release: waits until that daemon
/// runs no stage. This covers SIGUSR2, and stages that have started while this process was
/// preparing.
pub(super) fn wait_as_successor(common: &Common) -> Done {
    match wait_for_earlier_release(common, &mut Progress::new(SUCCESSOR_WAIT)) {
        // The configuration may name a new control socket, on which nobody listens yet.
        Err(Exit::Missing(_)) => Ok(()),
        waited => waited,
    }
}

fn blocker(common: &Common) -> Result<Option<UpgradeBlocker>, Exit> {
    client::get(common, "/v1/upgrade", &[])
}

fn request_with_progress(
    common: &Common,
    wait: Duration,
    progress: &mut Progress,
) -> Result<String, Exit> {
    let (send, answer) = mpsc::channel();
    std::thread::scope(|scope| {
        scope.spawn(move || drop(send.send(client::upgrade(common, wait))));
        loop {
            match answer.recv_timeout(POLL_EVERY) {
                Ok(answer) => return answer,
                Err(RecvTimeoutError::Disconnected) => {
                    return Err(Exit::Missing("the request failed".to_owned()));
                }
                // Errors are left to the request itself: the socket changes hands during an
                // upgrade.
                Err(RecvTimeoutError::Timeout) => {
                    if let Ok(Some(blocker)) = blocker(common) {
                        progress.show(&blocker);
                    }
                }
            }
        }
    })
}

fn wait_for_earlier_release(common: &Common, progress: &mut Progress) -> Done {
    #[derive(Deserialize)]
    struct Status {
        site: String,
    }

    let Status { site } = client::get(common, "/v1/status", &[])?;
    loop {
        let executions: Vec<ExecutionView> = client::get(common, "/v1/executions", &[])?;
        let Some(blocker) =
            UpgradeBlocker::of_stages(RunningStage::of_executions(&executions, &site))
        else {
            return Ok(());
        };

        if Clock.mono().since(progress.began) >= progress.limit {
            return Err(Exit::No(blocker.refusal(progress.limit)));
        }

        progress.show(&blocker);
        std::thread::sleep(POLL_EVERY);
    }
}

/// Prints what the upgrade waits for. It uses standard error, because scripts read the result from
/// standard output.
struct Progress {
    began: Mono,
    limit: Duration,
    shown: Option<(UpgradeBlocker, Mono)>,
}

impl Progress {
    fn new(limit: Duration) -> Self {
        Self {
            began: Clock.mono(),
            limit,
            shown: None,
        }
    }

    fn show(&mut self, blocker: &UpgradeBlocker) {
        let now = Clock.mono();
        if self
            .shown
            .as_ref()
            .is_some_and(|(shown, at)| shown == blocker && now.since(*at) < REPEAT_EVERY)
        {
            return;
        }

        let left = Duration::from_secs(self.limit.saturating_sub(now.since(self.began)).as_secs());
        text::complain(&format!(
            "waiting for {blocker} ({} left)",
            rounded_span(left)
        ));
        self.shown = Some((blocker.clone(), now));
    }
}
