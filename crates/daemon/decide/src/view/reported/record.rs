//! Records what the caller reports, for the status and the history.

use pointsman_base::Now;
use pointsman_routing::Setup;
use pointsman_sign::ZoneKeysView;
use pointsman_wire::Name;
use pointsman_workflow::By;

use crate::events::remark::Remark;
use crate::events::text::owner_and_reason;
use crate::storage::Storage;
use crate::view::reported::{ReloadRefusal, ReportedFacts};
use crate::{Event, view};

impl ReportedFacts {
    pub(crate) fn set_zone_keys(&mut self, zones: Vec<ZoneKeysView>) {
        self.signed_zones = zones;
    }

    /// The state of the keys of signed zones.
    pub fn signed_zones(&self) -> &[ZoneKeysView] {
        &self.signed_zones
    }

    /// Records the result of reloading one zone, or the whole configuration if `zone` is `None`.
    /// `refusal` is the reason if the reload was refused. A refusal is also journaled, if `by`
    /// names someone who asked for the reload.
    pub(crate) fn reloaded(
        &mut self,
        storage: &mut Storage,
        zone: Option<Name>,
        refusal: Option<String>,
        by: Option<By>,
        now: Now,
    ) {
        let Some(why) = refusal else {
            if zone.is_some() {
                self.refused_reloads.remove(&zone);
            } else {
                // A full reload has read each zone as well.
                self.refused_reloads.clear();
            }
            return;
        };

        if by.is_some() && storage.storeless().is_none() {
            let (owner, reason) = owner_and_reason(by);
            let remark = Remark::ReloadRefused {
                zone: zone.as_ref().map(ToString::to_string),
                why: why.clone(),
                owner,
                reason,
            };
            storage.remark(now.wall, remark);
        }

        self.refused_reloads
            .insert(zone, ReloadRefusal { at: now.wall, why });
    }

    /// Reloads that were refused, so that the files on disk are not in use.
    pub fn refused_reloads(&self) -> impl Iterator<Item = view::RefusedReload> {
        self.refused_reloads
            .iter()
            .map(|(zone, refusal)| view::RefusedReload {
                zone: zone.as_ref().map(ToString::to_string),
                since: refusal.at,
                why: refusal.why.clone(),
            })
    }

    pub(crate) fn set_unconfirmed(&mut self, unconfirmed: Option<view::Unconfirmed>) {
        self.unconfirmed = unconfirmed;
    }

    /// The reload that is rolled back unless it is confirmed.
    pub fn unconfirmed(&self) -> Option<&view::Unconfirmed> {
        self.unconfirmed.as_ref()
    }

    pub(crate) fn set_listener_faults(&mut self, faults: Vec<view::ListenerFault>) {
        self.listener_faults = faults;
    }

    /// The listeners that do not work, or would not work after a restart.
    pub fn listener_faults(&self) -> &[view::ListenerFault] {
        &self.listener_faults
    }

    pub(crate) fn set_geo_trouble(&mut self, why: Option<String>) {
        self.geo_trouble = why;
    }

    /// Why newer geolocation data cannot be loaded; `None` if it was.
    pub fn geo_trouble<'a>(&'a self, setup: &'a Setup) -> Option<&'a str> {
        self.geo_trouble
            .as_deref()
            .or_else(|| setup.world.latency()?.trouble.as_deref())
    }
}

impl Storage {
    /// Journals a change of the configuration that took effect at a start, as a reload.
    pub(crate) fn changed_at_start(
        &mut self,
        setup: &Setup,
        description: String,
        by: By,
        now: Now,
    ) {
        if self.storeless().is_some() {
            return;
        }

        let (owner, reason) = owner_and_reason(Some(by));
        let event = Event::Reloaded {
            description,
            owner,
            reason,
            refused_zones: setup.refused.keys().map(ToString::to_string).collect(),
        };
        self.fact(now.wall, event);
    }

    /// Journals that an operator has confirmed a reload.
    pub(crate) fn reload_confirmed(&mut self, by: By, now: Now) {
        if self.storeless().is_some() {
            return;
        }

        let (owner, reason) = owner_and_reason(Some(by));
        self.remark(now.wall, Remark::ReloadConfirmed { owner, reason });
    }
}
