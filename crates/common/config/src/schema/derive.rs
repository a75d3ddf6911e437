//! Derives a [`Shape`] from the type that a value is read into, with the leniencies of
//! [`crate::read`].

use std::any::type_name;

use pointsman_base::SecretRef;
use serde::de::DeserializeOwned;
use serde_json::json;

use super::shape::{Definitions, Field, Record, Shape};
use crate::model::{Lag, LostMax};
use crate::read::trace::{Answer, Kind, Question, ask};
use crate::short;
use crate::spec::Span;
use crate::yaml::{Node, Value};

/// Gives the shape of a value that is read as a plain `Node`, by the name of its type and its key.
pub type Forms = fn(&str, &str) -> Option<Shape>;

/// The shape of the values that `T` is read from.
///
/// # Panics
/// `forms` lacks a value that `T` reads as a plain `Node`. Every test of the schemas then fails.
pub fn shape_of<T: DeserializeOwned>(forms: Forms) -> Shape {
    Walk {
        ask: ask::<T>,
        forms,
    }
    .shape(&[], ("", ""))
}

/// The definitions that derived shapes refer to.
pub fn common_definitions() -> Definitions {
    let part = r"\d+([.,]\d+)?\s*(d|[hmsnuµ][a-z]*),?\s*";
    let clock = r"\d+:\d\d:\d\d([.,]\d+)?";
    let duration = Shape::matching(
        &format!(r"^\s*\+?(({part})+|({part})*{clock}\s*)$"),
        "a duration with a unit, such as 250ms, 30s, 1m30s, 2h or 14d",
    );

    // Editors show the title above the description of each key that takes a duration.
    let duration = Shape::With(Box::new(duration), json!({"title": "duration with a unit"}));
    Definitions::from([
        ("duration", duration),
        ("secret", shape_of::<SecretRef>(|_, _| None)),
    ])
}

struct Walk {
    ask: fn(&[usize], Question) -> Answer,
    forms: Forms,
}

impl Walk {
    /// The shape of the part at `path`. `within`: the type and the key that hold it.
    fn shape(&self, path: &[usize], within: (&str, &str)) -> Shape {
        let (owner, key) = within;
        let Answer::Kind(kind) = (self.ask)(path, Question::Kind) else {
            panic!("the type of `{key}` in `{owner}` cannot be traced");
        };

        let inner = || Box::new(self.shape(&[path, &[0]].concat(), within));
        match kind {
            Kind::Bool => quotable("boolean", "^(true|false)$", "true or false"),
            Kind::Whole(max) => {
                let mut schema = quotable_schema("integer", r"^\+?\d+$", "a whole number");
                schema["minimum"] = 0.into();
                if max < u32::MAX.into() {
                    schema["maximum"] = max.into();
                }
                Shape::Scalar(schema)
            }
            Kind::Number => quotable("number", r"^[-+]?[\d.]+([eE][-+]?\d+)?$", "a number"),
            Kind::Text(name) if name == type_name::<Span>() => duration(),
            Kind::Text(_) => Shape::Text,
            Kind::Any(name) if name == type_name::<Lag>() => quotable(
                "integer",
                r"^\s*\+?\d",
                "a size such as 16MiB, a number, or a time such as 10s",
            ),
            Kind::Any(name) if name == type_name::<LostMax>() => {
                quotable("integer", r"^\+?\d+%?$", "a number, or a share such as 10%")
            }
            Kind::Any(_) => (self.forms)(owner, key)
                .unwrap_or_else(|| panic!("the schema's `forms` lack `{key}` in `{owner}`")),
            Kind::Unit => Shape::Null,
            Kind::Option if self.accepts(path, Question::Null) => match *inner() {
                // Each case says whether it may be empty.
                depends @ Shape::Depends(..) => depends,
                shape => Shape::Optional(Box::new(shape)),
            },
            Kind::Option => Shape::NotEmpty(inner()),
            Kind::List => Shape::OneOrMore(inner()),
            Kind::Map => Shape::Map(inner()),
            Kind::Enum("SecretRef", _) if !path.is_empty() => Shape::Named("secret"),
            Kind::Enum(name, variants) => {
                Shape::Kinds(self.fields(path, name, variants, |_| false))
            }
            Kind::Struct(..) => {
                let (name, record) = self.record(path);
                with_short_form(name, record)
            }
            Kind::Beside => {
                let [(_, shared), (name, own)] =
                    [0, 1].map(|half| self.record(&[path, &[half]].concat()));
                with_short_form(
                    name,
                    Record {
                        fields: [own.fields, shared.fields].concat(),
                        closed: true,
                    },
                )
            }
        }
    }

    fn record(&self, path: &[usize]) -> (&'static str, Record) {
        let Answer::Kind(Kind::Struct(name, keys)) = (self.ask)(path, Question::Kind) else {
            panic!("both halves of a `Beside` must be structs");
        };

        // Otherwise every key would seem to be required.
        assert!(
            self.accepts(path, Question::Without("")),
            "`{name}` refuses the sample values"
        );
        let fields = self.fields(path, name, keys, |key| {
            !self.accepts(path, Question::Without(key))
        });
        (
            name,
            Record {
                fields,
                closed: !self.accepts(path, Question::UnknownKey),
            },
        )
    }

    fn fields(
        &self,
        path: &[usize],
        owner: &'static str,
        keys: &[&'static str],
        is_required: impl Fn(&'static str) -> bool,
    ) -> Vec<Field> {
        let field = |(position, key): (usize, &'static str)| {
            let shape = self.shape(&[path, &[position]].concat(), (owner, key));
            Field {
                owner,
                key,
                required: is_required(key),
                shape,
            }
        };
        keys.iter().copied().enumerate().map(field).collect()
    }

    fn accepts(&self, path: &[usize], question: Question) -> bool {
        matches!((self.ask)(path, question), Answer::Accepted)
    }
}

pub(super) fn duration() -> Shape {
    Shape::Scalar(json!({"$ref": "#/definitions/duration"}))
}

/// A scalar of this JSON type, or a text that matches the pattern.
pub(super) fn quotable(kind: &str, pattern: &str, expected: &str) -> Shape {
    Shape::Scalar(quotable_schema(kind, pattern, expected))
}

fn quotable_schema(kind: &str, pattern: &str, expected: &str) -> serde_json::Value {
    json!({"type": [kind, "string"], "pattern": pattern, "patternErrorMessage": format!("Expected {expected}.")})
}

/// Adds the short form that the reader accepts for the type with this name, if there is one.
fn with_short_form(name: &str, record: Record) -> Shape {
    let address = Node::nowhere(Value::Text("192.0.2.1".to_owned()));
    let entries = short::mapping(name, &address).unwrap_or_default();
    let stands_for = |field: &&Field| entries.iter().any(|(key, _)| key.text == field.key);
    let short = match record
        .fields
        .iter()
        .find(stands_for)
        .map(|field| &field.shape)
    {
        None => return Shape::Record(record),
        // The short form is never a mapping.
        Some(Shape::Either(_)) => Shape::Text,
        Some(shape) => Shape::NotEmpty(Box::new(shape.clone())),
    };

    Shape::Either(vec![Shape::Record(record), short])
}
