//! Workflow files and their triggers, and aliases.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use pointsman_base::{Health, RegionId, SourceSpan, no_such, show_span};

use super::Binder;
use super::returns::is_return_trigger;
use crate::model::{Alias, Trigger, WorkflowUse};
use crate::read::{Entries, Placed, read};
use crate::spec;
use crate::yaml::{Node, Value};

/// The default cooldown. It equals the time for which orchestrator blocks further recoveries of a
/// cluster (`RecoveryPeriodBlockSeconds`).
const COOLDOWN: Duration = Duration::from_secs(3600);
const COOLDOWN_MAX: Duration = Duration::from_secs(7 * 24 * 3600);

impl Binder<'_> {
    /// Entries with the same file and `name` are one workflow, with the triggers of all of them.
    pub(super) fn workflows(
        &mut self,
        workflows: Vec<spec::WorkflowUse>,
        channels: &[Placed<String>],
    ) -> Vec<WorkflowUse> {
        let mut bound: Vec<WorkflowUse> = Vec::new();
        let mut positions = BTreeMap::new();
        for workflow in workflows {
            for name in workflow
                .channels
                .iter()
                .filter(|name| channels.iter().all(|it| it.value != name.value))
            {
                let known = Vec::from_iter(channels.iter().map(|it| &it.value));
                self.diagnostics
                    .error(&name.place, no_such("channel", name, &known));
            }

            let place = workflow.file.place.clone();
            let next = self.in_file_of(&place, |binder| binder.workflow(workflow));
            let position = *positions
                .entry((next.file.clone(), next.name.clone()))
                .or_insert(bound.len());
            match bound.get_mut(position) {
                Some(known) => {
                    known.activate = known
                        .activate
                        .filter(|region| next.activate == Some(*region));
                    known.deactivate = known
                        .deactivate
                        .filter(|region| next.deactivate == Some(*region));
                    known.when.extend(next.when);
                    known.scope = known.scope.max(next.scope);
                    known.after.extend(next.after);
                    known.channels.extend(next.channels);
                    known.returns.extend(next.returns);
                    known.schedules.extend(next.schedules);
                    known.token = next.token.or(known.token.take());
                    for (name, value) in next.parameters {
                        let other = known.parameters.insert(name.clone(), value.clone());
                        if other.is_some_and(|other| other != value) {
                            self.diagnostics
                                .error(
                                    &next.place,
                                    format!("`{name}` has another value in an entry above"),
                                )
                                .help(format!(
                                    "entries with the same file are one workflow: give it once, or \
                                     give each entry a `name`; the first entry is at {}",
                                    known.place
                                ));
                        }
                    }
                }
                None => bound.push(next),
            }
        }

        bound
            .iter()
            .for_each(|workflow| self.refuse_mixed_triggers(workflow));
        for workflow in bound.iter_mut().filter(|it| it.channels.is_empty()) {
            workflow.channels = self.default_channels(channels, Some(&workflow.place));
        }

        bound
    }

    /// The channels of the main file and of the file with this place; if those files have none,
    /// all channels that are not limited to their team.
    pub(super) fn default_channels(
        &self,
        all: &[Placed<String>],
        place: Option<&SourceSpan>,
    ) -> BTreeSet<String> {
        let is_near = |it: &Placed<String>| {
            self.included.directory_of(&it.place).is_none()
                || place.is_some_and(|place| place.source().name() == it.place.source().name())
        };
        let has_near = all.iter().any(is_near);
        let is_fallback =
            |it: &Placed<String>| !has_near && !self.team_only_channels.contains(&it.value);
        all.iter()
            .filter(|it| is_near(it) || is_fallback(it))
            .map(|it| it.value.clone())
            .collect()
    }

    fn workflow(&mut self, workflow: spec::WorkflowUse) -> WorkflowUse {
        let activate = workflow
            .activate
            .as_ref()
            .and_then(|name| self.region(name));
        let deactivate = workflow
            .deactivate
            .as_ref()
            .and_then(|name| self.region(name));
        if let (Some(to), Some(from), Some(name)) = (activate, deactivate, &workflow.activate)
            && to == from
        {
            self.diagnostics.error(
                &name.place,
                "`activate` and `deactivate` name the same region",
            );
        }

        let triggers = match &workflow.when {
            None => &[][..],
            Some(Node {
                value: Value::List(triggers),
                place,
            }) => {
                if triggers.is_empty() {
                    self.diagnostics
                        .error(
                            place,
                            "`when` is empty: nothing would ever start the workflow",
                        )
                        .help("omit `when` if only an operator starts the workflow");
                }
                triggers
            }
            Some(trigger) => std::slice::from_ref(trigger),
        };

        let (returns, flips): (Vec<_>, Vec<_>) =
            triggers.iter().partition(|node| is_return_trigger(node));
        let returns = returns
            .into_iter()
            .filter_map(|node| self.return_trigger(node, &workflow))
            .collect();
        let when = flips
            .into_iter()
            .filter_map(|trigger| self.trigger(trigger, activate, deactivate));
        let when = when.collect();
        let mut parameters = BTreeMap::new();
        for (name, node) in &workflow.parameters.0 {
            match &node.value {
                Value::Text(text) => drop(parameters.insert(name.value.clone(), text.clone())),
                Value::Int(_) | Value::Float(_) | Value::Bool(_) => {
                    parameters.insert(name.value.clone(), node.place.text().to_owned());
                }
                _ => {
                    self.diagnostics
                        .error(&node.place, "expected a text, a number or a boolean");
                }
            }
        }

        let schedules = workflow
            .schedule
            .iter()
            .filter_map(|schedule| self.scheduled(schedule))
            .collect();
        workflow
            .name
            .iter()
            .for_each(|name| self.validate_name(name, "a workflow"));
        WorkflowUse {
            when,
            returns,
            name: workflow.name.as_ref().map(|name| name.value.clone()),
            scope: workflow.scope,
            after: workflow
                .after
                .into_iter()
                .map(|name| (name.value, name.place))
                .collect(),
            channels: workflow
                .channels
                .into_iter()
                .map(|name| name.value)
                .collect(),
            parameters,
            schedules,
            token: workflow.webhook.map(|webhook| self.secret(webhook.token)),
            file: self.path(&workflow.file),
            activate,
            deactivate,
            place: workflow.name.map_or(workflow.file.place, |name| name.place),
        }
    }

    fn trigger(
        &mut self,
        node: &Node,
        activate: Option<RegionId>,
        deactivate: Option<RegionId>,
    ) -> Option<Trigger> {
        let trigger: spec::Trigger = read(node, self.diagnostics)?;
        if trigger.turns.is_empty() {
            self.diagnostics.error(
                &trigger.region.place,
                "`turns` is empty: nothing would ever start the workflow",
            );
        }

        for health in &trigger.turns {
            if health.value == Health::Unknown {
                self.diagnostics
                    .error(
                        &health.place,
                        "a workflow cannot start on `unknown`, which never counts as a flip",
                    )
                    .help(
                        "name the health that was found: `no_quorum`, `unreachable`, `degraded` or \
                         `healthy`",
                    );
            }
        }

        let named =
            |wanted: fn(Health) -> bool| trigger.turns.iter().find(|health| wanted(health.value));
        if let (Some(_), Some(bad)) = (
            named(|health| health == Health::Healthy),
            named(Health::is_bad),
        ) {
            self.diagnostics
                .error(
                    &bad.place,
                    "a workflow cannot start both on a loss and on a return",
                )
                .help(
                    "a loss moves traffic away from the region and a return moves it back: use two \
                     workflows, with one trigger each",
                );
        }

        let has_own_cooldown = trigger.cooldown.is_some();
        let cooldown = trigger.cooldown.map_or(COOLDOWN, |cooldown| {
            if cooldown.value.0 > COOLDOWN_MAX {
                let message = format!("`cooldown` is above {}", show_span(COOLDOWN_MAX));
                self.diagnostics.error(&cooldown.place, message);
            }
            cooldown.value.0
        });
        Some(Trigger {
            region: self.region(&trigger.region)?,
            turns: trigger.turns.iter().map(|health| health.value).collect(),
            hold: trigger.hold.0,
            cooldown,
            has_own_cooldown,
            lost_host_skips_cooldown: trigger.lost_host_skips_cooldown,
            activate,
            deactivate,
            place: node.place.clone(),
        })
    }

    pub(super) fn aliases(&mut self, aliases: Entries<spec::Alias>) -> BTreeMap<String, Alias> {
        let mut bound = BTreeMap::new();
        for (name, alias) in aliases.0 {
            let target = Alias {
                cluster: alias.cluster.as_ref().and_then(|name| self.cluster(name)),
                region: alias.region.as_ref().and_then(|name| self.region(name)),
                service: alias.service.as_ref().and_then(|name| self.service(name)),
            };
            if alias.cluster.is_none() && alias.region.is_none() && alias.service.is_none() {
                self.diagnostics
                    .error(&name.place, format!("alias `{}` has no target", name.value))
                    .help("give it a `cluster`, a `region` or a `service`");
            }

            bound.insert(name.value, target);
        }

        bound
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use pointsman_base::SourceText;

    use crate::{Config, Environment, parse};

    fn read(workflows: &str) -> Result<Config, String> {
        let environment = Environment {
            directory: "/etc/x".into(),
            state: None,
            runtime: None,
            processors: 1,
            site: None,
        };
        let text = format!(
            "\
version: 1
mode: act
site: {{name: a}}
listen: {{dns: [\"127.0.0.1:53\"]}}
regions:
  eu: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:1\"}}}}]}}}}
  us: {{layers: {{reach: [{{tcp: {{address: \"127.0.0.1:1\"}}}}]}}}}
workflows:
{workflows}"
        );
        parse(&SourceText::new("c.yaml", text), &environment)
            .map(|(config, _)| config)
            .map_err(|why| why.to_string())
    }

    #[test]
    fn one_file_has_as_many_triggers_as_are_written() {
        let one = "{region: eu, turns: [unreachable], for: 10s}";
        let other = "{region: us, turns: [unreachable], for: 10s, cooldown: 5m}";
        let triggers = |workflows: &str| {
            let config = read(workflows).unwrap();
            let uses = config.workflows.iter();
            let each = uses.flat_map(|workflow_entry| {
                workflow_entry
                    .when
                    .iter()
                    .map(move |when| (workflow_entry, when))
            });
            each.map(|(workflow_entry, when)| {
                let region = |id| config.regions.name(id).to_string();
                (
                    workflow_entry.file.clone(),
                    region(when.region),
                    when.cooldown.as_secs(),
                    when.activate.map(region),
                )
            })
            .collect::<Vec<_>>()
        };

        let file = || std::path::PathBuf::from("/etc/x/f.yaml");
        let both = [
            (file(), "eu".to_owned(), 3600, None),
            (file(), "us".to_owned(), 300, None),
        ];
        assert_eq!(
            triggers(&format!("  - {{file: f.yaml, when: {one}}}\n")),
            both[..1]
        );
        assert_eq!(
            triggers(&format!("  - {{file: f.yaml, when: [{one}, {other}]}}\n")),
            both
        );
        let apart =
            format!("  - {{file: f.yaml, when: {one}}}\n  - {{file: f.yaml, when: {other}}}\n");
        assert_eq!(triggers(&apart), both);
        assert_eq!(read(&apart).unwrap().workflows.len(), 1);

        // Each trigger keeps the `activate` and `deactivate` of its own entry.
        let named = triggers(&apart.replacen("when:", "activate: us, when:", 1));
        assert_eq!(
            [named[0].3.as_deref(), named[1].3.as_deref()],
            [Some("us"), None]
        );
    }

    #[test]
    fn errors_in_triggers_are_reported() {
        let error =
            |when: &str| read(&format!("  - {{file: f.yaml, when: {when}}}\n")).unwrap_err();
        assert!(
            error("[]").contains("c.yaml:9:26: `when` is empty"),
            "{}",
            error("[]")
        );
        let long = "{region: eu, turns: [unreachable], for: 10s, cooldown: 30d}";
        assert!(
            error(long).contains("`cooldown` is above 168h"),
            "{}",
            error(long)
        );
        let unknown = "[{region: eu, turns: [unreachable], for: 10s, cooldwn: 30m}]";
        assert!(
            error(unknown).contains("did you mean `cooldown`?"),
            "{}",
            error(unknown)
        );
        assert_eq!(super::COOLDOWN, Duration::from_secs(3600));
    }
}
