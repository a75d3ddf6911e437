//! The `exec` agent: runs a program.

use std::collections::BTreeMap;

use pointsman_config::Carried;
use pointsman_config::read::{Placed, read};
use pointsman_config::schema::{Shape, shape_of};
use pointsman_config::yaml::Node;
use serde::{Deserialize, Serialize};

use super::definition::{Definition, Directed, Operation, Recovery};
use super::reader::Reader;
use super::text::Text;
use super::{Op, Spec};
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Exec>(node_shape),
    unquoted_keys: &["command", "env", "observe"],
    remote: Some(Carried::Exec),
    may_clean_up: true,
};

const ARGUMENTS_MAX: usize = 256;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Exec {
    command: Placed<Vec<Placed<String>>>,
    #[serde(default)]
    env: BTreeMap<String, Node>,
    observe: Option<Placed<Vec<Placed<String>>>>,
    #[serde(default)]
    idempotent: bool,
}

fn node_shape(owner: &str, key: &str) -> Option<Shape> {
    match (owner, key) {
        ("Exec", "env") => Some(Shape::plain_or_secret(Shape::any_scalar())),
        _ => None,
    }
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Exec = read(node, reader.diagnostics)?;
    let argv = bind_command(reader, &spec.command);
    let observe = spec
        .observe
        .as_ref()
        .map(|command| bind_command(reader, command));
    let env = bind_env(reader, &spec.env);

    Some(Spec::Fixed(Op::Exec(ExecOp {
        argv,
        env,
        observe,
        idempotent: spec.idempotent,
    })))
}

fn bind_env(reader: &mut Reader<'_>, written: &BTreeMap<String, Node>) -> BTreeMap<String, Text> {
    let mut env = BTreeMap::new();
    for (name, value) in written {
        if name.is_empty() || name.contains(['=', '\0']) {
            reader.diagnostics.error(
                &value.place,
                format!("`{name}` cannot name an environment variable"),
            );
        }

        if let Some(text) = reader.text(value) {
            env.insert(name.clone(), text);
        }
    }

    env
}

fn bind_command(reader: &mut Reader<'_>, argv: &Placed<Vec<Placed<String>>>) -> Vec<String> {
    if argv.first().is_none_or(|program| program.value.is_empty()) {
        reader
            .diagnostics
            .error(&argv.place, "a command needs a program")
            .help("write [\"/path/to/program\", \"argument\"]");
    }

    if argv.len() > ARGUMENTS_MAX {
        reader
            .diagnostics
            .error(&argv.place, format!("more than {ARGUMENTS_MAX} arguments"));
    }

    for argument in argv.iter() {
        reader.check_template(argument);
        if argument.value.contains('\0') {
            reader
                .diagnostics
                .error(&argument.place, "an argument cannot hold a NUL byte");
        }
    }

    argv.iter().map(|argument| argument.value.clone()).collect()
}

/// Runs a program: an argument vector, no shell, in a process group of its own.
///
/// Exit status 0: applied. 75 (`EX_TEMPFAIL`): not applied, try again. 78 (`EX_CONFIG`): not
/// applied, do not try again. Anything else, or a signal: unknown.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize)]
pub struct ExecOp {
    /// The program and its arguments.
    pub argv: Vec<String>,
    /// Further environment variables.
    pub env: BTreeMap<String, Text>,
    /// A command that checks whether the program took effect. Exit status 0 means yes, 1 no, and
    /// anything else unknown.
    pub observe: Option<Vec<String>>,
    /// Whether the program can safely run twice.
    pub idempotent: bool,
}

impl Operation for ExecOp {
    fn agent(&self) -> &'static str {
        "exec"
    }

    fn describe(&self) -> String {
        format!("runs {}", self.argv.join(" "))
    }

    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String)) {
        for argument in &mut self.argv {
            visit(argument);
        }
        for value in self.env.values_mut() {
            value.visit_plain(visit);
        }
        for argument in self.observe.iter_mut().flatten() {
            visit(argument);
        }
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        Ok(())
    }

    fn recovery(&self) -> Recovery {
        Recovery::declared(self.observe.is_some(), self.idempotent)
    }

    fn refuses_old_tokens(&self) -> bool {
        false
    }

    fn is_harmless(&self) -> bool {
        false
    }

    fn resource(&self) -> Option<&str> {
        self.argv.first().map(String::as_str)
    }

    fn built_in_rollback(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        None
    }
}
