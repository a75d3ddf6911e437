//! Checks of the nodes of a region's Kubernetes cluster.

use pointsman_base::{RegionId, SourceSpan};

use crate::bind::Binder;
use crate::model::KubernetesCheck;
use crate::spec;

const REGION_LABEL: &str = "topology.kubernetes.io/region";
/// A region of two zones may lose one.
const READY_PERCENT: u8 = 50;

impl Binder<'_> {
    pub(super) fn kubernetes_check(
        &mut self,
        region: Option<RegionId>,
        own: spec::KubernetesCheck,
        place: &SourceSpan,
    ) -> Option<KubernetesCheck> {
        if let Some(percent) = own
            .ready_percent
            .as_ref()
            .filter(|percent| !(1..=100).contains(&percent.value))
        {
            self.diagnostics
                .error(&percent.place, "`ready_percent` is 1 to 100");
        }

        if let Some(zones) = own.zones.as_ref().filter(|zones| zones.value == 0) {
            self.diagnostics
                .error(&zones.place, "`zones` is at least 1");
        }

        let is_label = |text: &str| {
            text.chars()
                .all(|c| c.is_ascii_alphanumeric() || "-_.".contains(c))
        };
        if let Some(label) = own.region.as_ref().filter(|label| !is_label(&label.value)) {
            self.diagnostics
                .error(
                    &label.place,
                    format!("`{}` cannot be the value of a label", label.value),
                )
                .help(format!(
                    "`kubectl get nodes -L {REGION_LABEL}` shows the values"
                ));
        }

        let Some(cluster) = region.and_then(|region| self.regions[region].kubernetes.clone())
        else {
            self.diagnostics
                .error(place, "this check needs a region with a Kubernetes cluster")
                .help("give the region `kubernetes: {kubeconfig: {file: …}}`");
            return None;
        };

        let by_region = own
            .region
            .map(|label| format!("{REGION_LABEL}={}", label.value));
        Some(KubernetesCheck {
            cluster,
            selector: by_region
                .into_iter()
                .chain(own.selector)
                .collect::<Vec<_>>()
                .join(","),
            ready_percent: own
                .ready_percent
                .map_or(READY_PERCENT, |percent| percent.value),
            zones: own.zones.map_or(1, |zones| zones.value),
        })
    }
}
