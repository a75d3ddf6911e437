//! Records what the caller reports, for the status and the history.

use pointsman_base::Now;
use pointsman_routing::Setup;
use pointsman_sign::ZoneKeysView;
use pointsman_wire::Name;
use pointsman_workflow::By;

use crate::events::remark::Remark;
use crate::events::text::owner_and_reason;
use crate::storage::Storage;
use crate::view::reported::ReportedFacts;
use crate::{Event, view};

impl ReportedFacts {
    pub(crate) fn show_keys(&mut self, zones: Vec<ZoneKeysView>) {
        self.signed_zones = zones;
    }

    /// The state of the keys of signed zones.
    pub fn signed_zones(&self) -> &[ZoneKeysView] {
        &self.signed_zones
    }

    pub(crate) fn reloaded(
        &mut self,
        storage: &mut Storage,
        zone: Option<Name>,
        trouble: Option<String>,
        by: Option<By>,
        now: Now,
    ) {
        if let Some(why) = trouble.clone()
            && storage.storeless().is_none()
            && by.is_some()
        {
            let zone = zone.as_ref().map(ToString::to_string);
            let (owner, reason) = owner_and_reason(by);
            storage.remark(
                now.wall,
                Remark::ReloadRefused {
                    zone,
                    why,
                    owner,
                    reason,
                },
            );
        }

        let refused = &mut self.refused_reloads;
        match trouble {
            Some(why) => drop(refused.insert(zone, (now.wall, why))),
            // A full reload has read each zone as well.
            None if zone.is_none() => refused.clear(),
            None => drop(refused.remove(&zone)),
        }
    }

    /// Reloads that were refused, so that the files on disk are not in use.
    pub fn refused_reloads(&self) -> impl Iterator<Item = view::RefusedReload> {
        self.refused_reloads
            .iter()
            .map(|(zone, (since, why))| view::RefusedReload {
                zone: zone.as_ref().map(ToString::to_string),
                since: *since,
                why: why.clone(),
            })
    }

    pub(crate) fn set_unconfirmed(&mut self, unconfirmed: Option<view::Unconfirmed>) {
        self.unconfirmed = unconfirmed;
    }

    /// See [`Daemon::set_unconfirmed`].
    pub fn unconfirmed(&self) -> Option<&view::Unconfirmed> {
        self.unconfirmed.as_ref()
    }

    pub(crate) fn set_listener_faults(&mut self, faults: Vec<view::ListenerFault>) {
        self.listener_faults = faults;
    }

    /// See [`Daemon::set_listener_faults`].
    pub fn listener_faults(&self) -> &[view::ListenerFault] {
        &self.listener_faults
    }

    pub(crate) fn geo_in_trouble(&mut self, why: Option<String>) {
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
    pub(crate) fn changed_at_start(
        &mut self,
        setup: &Setup,
        description: String,
        by: By,
        now: Now,
    ) {
        if self.storeless().is_none() {
            let (owner, reason) = owner_and_reason(Some(by));
            let refused_zones = setup.refused.keys().map(ToString::to_string).collect();
            self.fact(
                now.wall,
                Event::Reloaded {
                    description,
                    owner,
                    reason,
                    refused_zones,
                },
            );
        }
    }

    pub(crate) fn reload_confirmed(&mut self, by: By, now: Now) {
        if self.storeless().is_none() {
            let (owner, reason) = owner_and_reason(Some(by));
            self.remark(now.wall, Remark::ReloadConfirmed { owner, reason });
        }
    }
}
