//! Decides whether an order that was given at an isolated site may replace what the store has.
//!
//! The order carries the revision of its subject that the site knew. If that is still the stored
//! one, nothing conflicts and no clock is needed. Otherwise the later of two operators' orders
//! wins.

use std::fmt;

use jiff::SignedDuration;
use pointsman_base::{Timestamp, Token};
use pointsman_order::OrderKind;
use pointsman_policy::Override;
use pointsman_routing::StoredDial;
use pointsman_store_protocol::StateKey;
use serde::{Deserialize, Serialize};

use super::clocks::{UNCERTAINTY, shifted};
use super::content::Content;

/// The state key that an order on traffic changes; `None` for other orders.
pub fn subject(what: &OrderKind) -> Option<StateKey<'_>> {
    match what {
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
    /// By the clock of that site, as is the order's expiry.
    pub(super) at: Timestamp,
    /// The token that the order gave to a dial.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) token: Option<Token>,
    /// The reason of an order that ends another one. Nothing else in the store tells it to the
    /// other sites.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ended_because: Option<String>,
}

/// Without the reason, because sites of earlier releases drop it from the stamps that they send
/// back.
impl PartialEq for OrderStamp {
    fn eq(&self, other: &Self) -> bool {
        (&self.owner, &self.site, self.at, self.token)
            == (&other.owner, &other.site, other.at, other.token)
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
        let stamp = state.get(StateKey::Ordered(&subject.to_string()));
        match subject {
            StateKey::Override(region) => {
                let since = state.get::<Override>(subject).map(|stored| stored.since);
                Self {
                    stamp,
                    changed: since.max(state.get(StateKey::Release(region))),
                    token: None,
                }
            }
            StateKey::Dial(_) => {
                let StoredDial { dial, at, .. } = state.get(subject).unwrap_or_default();
                Self {
                    stamp,
                    changed: at,
                    token: dial.map(|dial| dial.token),
                }
            }
            _ => Self {
                stamp,
                ..Self::default()
            },
        }
    }
}

/// How a late order relates to the stored value.
#[derive(PartialEq, Eq, Debug)]
pub enum Precedence {
    /// The stored value is this order's.
    Repeated,
    /// The order applies. It names a conflicting order from another site that it replaces.
    Wins(Option<OrderStamp>),
    /// The order does not apply.
    Loses(Defeat),
}

/// Why a late order does not apply.
#[derive(PartialEq, Eq, Debug)]
pub enum Defeat {
    /// A workflow has dialled the service, or is about to.
    Workflow,
    /// Another order was given later: by whom, if that is known.
    Later(Option<OrderStamp>),
    /// The clocks cannot tell which order was given later.
    Uncertain(Option<OrderStamp>),
}

impl fmt::Display for Defeat {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let other = |stamp: &Option<OrderStamp>| match stamp {
            Some(stamp) => format!("the order of {} at {}", stamp.owner, stamp.site),
            None => "another order".to_owned(),
        };
        match self {
            Self::Workflow => write!(
                f,
                "a workflow has dialled the service meanwhile, or is about to"
            ),
            Self::Later(stamp) => write!(f, "{} was given later", other(stamp)),
            Self::Uncertain(stamp) => {
                write!(
                    f,
                    "the clocks cannot tell whether {} was given later",
                    other(stamp)
                )
            }
        }
    }
}

/// Compares a late order with the stored value. `base`: what the order's site knew; release 0.1
/// does not say. `offset`: how far a site's clock is ahead of this site's.
pub(super) fn precedence(
    late: &OrderStamp,
    base: Option<&Revision>,
    stored: &Revision,
    offset: impl Fn(&str) -> Option<SignedDuration>,
) -> Precedence {
    if stored
        .stamp
        .as_ref()
        .is_some_and(|stamp| (&stamp.site, stamp.at) == (&late.site, late.at))
    {
        return Precedence::Repeated;
    }

    let is_operators = stored
        .stamp
        .as_ref()
        .is_some_and(|stamp| stamp.token == stored.token);
    if base.is_some_and(|base| stored.token > base.token) && !is_operators {
        return Precedence::Loses(Defeat::Workflow);
    }

    let rival = stored
        .stamp
        .clone()
        .filter(|stamp| base.is_none_or(|base| base.stamp.as_ref() != Some(stamp)));
    let changed = stored
        .changed
        .filter(|changed| base.is_none_or(|base| Some(*changed) > base.changed));
    let here = |stamp: &OrderStamp| {
        let offset = offset(&stamp.site).or(base.is_none().then_some(SignedDuration::ZERO))?;
        Some(shifted(stamp.at, -offset))
    };
    let (times, margin) = match (&rival, changed) {
        (None, None) => return Precedence::Wins(None),
        (Some(rival), _) if rival.site == late.site => {
            (Some((late.at, rival.at)), SignedDuration::ZERO)
        }
        (Some(rival), _) if base.is_some() => (here(late).zip(here(rival)), UNCERTAINTY),
        (rival, changed) => (
            here(late).zip(rival.as_ref().and_then(here).max(changed)),
            UNCERTAINTY,
        ),
    };

    match times.map(|(late, stored)| late.duration_since(stored)) {
        Some(lead) if lead > margin => {
            Precedence::Wins(rival.filter(|rival| base.is_some() && rival.site != late.site))
        }
        Some(lead) if lead < -margin => Precedence::Loses(Defeat::Later(rival)),
        _ => Precedence::Loses(Defeat::Uncertain(rival)),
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
