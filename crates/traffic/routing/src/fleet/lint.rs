//! Checks the order and the scopes of workflows.

use std::collections::BTreeSet;

use pointsman_base::{Diagnostics, no_such};
use pointsman_config::{Config, ScopeKind};

use super::{Fleet, is_regional};

impl Fleet {
    /// Errors in `after`, and warnings about scopes that cannot fail alone.
    pub fn lint(&self, config: &Config) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        self.lint_order(config, &mut diagnostics);
        self.lint_scopes(config, &mut diagnostics);
        diagnostics
    }

    /// Reports each `after` that names an unknown workflow or closes a cycle.
    fn lint_order(&self, config: &Config, diagnostics: &mut Diagnostics) {
        for (position, entry) in config.workflows.iter().enumerate() {
            for (name, place) in &entry.after {
                let Some(other) = self.position(name) else {
                    let sorted_names = BTreeSet::from_iter(self.positions.keys());
                    diagnostics.error(
                        place,
                        no_such("workflow", name, &Vec::from_iter(sorted_names)),
                    );
                    continue;
                };

                if self.comes_after(other, position) {
                    let message = format!(
                        "`{name}` itself comes after this workflow, so neither could start"
                    );
                    diagnostics
                        .error(place, message)
                        .help("remove one `after` of the cycle");
                }
            }
        }
    }

    /// Whether a workflow comes after another one, directly or through other workflows.
    fn comes_after(&self, later: usize, earlier: usize) -> bool {
        let found = self.dependencies(later, |position| (position == earlier).then_some(()));
        !found.is_empty()
    }

    /// Warns about each database in a region's layers whose loss would also start a workflow with
    /// `scope: own` that does not promote it.
    fn lint_scopes(&self, config: &Config, diagnostics: &mut Diagnostics) {
        for &cluster in self.promoters.keys() {
            if !is_regional(config, cluster) {
                continue;
            }

            let mut workflows = self.members.iter().zip(&config.workflows);
            let unrelated = workflows.find(|(member, entry)| {
                entry.scope == ScopeKind::Own && !member.promoted.contains(&cluster)
            });
            let Some((_, entry)) = unrelated else {
                continue;
            };

            let name = config.clusters.name(cluster);
            let message = format!(
                "the loss of `{name}` starts this workflow too, because that database is in a \
                 region's layers"
            );
            diagnostics.warn(&entry.place, message).help(format!(
                "give the workflows of `{name}` `scope: own`, and remove it from the regions' \
                 layers"
            ));
        }
    }
}
