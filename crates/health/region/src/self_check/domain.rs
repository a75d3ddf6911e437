//! What is known of one failure domain: a region, or several regions that are probed at one
//! address.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Mono;

use super::target::ProbeSource;

/// If answered probes started at most this far apart, the domain was reachable throughout, even if
/// some of its targets were silent.
const FLOW: Duration = Duration::from_secs(1);

/// One failure domain and the newest results of its targets.
#[derive(Clone, Debug, Default)]
pub(super) struct FailureDomain {
    /// The names of its regions, for messages.
    pub name: String,
    /// When one of its targets last answered.
    pub heard: Option<Mono>,
    /// The target that answered last.
    pub last_responder: Option<ProbeSource>,
    /// The start times of the first and the newest probe in the current run of answered probes,
    /// which are at most [`FLOW`] apart.
    pub flow: Option<(Mono, Mono)>,
    /// The start of the newest probe whose answer was not a failure.
    pub passed: Option<Mono>,
    /// Its targets that were silent since it last answered.
    pub silent: BTreeSet<ProbeSource>,
    /// Since when it is dark. Kept up to date with each result, because a domain may have thousands
    /// of targets.
    pub dark: Option<Mono>,
}

impl FailureDomain {
    pub fn new(name: String) -> Self {
        Self {
            name,
            ..Self::default()
        }
    }

    /// Records a target's answer to a probe that started at `started`; returns the targets whose
    /// earlier silences no longer count.
    pub fn answer(
        &mut self,
        source: ProbeSource,
        fails: bool,
        started: Mono,
        now: Mono,
    ) -> BTreeSet<ProbeSource> {
        self.heard = Some(now);
        self.last_responder = Some(source);
        let (since, newest) = self.flow.unwrap_or((started, started));
        let since = if started.since(newest) <= FLOW {
            since
        } else {
            started
        };
        self.flow = Some((since, newest.max(started)));
        if !fails {
            self.passed = self.passed.max(Some(started));
        }

        self.dark = None;
        std::mem::take(&mut self.silent)
    }

    /// Whether it has answered since that moment and is not dark.
    pub fn is_clear(&self, since: Mono) -> bool {
        self.heard > Some(since) && self.dark.is_none()
    }
}
