//! Checks that this release can read the values of the stored state.

use pointsman_region::{Known, Override};
use serde::de::DeserializeOwned;

use super::ServiceMemory;
use super::anycast::SiteOrder;
use super::arming::Ahead;
use super::dial_book::StoredDial;
use super::homes::StoredHome;
use super::keys::StateKey;
use super::order::Off;
use super::sites::{Lineage, Stamp};
use super::updates::{ZoneHead, read_set};
use super::zones::SharedVersion;

impl StateKey<'_> {
    /// Checks that this release can read a value. Taking an unreadable value for a missing one would end a drain or
    /// a dial. Only what this site measures again within seconds is not checked.
    ///
    /// # Errors
    /// What is wrong with the value.
    pub(super) fn check(self, text: &str, is_shared: bool) -> Result<(), serde_json::Error> {
        fn is<T: DeserializeOwned>(text: &str) -> Result<(), serde_json::Error> {
            serde_json::from_str::<T>(text).map(drop)
        }
        match self {
            Self::Health(_) => is::<Known>(text),
            Self::Override(_) => is::<Override>(text),
            Self::Service(_) => is::<ServiceMemory>(text),
            Self::Dial(_) => is::<StoredDial>(text),
            Self::Home(_) => is::<StoredHome>(text),
            Self::Automation => is::<Off>(text),
            Self::SiteDrain(_) => is::<SiteOrder>(text),
            Self::Ordered(_) => is::<Stamp>(text),
            Self::Update(_) => is::<ZoneHead>(text),
            Self::Records(set) => read_set(set, Some(text)).map(drop).map_err(serde::de::Error::custom),
            Self::Zone(_) if is_shared => is::<SharedVersion>(text),
            Self::Ahead => is::<Ahead>(text),
            Self::Lineage => is::<Lineage>(text),
            _ => Ok(()),
        }
    }
}
