//! The part of the daemon's state that guards, admission and advice to operators may read.
//!
//! Code that takes a [`StateView`] can change nothing and cannot see triggers, notifications or the journal's queue. An
//! inquiry about an order therefore finds the same objections as the order itself.

use pointsman_base::{RegionId, no_such};
use pointsman_config::Mode;
use pointsman_region::RegionState;
use pointsman_workflow::{By, Engine, Gate};

use super::daemon::Daemon;
use super::load::Readings;
use super::order::Off;
use super::reply::{Refused, RefusedKind};
use super::sites::Sites;
use super::writer::Writers;
use super::{HealthTracker, Setup, Traffic};

/// Read access to health, traffic, executions and sites.
#[derive(Clone, Copy, Debug)]
pub struct StateView<'a> {
    pub(crate) setup: &'a Setup,
    pub(crate) senses: &'a HealthTracker,
    pub(crate) traffic: &'a Traffic,
    pub(crate) readings: &'a Readings,
    pub(crate) engine: &'a Engine,
    pub(crate) writers: &'a Writers,
    pub(crate) sites: Option<&'a Sites>,
    off: Option<&'a Off>,
    /// Why the store that workflows use cannot be written to.
    store_failure: Option<&'a str>,
    stopping: bool,
}

impl Daemon {
    /// The state that orders and workflows are judged by.
    pub fn view(&self) -> StateView<'_> {
        StateView {
            setup: &self.setup,
            senses: &self.senses,
            traffic: &self.traffic,
            readings: &self.readings,
            engine: &self.engine,
            writers: &self.writers,
            sites: self.sites.as_ref(),
            off: self.off.as_ref(),
            store_failure: match &self.sites {
                Some(sites) => sites.outbox.failing(),
                None => self.storeless.as_deref().or(self.outbox.failing()),
            },
            stopping: self.stopping,
        }
    }
}

impl<'a> StateView<'a> {
    /// Whether workflows may start and continue at this site.
    pub(super) fn gate(&self) -> Gate {
        if self.stopping {
            return Gate::AutomationOff(By {
                who: "the daemon".to_owned(),
                why: "it is stopping".to_owned(),
            });
        }
        if let Some(why) = self.sites.and_then(Sites::passive) {
            return Gate::Elsewhere(why);
        }
        if let Some(why) = self.store_failure {
            return Gate::StoreFailing(why.to_owned());
        }
        match (self.setup.config.mode, self.senses.self_check.blind(), self.off) {
            (Mode::Act, Some(blind), _) => Gate::Blind(blind.description.clone()),
            (Mode::Act, None, Some(off)) => Gate::AutomationOff(By {
                who: off.owner.clone(),
                why: format!("{}, until {}", off.reason, off.expires),
            }),
            (Mode::Act, None, None) => Gate::Open,
            (mode, ..) => Gate::Mode(mode),
        }
    }

    /// Whether this site, or another one that it can reach, runs workflows.
    pub(super) fn has_leader(&self) -> bool {
        self.sites.is_none_or(|sites| sites.leads() || sites.leader().is_some())
    }

    /// The region's health that decides whether workflows start: what enough sites agree on, or what this site sees if
    /// it shares no store.
    pub(super) fn turned(&self, region: RegionId) -> &'a RegionState {
        self.sites.map_or(&self.senses.regions[region], |sites| sites.seen_together(region))
    }

    pub(super) fn region(&self, name: &str) -> Result<RegionId, Refused> {
        let regions = &self.setup.config.regions;
        regions.id(name).ok_or_else(|| {
            let names: Vec<_> = regions.names().collect();
            RefusedKind::NotFound.because(no_such("region", name, &names))
        })
    }
}
