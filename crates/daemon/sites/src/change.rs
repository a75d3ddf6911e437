//! What the rest of the daemon must do because of an input.

use pointsman_base::Timestamp;
use pointsman_order::{OrderKind, Reply};
use pointsman_workflow::ExecutionOrder;
use serde::Serialize;
use serde_json::Value;

/// A key of this site's own store with its new value; `None` removes the key.
pub type LocalWrite = (String, Option<Value>);

pub(super) fn local_write(key: impl ToString, value: Option<&impl Serialize>) -> LocalWrite {
    (key.to_string(), value.map(|value| serde_json::json!(value)))
}

/// Stores a list, or removes its key if the list is empty.
pub(super) fn local_list_write(key: &str, list: &[impl Serialize]) -> LocalWrite {
    let value = if list.is_empty() { None } else { Some(&list) };
    local_write(key, value)
}

/// The operator's order that chose the copy which was written back.
#[derive(Debug)]
pub struct ChosenBy {
    /// The operator.
    pub owner: String,
    /// The reason that the operator gave.
    pub reason: String,
}

/// A consequence of an input for another part of the daemon.
#[derive(Debug)]
#[must_use]
pub enum SitesChange {
    /// Write this to the site's own store.
    Store(LocalWrite),
    /// Add this order to an execution, which was given at this time, to this site's history. It
    /// comes from the shared journal.
    Steered(Timestamp, ExecutionOrder),
    /// Another site has just lost the named region, so it should be probed now.
    RegionSuspected(String),
    /// Another site's clock differs from this site's, as the text describes.
    ClockSkew(String),
    /// The order that waits under this key has its reply.
    Reply(String, Reply),
    /// The leader has replied to an order that this site had applied alone. If the leader refused
    /// the order, the text is the reason.
    OwedOrderSettled(OrderKind, Option<String>),
    /// Notify the channels.
    Notice {
        /// The subject, by which a channel matches the end of an incident with its beginning.
        incident: String,
        /// The state of the incident, in one word.
        state: &'static str,
        /// The text of the notification.
        message: String,
        /// The incident is over.
        is_settled: bool,
    },
    /// A copy was written back to the store.
    Restored {
        /// The text for the log.
        description: String,
        /// `None` if the copy was chosen automatically.
        chosen_by: Option<ChosenBy>,
    },
    /// This site has discarded a copy with changes that the chosen copy lacks. The text lists them.
    CopyDiscarded(String),
}
