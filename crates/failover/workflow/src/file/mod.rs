//! Parses a workflow file into a [`Workflow`], or reports all errors at once.
//!
//! `shape` mirrors the file, `spec` passes a stage's keys to its agent, `parameters` and `template`
//! fill in `${…}` before and after that, and `lint` checks the whole workflow.

mod encode;
mod graph;
mod hash;
mod lint;
mod parameters;
mod policy;
mod returns;
mod schema;
mod shape;
mod spec;
mod steps;
mod when;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use pointsman_base::{Diagnostics, RegionId, Severity, SourceSpan, SourceText};
use pointsman_config::BlankKey;
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::{self, Key, Node, Value};
use pointsman_config::{Config, WorkflowUse};

use self::encode::{Place, Trust};
use self::parameters::{Given, Parameters};
pub use self::schema::schema;
use super::agents::Agent;
use super::agents::reader::Reader;
use super::direction::other;
use super::{
    Condition, Form, OnFailure, Shares, Side, Spec, Stage, StagePolicy, TargetChoice, Workflow,
};

/// A file with more stages than this should be several workflows.
const STAGES_MAX: usize = 64;

/// Keys that only `version: 1` allows, at the top and in a stage.
const TOP_KEYS: [&str; 7] = [
    "version",
    "name",
    "description",
    "timeout",
    "defaults",
    "parameters",
    "finally",
];
const STAGE_KEYS: [&str; 12] = [
    "name",
    "needs",
    "wave",
    "description",
    "timeout",
    "attempt_timeout",
    "retry",
    "on_failure",
    "when",
    "verify",
    "rollback",
    "runs_on",
];

/// Parses a workflow file for one use of it in the configuration. Warnings are returned with the
/// workflow.
///
/// # Errors
/// Every error in the file, and every conflict with the configuration.
pub fn parse(
    source: &Arc<SourceText>,
    use_: &WorkflowUse,
    config: &Config,
) -> Result<(Workflow, Diagnostics), Diagnostics> {
    parse_with(
        source,
        use_,
        config,
        Given {
            values: &BTreeMap::new(),
            trust: Trust::Operator,
        },
    )
}

fn parse_with(
    source: &Arc<SourceText>,
    use_: &WorkflowUse,
    config: &Config,
    given: Given<'_>,
) -> Result<(Workflow, Diagnostics), Diagnostics> {
    let tree = yaml::parse(source)?;
    let mut diagnostics = yaml::tag_warnings(source);
    let parameters = parameters::read(&tree, use_, given, &mut diagnostics);
    let workflow = Parser {
        source,
        use_,
        config,
        parameters,
        diagnostics: &mut diagnostics,
    }
    .file(&tree);
    if !diagnostics.fatal() {
        BlankKey::all(&tree)
            .iter()
            .for_each(|key| key.warn(&mut diagnostics));
    }

    let (workflow, warnings) = diagnostics.unless_fatal(workflow)?;
    Ok((workflow, warnings.sorted()))
}

impl Workflow {
    /// The workflow with other values for its parameters.
    ///
    /// # Errors
    /// The first error in the values, on one line.
    pub fn with(
        &self,
        given: &BTreeMap<String, String>,
        use_: &WorkflowUse,
        config: &Config,
    ) -> Result<Self, String> {
        self.given(
            Given {
                values: given,
                trust: Trust::Operator,
            },
            use_,
            config,
        )
    }

    /// Checks values that another program gives, for which the rules are stricter than for those of
    /// an operator.
    ///
    /// # Errors
    /// As for [`with`](Self::with).
    pub fn admit(
        &self,
        given: &BTreeMap<String, String>,
        use_: &WorkflowUse,
        config: &Config,
    ) -> Result<(), String> {
        self.given(
            Given {
                values: given,
                trust: Trust::Caller,
            },
            use_,
            config,
        )
        .map(drop)
    }

    fn given(&self, given: Given<'_>, use_: &WorkflowUse, config: &Config) -> Result<Self, String> {
        if given.values.is_empty() {
            return Ok(self.clone());
        }
        match parse_with(self.place.source(), use_, config, given) {
            Ok((workflow, _)) => Ok(workflow),
            Err(diagnostics) => {
                let first = diagnostics
                    .iter()
                    .find(|diagnostic| diagnostic.severity == Severity::Error);
                Err(first.map_or_else(String::new, |diagnostic| diagnostic.message.clone()))
            }
        }
    }
}

