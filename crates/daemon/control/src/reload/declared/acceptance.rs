//! What the hashes of a reload mean for held deletions of objects.

use pointsman_kube_services::ClusterView;

#[derive(Default)]
pub(crate) struct Acceptance {
    /// The hashes that match a held deletion.
    pub hashes: Vec<String>,
    /// One for each of those.
    summaries: Vec<String>,
    /// One for each deletion that stays held although hashes were given.
    pub warnings: Vec<String>,
}

impl Acceptance {
    pub fn of(clusters: Vec<ClusterView>, given: &[String]) -> Self {
        let mut acceptance = Self::default();
        for ClusterView { region, held, .. } in clusters {
            let Some(held) = held else { continue };
            if given.contains(&held.hash) {
                let count = held.objects;
                let examples = held.examples.join(", ");
                let summary = format!(
                    "removes GlobalService objects in {region} ({count}, such as {examples}), by \
                     --accept {}",
                    held.hash
                );
                acceptance.summaries.push(summary);
                acceptance.hashes.push(held.hash);
            } else if !given.is_empty() {
                acceptance.warnings.push(format!(
                    "warning: the deletion of GlobalService objects in {region} is still held; its \
                     hash is {}",
                    held.hash
                ));
            }
        }

        acceptance
    }

    /// The headline of the reload, given that of its changes to the files.
    pub fn headline(&self, of_files: String) -> String {
        if self.summaries.is_empty() {
            of_files
        } else {
            format!("{}; in the files: {of_files}", self.summaries.join("; "))
        }
    }
}
