//! Parses a workflow file into a [`Workflow`], or reports all errors at once.
//!
//! 1. `shape` mirrors the keys of the file, and `short_form` reads a file without `version`.
//! 2. `parameters` fills in the file's own `${…}`, which `encode` escapes.
//! 3. `stage` turns each stage into drafts, and `spec` passes the stage's keys to its agent.
//! 4. `graph` resolves the dependencies between the drafts.
//! 5. `lint` checks the whole workflow.

mod default_regions;
mod encode;
mod graph;
mod hash;
mod lint;
mod parameters;
mod policy;
mod schema;
mod shape;
mod short_form;
mod spec;
mod stage;
mod steps;
mod when;

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use pointsman_base::{Diagnostics, SourceSpan, SourceText};
use pointsman_config::read::{Placed, read};
use pointsman_config::yaml::{self, Node};
use pointsman_config::{BlankKey, Config, WorkflowUse};

use self::encode::Trust;
use self::graph::StageGraph;
use self::parameters::{Parameters, StartValues};
pub use self::schema::schema;
use self::stage::{Section, StageContext};
use super::{Form, Stage, Workflow};

/// A file with more stages than this should be several workflows.
const STAGES_MAX: usize = 64;

/// Parses a workflow file for one entry of the configuration's `workflows`. Warnings are returned
/// with the workflow.
///
/// # Errors
/// Every error in the file, and every conflict with the configuration.
pub fn parse(
    source: &Arc<SourceText>,
    entry: &WorkflowUse,
    config: &Config,
) -> Result<(Workflow, Diagnostics), Diagnostics> {
    let no_values = StartValues {
        values: &BTreeMap::new(),
        trust: Trust::Operator,
    };
    parse_with(source, entry, config, no_values)
}

fn parse_with(
    source: &Arc<SourceText>,
    entry: &WorkflowUse,
    config: &Config,
    start: StartValues<'_>,
) -> Result<(Workflow, Diagnostics), Diagnostics> {
    let tree = yaml::parse(source)?;
    let mut diagnostics = yaml::tag_warnings(source);

    let parameters = parameters::read(&tree, entry, start, &mut diagnostics);
    let mut parser = Parser {
        source,
        entry,
        config,
        parameters,
        diagnostics: &mut diagnostics,
    };
    let workflow = parser.parse_workflow(&tree);

    if !diagnostics.fatal() {
        for key in &BlankKey::all(&tree) {
            key.warn(&mut diagnostics);
        }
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
        values: &BTreeMap<String, String>,
        entry: &WorkflowUse,
        config: &Config,
    ) -> Result<Self, String> {
        let trust = Trust::Operator;
        self.reparse(StartValues { values, trust }, entry, config)
    }

    /// Checks the parameter values that another program sends. The rules for them are stricter than
    /// for the values of an operator.
    ///
    /// # Errors
    /// As for [`with`](Self::with).
    pub fn admit(
        &self,
        values: &BTreeMap<String, String>,
        entry: &WorkflowUse,
        config: &Config,
    ) -> Result<(), String> {
        let trust = Trust::Caller;
        self.reparse(StartValues { values, trust }, entry, config)
            .map(drop)
    }

    /// Parses the workflow's file again, with these values for its parameters.
    fn reparse(
        &self,
        start: StartValues<'_>,
        entry: &WorkflowUse,
        config: &Config,
    ) -> Result<Self, String> {
        if start.values.is_empty() {
            return Ok(self.clone());
        }

        match parse_with(self.place.source(), entry, config, start) {
            Ok((workflow, _warnings)) => Ok(workflow),
            Err(diagnostics) => {
                let first_error = diagnostics.iter().find(|diagnostic| diagnostic.is_error());
                Err(first_error.map_or_else(String::new, |error| error.message.clone()))
            }
        }
    }
}

/// The state of parsing one file. Most modules in this directory add methods to it.
struct Parser<'a> {
    source: &'a Arc<SourceText>,
    /// The entry of the configuration that names the file.
    entry: &'a WorkflowUse,
    config: &'a Config,
    parameters: Parameters,
    diagnostics: &'a mut Diagnostics,
}

