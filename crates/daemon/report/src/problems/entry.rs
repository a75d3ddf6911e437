//! Whether a region, check, cluster or other entry of the status has a problem, and how serious it
//! is.

use pointsman_base::Health;
use pointsman_check::Verdict;
use pointsman_cluster::Standing;
use pointsman_decide::anycast::AdviceCause;
use pointsman_decide::databases::ProtectionView;
use pointsman_decide::view::{
    AddressState, CheckView, GroupView, PoolView, RegionView, ServedZone, SiteView, WorkflowView,
};
use pointsman_decide::{AliasState, AliasView};
use pointsman_policy::Duty;
use pointsman_sign::{ParentView, ZoneKeysView};
use serde::Serialize;

/// How serious a problem is. The most serious level sorts first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize)]
#[serde(rename_all = "snake_case")]
pub enum Severity {
    /// Something has failed.
    Critical,
    /// Something is at risk, unknown, or overridden by an operator.
    Warning,
    /// Nothing is wrong, unless the operator did not expect it.
    Notice,
}

/// Something that the status lists.
pub trait Entry {
    /// How serious its problem is; `None` if it has none.
    fn severity(&self) -> Option<Severity>;

    /// Whether an operator should know about its state.
    fn has_problem(&self) -> bool {
        self.severity().is_some()
    }
}

pub(crate) fn health_severity(health: Health) -> Option<Severity> {
    match health {
        Health::Healthy => None,
        Health::Degraded | Health::Unknown => Some(Severity::Warning),
        Health::NoQuorum | Health::Unreachable => Some(Severity::Critical),
    }
}

pub(crate) fn check_severity(verdict: Verdict, is_unmeasurable: bool) -> Option<Severity> {
    match verdict {
        Verdict::Fail => Some(Severity::Critical),
        Verdict::Unknown => Some(Severity::Warning),
        Verdict::Pass => is_unmeasurable.then_some(Severity::Warning),
    }
}

impl Entry for RegionView {
    fn severity(&self) -> Option<Severity> {
        let of_duty = (self.duty != Duty::Active).then_some(Severity::Warning);
        if self.is_unchecked() {
            of_duty
        } else {
            health_severity(self.health).or(of_duty)
        }
    }
}

impl Entry for CheckView {
    fn severity(&self) -> Option<Severity> {
        check_severity(self.verdict, self.unknown_for.is_some())
    }
}

impl Entry for PoolView {
    fn severity(&self) -> Option<Severity> {
        if self.below_minimum {
            Some(Severity::Critical)
        } else {
            self.addresses
                .iter()
                .any(|it| it.state != AddressState::Healthy)
                .then_some(Severity::Warning)
        }
    }
}

impl Entry for GroupView {
    fn severity(&self) -> Option<Severity> {
        match self.standing {
            Some(Standing::Quorum) => None,
            Some(
                Standing::NoQuorum
                | Standing::SplitBrain
                | Standing::ReadOnly
                | Standing::Unreachable,
            ) => Some(Severity::Critical),
            Some(
                Standing::Degraded | Standing::Electing | Standing::Recovering | Standing::Unknown,
            )
            | None => Some(Severity::Warning),
        }
    }
}

impl Entry for ProtectionView {
    fn severity(&self) -> Option<Severity> {
        (self.protected != Some(true)).then_some(Severity::Warning)
    }
}

impl Entry for AliasView {
    fn severity(&self) -> Option<Severity> {
        match self.state {
            AliasState::Current => None,
            AliasState::Stale => Some(Severity::Warning),
            AliasState::Unresolved | AliasState::Gone => Some(Severity::Critical),
        }
    }
}

impl Entry for WorkflowView {
    fn severity(&self) -> Option<Severity> {
        match self.state.as_str() {
            "blocked" => Some(Severity::Critical),
            "holding" => Some(Severity::Warning),
            _ => None,
        }
    }
}

impl Entry for SiteView {
    fn severity(&self) -> Option<Severity> {
        if !self.connected && (self.here || self.away_since.is_some()) {
            return Some(Severity::Critical);
        }

        let is_odd = !self.connected
            || !(self.serving || self.is_witness)
            || self.blind.is_some()
            || !self.differs.is_empty();
        (is_odd
            || self.anycast.is_some_and(|cause| {
                cause.is_notable() || (cause == AdviceCause::NoSharedState && !self.here)
            }))
        .then_some(Severity::Warning)
    }
}

impl Entry for ServedZone {
    fn severity(&self) -> Option<Severity> {
        if self.refused.is_some() || !self.update_problems.is_empty() {
            Some(Severity::Critical)
        } else {
            (self.transfers && self.withheld.is_some()).then_some(Severity::Warning)
        }
    }
}

impl Entry for ZoneKeysView {
    fn severity(&self) -> Option<Severity> {
        let differs = matches!(self.parent, ParentView::Differs { .. });
        (self.trouble.is_some() || differs).then_some(Severity::Warning)
    }
}
