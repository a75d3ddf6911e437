//! An order as the API receives it.

use std::fmt;
use std::str::FromStr;

use pointsman_base::{Timestamp, legible_in_full};
use serde::{Deserialize, Serialize};

use super::{Order, OrderKind};

/// The most characters in an idempotency key.
const KEY_LENGTH_MAX: usize = 128;

/// The body of `POST /v1/orders`.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct OrderRequest {
    /// The order.
    #[serde(flatten)]
    pub order: Order,
    /// If the owner has given the order with this key before, the first answer is returned and
    /// nothing is done.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idempotency_key: Option<IdempotencyKey>,
    /// When this site has received the request. It tells the request that has used a key from its
    /// repetitions.
    #[serde(skip)]
    pub received: Option<Timestamp>,
}

impl OrderRequest {
    /// The request with an owner and a reason that are safe to show in terminals, logs and
    /// notifications.
    pub fn legible(&self) -> Self {
        let mut request = self.clone();
        request.order.owner = legible_in_full(&self.order.owner).into();
        request.order.reason = legible_in_full(&self.order.reason).into();
        request
    }
}

impl From<Order> for OrderRequest {
    fn from(order: Order) -> Self {
        Self {
            order,
            idempotency_key: None,
            received: None,
        }
    }
}

/// A text that a client chooses for one order, so that it can safely send the order again.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(try_from = "String")]
pub struct IdempotencyKey(String);

impl TryFrom<String> for IdempotencyKey {
    type Error = String;

    fn try_from(key: String) -> Result<Self, String> {
        let is_plain = key
            .chars()
            .all(|c| c.is_ascii_alphanumeric() || "-_.:".contains(c));
        if is_plain && (1..=KEY_LENGTH_MAX).contains(&key.len()) {
            return Ok(Self(key));
        }

        Err(format!(
            "an idempotency key has 1 to {KEY_LENGTH_MAX} characters: letters, digits, `-`, `_`, \
             `.` and `:`"
        ))
    }
}

impl FromStr for IdempotencyKey {
    type Err = String;

    fn from_str(key: &str) -> Result<Self, String> {
        key.to_owned().try_into()
    }
}

impl fmt::Display for IdempotencyKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl OrderKind {
    /// Whether the order can have an idempotency key. The others are refused with one, because
    /// their effect cannot be stored in the same write as the key.
    pub fn takes_idempotency_key(&self) -> bool {
        match self {
            Self::Adopt
            | Self::AdoptCopy { .. }
            | Self::ConfirmStandby { .. }
            | Self::Evacuate { .. }
            | Self::SteerEvacuation { .. }
            | Self::Revoke(_)
            | Self::Reinstate(_)
            | Self::StartEmpty
            | Self::Update { .. }
            | Self::ResetUpdates { .. }
            | Self::ShareKeys { .. } => false,
            Self::Override { .. }
            | Self::DrainPart { .. }
            | Self::ReleasePart { .. }
            | Self::Release { .. }
            | Self::Dial { .. }
            | Self::ReleaseDial { .. }
            | Self::AutomationOff { .. }
            | Self::AutomationOn
            | Self::DrainSite { .. }
            | Self::ReleaseSite { .. }
            | Self::Run { .. }
            | Self::Drill { .. }
            | Self::EndDrill { .. }
            | Self::RollWithout { .. }
            | Self::Steer { .. } => true,
        }
    }
}
