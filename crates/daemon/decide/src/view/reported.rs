//! Results of other tasks, kept for status requests and notifications. No answer or failover
//! depends on them.

mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use pointsman_base::Timestamp;
use pointsman_kube_services::DeclaredView;
use pointsman_routing::Setup;
use pointsman_sign::ZoneKeysView;
use pointsman_wire::Name;
use pointsman_workflow::{Readiness, Rehearsal, Rehearsals};

use crate::view::{ListenerFault, SiteFault, Unconfirmed};

#[derive(Debug, Default)]
pub struct ReportedFacts {
    signed_zones: Vec<ZoneKeysView>,
    /// The result of each workflow's last test.
    readiness: BTreeMap<String, Readiness>,
    /// `None` until the first rehearsals have ended.
    pub(crate) rehearsed: Option<Arc<Rehearsed>>,
    pub(crate) declared: Option<DeclaredView>,
    geo_trouble: Option<String>,
    listener_faults: Vec<ListenerFault>,
    unconfirmed: Option<Unconfirmed>,
    /// When a reload was refused, and why: by zone, or `None` for the whole configuration.
    refused_reloads: BTreeMap<Option<Name>, (Timestamp, String)>,
}

impl ReportedFacts {
    /// The result of a workflow's last test.
    pub(crate) fn tested(&self, workflow: &str) -> Option<&Readiness> {
        self.readiness.get(workflow)
    }

    /// What would happen to the clients of a workflow in each outage.
    pub fn rehearsals(&self, workflow: &str) -> &[Rehearsal] {
        self.rehearsed
            .as_ref()
            .and_then(|it| it.rehearsals.get(workflow))
            .map_or(&[], Vec::as_slice)
    }

    pub(crate) fn note_readiness(&mut self, readiness: Vec<Readiness>, setup: &Setup) {
        let known: BTreeSet<&str> = setup
            .workflows
            .iter()
            .map(|workflow| workflow.name.as_str())
            .collect();
        self.readiness
            .extend(readiness.into_iter().map(|of| (of.workflow.clone(), of)));
        self.readiness
            .retain(|workflow, _| known.contains(workflow.as_str()));
    }
}

/// The results for all sites together.
#[derive(Debug)]
pub struct Rehearsed {
    /// By workflow.
    pub rehearsals: Rehearsals,
    /// What is wrong at the other sites.
    pub(crate) faults: Vec<SiteFault>,
    /// The value of this site's `tests/SITE`.
    pub(crate) published: Arc<str>,
}
