//! The drain of a site, as it is stored and as it is shown.

use std::fmt;

use pointsman_base::Timestamp;
use serde::{Deserialize, Serialize};

use crate::events::text::moment;

/// The newest order for a site, as it is stored. A release is stored too, so that every site can
/// list it in its history. Each site ends a drain by its own clock, so that a drain expires even
/// without a leader.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct SiteOrder {
    pub owner: String,
    pub reason: String,
    /// The end of the drain; `None` for a release.
    pub expires: Option<Timestamp>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub even_if_last: bool,
}

impl SiteOrder {
    /// The drain that this order gives a site; `None` if the order is a release.
    pub(super) fn drain_of(&self, site: &str) -> Option<SiteDrain> {
        Some(SiteDrain {
            site: site.to_owned(),
            owner: self.owner.clone(),
            reason: self.reason.clone(),
            expires: self.expires?,
            even_if_last: self.even_if_last,
        })
    }
}

/// A drain of a site that is in force.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SiteDrain {
    /// Name of the site.
    pub site: String,
    /// Operator who gave the order.
    pub owner: String,
    /// Reason that the operator gave.
    pub reason: String,
    /// When the drain ends.
    pub expires: Timestamp,
    /// The site stays withdrawn even if no other site is announced.
    pub even_if_last: bool,
}

impl fmt::Display for SiteDrain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} (by {}, until {})",
            self.reason,
            self.owner,
            moment(self.expires)
        )
    }
}

/// Describes a drain, or its end if `expires` is `None`, for the log and the history.
pub fn describe_order(site: &str, expires: Option<Timestamp>) -> String {
    match expires {
        Some(expires) => format!("drain site {site} until {}", moment(expires)),
        None => format!("end the drain of site {site}"),
    }
}
