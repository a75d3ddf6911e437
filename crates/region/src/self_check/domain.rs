//! What is known of one failure domain: a region, or several regions that are probed at one address.

use std::collections::BTreeSet;
use std::time::Duration;

use pointsman_base::Mono;

use super::target::Source;

/// Probes that started no further apart than this, and were all answered, show that the domain was in reach all the
/// time, whichever of its targets were silent meanwhile.
const FLOW: Duration = Duration::from_secs(1);

/// One failure domain and the newest results of its targets.
#[derive(Clone, Debug, Default)]
pub(super) struct FailureDomain {
    /// The names of its regions, for messages.
    pub name: String,
    /// When one of its targets last answered.
    pub heard: Option<Mono>,
    /// The target that answered last.
    pub speaker: Option<Source>,
    /// The first and the newest start of answered probes of which none is further than [`FLOW`] from the next.
    pub flow: Option<(Mono, Mono)>,
    /// When the newest probe started whose answer was no failure.
    pub passed: Option<Mono>,
    /// Its targets that were silent since it last answered.
    pub silent: BTreeSet<Source>,
    /// Since when it is dark. Kept up to date with each result, because a domain may have thousands of targets.
    pub dark: Option<Mono>,
}

impl FailureDomain {
    pub fn new(name: String) -> Self {
        Self { name, ..Self::default() }
    }

    /// Takes in an answer of a target to a probe that started at `started`; returns the targets whose silences
    /// before it no longer count.
    pub fn answer(&mut self, source: Source, fails: bool, started: Mono, now: Mono) -> BTreeSet<Source> {
        self.heard = Some(now);
        self.speaker = Some(source);
        let (since, newest) = self.flow.unwrap_or((started, started));
        let since = if started.since(newest) <= FLOW { since } else { started };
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
