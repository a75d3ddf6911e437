//! Notifies the channels while etcd is full, or close to that.

use std::time::Duration;

use pointsman_config::Mode;
use pointsman_incident::condition::Condition;
use pointsman_incident::findings::{Obstacle, SpaceShortage};
use pointsman_sites::Sites;

use crate::incidents::{Incidents, Present, Reporter, Source};
use crate::situation::Situation;

const INCIDENT: &str = "etcd-space";

/// Reports what this site knows of etcd's size.
pub(crate) struct StoreSpace<'a> {
    pub situation: Situation<'a>,
}

impl StoreSpace<'_> {
    pub fn obstacle(&self) -> Option<Obstacle> {
        self.shortage().map(Obstacle::StoreSpace)
    }

    fn shortage(&self) -> Option<SpaceShortage> {
        let sites = self.situation.sites?;
        if sites.is_store_full() {
            return Some(SpaceShortage::Full);
        }

        // An etcd that accepts writes beyond the assumed quota has a larger one.
        let usage = sites.store_usage()?;
        let quota = usage.quota_or_default();
        if !usage.is_nearly_full() || (usage.quota.is_none() && usage.bytes > quota) {
            return None;
        }
        Some(SpaceShortage::Near {
            bytes: usage.bytes,
            quota,
        })
    }
}

impl Reporter for StoreSpace<'_> {
    const SOURCE: Source = Source::StoreSpace;

    fn conditions(&self, _: &Incidents) -> Vec<Present> {
        // A witness has no secrets of channels.
        if self.situation.setup.config.mode == Mode::Observe {
            return Vec::new();
        }

        let state = match self.shortage() {
            Some(SpaceShortage::Near { .. }) => "filling",
            Some(SpaceShortage::Full) => "full",
            None => return Vec::new(),
        };
        let present = Present::new(Condition::StoreSpace, INCIDENT.to_owned(), Duration::ZERO);
        vec![Present {
            revision: state.into(),
            ..present.in_state(state)
        }]
    }

    /// A site that does not reach etcd cannot tell whether somebody has made room.
    fn is_undecided(&self, _: &Condition) -> bool {
        let is_unmeasured = |sites: &Sites| sites.store_usage().is_none();
        self.situation.sites.is_some_and(is_unmeasured)
    }
}
