//! The `approval` agent: waits until operators approve.

use pointsman_base::marked_lines;
use pointsman_config::read::{Placed, read};
use pointsman_config::schema::shape_of;
use pointsman_config::yaml::Node;
use serde::{Deserialize, Serialize};

use super::definition::{Definition, Directed, Operation, Recovery};
use super::reader::Reader;
use super::{Op, Spec};
use crate::unplannable::Unplannable;

pub(super) const AGENT: Definition = Definition {
    bind,
    shape: || shape_of::<Approval>(|_, _| None),
    unquoted_keys: &[],
    remote: None,
    may_clean_up: false,
};

const PERSONS_MAX: u32 = 10;

#[derive(Deserialize, Debug)]
#[serde(deny_unknown_fields)]
struct Approval {
    question: Placed<String>,
    persons: Option<Placed<u32>>,
}

fn bind(reader: &mut Reader<'_>, node: &Node) -> Option<Spec> {
    let spec: Approval = read(node, reader.diagnostics)?;
    reader.check_template(&spec.question);

    let persons = spec.persons.as_ref().map_or(1, |persons| persons.value);
    if let Some(written) = &spec.persons
        && !(1..=PERSONS_MAX).contains(&persons)
    {
        reader.diagnostics.error(
            &written.place,
            format!("{persons} is not between 1 and {PERSONS_MAX} persons"),
        );
    }

    Some(Spec::Fixed(Op::Approval(ApprovalOp {
        question: marked_lines(&spec.question.value),
        persons,
    })))
}

/// Asks operators for approval to continue.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ApprovalOp {
    /// The question.
    pub question: String,
    /// How many persons have to approve.
    pub persons: u32,
}

impl Operation for ApprovalOp {
    fn agent(&self) -> &'static str {
        "approval"
    }

    fn describe(&self) -> String {
        match self.persons {
            0 | 1 => format!("asks: {}", self.question),
            persons => format!("asks {persons} persons: {}", self.question),
        }
    }

    fn visit_texts(&mut self, visit: &mut dyn FnMut(&mut String)) {
        visit(&mut self.question);
    }

    fn check_filled(&self) -> Result<(), Unplannable> {
        Ok(())
    }

    fn recovery(&self) -> Recovery {
        // An approval changes nothing.
        Recovery::Redo
    }

    fn refuses_old_tokens(&self) -> bool {
        true
    }

    fn is_harmless(&self) -> bool {
        true
    }

    fn resource(&self) -> Option<&str> {
        None
    }

    fn built_in_rollback(&self, _stage: &str, _from: &str) -> Option<Op> {
        None
    }

    fn directed(&self) -> Option<&dyn Directed> {
        None
    }
}
