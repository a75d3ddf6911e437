//! What a client asks of a reload, and what it gets back.

use std::sync::Arc;
use std::time::Duration;

use pointsman_config::{Config, ZoneFile};
use pointsman_decide::TrafficConditions;
use pointsman_diff::Diff;
use pointsman_kube_services::AcceptedObjects;
use pointsman_sys::{HazardFinding, HazardVerdict, Review, Saved};
use pointsman_wire::Name;
use pointsman_workflow::By;
use serde::{Deserialize, Serialize};

/// What to reload, and how.
#[derive(Clone, Debug)]
pub struct ReloadRequest {
    /// The only zone to reload; `None` reloads all files.
    pub zone: Option<String>,
    /// The hazards that the operator accepts, by the hashes that the reload guard has printed.
    pub accepted: Vec<String>,
    /// The change is rolled back unless it is confirmed within this time.
    pub confirm_within: Option<Duration>,
    /// Who asks, and why. The reason may be empty.
    pub by: By,
}

impl ReloadRequest {
    /// A request of the daemon itself, which accepts no hazard and needs no confirmation.
    pub(super) fn unattended(zone: Option<&Name>, reason: &str) -> Self {
        Self {
            zone: zone.map(ToString::to_string),
            accepted: Vec::new(),
            confirm_within: None,
            by: By::daemon(reason),
        }
    }

    /// Finds the zone to reload; `None` if all files are reloaded.
    pub(super) fn zone_in<'c>(&self, config: &'c Config) -> Result<Option<&'c ZoneFile>, String> {
        let Some(zone) = &self.zone else {
            return Ok(None);
        };

        let name =
            Name::parse(zone).map_err(|why| format!("`{zone}` is not a domain name: {why}"))?;
        if let Some(zone) = config.zones.iter().find(|zone| zone.name == name) {
            return Ok(Some(zone));
        }

        let names: Vec<_> = config
            .zones
            .iter()
            .map(|zone| zone.name.to_string())
            .collect();
        Err(format!(
            "there is no zone {name}; there are {}",
            names.join(", ")
        ))
    }

    /// What stays in force if this request is refused. It ends the message of the refusal.
    pub(super) fn refusal_consequence(&self) -> &'static str {
        if self.zone.is_some() {
            "the served zone is unchanged"
        } else {
            "the running configuration is unchanged"
        }
    }
}

/// The result of a reload.
#[derive(Clone, Debug, Serialize)]
pub struct Reloaded {
    /// For the operator: one line, then the changes and what needs attention.
    #[serde(rename = "said")]
    pub message: String,
    /// Empty for a confirmation.
    #[serde(flatten)]
    pub review: Review,
}

impl Reloaded {
    pub(super) fn new(
        headline: String,
        changes: Diff,
        hazards: Vec<HazardFinding>,
        notes: Vec<String>,
    ) -> Self {
        let mut note_lines: Vec<_> = hazards
            .iter()
            .filter(|finding| finding.verdict == HazardVerdict::Warned)
            .map(|finding| format!("warning: {}", finding.hazard.description))
            .collect();
        note_lines.extend(notes);

        let details = changes.details(Diff::SUMMARY_ENTRIES);
        let notes = note_lines.join("\n");
        let paragraphs: Vec<_> = [headline.trim_end(), details.trim_end(), notes.trim_end()]
            .into_iter()
            .filter(|paragraph| !paragraph.is_empty())
            .collect();

        Self {
            message: paragraphs.join("\n\n"),
            review: Review::new(Some(changes), hazards),
        }
    }
}

/// What a daemon serves, for a comparison in another process.
#[derive(Debug, Serialize, Deserialize)]
pub struct Served {
    /// The configuration with its zones, and without secrets.
    pub configuration: Saved,
    /// Health and orders.
    pub conditions: TrafficConditions,
    /// The Kubernetes objects; `None` if there are none, or if the daemon is of an earlier release.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub objects: Option<Arc<AcceptedObjects>>,
}
