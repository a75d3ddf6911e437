//! Parses stages into drafts, whose dependencies are still names. One stage of a file becomes
//! several drafts if it has `steps` or `verify`.

use std::path::Path;

use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::{Key, Node, Value};

use super::encode::Place;
use super::policy::Limits;
use super::steps::Steps;
use super::{Parser, STAGES_MAX, parameters, shape, short_form};
use crate::agents::Agent;
use crate::agents::reader::Reader;
use crate::{Condition, Form, OnFailure, Spec, StagePolicy};

/// The two lists of stages in a file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Section {
    /// `stages`.
    Main,
    /// `finally`.
    Finally,
}

/// What all stages of a section have in common.
#[derive(Clone, Copy)]
pub(super) struct StageContext<'a> {
    pub form: Form,
    pub defaults: &'a shape::Defaults,
    pub section: Section,
}

/// A stage, as far as it could be parsed.
pub(super) struct Draft {
    pub name: Placed<String>,
    /// The stages that it waits for. `None` stands for the preceding stage.
    pub needs: Option<Vec<Placed<String>>>,
    pub wave: Option<u32>,
    pub description: Option<String>,
    pub policy: StagePolicy,
    pub written: Written,
    /// `None` if the stage's `spec` has an error.
    pub spec: Option<Spec>,
    pub runs_on: Option<String>,
    pub when: Condition,
    /// The stage runs only if one of these stages has failed.
    pub failed: Vec<Placed<String>>,
    pub rollback: Option<Spec>,
    /// Whether this is the `verify` of the preceding stage.
    pub is_verification: bool,
}

/// What the file itself says about a stage, as opposed to built-in defaults. `lint` reads this.
#[derive(Default)]
pub(super) struct Written {
    /// The stage or `defaults` sets `timeout`, `attempt_timeout` or `retry`.
    pub has_limits: bool,
    /// The stage sets `attempt_timeout`.
    pub has_attempt_timeout: bool,
    /// The stage sets `needs` or `wave`.
    pub has_needs: bool,
    /// The `spec` of the stage and of its rollback.
    pub specs: Vec<Node>,
}

/// The keys of a stage that agents read, or that name parts of the configuration. A part with an
/// error is `None`.
struct BoundKeys {
    spec: Option<Spec>,
    steps: Option<Steps>,
    when: Condition,
    rollback: Option<Spec>,
    verify: Option<Spec>,
}

impl Draft {
    /// A stage that the parser generates for `steps` or `verify`. It follows the preceding stage,
    /// and has the same condition as `parent`.
    pub fn generated(parent: &Self, name: Placed<String>, policy: StagePolicy, spec: Spec) -> Self {
        Self {
            name,
            needs: None,
            wave: None,
            description: None,
            policy,
            written: Written::default(),
            spec: Some(spec),
            runs_on: None,
            when: parent.when.clone(),
            failed: parent.failed.clone(),
            rollback: None,
            is_verification: false,
        }
    }
}

impl Written {
    fn of(stage: &shape::Stage, defaults: &shape::Defaults) -> Self {
        let stage_has_limits =
            stage.timeout.is_some() || stage.attempt_timeout.is_some() || stage.retry.is_some();
        let defaults_have_limits = defaults.timeout.is_some()
            || defaults.attempt_timeout.is_some()
            || defaults.retry.is_some();
        let rollback_spec = stage
            .rollback
            .as_ref()
            .and_then(|rollback| rollback.spec.as_ref());

        Self {
            has_limits: stage_has_limits || defaults_have_limits,
            has_attempt_timeout: stage.attempt_timeout.is_some(),
            has_needs: stage.needs.is_some() || stage.wave.is_some(),
            specs: stage.spec.iter().chain(rollback_spec).cloned().collect(),
        }
    }
}

