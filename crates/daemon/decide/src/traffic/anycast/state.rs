//! What the daemon remembers about its announcement and the drains of sites.

use std::collections::BTreeMap;

use pointsman_base::{Expiry, Mono};
use pointsman_store_protocol::StateKey;
use serde::Deserialize;
use serde_json::Value;

use super::advice::{Announcement, ProcessState};
use super::drain::SiteOrder;

/// Local state key: whether the previous process was announced normally when it closed the store.
pub(super) const ANNOUNCED: &str = "anycast/announced";

/// For how long nothing has prevented a normal announcement.
#[derive(Clone, Copy, Debug, Default)]
pub(super) enum Calm {
    #[default]
    No,
    Since(Mono),
    LongEnough,
}

#[derive(Debug, Default)]
pub struct Anycast {
    pub current: Announcement,
    pub process: ProcessState,
    pub is_serving: bool,
    /// Queries were answered on this site's sockets before this state machine began.
    pub(super) continues: bool,
    pub(super) was_announced: bool,
    pub(super) calm: Calm,
    /// The orders in the embedded store. They count only if the sites share no store.
    pub(super) embedded: BTreeMap<String, SiteOrder>,
    /// The newest order for each site, with the end of its drain while that is in force. `None`
    /// before the first conclusion.
    pub(super) known: Option<BTreeMap<String, (SiteOrder, Option<Expiry>)>>,
}

impl Anycast {
    pub(crate) fn restored(state: &BTreeMap<String, Value>) -> Self {
        let embedded = state
            .iter()
            .filter_map(|(key, value)| match StateKey::parse(key) {
                StateKey::SiteDrain(site) => {
                    Some((site.to_owned(), SiteOrder::deserialize(value).ok()?))
                }
                _ => None,
            });
        let was_announced = state
            .get(ANNOUNCED)
            .and_then(Value::as_bool)
            .unwrap_or(true);
        Self {
            embedded: embedded.collect(),
            was_announced,
            ..Self::default()
        }
    }
}