impl Parser<'_> {
    /// Returns `None` if an error prevents further checks. A workflow that is returned may still
    /// have errors, which are in `diagnostics`.
    fn parse_workflow(&mut self, tree: &Node) -> Option<Workflow> {
        let form = if tree.get("version").is_some() {
            Form::Version1
        } else {
            Form::Article
        };
        let file = match form {
            Form::Version1 => self.read_versioned_file(tree)?,
            Form::Article => short_form::read_file(tree, self.diagnostics)?,
        };

        let name = self.workflow_name(&file);
        self.check_name(&name, "a workflow");

        let (main, finally) = self.parse_sections(&file, form)?;
        let timeout = match &file.timeout {
            Some(timeout) => self.bind_duration(timeout, "timeout"),
            // Enough for every stage to use up its own timeout, one after the other.
            None => total_timeout(&main.stages) + total_timeout(&finally.stages),
        };

        let mut workflow = Workflow {
            name: name.value,
            description: file.description,
            form,
            timeout,
            activate: default_regions::target(&main.stages, self.entry, self.config),
            deactivate: default_regions::source(self.entry, self.config),
            stages: main.stages,
            finally: finally.stages,
            hash: String::new(),
            place: SourceSpan::whole(self.source),
        };
        workflow.hash = hash::hash(&workflow, self.config);

        let mut written = main.written;
        written.extend(finally.written);
        lint::lint(
            &workflow,
            &written,
            &file.stages,
            self.entry,
            self.config,
            self.diagnostics,
        );
        Some(workflow)
    }

    fn read_versioned_file(&mut self, tree: &Node) -> Option<shape::File> {
        let file: shape::File = read(tree, self.diagnostics)?;
        if file.version.value != 1 {
            self.diagnostics
                .error(
                    &file.version.place,
                    format!("this program reads version 1, not {}", file.version.value),
                )
                .help("write `version: 1`");
            return None;
        }

        Some(file)
    }

    /// The `name` in the configuration's entry, or else the `name` in the file, or else the name of
    /// the file itself.
    fn workflow_name(&self, file: &shape::File) -> Placed<String> {
        if let Some(name) = &self.entry.name {
            return Placed {
                value: name.clone(),
                place: self.entry.place.clone(),
            };
        }
        if let Some(name) = &file.name {
            return name.clone();
        }

        let stem = Path::new(self.source.name())
            .file_stem()
            .unwrap_or_default();
        Placed {
            value: stem.to_string_lossy().into_owned(),
            place: SourceSpan::whole(self.source),
        }
    }

    /// Parses `stages` and `finally`, and returns their graphs in that order.
    fn parse_sections(
        &mut self,
        file: &shape::File,
        form: Form,
    ) -> Option<(StageGraph, StageGraph)> {
        let context = |section| StageContext {
            form,
            defaults: &file.defaults,
            section,
        };
        let main = self.parse_stages(&file.stages, context(Section::Main));
        let finally = match &file.finally {
            Some(finally) => self.parse_stages(finally, context(Section::Finally)),
            None => Vec::new(),
        };

        let main_names: Vec<String> = main.iter().map(|draft| draft.name.value.clone()).collect();
        let main = self.build_graph(main, &main_names, Section::Main)?;
        let finally = self.build_graph(finally, &main_names, Section::Finally)?;
        Some((main, finally))
    }

    /// Checks the name of a workflow or a stage. Names become part of ids, idempotency keys, metric
    /// labels and commands, so only a few characters are allowed.
    fn check_name(&mut self, name: &Placed<String>, kind: &str) {
        let is_allowed =
            |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
        let is_valid = (1..=63).contains(&name.value.len()) && name.value.bytes().all(is_allowed);
        if !is_valid {
            self.diagnostics
                .error(&name.place, format!("`{}` cannot name {kind}", name.value))
                .help("up to 63 letters, digits, `-`, `_` and `.`");
        }
    }
}

fn total_timeout(stages: &[Stage]) -> Duration {
    stages.iter().map(|stage| stage.policy.timeout).sum()
}

#[cfg(test)]
mod tests;