impl Parser<'_> {
    /// Parses the stages of one section, which are written as a mapping or as a list.
    pub(super) fn parse_stages(&mut self, stages: &Node, context: StageContext<'_>) -> Vec<Draft> {
        let stages = parameters::fill(stages, Place::Stages, &self.parameters, self.diagnostics);
        let listed: Vec<(Option<&Key>, &Node)> = match &stages.value {
            Value::Map(entries) => entries
                .iter()
                .map(|(key, node)| (Some(key), node))
                .collect(),
            Value::List(items) => items.iter().map(|node| (None, node)).collect(),
            Value::Null => Vec::new(),
            other => {
                self.diagnostics
                    .error(
                        &stages.place,
                        format!("expected stages, found {}", other.kind()),
                    )
                    .help(
                        "a mapping from names to stages, or a list of stages that each have a \
                         `name`",
                    );
                return Vec::new();
            }
        };

        if listed.is_empty() {
            self.diagnostics.error(
                &stages.place,
                "there are no stages: the workflow would do nothing",
            );
        }

        if listed.len() > STAGES_MAX {
            self.diagnostics.error(
                &stages.place,
                format!("{} stages; at most {STAGES_MAX}", listed.len()),
            );
            return Vec::new();
        }

        let mut drafts = Vec::new();
        for (key, node) in listed {
            if let Some(parsed) = self.parse_stage(key, node, &drafts, context) {
                drafts.extend(parsed);
            }
        }

        drafts
    }

    /// Parses one stage into its steps, the stage itself, and its verification. `key` is `None` in
    /// a list, and `above` has the drafts of the earlier stages.
    fn parse_stage(
        &mut self,
        key: Option<&Key>,
        node: &Node,
        above: &[Draft],
        context: StageContext<'_>,
    ) -> Option<Vec<Draft>> {
        let stage = match context.form {
            Form::Version1 => read::<shape::Stage>(node, self.diagnostics)?,
            Form::Article => short_form::read_stage(node, key.is_none(), self.diagnostics)?,
        };
        let name = self.stage_name(key, node, &stage)?;
        self.check_name(&name, "a stage");

        let bound = self.bind_keys(&stage, context.section);
        self.check_cleanup_stages(&stage, &bound, context.section);

        let limits = Limits::of(&stage);
        let mut draft = Draft {
            name,
            needs: declared_needs(&stage, above),
            wave: stage.wave.as_ref().map(|wave| wave.value),
            description: stage.description.clone(),
            policy: self.stage_policy(limits, stage.agent.value, bound.spec.as_ref(), context),
            written: Written::of(&stage, context.defaults),
            spec: bound.spec,
            runs_on: stage.runs_on.as_ref().map(|name| name.value.clone()),
            when: bound.when,
            failed: stage.when.failed.clone(),
            rollback: bound.rollback,
            is_verification: false,
        };

        let verification = match (bound.verify, &stage.verify) {
            (Some(spec), Some(node)) => {
                Some(self.verification(&draft, spec, node, limits, context))
            }
            _ => None,
        };

        let mut drafts = match bound.steps {
            Some(steps) => self.expand_steps(&mut draft, steps, limits, context),
            None => Vec::new(),
        };
        drafts.push(draft);
        drafts.extend(verification);
        Some(drafts)
    }

    /// The name of a stage: its key in a mapping, or its `name` in a list.
    fn stage_name(
        &mut self,
        key: Option<&Key>,
        node: &Node,
        stage: &shape::Stage,
    ) -> Option<Placed<String>> {
        match (key, &stage.name) {
            (Some(key), None) => Some(Placed {
                value: key.text.clone(),
                place: key.place.clone(),
            }),
            (None, Some(name)) => Some(name.clone()),
            (Some(_), Some(name)) => {
                self.diagnostics.error(
                    &name.place,
                    "the key is the stage's name; `name` is for lists",
                );
                Some(name.clone())
            }
            (None, None) => {
                self.diagnostics
                    .error(&node.place, "`name` is missing")
                    .help("each stage of a list needs a `name`");
                None
            }
        }
    }

    fn bind_keys(&mut self, stage: &shape::Stage, section: Section) -> BoundKeys {
        let mut reader = Reader {
            config: self.config,
            directory: self.entry.file.parent().unwrap_or(Path::new("")),
            diagnostics: self.diagnostics,
        };
        let agent = stage.agent.value;

        let spec = reader.spec(agent, stage.spec.as_ref(), &stage.agent.place);
        let steps = match stage.spec.as_ref().and_then(|node| node.get("steps")) {
            Some(node) if agent == Agent::Dial => reader.steps(node, spec.as_ref()),
            _ => None,
        };
        let when = reader.condition(&stage.when, &self.parameters, section);
        let rollback = stage.rollback.as_ref().and_then(|rollback| {
            let agent = &rollback.agent;
            reader.spec(agent.value, rollback.spec.as_ref(), &agent.place)
        });
        let verify = stage
            .verify
            .as_ref()
            .and_then(|node| reader.spec(Agent::Wait, Some(node), &node.place));

        if let Some(name) = &stage.runs_on {
            reader.check_runs_on(name, agent, spec.as_ref());
        }

        BoundKeys {
            spec,
            steps,
            when,
            rollback,
            verify,
        }
    }

    /// The `wait` stage for the `verify` of `parent`. It inherits `timeout` and `on_failure`.
    fn verification(
        &mut self,
        parent: &Draft,
        spec: Spec,
        node: &Node,
        parent_limits: Limits<'_>,
        context: StageContext<'_>,
    ) -> Draft {
        let name = Placed {
            value: format!("{}.verify", parent.name.value),
            place: node.place.clone(),
        };
        let limits = Limits {
            attempt_timeout: None,
            retry: None,
            ..parent_limits
        };
        let policy = self.stage_policy(limits, Agent::Wait, Some(&spec), context);

        let mut draft = Draft::generated(parent, name, policy, spec);
        draft.written.specs.push(node.clone());
        draft.is_verification = true;
        draft
    }

    /// Checks that stages under `finally` and `rollback` neither move clients or databases, nor
    /// wait for approval, nor remove capacity.
    fn check_cleanup_stages(&mut self, stage: &shape::Stage, bound: &BoundKeys, section: Section) {
        let is_in_finally = section == Section::Finally;
        if is_in_finally {
            self.check_cleanup_agent(&stage.agent, "finally");
        }
        if let Some(rollback) = &stage.rollback {
            self.check_cleanup_agent(&rollback.agent, "rollback");
        }

        if is_in_finally {
            self.check_nothing_to_undo(stage);
        }

        let finally_scales_down =
            is_in_finally && bound.spec.as_ref().is_some_and(Spec::removes_capacity);
        let rollback_scales_down = bound.rollback.as_ref().is_some_and(Spec::removes_capacity);
        if finally_scales_down || rollback_scales_down {
            self.diagnostics
                .error(
                    &stage.agent.place,
                    "`finally` and `rollback` take no `percent: previous`",
                )
                .help(
                    "after a failed move the region may still have clients: make it the last of \
                     the `stages`",
                );
        }
    }

    /// Checks that an agent is allowed under this key, which is `finally` or `rollback`.
    fn check_cleanup_agent(&mut self, agent: &Placed<Agent>, key: &str) {
        if !agent.value.definition().may_clean_up {
            self.diagnostics
                .error(
                    &agent.place,
                    format!("`{key}` takes no `{}` stage", agent.place.text()),
                )
                .help(Agent::names(|agent| agent.may_clean_up, "or"));
        }
    }

    /// Checks that a stage under `finally` neither aborts the execution nor takes part in a
    /// rollback.
    fn check_nothing_to_undo(&mut self, stage: &shape::Stage) {
        if let Some(on_failure) = &stage.on_failure
            && matches!(on_failure.value, OnFailure::Abort | OnFailure::Rollback)
        {
            self.diagnostics
                .error(
                    &on_failure.place,
                    "under `finally` nothing is left to stop or undo",
                )
                .help("`continue`, which is the default there, or `pause`");
        }

        if let Some(rollback) = &stage.rollback {
            self.diagnostics.error(
                &rollback.agent.place,
                "what is done under `finally` is never undone",
            );
        }
    }
}

/// The value of [`Draft::needs`] for a stage that follows the stages `above`.
fn declared_needs(stage: &shape::Stage, above: &[Draft]) -> Option<Vec<Placed<String>>> {
    if stage.needs.is_some() || stage.wave.is_none() {
        return stage.needs.clone();
    }

    // The stages of a wave do not wait for each other, but for the last stage outside any wave.
    let last_outside_waves = above
        .iter()
        .rfind(|draft| draft.wave.is_none() && !draft.is_verification);
    match last_outside_waves {
        Some(draft) => Some(vec![draft.name.clone()]),
        None => Some(Vec::new()),
    }
}
