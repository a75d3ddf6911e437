//! Passes the results of tests and rehearsals between the sites.
//!
//! The results grow with the number of workflows, so this module keeps them as text, and they are
//! parsed outside the control loop.

use std::sync::Arc;

use pointsman_config::Mode;

use crate::Sites;

/// The test results that another connected site has published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerTests {
    /// The site's name.
    pub site: String,
    /// Whether the site runs workflows if it leads.
    pub acts: bool,
    /// `None` before the site's first test, and if it runs an earlier release.
    pub text: Option<Arc<str>>,
}

impl Sites {
    /// Replaces this site's results.
    pub fn publish_tests(&mut self, text: Arc<str>) {
        // Equal results keep their allocation, because `publish_changed_tests` compares pointers.
        if self.test_results.as_ref() != Some(&text) {
            self.test_results = Some(text);
        }
    }

    /// Queues this site's results for the store, unless they were already sent.
    pub(super) fn publish_changed_tests(&mut self) {
        let Some(results) = &self.test_results else {
            return;
        };
        if let Some(sent) = self.peers.test_results.get(&self.name)
            && Arc::ptr_eq(sent, results)
        {
            return;
        }

        let results = Arc::clone(results);
        self.publish_site_key("tests", results.to_string());
        self.peers.test_results.insert(self.name.clone(), results);
    }

    /// The results of the other connected sites.
    pub fn peer_tests(&self) -> Vec<PeerTests> {
        self.other_reports()
            .map(|(site, report)| PeerTests {
                site: site.to_owned(),
                acts: report.mode == Mode::Act,
                text: self.peers.test_results.get(site).cloned(),
            })
            .collect()
    }

    /// Applies a change of the key `tests/SITE`.
    pub(super) fn note_test_results(&mut self, site: &str, text: Option<&str>) {
        let Some(text) = text else {
            self.peers.test_results.remove(site);
            return;
        };

        // This site's entry must keep the pointer that `publish_changed_tests` compares.
        if site != self.name {
            self.peers.test_results.insert(site.to_owned(), text.into());
        }
    }
}
