//! Matches the hashes of `reload --accept` with the held deletions of Kubernetes objects.

use pointsman_kube_services::ClusterView;

/// The held deletions that a reload accepts, and those that stay held.
#[derive(Default)]
pub(crate) struct Acceptance {
    /// The hashes that match a held deletion.
    pub hashes: Vec<String>,
    /// A description of each accepted deletion.
    summaries: Vec<String>,
    /// A warning for each deletion that stays held although hashes were given.
    pub warnings: Vec<String>,
}

impl Acceptance {
    pub fn of(clusters: Vec<ClusterView>, given_hashes: &[String]) -> Self {
        let mut acceptance = Self::default();
        for ClusterView { region, held, .. } in clusters {
            let Some(held) = held else { continue };

            if given_hashes.contains(&held.hash) {
                let count = held.objects;
                let examples = held.examples.join(", ");
                let summary = format!(
                    "removes GlobalService objects in {region} ({count}, such as {examples}), by \
                     --accept {}",
                    held.hash
                );
                acceptance.summaries.push(summary);
                acceptance.hashes.push(held.hash);
            } else if !given_hashes.is_empty() {
                acceptance.warnings.push(format!(
                    "warning: the deletion of GlobalService objects in {region} is still held; its \
                     hash is {}",
                    held.hash
                ));
            }
        }

        acceptance
    }

    /// The headline of the reload: the accepted deletions, followed by `file_changes`.
    pub fn headline(&self, file_changes: String) -> String {
        if self.summaries.is_empty() {
            file_changes
        } else {
            format!(
                "{}; in the files: {file_changes}",
                self.summaries.join("; ")
            )
        }
    }
}
