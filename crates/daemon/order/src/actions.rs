//! The permissions that an order needs.

use pointsman_config::Action;
use pointsman_policy::OverrideKind;
use pointsman_workflow::OrderVerb;

use crate::{OrderGuard, OrderKind};

impl OrderKind {
    /// The actions that the order needs, all of them. `None`: only the daemon gives this order, so
    /// no role allows it.
    pub fn actions(&self) -> Option<Vec<Action>> {
        let mut actions = match self {
            Self::Override {
                kind: OverrideKind::Drain | OverrideKind::Hold,
                ..
            } => vec![Action::Drain],
            Self::Override {
                kind: OverrideKind::Force,
                ..
            } => vec![Action::Force],
            Self::DrainPart { .. } => vec![Action::Drain],
            Self::ReleasePart { .. } | Self::Release { .. } => vec![Action::Release],
            Self::Dial { .. } | Self::ReleaseDial { .. } => vec![Action::Dial],
            Self::AutomationOff { .. } | Self::AutomationOn => vec![Action::Automation],
            Self::DrainSite { .. } | Self::ReleaseSite { .. } => vec![Action::DrainSite],
            // A caller who lacks some of these needs the permissions for each order that it stands
            // for.
            Self::Evacuate { .. } => {
                vec![Action::Drain, Action::Release, Action::Run, Action::Dial]
            }
            Self::SteerEvacuation { .. } => vec![Action::Steer],
            Self::Run { .. } => vec![Action::Run],
            Self::Drill { whole: false, .. } => vec![Action::Drill],
            // A whole drill runs the workflow itself.
            Self::Drill { whole: true, .. } => vec![Action::Drill, Action::Run],
            Self::Adopt | Self::AdoptCopy { .. } | Self::StartEmpty | Self::RollWithout { .. } => {
                vec![Action::Adopt]
            }
            Self::ConfirmStandby { .. } => vec![Action::Resolve],
            Self::Revoke(_) | Self::Reinstate(_) => vec![Action::Revoke],
            Self::ResetUpdates { .. } => vec![Action::ResetUpdates],
            Self::Steer { verb, .. } => vec![match verb {
                OrderVerb::Approve | OrderVerb::Decline => Action::Approve,
                OrderVerb::Pause | OrderVerb::Resume | OrderVerb::Cancel | OrderVerb::Retry => {
                    Action::Steer
                }
                OrderVerb::Skip | OrderVerb::Applied | OrderVerb::NotApplied => Action::Resolve,
            }],
            Self::EndDrill { .. } | Self::Update { .. } | Self::ShareKeys { .. } => return None,
        };

        if OrderGuard::ALL
            .into_iter()
            .any(|guard| self.overrides(guard))
        {
            actions.push(Action::OverrideGuards);
        }

        Some(actions)
    }
}