/// The limits that a stage sets itself.
#[derive(Clone)]
struct Limits {
    timeout: Option<Placed<pointsman_config::Span>>,
    attempt_timeout: Option<Placed<pointsman_config::Span>>,
    retry: Option<Placed<shape::Retry>>,
    on_failure: Option<OnFailure>,
}

struct Parser<'a> {
    source: &'a Arc<SourceText>,
    use_: &'a WorkflowUse,
    config: &'a Config,
    parameters: Parameters,
    diagnostics: &'a mut Diagnostics,
}

/// A stage, as far as it could be parsed.
struct Draft {
    name: Placed<String>,
    needs: Option<Vec<Placed<String>>>,
    wave: Option<u32>,
    description: Option<String>,
    policy: StagePolicy,
    /// Which settings the file gives, rather than leaving them to a default.
    written: Written,
    spec: Option<Spec>,
    /// The specs as they are written in the file.
    nodes: Vec<Node>,
    runs_on: Option<String>,
    when: Condition,
    /// The stage runs only if one of these stages has failed.
    failed: Vec<Placed<String>>,
    rollback: Option<Spec>,
    /// Whether this is the `verify` of the preceding stage.
    verifies: bool,
}

/// Which settings the file itself gives.
#[derive(Clone, Copy)]
struct Written {
    limits: bool,
    attempt_timeout: bool,
    needs: bool,
}

