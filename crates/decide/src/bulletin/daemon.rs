//! The daemon's access to its bulletin.

use pointsman_base::Now;
use pointsman_sign::ZoneView;
use pointsman_wire::Name;
use pointsman_workflow::{By, Readiness};

use crate::remark::Remark;
use crate::text::owner_and_reason;
use crate::{Daemon, Event, view};

impl Daemon {
    /// Keeps the results of testing some workflows, in place of their earlier ones.
    pub fn note_readiness(&mut self, readiness: Vec<Readiness>) {
        self.bulletin.note_readiness(readiness, &self.setup);
    }

    /// Keeps the state of the keys of signed zones.
    pub fn show_keys(&mut self, zones: Vec<ZoneView>) {
        self.bulletin.signed_zones = zones;
    }

    /// The state of the keys of signed zones.
    pub fn signed_zones(&self) -> &[ZoneView] {
        &self.bulletin.signed_zones
    }

    /// Records the result of a reload: of one zone, or with `None` of the whole configuration. `trouble`: why it was
    /// refused. `by`: who asked for it and why, for the history.
    /// Without `by` nobody has asked for a reload, and the journal gets no entry.
    pub fn reloaded(&mut self, zone: Option<Name>, trouble: Option<String>, by: Option<By>, now: Now) {
        if let Some(why) = trouble.clone().filter(|_| self.storeless.is_none() && by.is_some()) {
            let (zone, (owner, reason)) = (zone.as_ref().map(ToString::to_string), owner_and_reason(by));
            self.outbox.remark(now.wall, Remark::ReloadRefused { zone, why, owner, reason });
        }
        let refused = &mut self.bulletin.refused_reloads;
        match trouble {
            Some(why) => drop(refused.insert(zone, (now.wall, why))),
            // A full reload has read each zone as well.
            None if zone.is_none() => refused.clear(),
            None => drop(refused.remove(&zone)),
        }
    }

    /// Reloads that were refused, so that the files on disk are not in use.
    pub fn refused_reloads(&self) -> impl Iterator<Item = view::RefusedReload> {
        self.bulletin.refused_reloads.iter().map(|(zone, (since, why))| view::RefusedReload {
            zone: zone.as_ref().map(ToString::to_string),
            since: *since,
            why: why.clone(),
        })
    }

    /// Records the reload that is rolled back unless it is confirmed.
    pub fn set_unconfirmed(&mut self, unconfirmed: Option<view::Unconfirmed>) {
        self.bulletin.unconfirmed = unconfirmed;
    }

    /// Journals what this process serves differently from the last one.
    pub fn changed_at_start(&mut self, words: String, by: By, now: Now) {
        if self.storeless.is_none() {
            let (owner, reason) = owner_and_reason(Some(by));
            let refused_zones = self.setup.refused.keys().map(ToString::to_string).collect();
            self.outbox.fact(now.wall, Event::Reloaded { words, owner, reason, refused_zones });
        }
    }

    /// Journals that an operator has confirmed that reload.
    pub fn reload_confirmed(&mut self, by: By, now: Now) {
        if self.storeless.is_none() {
            let (owner, reason) = owner_and_reason(Some(by));
            self.outbox.remark(now.wall, Remark::ReloadConfirmed { owner, reason });
        }
    }

    /// See [`Daemon::set_unconfirmed`].
    pub fn unconfirmed(&self) -> Option<&view::Unconfirmed> {
        self.bulletin.unconfirmed.as_ref()
    }

    /// Records why newer geolocation data cannot be loaded; `None`: the newest is in use.
    pub fn geo_in_trouble(&mut self, why: Option<String>) {
        self.bulletin.geo_trouble = why;
    }

    /// Why newer geolocation data cannot be loaded; `None` if it was.
    pub fn geo_trouble(&self) -> Option<&str> {
        self.bulletin.geo_trouble.as_deref().or_else(|| self.setup.world.latency()?.trouble.as_deref())
    }
}
