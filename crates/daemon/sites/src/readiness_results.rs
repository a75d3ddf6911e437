//! Passes the results of tests between the sites. They grow with the number of workflows, so they
//! stay text here, and are read outside the control loop.

use std::sync::Arc;

use pointsman_config::Mode;

use crate::Sites;

/// What another connected site has published.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct PeerTests {
    /// Its name.
    pub site: String,
    /// Whether it runs workflows if it leads.
    pub acts: bool,
    /// `None` before its first test, and from an earlier release.
    pub text: Option<Arc<str>>,
}

impl Sites {
    /// Replaces this site's results.
    pub fn publish_tests(&mut self, text: Arc<str>) {
        if self.tests.as_ref() != Some(&text) {
            self.tests = Some(text);
        }
    }

    /// The results of the other connected sites.
    pub fn peer_tests(&self) -> Vec<PeerTests> {
        let others = self
            .peers
            .reports
            .iter()
            .filter(|(site, _)| **site != self.name);
        let each = others.map(|(site, report)| PeerTests {
            site: site.clone(),
            acts: report.mode == Mode::Act,
            text: self.peers.tests.get(site).cloned(),
        });
        each.collect()
    }

    /// This site's own entry holds what it has sent.
    pub(super) fn note_tests(&mut self, site: &str, text: Option<&str>) {
        match text {
            Some(_) if site == self.name => {}
            Some(text) => drop(self.peers.tests.insert(site.to_owned(), text.into())),
            None => drop(self.peers.tests.remove(site)),
        }
    }
}
