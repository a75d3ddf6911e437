//! Results of other tasks, kept only for status requests. No decision depends on them.

mod record;

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::Timestamp;
use pointsman_declared::DeclaredView;
use pointsman_routing::Setup;
use pointsman_sign::ZoneView;
use pointsman_wire::Name;
use pointsman_workflow::Readiness;

use super::view::{ListenerFault, Unconfirmed};

#[derive(Debug, Default)]
pub struct ReportedFacts {
    signed_zones: Vec<ZoneView>,
    /// The result of each workflow's last test.
    readiness: BTreeMap<String, Readiness>,
    pub(super) declared: Option<DeclaredView>,
    geo_trouble: Option<String>,
    listener_faults: Vec<ListenerFault>,
    unconfirmed: Option<Unconfirmed>,
    /// When a reload was refused, and why: by zone, or `None` for the whole configuration.
    refused_reloads: BTreeMap<Option<Name>, (Timestamp, String)>,
}

impl ReportedFacts {
    /// The result of a workflow's last test.
    pub(super) fn tested(&self, workflow: &str) -> Option<&Readiness> {
        self.readiness.get(workflow)
    }

    pub(crate) fn note_readiness(&mut self, readiness: Vec<Readiness>, setup: &Setup) {
        let known: BTreeSet<&str> = setup.workflows.iter().map(|workflow| workflow.name.as_str()).collect();
        self.readiness.extend(readiness.into_iter().map(|of| (of.workflow.clone(), of)));
        self.readiness.retain(|workflow, _| known.contains(workflow.as_str()));
    }
}
