//! The form in which a site publishes its rehearsals and faults to the other sites.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use pointsman_sites::PeerTests;
use pointsman_workflow::{Rehearsal, Rehearsals};
use serde::{Deserialize, Serialize};

use crate::view::SiteFault;

/// Maximum size of the results that a site publishes, in bytes. etcd refuses requests above 1.5 MB.
const PUBLISHED_MAX: usize = 400_000;

/// The value of `tests/SITE`.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Published {
    /// Each result once, with its workflows.
    rehearsals: Vec<(Rehearsal, Vec<String>)>,
    pub(super) faults: Vec<SiteFault>,
}

impl Published {
    /// If the results do not all fit, the worst ones are kept.
    pub(super) fn new(results: &Rehearsals, faults: &[SiteFault]) -> Self {
        let mut by_result: BTreeMap<&Rehearsal, Vec<String>> = BTreeMap::new();
        for (workflow, rehearsals) in results {
            for rehearsal in rehearsals {
                by_result
                    .entry(rehearsal)
                    .or_default()
                    .push(workflow.clone());
            }
        }

        let mut worst_first = Vec::from_iter(by_result);
        worst_first.sort_by_key(|(rehearsal, _)| Reverse(rehearsal.result));

        let mut rehearsals = Vec::new();
        let mut size = 0;
        for (rehearsal, workflows) in worst_first {
            size += serde_json::json!((rehearsal, &workflows)).to_string().len();
            if size > PUBLISHED_MAX {
                break;
            }
            rehearsals.push((rehearsal.clone(), workflows));
        }

        Self {
            rehearsals,
            faults: faults.to_vec(),
        }
    }

    /// What another site has published. It is empty if the value is missing or cannot be read.
    pub(super) fn of_peer(peer: &PeerTests) -> Self {
        peer.text
            .as_ref()
            .and_then(|text| serde_json::from_str(text).ok())
            .unwrap_or_default()
    }

    pub(super) fn by_workflow(&self) -> Rehearsals {
        let mut results = Rehearsals::new();
        for (rehearsal, workflows) in &self.rehearsals {
            for workflow in workflows {
                results
                    .entry(workflow.clone())
                    .or_default()
                    .push(rehearsal.clone());
            }
        }

        results
    }
}
