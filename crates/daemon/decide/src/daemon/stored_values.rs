//! Checks that this release can read the values of the stored state.

use pointsman_order::{AccessRecord, Off};
use pointsman_policy::Override;
use pointsman_region::Known;
use pointsman_routing::{ServiceMemory, StoredDial};
use pointsman_sites::{Lineage, OrderStamp};
use pointsman_store_protocol::updates::{ZoneHead, read_set};
use pointsman_store_protocol::{Ahead, StateKey};
use serde::de::DeserializeOwned;

use crate::traffic::anycast::SiteOrder;
use crate::traffic::policy_change::StoredAssignment;
use crate::zones::serials::SharedVersion;

/// Checks that this release can read a value. Taking an unreadable value for a missing one would
/// end a drain or a dial. Only what this site measures again within seconds is not checked.
///
/// # Errors
/// What is wrong with the value.
pub(crate) fn check_value(
    key: StateKey<'_>,
    text: &str,
    is_shared: bool,
) -> Result<(), serde_json::Error> {
    fn is<T: DeserializeOwned>(text: &str) -> Result<(), serde_json::Error> {
        serde_json::from_str::<T>(text).map(drop)
    }
    match key {
        StateKey::Health(_) => is::<Known>(text),
        StateKey::Override(_) | StateKey::Drain(_) => is::<Override>(text),
        StateKey::Service(_) => is::<ServiceMemory>(text),
        StateKey::Dial(_) => is::<StoredDial>(text),
        StateKey::Assignment(_) => is::<StoredAssignment>(text),
        StateKey::Automation => is::<Off>(text),
        StateKey::SiteDrain(_) => is::<SiteOrder>(text),
        StateKey::Ordered(_) => is::<OrderStamp>(text),
        StateKey::Update(_) => is::<ZoneHead>(text),
        StateKey::Records(set) => read_set(set, Some(text))
            .map(drop)
            .map_err(serde::de::Error::custom),
        StateKey::Zone(_) if is_shared => is::<SharedVersion>(text),
        StateKey::Access(_) => is::<AccessRecord>(text),
        StateKey::Ahead => is::<Ahead>(text),
        StateKey::Lineage => is::<Lineage>(text),
        _ => Ok(()),
    }
}
