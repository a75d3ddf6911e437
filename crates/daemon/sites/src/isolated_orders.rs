//! Decides whether an order that was given at an isolated site may replace what the store has.
//!
//! The state key that an order changes is its *subject*. The order carries the revision of its
//! subject that its site knew. If that is still the stored revision, there is no conflict and no
//! clock is needed. Otherwise a workflow's dial wins, or the later of two operators' orders.

use std::fmt;

use jiff::SignedDuration;
use pointsman_base::{Timestamp, Token};
use pointsman_order::OrderKind;
use pointsman_policy::Override;
use pointsman_routing::StoredDial;
use pointsman_store_protocol::StateKey;
use serde::{Deserialize, Serialize};

use crate::clocks::{UNCERTAINTY, shifted};
use crate::content::Content;

/// The state key that an order on traffic changes; `None` for other orders.
pub fn subject(kind: &OrderKind) -> Option<StateKey<'_>> {
    match kind {
        OrderKind::Override { region, .. } | OrderKind::Release { region } => {
            Some(StateKey::Override(region))
        }
        OrderKind::DrainPart { target, .. } | OrderKind::ReleasePart { target } => {
            Some(StateKey::Drain(target.as_str()))
        }
        OrderKind::Dial { service, .. } | OrderKind::ReleaseDial { service } => {
            Some(StateKey::Dial(service))
        }
        OrderKind::AutomationOff { .. } | OrderKind::AutomationOn => Some(StateKey::Automation),
        OrderKind::Run { .. }
        | OrderKind::Drill { .. }
        | OrderKind::EndDrill { .. }
        | OrderKind::DrainSite { .. }
        | OrderKind::ReleaseSite { .. }
        | OrderKind::Adopt
        | OrderKind::AdoptCopy { .. }
        | OrderKind::ConfirmStandby { .. }
        | OrderKind::Evacuate { .. }
        | OrderKind::SteerEvacuation { .. }
        | OrderKind::Revoke(_)
        | OrderKind::Reinstate(_)
        | OrderKind::StartEmpty
        | OrderKind::RollWithout { .. }
        | OrderKind::ShareKeys { .. }
        | OrderKind::Update { .. }
        | OrderKind::ResetUpdates { .. }
        | OrderKind::Steer { .. } => None,
    }
}

/// Who gave an order, where and when. It is stored under [`StateKey::Ordered`].
#[derive(Clone, Eq, Debug, Serialize, Deserialize)]
pub struct OrderStamp {
    /// The operator.
    pub owner: String,
    /// The site at which the order was given.
    pub site: String,
    /// When the order was given. Like the order's expiry, this is by the clock of `site`.
    pub(super) at: Timestamp,
    /// The token that the order gave to a dial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<Token>,
    /// The reason of an order that ends another one. The other sites can read it only here.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ended_because: Option<String>,
}

impl OrderStamp {
    /// The stamp of the newest operator's order on a subject.
    pub(super) fn of(state: &Content, subject: StateKey<'_>) -> Option<Self> {
        state.get(StateKey::Ordered(&subject.to_string()))
    }
}

/// Ignores `ended_because`, because sites of earlier releases drop it from the stamps that they
/// send back.
impl PartialEq for OrderStamp {
    fn eq(&self, other: &Self) -> bool {
        self.owner == other.owner
            && self.site == other.site
            && self.at == other.at
            && self.token == other.token
    }
}

/// Identifies the stored value of a subject.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Revision {
    stamp: Option<OrderStamp>,
    /// When the value was last changed. Leaders of release 0.1 record only this.
    changed: Option<Timestamp>,
    /// The token of a dial.
    token: Option<Token>,
}

