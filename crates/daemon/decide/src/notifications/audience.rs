//! Which channels get a message.

use std::collections::BTreeSet;

use pointsman_routing::Setup;
use pointsman_workflow::{Drill, ExecutionId};

use super::Notices;
use crate::events::notice::{Notice, Recipients};

fn channels_of<'a>(setup: &'a Setup, workflow: &str) -> Option<&'a BTreeSet<String>> {
    let position = setup
        .fleet
        .position(workflow)
        .or_else(|| setup.fleet.position(workflow.strip_suffix(Drill::SUFFIX)?))?;
    Some(&setup.config.workflows[position].channels)
}

impl Notices {
    /// Notes which channels get a notice.
    pub(super) fn direct(
        &mut self,
        setup: &Setup,
        Notice {
            incident,
            state,
            recipients,
            ..
        }: &Notice,
    ) {
        let Setup { config, fleet, .. } = setup;
        match recipients {
            Recipients::General => {}
            Recipients::Except(channel) => {
                self.delivered.insert(
                    incident.clone(),
                    [(state.clone(), [channel.clone()].into())].into(),
                );
            }
            Recipients::Workflow(name) => {
                self.audiences
                    .extend(channels_of(setup, name).map(|it| (incident.clone(), it.clone())));
            }
            Recipients::Database(cluster) => {
                let promoters = config
                    .clusters
                    .id(cluster)
                    .into_iter()
                    .flat_map(|id| fleet.promoters(id));
                let channels = promoters
                    .flat_map(|at| &config.workflows[*at].channels)
                    .chain(&config.general_channels);
                self.audiences
                    .insert(incident.clone(), channels.cloned().collect());
            }
        }
    }

    /// Whether a subject is no execution.
    pub(super) fn is_message(&self, about: &str) -> bool {
        self.messages
            .range((about.to_owned(), String::new())..)
            .next()
            .is_some_and(|((of, _), _)| of == about)
    }

    /// The channels for an execution or another subject.
    pub(super) fn audience(&self, setup: &Setup, about: &str) -> BTreeSet<String> {
        let own = if self.is_message(about) {
            self.audiences.get(about)
        } else {
            ExecutionId(about.to_owned())
                .workflow()
                .and_then(|it| channels_of(setup, it))
        };
        own.unwrap_or(&setup.config.general_channels)
            .iter()
            .filter(|it| setup.config.channels.contains_key(*it))
            .cloned()
            .collect()
    }
}