impl Parser<'_> {
    fn file(&mut self, tree: &Node) -> Option<Workflow> {
        let form = if tree.get("version").is_some() {
            Form::Version1
        } else {
            Form::Article
        };
        let file = match form {
            Form::Version1 => read::<shape::File>(tree, self.diagnostics)?,
            Form::Article => {
                let tree = self.without(tree, &TOP_KEYS);
                let article: shape::Article = read(&tree, self.diagnostics)?;
                let version = Placed {
                    value: 1,
                    place: tree.place.clone(),
                };
                let name = None;
                let description = None;
                let timeout = None;
                let defaults = shape::Defaults::default();
                let stages = article.stages;
                let _parameters = serde::de::IgnoredAny;
                shape::File {
                    version,
                    name,
                    description,
                    timeout,
                    defaults,
                    _parameters,
                    stages,
                    finally: None,
                }
            }
        };

        if file.version.value != 1 {
            self.diagnostics
                .error(
                    &file.version.place,
                    format!("this program reads version 1, not {}", file.version.value),
                )
                .help("write `version: 1`");
            return None;
        }

        let of_entry = self.use_.name.clone().map(|value| Placed {
            value,
            place: self.use_.place.clone(),
        });
        let name = match of_entry.or(file.name) {
            Some(name) => name,
            None => {
                let stem = Path::new(self.source.name())
                    .file_stem()
                    .unwrap_or_default();
                let value = stem.to_string_lossy().into_owned();
                Placed {
                    value,
                    place: SourceSpan::whole(self.source),
                }
            }
        };

        self.check_name(&name, "a workflow");
        let drafts = self.stages(&file.stages, form, &file.defaults, false);
        let names: Vec<String> = drafts
            .iter()
            .map(|draft| draft.name.value.clone())
            .collect();
        let last = match &file.finally {
            Some(finally) => self.stages(finally, form, &file.defaults, true),
            None => Vec::new(),
        };
        let stages = self.graph(drafts, &names, false)?;
        let last = self.graph(last, &names, true)?;
        let timeout = match &file.timeout {
            Some(timeout) => self.span(timeout, "timeout"),
            // Enough for every stage to use up its own timeout, one after the other.
            None => stages
                .iter()
                .chain(&last)
                .map(|(stage, _)| stage.policy.timeout)
                .sum(),
        };

        let (stages, mut hints): (Vec<Stage>, Vec<lint::Hints>) = stages.into_iter().unzip();
        let (finally, more): (Vec<Stage>, Vec<lint::Hints>) = last.into_iter().unzip();
        hints.extend(more);
        self.names(&stages, &finally);
        let mut workflow = Workflow {
            name: name.value,
            description: file.description,
            form,
            timeout,
            activate: self.target(&stages),
            deactivate: self.deactivate(),
            stages,
            finally,
            hash: String::new(),
            place: SourceSpan::whole(self.source),
        };
        workflow.hash = hash::hash(&workflow, self.config);
        lint::lint(
            &workflow,
            &hints,
            &file.stages,
            self.use_,
            self.config,
            self.diagnostics,
        );
        Some(workflow)
    }

    /// Removes keys that need `version: 1` from a file without it, and reports each.
    fn without(&mut self, node: &Node, keys: &[&str]) -> Node {
        let Value::Map(entries) = &node.value else {
            return node.clone();
        };

        let mut kept = Vec::new();
        for (key, value) in entries {
            if keys.contains(&key.text.as_str()) {
                self.diagnostics
                    .error(&key.place, format!("`{}` needs `version: 1`", key.text))
                    .help(
                        "write `version: 1` at the top; without it, stages hold `agent` and `spec` \
                         alone and run in the file's order",
                    );
            } else {
                kept.push((key.clone(), value.clone()));
            }
        }

        Node {
            place: node.place.clone(),
            value: Value::Map(kept),
        }
    }

    /// Reads the stages; `last`: those under `finally`.
    fn stages(
        &mut self,
        stages: &Node,
        form: Form,
        defaults: &shape::Defaults,
        last: bool,
    ) -> Vec<Draft> {
        let stages = &parameters::fill(stages, Place::Stages, &self.parameters, self.diagnostics);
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

        let mut drafts: Vec<Draft> = Vec::new();
        for (key, node) in listed {
            let above = drafts
                .iter()
                .rfind(|draft| draft.wave.is_none() && !draft.verifies);
            let above = above.map(|draft| draft.name.clone());
            drafts.extend(
                self.stage((key, node), above, form, defaults, last)
                    .into_iter()
                    .flatten(),
            );
        }

        drafts
    }

    /// Checks that stage names are unique, including the generated names of rollback stages.
    fn names(&mut self, stages: &[Stage], finally: &[Stage]) {
        let rolls_back = stages
            .iter()
            .any(|stage| stage.policy.on_failure == OnFailure::Rollback);
        let undone_by: Vec<String> = if rolls_back {
            stages.iter().map(Stage::undone_by).collect()
        } else {
            Vec::new()
        };
        for stage in stages.iter().chain(finally) {
            if undone_by.contains(&stage.name) {
                self.diagnostics
                    .error(
                        &stage.place,
                        format!(
                            "`{}` is reserved for the name of a rollback stage",
                            stage.name
                        ),
                    )
                    .help("give the stage another name");
            }
        }

        for stage in finally
            .iter()
            .filter(|last| stages.iter().any(|stage| stage.name == last.name))
        {
            self.diagnostics.error(
                &stage.place,
                format!("there is already a stage named `{}`", stage.name),
            );
        }
    }

    /// `above`: the last stage before this one that belongs to no wave.
    fn stage(
        &mut self,
        (key, node): (Option<&Key>, &Node),
        above: Option<Placed<String>>,
        form: Form,
        defaults: &shape::Defaults,
        last: bool,
    ) -> Option<Vec<Draft>> {
        let stage = match form {
            Form::Version1 => read::<shape::Stage>(node, self.diagnostics)?,
            Form::Article => {
                let keys = if key.is_some() {
                    &STAGE_KEYS[..]
                } else {
                    &STAGE_KEYS[1..]
                };
                let node = self.without(node, keys);
                let (name, node) = lift_name(node, key);
                let mut stage =
                    shape::Stage::from(read::<shape::ArticleStage>(&node, self.diagnostics)?);
                stage.name = name;
                stage
            }
        };

        let name = match (key, stage.name) {
            (Some(key), None) => Placed {
                value: key.text.clone(),
                place: key.place.clone(),
            },
            (None, Some(name)) => name,
            (Some(_), Some(name)) => {
                self.diagnostics.error(
                    &name.place,
                    "the key is the stage's name; `name` is for lists",
                );
                name
            }
            (None, None) => {
                self.diagnostics
                    .error(&node.place, "`name` is missing")
                    .help("each stage of a list needs a `name`");
                return None;
            }
        };

        self.check_name(&name, "a stage");
        let directory = self.use_.file.parent().unwrap_or(Path::new(""));
        let mut reader = Reader {
            config: self.config,
            directory,
            diagnostics: self.diagnostics,
        };
        let agent = stage.agent.value;
        let spec = reader.spec(agent, stage.spec.as_ref(), &stage.agent.place);
        let steps = if agent == Agent::Dial {
            stage.spec.as_ref().and_then(|node| node.get("steps"))
        } else {
            None
        };
        let steps = steps.and_then(|node| reader.steps(node, spec.as_ref()));
        let when = reader.condition(&stage.when, &self.parameters, last);
        let rollback = stage
            .rollback
            .as_ref()
            .and_then(|undo| reader.spec(undo.agent.value, undo.spec.as_ref(), &undo.agent.place));
        let verify = stage.verify.as_ref();
        let verify = verify
            .and_then(|node| Some((reader.spec(Agent::Wait, Some(node), &node.place)?, node)));
        if let Some(name) = &stage.runs_on {
            if let Some(Spec::Database { cluster, .. } | Spec::Rejoin { cluster, .. }) = &spec
                && self.config.clusters[*cluster].kind.is_cloud_service()
            {
                reader
                    .diagnostics
                    .error(
                        &name.place,
                        "the stages of a cluster with `promote_with` run in the daemon",
                    )
                    .help("leave out `runs_on`");
            }

            let is_of_one_host = |cluster| !self.config.clusters[cluster].kind.rejoins_by_region();
            reader.runs_on(
                name,
                agent,
                matches!(spec, Some(Spec::Rejoin { cluster, .. }) if is_of_one_host(cluster)),
            );
        }

        self.check_cleanup_stage(
            &stage.agent,
            stage.rollback.as_ref(),
            stage.on_failure.as_ref(),
            last,
        );
        if (last && spec.iter().any(Spec::removes_capacity))
            || rollback.iter().any(Spec::removes_capacity)
        {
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

        let limits = Limits {
            timeout: stage.timeout,
            attempt_timeout: stage.attempt_timeout,
            retry: stage.retry,
            on_failure: stage.on_failure.map(|on_failure| on_failure.value),
        };
        let written = Written {
            limits: limits.timeout.is_some()
                || limits.attempt_timeout.is_some()
                || limits.retry.is_some()
                || defaults.timeout.is_some()
                || defaults.attempt_timeout.is_some()
                || defaults.retry.is_some(),
            attempt_timeout: limits.attempt_timeout.is_some(),
            needs: stage.needs.is_some() || stage.wave.is_some(),
        };
        let policy = self.policy(&limits, defaults, form, agent, spec.as_ref(), last);
        let verify = verify.map(|(spec, node)| {
            let limits = Limits {
                attempt_timeout: None,
                retry: None,
                ..limits.clone()
            };
            let name = Placed {
                value: format!("{}.verify", name.value),
                place: node.place.clone(),
            };
            Draft {
                policy: self.policy(&limits, defaults, form, Agent::Wait, Some(&spec), last),
                needs: None,
                wave: None,
                description: None,
                written: Written {
                    limits: false,
                    attempt_timeout: false,
                    needs: false,
                },
                spec: Some(spec),
                nodes: vec![node.clone()],
                runs_on: None,
                when: when.clone(),
                failed: stage.when.failed.clone(),
                rollback: None,
                verifies: true,
                name,
            }
        });
        let nodes = stage
            .spec
            .into_iter()
            .chain(stage.rollback.and_then(|undo| undo.spec))
            .collect();

        // The stages of a wave do not wait for each other.
        let wave = stage.wave.map(|wave| wave.value);
        let needs = stage.needs.or(wave.map(|_| Vec::from_iter(above)));
        let description = stage.description;
        let failed = stage.when.failed;
        let runs_on = stage.runs_on.map(|name| name.value);
        let verifies = false;
        let mut draft = Draft {
            name,
            needs,
            wave,
            description,
            policy,
            written,
            spec,
            nodes,
            runs_on,
            when,
            failed,
            rollback,
            verifies,
        };
        let before = steps.map(|steps| self.before(&mut draft, steps, &limits, defaults, form));
        Some(
            before
                .into_iter()
                .flatten()
                .chain([draft])
                .chain(verify)
                .collect(),
        )
    }

    /// Checks that stages under `finally` and `rollback` neither move clients or databases nor wait
    /// for approval.
    fn check_cleanup_stage(
        &mut self,
        agent: &Placed<Agent>,
        rollback: Option<&shape::Rollback>,
        on_failure: Option<&Placed<OnFailure>>,
        last: bool,
    ) {
        let own = last.then_some((agent, "finally"));
        let undo = rollback.map(|undo| (&undo.agent, "rollback"));
        for (agent, part) in own
            .into_iter()
            .chain(undo)
            .filter(|(agent, _)| !agent.value.definition().may_clean_up)
        {
            self.diagnostics
                .error(
                    &agent.place,
                    format!("`{part}` takes no `{}` stage", agent.place.text()),
                )
                .help(Agent::names(|agent| agent.may_clean_up, "or"));
        }

        if last
            && let Some(on_failure) = on_failure
            && matches!(on_failure.value, OnFailure::Abort | OnFailure::Rollback)
        {
            self.diagnostics
                .error(
                    &on_failure.place,
                    "under `finally` nothing is left to stop or undo",
                )
                .help("`continue`, which is the default there, or `pause`");
        }

        if last && let Some(undo) = rollback {
            self.diagnostics.error(
                &undo.agent.place,
                "what is done under `finally` is never undone",
            );
        }
    }

    /// Names become part of ids, idempotency keys, metric labels and commands.
    fn check_name(&mut self, name: &Placed<String>, what: &str) {
        let fine = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        if name.value.is_empty() || name.value.len() > 63 || !name.value.bytes().all(fine) {
            self.diagnostics
                .error(&name.place, format!("`{}` cannot name {what}", name.value))
                .help("up to 63 letters, digits, `-`, `_` and `.`");
        }
    }

    /// How the target region is chosen if the start does not name one.
    fn target(&mut self, stages: &[Stage]) -> TargetChoice {
        if let Some(region) = self.use_.activate {
            return TargetChoice::Named(region);
        }
        if self.config.regions.len() == 2 {
            return TargetChoice::Other;
        }

        // Candidates are the regions that serve every service dialled to the activated region, in
        // the order that the first of these services prefers. Only a `failover` policy has an
        // order.
        let follows = |spec: &Spec| {
            matches!(
                spec,
                Spec::Dial {
                    shares: Shares::All(Side::Activated),
                    ..
                }
            )
        };

        let dialled = stages.iter().filter(|stage| follows(&stage.spec));
        let mut services = dialled
            .flat_map(|stage| stage.spec.services())
            .map(|service| &self.config.services[*service]);
        let Some(mut order) = services.next().and_then(|service| service.policy.order()) else {
            return TargetChoice::Asked;
        };

        for service in services {
            order.retain(|region| service.regions.contains(region));
        }

        TargetChoice::FirstFit(order)
    }

    /// The default source region: the configured one, or else the one whose flip starts the
    /// workflow. If that region is the target, the other of two regions.
    fn deactivate(&self) -> Option<RegionId> {
        let flipped = self.use_.when.first().map(|trigger| trigger.region);
        let flipped =
            flipped.filter(|region| self.use_.when.iter().all(|other| other.region == *region));
        let flipped = flipped.filter(|region| Some(*region) != self.use_.activate);
        let opposite = || other(self.config, self.use_.activate?);
        self.use_.deactivate.or(flipped).or_else(opposite)
    }
}

/// Takes `name` out of a stage of the list form, which both forms of the file have.
fn lift_name(node: Node, key: Option<&Key>) -> (Option<Placed<String>>, Node) {
    let Node {
        place,
        value: Value::Map(mut entries),
    } = node
    else {
        return (None, node);
    };

    let at = if key.is_none() {
        entries.iter().position(|(key, _)| key.text == "name")
    } else {
        None
    };
    let name = at.map(|at| match entries.remove(at) {
        (
            _,
            Node {
                place,
                value: Value::Text(value),
            },
        ) => Placed { value, place },
        (_, other) => Placed {
            value: other.place.text().to_owned(),
            place: other.place,
        },
    });
    (
        name,
        Node {
            place,
            value: Value::Map(entries),
        },
    )
}

#[cfg(test)]
mod tests;
