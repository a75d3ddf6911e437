//! The stored forms of a forwarded order and of the leader's reply.

use pointsman_base::Timestamp;
use pointsman_order::{Accepted, KeyClaim, Order, OrderKind, Refused, Reply};
use pointsman_workflow::{Identity, OrderVerb};
use serde::{Deserialize, Serialize};

use crate::content::{Content, from_json, to_json};
use crate::isolated_orders::{Revision, subject};

/// An order on its way to the leader.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ForwardedOrder {
    /// The order.
    pub order: Order,
    /// For a late order, which its site has already applied alone: when it was given.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub alone_since: Option<Timestamp>,
    /// The revision of the order's subject that the order's site knew.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) base: Option<Revision>,
    /// The claim to an idempotency key that the client has chosen.
    #[serde(rename = "claim", default, skip_serializing_if = "Option::is_none")]
    pub(super) chosen_claim: Option<KeyClaim>,
    /// The claim to a generated key, which earlier releases may ignore.
    #[serde(rename = "identity", default, skip_serializing_if = "Option::is_none")]
    generated_claim: Option<KeyClaim>,
    /// When the order was given. `None` if its site runs an earlier release, which reads replies
    /// only as text.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub given: Option<Timestamp>,
}

/// Wraps an order so that a leader of an earlier release cannot read it. That leader would
/// otherwise carry out the order, and ignore its [`Restriction`].
#[derive(Serialize, Deserialize)]
struct Strict {
    strict: ForwardedOrder,
}

impl ForwardedOrder {
    /// `copy` is the shared state as the order's site knows it.
    pub(super) fn new(
        order: &Order,
        claim: Option<&KeyClaim>,
        given: Timestamp,
        copy: &Content,
    ) -> Self {
        Self {
            order: order.clone(),
            alone_since: None,
            base: subject(&order.what).map(|subject| Revision::of(copy, subject)),
            chosen_claim: claim.filter(|claim| claim.is_chosen()).cloned(),
            generated_claim: claim.filter(|claim| !claim.is_chosen()).cloned(),
            given: Some(given),
        }
    }

    /// The claim to the order's idempotency key, chosen or generated.
    pub fn claim(&self) -> Option<&KeyClaim> {
        self.chosen_claim.as_ref().or(self.generated_claim.as_ref())
    }

    /// Whether the order's site has already applied it alone.
    pub(super) fn is_late(&self) -> bool {
        self.alone_since.is_some()
    }

    /// The stored form.
    pub(super) fn encode(&self) -> String {
        // A late order is already in force at its site, so every leader must be able to read it.
        if self.is_late() || Restriction::of(&self.order, self.chosen_claim.as_ref()).is_none() {
            return to_json(self);
        }

        to_json(&Strict {
            strict: self.clone(),
        })
    }

    /// Parses the stored form; `None` if this release cannot.
    pub fn read(text: &str) -> Option<Self> {
        from_json(text).or_else(|| from_json::<Strict>(text).map(|wrapped| wrapped.strict))
    }
}

/// A part of an order that a leader of an earlier release would ignore.
pub(super) struct Restriction {
    /// What that leader would not check.
    pub ignored: &'static str,
    /// What the operator can do without upgrading that leader.
    pub workaround: &'static str,
}

impl Restriction {
    pub(super) fn of(order: &Order, claim: Option<&KeyClaim>) -> Option<Self> {
        match &order.what {
            OrderKind::Steer {
                verb: OrderVerb::Approve,
                ..
            } if Identity::parse(&order.owner).has_credential() => Some(Self {
                ignored: "the credentials of approvers",
                workaround: "approve on a control socket",
            }),
            OrderKind::Steer {
                question: Some(_), ..
            } => Some(Self {
                ignored: "which question is answered",
                workaround: "give the order on a control socket without `--question`",
            }),
            _ if claim.is_some_and(|claim| claim.is_chosen()) => Some(Self {
                ignored: "idempotency keys",
                workaround: "give the order without a key",
            }),
            _ => None,
        }
    }
}

/// The leader's reply: the value of `answers/SITE/N`.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
pub(super) enum Answer {
    Typed(Reply),
    /// The only form that earlier releases read and write.
    Text(Result<String, String>),
}

impl From<Answer> for Reply {
    fn from(answer: Answer) -> Self {
        match answer {
            Answer::Typed(reply) => reply,
            Answer::Text(result) => result.map(Accepted::stored).map_err(Refused::conflict),
        }
    }
}