impl Revision {
    pub(super) fn of(state: &Content, subject: StateKey<'_>) -> Self {
        let mut revision = Self {
            stamp: OrderStamp::of(state, subject),
            ..Self::default()
        };

        match subject {
            StateKey::Override(region) => {
                let overridden_at = state.get::<Override>(subject).map(|stored| stored.since);
                let released_at = state.get(StateKey::Release(region));
                revision.changed = overridden_at.max(released_at);
            }
            StateKey::Dial(_) => {
                let stored: StoredDial = state.get(subject).unwrap_or_default();
                revision.changed = stored.at;
                revision.token = stored.dial.map(|dial| dial.token);
            }
            _ => {}
        }
        revision
    }

    /// Whether a workflow has set a newer dial than the one in `base`. A workflow leaves no stamp,
    /// so the stamp's token then differs from the dial's.
    fn has_workflow_dial_since(&self, base: &Self) -> bool {
        let is_set_by_operator = self
            .stamp
            .as_ref()
            .is_some_and(|stamp| stamp.token == self.token);
        self.token > base.token && !is_set_by_operator
    }
}

/// How a late order relates to the stored value.
#[derive(PartialEq, Eq, Debug)]
pub enum Precedence {
    /// The stored value comes from this same order.
    Repeated,
    /// The order applies. If it replaces a conflicting order from another site, this is that
    /// order's stamp.
    Wins(Option<OrderStamp>),
    /// The order does not apply.
    Loses(Defeat),
}

/// Why a late order does not apply.
#[derive(PartialEq, Eq, Debug)]
pub enum Defeat {
    /// A workflow has dialled the service, or is about to.
    Workflow,
    /// Another order was given later. This is its stamp, if that is known.
    Later(Option<OrderStamp>),
    /// The clocks cannot tell which order was given later.
    Uncertain(Option<OrderStamp>),
}

impl fmt::Display for Defeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let describe = |rival: &Option<OrderStamp>| match rival {
            Some(stamp) => format!("the order of {} at {}", stamp.owner, stamp.site),
            None => "another order".to_owned(),
        };

        match self {
            Self::Workflow => write!(
                f,
                "a workflow has dialled the service meanwhile, or is about to"
            ),
            Self::Later(rival) => write!(f, "{} was given later", describe(rival)),
            Self::Uncertain(rival) => write!(
                f,
                "the clocks cannot tell whether {} was given later",
                describe(rival)
            ),
        }
    }
}

/// Compares a late order with the stored value.
///
/// `base` is the revision that the order's site knew; a site of release 0.1 sends none.
/// `clock_offset` returns how far a site's clock is ahead of this site's, if that was measured.
pub(super) fn precedence(
    late: &OrderStamp,
    base: Option<&Revision>,
    stored: &Revision,
    clock_offset: impl Fn(&str) -> Option<SignedDuration>,
) -> Precedence {
    if let Some(stamp) = &stored.stamp
        && stamp.site == late.site
        && stamp.at == late.at
    {
        return Precedence::Repeated;
    }
    if base.is_some_and(|base| stored.has_workflow_dial_since(base)) {
        return Precedence::Loses(Defeat::Workflow);
    }

    // Find the order and the change that the late order's site did not know of.
    let rival = match base {
        Some(base) if base.stamp == stored.stamp => None,
        _ => stored.stamp.clone(),
    };
    let changed_at = match base {
        Some(base) if base.changed >= stored.changed => None,
        _ => stored.changed,
    };
    if rival.is_none() && changed_at.is_none() {
        return Precedence::Wins(None);
    }

    // Converts the time of an order to this site's clock. For an order from release 0.1, a clock
    // that was never measured counts as correct.
    let local_time = |stamp: &OrderStamp| match clock_offset(&stamp.site) {
        Some(offset) => Some(shifted(stamp.at, -offset)),
        None if base.is_none() => Some(stamp.at),
        None => None,
    };
    let newer = match &rival {
        // Both times come from the same clock, so they can be compared exactly.
        Some(rival) if rival.site == late.site => {
            Newer::of(Some(late.at), Some(rival.at), SignedDuration::ZERO)
        }
        Some(rival) if base.is_some() => {
            Newer::of(local_time(late), local_time(rival), UNCERTAINTY)
        }
        // The value has changed without a new stamp, or the late order has no base. The time of the
        // change then counts too.
        _ => {
            let stored_at = rival.as_ref().and_then(local_time).max(changed_at);
            Newer::of(local_time(late), stored_at, UNCERTAINTY)
        }
    };

    match newer {
        Newer::LateOrder => {
            let replaced = rival.filter(|rival| base.is_some() && rival.site != late.site);
            Precedence::Wins(replaced)
        }
        Newer::StoredValue => Precedence::Loses(Defeat::Later(rival)),
        Newer::Unknown => Precedence::Loses(Defeat::Uncertain(rival)),
    }
}

