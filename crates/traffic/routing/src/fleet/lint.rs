//! Checks the order and the scopes of workflows, and the entries that share a file.

use std::collections::{BTreeMap, BTreeSet};

use pointsman_base::{Diagnostics, ServiceId, no_such};
use pointsman_config::{Config, ScopeKind, Trigger, WorkflowUse};

use super::{Fleet, is_regional};

impl Fleet {
    /// Errors in `after`, and warnings about scopes that cannot fail alone and about entries that
    /// repeat another one.
    pub fn lint(&self, config: &Config) -> Diagnostics {
        let mut diagnostics = Diagnostics::default();
        self.lint_order(config, &mut diagnostics);
        self.lint_scopes(config, &mut diagnostics);
        self.lint_repeated_dials(config, &mut diagnostics);
        diagnostics
    }

    /// Warns about an entry that dials the service of another entry with the same file. An entry
    /// that is merged from another one inherits its `parameters`, and its own service then never
    /// fails over.
    fn lint_repeated_dials(&self, config: &Config, diagnostics: &mut Diagnostics) {
        let mut entries_by_dial: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (position, entry) in config.workflows.iter().enumerate() {
            for &service in &self[position].services {
                let entries = entries_by_dial.entry((&entry.file, service));
                entries.or_default().push(position);
            }
        }

        let mut warned = BTreeSet::new();
        for ((_, service), positions) in entries_by_dial {
            let service_name = &**config.services.name(service);
            let is_namesake =
                |at: &usize| config.workflows[*at].name.as_deref() == Some(service_name);
            let owner = positions.iter().copied().find(is_namesake);
            let owner = owner.unwrap_or(positions[0]);

            for position in positions.into_iter().filter(|position| *position != owner) {
                let entry = &config.workflows[position];
                let is_suspect = self.neglected_service(config, position).is_some()
                    || starts_together(entry, &config.workflows[owner]);
                if is_suspect && warned.insert(position) {
                    self.warn_of_repeated_dial(config, position, owner, service, diagnostics);
                }
            }
        }
    }

    /// The service that an entry is named after, if the entry does not dial it.
    fn neglected_service(&self, config: &Config, position: usize) -> Option<ServiceId> {
        let namesake = config
            .services
            .id(config.workflows[position].name.as_ref()?)?;
        (!self[position].services.contains(&namesake)).then_some(namesake)
    }

    fn warn_of_repeated_dial(
        &self,
        config: &Config,
        position: usize,
        owner: usize,
        service: ServiceId,
        diagnostics: &mut Diagnostics,
    ) {
        let mut message = format!(
            "this entry dials `{}`, which the entry at {} dials too",
            config.services.name(service),
            config.workflows[owner].place
        );
        if let Some(neglected) = self.neglected_service(config, position) {
            message += &format!(", and does not dial `{}`", config.services.name(neglected));
        }

        diagnostics
            .warn(&config.workflows[position].place, message)
            .help("give the entry `parameters` of its own, which select its service");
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

/// Whether one failure starts both workflows at the same time.
fn starts_together(one: &WorkflowUse, other: &WorkflowUse) -> bool {
    let are_alike = |one: &Trigger, other: &Trigger| {
        one.region == other.region
            && one.hold == other.hold
            && one.turns.iter().any(|health| other.turns.contains(health))
    };
    one.when
        .iter()
        .any(|trigger| other.when.iter().any(|it| are_alike(trigger, it)))
}
