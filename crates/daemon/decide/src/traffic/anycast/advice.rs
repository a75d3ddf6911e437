//! The rule by which a site is announced, announced as a last resort, or withdrawn.

use std::fmt;

use pointsman_sites::{Advice, AdviceCause};
use serde::{Deserialize, Serialize};

use super::drain::SiteDrain;
use crate::Gap;

/// The advice for this site, with its reason.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Announcement {
    /// What a BGP speaker should do.
    pub state: Advice,
    /// The reason, for programs.
    pub cause: AdviceCause,
    /// The reason, for people.
    pub reason: String,
}

impl Announcement {
    pub(super) fn of(cause: AdviceCause) -> Self {
        Self {
            state: cause.advice(),
            cause,
            reason: format!("this site {}", cause.describe()),
        }
    }

    fn because(cause: AdviceCause, detail: impl fmt::Display) -> Self {
        Self {
            reason: format!("this site {}: {detail}", cause.describe()),
            ..Self::of(cause)
        }
    }
}

impl Default for Announcement {
    fn default() -> Self {
        Self::of(AdviceCause::NotServing)
    }
}

impl fmt::Display for Announcement {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.state.as_str(), self.reason)
    }
}

/// What the process knows without its control loop, which may be busy.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ProcessState {
    /// The process was asked to stop. An upgrade does not count.
    pub is_stopping: bool,
    /// Which DNS socket does not answer, and why; `None` if all do.
    pub socket_failure: Option<String>,
}

impl ProcessState {
    /// The withdrawal that the state of the process requires. It overrides any other advice.
    pub fn withdrawal(&self) -> Option<Announcement> {
        if self.is_stopping {
            return Some(Announcement::of(AdviceCause::Stopping));
        }

        let why = self.socket_failure.as_ref()?;
        Some(Announcement::because(AdviceCause::SocketFails, why))
    }
}

/// Everything that the advice depends on. The health of regions is left out on purpose, because the
/// loss of a region would withdraw all sites together.
#[derive(Debug)]
pub(super) struct Facts<'a> {
    pub process: &'a ProcessState,
    pub is_serving: bool,
    pub drain: Option<&'a SiteDrain>,
    /// Another site is known to take queries.
    pub is_covered: bool,
    /// Why the site assumes that its own network has failed.
    pub blind: Option<&'a str>,
    /// Why the shared store cannot be used.
    pub alone: Option<&'a str>,
    /// Why the site lacks the shared state.
    pub gap: Option<&'a Gap>,
}

impl Facts<'_> {
    /// What prevents a normal announcement; `None` if nothing does.
    pub(super) fn blocker(&self) -> Option<Announcement> {
        if let Some(withdrawal) = self.process.withdrawal() {
            return Some(withdrawal);
        }

        if !self.is_serving {
            return Some(Announcement::of(AdviceCause::NotServing));
        }
        if let Some(drain) = self.drain {
            return Some(self.advice_while_drained(drain));
        }
        if let Some(gap) = self.gap {
            return Some(Announcement::because(AdviceCause::NoSharedState, gap));
        }
        if let Some(why) = self.blind {
            return Some(Announcement::because(AdviceCause::Blind, why));
        }

        self.alone
            .map(|why| Announcement::because(AdviceCause::Alone, why))
    }

    /// Withdraws a drained site, or suspends the drain if the site may be the last one.
    fn advice_while_drained(&self, drain: &SiteDrain) -> Announcement {
        // This applies even with `even_if_last`, because a site without the shared store would not
        // learn that its drain was released.
        if self.alone.is_some() {
            let why = "without the shared store, it cannot see the other sites";
            return Announcement::because(AdviceCause::DrainSuspended, why);
        }

        if self.is_covered || drain.even_if_last {
            Announcement::because(AdviceCause::Drained, drain)
        } else {
            let why = "no other site is known to be announced";
            Announcement::because(AdviceCause::DrainSuspended, why)
        }
    }
}

#[cfg(test)]
mod tests {
    use pointsman_base::Timestamp;

    use super::*;

    #[test]
    fn only_a_cause_of_its_own_withdraws_a_site() {
        for case in 0..1 << 9 {
            let [
                is_stopping,
                fails,
                is_serving,
                is_drained,
                even_if_last,
                is_covered,
                is_blind,
                is_alone,
                is_empty,
            ] = std::array::from_fn(|bit| case >> bit & 1 == 1);
            let process = ProcessState {
                is_stopping,
                socket_failure: fails.then(String::new),
            };
            let (site, owner, reason) = Default::default();
            let drain = SiteDrain {
                site,
                owner,
                reason,
                expires: Timestamp::UNIX_EPOCH,
                even_if_last,
            };
            let facts = Facts {
                process: &process,
                is_serving,
                drain: is_drained.then_some(&drain),
                is_covered,
                blind: is_blind.then_some(""),
                alone: is_alone.then_some(""),
                gap: is_empty.then_some(&Gap::NoCopy),
            };
            let is_safely_drained = is_drained && !is_alone && (is_covered || even_if_last);
            let expected = if is_stopping || fails || !is_serving || is_safely_drained {
                Some(Advice::Withdraw)
            } else {
                (is_drained || is_blind || is_alone || is_empty).then_some(Advice::LastResort)
            };
            assert_eq!(facts.blocker().map(|it| it.state), expected, "{facts:?}");
        }
    }

    #[test]
    fn a_cause_of_a_later_release_is_read_and_not_relied_on() {
        assert!(
            !serde_json::from_str::<AdviceCause>("\"later\"")
                .unwrap()
                .takes_queries()
        );
    }
}