/// Which side of a conflict is newer.
enum Newer {
    LateOrder,
    StoredValue,
    Unknown,
}

impl Newer {
    /// A side is newer only if both times are known, and differ by more than `margin`.
    fn of(late: Option<Timestamp>, stored: Option<Timestamp>, margin: SignedDuration) -> Self {
        let (Some(late), Some(stored)) = (late, stored) else {
            return Self::Unknown;
        };

        let difference = late.duration_since(stored);
        if difference > margin {
            Self::LateOrder
        } else if difference < -margin {
            Self::StoredValue
        } else {
            Self::Unknown
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn stamp(site: &str, second: i64, index: u64) -> OrderStamp {
        let at = Timestamp::from_second(second).unwrap();
        let token = Some(Token { epoch: 1, index });
        OrderStamp {
            owner: "ada".to_owned(),
            site: site.to_owned(),
            at,
            token,
            ended_because: None,
        }
    }

    fn stored(stamp: &OrderStamp) -> Revision {
        Revision {
            stamp: Some(stamp.clone()),
            changed: Some(stamp.at),
            token: stamp.token,
        }
    }

    /// The clock of `fast` is two hours ahead, and that of `new` was never measured.
    fn offset(site: &str) -> Option<SignedDuration> {
        (site != "new").then(|| SignedDuration::from_hours(if site == "fast" { 2 } else { 0 }))
    }

    #[test]
    fn the_later_order_wins_by_corrected_time() {
        let base = stored(&stamp("a", 0, 1));
        let rival = stamp("a", 100, 2);
        let of = |site, second| {
            precedence(
                &stamp(site, second, 0),
                Some(&base),
                &stored(&rival),
                offset,
            )
        };

        let other = || Some(rival.clone());
        assert_eq!(of("b", 102), Precedence::Wins(other()));
        assert_eq!(of("b", 98), Precedence::Loses(Defeat::Later(other())));
        assert_eq!(of("b", 101), Precedence::Loses(Defeat::Uncertain(other())));
        assert_eq!(
            of("fast", 7200 + 98),
            Precedence::Loses(Defeat::Later(other()))
        );
        assert_eq!(
            of("new", 500),
            Precedence::Loses(Defeat::Uncertain(other()))
        );
        assert_eq!(
            (of("a", 101), of("a", 100)),
            (Precedence::Wins(None), Precedence::Repeated)
        );
    }

    #[test]
    fn without_a_conflict_no_clock_is_needed() {
        let base = stored(&stamp("fast", 7200, 1));
        assert_eq!(
            precedence(&stamp("new", 5, 0), Some(&base), &base, offset),
            Precedence::Wins(None)
        );
    }

    #[test]
    fn a_workflows_dial_stays_unless_the_operator_knew_it() {
        let base = stored(&stamp("a", 0, 1));
        let dialled = Revision {
            token: Some(Token { epoch: 1, index: 9 }),
            ..base.clone()
        };
        let late = stamp("b", 500, 0);
        assert_eq!(
            precedence(&late, Some(&base), &dialled, offset),
            Precedence::Loses(Defeat::Workflow)
        );
        assert_eq!(
            precedence(&late, Some(&dialled), &dialled, offset),
            Precedence::Wins(None)
        );
    }
}
